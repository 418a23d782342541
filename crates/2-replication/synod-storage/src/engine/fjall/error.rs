//! Converts the errors of the trees and of the file system.

use std::io::{self, ErrorKind};
use std::path::Path;

use rustix::io::Errno;
use synod_base::disk::DescriptorWait;

use crate::engine::EngineError;

pub(super) fn from_io(error: io::Error) -> EngineError {
    classify(&error, error.to_string())
}

/// For reads of a file that a tree lists.
pub(super) fn from_file(path: &Path, error: &io::Error) -> EngineError {
    let path = path.display();
    let what = match error.kind() {
        ErrorKind::NotFound => format!("{path} is missing"),
        ErrorKind::UnexpectedEof => format!("{path} is truncated"),
        _ => format!("{path}: {error}"),
    };
    if is_unreadable(error) { EngineError::Damaged(what) } else { classify(error, what) }
}

/// A missing file or a bad sector.
fn is_unreadable(error: &io::Error) -> bool {
    error.kind() == ErrorKind::NotFound || Errno::from_io_error(error) == Some(Errno::IO)
}

fn classify(error: &io::Error, what: String) -> EngineError {
    match error.kind() {
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded => EngineError::NoSpace(what),
        ErrorKind::InvalidData | ErrorKind::UnexpectedEof => EngineError::Damaged(what),
        _ => EngineError::Io(what),
    }
}

/// For reads.
pub(super) fn from_tree(error: lsm_tree::Error) -> EngineError {
    match error {
        lsm_tree::Error::Io(error) if is_unreadable(&error) => {
            EngineError::Damaged(error.to_string())
        }
        lsm_tree::Error::Io(error) => from_io(error),
        other => EngineError::Damaged(other.to_string()),
    }
}

/// Repeats a read of tables while it lacks a file descriptor.
pub(super) fn retry_read<T>(mut read: impl FnMut() -> lsm_tree::Result<T>) -> lsm_tree::Result<T> {
    let mut wait = DescriptorWait::default();
    loop {
        match read() {
            Err(lsm_tree::Error::Io(error)) if wait.pause_after(&error) => {}
            result => return result,
        }
    }
}

/// For flushes and compactions. They are retried after a lack of file descriptors as after a lack of space.
pub(super) fn from_job(error: lsm_tree::Error) -> EngineError {
    match error {
        lsm_tree::Error::Io(error)
            if matches!(Errno::from_io_error(&error), Some(Errno::MFILE | Errno::NFILE)) =>
        {
            EngineError::NoSpace(error.to_string())
        }
        lsm_tree::Error::Io(error) => from_io(error),
        other => from_tree(other),
    }
}
