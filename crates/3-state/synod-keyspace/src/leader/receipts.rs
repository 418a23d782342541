//! A batch happens once. With its effects the log gets its answer, in one cell for each lane of each node,
//! and whoever asks again gets that. Lanes are used again, so the cells need not go.
//!
//! Replies that are too long for a frame wait in memory, and are fetched in parts.

use bytes::Bytes;
use synod_base::{Encoder, NodeId, ProposalId, Wire};
use synod_resp::partition::{Answer, Ran, Ticket};

use super::Leader;
use crate::fail::Result;
use crate::head::RECEIPT;
use crate::patch::take_number;

pub(super) type Lane = (NodeId, u32);

/// Names a batch in the whole cluster.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Stub {
    pub lane: Lane,
    /// The node's start, and the ticket's number.
    pub number: (u64, u64),
}

pub(super) struct LongReply {
    stub: Stub,
    bytes: Bytes,
    pub heard: u64,
    is_fetched: bool,
}

impl Stub {
    pub fn of(id: ProposalId, ticket: Ticket) -> Self {
        Stub { lane: (id.node, ticket.lane), number: (u64::from(id.start_number), ticket.number) }
    }

    fn cell(self) -> [u8; 13] {
        let mut key = [RECEIPT; 13];
        key[1..9].copy_from_slice(&self.lane.0.0.to_be_bytes());
        key[9..].copy_from_slice(&self.lane.1.to_be_bytes());
        key
    }
}

impl Leader {
    /// The answer to a batch that must not run: it has, or a later one has.
    pub(super) fn receipt(&mut self, stub: Stub) -> Result<Option<Answer>> {
        let Some(mut cell) = self.db.cell(&stub.cell())? else { return Ok(None) };
        match take_number(&mut cell).zip(take_number(&mut cell)) {
            Some(last) if last < stub.number => Ok(None),
            Some(last) if last == stub.number => {
                Ok(Some(Answer::from_bytes(Bytes::copy_from_slice(cell))?))
            }
            _ => Ok(Some(Answer::Forgotten)),
        }
    }

    pub(super) fn sign(&mut self, stub: Stub, answer: &Answer) -> Result<()> {
        let mut cell = Encoder::reuse(std::mem::take(&mut self.scratch));
        stub.number.put(&mut cell);
        match answer {
            // Its first part is as good as none, but to this leader.
            Answer::Ran(Ran { count, has_more: true, .. }) => {
                Answer::Ran(Ran { count: *count, replies: Bytes::new(), has_more: true })
                    .put(&mut cell);
            }
            other => other.put(&mut cell),
        }
        self.db.settle();
        let cell = cell.into_vec();
        self.db.put_cell(&stub.cell(), &cell)?;
        if cell.capacity() <= SCRATCH_BYTES {
            self.scratch = cell;
        }
        Ok(())
    }

    pub(super) fn ran(&mut self, stub: Stub, count: u32, replies: Vec<u8>) -> Answer {
        let (has_more, mut replies) = (replies.len() > PART_BYTES, Bytes::from(replies));
        if has_more {
            let long =
                LongReply { stub, bytes: replies.clone(), heard: self.db.now(), is_fetched: false };
            while self.long_replies.values().map(|one| one.bytes.len()).sum::<usize>() > KEPT_BYTES
            {
                let oldest =
                    self.long_replies.values().min_by_key(|one| (!one.is_fetched, one.heard));
                let lane = oldest.expect("some have bytes").stub.lane;
                self.long_replies.remove(&lane);
            }
            self.long_replies.insert(stub.lane, long);
            replies.truncate(PART_BYTES);
        }
        Answer::Ran(Ran { count, replies, has_more })
    }

    pub(super) fn more(&mut self, id: ProposalId, ticket: Ticket, from: usize) -> Answer {
        let stub = Stub::of(id, ticket);
        match self.long_replies.get_mut(&stub.lane) {
            Some(long) if long.stub == stub && from <= long.bytes.len() => {
                let end = long.bytes.len().min(from + PART_BYTES);
                let (replies, has_more) = (long.bytes.slice(from..end), end < long.bytes.len());
                (long.heard, long.is_fetched) = (self.db.now(), !has_more);
                self.db.spent += replies.len();
                Answer::Ran(Ran { count: 0, replies, has_more })
            }
            _ => Answer::Forgotten,
        }
    }
}

const SCRATCH_BYTES: usize = 4096;
const PART_BYTES: usize = 2 * 1024 * 1024;
/// Of all long replies, beside the newest.
const KEPT_BYTES: usize = 512 * 1024 * 1024;
