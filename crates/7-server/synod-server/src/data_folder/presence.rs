//! Detects that the data directory of a running node was deleted, moved, unmounted or replaced. The node's
//! open files still accept writes then, but a restart would not find them.

use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use synod_storage::wal::segment_number;

use super::{DataFolder, identity, lock, wal_path};

/// What a data directory must contain for as long as its node runs.
#[derive(Debug)]
pub(crate) struct Presence {
    lock: PathBuf,
    /// The lock file stays open, so no other file gets its inode.
    lock_id: (u64, u64),
    required: [PathBuf; 2],
    wal: PathBuf,
}

impl Presence {
    pub(crate) fn of(folder: &DataFolder) -> io::Result<Self> {
        let path = std::path::absolute(folder.path())?;
        let engine = std::path::absolute(folder.engine_path())?;
        let lock = path.join(lock::FILE_NAME);
        let required = [path.join(identity::FILE_NAME), engine];
        Ok(Presence { lock_id: file_id(&lock)?, lock, required, wal: wal_path(&path) })
    }

    /// Blocks on the file system.
    pub(crate) fn is_intact(&self) -> bool {
        file_id(&self.lock).is_ok_and(|id| id == self.lock_id)
            && self.required.iter().all(|path| path.exists())
            && has_segment(&self.wal)
    }
}

fn has_segment(wal: &Path) -> bool {
    // A listing also fails for lack of a file descriptor.
    let Ok(files) = wal.read_dir() else { return wal.exists() };
    files.flatten().any(|file| file.file_name().to_str().and_then(segment_number).is_some())
}

fn file_id(path: &Path) -> io::Result<(u64, u64)> {
    path.metadata().map(|metadata| (metadata.dev(), metadata.ino()))
}
