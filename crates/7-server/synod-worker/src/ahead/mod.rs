//! Prefetches map output for this worker's reduces while maps are still running.
//!
//! From each map output on another machine, the partitions that this worker reduces first are fetched as one
//! piece, into a file that is removed with the worker's job folder. Prefetching is best effort: a reduce
//! fetches a missing or stalled piece itself, and reports the failure if it cannot. So errors here are not
//! reported; they only stop prefetching from that worker for that job. Prefetching from a very fast worker
//! also stops, because it costs the maps more than it saves the reduces.
//!
//! A few threads fetch, at most one per source worker, within a disk budget set by the service.
//! `service/fetching_ahead.rs` selects the pieces, and `order.rs` downloads one.

mod order;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fs;
use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::time::{Duration, Instant};

use synod_base::lock;
use synod_client::tls::Tls;
use synod_jobs::Progress;
use synod_jobs::cluster::shuffle::FetchError;
use synod_jobs::cluster::{JobId, TaskId};

use super::access::JobAccess;
use super::fetch::Connections;
use order::Order;
pub(super) use order::Piece;

/// Threads that fetch ahead, at most.
const THREADS: usize = 4;
/// A worker counts as fast once it has sent this many bytes at this rate (bytes per second), which is more
/// than a gigabit link can carry.
const FAST_THRESHOLD: (u64, f64) = (1 << 20, 2e8);
/// How long a reduce waits for a piece that makes no progress.
const STALL_TIMEOUT: Duration = Duration::from_secs(5);
/// How often a waiting reduce checks for progress.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// A map output, by task and attempt.
type Output = (TaskId, u32);

/// A worker's completed and pending prefetches. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub(super) struct Ahead {
    shared: Arc<Shared>,
    tls: Option<Tls>,
    access: JobAccess,
}

#[derive(Debug, Default)]
struct Shared {
    state: Mutex<State>,
    /// Notified when a piece has arrived or is abandoned.
    changed: Condvar,
}

#[derive(Debug, Default)]
struct State {
    jobs: BTreeMap<JobId, JobFetches>,
    queue: VecDeque<Order>,
    threads: usize,
    /// Workers with a request in flight, and when that request started.
    asked: BTreeMap<String, Instant>,
}

#[derive(Debug)]
struct JobFetches {
    folder: PathBuf,
    /// A random file name suffix, because threads of a previous run of this worker may still be writing.
    life: u32,
    pieces: BTreeMap<Output, Found>,
    /// The remaining disk budget; `None` until it is measured.
    room_bytes: Option<u64>,
    /// Bytes received from each worker, and the seconds that took.
    given: BTreeMap<String, (u64, f64)>,
    /// Workers excluded from prefetching, because they are fast or have failed.
    left_alone: BTreeSet<String>,
    /// Set when the job has ended or a local IO error has occurred.
    stopped: Arc<AtomicBool>,
}

#[derive(Debug)]
enum Found {
    /// Queued or downloading; `arrived` counts the bytes received.
    Coming {
        partitions: Range<u32>,
        address: String,
        arrived: Arc<AtomicU64>,
    },
    Here {
        partitions: Range<u32>,
        offset: u64,
    },
    Missing,
}

impl Ahead {
    /// Starts empty. `tls` is used for workers that require TLS.
    pub(super) fn new(tls: Option<Tls>, access: JobAccess) -> Ahead {
        Ahead { tls, access, ..Ahead::default() }
    }

    /// A new set of connections to other workers.
    pub(super) fn connections(&self) -> Connections {
        Connections::new(self.tls.clone(), self.access.clone())
    }

    /// Those of these map outputs that were not asked for yet.
    pub(super) fn unrequested(
        &self,
        job: &JobId,
        outputs: impl Iterator<Item = Output>,
    ) -> Vec<Output> {
        let state = lock(&self.shared.state);
        let pieces = state.jobs.get(job).map(|of_job| &of_job.pieces);
        let is_asked = |output: &_| pieces.is_some_and(|pieces| pieces.contains_key(output));
        outputs.filter(|output| !is_asked(output)).collect()
    }

    /// Queues these pieces for download into the job folder. Returns how many more threads the caller must
    /// start on [`work`](Self::work).
    pub(super) fn fetch(&self, job: &JobId, pieces: Vec<Piece>, folder: &Path) -> usize {
        let mut state = lock(&self.shared.state);
        let State { jobs, queue, threads, .. } = &mut *state;
        let of_job = jobs.entry(job.clone()).or_insert_with(|| JobFetches {
            folder: folder.to_owned(),
            life: fastrand::u32(..),
            pieces: BTreeMap::new(),
            room_bytes: None,
            given: BTreeMap::new(),
            left_alone: BTreeSet::new(),
            stopped: Arc::default(),
        });
        for piece in pieces {
            let output = (piece.map, piece.attempt);
            let wanted = (1..=of_job.room_bytes.unwrap_or(u64::MAX)).contains(&piece.bytes)
                && !of_job.stopped.load(Relaxed)
                && !of_job.left_alone.contains(&piece.address);
            if !wanted {
                of_job.pieces.insert(output, Found::Missing);
                continue;
            }
            let (partitions, address) = (piece.partitions.clone(), piece.address.clone());
            let arrived = Arc::<AtomicU64>::default();
            let coming = Found::Coming { partitions, address, arrived: arrived.clone() };
            of_job.pieces.insert(output, coming);
            let (path, stopped) = (of_job.path(output), Arc::clone(&of_job.stopped));
            queue.push_back(Order { job: job.clone(), piece, path, arrived, stopped });
        }
        // The existing threads may all be busy.
        let more = queue.len().min(THREADS.saturating_sub(*threads));
        *threads += more;
        more
    }

    /// The body of a prefetch thread. Before a job's first piece, `room_in` creates the job folder and
    /// returns its disk budget in bytes.
    pub(super) fn work(&self, room_in: impl Fn(&Path) -> u64) {
        let connections = self.connections();
        while let Some(order) = self.shared.next() {
            if !self.shared.has_room(&order, &room_in) {
                self.shared.reject(&order);
                continue;
            }
            let began = Instant::now();
            let fetched = catch_unwind(AssertUnwindSafe(|| order.fetch(&connections)));
            let fetched = fetched.unwrap_or_else(|_| {
                Err(FetchError::Unreadable(
                    "the prefetch panicked; see the log for details".to_owned(),
                ))
            });
            self.shared.ended(order, fetched, began.elapsed());
        }
    }

    /// One of the threads could not be started.
    pub(super) fn lacks_a_thread(&self) {
        lock(&self.shared.state).threads -= 1;
        self.shared.changed.notify_all();
    }

    /// The prefetched file that holds this partition, and the offset in the map output at which it begins.
    ///
    /// Moves a queued piece to the front, and waits while it makes progress and the attempt is not cancelled.
    /// If its download stalls, the worker is excluded, so that no reduce waits for its other pieces. If it is
    /// only queued behind another piece for too long, the wait ends without excluding the worker.
    pub(super) fn find(
        &self,
        job: &JobId,
        output: Output,
        partition: u32,
        progress: &Progress,
    ) -> Option<(PathBuf, u64)> {
        let mut state = lock(&self.shared.state);
        let mut seen = None;
        loop {
            let of_job = state.jobs.get(job)?;
            let (address, arrived) = match of_job.pieces.get(&output)? {
                Found::Here { partitions, offset } => {
                    let has_it = partitions.contains(&partition);
                    return has_it.then(|| (of_job.path(output), *offset));
                }
                Found::Coming { partitions, .. } if !partitions.contains(&partition) => {
                    return None;
                }
                Found::Missing => return None,
                Found::Coming { address, arrived, .. } => (address.clone(), arrived.load(Relaxed)),
            };
            let is_queued = state.place_of(job, output).is_some();
            let now = (is_queued, arrived);
            if state.threads == 0 || progress.check_cancelled().is_err() {
                return None;
            }
            match &mut seen {
                None => {
                    state.prioritize(job, output);
                    seen = Some((now, Instant::now()));
                }
                Some((before, _)) if *before != now => {
                    progress.report_progress();
                    seen = Some((now, Instant::now()));
                }
                Some((_, since)) if is_queued => {
                    // Count from the start of the preceding piece: other reduces may have waited for it.
                    let before = state.asked.get(&address).copied().unwrap_or(*since);
                    if before.min(*since).elapsed() >= STALL_TIMEOUT {
                        return None;
                    }
                }
                Some((_, since)) if since.elapsed() >= STALL_TIMEOUT => {
                    state.exclude_worker(job, &address);
                    // If it still arrives, other reduces can use it.
                    state.jobs.get_mut(job)?.pieces.insert(output, Found::Missing);
                    return None;
                }
                Some(_) => {}
            }
            let waited = self.shared.changed.wait_timeout(state, POLL_INTERVAL);
            state = waited.unwrap_or_else(PoisonError::into_inner).0;
        }
    }

    /// Marks the prefetched piece of a map output as unusable.
    pub(super) fn forget(&self, job: &JobId, output: Output) {
        if let Some(of_job) = lock(&self.shared.state).jobs.get_mut(job) {
            of_job.pieces.insert(output, Found::Missing);
        }
    }

    /// Forgets the jobs that are no longer needed, and aborts their downloads.
    pub(super) fn retain(&self, is_needed: impl Fn(&JobId) -> bool) {
        let mut state = lock(&self.shared.state);
        let State { jobs, queue, .. } = &mut *state;
        if jobs.keys().all(&is_needed) {
            return;
        }
        jobs.retain(|job, of_job| {
            let needed = is_needed(job);
            if !needed {
                of_job.stopped.store(true, Relaxed);
            }
            needed
        });
        queue.retain(|order| is_needed(&order.job));
        drop(state);
        self.shared.changed.notify_all();
    }
}

impl JobFetches {
    fn path(&self, (map, attempt): Output) -> PathBuf {
        self.folder.join(format!("ahead-{map}-{attempt}-{:08x}.run", self.life))
    }

    /// Records a transfer from a worker, and returns whether that worker is fast.
    fn is_fast(&mut self, address: &str, bytes: u64, time: Duration) -> bool {
        let (all_bytes, seconds) = self.given.entry(address.to_owned()).or_default();
        *all_bytes += bytes;
        *seconds += time.as_secs_f64();
        let (least, rate) = FAST_THRESHOLD;
        *all_bytes >= least && *all_bytes as f64 > rate * *seconds
    }
}

impl State {
    /// Where in the queue an order is, if nobody has begun it.
    fn place_of(&self, job: &JobId, output: Output) -> Option<usize> {
        let is_it =
            |order: &Order| order.job == *job && (order.piece.map, order.piece.attempt) == output;
        self.queue.iter().position(is_it)
    }

    /// Moves an order to the front of the queue.
    fn prioritize(&mut self, job: &JobId, output: Output) {
        let at = self.place_of(job, output);
        if let Some(order) = at.and_then(|at| self.queue.remove(at)) {
            self.queue.push_front(order);
        }
    }

    /// Stops prefetching from a worker for this job.
    fn exclude_worker(&mut self, job: &JobId, address: &str) {
        let State { jobs, queue, .. } = self;
        let Some(of_job) = jobs.get_mut(job) else { return };
        of_job.left_alone.insert(address.to_owned());
        queue.retain(|order| {
            let is_its = order.job == *job && order.piece.address == address;
            if is_its {
                of_job.pieces.insert((order.piece.map, order.piece.attempt), Found::Missing);
            }
            !is_its
        });
    }
}

impl Shared {
    /// The next order for a worker with no request in flight. On `None` the thread must exit: the remaining
    /// orders are taken by the threads that are fetching from their workers.
    fn next(&self) -> Option<Order> {
        let mut state = lock(&self.state);
        let State { queue, asked, threads, .. } = &mut *state;
        let next = queue.iter().position(|order| !asked.contains_key(&order.piece.address));
        match next.and_then(|next| queue.remove(next)) {
            Some(order) => {
                asked.insert(order.piece.address.clone(), Instant::now());
                Some(order)
            }
            None => {
                *threads -= 1;
                drop(state);
                self.changed.notify_all();
                None
            }
        }
    }

    /// Sets room aside for an order, if there is enough.
    fn has_room(&self, order: &Order, room_in: impl Fn(&Path) -> u64) -> bool {
        let unseen =
            lock(&self.state).jobs.get(&order.job).is_some_and(|job| job.room_bytes.is_none());
        // Query the disk outside the lock, because it may be slow.
        let seen = order.path.parent().filter(|_| unseen).map(room_in);
        let mut state = lock(&self.state);
        let Some(of_job) = state.jobs.get_mut(&order.job) else { return false };
        // Another thread may have set the budget meanwhile, and used part of it.
        let Some(room) = of_job.room_bytes.or(seen) else { return false };
        let left = room.checked_sub(order.piece.bytes);
        of_job.room_bytes = Some(left.unwrap_or(room));
        left.is_some()
    }

    /// Abandons a dequeued order that exceeds the disk budget.
    fn reject(&self, order: &Order) {
        let Order { job, piece, .. } = order;
        let mut state = lock(&self.state);
        state.asked.remove(&piece.address);
        if let Some(of_job) = state.jobs.get_mut(job) {
            of_job.pieces.insert((piece.map, piece.attempt), Found::Missing);
        }
        drop(state);
        self.changed.notify_all();
    }

    fn ended(&self, order: Order, fetched: Result<(), FetchError>, took: Duration) {
        let Order { job, piece, path, .. } = &order;
        if fetched.is_err() {
            // If this fails, the file is removed with the job folder.
            let _ = fs::remove_file(order.coming());
        }
        let mut state = lock(&self.state);
        state.asked.remove(&piece.address);
        let mut is_needed = false;
        let mut exclude_worker = false;
        if let Some(of_job) = state.jobs.get_mut(job) {
            is_needed = true;
            let found = match &fetched {
                Ok(()) => {
                    exclude_worker = of_job.is_fast(&piece.address, piece.bytes, took);
                    Found::Here { partitions: piece.partitions.clone(), offset: piece.offset }
                }
                Err(FetchError::Unreadable(why)) => {
                    tracing::debug!("jobs: cannot prefetch from {}: {why}", piece.address);
                    exclude_worker = true;
                    Found::Missing
                }
                Err(FetchError::Local(error)) => {
                    tracing::debug!("jobs: prefetching stopped for job {job}: {error}");
                    of_job.stopped.store(true, Relaxed);
                    Found::Missing
                }
            };
            if matches!(found, Found::Missing) {
                of_job.room_bytes = of_job.room_bytes.map(|room| room + piece.bytes);
            }
            of_job.pieces.insert((piece.map, piece.attempt), found);
        }
        if exclude_worker {
            state.exclude_worker(job, &piece.address);
        }
        drop(state);
        self.changed.notify_all();
        if fetched.is_ok() && !is_needed {
            let _ = fs::remove_file(path);
        }
    }
}
