//! Returns the space of deleted and overwritten values to the file system.
//!
//! A delete or an overwrite only adds an entry, and only new writes cause the compaction that drops the old
//! value. So a *reclaim pass* follows many deletes, and runs when scans have wasted as much work on
//! tombstones as it costs. On a full disk, it follows any delete, and also puts. It:
//!
//! 1. flushes the memtable;
//! 2. if space is short, drops the tables whose keys are all deleted, which needs none;
//! 3. merges all levels into the last, if the live keys and small values fit in the free space;
//! 4. deletes the blob files without live values, and rewrites those with few.

use std::ops::Bound::{Included, Unbounded};
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, PoisonError};
use std::time::{Duration, Instant};

use lsm_tree::compaction::PullDown;
use lsm_tree::{AbstractTree, KeyRange};
use synod_base::lock;

use super::MIB;
use super::compaction::next_rewrite;
use super::error::from_tree;
use super::flush::is_worth_a_blob_file;
use super::tree::{NO_SNAPSHOTS, Tree};
use super::view::View;
use crate::engine::{EngineError, MAX_WORKING_BYTES};

/// Decides when a pass is worth its cost, which is a rewrite of all tables.
pub(super) struct ReclaimTimer {
    last_pass: Instant,
    last_pass_took: Duration,
    deletes: u64,
    last_delete: Instant,
    due_since: Option<Instant>,
}

impl ReclaimTimer {
    pub fn new() -> Self {
        let (now, last_pass_took) = (Instant::now(), Duration::ZERO);
        ReclaimTimer {
            last_pass: now,
            last_pass_took,
            deletes: 0,
            last_delete: now,
            due_since: None,
        }
    }

    pub fn reclaim_if_due(&mut self, tree: &Tree) -> Result<(), EngineError> {
        if self.should_start(tree) {
            let began = Instant::now();
            tree.reclaim_now(&AtomicBool::new(false))?;
            (self.last_pass, self.last_pass_took) = (Instant::now(), began.elapsed());
        }
        Ok(())
    }

    /// A pass during a large deletion would flush values that are about to be deleted.
    fn should_start(&mut self, tree: &Tree) -> bool {
        let due_since = self.due_since.take().unwrap_or_else(Instant::now);
        if !self.is_due(tree) {
            return false;
        }
        let waits = self.last_delete.elapsed() < QUIET
            && due_since.elapsed() < MAX_DELAY
            && is_worth_a_blob_file(&tree.version().active.entries);
        self.due_since = waits.then_some(due_since);
        !waits
    }

    fn is_due(&mut self, tree: &Tree) -> bool {
        let (deletes, version) = (tree.deletes.load(Relaxed), tree.version());
        if std::mem::replace(&mut self.deletes, deletes) != deletes {
            self.last_delete = Instant::now();
        }
        let waited = self.last_pass.elapsed();
        if waited < QUIET + 4 * self.last_pass_took {
            return false;
        } else if tree.have_scans_paid_for_a_pass() && tree.can_reclaim_more() {
            return true;
        } else if version.disk_bytes() < MIN_TREE_BYTES {
            return false;
        }
        let entries: u64 = version.tables().map(|table| table.metadata.item_count).sum();
        let follows_many_deletes = deletes > entries / 4 && self.last_delete.elapsed() >= QUIET;
        let is_cheap = is_cheap_after(waited, version.table_bytes());
        let has_stale_blobs = version.stale_blob_bytes
            > (version.blob_bytes / 2).max(version.table_bytes()) + BLOB_FILE_BYTES;
        follows_many_deletes || (is_cheap && tree.can_reclaim_more()) || has_stale_blobs
    }
}

impl Tree {
    /// Runs a pass, unless too little has changed since the last.
    pub fn reclaim(&self, cancelled: &AtomicBool) -> Result<(), EngineError> {
        self.drop_unused_versions();
        let is_due = self.can_reclaim_more() || self.have_puts_paid_for_a_pass();
        if is_due { self.reclaim_now(cancelled) } else { Ok(()) }
    }

    /// Only a pass shows what puts have replaced, and a small one may have replaced a large value. A full
    /// node keeps writing small records, so few puts must wait as few deletes do on a disk with room.
    fn have_puts_paid_for_a_pass(&self) -> bool {
        let (put_bytes, table_bytes) = (self.put_bytes.load(Relaxed), self.version().table_bytes());
        let waited = lock(&self.reclaimed_at).elapsed();
        put_bytes > table_bytes / BYTES_PER_PUT_BYTE + MIB
            || (put_bytes > 0 && is_cheap_after(waited, table_bytes))
    }

    pub fn have_scans_paid_for_a_pass(&self) -> bool {
        let version = self.version();
        let cost_bytes = version.table_bytes() + version.memtable_bytes() + MIB;
        version.gaps.wasted_steps.load(Relaxed) > cost_bytes / BYTES_PER_STEP
    }

    fn can_reclaim_more(&self) -> bool {
        let above = lock(&self.state).compactions.reclaim_above_bytes;
        self.deletes.load(Relaxed) > 0 || above.is_some_and(|bytes| self.room_bytes() >= bytes)
    }

    fn reclaim_now(&self, cancelled: &AtomicBool) -> Result<(), EngineError> {
        let _compacting = lock(&self.compacting);
        self.deletes.store(0, Relaxed);
        self.put_bytes.store(0, Relaxed);
        *lock(&self.reclaimed_at) = Instant::now();
        let result = self.run_pass(cancelled);
        let gaps = self.version().gaps.clone();
        gaps.wasted_steps.store(0, Relaxed);
        if matches!(result, Ok(true)) {
            gaps.clear();
        }
        let above = match result {
            Ok(true) => None,
            Ok(false) => Some((self.room_bytes() / 8).saturating_mul(9).saturating_add(MIB)),
            Err(_) => Some(0),
        };
        lock(&self.state).compactions.reclaim_above_bytes = above;
        result.map(drop)
    }

    /// Returns whether all steps were done.
    fn run_pass(&self, cancelled: &AtomicBool) -> Result<bool, EngineError> {
        self.wait_for_flush(self.request_flush())?;
        // Only the working space is kept free for compactions. A larger one leaves half of the rest.
        let with_margin = |bytes: u64| bytes + bytes.saturating_sub(MAX_WORKING_BYTES / 2);
        let mut output_bytes = with_margin(self.version().table_bytes());
        if output_bytes > self.room_bytes() {
            self.drop_dead_tables(cancelled)?;
            output_bytes = with_margin(self.live_table_bytes()?);
        }
        let may_continue =
            || self.claim_room(output_bytes).map(|fits| fits && !cancelled.load(Relaxed));
        // One level at a time, so that level 0 is soon free for new flushes.
        let is_used = |level: &u8| !self.version().levels[usize::from(*level)].is_empty();
        let mut levels = Vec::from_iter((0..LAST_LEVEL).filter(is_used).chain([LAST_LEVEL]));
        if levels.len() == 1 && self.lsm.tombstone_count() > 0 {
            // Tables can reach the last level without a merge.
            levels.push(LAST_LEVEL);
        }
        for pair in levels.windows(2) {
            if !may_continue()? {
                return Ok(false);
            }
            self.compact(Arc::new(PullDown(pair[0], pair[1])))?;
        }
        let mut stale_before = u64::MAX;
        loop {
            self.compact(drop_dead_blob_files())?;
            let stale = next_rewrite(&self.version())?.stale_bytes;
            let total = self.version().stale_blob_bytes;
            if stale <= self.version().table_bytes() / 4 || total >= stale_before {
                // A level is left out while the thread that flushes is merging it.
                let left = self.version().tables().map(|table| table.tombstone_count()).sum();
                self.deletes.fetch_max(left, Relaxed);
                return Ok(true);
            } else if !may_continue()? {
                return Ok(false);
            }
            stale_before = total;
            self.compact(Arc::new(PullDown(LAST_LEVEL, LAST_LEVEL)))?;
        }
    }

    /// The size of a table with all live keys. It stops counting when that exceeds the free space.
    fn live_table_bytes(&self) -> Result<u64, EngineError> {
        let (view, room, mut bytes) = (self.view(), self.room_bytes(), 0);
        for entry in view.version.entries((Unbounded, Unbounded), view.seqno) {
            let entry = entry.map_err(from_tree)?;
            bytes += (entry.key.user_key.len() + entry.value.len()) as u64 + ENTRY_BYTES;
            if bytes > room {
                break;
            }
        }
        Ok(bytes)
    }

    fn drop_dead_tables(&self, cancelled: &AtomicBool) -> Result<(), EngineError> {
        let ranges = Vec::from_iter(self.version().tables().map(|t| t.metadata.key_range.clone()));
        for range in ranges.iter().take_while(|_| !cancelled.load(Relaxed)) {
            // The tree drops whatever is within the range, so no new table may appear there.
            let no_jobs = self.jobs.write().unwrap_or_else(PoisonError::into_inner);
            if is_dead(&self.durable_view(), range)? {
                // `drop_range` would delete them too, but keep their counts of stale bytes. After a
                // restart, a new file with the same number would inherit those.
                let dropped = (self.lsm.compact(drop_dead_blob_files(), NO_SNAPSHOTS))
                    .and_then(|()| self.lsm.drop_range(range.min().clone()..=range.max().clone()))
                    .and_then(|()| {
                        self.lsm.get_version_history_lock().maintenance(&self.path, NO_SNAPSHOTS)
                    });
                self.publish(|old| old.sealed.clone());
                dropped.map_err(from_tree)?;
            }
            drop(no_jobs);
            self.drop_unused_versions();
        }
        Ok(())
    }

    /// Without the memtables: a crash must not lose a tombstone after its value is gone.
    fn durable_view(&self) -> View {
        View::new(self.version(), self.lsm.get_highest_persisted_seqno().map_or(0, |last| last + 1))
    }
}

fn is_cheap_after(waited: Duration, table_bytes: u64) -> bool {
    waited.as_secs() * BYTES_PER_SECOND > table_bytes + MIB
}

/// Every merge deletes them, and level 1 is empty below terabytes of keys.
fn drop_dead_blob_files() -> Arc<PullDown> {
    Arc::new(PullDown(1, 1))
}

/// Whether the tables within a range can be dropped. They must have no tombstones, without which older values
/// in other tables would become visible again, and no pointers to blob files.
fn is_dead(view: &View, range: &KeyRange) -> Result<bool, EngineError> {
    for table in view.version.tables().filter(|own| range.contains_range(&own.metadata.key_range)) {
        let links = table.list_blob_file_references().map_err(from_tree)?;
        if table.tombstone_count() > 0 || links.is_some_and(|links| !links.is_empty()) {
            return Ok(false);
        }
    }
    let bounds = (Included(&**range.min()), Included(&**range.max()));
    Ok(view.version.entries(bounds, view.seqno).next().is_none())
}

const LAST_LEVEL: u8 = 6;

/// What a table stores for an entry besides its key and value: header, filter and index.
const ENTRY_BYTES: u64 = 16;

/// A pass starts this long after the last of many deletes.
const QUIET: Duration = Duration::from_secs(2);

/// How long a pass that is due may wait for deletes to end.
const MAX_DELAY: Duration = Duration::from_secs(30);

/// After few writes, passes rewrite no more than this on average.
const BYTES_PER_SECOND: u64 = 32 * 1024;

/// On a full disk, passes rewrite no more than this for each byte that was put.
const BYTES_PER_PUT_BYTE: u64 = 64;

/// A pass rewrites at least this much in the time that a scan takes to step over a tombstone.
const BYTES_PER_STEP: u64 = 4;

const MIN_TREE_BYTES: u64 = 2 * MIB;

/// The largest size of a blob file. Fewer stale bytes alone do not start a pass.
const BLOB_FILE_BYTES: u64 = 64 * MIB;

#[cfg(test)]
mod tests;
