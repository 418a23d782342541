//! Returning the space of deleted keys to the file system.
//!
//! A delete only adds a tombstone. fjall drops the old value in a later compaction, and only new
//! writes cause one, so a node that rejects writes would never get its space back. One pass:
//!
//! 1. drops the tables whose keys are all deleted, which needs no free space;
//! 2. flushes the memtables, which also lets fjall delete its old journals;
//! 3. compacts each tree that has tombstones, if its live data fits in the free space.
//!
//! fjall cannot compact a chosen part of a tree. So deletes that are scattered over more live data
//! than the disk has room for free nothing here.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use fjall::compaction::Leveled;
use fjall::{AbstractTree, Keyspace, PersistMode, Readable, SeqNo, UserKey};

use super::trees::Trees;
use super::usage::{free_bytes, memtable_bytes, overlap_bytes, table_bytes};
use super::{MIB, Open};
use crate::engine::{MAX_WORKING_BYTES, ReclaimControl};

/// One pass over an open database.
pub(super) struct Reclaim<'a> {
    pub open: Open,
    pub path: &'a Path,
    /// The free bytes that the pass must leave.
    pub reserve_bytes: u64,
    pub control: &'a ReclaimControl,
}

/// How a pass ended. The order is that of increasing urgency of the next pass.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Outcome {
    /// Only new deletes can free more.
    Done,
    /// A flush or a compaction did not fit on the disk.
    NeedsSpace,
    /// A snapshot still needs the old values, or the pass was interrupted or put off.
    Retry,
}

/// The smallest and the largest key of a table.
type KeyRange = (UserKey, UserKey);

impl Reclaim<'_> {
    /// Runs the steps that the module describes.
    pub fn run(&self) -> fjall::Result<Outcome> {
        let mut outcome = Outcome::Done;
        for tree in self.trees().all() {
            outcome = outcome.max(self.drop_dead_tables(tree)?);
        }
        // All flushes come first. fjall deletes a journal only while every tree has a table that is
        // as new as the journal, and a compaction may leave a tree without one.
        let mut flushed = Vec::new();
        for tree in self.trees().all() {
            if !self.wait_until_idle() {
                return Ok(Outcome::Retry);
            }
            if !self.may_compact(tree) {
                outcome = Outcome::Retry;
                continue;
            }
            // Measured before the flush, so that all deletes that it reflects are in tables.
            let live_bytes = self.live_bytes(tree)?;
            let size = table_bytes(tree);
            if self.flush(tree, live_bytes.is_some())? {
                flushed.push((tree, live_bytes, size));
            } else {
                outcome = outcome.max(Outcome::NeedsSpace);
            }
        }
        self.delete_obsolete_files()?;
        for (tree, live_bytes, size) in flushed {
            if !self.wait_until_idle() {
                return Ok(Outcome::Retry);
            }
            let growth = table_bytes(tree).saturating_sub(size);
            outcome = outcome.max(self.compact(tree, live_bytes, growth)?);
        }
        Ok(outcome)
    }

    /// Whether the input of an earlier compaction may still be on disk. The third tree does not
    /// count, because [`Reclaim::delete_obsolete_files`] itself gives it a new version.
    pub fn has_obsolete_files(&self) -> bool {
        let Trees { history, data, .. } = self.trees();
        [history, data].iter().any(|tree| tree.tree.version_free_list_len() > 0)
    }

    /// fjall deletes replaced tables when it rotates a memtable, and only if a write has followed
    /// their replacement.
    pub fn delete_obsolete_files(&self) -> fjall::Result<()> {
        let others = &self.trees().others;
        if self.wait_until_idle() && free_bytes(self.path)? > memtable_bytes(others) + MIB {
            let mut batch = self.open.database.batch();
            batch.remove(others, UNUSED_KEY);
            batch.commit()?;
            others.rotate_memtable()?;
            self.wait_until_idle();
        }
        Ok(())
    }

    fn drop_dead_tables(&self, tree: &Keyspace) -> fjall::Result<Outcome> {
        let ranges: Vec<KeyRange> = (tree.tree.current_version().iter_tables())
            .map(|table| &table.metadata.key_range)
            .map(|range| (range.min().clone(), range.max().clone()))
            .collect();
        let mut outcome = Outcome::Done;
        for range in ranges {
            if self.is_cancelled() {
                return Ok(Outcome::Retry);
            }
            outcome = outcome.max(self.drop_if_dead(tree, &range)?);
        }
        Ok(outcome)
    }

    /// Drops the tables within a range if the range has no live key.
    fn drop_if_dead(&self, tree: &Keyspace, range: &KeyRange) -> fjall::Result<Outcome> {
        let keys = range.0.clone()..=range.1.clone();
        let Some(dead) = droppable_tables(tree, range) else { return Ok(Outcome::Done) };
        if self.open.database.snapshot().range(tree, keys.clone()).next().is_some() {
            return Ok(Outcome::Done);
        }
        // A crash must not lose the tombstones after the values are gone.
        self.open.database.persist(PersistMode::SyncData)?;
        if !self.wait_until_idle() {
            return Ok(Outcome::Retry);
        }
        {
            // fjall drops whatever is within the range, so no new table may appear there. The lock
            // holds flushes back, and a compaction that is still queued will find nothing to do.
            let _no_flush = tree.tree.get_flush_lock();
            if !self.is_compacted(tree)? || droppable_tables(tree, range) != Some(dead) {
                return Ok(Outcome::Retry);
            }
            tree.tree.drop_range(keys)?;
        }
        self.delete_obsolete_files()?;
        Ok(Outcome::Done)
    }

    /// Whether fjall's own strategy has nothing to do for this tree. If it has, one step is done.
    fn is_compacted(&self, tree: &Keyspace) -> fjall::Result<bool> {
        let before = tree.tree.current_version().id();
        tree.tree.compact(tree.config.compaction_strategy.clone(), self.watermark())?;
        Ok(self.open.database.active_compactions() == 0
            && tree.tree.current_version().id() == before)
    }

    /// The size of a table with all live keys of a tree, or `None` if it would not fit on the disk.
    fn live_bytes(&self, tree: &Keyspace) -> fjall::Result<Option<u64>> {
        let (room, mut bytes) = (self.room_bytes()?, 0);
        for pair in self.open.database.snapshot().iter(tree) {
            let (key, value) = pair.into_inner()?;
            bytes += (key.len() + value.len()) as u64 + ENTRY_BYTES;
            if bytes > room || self.is_cancelled() {
                return Ok(None);
            }
        }
        Ok(Some(bytes))
    }

    /// Starts a flush, unless it or the compaction that it triggers would not fit on the disk.
    fn flush(&self, tree: &Keyspace, live_data_fits: bool) -> fjall::Result<bool> {
        let mut needed = memtable_bytes(tree);
        if !live_data_fits && tree.l0_table_count() + 1 >= L0_TABLES_PER_COMPACTION {
            needed += overlap_bytes(tree).min(MAX_WORKING_BYTES / 2);
        }
        let fits = needed <= self.room_bytes()?;
        if fits {
            tree.rotate_memtable()?;
        }
        Ok(fits)
    }

    /// `growth` is the size of the tables that were added after `live_bytes` was measured.
    fn compact(
        &self,
        tree: &Keyspace,
        live_bytes: Option<u64>,
        growth: u64,
    ) -> fjall::Result<Outcome> {
        if tree.tree.tombstone_count() == 0 {
            return Ok(Outcome::Done);
        }
        let room = self.room_bytes()?;
        let Some(live_bytes) = live_bytes.filter(|bytes| bytes + growth <= room) else {
            return Ok(Outcome::NeedsSpace);
        };
        let watermark = self.watermark();
        if tree.tree.get_highest_persisted_seqno() > Some(watermark) || !self.may_compact(tree) {
            return Ok(Outcome::Retry);
        }
        // A major compaction compresses its output, which fjall does not do in a small tree. The
        // next compaction would expand it again, so it is used there only for a large gain.
        let size = table_bytes(tree);
        let is_small = size <= SMALL_TREE_BYTES && !has_middle_levels(tree);
        if is_small && has_tombstones_in_level_0(tree) {
            let all_of_level_0 =
                Leveled::default().with_l0_threshold(1).with_table_target_size(SMALL_TREE_BYTES);
            tree.tree.compact(Arc::new(all_of_level_0), watermark)?;
        } else if !is_small || 2 * live_bytes + MIB < size {
            tree.major_compact()?;
        }
        self.delete_obsolete_files()?;
        Ok(Outcome::Done)
    }

    /// A major compaction blocks all others. A long one would make fjall stall new writes.
    fn may_compact(&self, tree: &Keyspace) -> bool {
        self.control.writes_paused.load(Ordering::Relaxed) || table_bytes(tree) <= MAX_WORKING_BYTES
    }

    fn is_cancelled(&self) -> bool {
        self.control.cancelled.load(Ordering::Relaxed)
    }

    /// Waits until no flush or compaction runs. False if the pass must end instead.
    fn wait_until_idle(&self) -> bool {
        while !self.is_cancelled() && !self.open.poisoned() {
            let is_flushed = self.trees().all().all(|tree| tree.sealed_memtable_count() == 0);
            if is_flushed && self.open.database.active_compactions() == 0 {
                return true;
            }
            std::thread::sleep(POLL_INTERVAL);
        }
        false
    }

    /// No snapshot needs a value that was replaced at or before this sequence number.
    fn watermark(&self) -> SeqNo {
        self.open.database.supervisor.snapshot_tracker.get_seqno_safe_to_gc()
    }

    fn room_bytes(&self) -> fjall::Result<u64> {
        Ok(free_bytes(self.path)?.saturating_sub(self.reserve_bytes))
    }

    fn trees(&self) -> &Trees {
        &self.open.trees
    }
}

/// The IDs of the tables that lie within a range. `None` if there are none, or if one of them has
/// tombstones: without those, older values in other tables would become visible again.
fn droppable_tables(tree: &Keyspace, (min, max): &KeyRange) -> Option<Vec<u64>> {
    let (version, mut ids) = (tree.tree.current_version(), Vec::new());
    for table in version.iter_tables() {
        let range = &table.metadata.key_range;
        if range.min() >= min && range.max() <= max {
            ids.push((table.tombstone_count() == 0).then(|| table.id())?);
        }
    }
    (!ids.is_empty()).then_some(ids)
}

fn has_middle_levels(tree: &Keyspace) -> bool {
    let version = tree.tree.current_version();
    let mut middle = version.iter_levels().take(version.level_count() - 1).skip(1);
    middle.any(|level| !level.is_empty())
}

fn has_tombstones_in_level_0(tree: &Keyspace) -> bool {
    let version = tree.tree.current_version();
    let mut tables = version.l0().iter().flat_map(|run| run.iter());
    tables.any(|table| table.tombstone_count() > 0)
}

/// A key of the shared tree that belongs to no space, because spaces are numbered from 1.
const UNUSED_KEY: &[u8] = &[0];

/// What a table stores for an entry besides its key and value: header, filter and index.
const ENTRY_BYTES: u64 = 16;

/// fjall compacts level 0 when it has this many tables.
const L0_TABLES_PER_COMPACTION: usize = 4;

/// Above the size at which fjall adds a level between the first and the last.
const SMALL_TREE_BYTES: u64 = 512 * MIB;

const POLL_INTERVAL: Duration = Duration::from_millis(10);

#[cfg(test)]
mod tests;
