//! Saves a snapshot. The file gets its final name only when it is complete and synced.

use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use synod_backup::{HashCheck, Snapshot};
use synod_client::{ClientError, RemoteSnapshot};
use thiserror::Error;

use super::file::{SnapshotError, SnapshotFile};

/// Why a snapshot was not saved. There is no new file then, and an older one of that name is as it was.
#[derive(Debug, Error)]
pub enum SaveError {
    /// The server did not send all of it.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// The operating system refused.
    #[error("cannot write {path}: {source}")]
    Unwritable { path: PathBuf, source: io::Error },
    /// What came is no whole snapshot.
    #[error("the server sent an incomplete or invalid snapshot: {0}")]
    NotWhole(#[from] SnapshotError),
}

/// Writes a snapshot to a file beside `path`, checks it, and gives it that name. Its length in bytes.
pub async fn save_snapshot(mut snapshot: RemoteSnapshot, path: &Path) -> Result<u64, SaveError> {
    let part = PartFile::create(path)?;
    while let Some(bytes) = snapshot.next().await? {
        (&part.file).write_all(&bytes).map_err(|source| part.unwritable(source))?;
    }
    part.file.sync_all().map_err(|source| part.unwritable(source))?;
    let written = SnapshotFile::open(&part.path)?;
    Snapshot::open(&written, HashCheck::Demanded)
        .map_err(|source| SnapshotError::Open { path: part.path.clone(), source })?;
    let bytes = part.file.metadata().map_err(|source| part.unwritable(source))?.len();
    part.rename(path)?;
    Ok(bytes)
}

/// A file that is removed unless it gets its name. It is locked, because a second command that wrote to it
/// could damage it after its check.
struct PartFile {
    path: PathBuf,
    file: File,
}

impl PartFile {
    fn create(path: &Path) -> Result<Self, SaveError> {
        let mut name = path.as_os_str().to_owned();
        name.push(".part");
        let path = PathBuf::from(name);
        match open_locked(&path) {
            Ok(file) => Ok(PartFile { path, file }),
            Err(source) => Err(SaveError::Unwritable { path, source }),
        }
    }

    fn rename(&self, path: &Path) -> Result<(), SaveError> {
        let renamed = fs::rename(&self.path, path).and_then(|()| {
            let folder = path.parent().filter(|parent| !parent.as_os_str().is_empty());
            File::open(folder.unwrap_or(Path::new(".")))?.sync_all()
        });
        renamed.map_err(|source| SaveError::Unwritable { path: path.to_owned(), source })
    }

    fn unwritable(&self, source: io::Error) -> SaveError {
        SaveError::Unwritable { path: self.path.clone(), source }
    }
}

impl Drop for PartFile {
    fn drop(&mut self) {
        // After the renaming, the name may belong to another command.
        if has_name(&self.file, &self.path) {
            drop(fs::remove_file(&self.path));
        }
    }
}

fn open_locked(path: &Path) -> io::Result<File> {
    // Keys and values are nobody else's business.
    let file =
        OpenOptions::new().write(true).create(true).truncate(false).mode(0o600).open(path)?;
    match file.try_lock() {
        Ok(()) if has_name(&file, path) => file.set_len(0).map(|()| file),
        Err(TryLockError::Error(error)) => Err(error),
        _ => Err(io::Error::other("another command is writing this file")),
    }
}

fn has_name(file: &File, path: &Path) -> bool {
    let (Ok(open), Ok(named)) = (file.metadata(), fs::metadata(path)) else { return false };
    open.ino() == named.ino()
}
