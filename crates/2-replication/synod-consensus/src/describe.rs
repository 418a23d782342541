//! What code outside this crate may know about an encoded message, whatever its protocol.

use bytes::Bytes;
use synod_base::{ConsensusProtocol, Entry, LogIndex, Term};

use crate::core::{Membership, StepError};
use crate::epoch::{self, Epoch};
use crate::{paxos, raft};

/// The two messages of a heartbeat round trip.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Heartbeat {
    /// Sent by the leader.
    Beat,
    /// The response, which needs no write of its own.
    Answer,
}

/// Classifies a message by its first bytes.
#[must_use]
pub fn heartbeat(body: &[u8]) -> Option<Heartbeat> {
    match epoch::peek_tag(body)? {
        (ConsensusProtocol::Raft, tag) => raft::heartbeat(tag),
        (ConsensusProtocol::Paxos, tag) => paxos::heartbeat(tag),
    }
}

/// Whether a message asks for a vote or answers that. Only a sole voter is elected without receiving one.
/// Pre-votes and probes do not count.
#[must_use]
pub fn is_vote(body: &[u8]) -> bool {
    match epoch::peek_tag(body) {
        Some((ConsensusProtocol::Raft, tag)) => raft::is_vote(tag),
        Some((ConsensusProtocol::Paxos, tag)) => paxos::is_vote(tag),
        None => false,
    }
}

/// A decoded message, for traces and tests.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Description {
    pub epoch: Epoch,
    /// Raft: `PreVote`, `RequestVote`, `AppendEntries`, each also with the suffix `Response`, and
    /// `TimeoutNow`. Paxos: `Probe`, `ProbeResponse`, `Prepare`, `Promise`, `Nack`, `Fetch`, `FetchResponse`,
    /// `Accept`, `Accepted`, `Mismatch`, `Decide` and `TakeOver`. Both: `Heartbeat`, `HeartbeatResponse`,
    /// `ReadIndex`, `ReadIndexResponse`, `InstallSnapshot` and `EpochNotice`.
    pub name: &'static str,
    /// The term or ballot. It is 0 in an `EpochNotice` and in Raft's `ReadIndex`.
    pub term: Term,
    /// The entry that precedes `entries`, or the one that is acknowledged, rejected or decided. In an
    /// election, the sender's last entry.
    pub index: Option<LogIndex>,
    /// The term of that entry, if the message has it.
    pub log_term: Option<Term>,
    /// The commit index that the sender reports.
    pub commit: Option<LogIndex>,
    pub entries: Vec<Entry>,
    pub is_rejection: bool,
    /// Set for `InstallSnapshot` only.
    pub membership: Option<Membership>,
}

/// Decodes the `body` of a [`Message`](crate::Message).
pub fn describe(body: &Bytes) -> Result<Description, StepError> {
    let (epoch, rest) = Epoch::split(body.clone())?;
    let description = match (epoch.protocol, rest) {
        (_, None) => Description { name: "EpochNotice", ..Description::default() },
        (ConsensusProtocol::Raft, Some(rest)) => raft::describe(rest)?,
        (ConsensusProtocol::Paxos, Some(rest)) => paxos::describe(rest)?,
    };
    Ok(Description { epoch, ..description })
}
