//! A snapshot in a file.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use synod_backup::bolt::ReadAt;
use synod_backup::{HashCheck, OpenError, SnapshotStatus, StatusError, status};
use thiserror::Error;

/// Why a file cannot be read as a snapshot.
#[derive(Debug, Error)]
pub enum SnapshotError {
    /// The operating system refused.
    #[error("cannot read {path}: {source}")]
    Unreadable { path: PathBuf, source: io::Error },
    /// It is a folder.
    #[error(
        "{path} is a directory; to read an etcd database, specify the file member/snap/db in its \
         data directory"
    )]
    Folder { path: PathBuf },
    /// It is no snapshot, or not a whole one.
    #[error("{path} {source}")]
    Open {
        path: PathBuf,
        /// What is wrong.
        source: OpenError,
    },
    /// Something in it cannot be understood.
    #[error("{path}: {source}")]
    Status {
        path: PathBuf,
        /// What is wrong.
        source: synod_backup::RestoreError,
    },
}

/// An open file.
pub(super) struct SnapshotFile {
    file: File,
    length: u64,
}

impl SnapshotFile {
    pub(super) fn of(file: File) -> io::Result<Self> {
        Ok(SnapshotFile { length: file.metadata()?.len(), file })
    }

    pub(super) fn open(path: &Path) -> Result<Self, SnapshotError> {
        let unreadable = |source| SnapshotError::Unreadable { path: path.to_owned(), source };
        let file = File::open(path).map_err(unreadable)?;
        let metadata = file.metadata().map_err(unreadable)?;
        if metadata.is_dir() {
            return Err(SnapshotError::Folder { path: path.to_owned() });
        }
        Ok(SnapshotFile { file, length: metadata.len() })
    }
}

impl ReadAt for SnapshotFile {
    fn length(&self) -> u64 {
        self.length
    }

    fn read_at(&self, offset: u64, into: &mut [u8]) -> io::Result<()> {
        self.file.read_exact_at(into, offset)
    }
}

/// Reads a snapshot from end to end, and says what it holds.
pub fn snapshot_status(path: &Path, check: HashCheck) -> Result<SnapshotStatus, SnapshotError> {
    let path = path.to_owned();
    status(&SnapshotFile::open(&path)?, check).map_err(|error| match error {
        StatusError::Open(source) => SnapshotError::Open { path, source },
        StatusError::Read(source) => SnapshotError::Status { path, source },
    })
}
