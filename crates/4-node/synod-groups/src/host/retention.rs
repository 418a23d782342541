//! Truncation of the shared WAL.
//!
//! One old entry of any group keeps its segment and all later ones, so all groups truncate together.
//! Each time the WAL has grown by its limit, every replica marks its stored position and the engine is
//! made durable. Then each truncates up to its previous mark, or up to the new one if it is the only member
//! of its group. `logged.rs` moves the entries that remain.

use std::time::Duration;

use synod_base::{GroupId, Instant};
use synod_storage::engine::Space;
use synod_storage::wal::LogRecord;

use super::PartitionHost;
use crate::logged::size_of_record;
use crate::replica::Replica;

impl PartitionHost {
    /// Counts records that went to the WAL, including the coordination group's.
    pub fn count_logged(&mut self, records: &[LogRecord]) {
        self.logged_bytes += records.iter().map(size_of_record).sum::<usize>();
    }

    /// Whether the engine lags, or the WAL has grown far past a mark while the last one is made durable.
    pub(super) fn is_storage_behind(&self) -> bool {
        self.logged_bytes > self.config.mark_every_bytes.max(MIN_LAG_BYTES).saturating_mul(2)
            || self.storage.engine.is_behind(Space::Data)
    }

    /// Slows the groups whose followers are catching up from a snapshot or from the log.
    pub(super) fn pace_for_followers(&mut self, now: Instant) {
        let overdue = self.replicas.iter_mut().filter(|(_, replica)| replica.marks.are_overdue());
        let rates = overdue.filter_map(|(group, replica)| {
            let followers = replica.core.progress().into_iter();
            let alive = followers.filter(|p| self.peers.is_alive(p.node)).map(|p| p.matched);
            let rate = replica.marks.max_rate(now, alive.min()?, self.transfers.is_sending(*group));
            Some((*group, rate?))
        });
        self.out.throttle.max_rates = rates.collect();
        // Only their own entries take memory. Those of other groups must not use up a follower's time.
        let paced = || self.out.throttle.max_rates.keys();
        let bytes: usize = paced().map(|group| self.replicas[group].core.log_bytes()).sum();
        for group in paced() {
            let intervals = (bytes / self.config.mark_every_bytes.max(1)) as u32;
            self.replicas.entry(*group).and_modify(|own| own.marks.limit_postponed(intervals));
        }
    }

    /// Makes a mark due after a burst of writes. Two marks free the memory of the logs and the memtables. No
    /// member or backup may still need those entries, so this costs no snapshot.
    pub(super) fn mark_if_idle(&mut self, now: Instant) {
        if now < self.idle_check.0 {
            return;
        }
        let (written, interval) = (self.logged.written_bytes, self.config.mark_every_bytes);
        let (_, before) = std::mem::replace(&mut self.idle_check, (now + IDLE_TIME, written));
        let retained =
            || self.replicas.values().map(|replica| replica.core.log_bytes()).sum::<usize>();
        let is_everywhere = |group: &GroupId, replica: &Replica| {
            replica.membership.all().iter().all(|node| self.peers.is_alive(*node))
                && replica.core.progress().iter().all(|peer| peer.matched >= replica.stored)
                && self.log_reader.needs_after(*group).is_none_or(|index| index >= replica.stored)
        };
        if written.saturating_sub(before) <= interval / IDLE_GROWTH_DIVISOR
            && retained() > interval / 4
            && self.replicas.iter().all(|(group, replica)| is_everywhere(group, replica))
        {
            self.logged_bytes = self.logged_bytes.max(interval + 1);
        }
    }

    /// False if `take_commit_records` would add none.
    #[must_use]
    pub fn may_have_commit_records(&self) -> bool {
        !self.out.newly_applied.is_empty()
    }

    /// Adds the records that let a restart apply again what the replicas have applied.
    pub fn take_commit_records(&mut self, records: &mut Vec<LogRecord>) {
        for group in std::mem::take(&mut self.out.newly_applied) {
            if let Some(replica) = self.replicas.get(&group) {
                records.extend(self.logged.commit_record(group, replica.applied));
            }
        }
    }

    /// Sets a mark if one is due. If it returns true, the engine must be made durable.
    pub fn mark(&mut self) -> bool {
        if self.logged_bytes <= self.config.mark_every_bytes || self.is_stalled() {
            return false;
        }
        self.logged_bytes = 0;
        self.replicas.values_mut().for_each(|replica| replica.marks.set(replica.stored));
        self.unreadable.values_mut().for_each(|replica| replica.marks.set(replica.stored));
        true
    }

    /// The engine is durable as of the last mark.
    pub fn truncate_logs(&mut self) {
        self.logged.on_truncation(self.config.mark_every_bytes);
        self.truncate_unreadable_logs();
        for (group, replica) in &mut self.replicas {
            if replica.membership.all().len() == 1 {
                replica.marks.release_last_interval();
            }
            let followers = replica.core.progress().into_iter();
            let alive = followers.filter(|p| self.peers.is_alive(p.node)).map(|p| p.matched);
            let index = replica.marks.truncation_index(alive);
            let index = replica.marks.keep_for_backup(index, self.log_reader.needs_after(*group));
            if let Some(start) = replica.core.compact(index) {
                assert!(start.index <= replica.stored, "truncated entries that are not stored");
                self.out.records.push(LogRecord::Start { group: *group, start });
            }
        }
    }
}

const MIN_LAG_BYTES: usize = 4 * 1024 * 1024;

/// A host is idle if its WAL takes at most this part of an interval between marks in this time.
const IDLE_GROWTH_DIVISOR: usize = 256;
const IDLE_TIME: Duration = Duration::from_secs(5);
