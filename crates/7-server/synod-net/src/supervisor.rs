//! [`Supervisor`]: the state of all background loops of a node, a worker or a gateway.
//!
//! A loop is *failing* once its failures have lasted for the grace time. One that failed once in an
//! election, and then sleeps for minutes, is not reported. A loop that has set itself a limit is also failing
//! while it reports nothing for longer than that. Only running loops have such a state, and only names have
//! metrics. Loops report through `synod_client::background`.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType::{Counter, Gauge};
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::registry::Registry;
use synod_base::lock;
use synod_base::readable::{about, cut};
use synod_client::background::{self, Entered, Panic, Supervise};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use crate::expiry::CertificateMonitor;

/// Clones share their state.
#[derive(Clone, Debug, Default)]
pub struct Supervisor(Arc<Shared>);

/// A loop that keeps failing.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FailingLoop {
    pub name: &'static str,
    /// Since the first failure in a row.
    pub duration: Duration,
    pub last_error: String,
}

/// How an essential task has ended.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum TaskEnd {
    Panicked,
    /// The message names the task.
    Failed(String),
}

#[derive(Debug, Default)]
struct Shared {
    by_name: Mutex<BTreeMap<&'static str, Loops>>,
    next_id: AtomicU64,
    certificates: CertificateMonitor,
    /// The first one, which may have caused the others.
    task_end: watch::Sender<Option<TaskEnd>>,
}

/// The loops that share a name.
#[derive(Debug, Default)]
struct Loops {
    /// Unix time; 0 before the first.
    last_success_ms: u64,
    failure_count: u64,
    /// By ID, those whose last attempt failed.
    runs: BTreeMap<u64, FailureRun>,
    /// By ID, those that have a limit.
    silences: BTreeMap<u64, Silence>,
    warned_at: Option<Instant>,
    /// The last line in the log says that they fail.
    is_logged: bool,
}

#[derive(Debug)]
struct FailureRun {
    since: Instant,
    last_error: String,
    is_failing: bool,
}

/// The time since a loop's last report.
#[derive(Debug)]
struct Silence {
    /// Counted in checks, so it does not grow while the process is suspended.
    duration: Duration,
    limit: Duration,
}

impl Supervisor {
    /// Supervises the tasks of this thread, and the essential threads that it starts.
    pub fn enter(&self) -> Entered {
        background::enter(self.0.clone())
    }

    /// Checks for loops that hang, until an essential task ends. The caller must then stop.
    pub async fn run(&self) -> TaskEnd {
        let mut task_end = self.0.task_end.subscribe();
        loop {
            let ended = task_end.borrow_and_update().clone();
            if let Some(ended) = ended {
                return ended;
            }
            tokio::select! {
                _ = task_end.changed() => {}
                () = sleep(CHECK_INTERVAL) => self.0.check_silences(),
            }
        }
    }

    /// Ordered by name, with at most a few for each.
    pub fn failing(&self) -> Vec<FailingLoop> {
        let mut failing = Vec::new();
        for (name, loops) in lock(&self.0.by_name).iter() {
            failing.extend(loops.failing().take(MAX_LISTED_PER_NAME).map(|run| FailingLoop {
                name,
                duration: run.since.elapsed(),
                last_error: run.last_error.clone(),
            }));
        }
        failing
    }

    /// The certificates of the same node, worker or gateway, which runs the monitor.
    pub fn certificates(&self) -> &CertificateMonitor {
        &self.0.certificates
    }

    /// Exports the `synod_background_*` and `synod_certificate_*` metrics.
    pub fn register(&self, registry: &mut Registry) {
        registry.register_collector(Box::new(self.clone()));
        registry.register_collector(Box::new(self.0.certificates.clone()));
    }
}

impl Collector for Supervisor {
    fn encode(&self, mut out: DescriptorEncoder<'_>) -> fmt::Result {
        let by_name = lock(&self.0.by_name);
        let mut gauge = |metric: &str, help: &str, value: fn(&Loops) -> i64| {
            let mut family = out.encode_descriptor(metric, help, None, Gauge)?;
            by_name.iter().try_for_each(|(name, loops)| {
                family.encode_family(&[("task", *name)])?.encode_gauge(&value(loops))
            })
        };
        gauge("synod_background_failing", "Background tasks that keep failing.", |loops| {
            loops.failing().count() as i64
        })?;
        gauge(
            "synod_background_last_success_timestamp_seconds",
            "Unix time of a background task's last success; 0 if there was none.",
            |loops| (loops.last_success_ms / 1000) as i64,
        )?;
        let help = "Failed attempts of a background task, including those during elections.";
        let mut family = out.encode_descriptor("synod_background_failures", help, None, Counter)?;
        by_name.iter().try_for_each(|(name, loops)| {
            ConstCounter::new(loops.failure_count).encode(family.encode_family(&[("task", *name)])?)
        })
    }
}

// Lines are logged outside the lock, so that a blocked log does not stall other threads.
impl Supervise for Shared {
    fn on_start(&self, name: &'static str) -> u64 {
        self.update(name, |_| self.next_id.fetch_add(1, Ordering::Relaxed))
    }

    fn on_limit(&self, name: &'static str, id: u64, limit: Duration) {
        let silence = Silence { duration: Duration::ZERO, limit };
        self.update(name, |loops| loops.silences.insert(id, silence));
    }

    fn on_success(&self, name: &'static str, id: u64) {
        self.update(name, |loops| {
            loops.last_success_ms = synod_client::system_time_ms();
            loops.end_silence(id);
        });
        self.end_run(name, id);
    }

    fn on_failure(&self, name: &'static str, id: u64, grace: Duration, error: &str) {
        // Parts of it come from clients and other servers.
        let error = cut(error, MAX_ERROR_CHARS).replace(char::is_control, " ");
        match self.update(name, |loops| loops.on_failure(Instant::now(), id, grace, &error)) {
            true => tracing::warn!("the background task {name} is failing: {error}"),
            false => tracing::debug!("an attempt of the background task {name} failed: {error}"),
        }
    }

    fn on_end(&self, name: &'static str, id: u64) {
        self.update(name, |loops| loops.silences.remove(&id));
        self.end_run(name, id);
    }

    fn on_panic(&self, name: &'static str, panic: &Panic) {
        if self.record_end(TaskEnd::Panicked) {
            tracing::error!("stopping, because the task {name} {panic}");
        }
    }

    fn on_fatal_error(&self, name: &'static str, error: &str) {
        let message = format!("the task {name} failed: {error}");
        tracing::error!("stopping, because {message}");
        self.record_end(TaskEnd::Failed(message));
    }
}

impl Shared {
    fn check_silences(&self) {
        let mut warnings = Vec::new();
        for (name, loops) in lock(&self.by_name).iter_mut() {
            warnings.extend(loops.on_check(Instant::now()).map(|error| (*name, error)));
        }
        for (name, error) in warnings {
            tracing::warn!("the background task {name} is failing: {error}");
        }
    }

    fn end_run(&self, name: &'static str, id: u64) {
        if self.update(name, |loops| loops.end_run(id)) {
            tracing::info!("the background task {name} is no longer failing");
        }
    }

    /// Returns whether it is the first.
    fn record_end(&self, end: TaskEnd) -> bool {
        self.task_end.send_if_modified(|first| {
            let is_first = first.is_none();
            if is_first {
                *first = Some(end);
            }
            is_first
        })
    }

    fn update<T>(&self, name: &'static str, change: impl FnOnce(&mut Loops) -> T) -> T {
        change(lock(&self.by_name).entry(name).or_default())
    }
}

impl Loops {
    /// Returns whether to log a warning.
    fn on_failure(&mut self, now: Instant, id: u64, grace: Duration, error: &str) -> bool {
        self.failure_count += 1;
        self.end_silence(id);
        self.extend_run(now, id, grace, error)
    }

    /// Marks the loops that hang as failing. Returns the error to log, if any.
    fn on_check(&mut self, now: Instant) -> Option<String> {
        let (mut hanging, mut warning) = (Vec::new(), None);
        for (id, silence) in &mut self.silences {
            silence.duration += CHECK_INTERVAL;
            if silence.duration > silence.limit {
                hanging.push((*id, about(silence.duration)));
            }
        }
        for (id, time) in hanging {
            let error = format!("it hangs, with no result for {time}");
            if self.extend_run(now, id, Duration::ZERO, &error) {
                warning = Some(error);
            }
        }
        warning
    }

    fn end_silence(&mut self, id: u64) {
        if let Some(silence) = self.silences.get_mut(&id) {
            silence.duration = Duration::ZERO;
        }
    }

    /// Returns whether to log a warning.
    fn extend_run(&mut self, now: Instant, id: u64, grace: Duration, error: &str) -> bool {
        let since = self.runs.get(&id).map_or(now, |run| run.since);
        let is_failing = now - since >= grace;
        self.runs.insert(id, FailureRun { since, last_error: error.to_owned(), is_failing });
        let must_warn = is_failing && self.warned_at.is_none_or(|at| now - at >= LOG_INTERVAL);
        if must_warn {
            (self.warned_at, self.is_logged) = (Some(now), true);
        }
        must_warn
    }

    /// Returns whether to log that the last warning no longer applies.
    fn end_run(&mut self, id: u64) -> bool {
        let was_last = self.runs.remove(&id).is_some() && self.failing().next().is_none();
        was_last && std::mem::take(&mut self.is_logged)
    }

    fn failing(&self) -> impl Iterator<Item = &FailureRun> {
        self.runs.values().filter(|run| run.is_failing)
    }
}

const CHECK_INTERVAL: Duration = Duration::from_secs(10);
const LOG_INTERVAL: Duration = Duration::from_secs(60);
const MAX_ERROR_CHARS: usize = 600;
const MAX_LISTED_PER_NAME: usize = 5;

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use synod_client::background::{LoopStatus, catch_panic, essential, essential_thread};

    use super::*;

    #[test]
    fn failures_are_logged_after_the_grace_time_and_then_once_a_minute() {
        let (mut loops, start, seconds) = (Loops::default(), Instant::now(), Duration::from_secs);
        let warns = |at: &u64| loops.on_failure(start + seconds(*at), 1, seconds(10), "no leader");
        assert_eq!(Vec::from_iter((0..140).filter(warns)), [10, 70, 130]);
        assert_eq!([loops.end_run(1), loops.end_run(1)], [true, false]);
        assert!(!loops.on_failure(start + seconds(900), 1, seconds(10), "another election"));
    }

    #[test]
    fn a_loop_is_listed_until_it_succeeds_or_ends() {
        let supervisor = Supervisor::default();
        let _entered = supervisor.enter();
        let errors = || Vec::from_iter(supervisor.failing().into_iter().map(|one| one.last_error));
        let [first, second, third] = ["move"; 3].map(LoopStatus::new);
        first.fail_now("a\nb");
        second.fail_now("c");
        third.fail("an election");
        assert_eq!(errors(), ["a b", "c"]);
        first.succeed();
        assert_eq!(errors(), ["c"]);
        drop(second);
        assert_eq!(errors(), [""; 0]);
    }

    #[test]
    fn a_loop_that_hangs_is_listed_but_no_idle_or_slow_one() {
        let supervisor = Supervisor::default();
        let _entered = supervisor.enter();
        let listed_after = |minutes: u64| {
            (0..minutes * 60 / CHECK_INTERVAL.as_secs())
                .for_each(|_| supervisor.0.check_silences());
            Vec::from_iter(supervisor.failing().into_iter().map(|one| one.name))
        };
        let [polls, retries] = ["polls", "retries"].map(LoopStatus::periodic);
        let [_idle, works, copies] = ["idle", "works", "copies"].map(LoopStatus::new);
        let (attempt, _copy) = (works.attempt(), copies.long_attempt());
        assert_eq!(listed_after(9), [""; 0]);
        retries.fail("an election");
        assert_eq!(listed_after(2), ["polls", "works"]);
        assert!(supervisor.failing()[0].last_error.contains("hangs"));
        assert!(supervisor.0.update("polls", |loops| loops.is_logged));
        polls.succeed();
        drop((attempt, retries));
        assert_eq!(listed_after(9), [""; 0]);
        assert_eq!(listed_after(24 * 60), ["copies", "polls"]);
    }

    #[test]
    fn only_an_essential_panic_stops_and_only_its_own_supervisor() {
        let [outer, inner] = <[Supervisor; 2]>::default();
        let stopped = || [&outer, &inner].map(|own| own.0.task_end.borrow().is_some());
        let (_outer, entered) = (outer.enter(), inner.enter());
        let bug = || assert_eq!(1, "".len(), "a bug");
        let caught = catch_panic(async { bug() }).now_or_never().unwrap();
        assert!(caught.unwrap_err().to_string().contains("a bug"));
        assert_eq!(stopped(), [false, false]);
        std::thread::spawn(essential_thread("thread", bug)).join().unwrap_err();
        assert_eq!(stopped(), [false, true]);
        drop(entered);
        catch_panic(essential("task", async { bug() })).now_or_never().unwrap().unwrap_err();
        assert_eq!(stopped(), [true, true]);
    }
}
