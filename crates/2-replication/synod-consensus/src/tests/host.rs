//! A host as the contract describes it: a disk that knows what is durable, an engine that remembers
//! what was applied, and one replica.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use synod_base::{Entry, EntryKind, HardState, LogIndex, LogStart, NodeId, Term};

use crate::core::*;
use crate::{ConsensusProtocol, new_core};

pub(crate) const TICKS: CoreTicks = CoreTicks { heartbeat: 2, election: 10 };
pub(crate) const FIRST: LogStart = LogStart { index: LogIndex(10), term: Term(1) };

/// What was applied, and how far.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Engine {
    pub(crate) at: LogStart,
    pub(crate) membership: Membership,
    pub(crate) history: BTreeMap<LogIndex, Entry>,
}

/// What a power cut leaves.
#[derive(Clone, Debug, Default)]
pub(crate) struct Disk {
    pub(crate) hard_state: HardState,
    pub(crate) start: LogStart,
    pub(crate) entries: Vec<Entry>,
    pub(crate) engine: Engine,
    /// Where a snapshot last took the engine.
    pub(crate) installed: LogStart,
}

impl Disk {
    /// Whether the log knows this position.
    fn holds(&self, at: LogStart) -> bool {
        let is_there = |entry: &Entry| (entry.index, entry.term) == (at.index, at.term);
        at.index <= self.start.index || self.entries.iter().any(is_there)
    }

    fn write(&mut self, write: &Write) {
        if let Some((start, _)) = &write.snapshot {
            self.start = *start;
            self.entries.clear();
        }
        if let Some(first) = write.entries.first() {
            self.entries.retain(|e| e.index < first.index);
            self.entries.extend(write.entries.iter().cloned());
        }
        self.hard_state = write.hard_state.unwrap_or(self.hard_state);
    }
}

/// A message on its way; a snapshot travels with the engine's state.
#[derive(Clone, Debug)]
pub(crate) struct Delivery {
    pub(crate) from: NodeId,
    pub(crate) message: Message,
    pub(crate) engine: Option<Engine>,
}

pub(crate) struct Host {
    pub(crate) id: NodeId,
    pub(crate) core: Box<dyn Core + Send>,
    pub(crate) disk: Disk,
    pub(crate) engine: Engine,
    /// Writes that are not durable, each with the messages that wait for it.
    pub(crate) unsynced: VecDeque<(Write, Vec<Message>)>,
    /// Sync by itself at once.
    pub(crate) auto_sync: bool,
    pub(crate) outbox: Vec<Delivery>,
    pub(crate) reads: Vec<(ReadContext, LogIndex)>,
    next_read: u64,
    start_number: u32,
}

impl Host {
    pub(crate) fn new(id: NodeId, seed: u64, disk: Disk) -> Self {
        Self::restarted(id, seed, disk, 1)
    }

    fn restarted(id: NodeId, seed: u64, mut disk: Disk, start_number: u32) -> Self {
        let mut start = core_start(id, seed, &disk);
        if !disk.holds(disk.installed) {
            // A crash came between the engine and the log, see `Core::step`.
            disk.start = disk.installed;
            disk.entries.clear();
            start = core_start(id, seed, &disk);
        }
        let core = new_core(start).unwrap();
        Host {
            id,
            core,
            engine: disk.engine.clone(),
            disk,
            unsynced: VecDeque::new(),
            auto_sync: true,
            outbox: Vec::new(),
            reads: Vec::new(),
            next_read: 0,
            start_number,
        }
    }

    /// A power cut after the first `kept` of the un-synced writes.
    pub(crate) fn crash(self, seed: u64, kept: usize) -> Self {
        let mut disk = self.disk;
        for (write, _) in self.unsynced.iter().take(kept) {
            disk.write(write);
        }
        let mut host = Self::restarted(self.id, seed, disk, self.start_number + 1);
        host.auto_sync = self.auto_sync;
        host
    }

    /// One turn: obeys every output.
    pub(crate) fn process_outputs(&mut self) {
        loop {
            while let Some(output) = self.core.take_output() {
                self.core.check();
                self.send(output.messages);
                self.unsynced.push_back((output.write, output.messages_after_write));
                self.reads.extend(output.reads);
                self.apply(output.committed);
                self.core.check();
            }
            while self.unsynced.front().is_some_and(|(w, m)| w.is_empty() && m.is_empty()) {
                self.unsynced.pop_front();
            }
            if !self.auto_sync || self.unsynced.is_empty() {
                return;
            }
            self.sync(usize::MAX);
        }
    }

    /// Makes the first `count` writes durable.
    pub(crate) fn sync(&mut self, count: usize) {
        for _ in 0..count.min(self.unsynced.len()) {
            let (write, messages) = self.unsynced.pop_front().unwrap();
            self.disk.write(&write);
            self.core.on_persisted(write.number);
            self.send(messages);
        }
    }

    fn send(&mut self, messages: Vec<Message>) {
        for mut message in messages {
            let mut engine = None;
            if let MessageKind::Snapshot { at } = message.kind {
                assert!(at.index <= self.engine.at.index, "a snapshot of a state to come");
                let to = message.to;
                let Some(newer) =
                    self.core.snapshot_message(to, self.engine.at, &self.engine.membership)
                else {
                    continue;
                };
                message = newer;
                engine = Some(self.engine.clone());
            }
            self.outbox.push(Delivery { from: self.id, message, engine });
        }
    }

    fn apply(&mut self, committed: Vec<Entry>) {
        for entry in committed {
            assert_eq!(entry.index, self.engine.at.index.next(), "applied with a gap or twice");
            if entry.kind == EntryKind::Membership {
                let change = MembershipChange::from_payload(entry.payload.clone()).unwrap();
                self.engine.membership = self.core.apply_change(&change);
            }
            self.engine.at = LogStart { index: entry.index, term: entry.term };
            self.engine.history.insert(entry.index, entry);
            self.core.on_applied(self.engine.at.index);
        }
    }

    /// Steps what arrived, bringing the engine to a snapshot first.
    pub(crate) fn receive(&mut self, delivery: Delivery) -> Result<(), StepError> {
        if let Some(engine) = delivery.engine
            && engine.at.index > self.engine.at.index
        {
            self.engine = engine;
            // Durable at once, as an engine's own files are; the log follows with the write.
            self.disk.engine = self.engine.clone();
            self.disk.installed = self.engine.at;
        }
        let result = self.core.step(delivery.from, delivery.message.body);
        self.core.check();
        result
    }

    /// The engine's state becomes durable and the log before it is dropped.
    pub(crate) fn compact(&mut self, upto: LogIndex) {
        self.disk.engine = self.engine.clone();
        if let Some(start) = self.core.compact(upto) {
            self.disk.start = start;
            self.disk.entries.retain(|e| e.index > start.index);
        }
        self.core.check();
    }

    pub(crate) fn read(&mut self) -> Result<ReadContext, ReadRefused> {
        self.next_read += 1;
        let context =
            ReadContext { node: self.id, start_number: self.start_number, counter: self.next_read };
        self.core.read_index(context).map(|()| context)
    }

    pub(crate) fn payloads(&self) -> Vec<Bytes> {
        let entries = self.engine.history.values();
        entries
            .filter(|e| e.kind == EntryKind::Normal && !e.payload.is_empty())
            .map(|e| e.payload.clone())
            .collect()
    }
}

pub(crate) fn core_start(id: NodeId, seed: u64, disk: &Disk) -> CoreStart {
    CoreStart {
        node: id,
        seed: seed ^ id.0,
        hard_state: disk.hard_state,
        start: disk.start,
        entries: disk.entries.clone(),
        committed: None,
        membership: disk.engine.membership.clone(),
        applied: disk.engine.at.index,
        ticks: TICKS,
    }
}

/// The disk of a first member of a group of these voters.
pub(crate) fn first_disk(protocol: ConsensusProtocol, voters: &[u64]) -> Disk {
    let membership =
        Membership::of_voters(voters.iter().copied().map(NodeId).collect()).with_protocol(protocol);
    Disk {
        start: FIRST,
        engine: Engine { at: FIRST, membership, ..Engine::default() },
        ..Disk::default()
    }
}
