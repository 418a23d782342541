//! [`Log`]: a replica's entries in memory, for either protocol.
//!
//! Invariants: entries are consecutive, the first follows `start`, and terms never decrease.

use std::collections::VecDeque;

use synod_base::{Entry, EntryKind, LogIndex, LogStart, Term};

use crate::limits::ENTRY_OVERHEAD_BYTES;

pub(crate) struct Log {
    start: LogStart,
    entries: VecDeque<Entry>,
    payload_bytes: usize,
}

impl Log {
    pub fn new(start: LogStart) -> Self {
        Log { start, entries: VecDeque::new(), payload_bytes: 0 }
    }

    pub fn push(&mut self, entry: Entry) {
        assert_eq!(entry.index, self.last().next(), "the log has a gap");
        self.payload_bytes += entry.payload.len();
        self.entries.push_back(entry);
    }

    /// Adds entries, and returns whether they replaced older ones.
    pub fn append(&mut self, entries: &[Entry]) -> bool {
        let Some(first) = entries.first() else { return false };
        let replaces = first.index <= self.last();
        self.truncate(LogIndex(first.index.0 - 1));
        entries.iter().for_each(|entry| self.push(entry.clone()));
        replaces
    }

    /// Removes the entries after `last`.
    pub fn truncate(&mut self, last: LogIndex) {
        for removed in self.entries.drain(self.count_upto(last)..) {
            self.payload_bytes -= removed.payload.len();
        }
    }

    /// Starts anew after a snapshot.
    pub fn reset(&mut self, start: LogStart) {
        assert!(start.index > self.start.index, "a snapshot never takes the log back");
        self.start = start;
        self.entries.clear();
        self.payload_bytes = 0;
    }

    /// Forgets everything up to and including `upto`, which must be in the log.
    pub fn compact(&mut self, upto: LogIndex) {
        let term = self.term_of(upto).expect("only entries of the log are forgotten");
        let count = (upto.0 - self.start.index.0) as usize;
        for forgotten in self.entries.drain(..count) {
            self.payload_bytes -= forgotten.payload.len();
        }
        self.start = LogStart { index: upto, term };
    }

    pub fn start(&self) -> LogStart {
        self.start
    }

    pub fn last(&self) -> LogIndex {
        LogIndex(self.start.index.0 + self.entries.len() as u64)
    }

    pub fn payload_bytes(&self) -> usize {
        self.payload_bytes
    }

    /// The term of an entry, or of the start.
    pub fn term_of(&self, index: LogIndex) -> Option<Term> {
        if index == self.start.index {
            return Some(self.start.term);
        }
        let offset = index.0.checked_sub(self.start.index.0 + 1)?;
        self.entries.get(usize::try_from(offset).ok()?).map(|e| e.term)
    }

    /// Whether there is a change of members after `from`, up to and including `upto`.
    pub fn changes_members(&self, from: LogIndex, upto: LogIndex) -> bool {
        let mut entries = self.after(from).take_while(|entry| entry.index <= upto);
        entries.any(|entry| entry.kind == EntryKind::Membership)
    }

    pub fn after(&self, index: LogIndex) -> impl Iterator<Item = &Entry> {
        self.entries.range(self.count_upto(index)..)
    }

    /// The entries after `index` that fit into `max_bytes`, but at least one.
    pub fn limited_after(&self, index: LogIndex, max_bytes: u64) -> impl Iterator<Item = &Entry> {
        let mut bytes = 0;
        self.after(index).take_while(move |entry| {
            let is_first = bytes == 0;
            bytes += (entry.payload.len() + ENTRY_OVERHEAD_BYTES) as u64;
            is_first || bytes <= max_bytes
        })
    }

    pub fn to_vec(&self) -> Vec<Entry> {
        self.entries.iter().cloned().collect()
    }

    /// The last position that this log can share with one that ends at `other`. `None` if it is compacted.
    pub fn last_possible_match(&self, other: LogStart) -> Option<LogStart> {
        let fits = |index, term| index <= other.index && term <= other.term;
        let count = self.entries.partition_point(|entry| fits(entry.index, entry.term));
        let index = LogIndex(self.start.index.0 + count as u64);
        let term = self.term_of(index)?;
        fits(index, term).then_some(LogStart { index, term })
    }

    fn count_upto(&self, index: LogIndex) -> usize {
        index.min(self.last()).0.saturating_sub(self.start.index.0) as usize
    }

    pub fn check(&self) {
        let (mut index, mut term, mut bytes) = (self.start.index, self.start.term, 0);
        for entry in &self.entries {
            assert_eq!(entry.index, index.next(), "the log has a gap");
            assert!(entry.term >= term, "the term falls at {}", entry.index);
            (index, term) = (entry.index, entry.term);
            bytes += entry.payload.len();
        }
        assert_eq!(bytes, self.payload_bytes, "the count of payload bytes is wrong");
    }
}
