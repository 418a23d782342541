//! The errors of operations on files.

use synod_base::wire;
use thiserror::Error;

/// A failed operation on files. It may have taken effect only in the case of `Unknown`.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
#[non_exhaustive]
pub enum FileError {
    /// Fix the request.
    #[error("{0}")]
    Invalid(String),
    #[error("file {0:?} does not exist")]
    NotFound(String),
    #[error("{0:?} already exists")]
    Exists(String),
    #[error("file {0:?} was replaced or removed while it was being read")]
    Changed(String),
    #[error("the upload was aborted or has expired, and nothing was stored: start it again")]
    UploadClosed,
    /// Authenticate, or obtain the permission.
    #[error("{0}")]
    Forbidden(String),
    #[error(
        "out of space, and nothing was stored: a disk has too few free bytes or inodes, or the \
         quota is exceeded (`synod doctor` says which); remove files or raise the quota"
    )]
    NoSpace,
    /// Only after a recovery from replicas that were behind.
    #[error("a chunk of file {0:?} is missing: upload the file again, or restore a backup")]
    MissingChunk(String),
    #[error("the request was not applied, try again: {0}")]
    Unavailable(String),
    /// Look at the file before you try again.
    #[error("the request may or may not have been applied: {0}")]
    Unknown(String),
    /// Remove files from the top-level directory, or raise its quota.
    #[error("{0}")]
    QuotaExceeded(String),
    #[error("bucket {0:?} does not exist")]
    NoBucket(String),
}

impl FileError {
    /// Whether the same request may succeed later.
    #[must_use]
    pub fn is_transient(&self) -> bool {
        matches!(self, FileError::Unavailable(_) | FileError::Unknown(_))
    }
}

wire!(enum FileError {
    0 => Invalid(why), 1 => NotFound(path), 2 => Exists(path), 3 => Changed(path),
    4 => UploadClosed, 5 => Forbidden(why), 6 => NoSpace, 7 => MissingChunk(path),
    8 => Unavailable(why), 9 => Unknown(why), 60 => QuotaExceeded(why), 61 => NoBucket(name),
});
