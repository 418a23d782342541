//! What hosts say to each other. All that a turn has for one peer is one frame, and one without messages is
//! the heartbeat for all groups.

use bytes::Bytes;
use synod_base::limits::MAX_ENTRY_BYTES;
use synod_base::{
    DecodeError, Decoder, Encoder, GroupId, LogIndex, LogStart, NodeId, ProposalId, Term, Wire,
    wire,
};
use synod_consensus::Membership;
use synod_request::groups::{Call, CallResult};

/// Stands where a frame of coordination has its group's number.
pub(crate) const OF_ALL_GROUPS: u8 = 0;

/// What every frame says of its sender.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Beat {
    pub start_number: u32,
    pub has_replicas: bool,
    /// It is about to stop.
    pub is_leaving: bool,
}

#[derive(Clone, Debug)]
pub(super) enum Message {
    Consensus {
        group: GroupId,
        body: Bytes,
    },
    /// The leader stops ticking: whoever has this much may, too.
    Rest {
        group: GroupId,
        term: Term,
        commit: LogIndex,
    },
    /// The sender was spoken to as a replica, and has none.
    Missing(GroupId),
    /// For this start of the receiver alone: no other remembers whether it has come before.
    Call {
        id: ProposalId,
        start_number: u32,
        call: Call,
    },
    Answer {
        id: ProposalId,
        result: CallResult,
    },
    Piece(Piece),
    /// The next piece that is wanted; `None` ends the transfer, whether it was needed or not.
    Ack {
        transfer: u64,
        next: Option<u64>,
    },
}

/// A part of a replica's state. The first one is empty, so a refusal costs nothing.
#[derive(Clone, Debug)]
pub(super) struct Piece {
    pub group: GroupId,
    pub transfer: u64,
    pub sequence: u64,
    /// The sender's.
    pub term: Term,
    pub applied: LogStart,
    pub membership: Membership,
    pub pairs: Vec<(Bytes, Bytes)>,
    pub is_last: bool,
}

wire!(struct Beat { start_number, has_replicas, is_leaving });
wire!(enum Message {
    0 => Consensus { group, body }, 1 => Rest { group, term, commit }, 2 => Missing(group),
    3 => Call { id, start_number, call }, 4 => Answer { id, result }, 5 => Piece(piece),
    6 => Ack { transfer, next },
});
wire!(struct Piece { group, transfer, sequence, term, applied, membership, pairs, is_last });

/// The beginning of a frame.
pub(super) fn begin(beat: Beat) -> Encoder {
    let mut out = Encoder::with_capacity(256);
    beat.put(out.u8(OF_ALL_GROUPS));
    out
}

/// One frame for each peer, or more where that would be too long.
pub(super) fn pack(beat: Beat, messages: &mut Vec<(NodeId, Message)>) -> Vec<(NodeId, Bytes)> {
    let mut frames: Vec<(NodeId, Encoder)> = Vec::new();
    for (to, message) in messages.drain(..) {
        let open = frames.iter().position(|(peer, out)| *peer == to && out.len() < MAX_ENTRY_BYTES);
        let open = open.unwrap_or_else(|| {
            frames.push((to, begin(beat)));
            frames.len() - 1
        });
        message.put(&mut frames[open].1);
    }
    frames.into_iter().map(|(to, out)| (to, out.into_bytes())).collect()
}

pub(super) fn unpack(frame: Bytes) -> Result<(Beat, Vec<Message>), DecodeError> {
    let mut input = Decoder::new(frame);
    input.u8("frame group")?;
    let beat = Beat::take(&mut input)?;
    let mut messages = Vec::new();
    while input.remaining() > 0 {
        messages.push(Message::take(&mut input)?);
    }
    Ok((beat, messages))
}
