//! The Paxos messages and their encoding. Decoding rejects whatever a message alone shows to be invalid.
//!
//! Entry payloads are copied once when encoded, and are slices of the received frame when decoded.

use bytes::Bytes;
use synod_base::{Entry, LogIndex, LogStart, NodeId, Term, Wire, wire};

use crate::core::{Membership, Message, MessageKind, ReadContext, StepError};
use crate::describe::{Description, Heartbeat};
use crate::epoch::Epoch;
use crate::limits::{ENTRY_OVERHEAD_BYTES, MAX_POSITION};

/// An entry's index, and the ballot in which it was first proposed. It identifies the whole log up to there.
pub(super) type EntryId = LogStart;

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Packet {
    pub body: Body,
    pub to: NodeId,
    pub from: NodeId,
    /// The sender's promise.
    pub ballot: Term,
    /// The sender knows that the log is decided up to here.
    pub decided: LogIndex,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Body {
    /// Asks whether the receiver would promise a higher ballot. It changes nothing there.
    Probe,
    /// `probe` is the ballot in the probe's header.
    ProbeResponse {
        probe: Term,
        is_granted: bool,
        log: LogSummary,
    },
    /// Phase 1a. In a leadership transfer, acceptors promise although their leader is alive.
    Prepare {
        is_transfer: bool,
    },
    /// Phase 1b. The accepted entries are fetched separately, and from one acceptor only.
    Promise(LogSummary),
    /// The sender has promised a higher ballot, or this one to another proposer.
    Nack,
    Fetch {
        after: EntryId,
    },
    FetchResponse(Segment),
    /// Phase 2a.
    Accept(Segment),
    /// Phase 2b, for all entries up to this one.
    Accepted(EntryId),
    /// The acceptor lacks the entry that precedes an accept. The logs agree at most up to `hint`.
    Mismatch {
        after: LogIndex,
        hint: EntryId,
    },
    /// Sent only if no accept carries the decision. It has no response.
    Decide(EntryId),
    /// The receiver has acknowledged the entries up to `decided`.
    Heartbeat {
        round: u64,
        decided: LogIndex,
    },
    HeartbeatResponse {
        round: u64,
    },
    ReadIndex(ReadContext),
    ReadIndexResponse {
        context: ReadContext,
        index: LogIndex,
    },
    InstallSnapshot {
        at: EntryId,
        membership: Membership,
    },
    /// The leader asks the receiver to prepare a ballot now.
    TakeOver,
}

/// What a proposer must know about an acceptor's log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct LogSummary {
    /// Entries up to here are compacted, and cannot be fetched.
    pub start: EntryId,
    pub decided: EntryId,
    pub last: EntryId,
}

/// Consecutive entries, possibly none.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Segment {
    pub after: EntryId,
    pub entries: Vec<Entry>,
}

wire!(struct Packet { body, to, from, ballot, decided });
wire!(enum Body {
    0 => Heartbeat { round, decided }, 1 => HeartbeatResponse { round }, 2 => Probe,
    3 => ProbeResponse { probe, is_granted, log }, 4 => Prepare { is_transfer }, 5 => Promise(log),
    6 => Nack, 7 => Fetch { after }, 8 => FetchResponse(segment), 9 => Accept(segment),
    10 => Accepted(last), 11 => Mismatch { after, hint }, 12 => Decide(last),
    13 => ReadIndex(context), 14 => ReadIndexResponse { context, index },
    15 => InstallSnapshot { at, membership }, 16 => TakeOver,
});
wire!(struct Segment { after, entries });
wire!(struct LogSummary { start, decided, last });
wire!(struct ReadContext { node, start_number, counter });

pub(crate) fn heartbeat(tag: u8) -> Option<Heartbeat> {
    match tag {
        0 => Some(Heartbeat::Beat),
        1 => Some(Heartbeat::Answer),
        _ => None,
    }
}

/// `Prepare` and `Promise`.
pub(crate) fn is_vote(tag: u8) -> bool {
    matches!(tag, 4 | 5)
}

impl Packet {
    pub fn encode(&self, epoch: Epoch) -> Message {
        let (kind, entries) = match &self.body {
            Body::InstallSnapshot { at, .. } => (MessageKind::Snapshot { at: *at }, &[][..]),
            Body::Accept(segment) | Body::FetchResponse(segment) => {
                (MessageKind::Ordinary, &segment.entries[..])
            }
            _ => (MessageKind::Ordinary, &[][..]),
        };
        let bytes: usize = entries.iter().map(|e| e.payload.len() + ENTRY_OVERHEAD_BYTES).sum();
        let mut out = epoch.start_message(64 + bytes);
        self.put(&mut out);
        Message { to: self.to, kind, body: out.into_bytes() }
    }

    pub fn decode(bytes: Bytes) -> Result<Self, StepError> {
        let packet = Packet::from_bytes(bytes)?;
        let is_valid = |id: EntryId| {
            id.index.0 <= MAX_POSITION
                && id.term <= packet.ballot
                && (id.index.0 == 0) == (id.term.0 == 0)
        };
        let problem = match &packet.body {
            _ if packet.from == NodeId::NONE => "the sender ID is 0",
            _ if packet.ballot.0 > MAX_POSITION => "the ballot is too large",
            Body::Accept(segment) | Body::FetchResponse(segment)
                if !(is_valid(segment.after)
                    && segment.is_ordered()
                    && is_valid(segment.last())) =>
            {
                "the entries are not consecutive, or have an invalid ballot"
            }
            Body::InstallSnapshot { at, membership }
                if !is_valid(*at) || at.index.0 == 0 || membership.validate().is_err() =>
            {
                "the snapshot has an invalid position or membership"
            }
            Body::ReadIndex(context) if context.node != packet.from => {
                "the read request was made on behalf of another node"
            }
            Body::ReadIndexResponse { context, .. } if context.node != packet.to => {
                "the read response belongs to another node's request"
            }
            _ => return Ok(packet),
        };
        Err(StepError::Forbidden(problem))
    }
}

impl Segment {
    pub fn last(&self) -> EntryId {
        self.entries.last().map_or(self.after, id_of)
    }

    fn is_ordered(&self) -> bool {
        let follow = |previous: EntryId, entry: &Entry| {
            let fits = entry.index == previous.index.next() && entry.term >= previous.term;
            (fits && entry.term.0 > 0).then(|| id_of(entry))
        };
        self.entries.iter().try_fold(self.after, follow).is_some()
    }
}

pub(super) fn id_of(entry: &Entry) -> EntryId {
    EntryId { index: entry.index, term: entry.term }
}

pub(crate) fn describe(bytes: Bytes) -> Result<Description, StepError> {
    let Packet { body, ballot, decided, .. } = Packet::decode(bytes)?;
    let plain =
        |name| Description { name, term: ballot, commit: Some(decided), ..Description::default() };
    let at_index = |name, index| Description { index: Some(index), ..plain(name) };
    let at_entry =
        |name, id: EntryId| Description { log_term: Some(id.term), ..at_index(name, id.index) };
    let with_entries =
        |name, Segment { after, entries }| Description { entries, ..at_entry(name, after) };
    Ok(match body {
        Body::Probe => plain("Probe"),
        Body::ProbeResponse { is_granted, log, .. } => {
            Description { is_rejection: !is_granted, ..at_entry("ProbeResponse", log.last) }
        }
        Body::Prepare { .. } => plain("Prepare"),
        Body::Promise(log) => at_entry("Promise", log.last),
        Body::Nack => Description { is_rejection: true, ..plain("Nack") },
        Body::Fetch { after } => at_entry("Fetch", after),
        Body::FetchResponse(segment) => with_entries("FetchResponse", segment),
        Body::Accept(segment) => with_entries("Accept", segment),
        Body::Accepted(last) => at_entry("Accepted", last),
        Body::Mismatch { after, .. } => {
            Description { is_rejection: true, ..at_index("Mismatch", after) }
        }
        Body::Decide(last) => at_entry("Decide", last),
        Body::Heartbeat { decided, .. } => {
            Description { commit: Some(decided), ..plain("Heartbeat") }
        }
        Body::HeartbeatResponse { .. } => plain("HeartbeatResponse"),
        Body::ReadIndex(_) => plain("ReadIndex"),
        Body::ReadIndexResponse { index, .. } => at_index("ReadIndexResponse", index),
        Body::InstallSnapshot { at, membership } => {
            Description { membership: Some(membership), ..at_entry("InstallSnapshot", at) }
        }
        Body::TakeOver => plain("TakeOver"),
    })
}
