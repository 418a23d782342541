//! [`Scenario`]: everything that determines a run.

use std::str::FromStr;

use bytes::Bytes;
use synod_base::ConsensusProtocol;
use thiserror::Error;

/// A run on three voters, in which a client proposes one value.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Scenario {
    pub protocol: ConsensusProtocol,
    /// Determines the election timeouts, the delays of messages and disks, and whom a fault affects.
    pub seed: u64,
    pub fault: Option<Fault>,
    pub value: Value,
    /// Adds a fourth node, which receives the log but does not vote.
    pub has_observer: bool,
}

/// With this seed, the first election has one candidate. After a crash, the node that lacks the value
/// campaigns first, which shows how the two protocols differ.
pub const DEFAULT_SEED: u64 = 3;

/// What goes wrong during a run.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Fault {
    /// The leader crashes after it has sent the value to one voter, and before its own copy is durable.
    /// It restarts once the others have agreed.
    Crash,
    /// The leader is cut off and is given another value. The network heals once the others have agreed.
    Partition,
    /// Two voters start an election at the same moment.
    Duel,
}

/// The text that the client proposes. It is not empty, because an empty entry is a new leader's first.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Value(String);

impl Value {
    pub(crate) fn payload(&self) -> Bytes {
        Bytes::copy_from_slice(self.0.as_bytes())
    }

    /// A second value, which differs from this one.
    pub(crate) fn other(&self) -> Value {
        Value(if self.0 == "goodbye" { "farewell" } else { "goodbye" }.to_owned())
    }
}

impl FromStr for Value {
    type Err = ValueError;

    fn from_str(text: &str) -> Result<Self, ValueError> {
        match text.chars().count() {
            1..=MAX_VALUE_CHARS => Ok(Value(text.to_owned())),
            chars => Err(ValueError { chars }),
        }
    }
}

/// A value that is empty or too long.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Error)]
#[error("the value must have 1 to {MAX_VALUE_CHARS} characters, but has {chars}")]
pub struct ValueError {
    chars: usize,
}

/// A value is repeated in many lines, and must fit into one.
const MAX_VALUE_CHARS: usize = 40;
