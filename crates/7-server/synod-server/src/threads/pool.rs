//! [`Pool`]: the partition threads. They share one queue, and start when they are first needed.
//!
//! A thread that runs a long job does not count against the pool's size. So long commands delay only their
//! own partitions, even if there are more of them than configured threads.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::num::NonZeroUsize;
use std::sync::{Arc, Condvar, Mutex};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use synod_base::lock;
use synod_base::thread_times::{ThreadKind, counted};

use super::{STACK_BYTES, wait_idly};

/// Dropping it discards the queue and waits for the running jobs.
pub(crate) struct Pool {
    shared: Arc<Shared>,
    handles: Vec<JoinHandle<()>>,
}

struct Shared {
    name: &'static str,
    size: usize,
    state: Mutex<State>,
    has_jobs: Condvar,
}

#[derive(Default)]
struct State {
    /// At most one job for each partition.
    queue: VecDeque<Box<dyn FnOnce() + Send>>,
    /// When each thread started its current job. `None` if it is idle.
    threads: BTreeMap<usize, Option<Instant>>,
    is_closed: bool,
}

impl Pool {
    /// The name is also the [`ThreadKind`] for which the threads count.
    pub fn new(name: &'static str, size: NonZeroUsize) -> Self {
        let shared =
            Shared { name, size: size.get(), state: Mutex::default(), has_jobs: Condvar::new() };
        Pool { shared: Arc::new(shared), handles: Vec::new() }
    }

    pub fn size(&self) -> usize {
        self.shared.size
    }

    /// Queues a job without waking a thread. The job must not panic.
    pub fn push(&self, job: impl FnOnce() + Send + 'static) {
        lock(&self.shared.state).queue.push_back(Box::new(job));
    }

    /// A function that runs the jobs that are queued now on its caller's thread.
    pub fn drainer(&self) -> impl FnOnce() + Send + use<> {
        let shared = self.shared.clone();
        let count = lock(&shared.state).queue.len();
        move || {
            (0..count).map_while(|_| lock(&shared.state).queue.pop_front()).for_each(|job| job());
        }
    }

    /// Wakes or starts threads for the queued jobs. Call it regularly while jobs are unfinished.
    pub fn wake(&mut self) -> io::Result<()> {
        let mut state = lock(&self.shared.state);
        let queued = state.queue.len();
        let idle = state.threads.values().filter(|since| since.is_none()).count();
        for _ in idle..queued {
            let free = (0..MAX_THREADS).find(|number| !state.threads.contains_key(number));
            let Some(number) = free.filter(|_| state.available() < self.shared.size) else { break };
            let shared = self.shared.clone();
            let thread = std::thread::Builder::new().name(format!("{}-{number}", shared.name));
            self.handles.retain(|handle| !handle.is_finished());
            let work = counted(ThreadKind::named(shared.name), move || shared.work(number));
            match thread.stack_size(STACK_BYTES).spawn(work) {
                Ok(handle) => self.handles.push(handle),
                Err(error) if state.threads.is_empty() => return Err(error),
                // The existing threads will run the job.
                Err(_) => break,
            }
            state.threads.insert(number, None);
        }
        drop(state);
        (0..queued.min(idle)).for_each(|_| self.shared.has_jobs.notify_one());
        Ok(())
    }
}

impl Drop for Pool {
    fn drop(&mut self) {
        lock(&self.shared.state).is_closed = true;
        self.shared.has_jobs.notify_all();
        self.handles.drain(..).for_each(|handle| drop(handle.join()));
    }
}

impl Shared {
    fn work(&self, number: usize) {
        let mut state = lock(&self.state);
        while !state.is_closed {
            let Some(job) = state.queue.pop_front() else {
                state = wait_idly(&self.has_jobs, &self.state, state);
                continue;
            };
            state.threads.insert(number, Some(Instant::now()));
            drop(state);
            job();
            state = lock(&self.state);
            state.threads.insert(number, None);
            if state.threads.len() > self.size && state.available() > self.size {
                break;
            }
        }
        state.threads.remove(&number);
    }
}

impl State {
    /// The threads that are not running a long job.
    fn available(&self) -> usize {
        self.threads.values().filter(|since| since.is_none_or(|at| at.elapsed() < LONG_JOB)).count()
    }
}

const LONG_JOB: Duration = Duration::from_millis(20);

/// Including those that run long jobs.
const MAX_THREADS: usize = 256;

#[cfg(test)]
mod tests {
    use std::sync::mpsc::channel;

    use super::*;

    #[test]
    fn a_long_job_does_not_hold_up_the_others_even_with_one_thread() {
        let mut pool = Pool::new("partition", NonZeroUsize::MIN);
        let ((release, released), (done, finished)) = (channel(), channel());
        pool.push(move || done.send(released.recv_timeout(Duration::from_secs(30))).unwrap());
        pool.push(move || release.send("second job").unwrap());
        let first = loop {
            pool.wake().unwrap();
            if let Ok(result) = finished.recv_timeout(LONG_JOB) {
                break result;
            }
        };
        assert_eq!(first, Ok("second job"));
        assert!(lock(&pool.shared.state).threads.len() <= 2);
    }
}
