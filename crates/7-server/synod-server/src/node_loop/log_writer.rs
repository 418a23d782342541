//! Writes log batches without blocking the loop. All that arrive during one sync share the next.
//!
//! The WAL moves into a job, and one job runs at a time. While syncs are fast and cores are few, it runs on
//! the loop's own thread, guarded by [`Takeover`]. A full disk keeps the batches waiting, in order. Any
//! other failure ends the node, because what a failed sync left behind is undefined.

use std::collections::VecDeque;
use std::io;
use std::num::NonZeroUsize;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::path::Path;
use std::time::{Duration, Instant};

use synod_groups::COORDINATION;
use synod_node::LogBatch;
use synod_storage::files::BypassLimits;
use synod_storage::wal::{LogRecord, Wal, WalError};
use tokio::sync::mpsc;

use crate::data_folder::wal_path;
use crate::threads::{Pool, Takeover, has_spare_cores};

pub(super) struct LogWriter {
    /// `None` while a job has it.
    wal: Option<Box<Wal>>,
    started_at: Instant,
    queue: VecDeque<LogBatch>,
    /// The first batch found no room.
    is_full: bool,
    is_retry_due: bool,
    /// The next log file is ready, as far as is known.
    is_prepared: bool,
    /// Writes and bytes since a step of its preparation. Under steady load there is no idle time for that.
    since_prepare: (u32, usize),
    /// A moving average of the time that a job takes.
    job_time: Duration,
    max_inline_time: Duration,
    /// When the last job with bulk data started.
    bulk_at: Option<Instant>,
    /// Written since the last pause in the bulk data.
    burst_bytes: usize,
    /// Without `--wal-dir`, the WAL is on the same disk as the files of partitions.
    shares_disk: bool,
    thread: Pool,
    sender: mpsc::Sender<Finished>,
    finished: mpsc::Receiver<Finished>,
}

/// What a job does besides writing the batches.
#[derive(Default)]
pub(super) struct Extras {
    /// From `Node::take_commit_records`.
    pub(super) commits: Vec<LogRecord>,
    /// There is time to prepare the next file, and to make corruption of the last frame detectable.
    pub(super) is_idle: bool,
}

pub(super) struct Job {
    wal: Box<Wal>,
    batches: VecDeque<LogBatch>,
    extras: Extras,
    must_prepare: bool,
    may_bypass: bool,
    is_prepared: bool,
    written: Written,
}

pub(super) type Finished = std::thread::Result<Result<Box<Job>, WalError>>;

/// What one job did.
#[derive(Debug, Default)]
pub(super) struct Written {
    /// Now durable, in order.
    pub(super) durable: Vec<LogBatch>,
    /// The number of records in `durable`.
    pub(super) records: usize,
    /// An estimate of their encoded size.
    pub(super) bytes: usize,
    pub(super) took: Duration,
    /// Of the WAL's files, including those prepared for later.
    pub(super) disk_bytes: u64,
}

impl LogWriter {
    pub(super) fn new(wal: Wal, data: &Path, has_network_threads: bool) -> Self {
        let (sender, finished) = mpsc::channel(1);
        LogWriter {
            wal: Some(Box::new(wal)),
            started_at: Instant::now(),
            queue: VecDeque::new(),
            is_full: false,
            is_retry_due: false,
            is_prepared: false,
            since_prepare: (0, PREPARE_EVERY_BYTES),
            job_time: Duration::ZERO,
            max_inline_time: match has_spare_cores() || has_network_threads {
                true => INLINE_TIME,
                false => INLINE_TIME_ON_FEW_CORES,
            },
            bulk_at: None,
            burst_bytes: 0,
            shares_disk: !wal_path(data).is_symlink(),
            thread: Pool::new("wal", NonZeroUsize::MIN),
            sender,
            finished,
        }
    }

    pub(super) fn push(&mut self, batches: impl Iterator<Item = LogBatch>) {
        self.queue.extend(batches);
    }

    /// Whether batches wait for room.
    pub(super) fn is_full(&self) -> bool {
        self.is_full
    }

    /// Lets the next job try those batches again.
    pub(super) fn retry(&mut self) {
        self.is_retry_due = true;
    }

    /// Whether a job should be started for the batches.
    pub(super) fn has_work(&self) -> bool {
        self.wal.is_some() && !self.queue.is_empty() && (!self.is_full || self.is_retry_due)
    }

    /// Whether the next job should leave some batches for a later one.
    pub(super) fn has_urgent_batches(&self) -> bool {
        batches_per_job(&self.queue) < self.queue.len()
    }

    /// Whether every batch is durable, and no job runs.
    pub(super) fn is_idle(&self) -> bool {
        self.wal.is_some() && self.queue.is_empty()
    }

    pub(super) fn is_prepared(&self) -> bool {
        self.is_prepared
    }

    /// Whether partitions are likely to have large entries to apply.
    pub(super) fn has_recent_bulk_data(&self) -> bool {
        self.bulk_at.is_some_and(|at| at.elapsed() < BULK_TIME)
    }

    pub(super) fn is_running(&self) -> bool {
        self.wal.is_none()
    }

    /// How long the current job has been running.
    pub(super) fn running_for(&self) -> Option<Duration> {
        self.wal.is_none().then(|| self.started_at.elapsed())
    }

    /// Starts a job. A short one has finished when this returns.
    pub(super) async fn start(
        &mut self,
        now: Instant,
        extras: Extras,
        takeover: &Takeover,
    ) -> io::Result<()> {
        let wal = self.wal.take().expect("one job runs at a time");
        // Commit records may refer to the entries of any batch.
        let count =
            if extras.commits.is_empty() { batches_per_job(&self.queue) } else { self.queue.len() };
        let batches = match count == self.queue.len() {
            true => std::mem::take(&mut self.queue),
            false => VecDeque::from_iter(self.queue.drain(..count)),
        };
        let job_bytes: usize = batches.iter().map(bytes_of).sum();
        let is_in_burst = self.bulk_at.is_some_and(|at| now - at < BURST_GAP);
        self.burst_bytes = if is_in_burst { self.burst_bytes.saturating_add(job_bytes) } else { 0 };
        let may_bypass = self.shares_disk && self.burst_bytes > BYPASS_AFTER_BYTES;
        self.bulk_at = (job_bytes >= BULK_BYTES).then_some(now).or(self.bulk_at);
        let is_small = job_bytes <= MAX_INLINE_BYTES;
        let (writes, bytes) = self.since_prepare;
        let is_due = writes >= PREPARE_EVERY_WRITES && bytes >= PREPARE_EVERY_BYTES;
        // Bulk data fills a file sooner than it is prepared.
        let must_prepare = extras.is_idle || (is_due && !self.has_recent_bulk_data());
        let (sender, written) = (self.sender.clone(), Written::default());
        let job = Box::new(Job {
            wal,
            batches,
            extras,
            must_prepare,
            may_bypass,
            is_prepared: false,
            written,
        });
        (self.started_at, self.is_retry_due) = (now, false);
        // Sending fails only after the loop has ended.
        let run = move || drop(sender.try_send(catch_unwind(AssertUnwindSafe(|| job.run()))));
        if is_small && self.job_time <= self.max_inline_time && takeover.is_available() {
            takeover.run(run).await;
            return Ok(());
        }
        self.thread.push(run);
        self.thread.wake()
    }

    /// Waits for the job. Pass the result to [`LogWriter::finish`].
    pub(super) async fn next(&mut self) -> Finished {
        self.finished.recv().await.expect("this holds a sender")
    }

    pub(super) fn try_next(&mut self) -> Option<Finished> {
        self.wal.is_none().then(|| self.finished.try_recv().ok())?
    }

    /// A panic in the job continues here, and ends the node.
    pub(super) fn finish(&mut self, finished: Finished) -> Result<Written, WalError> {
        let job = finished.unwrap_or_else(|panic| resume_unwind(panic))?;
        let Job { wal, batches, must_prepare, is_prepared, written, .. } = *job;
        (self.wal, self.is_full, self.is_prepared) = (Some(wal), !batches.is_empty(), is_prepared);
        let later = std::mem::replace(&mut self.queue, batches);
        self.queue.extend(later);
        let (writes, bytes) = if must_prepare { (0, 0) } else { self.since_prepare };
        self.since_prepare = (writes.saturating_add(1), bytes + written.bytes);
        if written.records > 0 {
            self.job_time = next_average(self.job_time, written.took, self.max_inline_time);
        }
        Ok(written)
    }

    /// Writes the last commit records, or else a witness. Only for the end of the loop, because it blocks.
    pub(super) fn close(&mut self, commits: &[LogRecord]) -> Result<(), WalError> {
        let Some(wal) = self.wal.as_mut().filter(|_| self.queue.is_empty()) else { return Ok(()) };
        unless_full(wal.append(commits).and_then(|()| wal.witness())).map(drop)
    }
}

impl Job {
    fn run(mut self: Box<Self>) -> Result<Box<Self>, WalError> {
        let (began, Job { wal, batches, extras, may_bypass, written, .. }) =
            (Instant::now(), &mut *self);
        if *may_bypass {
            wal.write_extents(&mut batches.iter().flat_map(|batch| &batch.records), BYPASS_LIMITS)?;
        }
        while let Some(batch) = batches.front()
            && unless_full(wal.append(&batch.records))?.is_some()
        {
            written.records += batch.records.len();
            written.bytes += bytes_of(batch);
            written.durable.extend(batches.pop_front());
        }
        if written.records > 0 {
            wal.sync()?;
        }
        written.took = began.elapsed();
        if batches.is_empty() {
            unless_full(wal.append(&extras.commits))?;
        }
        if self.must_prepare
            && unless_full(self.wal.prepare_spare(PREPARE_STEP_BYTES))? != Some(false)
        {
            self.is_prepared = self.extras.is_idle;
        }
        if self.is_prepared {
            unless_full(self.wal.witness())?;
        }
        self.written.disk_bytes = self.wal.disk_bytes();
        Ok(self)
    }
}

/// One stalled sync says little about the next ones, so it does not move them to the other thread.
fn next_average(average: Duration, took: Duration, max_inline_time: Duration) -> Duration {
    (average * 7 + took.min(max_inline_time * 4)) / 8
}

/// All of them, unless entries of the coordination group would wait for bulk data that came after them.
fn batches_per_job(queue: &VecDeque<LogBatch>) -> usize {
    let small = queue.iter().take_while(|batch| bytes_of(batch) <= MAX_INLINE_BYTES);
    let is_urgent = |own: &LogRecord| matches!(own, LogRecord::Entries { group: COORDINATION, .. });
    match small.clone().any(|batch| batch.records.iter().any(is_urgent)) {
        true => small.count(),
        false => queue.len(),
    }
}

fn unless_full<T>(result: Result<T, WalError>) -> Result<Option<T>, WalError> {
    match result {
        Err(WalError::NoSpace) => Ok(None),
        other => other.map(Some),
    }
}

fn bytes_of(batch: &LogBatch) -> usize {
    let of_record = |record: &LogRecord| {
        let LogRecord::Entries { entries, .. } = record else { return FRAMING_BYTES };
        entries.iter().map(|entry| FRAMING_BYTES + entry.payload.len()).sum()
    };
    batch.records.iter().map(of_record).sum()
}

const FRAMING_BYTES: usize = 64;

/// Faster jobs are not worth waking a thread for.
const INLINE_TIME: Duration = Duration::from_micros(100);

/// There the woken thread mostly has to wait for a core, and smaller batches cost more than overlap gains.
const INLINE_TIME_ON_FEW_CORES: Duration = Duration::from_millis(1);

const MAX_INLINE_BYTES: usize = 128 * 1024;

const BULK_BYTES: usize = 512 * 1024;
const BULK_TIME: Duration = Duration::from_millis(100);

/// Only sustained bulk data bypasses the WAL. That saves bandwidth, but takes more syncs before the response.
const BYPASS_AFTER_BYTES: usize = 32 * 1024 * 1024;
const BURST_GAP: Duration = Duration::from_secs(1);
const BYPASS_LIMITS: BypassLimits =
    BypassLimits { min_extent_bytes: 64 * 1024, min_sync_bytes: 256 * 1024 };

/// Filled and synced at a time: short enough that a request hardly notices.
const PREPARE_STEP_BYTES: usize = 256 * 1024;

/// A loop that is never idle prepares the next log file by a step after this many writes and bytes: twice as
/// fast as it fills, at most.
const PREPARE_EVERY_WRITES: u32 = 16;
const PREPARE_EVERY_BYTES: usize = 128 * 1024;

#[cfg(test)]
mod tests {
    use synod_base::GroupId;

    use super::*;

    #[test]
    fn syncs_leave_the_loop_after_two_stalls_but_not_after_one() {
        let stall = |average| next_average(average, Duration::from_secs(1), INLINE_TIME);
        assert!(stall(INLINE_TIME / 3) <= INLINE_TIME);
        assert!(stall(stall(INLINE_TIME / 3)) > INLINE_TIME);
    }

    #[test]
    fn only_coordination_entries_are_synced_apart_from_later_bulk_data() {
        let batch = |records| LogBatch { number: 0, records, send_after: Vec::new() };
        let small = |group| batch(vec![LogRecord::Entries { group, entries: Vec::new() }]);
        let large =
            || batch((0..10_000).map(|_| LogRecord::Forget { group: GroupId(2) }).collect());
        assert_eq!(batches_per_job(&[small(COORDINATION), small(GroupId(2)), large()].into()), 2);
        assert_eq!(batches_per_job(&[small(GroupId(2)), large(), small(COORDINATION)].into()), 3);
    }
}
