//! Flushes a tree's memtable, and slows its writers while flushes or compactions are behind.
//!
//! A flush that finds the disk full is retried. Its memtable stays readable, so nothing has to be reopened.

use std::sync::{Arc, PoisonError};
use std::time::{Duration, Instant};

use lsm_tree::compaction::PullDown;
use lsm_tree::{AbstractTree, Memtable, SeqNo};
use synod_base::lock;

use super::MIB;
use super::tree::{MIN_BLOB_BYTES, NO_SNAPSHOTS, State, Tree};
use super::version::uncompressed_bytes;
use super::writeback::with_writeback;
use crate::engine::EngineError;

#[derive(Default)]
pub(super) struct Flushes {
    /// The batches before this one are durable.
    durable: SeqNo,
    /// The batches before this one are to become durable.
    wanted: SeqNo,
    /// Since the last attempt started.
    is_requested: bool,
    failed_attempts: u64,
    /// Why the last attempt failed.
    no_space: Option<EngineError>,
    started_at: Option<Instant>,
}

#[derive(Clone, Copy)]
pub(super) struct FlushRequest {
    seqno: SeqNo,
    failed_attempts: u64,
}

impl Flushes {
    pub fn new(durable: SeqNo) -> Self {
        Flushes { durable, ..Flushes::default() }
    }

    pub fn running_for(&self) -> Duration {
        self.started_at.map(|at| at.elapsed()).unwrap_or_default()
    }

    fn is_due(&self) -> bool {
        self.wanted > self.durable && (self.is_requested || self.no_space.is_none())
    }
}

impl Tree {
    /// Starts to make all batches so far durable.
    pub fn request_flush(&self) -> FlushRequest {
        let flushes = &mut lock(&self.state).flushes;
        (flushes.wanted, flushes.is_requested) = (self.view().seqno, true);
        self.changed.notify_all();
        FlushRequest { seqno: flushes.wanted, failed_attempts: flushes.failed_attempts }
    }

    pub fn wait_for_flush(&self, request: FlushRequest) -> Result<(), EngineError> {
        self.wait_until(|flushes| match &flushes.no_space {
            _ if flushes.durable >= request.seqno => Ok(true),
            Some(error) if flushes.failed_attempts > request.failed_attempts => Err(error.clone()),
            _ => Ok(false),
        })
    }

    /// The last defense of the memory: a node throttles its writes earlier.
    pub fn wait_for_room(&self, may_wait: bool) -> Result<(), EngineError> {
        self.wait_until(|flushes| match &flushes.no_space {
            _ if self.version().memtable_bytes() <= 3 * self.options.memtable_bytes => Ok(true),
            Some(error) => Err(error.clone()),
            None => Ok(!may_wait),
        })
    }

    fn wait_until(
        &self,
        is_done: impl Fn(&Flushes) -> Result<bool, EngineError>,
    ) -> Result<(), EngineError> {
        let mut state = lock(&self.state);
        while state.failure.is_none() && !is_done(&state.flushes)? {
            state = self.changed.wait(state).unwrap_or_else(PoisonError::into_inner);
        }
        state.failure.clone().map_or(Ok(()), Err)
    }

    /// Whether writers should pause. Not if that would not help, because deletes must still pass then.
    pub fn is_behind(&self) -> bool {
        let version = self.version();
        let has_full_memtables = version.memtable_bytes() > 2 * self.options.memtable_bytes;
        (has_full_memtables && lock(&self.state).flushes.no_space.is_none())
            || (version.levels[0].len() >= THROTTLE_AT_RUNS
                && lock(&self.state).compactions.is_running)
    }

    pub fn run_flushes(&self) {
        let mut sealed_before = 0;
        while let Some(mut state) = self.wait_for_work(|state| state.flushes.is_due()) {
            let flushes = &mut state.flushes;
            let has_work = flushes.wanted > flushes.durable;
            (flushes.is_requested, flushes.started_at) = (false, has_work.then(Instant::now));
            drop(state);
            if has_work {
                if self.version().sealed.is_none() {
                    sealed_before = self.seal();
                }
                let result = self.flush_sealed();
                self.update(|state| on_flushed(state, result.map(|()| sealed_before)));
                self.merge_level_0();
                self.update(|state| state.compactions.is_due = true);
            }
            self.drop_unused_versions();
        }
    }

    /// Returns the first batch that is neither in the sealed memtable nor in a table.
    fn seal(&self) -> SeqNo {
        let before = self.view().seqno;
        let after = self.publish(|old| self.lsm.rotate_memtable().map(|_| old.active.clone()));
        // An empty memtable is not replaced, and may have got a batch since.
        if self.version().sealed.is_some() { after } else { before }
    }

    fn flush_sealed(&self) -> Result<(), EngineError> {
        let Some(sealed) = self.version().sealed.clone() else { return Ok(()) };
        if self.version().levels[0].len() >= MAX_RUNS {
            return Err(EngineError::NoSpace("too many tables wait for a compaction".to_owned()));
        }
        self.run_job(|| {
            let lock = self.lsm.get_flush_lock();
            match is_worth_a_blob_file(&sealed.entries) {
                true => with_writeback(&self.path.join("blobs"), || {
                    self.flush_with_blobs(&sealed.entries)
                }),
                false => self.lsm.index.flush(&lock, NO_SNAPSHOTS).map(drop),
            }
        })
    }

    /// Merges the tables of level 0 with each other: small ones, so that they do not cause a rewrite of the
    /// next level, and any if compactions cannot take them. The result counts as the newest run, so only
    /// the thread that flushes may do this.
    fn merge_level_0(&self) {
        let runs = self.version().levels[0].clone();
        let (count, bytes) = (runs.iter().flatten())
            .fold((0, 0), |(count, bytes), table| (count + 1, bytes + uncompressed_bytes(table)));
        if (count >= 4 && bytes <= SMALL_LEVEL_BYTES)
            || (runs.len() >= MERGE_AT_RUNS && bytes <= self.room_above(0))
        {
            // The next compaction meets the same error, and reports it.
            drop(self.run_job(|| self.lsm.compact(Arc::new(PullDown(0, 0)), NO_SNAPSHOTS)));
        }
    }
}

fn on_flushed(State { flushes, failure, .. }: &mut State, result: Result<SeqNo, EngineError>) {
    flushes.started_at = None;
    match result {
        Ok(durable) => (flushes.durable, flushes.no_space) = (durable, None),
        Err(error @ EngineError::NoSpace(_)) => {
            flushes.failed_attempts += 1;
            flushes.no_space = Some(error);
        }
        Err(error) => *failure = Some(error),
    }
}

/// Blob files are never merged while their values live, so small ones would accumulate.
pub(super) fn is_worth_a_blob_file(memtable: &Memtable) -> bool {
    let (mut bytes, mut previous) = (0, None);
    let is_large = |entry: &lsm_tree::InternalValue| entry.value.len() >= MIN_BLOB_BYTES;
    memtable.iter().filter(is_large).any(|entry| {
        // Only the newest value of a key is written.
        if previous.as_ref() != Some(&entry.key.user_key) {
            bytes += entry.value.len() as u64;
        }
        previous = Some(entry.key.user_key);
        bytes >= MIN_BLOB_FILE_BYTES
    })
}

const MIN_BLOB_FILE_BYTES: u64 = 2 * MIB;
const SMALL_LEVEL_BYTES: u64 = MIB;

/// Limits of the runs in level 0. Each costs a read one filter lookup, and their count is stored in a byte.
const THROTTLE_AT_RUNS: usize = 32;
const MERGE_AT_RUNS: usize = 48;
const MAX_RUNS: usize = 250;
