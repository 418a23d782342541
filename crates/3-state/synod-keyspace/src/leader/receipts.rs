//! Exactly-once execution of batches. A batch's answer is logged with its effects, in one receipt cell per
//! node and lane, and a retry gets that answer. Lanes are reused, so receipts need no cleanup.
//!
//! Replies too long for a frame stay in memory and are fetched in parts (`long_replies.rs`).

use bytes::Bytes;
use synod_base::{Encoder, NodeId, ProposalId, Wire};
use synod_resp::commands::{self, Spec};
use synod_resp::partition::{Answer, Executed, Ticket};

use super::Leader;
use super::long_replies::PART_BYTES;
use crate::error::Result;
use crate::header::RECEIPT;
use crate::patch::take_varint;

pub(super) type Lane = (NodeId, u32);

/// Identifies a batch across the cluster.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct BatchId {
    pub lane: Lane,
    /// The node's start, and the ticket's number.
    pub number: (u64, u64),
}

impl BatchId {
    pub fn of(id: ProposalId, ticket: Ticket) -> Self {
        BatchId {
            lane: (id.node, ticket.lane),
            number: (u64::from(id.start_number), ticket.number),
        }
    }

    pub fn cell(self) -> [u8; 13] {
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
                Answer::Executed(Executed { count: *count, has_more: true, ..Executed::default() })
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

    /// `repeatable` are the executed commands if the caller can run them again, provided that they only read.
    pub(super) fn executed_answer(
        &mut self,
        batch_id: BatchId,
        count: u32,
        replies: Vec<u8>,
        repeatable: Option<&[Vec<Bytes>]>,
    ) -> Answer {
        let (has_more, mut replies) = (replies.len() > PART_BYTES, Bytes::from(replies));
        if has_more {
            let reads = |words: &Vec<Bytes>| commands::find(words).is_ok_and(Spec::only_reads);
            let is_read = repeatable.is_some_and(|all| all.iter().all(reads));
            let (now_ms, limit_bytes) = (self.poll_clock.now_ms, self.transfer_limit_bytes);
            self.long_replies.drop_abandoned_reads(self.intake_ms, limit_bytes);
            replies = match self.long_replies.insert(
                now_ms,
                batch_id,
                replies.clone(),
                is_read,
                limit_bytes,
            ) {
                true => replies.slice(..PART_BYTES),
                false => Bytes::new(),
            };
        }
        Answer::Executed(Executed { count, replies, has_more, uncommitted_term: None })
    }

    pub(super) fn next_reply_part(
        &mut self,
        id: ProposalId,
        ticket: Ticket,
        from: usize,
    ) -> Answer {
        let batch_id = BatchId::of(id, ticket);
        match self.long_replies.part(self.poll_clock.now_ms, batch_id, from) {
            Some((replies, has_more)) => {
                self.db.cost += replies.len();
                Answer::Executed(Executed { replies, has_more, ..Executed::default() })
            }
            None => Answer::Forgotten,
        }
    }
}

const SCRATCH_BYTES: usize = 4096;
