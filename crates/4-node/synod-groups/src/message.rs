//! The messages between partition hosts. A turn sends one frame to each peer. A frame without messages
//! is the heartbeat for all groups. In a large cluster it is a ping, which is answered with `Pong`.

use bytes::Bytes;
use synod_base::limits::MAX_ENTRY_BYTES;
use synod_base::{
    DecodeError, Decoder, Encoder, GroupId, LogIndex, LogStart, NodeId, ProposalId, Term, Wire,
    wire,
};
use synod_consensus::Membership;
use synod_request::groups::{Call, CallResult, Outcome, PartitionKind};
use synod_storage::files::FileTable;

/// The first byte of a host's frame, where the coordination group's frames have their group ID.
pub const HOST_FRAME_TAG: u8 = 0;

/// The format version of this host's messages.
pub(crate) const VERSION: u64 = 4;

/// This version knows neither partition kinds nor Paxos, and announces no version.
pub(crate) const VERSION_WITHOUT_KINDS: u64 = 2;

/// The version is sent as a `ChunkAck` of this transfer. No transfer has that number, so version 2
/// ignores it, whereas it would close the connection on a new field or message.
const VERSION_TRANSFER: u64 = 0;

/// A `ChunkAck` of this transfer, which never exists either, marks a frame with a chunk of state.
const MARK_TRANSFER: u64 = 1;

/// The header, the version and the marks end within this many bytes.
const MAX_PREFIX_BYTES: usize = 24;

/// A `ChunkAck` of this transfer sets `Frame::is_receiver_unheard`. Older versions ignore it too.
pub(crate) const UNHEARD_TRANSFER: u64 = 58;

/// Describes the sender of a frame.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct FrameHeader {
    pub start_number: u32,
    pub has_replicas: bool,
    pub is_stopping: bool,
    /// It sends and expects heartbeats only on demand (`peers.rs`). This is sent as the end of
    /// `VERSION_TRANSFER`, which older versions ignore.
    pub is_on_demand: bool,
}

pub(crate) struct Frame {
    pub header: FrameHeader,
    pub version: u64,
    /// The receiver has timed out at the sender (`host/one_way.rs`).
    pub is_receiver_unheard: bool,
    pub messages: Vec<Message>,
}

#[derive(Clone, Debug)]
pub(crate) enum Message {
    Consensus {
        group: GroupId,
        body: Bytes,
    },
    /// The leader stops ticking. A follower with this term and commit index does the same.
    Quiesce {
        group: GroupId,
        term: Term,
        commit: LogIndex,
    },
    /// The sender received a consensus message, but has no replica.
    NoReplica(GroupId),
    /// The sender cannot read the state of its replica. Since version 4.
    NeedsState(GroupId),
    /// Valid only for this start of the receiver, because a restart forgets which calls it has seen.
    Call {
        id: ProposalId,
        start_number: u32,
        call: Call,
    },
    Answer {
        id: ProposalId,
        result: CallResult,
    },
    /// Of a Raft group whose kind the receiver must infer.
    Chunk(SnapshotChunk),
    /// Requests the chunk `next`. `None` ends the transfer, whether or not the snapshot was installed.
    ChunkAck {
        transfer: u64,
        next: Option<u64>,
    },
    TypedChunk {
        kind: Option<PartitionKind>,
        chunk: SnapshotChunk,
    },
    /// The receiver of a snapshot already has these parts of its files.
    HasFiles {
        transfer: u64,
        files: FileTable,
    },
    /// The leader is busy with a long command, so calls to this group should not time out yet.
    Delayed(GroupId),
    /// The sender has only this many bytes of disk space left for bulk data.
    Room(u64),
    /// Shows that the sender is alive. Only for hosts that are `is_on_demand`.
    Pong,
    /// The members that the coordination leader cannot reach, ascending. It is answered with `Pong`.
    SilentMembers(Vec<NodeId>),
    /// This host has timed out at the sender, and leads a group of the receiver.
    SilentLeader(NodeId),
    /// This and the following messages need format 5.
    CheckTerm(TermCheck),
    TermChecked(TermCheck),
    /// The sender no longer leads this term.
    EndLease {
        group: GroupId,
        term: Term,
    },
    /// The answer to a read. It is valid only if the receiver has not voted after this term.
    AnswerInTerm {
        id: ProposalId,
        group: GroupId,
        term: Term,
        outcome: Outcome,
    },
}

/// A leader asks whether a voter is still in its term. The answer repeats the question.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TermCheck {
    pub group: GroupId,
    pub term: Term,
    /// Unique within the term.
    pub number: u64,
    /// A lease is requested, or granted.
    pub is_for_lease: bool,
}

/// A part of a replica's state. The first chunk is empty, so a rejection costs nothing.
#[derive(Clone, Debug)]
pub(crate) struct SnapshotChunk {
    pub group: GroupId,
    pub transfer: u64,
    pub sequence: u64,
    /// The sender's current term.
    pub term: Term,
    pub applied: LogStart,
    pub membership: Membership,
    pub pairs: Vec<(Bytes, Bytes)>,
    pub is_last: bool,
}

wire!(enum Message {
    0 => Consensus { group, body }, 1 => Quiesce { group, term, commit }, 2 => NoReplica(group),
    3 => Call { id, start_number, call }, 4 => Answer { id, result }, 5 => Chunk(chunk),
    6 => ChunkAck { transfer, next }, 7 => TypedChunk { kind, chunk },
    8 => HasFiles { transfer, files }, 9 => Delayed(group),
    45 => NeedsState(group),
    60 => Room(bytes),
    80 => Pong, 81 => SilentMembers(members), 82 => SilentLeader(node),
    90 => CheckTerm(check), 91 => TermChecked(check), 92 => EndLease { group, term },
    93 => AnswerInTerm { id, group, term, outcome },
});
wire!(struct TermCheck { group, term, number, is_for_lease });
wire!(struct SnapshotChunk {
    group, transfer, sequence, term, applied, membership, pairs, is_last
});

pub(crate) fn start_frame(header: FrameHeader, message_bytes: usize) -> Encoder {
    let mut out = Encoder::with_capacity(256 + message_bytes);
    header.start_number.put(out.u8(HOST_FRAME_TAG));
    (header.has_replicas, header.is_stopping).put(&mut out);
    Message::ChunkAck { transfer: VERSION_TRANSFER, next: Some(VERSION) }.put(&mut out);
    if header.is_on_demand {
        Message::ChunkAck { transfer: VERSION_TRANSFER, next: None }.put(&mut out);
    }
    out
}

/// A frame with one chunk of state.
pub(crate) fn encode_transfer(header: FrameHeader, chunk: &Message, chunk_bytes: usize) -> Bytes {
    let mut out = start_frame(header, chunk_bytes);
    Message::ChunkAck { transfer: MARK_TRANSFER, next: None }.put(&mut out);
    chunk.put(&mut out);
    out.into_bytes()
}

/// Whether this is a host's frame with a chunk of a snapshot, a repair or a backup.
#[must_use]
pub fn is_transfer_frame(frame: &Bytes) -> bool {
    let mut input = Decoder::new(frame.slice(..frame.len().min(MAX_PREFIX_BYTES)));
    let has_header = input.u8("frame group") == Ok(HOST_FRAME_TAG)
        && u32::take(&mut input).and_then(|_| <(bool, bool)>::take(&mut input)).is_ok();
    has_header
        && std::iter::from_fn(|| Message::take(&mut input).ok())
            .any(|message| matches!(message, Message::ChunkAck { transfer: MARK_TRANSFER, .. }))
}

/// One frame for each peer, or several if one would be too long.
pub(crate) fn encode(
    header: FrameHeader,
    messages: &mut Vec<(NodeId, Message)>,
) -> Vec<(NodeId, Bytes)> {
    if messages.is_empty() {
        return Vec::new();
    }
    let mut frames: Vec<(NodeId, Encoder)> = Vec::new();
    let mut rest = messages.drain(..);
    while let Some((to, message)) = rest.next() {
        let open = frames.iter().position(|(peer, out)| *peer == to && out.len() < MAX_ENTRY_BYTES);
        let open = open.unwrap_or_else(|| {
            let later = rest.as_slice().iter().filter(|one| one.0 == to).map(|one| &one.1);
            let bytes = estimate_frame(std::iter::once(&message).chain(later));
            frames.push((to, start_frame(header, bytes)));
            frames.len() - 1
        });
        message.put(&mut frames[open].1);
    }
    frames.into_iter().map(|(to, out)| (to, out.into_bytes())).collect()
}

/// The size of the messages that will share a frame, so that entries are not copied again as it grows.
fn estimate_frame<'a>(mut messages: impl Iterator<Item = &'a Message>) -> usize {
    let mut bytes = 0;
    while bytes < MAX_ENTRY_BYTES
        && let Some(message) = messages.next()
    {
        bytes += match message {
            Message::Consensus { body, .. } => 16 + body.len(),
            _ => 64,
        };
    }
    bytes
}

pub(crate) fn decode(frame: Bytes) -> Result<Frame, DecodeError> {
    let mut input = Decoder::new(frame);
    input.u8("frame group")?;
    let (start_number, (has_replicas, is_stopping)) = Wire::take(&mut input)?;
    let header = FrameHeader { start_number, has_replicas, is_stopping, is_on_demand: false };
    let mut frame = Frame {
        header,
        version: VERSION_WITHOUT_KINDS,
        is_receiver_unheard: false,
        messages: Vec::new(),
    };
    while input.remaining() > 0 {
        match Message::take(&mut input)? {
            Message::ChunkAck { transfer: VERSION_TRANSFER, next: Some(version) } => {
                frame.version = version;
            }
            Message::ChunkAck { transfer: VERSION_TRANSFER, next: None } => {
                frame.header.is_on_demand = true;
            }
            Message::ChunkAck { transfer: UNHEARD_TRANSFER, .. } => {
                frame.is_receiver_unheard = true
            }
            message => frame.messages.push(message),
        }
    }
    Ok(frame)
}
