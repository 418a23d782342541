//! [`Outbox`]: collects a turn's output, and decides which messages wait for the disk.
//!
//! A leader whose ballot is durable sends while it writes. Every other message waits for all earlier writes.

use synod_base::{HardState, LogIndex, NodeId};

use super::core::PaxosCore;
use super::message::{Body, EntryId, Packet};
use crate::core::{Membership, Output, ReadContext, Write};
use crate::in_flight::{WriteRecord, WritesInFlight};
use crate::limits::MAX_UNSYNCED_BYTES;

#[derive(Default)]
pub(super) struct Outbox {
    pub immediate: Vec<Packet>,
    pub after_write: Vec<Packet>,
    pub reads: Vec<(ReadContext, LogIndex)>,
    pub snapshot: Option<(EntryId, Membership)>,
    /// Only those that are not empty.
    pub writes: WritesInFlight,
    written_promise: HardState,
    last_write: u64,
}

impl Outbox {
    pub fn new(written_promise: HardState) -> Self {
        Outbox { written_promise, ..Outbox::default() }
    }

    pub fn is_disk_backlogged(&self) -> bool {
        self.writes.bytes() >= MAX_UNSYNCED_BYTES
    }
}

impl PaxosCore {
    pub(super) fn packet(&self, to: NodeId, body: Body) -> Packet {
        Packet { body, to, from: self.node, ballot: self.promise.term, decided: self.log.decided() }
    }

    pub(super) fn send(&mut self, to: NodeId, body: Body) {
        let packet = self.packet(to, body);
        match self.leader() == self.node {
            true => self.outbox.immediate.push(packet),
            false => self.outbox.after_write.push(packet),
        }
    }

    pub(super) fn collect_output(&mut self) -> Output {
        let (write, committed) = (self.take_write(), self.take_decided());
        let Outbox { immediate, after_write, writes, reads, .. } = &mut self.outbox;
        if writes.is_empty() {
            immediate.append(after_write);
        } else if writes.has_hard_state() {
            after_write.append(immediate);
        }
        let encode = |packet: Packet| packet.encode(self.epoch);
        Output {
            messages: immediate.drain(..).map(encode).collect(),
            write,
            messages_after_write: after_write.drain(..).map(encode).collect(),
            committed,
            reads: std::mem::take(reads),
        }
    }

    /// An empty write repeats the number of the previous one.
    fn take_write(&mut self) -> Write {
        let previous = std::mem::replace(&mut self.outbox.written_promise, self.promise);
        let write = Write {
            number: self.outbox.last_write,
            entries: self.log.take_unwritten(),
            hard_state: (previous != self.promise).then_some(self.promise),
            snapshot: self.outbox.snapshot.take(),
        };
        if write.is_empty() {
            return write;
        }
        self.outbox.last_write += 1;
        let number = self.outbox.last_write;
        self.log.on_write_started(number);
        self.outbox.writes.push(WriteRecord {
            number,
            bytes: write.entries.iter().map(|entry| entry.payload.len()).sum(),
            empty: false,
            hard_state: write.hard_state.is_some(),
            // `AcceptedLog` accounts for replaced entries itself.
            replaces: false,
        });
        Write { number, ..write }
    }
}
