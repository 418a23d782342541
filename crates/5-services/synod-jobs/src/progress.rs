//! A job's progress counters and cancellation flag, like Hadoop's `Reporter`.
//!
//! Tasks add to atomic counters. A user interface polls [`Progress::snapshot`] and computes rates with its
//! own clock. The counters are only displayed, so a lost update does no harm.

use crate::error::JobError;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};

use synod_base::lock;

/// The step a job is in.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
pub enum Phase {
    /// Inputs are being looked up, cut into splits and sampled.
    Planning = 0,
    /// Map tasks run.
    Map = 1,
    /// Reduce tasks run.
    Reduce = 2,
    /// Part files are being published.
    Commit = 3,
    /// The output is complete.
    Done = 4,
}

/// Shared by everyone who works on a job or watches it.
#[derive(Debug, Default)]
pub struct Progress {
    phase: AtomicU8,
    cancelled: Arc<AtomicBool>,
    activity: AtomicU64,
    /// Whether per-record progress was reported since the last poll.
    has_record_progress: AtomicBool,
    /// The last status that a task reported.
    status: Mutex<Option<Arc<str>>>,
    pub(crate) bytes_total: AtomicU64,
    pub(crate) bytes_read: AtomicU64,
    pub(crate) maps_total: AtomicU64,
    pub(crate) maps_done: AtomicU64,
    pub(crate) maps_given_up: AtomicU64,
    pub(crate) reduces_total: AtomicU64,
    pub(crate) reduces_done: AtomicU64,
    pub(crate) reduces_given_up: AtomicU64,
    pub(crate) bytes_spilled: AtomicU64,
    pub(crate) bytes_written: AtomicU64,
}

/// The counters at one moment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Snapshot {
    /// The step the job is in.
    pub phase: Phase,
    /// Input bytes of the whole job.
    pub bytes_total: u64,
    /// Input bytes that map tasks have read; falls when a failed attempt is taken back.
    pub bytes_read: u64,
    /// Splits of the job.
    pub maps_total: u64,
    /// Splits that are mapped.
    pub maps_done: u64,
    /// Map tasks that the job goes on without.
    pub maps_given_up: u64,
    /// Reduce tasks of the job.
    pub reduces_total: u64,
    /// Reduce tasks that are finished.
    pub reduces_done: u64,
    /// Reduce tasks that the job goes on without.
    pub reduces_given_up: u64,
    /// Bytes of intermediate data that went to disk.
    pub bytes_spilled: u64,
    /// Bytes of output.
    pub bytes_written: u64,
}

impl Snapshot {
    /// Reduce tasks for which nothing remains to be done.
    pub fn reduces_over(&self) -> u64 {
        self.reduces_done + self.reduces_given_up
    }
}

impl Progress {
    /// A job that has not begun.
    pub fn new() -> Progress {
        Progress::default()
    }

    /// Asks the job to stop; its tasks notice at their next block.
    pub fn cancel(&self) {
        self.cancelled.store(true, Relaxed);
    }

    /// Fails once somebody has called [`Progress::cancel`].
    #[inline]
    pub fn check_cancelled(&self) -> Result<(), JobError> {
        if self.cancelled.load(Relaxed) { Err(JobError::Cancelled) } else { Ok(()) }
    }

    /// The cancellation flag, for users that outlive this borrow. It is never reset.
    #[cfg(feature = "wasm")]
    pub(crate) fn cancel_flag(&self) -> Arc<AtomicBool> {
        Arc::clone(&self.cancelled)
    }

    /// Reports progress that no counter shows, which resets the stall timeout.
    pub fn report_progress(&self) {
        self.activity.fetch_add(1, Relaxed);
    }

    /// Reports progress, and fails if the work was cancelled.
    pub fn step(&self) -> Result<(), JobError> {
        self.report_progress();
        self.check_cancelled()
    }

    /// Reports progress cheaply enough to call for every record. Calls between two polls are coalesced: all
    /// but the first only read, so threads do not contend for the cache line.
    #[inline]
    pub fn report_record_progress(&self) {
        if !self.has_record_progress.load(Relaxed) {
            self.has_record_progress.store(true, Relaxed);
        }
    }

    /// Reports per-record progress, and fails if the work was cancelled.
    #[inline]
    pub fn small_step(&self) -> Result<(), JobError> {
        self.report_record_progress();
        self.check_cancelled()
    }

    /// A number that changes whenever progress is reported; the value itself has no meaning.
    pub fn activity(&self) -> u64 {
        if self.has_record_progress.swap(false, Relaxed) {
            self.report_progress();
        }
        self.activity.load(Relaxed)
    }

    /// Replaces the task's human-readable status.
    pub fn set_status(&self, status: &str) {
        let mut current = lock(&self.status);
        *current = Some(status.into());
    }

    /// The last status that a task reported, if any.
    pub fn status(&self) -> Option<Arc<str>> {
        lock(&self.status).clone()
    }

    /// The counters now.
    pub fn snapshot(&self) -> Snapshot {
        let phase = match self.phase.load(Relaxed) {
            0 => Phase::Planning,
            1 => Phase::Map,
            2 => Phase::Reduce,
            3 => Phase::Commit,
            _ => Phase::Done,
        };
        Snapshot {
            phase,
            bytes_total: self.bytes_total.load(Relaxed),
            bytes_read: self.bytes_read.load(Relaxed),
            maps_total: self.maps_total.load(Relaxed),
            maps_done: self.maps_done.load(Relaxed),
            maps_given_up: self.maps_given_up.load(Relaxed),
            reduces_total: self.reduces_total.load(Relaxed),
            reduces_done: self.reduces_done.load(Relaxed),
            reduces_given_up: self.reduces_given_up.load(Relaxed),
            bytes_spilled: self.bytes_spilled.load(Relaxed),
            bytes_written: self.bytes_written.load(Relaxed),
        }
    }

    /// Overwrites the counters with those of a job that runs elsewhere.
    pub fn show(&self, now: &Snapshot) {
        self.enter(now.phase);
        self.bytes_total.store(now.bytes_total, Relaxed);
        self.bytes_read.store(now.bytes_read, Relaxed);
        self.maps_total.store(now.maps_total, Relaxed);
        self.maps_done.store(now.maps_done, Relaxed);
        self.maps_given_up.store(now.maps_given_up, Relaxed);
        self.reduces_total.store(now.reduces_total, Relaxed);
        self.reduces_done.store(now.reduces_done, Relaxed);
        self.reduces_given_up.store(now.reduces_given_up, Relaxed);
        self.bytes_spilled.store(now.bytes_spilled, Relaxed);
        self.bytes_written.store(now.bytes_written, Relaxed);
    }

    /// Enters `phase`, clearing the status of the previous one. Called by the job's driver.
    pub fn enter(&self, phase: Phase) {
        if self.phase.load(Relaxed) != phase as u8 {
            *lock(&self.status) = None;
        }
        self.phase.store(phase as u8, Relaxed);
    }
}
