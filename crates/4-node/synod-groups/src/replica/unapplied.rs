//! [`Unapplied`]: the log entries that the partition has yet to write. They will take disk space that still
//! looks free.

use std::collections::VecDeque;

use synod_base::{Entry, LogIndex};
use synod_request::groups::PartitionKind;

use super::Replica;
use crate::task::CommittedEntry;

#[derive(Default)]
pub(super) struct Unapplied {
    /// The payload sizes, by ascending index.
    entries: VecDeque<(LogIndex, u64)>,
    /// The last entry that a task has taken.
    started: LogIndex,
}

impl Unapplied {
    pub fn on_appended(&mut self, entries: &[Entry], applied: LogIndex) {
        let Some(first) = entries.first() else { return };
        self.entries.truncate(self.entries.partition_point(|(index, _)| *index < first.index));
        let new = entries.iter().filter(|entry| entry.index > applied);
        self.entries.extend(new.map(|entry| (entry.index, entry.payload.len() as u64)));
    }

    pub fn on_task_started(&mut self, entries: &[CommittedEntry]) {
        self.started = entries.last().map_or(self.started, |last| last.position.index);
    }

    pub fn on_task_done(&mut self) {
        self.entries.drain(..self.entries.partition_point(|(index, _)| *index <= self.started));
    }
}

impl Replica {
    /// The size of the commands and entries that were accepted, and have not reached the partition.
    pub fn accepted_bytes(&self) -> u64 {
        let logged: u64 = self.unapplied.entries.iter().map(|(_, bytes)| bytes).sum();
        let executed = self.leader.as_ref().map_or(0, |leader| leader.unproposed_bytes());
        logged + (self.writes.queued_bytes + executed) as u64
    }

    /// Consumer groups are coordination: consumers must be able to commit offsets while topics are full.
    pub fn holds_bulk_data(&self) -> bool {
        self.kind.id != PartitionKind::TOPIC_COORDINATOR
    }

    /// An estimate of how many files it creates for a command or for entries of this size.
    pub fn files_for(&self, bytes: u64) -> u64 {
        /// Smaller objects are stored in the index.
        const MIN_FILE_BYTES: u64 = 16 * 1024;
        let has_files = [PartitionKind::TOPIC, PartitionKind::FILE_CHUNKS].contains(&self.kind.id);
        if has_files { bytes.div_ceil(MIN_FILE_BYTES) } else { 0 }
    }
}
