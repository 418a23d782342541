//! Runs a tree's leveled compactions, as far as they fit on the disk.
//!
//! A compaction writes all of its output before it deletes any input. One that fails changes nothing and is
//! tried again later. If a corrupt file is the cause, the scrub finds it and has the node repaired.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use lsm_tree::compaction::filter::Context;
use lsm_tree::compaction::{
    CompactionFilter, CompactionStrategy, Factory, ItemAccessor, Leveled, Verdict,
};
use lsm_tree::{AbstractTree, Table};
use synod_base::lock;

use super::MIB;
use super::error::{from_io, from_tree};
use super::reclaim::ReclaimTimer;
use super::tree::{NO_SNAPSHOTS, Tree};
use super::version::{Version, uncompressed_bytes};
use crate::engine::{EngineError, MAX_WORKING_BYTES};

#[derive(Default)]
pub(super) struct Compactions {
    /// A flush has ended since the last round began.
    pub is_due: bool,
    pub is_running: bool,
    /// Of the last round.
    pub error: Option<EngineError>,
    /// The last reclaim pass was cut short, and another is worthwhile with more room than this.
    pub reclaim_above_bytes: Option<u64>,
}

impl Tree {
    pub fn run_compactions(&self) {
        let (mut timer, mut retry_at) = (ReclaimTimer::new(), None);
        let mut flushed_at = None;
        while let Some(mut state) = self.wait_for_work(|state| state.compactions.is_due) {
            let has_flushed = std::mem::take(&mut state.compactions.is_due);
            let has_copy_failed = state.copy_error.is_some();
            drop(state);
            if has_copy_failed {
                self.copy_current();
            }
            if retry_at.is_some_and(|at| Instant::now() < at) {
                continue;
            }
            flushed_at = has_flushed.then(Instant::now).or(flushed_at);
            let is_quiet = flushed_at.take_if(|at| at.elapsed() > QUIET_TIME).is_some();
            let is_due = has_flushed || is_quiet || retry_at.is_some();
            let result = if is_due { self.compact_levels(has_flushed) } else { Ok(()) };
            let error = result.and_then(|()| timer.reclaim_if_due(self)).err();
            retry_at = error.is_some().then(|| Instant::now() + RETRY_INTERVAL);
            lock(&self.state).compactions.error = error;
        }
    }

    fn compact_levels(&self, expects_flushes: bool) -> Result<(), EngineError> {
        let _compacting = lock(&self.compacting);
        let leveled = Arc::new(Leveled::default().with_table_target_size(TABLE_BYTES));
        let run = || loop {
            let before = self.version().id;
            let waits = expects_flushes && is_level_0_too_small(&self.version());
            if waits || !self.claim_room(self.compaction_bytes())? {
                return Ok(());
            }
            self.compact(leveled.clone())?;
            if self.version().id == before {
                return Ok(());
            }
        };
        lock(&self.state).compactions.is_running = true;
        let result = run();
        lock(&self.state).compactions.is_running = false;
        result
    }

    pub fn compact(&self, strategy: Arc<dyn CompactionStrategy>) -> Result<(), EngineError> {
        let result = self.run_job(|| self.lsm.compact(strategy, NO_SNAPSHOTS));
        self.claimed_bytes.store(0, Relaxed);
        result?;
        self.drop_unused_versions();
        Ok(())
    }

    /// See [`crate::engine::Engine::working_bytes`].
    pub fn working_bytes(&self) -> u64 {
        // A memtable is written twice: by its flush, and by the compaction that follows.
        self.compaction_bytes() + 2 * self.version().memtable_bytes()
    }

    /// What the running compaction may write beyond the working space.
    pub fn extra_working_bytes(&self) -> u64 {
        self.claimed_bytes.load(Relaxed).saturating_sub(self.compaction_bytes())
    }

    /// The most that one leveled compaction writes in tables.
    fn compaction_bytes(&self) -> u64 {
        self.version().table_bytes().min(MAX_WORKING_BYTES / 2)
    }

    /// Whether tables of this size fit on the disk, with the blob files that their compaction may rewrite.
    /// If so, the space counts as taken until the next compaction ends.
    pub fn claim_room(&self, table_bytes: u64) -> Result<bool, EngineError> {
        let Some(room) = self.room_bytes().checked_sub(table_bytes) else { return Ok(false) };
        let version = self.version();
        let blob_bytes = match version.stale_blob_bytes {
            upper_bound if upper_bound <= room / 8 => upper_bound,
            _ => next_rewrite(&version)?.live_bytes,
        };
        if blob_bytes <= room {
            self.claimed_bytes.store(table_bytes + blob_bytes, Relaxed);
        }
        Ok(blob_bytes <= room)
    }

    pub fn set_kept_bytes(&self, bytes: u64) {
        self.kept_bytes.store(bytes, Relaxed);
    }

    /// The free space that compactions may use.
    pub fn room_bytes(&self) -> u64 {
        self.room_above(self.kept_bytes.load(Relaxed))
    }

    /// The free space above both this and the reserve. If it is unknown, a failed write detects a full disk.
    pub fn room_above(&self, bytes: u64) -> u64 {
        let free = rustix::fs::statvfs(&self.path).map(|stat| stat.f_bavail * stat.f_frsize);
        free.unwrap_or(u64::MAX).saturating_sub(self.options.reserve_bytes.max(bytes))
    }
}

/// Whether a compaction of level 0 is due, but would rewrite the next level for few new keys. That happens
/// with large values, of which a memtable holds few.
fn is_level_0_too_small(version: &Version) -> bool {
    let count = |runs: &Vec<Vec<Table>>| runs.iter().flatten().map(uncompressed_bytes).sum();
    let next_bytes = version.levels[1..].iter().map(count).find(|bytes: &u64| *bytes > 0);
    DEFERRED_RUNS.contains(&version.levels[0].len())
        && next_bytes > Some(2 * count(&version.levels[0]))
}

/// The blob files that a compaction of the whole tree would rewrite.
#[derive(Default)]
pub(super) struct Rewrite {
    pub live_bytes: u64,
    pub stale_bytes: u64,
}

/// Estimates the tree's choice: the files that are at least half stale.
pub(super) fn next_rewrite(version: &Version) -> Result<Rewrite, EngineError> {
    let mut live: BTreeMap<u64, (u64, u64)> = BTreeMap::new();
    for table in version.tables() {
        for link in table.list_blob_file_references().map_err(from_tree)?.unwrap_or_default() {
            let (count, bytes) = live.entry(link.blob_file_id).or_default();
            (*count, *bytes) = (*count + link.len as u64, *bytes + link.on_disk_bytes);
        }
    }
    let mut rewrite = Rewrite::default();
    for (id, file) in &version.blobs.files {
        let Some(&(count, bytes)) = live.get(id).filter(|own| own.0 < file.len()) else { continue };
        let size = std::fs::metadata(file.path()).map_err(from_io)?.len();
        let live_bytes = bytes + count * RECORD_BYTES;
        if live_bytes <= size / 2 {
            rewrite.live_bytes += live_bytes;
            rewrite.stale_bytes += size - live_bytes;
        }
    }
    Ok(rewrite)
}

/// A compaction filter that keeps everything. It ends a long compaction when the engine is closed.
#[derive(Clone)]
pub(super) struct StopOnClose(pub Arc<AtomicBool>);

impl Factory for StopOnClose {
    fn name(&self) -> &str {
        "stop on close"
    }

    fn make_filter(&self, _: &Context) -> Box<dyn CompactionFilter> {
        Box::new(self.clone())
    }
}

impl CompactionFilter for StopOnClose {
    fn filter_item(&mut self, _: ItemAccessor<'_>, _: &Context) -> lsm_tree::Result<Verdict> {
        match self.0.load(Relaxed) {
            true => Err(std::io::Error::other("the engine is closing").into()),
            false => Ok(Verdict::Keep),
        }
    }
}

/// Level 1 holds four such tables, and every compaction of level 0 rewrites it.
const TABLE_BYTES: u64 = 16 * MIB;

/// A blob's header and a typical key.
const RECORD_BYTES: u64 = 80;

/// From the strategy's own threshold to well below the count that throttles writes.
const DEFERRED_RUNS: std::ops::Range<usize> = 4..16;

/// Scans read every run, so no compaction stays deferred for longer than this after the last flush.
const QUIET_TIME: Duration = Duration::from_secs(5);

const RETRY_INTERVAL: Duration = Duration::from_secs(10);
