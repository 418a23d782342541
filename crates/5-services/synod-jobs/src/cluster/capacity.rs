//! How many more tasks a worker may take now.
//!
//! A worker with a configured number of slots uses all of them. Any other worker has one slot per core and
//! shares the cores equally, rounded up, with the other such workers on its machine; more tasks would only
//! compete for CPU caches. The shares are fixed while these workers are registered, so that no worker holds
//! all the outputs of a job, and when one dies the others keep the cores busy before they learn of it.

use crate::cluster::names::{TaskKind, WorkerId};
use crate::cluster::records::WorkerRecord;
use crate::cluster::shares::Shares;
use crate::cluster::view::{JobView, View};
use std::collections::{BTreeMap, BTreeSet};

#[doc(hidden)]
pub use crate::deprecated::cluster_capacity::*;

/// The free slots of all workers for one job.
#[derive(Debug)]
pub(super) struct Capacity<'v> {
    view: &'v View,
    eligible: BTreeSet<&'v WorkerId>,
    running: BTreeMap<&'v WorkerId, u32>,
    /// Workers that share the cores of a machine and may take tasks of the job.
    sharers: BTreeMap<&'v str, u32>,
}

impl<'v> Capacity<'v> {
    /// Computed from the records only.
    pub(super) fn of(view: &'v View, job: &JobView) -> Capacity<'v> {
        let (eligible, running) = (view.eligible(job), view.running_on());
        let records = eligible.iter().filter_map(|id| Some(&view.workers.get(*id)?.record));
        let sharers = sharers(records);
        Capacity { view, eligible, running, sharers }
    }

    /// How many more tasks of the job a worker may take; none if it takes none of this job.
    pub(super) fn left(&self, worker: &WorkerId) -> u32 {
        let running = self.running.get(worker).copied().unwrap_or(0);
        self.part_of(worker).saturating_sub(running)
    }

    /// Whether a worker with this many running tasks is within its share of the cores. The worker checks
    /// its own slot count, because the records may lag behind what it runs.
    pub(super) fn is_within_share(&self, worker: &WorkerId, running: u32) -> bool {
        let has_own = self.view.workers.get(worker).is_some_and(|found| !found.record.shares_cores);
        self.eligible.contains(worker) && (has_own || running < self.part_of(worker))
    }

    /// For the worker that keeps a slot spare, the number of its other slots. A single slot is never spare.
    pub(super) fn slots_before_spare(&self, worker: &WorkerId) -> Option<u32> {
        let slots = self.part_of(worker);
        let has_spare =
            self.eligible.last() == Some(&worker) && (slots > 1 || self.eligible.len() > 1);
        has_spare.then(|| slots.saturating_sub(1))
    }

    /// Workers that may take a task of the job now.
    pub(super) fn workers(&self) -> impl Iterator<Item = &'v WorkerId> {
        self.eligible.iter().copied().filter(|worker| self.left(worker) > 0)
    }

    /// Assigns the job's partitions to workers in proportion to their slots.
    pub(super) fn shares(&self, job: &JobView) -> Shares<'v> {
        let partitions = job.job.as_ref().map_or(0, |job| job.record.totals.reduces);
        Shares::new(self.eligible.iter().map(|id| (*id, self.part_of(id))), partitions)
    }

    /// Workers that can be expected to reduce more of the job soon: they work on reduces of it, or have room
    /// for them.
    pub(super) fn reducing(&self, job: &'v JobView) -> BTreeSet<&'v WorkerId> {
        let reduces = job.attempts().filter(|(task, ..)| task.kind == TaskKind::Reduce);
        let working = reduces.map(|(_, _, claim)| &claim.record.worker);
        working.chain(self.workers()).collect()
    }

    /// Tasks of the job that a worker may run at a time.
    fn part_of(&self, worker: &WorkerId) -> u32 {
        let found = self.view.workers.get(worker).filter(|_| self.eligible.contains(worker));
        found.map_or(0, |found| part(&found.record, &self.sharers))
    }
}

/// Tasks that these workers may run at a time, all together.
pub fn total_slots<'a>(workers: impl Iterator<Item = &'a WorkerRecord> + Clone) -> u32 {
    let sharers = sharers(workers.clone());
    workers.fold(0, |sum: u32, worker| sum.saturating_add(part(worker, &sharers)))
}

/// How many of these workers share the cores of each machine.
fn sharers<'a>(workers: impl Iterator<Item = &'a WorkerRecord>) -> BTreeMap<&'a str, u32> {
    let mut sharers = BTreeMap::new();
    for worker in workers.filter(|worker| worker.shares_cores) {
        *sharers.entry(worker.host.as_str()).or_insert(0) += 1;
    }
    sharers
}

fn part(worker: &WorkerRecord, sharers: &BTreeMap<&str, u32>) -> u32 {
    let sharers = sharers.get(worker.host.as_str()).filter(|_| worker.shares_cores);
    worker.slots.div_ceil(sharers.copied().unwrap_or(1).max(1))
}

impl View {
    /// Whether a worker that may take tasks of a job runs fewer than it could.
    pub fn has_room_for(&self, job: &JobView) -> bool {
        Capacity::of(self, job).workers().next().is_some()
    }

    /// The preferred worker for each partition of a job.
    pub fn shares(&self, job: &JobView) -> Shares<'_> {
        Capacity::of(self, job).shares(job)
    }
}
