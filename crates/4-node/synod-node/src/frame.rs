//! The coordination group's peer messages, one per frame. The executor adds the length and checksum, and
//! identifies the sender.

use bytes::Bytes;
use synod_base::{
    DecodeError, Decoder, Encoder, FormatVersion, LeaseId, ProposalId, Term, Wire, wire,
};
pub use synod_consensus::Heartbeat;

use crate::request::RequestError;
pub use crate::slowness::SpeedReport;

pub use synod_groups::COORDINATION;

/// A lease operation that only the leader can perform, because it alone tracks expiry.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LeaseOp {
    /// Resets the TTL.
    KeepAlive(LeaseId),
    /// Reads the remaining TTL.
    Remaining(LeaseId),
}

wire!(enum LeaseOp { 0 => KeepAlive(id), 1 => Remaining(id) });

/// The leader's answer: the granted and the remaining whole seconds; `None` if there is no such lease.
pub type LeaseAnswer = Option<(i64, i64)>;

/// A message from one node to another.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Frame {
    /// A message of the consensus core, opaque here.
    Consensus(Bytes),
    /// Proposals of a follower's clients. `term` is the term in which the sender follows the receiver;
    /// in any other term the receiver drops them, so that a delayed duplicate is never proposed twice.
    Propose {
        term: Term,
        /// Item encodings (`item.rs`), each under its id.
        items: Vec<(ProposalId, Bytes)>,
    },
    /// Sent to the leader, and repeated until it responds.
    LeaseRequest {
        /// The sender's query number, echoed in the response.
        query: u64,
        op: LeaseOp,
    },
    LeaseResponse {
        query: u64,
        answer: LeaseAnswer,
    },
    /// A part of a snapshot, for a follower that needs truncated entries.
    SnapshotChunk {
        /// Names the transfer: unique per sender and start.
        transfer: u64,
        /// Numbers the chunks from 0.
        sequence: u64,
        /// Keys and values (`snapshot.rs`).
        body: Bytes,
    },
    /// Follows the last chunk, and carries the snapshot's consensus message.
    SnapshotEnd {
        transfer: u64,
        /// The number of chunks.
        sequence: u64,
        /// For `Core::step`.
        message: Bytes,
    },
    /// The receiver has everything below `next` of this transfer.
    SnapshotAck {
        transfer: u64,
        next: u64,
    },
    /// The receiver cannot take this transfer (any more).
    SnapshotRefused {
        transfer: u64,
    },
    /// Proposals that the leader has rejected. They will never be applied.
    Refuse {
        /// Each reason is one of `REFUSALS`.
        items: Vec<(ProposalId, RequestError)>,
    },
    /// The response to a version poll or to `StoreFormat`, with its number.
    Format {
        number: u64,
        supported: FormatVersion,
        /// As far as the sender knows.
        cluster: FormatVersion,
    },
    /// Asks a member that supports this format to record it in its data directory.
    StoreFormat {
        number: u64,
        format: FormatVersion,
    },
    /// Since format 6.
    Speed(SpeedReport),
}

/// What a leader may refuse a forwarded proposal for, by its number on the wire.
const REFUSALS: [RequestError; 9] = [
    RequestError::ChangeInProgress,
    RequestError::DiskFull,
    RequestError::Overloaded,
    RequestError::NotLearner,
    RequestError::LearnerNotReady,
    RequestError::NotEnoughMembers,
    RequestError::MemberNotFound,
    RequestError::MemberExists,
    RequestError::MemberUrlInvalid,
];

/// Whether a frame is a leader's heartbeat, or the answer to one.
#[must_use]
pub fn heartbeat(frame: &[u8]) -> Option<Heartbeat> {
    match frame {
        [group, 0, body @ ..] if u32::from(*group) == COORDINATION.0 => {
            synod_consensus::heartbeat(body)
        }
        _ => None,
    }
}

/// Whether a frame has a chunk of a snapshot, a repair or a backup. Other frames may overtake it.
#[must_use]
pub fn is_transfer(frame: &Bytes) -> bool {
    matches!(frame[..], [group, 4, ..] if u32::from(group) == COORDINATION.0)
        || synod_groups::is_transfer_frame(frame)
}

impl Frame {
    /// The frame as bytes.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let mut out = Encoder::with_capacity(32 + self.body_len());
        out.var(u64::from(COORDINATION.0));
        match self {
            Frame::Consensus(body) => out.u8(0).raw(body),
            Frame::Propose { term, items } => {
                items.put(out.u8(1).var(term.0));
                &mut out
            }
            Frame::LeaseRequest { query, op } => {
                op.put(out.u8(2).var(*query));
                &mut out
            }
            Frame::LeaseResponse { query, answer } => {
                answer.put(out.u8(3).var(*query));
                &mut out
            }
            Frame::SnapshotChunk { transfer, sequence, body } => {
                out.u8(4).var(*transfer).var(*sequence).raw(body)
            }
            Frame::SnapshotEnd { transfer, sequence, message } => {
                out.u8(5).var(*transfer).var(*sequence).raw(message)
            }
            Frame::SnapshotAck { transfer, next } => out.u8(6).var(*transfer).var(*next),
            Frame::SnapshotRefused { transfer } => out.u8(7).var(*transfer),
            Frame::Format { number, supported, cluster } => {
                out.u8(9).var(*number).var(supported.0.into()).var(cluster.0.into())
            }
            Frame::StoreFormat { number, format } => out.u8(10).var(*number).var(format.0.into()),
            Frame::Speed(report) => {
                report.put(out.u8(11));
                &mut out
            }
            Frame::Refuse { items } => {
                out.u8(8).var(items.len() as u64);
                for (id, error) in items {
                    id.put(&mut out);
                    let number = REFUSALS.iter().position(|refusal| refusal == error);
                    out.u8(number.unwrap_or_default() as u8);
                }
                &mut out
            }
        };
        out.into_bytes()
    }

    /// Reads what [`Frame::encode`] wrote.
    pub fn decode(bytes: Bytes) -> Result<Self, DecodeError> {
        let mut input = Decoder::new(bytes);
        let group = input.var_u32("frame group")?;
        if group != COORDINATION.0 {
            return Err(DecodeError::Invalid { what: "frame group", value: u64::from(group) });
        }
        let frame = match input.u8("frame kind")? {
            0 => Frame::Consensus(input.rest()),
            1 => Frame::Propose { term: Wire::take(&mut input)?, items: Wire::take(&mut input)? },
            2 => Frame::LeaseRequest { query: input.var("query")?, op: Wire::take(&mut input)? },
            3 => {
                Frame::LeaseResponse { query: input.var("query")?, answer: Wire::take(&mut input)? }
            }
            4 => Frame::SnapshotChunk {
                transfer: input.var("transfer")?,
                sequence: input.var("sequence")?,
                body: input.rest(),
            },
            5 => Frame::SnapshotEnd {
                transfer: input.var("transfer")?,
                sequence: input.var("sequence")?,
                message: input.rest(),
            },
            6 => Frame::SnapshotAck { transfer: input.var("transfer")?, next: input.var("next")? },
            7 => Frame::SnapshotRefused { transfer: input.var("transfer")? },
            8 => Frame::Refuse { items: decode_refusals(&mut input)? },
            9 => Frame::Format {
                number: input.var("poll")?,
                supported: FormatVersion(input.var_u32("format")?),
                cluster: FormatVersion(input.var_u32("format")?),
            },
            11 => Frame::Speed(Wire::take(&mut input)?),
            10 => Frame::StoreFormat {
                number: input.var("poll")?,
                format: FormatVersion(input.var_u32("format")?),
            },
            v => return Err(DecodeError::Invalid { what: "frame kind", value: u64::from(v) }),
        };
        input.finish()?;
        Ok(frame)
    }

    fn body_len(&self) -> usize {
        match self {
            Frame::Consensus(body) => body.len(),
            Frame::Propose { items, .. } => items.iter().map(|(_, item)| item.len() + 32).sum(),
            Frame::SnapshotChunk { body, .. } => body.len(),
            Frame::SnapshotEnd { message, .. } => message.len(),
            _ => 0,
        }
    }
}

fn decode_refusals(input: &mut Decoder) -> Result<Vec<(ProposalId, RequestError)>, DecodeError> {
    let count = input.count("refusal count")?;
    let mut items = Vec::with_capacity(count.min(1024));
    for _ in 0..count {
        let id = ProposalId::take(input)?;
        let number = input.u8("refusal")?;
        let Some(error) = REFUSALS.get(usize::from(number)) else {
            return Err(DecodeError::Invalid { what: "refusal", value: u64::from(number) });
        };
        items.push((id, error.clone()));
    }
    Ok(items)
}

#[cfg(test)]
mod tests {
    use synod_base::NodeId;

    use super::*;

    fn every_frame() -> Vec<Frame> {
        let id = ProposalId { node: NodeId(7), start_number: 2, counter: 1 << 40 };
        vec![
            Frame::Consensus(Bytes::from_static(b"raft")),
            Frame::Propose { term: Term(3), items: vec![(id, Bytes::from_static(b"item"))] },
            Frame::LeaseRequest { query: 1, op: LeaseOp::KeepAlive(LeaseId(-5)) },
            Frame::LeaseRequest { query: 2, op: LeaseOp::Remaining(LeaseId(5)) },
            Frame::LeaseResponse { query: 2, answer: Some((10, 3)) },
            Frame::LeaseResponse { query: 2, answer: None },
            Frame::SnapshotChunk { transfer: 9, sequence: 0, body: Bytes::from_static(b"kv") },
            Frame::SnapshotEnd { transfer: 9, sequence: 1, message: Bytes::from_static(b"m") },
            Frame::SnapshotAck { transfer: 9, next: 1 },
            Frame::SnapshotRefused { transfer: 9 },
            Frame::Speed(SpeedReport::default()),
            Frame::Refuse { items: REFUSALS.iter().map(|error| (id, error.clone())).collect() },
        ]
    }

    #[test]
    fn every_frame_comes_back_as_it_went_out() {
        for frame in every_frame() {
            assert_eq!(Frame::decode(frame.encode()), Ok(frame));
        }
    }

    #[test]
    fn only_chunks_are_transfers() {
        for frame in every_frame() {
            assert_eq!(is_transfer(&frame.encode()), matches!(frame, Frame::SnapshotChunk { .. }));
        }
    }

    #[test]
    fn a_cut_or_mutated_frame_never_panics() {
        for frame in every_frame() {
            let whole = frame.encode();
            for cut in 0..whole.len() {
                drop(Frame::decode(whole.slice(..cut)));
                let mut mutated = whole.to_vec();
                mutated[cut] ^= 0x5a;
                drop(Frame::decode(Bytes::from(mutated)));
            }
        }
    }

    #[test]
    fn another_group_is_refused() {
        assert!(Frame::decode(Bytes::from_static(&[2, 0])).is_err());
    }
}
