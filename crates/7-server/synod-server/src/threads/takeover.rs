//! [`Takeover`]: lets the event loop's thread run a job itself, without the risk of blocking the loop.
//!
//! Waking another thread and waiting for it costs more than a batch of ordinary commands, but the cost of a
//! command is not known in advance. So the loop's thread leaves the async runtime to run the job. If it does
//! not return in time, a standby thread continues the loop, and the two have swapped roles. This is the
//! leader/followers pattern; Go's scheduler treats a thread in a slow system call in the same way.
//!
//! The CPU time of both threads counts for the loop, except that of a job after the loop was taken
//! from it.

use std::future::poll_fn;
use std::io;
use std::ops::ControlFlow::{Break, Continue};
use std::panic::resume_unwind;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Condvar, Mutex, PoisonError};
use std::task::Poll;
use std::time::Duration;

use synod_base::lock;
use synod_base::thread_times::{CountedThread, ThreadKind, counted};
use synod_client::background::essential_thread;
use tokio::runtime::Runtime;

use super::{STACK_BYTES, wait_idly};

type Job = Box<dyn FnOnce() + Send>;
type EventLoop<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

#[derive(Default)]
pub(crate) struct Takeover {
    /// Set by the loop immediately before it suspends.
    job: Mutex<Option<Job>>,
    has_standby: AtomicBool,
}

impl Takeover {
    /// Whether [`Takeover::run`] may be called: the loop is inside [`Takeover::block_on`], and no
    /// earlier job is still running.
    pub fn is_available(&self) -> bool {
        self.has_standby.load(Ordering::Acquire)
    }

    /// Runs a job on this thread. Returns when it has finished, or on the other thread if it takes long.
    pub async fn run(&self, job: impl FnOnce() + Send + 'static) {
        *lock(&self.job) = Some(Box::new(job));
        // No waker is needed: whoever resumes the loop polls it.
        poll_fn(|_| if lock(&self.job).is_some() { Poll::Pending } else { Poll::Ready(()) }).await;
    }

    /// Runs the loop, with all tasks of its single-threaded runtime, on this thread or the standby.
    pub fn block_on<T: Send>(
        &self,
        runtime: &Runtime,
        event_loop: EventLoop<'_, T>,
    ) -> io::Result<T> {
        let state = State {
            suspended: None,
            job_count: 0,
            is_standby_asleep: false,
            has_ended: false,
            loop_thread: CountedThread::current(),
        };
        let pair =
            Pair { takeover: self, runtime, state: Mutex::new(state), changed: Condvar::new() };
        std::thread::scope(|scope| {
            let thread = std::thread::Builder::new().name("synod-loop".into());
            let standby = essential_thread("event-loop", || pair.work(None));
            let standby = counted(ThreadKind::Loop, standby);
            let other = thread.stack_size(STACK_BYTES).spawn_scoped(scope, standby)?;
            let own = pair.work(Some(event_loop));
            let other = other.join().unwrap_or_else(|panic| resume_unwind(panic));
            Ok(own.or(other).expect("one thread has finished the loop"))
        })
    }
}

struct Pair<'a, T> {
    takeover: &'a Takeover,
    runtime: &'a Runtime,
    state: Mutex<State<'a, T>>,
    changed: Condvar,
}

struct State<'a, T> {
    /// The loop, while its thread runs a job.
    suspended: Option<EventLoop<'a, T>>,
    job_count: u64,
    /// The standby waits for the next job, so that an idle node has few wake-ups.
    is_standby_asleep: bool,
    has_ended: bool,
    /// The thread that has the loop, or has suspended it.
    loop_thread: Option<CountedThread>,
}

/// Releases the other thread, also after a panic.
struct EndOnDrop<'p, 'a, T>(&'p Pair<'a, T>);

impl<T> Drop for EndOnDrop<'_, '_, T> {
    fn drop(&mut self) {
        lock(&self.0.state).has_ended = true;
        self.0.changed.notify_all();
    }
}

impl<'a, T> Pair<'a, T> {
    /// Returns the loop's result if it ends on this thread.
    fn work(&self, mut own: Option<EventLoop<'a, T>>) -> Option<T> {
        let _end = EndOnDrop(self);
        loop {
            let mut event_loop = own.or_else(|| self.stand_by())?;
            let until_job = poll_fn(|context| match event_loop.as_mut().poll(context) {
                Poll::Ready(result) => Poll::Ready(Break(result)),
                Poll::Pending => {
                    lock(&self.takeover.job).take().map(Continue).map_or(Poll::Pending, Poll::Ready)
                }
            });
            match self.runtime.block_on(until_job) {
                Break(result) => return Some(result),
                Continue(job) => {
                    self.suspend(event_loop);
                    job();
                }
            }
            own = lock(&self.state).suspended.take();
        }
    }

    fn suspend(&self, event_loop: EventLoop<'a, T>) {
        let mut state = lock(&self.state);
        state.suspended = Some(event_loop);
        state.job_count += 1;
        if std::mem::take(&mut state.is_standby_asleep) {
            drop(state);
            self.changed.notify_one();
        }
    }

    /// Takes the loop when one job has run for a whole interval. `None` if the loop has ended.
    fn stand_by(&self) -> Option<EventLoop<'a, T>> {
        let this_thread = CountedThread::current();
        let mut state = lock(&self.state);
        if let Some(thread) = &this_thread {
            thread.set_kind(ThreadKind::Loop);
        }
        self.takeover.has_standby.store(true, Ordering::Release);
        while !state.has_ended {
            let seen = state.job_count;
            let waited = self.changed.wait_timeout(state, CHECK_INTERVAL);
            state = waited.unwrap_or_else(PoisonError::into_inner).0;
            if state.job_count != seen {
                continue;
            }
            if let Some(event_loop) = state.suspended.take() {
                self.takeover.has_standby.store(false, Ordering::Release);
                if let Some(thread) = std::mem::replace(&mut state.loop_thread, this_thread) {
                    // A long job is a partition's task, or a WAL write that waits and uses no CPU
                    // time.
                    thread.set_kind(ThreadKind::Partition);
                }
                return Some(event_loop);
            }
            state.is_standby_asleep = true;
            while state.is_standby_asleep && !state.has_ended {
                state = wait_idly(&self.changed, &self.state, state);
            }
        }
        None
    }
}

/// A job holds up the loop for at most twice this time.
const CHECK_INTERVAL: Duration = Duration::from_millis(5);

#[cfg(test)]
mod tests {
    use std::panic::{AssertUnwindSafe, catch_unwind};
    use std::sync::mpsc::channel;

    use super::*;

    fn block_on<T: Send>(takeover: &Takeover, event_loop: impl Future<Output = T> + Send) -> T {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        takeover.block_on(&runtime, Box::pin(event_loop)).unwrap()
    }

    /// Runs a job that ends only after a timer and a task of the runtime have run.
    async fn run_blocking_job(takeover: &Takeover) {
        while !takeover.is_available() {
            tokio::task::yield_now().await;
        }
        let (release, released) = channel();
        takeover.run(move || released.recv_timeout(Duration::from_secs(30)).unwrap()).await;
        assert!(!takeover.is_available());
        tokio::spawn(tokio::time::sleep(CHECK_INTERVAL)).await.unwrap();
        release.send(()).unwrap();
    }

    #[test]
    fn the_loop_changes_its_thread_with_each_job_that_blocks() {
        let (takeover, first) = (Takeover::default(), std::thread::current().id());
        let is_on_first = block_on(&takeover, async {
            let mut is_on_first = Vec::new();
            for _ in 0..3 {
                run_blocking_job(&takeover).await;
                is_on_first.push(std::thread::current().id() == first);
            }
            is_on_first
        });
        assert_eq!(is_on_first, [false, true, false]);
    }

    #[test]
    fn a_panic_on_either_thread_reaches_the_caller() {
        for takeovers in 0..2 {
            let takeover = Takeover::default();
            let event_loop = async {
                for _ in 0..takeovers {
                    run_blocking_job(&takeover).await;
                }
                resume_unwind(Box::new("in the loop"));
            };
            let panic = catch_unwind(AssertUnwindSafe(|| block_on::<()>(&takeover, event_loop)));
            assert_eq!(panic.unwrap_err().downcast_ref(), Some(&"in the loop"));
        }
    }
}
