//! The names of the consensus protocols, shared by requests, stored records and the command line.

use std::fmt;
use std::str::FromStr;

use thiserror::Error;

/// The algorithm that replicates a group.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub enum ConsensusProtocol {
    #[default]
    Raft,
    Paxos,
}

crate::wire!(enum ConsensusProtocol { 0 => Raft, 1 => Paxos });

impl ConsensusProtocol {
    /// Every protocol, the default first.
    pub const ALL: [Self; 2] = [Self::Raft, Self::Paxos];

    /// The lowercase name that flags and reports use.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Raft => "raft",
            Self::Paxos => "paxos",
        }
    }
}

impl fmt::Display for ConsensusProtocol {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

/// A name that belongs to no protocol.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
#[error("unknown consensus protocol {0:?}: expected raft or paxos")]
pub struct UnknownProtocol(pub String);

impl FromStr for ConsensusProtocol {
    type Err = UnknownProtocol;

    fn from_str(name: &str) -> Result<Self, UnknownProtocol> {
        let found = Self::ALL.into_iter().find(|protocol| protocol.name() == name);
        found.ok_or_else(|| UnknownProtocol(name.to_owned()))
    }
}
