//! Command errors. The changes of a failed command are rolled back.

use bytes::Bytes;
use synod_base::DecodeError;
use synod_resp::Reply;
use synod_resp::partition::{DbKey, TxnId};
use synod_storage::engine::EngineError;

use crate::kind::Kind;

pub(crate) type Result<T, E = CommandError> = std::result::Result<T, E>;

#[derive(Debug)]
pub(crate) enum CommandError {
    /// An error reply. An enclosing script or transaction continues.
    Reply(Bytes),
    /// Ends all of a script or a transaction.
    Halt(Box<Halt>),
}

#[derive(Debug)]
pub(crate) enum Halt {
    /// Block on a key of this kind for `timeout` milliseconds. `words` is the rewritten command, if any.
    Wait {
        kind: Kind,
        timeout: u64,
        words: Option<Vec<Bytes>>,
    },
    NeedsKey(DbKey),
    Locked(TxnId),
    Paused,
    /// A resource limit was exceeded; holds the error reply.
    Exceeded(String),
    Engine(EngineError),
}

/// The first word of the message is the error code.
pub(crate) const fn error(message: &'static str) -> CommandError {
    CommandError::Reply(Bytes::from_static(message.as_bytes()))
}

pub(crate) const SYNTAX: CommandError = error("ERR syntax error");
pub(crate) const NOT_INT: CommandError = error("ERR value is not an integer or out of range");
pub(crate) const NOT_FLOAT: CommandError = error("ERR value is not a valid float");
pub(crate) const NO_KEY: CommandError = error("ERR no such key");
pub(crate) const WRONG_TYPE: CommandError =
    error("WRONGTYPE Operation against a key holding the wrong kind of value");
pub(crate) const NO_PERMISSION: CommandError = error("NOPERM No permissions to access a key");
pub(crate) const DISK_FULL: CommandError =
    error("OOM command not allowed when the disk is full. Bytes, inodes or the quota are used up.");

/// Ends a direct read or write. No client sees this error, because the command runs again in a turn.
pub(crate) fn needs_turn() -> CommandError {
    Halt::Exceeded(String::new()).into()
}

pub(crate) fn ensure(holds: bool, failure: impl Into<CommandError>) -> Result<()> {
    if holds { Ok(()) } else { Err(failure.into()) }
}

pub(crate) fn corruption(what: impl std::fmt::Display) -> EngineError {
    EngineError::Damaged(format!("Redis keyspace: {what}"))
}

impl From<&'static str> for CommandError {
    fn from(message: &'static str) -> Self {
        error(message)
    }
}

impl From<String> for CommandError {
    fn from(message: String) -> Self {
        CommandError::Reply(message.into())
    }
}

/// The reply must be an error.
impl From<Reply> for CommandError {
    fn from(reply: Reply) -> Self {
        if let Reply::Error(message) = reply { CommandError::Reply(message) } else { SYNTAX }
    }
}

impl From<Halt> for CommandError {
    fn from(halt: Halt) -> Self {
        CommandError::Halt(Box::new(halt))
    }
}

impl From<EngineError> for CommandError {
    fn from(error: EngineError) -> Self {
        Halt::Engine(error).into()
    }
}

/// Stored data that cannot be decoded is corrupt.
impl From<DecodeError> for CommandError {
    fn from(error: DecodeError) -> Self {
        corruption(error).into()
    }
}
