//! The checker of records and transactions. A record's timestamp is its unique ID.
//!
//! - `topic-record`: an offset has two records, or one that nobody sent to its partition.
//! - `topic-duplicate`: a record has two offsets.
//! - `topic-order`: a record precedes an earlier one of its producer, or one stored before it was sent.
//! - `topic-lost`: a fetch skips a record that was acknowledged or read, or the log no longer reaches it.
//! - `topic-isolation`: a transaction is visible although it is open or aborted.
//! - `topic-atomic`: a part of a committed transaction is missing.
//! - `topic-compaction`: a key's last value is gone, or a tombstone is gone before the value that it deletes.
//!   Or a consumer gets an empty batch.

use std::collections::BTreeMap;
use std::ops::Range;

use synod_kafka_wire::Record;

use super::super::checker::TableChecker;
use super::{COMPACTED, Partition};

#[derive(Clone, Debug, Default)]
pub(super) struct History {
    sent: BTreeMap<i64, Sent>,
    /// The ID at each offset that was acknowledged or read.
    logs: BTreeMap<Partition, BTreeMap<i64, i64>>,
    reads: Vec<Read>,
    /// A transaction without an entry has not asked to commit.
    pub outcomes: BTreeMap<u64, Outcome>,
    /// The highest offset in any DeleteRecords request.
    pub deleted_before: BTreeMap<Partition, i64>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Outcome {
    Unknown,
    Committed,
    Aborted,
}

/// Who sends a record, and where.
#[derive(Clone, Copy, Debug)]
pub(super) struct Origin {
    pub partition: Partition,
    pub producer_id: i64,
    pub txn: Option<u64>,
}

#[derive(Clone, Debug)]
struct Sent {
    origin: Origin,
    record: Record,
    min_offset: i64,
    offset: Option<i64>,
}

/// One fetch response.
#[derive(Clone, Debug)]
pub(super) struct Read {
    pub partition: Partition,
    pub offsets: Range<i64>,
    pub read_committed: bool,
    pub records: Vec<Record>,
}

impl History {
    /// The offset after the last known record.
    pub fn end(&self, partition: Partition) -> i64 {
        self.logs.get(&partition).and_then(BTreeMap::last_key_value).map_or(0, |(at, _)| at + 1)
    }

    pub fn on_sent(&mut self, origin: Origin, record: Record) {
        let min_offset = self.end(origin.partition);
        self.sent.insert(record.timestamp, Sent { origin, record, min_offset, offset: None });
    }

    fn outcome(&self, txn: Option<u64>) -> Outcome {
        txn.map_or(Outcome::Committed, |txn| *self.outcomes.get(&txn).unwrap_or(&Outcome::Aborted))
    }

    /// Returns the counter of the reason why the read may lack this record, or the violated guarantee.
    fn explain_gap(&self, read: &Read, gone: &Sent) -> Result<Option<&'static str>, &'static str> {
        let (is_compacted, txn) = (read.partition == COMPACTED, gone.origin.txn);
        if self.outcome(txn) != Outcome::Committed && (read.read_committed || is_compacted) {
            return Ok(None);
        } else if !is_compacted {
            return Err(if txn.is_some() && read.read_committed {
                "topic-atomic"
            } else {
                "topic-lost"
            });
        }
        let replaces_it = |other: &Sent| {
            // A tombstone without a response can expire before anybody reads it.
            let is_unseen_tombstone = other.offset.is_none() && other.record.value.is_none();
            (other.offset > gone.offset || is_unseen_tombstone)
                && (other.origin.partition, &other.record.key) == (COMPACTED, &gone.record.key)
                && self.outcome(other.origin.txn) != Outcome::Aborted
        };
        let is_revived =
            |old: &Record| old.key == gone.record.key && Some(old.offset) < gone.offset;
        if self.sent.values().rev().any(replaces_it) {
            Ok(Some("compacted_records"))
        } else if gone.record.value.is_none() && !read.records.iter().any(is_revived) {
            Ok(Some("expired_tombstones"))
        } else {
            Err("topic-compaction")
        }
    }
}

impl TableChecker {
    /// A producer or a consumer has learned a record's offset.
    pub(super) fn on_stored(&mut self, partition: Partition, record: &Record) {
        let (history, id, offset) = (&mut self.topics.history, record.timestamp, record.offset);
        let what = || format!("{partition:?} has record {id} at {offset}");
        let Some(sent) = history.sent.get_mut(&id).filter(|sent| {
            (sent.origin.partition, &sent.record.key, &sent.record.value)
                == (partition, &record.key, &record.value)
        }) else {
            return self.require(false, "topic-record", || format!("{}, never sent", what()));
        };
        let (first, min) = (*sent.offset.get_or_insert(offset), sent.min_offset);
        let other = *history.logs.entry(partition).or_default().entry(offset).or_insert(id);
        self.require(first == offset, "topic-duplicate", || format!("{} and {first}", what()));
        self.require(other == id, "topic-record", || format!("{}, and also {other}", what()));
        self.require(offset >= min, "topic-order", || format!("{}, below {min}", what()));
    }

    pub(super) fn on_read(&mut self, read: Read) {
        let ascends = read.records.is_sorted_by(|a, b| a.offset < b.offset);
        self.require(ascends, "topic-order", || format!("{read:?}"));
        for record in &read.records {
            self.on_stored(read.partition, record);
            let sent = self.topics.history.sent.get(&record.timestamp);
            if let Some(txn) = sent.and_then(|sent| sent.origin.txn).filter(|_| read.read_committed)
            {
                self.on_outcome(txn, Outcome::Committed, "topic-isolation");
            }
        }
        self.topics.history.reads.push(read);
    }

    /// All evidence of a transaction's outcome must agree.
    pub(super) fn on_outcome(&mut self, txn: u64, seen: Outcome, promise: &'static str) {
        match self.topics.history.outcome(Some(txn)) {
            Outcome::Unknown => _ = self.topics.history.outcomes.insert(txn, seen),
            known => self.require(known == seen, promise, || {
                format!("transaction {txn} wrongly appears as {seen:?}")
            }),
        }
    }

    /// The log has no offsets below `start`.
    pub(super) fn on_log_start(&mut self, partition: Partition, start: i64) {
        let deleted = *self.topics.history.deleted_before.get(&partition).unwrap_or(&0);
        self.require(start <= deleted, "topic-lost", || {
            format!("{partition:?} lacks offset {}, but should start by {deleted}", start - 1)
        });
    }

    /// Gaps are judged at the end, when the most is known about offsets and outcomes.
    pub(in crate::run::tables) fn check_topic_history(&mut self) {
        let history = std::mem::take(&mut self.topics.history);
        for (partition, log) in &history.logs {
            let mut last_ids = BTreeMap::new();
            for id in log.values() {
                let last = last_ids.insert(history.sent[id].origin.producer_id, id).unwrap_or(id);
                self.require(last <= id, "topic-order", || {
                    format!("{partition:?}: {id} after {last}")
                });
            }
            for read in history.reads.iter().filter(|read| read.partition == *partition) {
                let lacks = |at| read.records.binary_search_by_key(at, |own| own.offset).is_err();
                for (_, id) in log.range(read.offsets.clone()).filter(|(at, _)| lacks(at)) {
                    match history.explain_gap(read, &history.sent[id]) {
                        Ok(counter) => counter.into_iter().for_each(|name| self.count(name)),
                        Err(promise) => self.require(false, promise, || {
                            format!("a fetch of {:?} lacks {:?}", read.offsets, history.sent[id])
                        }),
                    }
                }
            }
        }
    }
}
