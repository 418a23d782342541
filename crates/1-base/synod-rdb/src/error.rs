//! Why a payload or a file cannot be read.

use std::io;

/// Why a payload or a file cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum RdbError {
    #[error("not an RDB file")]
    NotRdb,
    /// Of a version whose types may mean anything.
    #[error("unsupported RDB version {0}")]
    Version(u16),
    #[error("the data is corrupt: checksum mismatch")]
    Checksum,
    #[error("the data is truncated")]
    Truncated,
    /// No Redis writes this.
    #[error("the data is corrupt: {0}")]
    Corrupt(&'static str),
    /// Nothing says how long a record is, so what follows it cannot be read either.
    #[error("unknown record type {0}: the data is corrupt or was written by a newer server")]
    UnknownType(u8),
    /// A valid value of an unsupported type, such as a module's. Holds the type name.
    #[error("unsupported value type {0}")]
    Unsupported(String),
    /// It would take more memory than is allowed.
    #[error("a value is too large to decode within the memory limit")]
    TooLarge,
    #[error("{0}")]
    Io(io::Error),
}

impl RdbError {
    /// Whether `RESTORE` says "DUMP payload version or checksum are wrong" and not "Bad data format".
    pub fn is_footer_error(&self) -> bool {
        matches!(self, Self::Version(_) | Self::Checksum)
    }
}

impl From<io::Error> for RdbError {
    fn from(error: io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::UnexpectedEof => Self::Truncated,
            _ => Self::Io(error),
        }
    }
}

pub(crate) type Result<T> = std::result::Result<T, RdbError>;

/// Fails with `Corrupt` unless the condition holds.
pub(crate) fn ensure(condition: bool, reason: &'static str) -> Result<()> {
    condition.then_some(()).ok_or(RdbError::Corrupt(reason))
}
