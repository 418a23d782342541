//! The errors of table operations.

use synod_base::wire;
use synod_client::ClientError;
use synod_request::{Happened, RequestError};
use thiserror::Error;

/// A failed table request. It may have been applied only in the case of `Unknown`.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
#[non_exhaustive]
pub enum TableError {
    /// Fix the request.
    #[error("{0}")]
    Invalid(String),
    /// Create it first.
    #[error("table {0:?} does not exist")]
    NoSuchTable(String),
    /// Choose another name.
    #[error("table {0:?} already exists")]
    Exists(String),
    /// Keep the keys in one partition, or use a table that allows it.
    #[error(
        "cross-partition transaction rejected: table {0:?} does not allow cross-partition \
         transactions"
    )]
    CrossPartition(String),
    /// Authenticate, or obtain the permission.
    #[error("{0}")]
    Forbidden(String),
    /// Free disk space or raise the quota.
    #[error(
        "out of space: a disk is full, or the key-value store has exceeded its quota; check free \
         bytes and inodes with `synod doctor`"
    )]
    NoRoom,
    /// Try again.
    #[error("the request was not applied, try again: {0}")]
    Unavailable(String),
    /// Read before you try again.
    #[error("the request may or may not have been applied: {0}")]
    Unknown(String),
    /// Delete rows, or raise the table's quota.
    #[error("{0}")]
    QuotaExceeded(String),
    /// Stop working on the task.
    #[error("the transaction was not applied, because this attempt no longer holds its task")]
    TaskLost,
    /// Treat the request as done.
    #[error("a function with this request ID has already committed")]
    AlreadyCommitted,
    /// Choose another amount, or give up.
    #[error("the function was not committed, because the sum of an addition is out of bounds")]
    OutOfBounds,
    /// Choose another ID, or cancel the earlier task.
    #[error("the function was not committed, because the task ID {0:?} is taken")]
    DuplicateTask(String),
    /// Create it first.
    #[error("index {0:?} does not exist")]
    NoSuchIndex(String),
}

impl TableError {
    /// Whether the request happened.
    #[must_use]
    pub fn happened(&self) -> Happened {
        if matches!(self, TableError::Unknown(_)) { Happened::Unknown } else { Happened::No }
    }

    /// Turns `Unknown` into `Unavailable`, for an operation without side effects.
    #[must_use]
    pub fn into_retryable(self) -> Self {
        match self {
            TableError::Unknown(why) => TableError::Unavailable(why),
            other => other,
        }
    }

    pub(crate) fn no_rows() -> Self {
        TableError::Invalid("this table stores Redis keys, not rows; use a Redis client".into())
    }

    pub(crate) fn unexpected() -> Self {
        TableError::Unknown("the response does not match the request".into())
    }
}

impl From<ClientError> for TableError {
    fn from(error: ClientError) -> Self {
        let message = error.to_string();
        match error {
            ClientError::Request(RequestError::Forbidden(_)) => TableError::Forbidden(message),
            ClientError::Request(RequestError::DiskFull) => TableError::NoRoom,
            _ if error.happened() == Happened::Unknown => TableError::Unknown(message),
            _ => TableError::Unavailable(message),
        }
    }
}

/// Fails with `Invalid` unless the condition holds.
pub(crate) fn ensure(holds: bool, message: impl FnOnce() -> String) -> Result<(), TableError> {
    if holds { Ok(()) } else { Err(TableError::Invalid(message())) }
}

wire!(enum TableError {
    0 => Invalid(why), 1 => NoSuchTable(name), 2 => Exists(name), 3 => CrossPartition(name),
    4 => Forbidden(why), 5 => NoRoom, 6 => Unavailable(why), 7 => Unknown(why),
    60 => QuotaExceeded(why), 61 => TaskLost, 62 => AlreadyCommitted, 63 => OutOfBounds,
    64 => DuplicateTask(id), 80 => NoSuchIndex(name),
});

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_disk_error_mentions_inodes() {
        let text = TableError::from(ClientError::Request(RequestError::DiskFull)).to_string();
        assert!(text.starts_with("out of space: a disk is full") && text.contains("inodes"));
    }
}
