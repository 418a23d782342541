//! Failpoints at which a test can pause a thread, to inject a fault there or elsewhere. They do nothing
//! outside tests.

use std::time::Duration;

use synod_base::Revision;
use synod_jobs::Stores;
use synod_jobs::cluster::Work;
use synod_jobs::cluster::worker::ClaimedTask;
use tokio::time::Instant;

/// A point in the life of a thread.
#[cfg(test)]
#[derive(Clone, Copy, Debug)]
pub(super) enum Failpoint<'a> {
    AttemptBegins(&'a ClaimedTask),
    AttemptEnded(&'a ClaimedTask),
    WorkBegins(Work),
    WorkEnded(Work),
    /// A job is planned; its output is about to be made.
    Makes,
    /// The job's output is visible to readers; its temporary files still exist.
    Published,
    /// The failure detector has connected to this node's worker.
    Minds(&'a str),
    /// The failure detector cannot reach this node's worker, which registered at this revision.
    Misses(&'a str, Revision),
}

#[cfg(test)]
pub(super) type Act = std::sync::Arc<dyn Fn(Failpoint<'_>) + Send + Sync>;

/// What is done at the failpoints of one worker.
#[derive(Clone, Default)]
pub(crate) struct Failpoints {
    #[cfg(test)]
    pub(super) act: Option<Act>,
    /// A store for outputs that begin with `slow://`.
    #[cfg(test)]
    pub(super) slow: Option<std::sync::Arc<dyn synod_jobs::OutputStore>>,
    /// A store for inputs that begin with `disk://`.
    #[cfg(test)]
    pub(super) disk: Option<std::sync::Arc<dyn synod_jobs::input::InputStore>>,
    /// How far the machine's clock is set wrong, in milliseconds.
    #[cfg(test)]
    pub(super) clock_error_ms: std::sync::Arc<std::sync::atomic::AtomicI64>,
    /// Simulated time added to the coordinator's clock, in milliseconds.
    #[cfg(test)]
    pub(super) passed_ms: std::sync::Arc<std::sync::atomic::AtomicU64>,
}

impl std::fmt::Debug for Failpoints {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Failpoints")
    }
}

#[cfg(not(test))]
impl Failpoints {
    /// What jobs may read and write.
    pub(super) fn stores(&self, stores: Stores) -> Stores {
        stores
    }

    /// The time for job records, since 1970.
    pub(super) fn unix_ms(&self, clock: &synod_client::ClusterClock) -> u64 {
        clock.now_ms()
    }

    /// The elapsed time, on the clock that the coordinator uses to detect stalls.
    pub(super) fn since(&self, then: Instant) -> Duration {
        then.elapsed()
    }

    /// An attempt is about to run.
    pub(super) fn attempt_begins(&self, _: &ClaimedTask) {}

    /// An attempt has ended, but is not reported yet.
    pub(super) fn attempt_ended(&self, _: &ClaimedTask) {}

    /// The coordinator's work on files is about to be done.
    pub(super) fn work_begins(&self, _: Work) {}

    /// The coordinator's work has ended, but is not reported yet.
    pub(super) fn work_ended(&self, _: Work) {}

    /// The output of a job is about to be made.
    pub(super) fn makes(&self) {}

    /// Readers can see the output of a job.
    pub(super) fn published(&self) {}

    /// The worker has a connection to its neighbour, of this node.
    pub(super) fn monitors(&self, _: &str) {}

    /// The worker cannot reach its neighbour, of this node, as registered at this revision.
    pub(super) fn misses(&self, _: &str, _: Revision) {}
}

#[cfg(test)]
impl Failpoints {
    fn reach(&self, failpoint: Failpoint<'_>) {
        if let Some(act) = &self.act {
            act(failpoint);
        }
    }

    pub(super) fn stores(&self, stores: Stores) -> Stores {
        let stores = match &self.slow {
            Some(slow) => stores.with_output("slow", slow.clone()),
            None => stores,
        };
        match &self.disk {
            Some(disk) => stores.with("disk", disk.clone()),
            None => stores,
        }
    }

    pub(super) fn unix_ms(&self, clock: &synod_client::ClusterClock) -> u64 {
        let error = self.clock_error_ms.load(std::sync::atomic::Ordering::SeqCst);
        clock.now_ms().saturating_add_signed(error)
    }

    pub(super) fn since(&self, then: Instant) -> Duration {
        let passed = self.passed_ms.load(std::sync::atomic::Ordering::SeqCst);
        then.elapsed() + Duration::from_millis(passed)
    }

    pub(super) fn attempt_begins(&self, held: &ClaimedTask) {
        self.reach(Failpoint::AttemptBegins(held));
    }

    pub(super) fn attempt_ended(&self, held: &ClaimedTask) {
        self.reach(Failpoint::AttemptEnded(held));
    }

    pub(super) fn work_begins(&self, work: Work) {
        self.reach(Failpoint::WorkBegins(work));
    }

    pub(super) fn work_ended(&self, work: Work) {
        self.reach(Failpoint::WorkEnded(work));
    }

    pub(super) fn makes(&self) {
        self.reach(Failpoint::Makes);
    }

    pub(super) fn published(&self) {
        self.reach(Failpoint::Published);
    }

    pub(super) fn monitors(&self, node: &str) {
        self.reach(Failpoint::Minds(node));
    }

    pub(super) fn misses(&self, node: &str, registered: Revision) {
        self.reach(Failpoint::Misses(node, registered));
    }
}
