//! [`Outbox`]: one queue of messages for each destination.
//!
//! The messages of one log entry share a key, called a chunk, so a message costs no write or deletion of its
//! own. An empty queue is removed, and a partition that never had a message or a feed stores nothing.

use std::collections::BTreeMap;

use bytes::Bytes;
use synod_base::{Decoder, Encoder, Wire, wire};
use synod_request::rows::{Backlog, Body, Destination, FeedSet, MAX_BACKLOG_BYTES, QueuePosition};
use synod_storage::engine::{Engine, EngineError, Space, WriteBatch};

use crate::rows::decode;

#[derive(Default)]
pub(in crate::rows) struct Outbox {
    pub(super) queues: Queues,
    pub(super) feeds: FeedSet,
    /// The last handover to this partition, and the destinations for which its source has older messages.
    pub(super) held: (u64, Vec<Destination>),
    /// The engine lacks a change of the fields above.
    pub(super) is_changed: bool,
}

#[derive(Default)]
pub(super) struct Queues {
    next_sequence: u64,
    pub by_destination: BTreeMap<Destination, Queue>,
    /// The chunks of the current log entry, by the ID of their queue.
    open: BTreeMap<u64, Encoder>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Queue {
    /// The start of its chunks' keys.
    pub id: u64,
    pub head: QueuePosition,
    /// Its messages and bytes include those of the open chunk.
    pub tail: QueuePosition,
    /// `tail.messages` when the partition was last sealed.
    sealed_messages: u64,
}

wire!(struct Queue { id, head, tail, sealed_messages });

impl Outbox {
    pub fn load(engine: &dyn Engine) -> Result<Self, EngineError> {
        engine.get(Space::Meta, KEY)?.map_or_else(|| Ok(Outbox::default()), Outbox::decode)
    }

    pub(super) fn decode(stored: Bytes) -> Result<Self, EngineError> {
        let ((next_sequence, by_destination), (feeds, held)) = decode(stored)?;
        let queues = Queues { next_sequence, by_destination, open: BTreeMap::new() };
        Ok(Outbox { queues, feeds, held, is_changed: false })
    }

    pub fn save(&mut self, batch: &mut WriteBatch) {
        if std::mem::take(&mut self.is_changed) {
            assert!(self.queues.open.is_empty(), "a batch ends with a log entry");
            let mut out = Encoder::with_capacity(128);
            self.queues.next_sequence.put(&mut out);
            self.queues.by_destination.put(&mut out);
            self.feeds.put(&mut out);
            self.held.put(&mut out);
            batch.put(Space::Meta, KEY, out.into_bytes());
        }
    }

    pub fn on_sealed(&mut self) {
        for queue in self.queues.by_destination.values_mut() {
            (queue.sealed_messages, self.is_changed) = (queue.tail.messages, true);
        }
    }

    pub fn backlogs(&self) -> Vec<Backlog> {
        let backlog = |(destination, queue): (&Destination, &Queue)| Backlog {
            destination: destination.clone(),
            messages: queue.tail.messages - queue.head.messages,
            bytes: queue.size_bytes(),
            precedes_seal: queue.head.messages < queue.sealed_messages,
        };
        self.queues.by_destination.iter().map(backlog).collect()
    }
}

impl Queues {
    pub fn take_sequence(&mut self) -> u64 {
        self.next_sequence += 1;
        self.next_sequence - 1
    }

    pub fn push(&mut self, destination: &Destination, body: &Body, batch: &mut WriteBatch) {
        let sequence = self.take_sequence();
        let queue = match self.by_destination.get_mut(destination) {
            Some(queue) => queue,
            None => self.by_destination.entry(destination.clone()).or_insert(Queue::new(sequence)),
        };
        let chunk = self.open.entry(queue.id).or_insert_with(|| Encoder::with_capacity(1024));
        let start = chunk.len();
        body.put(chunk.var(sequence));
        queue.tail.messages += 1;
        queue.tail.bytes += (chunk.len() - start) as u64;
        if chunk.len() >= CHUNK_BYTES {
            self.close_chunks(batch);
        }
    }

    pub fn close_chunks(&mut self, batch: &mut WriteBatch) {
        for queue in self.by_destination.values_mut() {
            if let Some(chunk) = self.open.remove(&queue.id) {
                batch.put(
                    Space::History,
                    chunk_key(queue.id, queue.tail.chunks),
                    chunk.into_bytes(),
                );
                queue.tail.chunks += 1;
            }
        }
    }

    pub fn trim(&mut self, to: QueuePosition, batch: &mut WriteBatch) {
        self.by_destination.retain(|_, queue| {
            if queue.head.generation == to.generation
                && (queue.head.chunks..=queue.tail.chunks).contains(&to.chunks)
            {
                for chunk in queue.head.chunks..to.chunks {
                    batch.delete(Space::History, chunk_key(queue.id, chunk));
                }
                queue.head = to;
            }
            queue.head != queue.tail
        });
    }

    /// The lost writes may have used any sequence number or generation below `first_id`.
    pub fn on_restored(&mut self, first_id: u64) {
        self.next_sequence = self.next_sequence.max(first_id);
        for queue in self.by_destination.values_mut() {
            queue.head.generation = self.next_sequence;
            queue.tail.generation = self.next_sequence;
            self.next_sequence += 1;
        }
    }

    /// Why a transaction may not add messages for this destination.
    pub fn refusal(&self, destination: &Destination) -> Option<String> {
        let reason = match self.by_destination.get(destination) {
            Some(queue) if queue.size_bytes() >= MAX_BACKLOG_BYTES => {
                format!("{} MiB of undelivered messages for {destination}", MAX_BACKLOG_BYTES >> 20)
            }
            None if self.by_destination.len() >= MAX_QUEUES => {
                format!("undelivered messages for {MAX_QUEUES} destinations")
            }
            _ => return None,
        };
        Some(format!(
            "the write was refused, because a partition of the table has {reason}; \
             `synod doctor` shows what delays them"
        ))
    }
}

impl Queue {
    fn new(id: u64) -> Self {
        let start = QueuePosition { generation: id, ..QueuePosition::default() };
        Queue { id, head: start, tail: start, sealed_messages: 0 }
    }

    pub fn size_bytes(&self) -> u64 {
        self.tail.bytes - self.head.bytes
    }
}

/// In `Space::History`, where the keys of a handover's journal have half this length.
pub(super) fn chunk_key(queue: u64, chunk: u64) -> Vec<u8> {
    [queue.to_be_bytes(), chunk.to_be_bytes()].concat()
}

/// Appends the messages of a chunk, with their sequence numbers.
pub(super) fn decode_chunk(
    chunk: Bytes,
    messages: &mut Vec<(u64, Body)>,
) -> Result<(), EngineError> {
    let mut input = Decoder::new(chunk);
    while input.remaining() > 0 {
        let damaged = |error| EngineError::Damaged(format!("cannot decode a message: {error}"));
        messages.push(Wire::take(&mut input).map_err(damaged)?);
    }
    Ok(())
}

/// In `Space::Meta`.
pub(super) const KEY: &[u8] = b"o";
/// A chunk ends with the message that reaches this size.
const CHUNK_BYTES: usize = 256 * 1024;
const MAX_QUEUES: usize = 1024;
