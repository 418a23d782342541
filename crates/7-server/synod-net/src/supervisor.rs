//! [`Supervisor`]: the state of all background loops of a node, a worker or a gateway.
//!
//! A loop is *failing* once its failures have lasted for the grace time. Time alone never makes it so:
//! a loop that failed once in an election, and then sleeps for minutes, is not reported. Only running loops
//! have such a state, and only names have metrics. Loops report through `synod_client::background`.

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
use synod_base::readable::cut;
use synod_client::background::{self, Entered, Panic, Supervise};
use tokio::sync::watch;
use tokio::time::Instant;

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

#[derive(Debug, Default)]
struct Shared {
    by_name: Mutex<BTreeMap<&'static str, Loops>>,
    next_id: AtomicU64,
    has_panicked: watch::Sender<bool>,
}

/// The loops that share a name.
#[derive(Debug, Default)]
struct Loops {
    /// Unix time; 0 before the first.
    last_success_ms: u64,
    failure_count: u64,
    /// By ID, those whose last attempt failed.
    runs: BTreeMap<u64, FailureRun>,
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

impl Supervisor {
    /// Supervises the tasks of this thread, and the essential threads that it starts.
    pub fn enter(&self) -> Entered {
        background::enter(self.0.clone())
    }

    /// Returns once an essential task has panicked. The caller must then stop.
    pub async fn panicked(&self) {
        let mut has_panicked = self.0.has_panicked.subscribe();
        has_panicked.wait_for(|has| *has).await.expect("the supervisor has the sender");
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

    /// Exports the `synod_background_*` metrics.
    pub fn register(&self, registry: &mut Registry) {
        registry.register_collector(Box::new(self.clone()));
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

    fn on_success(&self, name: &'static str, id: u64) {
        self.update(name, |loops| loops.last_success_ms = synod_client::system_time_ms());
        self.on_end(name, id);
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
        if self.update(name, |loops| loops.end_run(id)) {
            tracing::info!("the background task {name} is no longer failing");
        }
    }

    fn on_panic(&self, name: &'static str, panic: &Panic) {
        if !self.has_panicked.send_replace(true) {
            tracing::error!("stopping, because the task {name} {panic}");
        }
    }
}

impl Shared {
    fn update<T>(&self, name: &'static str, change: impl FnOnce(&mut Loops) -> T) -> T {
        change(lock(&self.by_name).entry(name).or_default())
    }
}

impl Loops {
    /// Returns whether to log a warning.
    fn on_failure(&mut self, now: Instant, id: u64, grace: Duration, error: &str) -> bool {
        self.failure_count += 1;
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
    fn only_an_essential_panic_stops_and_only_its_own_supervisor() {
        let [outer, inner] = <[Supervisor; 2]>::default();
        let stopped = || [&outer, &inner].map(|own| own.panicked().now_or_never().is_some());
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
