//! [`TransferQueue`]: the messages with chunks of state, which wait for the [`TransferRate`].
//!
//! Each gets a marked frame of its own, which the executor sends on a separate connection. So other messages
//! may overtake it. A transfer waits for each chunk's answer, which bounds the queue.

use std::collections::VecDeque;

use bytes::Bytes;
use synod_base::{Instant, NodeId};
use synod_request::groups::{Call, CallResult, Outcome};
use synod_request::repair::RepairCall;

use crate::message::{self, FrameHeader, Message};
use crate::outbox::Outbox;
use crate::transfer_rate::TransferRate;

#[derive(Default)]
pub(crate) struct TransferQueue {
    pub rate: TransferRate,
    /// Times ascend.
    waiting: VecDeque<(Instant, NodeId, Message)>,
}

impl TransferQueue {
    /// Adds the frames that are due to `send`.
    pub fn release(&mut self, now: Instant, header: FrameHeader, send: &mut Vec<(NodeId, Bytes)>) {
        let due @ 1.. = self.waiting.partition_point(|(at, ..)| *at <= now) else { return };
        for (_, to, chunk) in self.waiting.drain(..due) {
            send.push((to, message::encode_transfer(header, &chunk, state_bytes(&chunk))));
        }
    }

    pub fn next_deadline(&self) -> Option<Instant> {
        self.waiting.front().map(|(at, ..)| *at)
    }
}

impl Outbox {
    /// Sends a message of a snapshot, a repair or a backup. Returns when it will leave.
    pub fn send_state(&mut self, now: Instant, to: NodeId, message: Message) -> Instant {
        let bytes = state_bytes(&message);
        if bytes < MIN_CHUNK_BYTES {
            self.send(to, message);
            return now;
        }
        let at = self.transfers.rate.reserve(now, bytes);
        self.transfers.waiting.push_back((at, to, message));
        at
    }
}

/// Whether the result of a backup's or a repair's call is a chunk of state.
pub(crate) fn is_chunk(result: &CallResult) -> bool {
    result_bytes(result) >= MIN_CHUNK_BYTES
}

fn state_bytes(message: &Message) -> usize {
    match message {
        Message::Chunk(chunk) | Message::TypedChunk { chunk, .. } => {
            chunk.pairs.iter().map(|(key, value)| LENGTHS_BYTES + key.len() + value.len()).sum()
        }
        Message::Call {
            call: Call::Repair { call: RepairCall::Patch { bytes, .. }, .. }, ..
        } => bytes.len(),
        Message::Answer { result, .. } => result_bytes(result),
        _ => 0,
    }
}

fn result_bytes(result: &CallResult) -> usize {
    match result {
        Ok(Outcome::StateChunk(chunk)) => chunk.pairs.len(),
        Ok(Outcome::Answer(bytes)) => bytes.len(),
        _ => 0,
    }
}

/// Checksums and empty partitions are not worth a connection.
const MIN_CHUNK_BYTES: usize = 128;

/// What the encoding typically adds to a pair.
const LENGTHS_BYTES: usize = 4;
