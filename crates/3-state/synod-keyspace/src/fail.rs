//! Why a command has no reply of its own. Whatever it has changed until then is taken back.

use bytes::Bytes;
use synod_base::DecodeError;
use synod_resp::Reply;
use synod_resp::partition::{CrossId, Named};
use synod_storage::engine::EngineError;

use crate::db::Kind;

pub(crate) type Result<T, E = Fail> = std::result::Result<T, E>;

#[derive(Debug)]
pub(crate) enum Fail {
    /// The client's error. A script or a transaction goes on.
    Error(Bytes),
    /// Ends all of a script or a transaction.
    Halt(Box<Halt>),
}

#[derive(Debug)]
pub(crate) enum Halt {
    /// For a key of this kind, so many milliseconds; then with these words, if they differ.
    Wait {
        kind: Kind,
        timeout: u64,
        words: Option<Vec<Bytes>>,
    },
    Needs(Named),
    Locked(CrossId),
    /// A limit, in the words of the client's error.
    Exceeded(String),
    Engine(EngineError),
}

/// An error of these words, the first of which is its code.
pub(crate) const fn error(words: &'static str) -> Fail {
    Fail::Error(Bytes::from_static(words.as_bytes()))
}

pub(crate) const SYNTAX: Fail = error("ERR syntax error");
pub(crate) const NOT_INT: Fail = error("ERR value is not an integer or out of range");
pub(crate) const NOT_FLOAT: Fail = error("ERR value is not a valid float");
pub(crate) const NO_KEY: Fail = error("ERR no such key");
pub(crate) const WRONG_TYPE: Fail =
    error("WRONGTYPE Operation against a key holding the wrong kind of value");
pub(crate) const NO_RIGHT: Fail =
    error("NOPERM this user has no permissions to access one of the keys used as arguments");
pub(crate) const NO_ROOM: Fail = error("OOM command not allowed when the disk is full.");

/// Fails so unless it holds.
pub(crate) fn demand(holds: bool, fail: impl Into<Fail>) -> Result<()> {
    if holds { Ok(()) } else { Err(fail.into()) }
}

pub(crate) fn damaged(what: impl std::fmt::Display) -> EngineError {
    EngineError::Damaged(format!("Redis keyspace: {what}"))
}

impl From<&'static str> for Fail {
    fn from(words: &'static str) -> Self {
        error(words)
    }
}

impl From<String> for Fail {
    fn from(words: String) -> Self {
        Fail::Error(words.into())
    }
}

/// Of an error.
impl From<Reply> for Fail {
    fn from(reply: Reply) -> Self {
        if let Reply::Error(words) = reply { Fail::Error(words) } else { SYNTAX }
    }
}

impl From<Halt> for Fail {
    fn from(halt: Halt) -> Self {
        Fail::Halt(Box::new(halt))
    }
}

impl From<EngineError> for Fail {
    fn from(error: EngineError) -> Self {
        Halt::Engine(error).into()
    }
}

/// Of what was stored.
impl From<DecodeError> for Fail {
    fn from(error: DecodeError) -> Self {
        damaged(error).into()
    }
}
