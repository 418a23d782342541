//! Why a backup cannot be taken or read.

use std::io;

use synod_tables::TableError;
use thiserror::Error;

use crate::name::rfc3339;

/// A failed operation on a backup. It has left no backup file behind.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum BackupError {
    /// The cluster could not provide the backup now. Try again.
    #[error("the backup failed: {0}")]
    Unavailable(String),
    /// The cluster refused it.
    #[error(transparent)]
    Refused(TableError),
    #[error("{0}")]
    Io(#[source] io::Error),
    #[error("it is not a Synod backup; for a snapshot of etcd or Synod, use `synod restore`")]
    NotABackup,
    #[error("it has format version {0}, which needs a newer version of Synod")]
    NewerFormat(u32),
    #[error("the backup is incomplete: it ends after {0} bytes")]
    Incomplete(u64),
    #[error("the backup is damaged at byte {offset}: {what}")]
    Damaged { offset: u64, what: String },
    #[error("there is no backup")]
    NoBackup,
    /// Has the path of the newest backup of each cluster or timeline, oldest first.
    #[error(
        "it has backups of {} clusters, or of one that was created again, restored or copied; \
         which one do you mean? Give its file. `synod backups list` shows their contents, and the \
         newest of each are: {}",
        .0.len(), .0.join(" ")
    )]
    Ambiguous(Vec<String>),
    #[error("the backup is encrypted; give its key with --key-file")]
    NeedsKey,
    #[error("wrong key: the backup was encrypted with another one")]
    WrongKey,
    /// Whoever can write to the location could have put it there.
    #[error("the backup is not encrypted, but a key was given; if you trust it, omit --key-file")]
    NotEncrypted,
    #[error(
        "the backup is incomplete: pieces/{name} is missing or has the wrong size ({count} in all); \
         an incremental backup needs the directory `pieces` beside it"
    )]
    MissingPiece { name: String, count: usize },
    #[error(
        "the backup is damaged: pieces/{0} fails its checksum; delete that file, so that the next \
         backup stores its data again"
    )]
    DamagedPiece(String),
    #[error("there is no continuous backup; the nodes write one with --recovery-window")]
    NotContinuous,
    /// Has the first moment that can be restored, in milliseconds since 1970.
    #[error("{}", match .0 {
        Some(first_ms) => format!("the earliest time that can be restored is {}", rfc3339(*first_ms)),
        None => "no time can be restored yet, because the first base is not finished".into(),
    })]
    TooEarly(Option<u64>),
    /// A file of a continuous backup is missing or damaged.
    #[error("{what}; {}", match .last_ms {
        Some(last_ms) => format!("the last reachable time before that is {}", rfc3339(*last_ms)),
        None => "no earlier time can be restored".into(),
    })]
    Unreachable { what: String, last_ms: Option<u64> },
}

impl From<TableError> for BackupError {
    fn from(error: TableError) -> Self {
        match error.into_retryable() {
            TableError::Unavailable(why) => BackupError::Unavailable(why),
            other => BackupError::Refused(other),
        }
    }
}

impl From<io::Error> for BackupError {
    /// A download and the decryption report their errors through `Read`.
    fn from(error: io::Error) -> Self {
        match error.downcast::<TableError>() {
            Ok(error) => error.into(),
            Err(error) => error.downcast().unwrap_or_else(BackupError::Io),
        }
    }
}
