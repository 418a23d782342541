//! [`Logged`]: the entries that the WAL holds for each group. Their payloads are shared with consensus.
//!
//! A group without a quorum, or without a readable state, cannot apply and truncate its entries. They would
//! keep their WAL segment and all later ones. So they are written again, which frees the old segments.

use std::collections::BTreeMap;

use synod_base::{Entry, GroupId, LogIndex, LogStart};
use synod_storage::wal::{LogRecord, RecoveredGroup};

use crate::host::term_at;

/// It must see every record that goes to the WAL, in order.
#[derive(Default)]
pub struct Logged {
    logs: BTreeMap<GroupId, RecoveredGroup>,
    /// Approximately, and without the rewritten entries.
    pub(crate) written_bytes: usize,
    /// That counter at the first truncation that left a group's first entry in place.
    kept_since: BTreeMap<GroupId, usize>,
    /// After a truncation: how much the WAL grows between two of them.
    interval_bytes: Option<usize>,
}

impl Logged {
    pub(crate) fn new(logs: BTreeMap<GroupId, RecoveredGroup>) -> Self {
        Logged { logs, ..Logged::default() }
    }

    /// Takes note of a WAL write, and adds the entries that are due to be written again.
    pub fn on_write(&mut self, records: &mut Vec<LogRecord>) {
        for record in records.iter() {
            self.written_bytes += size_of_record(record);
            let Some(group) = group_of(record) else { continue };
            if matches!(record, LogRecord::Start { .. } | LogRecord::Forget { .. }) {
                self.kept_since.remove(&group);
            }
            match record {
                LogRecord::Forget { .. } => drop(self.logs.remove(&group)),
                _ => apply(self.logs.entry(group).or_default(), record),
            }
        }
        if let Some(interval_bytes) = self.interval_bytes.take() {
            self.rewrite_old_entries(interval_bytes, records);
        }
    }

    /// The record that this applied entry is committed, unless the WAL lacks the entry or says so already.
    pub fn commit_record(&mut self, group: GroupId, applied: LogStart) -> Option<LogRecord> {
        let (log, index) = (self.logs.get_mut(&group)?, applied.index);
        let is_new = index > log.committed.unwrap_or(log.start.index);
        (is_new && term_at(log, index) == Some(applied.term)).then(|| {
            log.committed = Some(index);
            LogRecord::Committed { group, index }
        })
    }

    /// Whether a group has applied entries that no commit record covers.
    #[must_use]
    pub fn lacks_commit_record(&self, group: GroupId, applied: LogStart) -> bool {
        self.logs
            .get(&group)
            .is_some_and(|log| applied.index > log.committed.unwrap_or(log.start.index))
    }

    /// The entries that follow this index without a gap.
    pub(crate) fn entries_after(&self, group: GroupId, index: LogIndex) -> &[Entry] {
        let entries = self.logs.get(&group).map_or(&[][..], |log| &log.entries);
        let first = entries.first().map_or(0, |entry| entry.index.0);
        let skipped = (index.0 + 1).checked_sub(first);
        skipped.and_then(|count| entries.get(count as usize..)).unwrap_or_default()
    }

    pub(crate) fn on_truncation(&mut self, interval_bytes: usize) {
        self.interval_bytes = Some(interval_bytes);
    }

    /// A group's log as it will be after the `pending` records.
    pub(crate) fn of(&self, group: GroupId, pending: &[LogRecord]) -> RecoveredGroup {
        let mut log = self.logs.get(&group).cloned().unwrap_or_default();
        let own = pending.iter().filter(|record| group_of(record) == Some(group));
        own.for_each(|record| apply(&mut log, record));
        log
    }

    fn rewrite_old_entries(&mut self, interval_bytes: usize, records: &mut Vec<LogRecord>) {
        for (&group, log) in self.logs.iter().filter(|(_, log)| !log.entries.is_empty()) {
            let since = self.kept_since.entry(group).or_insert(self.written_bytes);
            let held_bytes = self.written_bytes - *since;
            let size_bytes = || log.entries.iter().map(|entry| entry.payload.len()).sum::<usize>();
            if held_bytes / MIN_INTERVALS >= interval_bytes && held_bytes / MIN_GAIN >= size_bytes()
            {
                *since = self.written_bytes;
                records.push(LogRecord::Entries { group, entries: log.entries.clone() });
                records.extend(log.committed.map(|index| LogRecord::Committed { group, index }));
            }
        }
    }
}

pub(crate) fn size_of_record(record: &LogRecord) -> usize {
    let LogRecord::Entries { entries, .. } = record else { return RECORD_OVERHEAD_BYTES };
    RECORD_OVERHEAD_BYTES + entries.iter().map(|entry| entry.payload.len()).sum::<usize>()
}

pub(crate) fn group_of(record: &LogRecord) -> Option<GroupId> {
    match record {
        LogRecord::Entries { group, .. }
        | LogRecord::HardState { group, .. }
        | LogRecord::Start { group, .. }
        | LogRecord::Committed { group, .. }
        | LogRecord::Forget { group } => Some(*group),
        LogRecord::NodeStart { .. } => None,
    }
}

/// Follows the rules of the WAL's recovery.
fn apply(log: &mut RecoveredGroup, record: &LogRecord) {
    match record {
        LogRecord::Entries { entries, .. } => {
            while log.entries.pop_if(|old| old.index >= entries[0].index).is_some() {}
            log.entries.extend_from_slice(entries);
        }
        LogRecord::Start { start, .. } => {
            let keeps = term_at(log, start.index) == Some(start.term);
            log.entries.retain(|entry| keeps && entry.index > start.index);
            log.entries.shrink_to(2 * log.entries.len());
            log.committed = log.committed.filter(|index| keeps && *index > start.index);
            log.start = *start;
        }
        LogRecord::HardState { state, .. } => log.hard_state = *state,
        LogRecord::Committed { index, .. } => {
            log.committed = log.committed.max(Some(*index)).filter(|own| *own > log.start.index);
        }
        LogRecord::Forget { .. } => *log = RecoveredGroup::default(),
        LogRecord::NodeStart { .. } => {}
    }
}

const RECORD_OVERHEAD_BYTES: usize = 64;
/// A group that makes progress truncates an entry within this many.
const MIN_INTERVALS: usize = 2;
/// A rewrite must free this many times the bytes that it writes.
const MIN_GAIN: usize = 4;
