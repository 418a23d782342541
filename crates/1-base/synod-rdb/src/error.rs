//! Why a payload or a file cannot be read.

use std::io;

/// Why a payload or a file cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum RdbError {
    /// It does not begin as a snapshot does.
    #[error("not an RDB file")]
    NotRdb,
    /// Of a version whose types may mean anything.
    #[error("unsupported RDB version {0}")]
    Version(u16),
    /// The bytes are not those that were written.
    #[error("the data is corrupt: checksum mismatch")]
    Checksum,
    /// The bytes end before the data does.
    #[error("the data is truncated")]
    CutOff,
    /// No Redis writes this.
    #[error("the data is corrupt: {0}")]
    Damaged(&'static str),
    /// Nothing says how long a record is, so what follows it cannot be read either.
    #[error("unknown record type {0}: the data is corrupt or was written by a newer server")]
    UnknownType(u8),
    /// A sound value of another kind, such as a module's. With the name of its type.
    #[error("unsupported value type {0}")]
    Foreign(String),
    /// It would take more memory than is allowed.
    #[error("a value is too large to decode within the memory limit")]
    TooLarge,
    /// The reader failed.
    #[error("{0}")]
    Io(io::Error),
}

impl RdbError {
    /// Whether `RESTORE` says "DUMP payload version or checksum are wrong" and not "Bad data format".
    pub fn is_footer(&self) -> bool {
        matches!(self, Self::Version(_) | Self::Checksum)
    }
}

impl From<io::Error> for RdbError {
    fn from(error: io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::UnexpectedEof => Self::CutOff,
            _ => Self::Io(error),
        }
    }
}

pub(crate) type Result<T> = std::result::Result<T, RdbError>;

/// Damaged, in the way `otherwise` says, unless `sound`.
pub(crate) fn ensure(sound: bool, otherwise: &'static str) -> Result<()> {
    sound.then_some(()).ok_or(RdbError::Damaged(otherwise))
}
