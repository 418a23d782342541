//! [`AcceptedLog`]: the entries that a replica has accepted, and how far they are written and decided.
//!
//! Invariants: `durable <= written <= last` and `start <= decided <= last`. A decided entry is never
//! replaced. Every membership change but the last is decided, because a leader proposes one only after it has
//! applied the previous one.

use std::collections::VecDeque;

use synod_base::{Entry, EntryKind, LogIndex};

use super::message::{EntryId, LogSummary, Segment, id_of};
use crate::core::{CoreStart, StepError};
use crate::limits::MAX_APPEND_TARGET_BYTES;
use crate::log::Log;

pub(super) struct AcceptedLog {
    entries: Log,
    decided: LogIndex,
    /// Entries up to here have been handed to the host to be written.
    written: LogIndex,
    durable: LogIndex,
    /// The number of each write in flight, and what `durable` becomes when it completes.
    in_flight: VecDeque<(u64, LogIndex)>,
    /// The indexes of the membership changes in `entries`, ascending.
    changes: Vec<LogIndex>,
}

impl AcceptedLog {
    pub fn new(start: &CoreStart) -> Self {
        let last = start.entries.last().map_or(start.start.index, |entry| entry.index);
        let mut log = AcceptedLog {
            entries: Log::new(start.start),
            decided: start.applied.max(start.committed.unwrap_or_default()),
            written: last,
            durable: last,
            in_flight: VecDeque::new(),
            changes: Vec::new(),
        };
        start.entries.iter().for_each(|entry| log.push(entry.clone()));
        log
    }

    pub fn push(&mut self, entry: Entry) {
        if entry.kind == EntryKind::Membership {
            self.decide(self.last_change());
            self.changes.push(entry.index);
        }
        self.entries.push(entry);
    }

    /// Adds a segment whose preceding entry is in this log. Entries are removed only from the first
    /// conflict on, because a delayed segment may be shorter than what has been acknowledged since.
    pub fn merge(&mut self, segment: Segment) -> Result<(), StepError> {
        for entry in segment.entries {
            if self.contains(id_of(&entry)) {
                continue;
            }
            if entry.index <= self.decided {
                return Err(StepError::Forbidden("an entry conflicts with a decided one"));
            }
            if entry.index <= self.entries.last() {
                self.truncate(LogIndex(entry.index.0 - 1));
            }
            self.push(entry);
        }
        Ok(())
    }

    /// Writes in flight must not count for the entries that replace theirs.
    fn truncate(&mut self, last: LogIndex) {
        self.entries.truncate(last);
        self.changes.retain(|index| *index <= last);
        (self.written, self.durable) = (self.written.min(last), self.durable.min(last));
        self.in_flight.iter_mut().for_each(|(_, index)| *index = last.min(*index));
    }

    /// Replaces the log with a snapshot that is ahead of `decided`.
    pub fn reset(&mut self, at: EntryId) {
        self.truncate(self.decided);
        self.entries.reset(at);
        self.changes.clear();
        (self.decided, self.written) = (at.index, at.index);
    }

    pub fn compact(&mut self, upto: LogIndex) {
        self.entries.compact(upto);
        self.changes.retain(|index| *index > upto);
    }

    pub fn decide(&mut self, index: LogIndex) {
        self.decided = self.decided.max(index);
    }

    /// Records that an entry is decided, if this log has it.
    pub fn learn(&mut self, decided: EntryId) {
        if self.contains(decided) {
            self.decide(decided.index);
        }
    }

    pub fn take_unwritten(&mut self) -> Vec<Entry> {
        let written = std::mem::replace(&mut self.written, self.entries.last());
        self.entries.after(written).cloned().collect()
    }

    pub fn on_write_started(&mut self, number: u64) {
        self.in_flight.push_back((number, self.written));
    }

    pub fn on_persisted(&mut self, number: u64) {
        let completed = self.in_flight.partition_point(|(write, _)| *write <= number);
        if let Some((_, index)) = self.in_flight.drain(..completed).next_back() {
            self.durable = index;
        }
    }

    pub fn entries(&self) -> &Log {
        &self.entries
    }

    pub fn start(&self) -> EntryId {
        self.entries.start()
    }

    pub fn decided(&self) -> LogIndex {
        self.decided
    }

    pub fn durable(&self) -> LogIndex {
        self.durable
    }

    pub fn last(&self) -> EntryId {
        self.id_at(self.entries.last())
    }

    /// `index` must be between the start and the last entry.
    pub fn id_at(&self, index: LogIndex) -> EntryId {
        EntryId { index, term: self.entries.term_of(index).expect("the index is in the log") }
    }

    pub fn contains(&self, id: EntryId) -> bool {
        self.entries.term_of(id.index) == Some(id.term)
    }

    pub fn summary(&self) -> LogSummary {
        LogSummary { start: self.start(), decided: self.id_at(self.decided), last: self.last() }
    }

    /// As many entries after `index` as fit into one message.
    pub fn segment_after(&self, index: LogIndex) -> Segment {
        let entries = self.entries.limited_after(index, MAX_APPEND_TARGET_BYTES).cloned().collect();
        Segment { after: self.id_at(index), entries }
    }

    /// 0 if the log has no membership change.
    pub fn last_change(&self) -> LogIndex {
        self.changes.last().copied().unwrap_or_default()
    }

    pub fn has_decided_change_after(&self, index: LogIndex) -> bool {
        let last_decided = self.changes.iter().rfind(|change| **change <= self.decided);
        last_decided.is_some_and(|change| *change > index)
    }

    pub fn check(&self) {
        self.entries.check();
        let last = self.entries.last();
        assert!(self.durable <= self.written && self.written <= last, "durable past the end");
        assert!((self.start().index..=last).contains(&self.decided), "decided outside the log");
    }
}
