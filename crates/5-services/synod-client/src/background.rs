//! How background work reports its results and its panics to the supervisor of its node or gateway.
//!
//! The supervisor belongs to a thread, like a logger, and not to the process: a program may embed several
//! nodes, and keeps its own panic hook. Reports only go out, so they cannot change what the caller does. A
//! thread without a supervisor, as in the SDK and the simulator, ignores them. Clocks, logs and metrics are
//! in `synod-net/src/supervisor.rs`.

use std::any::Any;
use std::cell::RefCell;
use std::fmt::{Debug, Display};
use std::future::poll_fn;
use std::marker::PhantomData;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

/// Reports the attempts of one background loop. While they keep failing, the node's log, its metrics and
/// `synod doctor` show the last error. A success ends that, and so does dropping this value.
#[derive(Debug)]
pub struct LoopStatus {
    name: &'static str,
    /// With the ID that it has assigned.
    supervisor: Option<(Arc<dyn Supervise>, u64)>,
}

impl LoopStatus {
    /// Call it on one of the server's threads. Several loops of one kind may share a name.
    ///
    /// # Panics
    /// Unless the name, which becomes a metric's label, consists of `a-z`, `0-9` and `-`.
    #[must_use]
    pub fn new(name: &'static str) -> Self {
        let is_plain = |byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-');
        assert!(!name.is_empty() && name.bytes().all(is_plain), "invalid name of a loop: {name:?}");
        LoopStatus { name, supervisor: current().map(|own| (own.clone(), own.on_start(name))) }
    }

    /// For a loop that reports at least once a minute, even without work. If it reports nothing for ten
    /// minutes, it is shown as hanging.
    ///
    /// # Panics
    /// As [`LoopStatus::new`].
    #[must_use]
    pub fn periodic(name: &'static str) -> Self {
        LoopStatus::new(name).with_limit(HANG_LIMIT)
    }

    /// For a loop that waits for work. Keep the result during one attempt: if that takes ten minutes, the
    /// loop is shown as hanging.
    #[must_use]
    pub fn attempt(&self) -> LoopStatus {
        self.sibling().with_limit(HANG_LIMIT)
    }

    /// As [`LoopStatus::attempt`], for work that grows with the data. It may take a day.
    #[must_use]
    pub fn long_attempt(&self) -> LoopStatus {
        self.sibling().with_limit(LONG_HANG_LIMIT)
    }

    /// Records the result of an attempt, and returns its value.
    pub fn record<T>(&self, result: Result<T, impl Display>) -> Option<T> {
        result.inspect(|_| self.succeed()).map_err(|error| self.fail(error)).ok()
    }

    /// An attempt has succeeded, or has found nothing to do.
    pub fn succeed(&self) {
        if let Some((supervisor, id)) = &self.supervisor {
            supervisor.on_success(self.name, *id);
        }
    }

    /// An attempt has failed. It is shown if attempts have been failing for longer than an election takes.
    pub fn fail(&self, error: impl Display) {
        self.fail_after(GRACE, error);
    }

    /// Shows the failure at once. For attempts that are rare, or that no election can disturb.
    pub fn fail_now(&self, error: impl Display) {
        self.fail_after(Duration::ZERO, error);
    }

    /// Shows the failure if the first one in a row was at least `grace` ago.
    #[doc(hidden)]
    pub fn fail_after(&self, grace: Duration, error: impl Display) {
        if let Some((supervisor, id)) = &self.supervisor {
            supervisor.on_failure(self.name, *id, grace, &error.to_string());
        }
    }

    /// It has the same supervisor on any thread.
    fn sibling(&self) -> LoopStatus {
        let name = self.name;
        let supervisor = self.supervisor.as_ref().map(|(own, _)| (own.clone(), own.on_start(name)));
        LoopStatus { name, supervisor }
    }

    fn with_limit(self, limit: Duration) -> Self {
        if let Some((supervisor, id)) = &self.supervisor {
            supervisor.on_limit(self.name, *id, limit);
        }
        self
    }
}

impl Drop for LoopStatus {
    fn drop(&mut self) {
        if let Some((supervisor, id)) = &self.supervisor {
            supervisor.on_end(self.name, *id);
        }
    }
}

/// Receives the reports.
pub trait Supervise: Debug + Send + Sync {
    /// Returns a new ID for the loop.
    fn on_start(&self, name: &'static str) -> u64;
    /// From now on, the loop hangs if it reports nothing for `limit`.
    fn on_limit(&self, name: &'static str, id: u64, limit: Duration);
    /// Ends the loop's run of failures.
    fn on_success(&self, name: &'static str, id: u64);
    /// Starts or continues a run of failures, which counts once it has lasted for `grace`.
    fn on_failure(&self, name: &'static str, id: u64, grace: Duration, error: &str);
    /// The loop's work is done, or has moved to another node.
    fn on_end(&self, name: &'static str, id: u64);
    /// An essential task or thread has ended.
    fn on_panic(&self, name: &'static str, panic: &Panic);
    /// An essential task has ended with an error.
    fn on_fatal_error(&self, name: &'static str, error: &str);
}

/// Restores the thread's previous supervisor when it is dropped.
#[must_use]
pub struct Entered {
    previous: Option<Arc<dyn Supervise>>,
    not_send: PhantomData<*const ()>,
}

/// Sets the supervisor of this thread.
pub fn enter(supervisor: Arc<dyn Supervise>) -> Entered {
    Entered { previous: CURRENT.replace(Some(supervisor)), not_send: PhantomData }
}

impl Drop for Entered {
    fn drop(&mut self) {
        CURRENT.set(self.previous.take());
    }
}

/// Wraps a task that its node cannot do without. If it panics, the supervisor stops the node.
pub fn essential<F: Future>(name: &'static str, task: F) -> impl Future<Output = F::Output> {
    let task = catch_panic(task);
    async move { task.await.unwrap_or_else(|panic| panic.report(name)) }
}

/// As [`essential`], for work on another thread. That thread uses the caller's supervisor meanwhile.
pub fn essential_thread<T>(name: &'static str, work: impl FnOnce() -> T) -> impl FnOnce() -> T {
    let supervisor = current();
    move || {
        let _entered = supervisor.map(enter);
        catch_unwind(AssertUnwindSafe(work)).unwrap_or_else(|payload| Panic(payload).report(name))
    }
}

/// Reports that a task which its node cannot do without has failed for good. The supervisor stops the node.
pub fn fail_essential(name: &'static str, error: impl Display) {
    if let Some(supervisor) = current() {
        supervisor.on_fatal_error(name, &error.to_string());
    }
}

/// Turns a panic into an error. For an attempt that is repeated, and leaves no state in memory.
pub fn catch_panic<F: Future>(attempt: F) -> impl Future<Output = Result<F::Output, Panic>> {
    let mut attempt = Box::pin(attempt);
    poll_fn(move |context| {
        match catch_unwind(AssertUnwindSafe(|| attempt.as_mut().poll(context))) {
            Ok(polled) => polled.map(Ok),
            Err(payload) => Poll::Ready(Err(Panic(payload))),
        }
    })
}

/// A panic that was caught.
#[derive(Debug, thiserror::Error)]
#[error("panicked: {}", self.message())]
pub struct Panic(Box<dyn Any + Send>);

impl Panic {
    fn message(&self) -> &str {
        let formatted = self.0.downcast_ref::<String>().map(String::as_str);
        formatted.or(self.0.downcast_ref::<&str>().copied()).unwrap_or("no message")
    }

    fn report(self, name: &'static str) -> ! {
        if let Some(supervisor) = current() {
            supervisor.on_panic(name, &self);
        }
        resume_unwind(self.0)
    }
}

fn current() -> Option<Arc<dyn Supervise>> {
    CURRENT.with_borrow(Clone::clone)
}

thread_local! {
    static CURRENT: RefCell<Option<Arc<dyn Supervise>>> = const { RefCell::new(None) };
}

/// Several elections fit into it.
const GRACE: Duration = Duration::from_secs(10);
/// Far above the timeout of any request, so that an overloaded machine does not reach it.
const HANG_LIMIT: Duration = Duration::from_mins(10);
const LONG_HANG_LIMIT: Duration = Duration::from_hours(24);
