//! Why a script or a library cannot be loaded. The messages are those of Redis.

/// An invalid `#!` line, or an invalid name of a library or function.
#[derive(Debug, thiserror::Error)]
pub enum HeaderError {
    #[error("Invalid script shebang")]
    InvalidShebang,
    #[error("Could not find scripting engine '{0}'")]
    UnexpectedEngine(String),
    #[error("Unknown lua shebang option: {0}")]
    UnknownOption(String),
    #[error("Unexpected flag in script shebang: {0}")]
    UnexpectedFlag(String),
    #[error("Missing library metadata")]
    MissingMetadata,
    #[error("Invalid library metadata")]
    InvalidMetadata,
    #[error("Invalid metadata value given: {0}")]
    InvalidMetadataValue(String),
    #[error("Invalid metadata value, name argument was given multiple times")]
    DuplicateName,
    #[error("Library name was not given")]
    MissingName,
    #[error("Engine '{0}' not found")]
    EngineNotFound(String),
    #[error(
        "{0} names can only contain letters, numbers, or underscores(_) \
         and must be at least one character long"
    )]
    InvalidName(&'static str),
}

/// An error raised by the interpreter, with the message that a script would see.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub struct LuaError {
    pub message: String,
}

/// A failure while a library's top-level code registers its functions.
#[derive(Debug, thiserror::Error)]
pub enum RegisterError {
    /// The sandbox caught this error of the library and has formatted it.
    #[error("{0}")]
    Raised(LuaError),
    #[error("ERR {0}")]
    Interpreter(LuaError),
    #[error("{0}")]
    LimitExceeded(&'static str),
    #[error("ERR FUNCTION LOAD timeout")]
    Timeout,
}
