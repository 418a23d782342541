//! Exactly-once execution of batches. A batch's answer is logged with its effects, in one receipt cell per
//! node and lane, and a retry gets that answer. Lanes are reused, so receipts need no cleanup.
//!
//! Replies too long for a frame stay in memory and are fetched in parts.

use bytes::Bytes;
use synod_base::{Encoder, NodeId, ProposalId, Wire};
use synod_resp::partition::{Answer, Executed, Ticket};

use super::Leader;
use crate::error::Result;
use crate::header::RECEIPT;
use crate::long_poll::CALLER_TIMEOUT_MS;
use crate::patch::take_varint;

pub(super) type Lane = (NodeId, u32);

/// Identifies a batch across the cluster.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct BatchId {
    pub lane: Lane,
    /// The node's start, and the ticket's number.
    pub number: (u64, u64),
}

pub(super) struct LongReply {
    batch_id: BatchId,
    bytes: Bytes,
    last_seen_ms: u64,
    is_fetched: bool,
}

impl LongReply {
    /// Whether its caller may still fetch it.
    pub fn is_wanted(&self, now: u64) -> bool {
        now.abs_diff(self.last_seen_ms) <= CALLER_TIMEOUT_MS
    }
}

impl BatchId {
    pub fn of(id: ProposalId, ticket: Ticket) -> Self {
        BatchId {
            lane: (id.node, ticket.lane),
            number: (u64::from(id.start_number), ticket.number),
        }
    }

    fn cell(self) -> [u8; 13] {
        let mut key = [RECEIPT; 13];
        key[1..9].copy_from_slice(&self.lane.0.0.to_be_bytes());
        key[9..].copy_from_slice(&self.lane.1.to_be_bytes());
        key
    }
}

impl Leader {
    /// Returns an answer if this batch, or a later one in its lane, has already run.
    pub(super) fn receipt(&mut self, batch_id: BatchId) -> Result<Option<Answer>> {
        let Some(mut cell) = self.db.cell(&batch_id.cell())? else { return Ok(None) };
        match take_varint(&mut cell).zip(take_varint(&mut cell)) {
            Some(last) if last < batch_id.number => Ok(None),
            Some(last) if last == batch_id.number => {
                Ok(Some(Answer::from_bytes(Bytes::copy_from_slice(cell))?))
            }
            _ => Ok(Some(Answer::Forgotten)),
        }
    }

    pub(super) fn write_receipt(&mut self, batch_id: BatchId, answer: &Answer) -> Result<()> {
        let mut cell = Encoder::reuse(std::mem::take(&mut self.scratch));
        batch_id.number.put(&mut cell);
        match answer {
            // Only this leader has the rest of a long reply, so storing the first part is useless.
            Answer::Executed(Executed { count, has_more: true, .. }) => {
                Answer::Executed(Executed { count: *count, replies: Bytes::new(), has_more: true })
                    .put(&mut cell);
            }
            other => other.put(&mut cell),
        }
        self.db.end_command();
        let cell = cell.into_vec();
        self.db.put_cell(&batch_id.cell(), &cell)?;
        if cell.capacity() <= SCRATCH_BYTES {
            self.scratch = cell;
        }
        Ok(())
    }

    pub(super) fn executed_answer(
        &mut self,
        batch_id: BatchId,
        count: u32,
        replies: Vec<u8>,
    ) -> Answer {
        let (has_more, mut replies) = (replies.len() > PART_BYTES, Bytes::from(replies));
        if has_more {
            let long = LongReply {
                batch_id,
                bytes: replies.clone(),
                last_seen_ms: self.poll_clock.now_ms,
                is_fetched: false,
            };
            while self.long_replies.values().map(|one| one.bytes.len()).sum::<usize>()
                > RETAINED_BYTES
            {
                let oldest = self
                    .long_replies
                    .values()
                    .min_by_key(|one| (!one.is_fetched, one.last_seen_ms));
                let lane = oldest.expect("some have bytes").batch_id.lane;
                self.long_replies.remove(&lane);
            }
            self.long_replies.insert(batch_id.lane, long);
            replies.truncate(PART_BYTES);
        }
        Answer::Executed(Executed { count, replies, has_more })
    }

    pub(super) fn next_reply_part(
        &mut self,
        id: ProposalId,
        ticket: Ticket,
        from: usize,
    ) -> Answer {
        let batch_id = BatchId::of(id, ticket);
        match self.long_replies.get_mut(&batch_id.lane) {
            Some(long) if long.batch_id == batch_id && from <= long.bytes.len() => {
                let end = long.bytes.len().min(from + PART_BYTES);
                let (replies, has_more) = (long.bytes.slice(from..end), end < long.bytes.len());
                (long.last_seen_ms, long.is_fetched) = (self.poll_clock.now_ms, !has_more);
                self.db.cost += replies.len();
                Answer::Executed(Executed { count: 0, replies, has_more })
            }
            _ => Answer::Forgotten,
        }
    }
}

const SCRATCH_BYTES: usize = 4096;
const PART_BYTES: usize = 2 * 1024 * 1024;
/// The limit on all retained long replies except the newest.
const RETAINED_BYTES: usize = 512 * 1024 * 1024;
