//! Task scheduling: which task a worker takes next, and how it claims it.
//!
//! The claim and the task's next attempt number are written in one transaction, guarded by the job's
//! record, the task's record and the absence of a claim on that slot. The claim is attached to the worker's
//! lease, so the tasks of a lost worker become pending automatically.
//!
//! Jobs are ordered by their team's running tasks (`team_slots.rs`), by priority, then by age, and maps run
//! before reduces. A worker starts with the reduces of its own share of the partitions, whose input it has
//! largely prefetched. It takes other reduces only after a short delay (delay scheduling), unless it holds
//! most of their input. When no task is pending, it runs backup attempts of the stragglers that the
//! coordinator has marked.
//!
//! Among the maps, a worker first takes those whose input its node stores.

use crate::cluster::attempt_slot::AttemptSlot;
use crate::cluster::capacity::Capacity;
use crate::cluster::change::Change;
use crate::cluster::names::{JobId, JobKey, TaskId, TaskKind, WorkerId};
use crate::cluster::records::{
    ClaimRecord, JobRecord, JobState, TaskOutput, TaskRecord, WorkerRecord, encode,
};
use crate::cluster::shares::Shares;
use crate::cluster::view::{JobView, Versioned, View};
use crate::cluster::worker::WorkerIdentity;
use crate::task::MAX_ATTEMPTS;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use synod_base::Revision;

#[doc(hidden)]
pub use crate::deprecated::cluster_claim::*;

/// How long a worker with no reduces left in its own share waits before it takes those of other workers.
const LOCALITY_DELAY: Duration = Duration::from_secs(1);
/// How long a worker defers a task to other workers, restarted after each failure. The limit is needed
/// because a worker that appears to have a free slot may never claim it.
const MAX_DEFERRAL: Duration = Duration::from_mins(2);
/// How many reduces of other workers' shares are examined for a candidate.
const MAX_STEAL_CANDIDATES: usize = 32;

/// A task that the worker may try to claim.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Claim {
    pub job: JobId,
    pub task: TaskId,
    pub slot: AttemptSlot,
    /// The task as it will be once claimed.
    pub record: TaskRecord,
    /// When, by the worker's clock.
    pub started_ms: u64,
    /// The transaction that makes the claim.
    pub change: Change,
}

/// The state of a worker that requests a task.
#[derive(Debug, Clone, Copy)]
pub struct ClaimRequest<'a> {
    pub me: &'a WorkerIdentity,
    /// The worker's registration.
    pub mine: &'a WorkerRecord,
    /// Tasks that this process is still running, even if the records disagree.
    pub busy: &'a BTreeSet<(JobId, TaskId)>,
    /// The number of running attempts. The caller must check that a slot is free.
    pub running: u32,
    /// Monotonic time.
    pub now: Duration,
    /// The worker's clock, milliseconds since 1970: it goes into the claim.
    pub unix_ms: u64,
}

/// Selects tasks for one worker. It tracks the two scheduling delays: per job, since when the worker's own
/// share has had no pending reduce, and per task, since when it has been deferred to other workers.
#[derive(Debug, Clone, Default)]
pub struct TaskSelector {
    share_empty_since: BTreeMap<JobId, Duration>,
    /// Also holds the task's failure count at that time.
    deferred_since: BTreeMap<(JobId, TaskId), (usize, Duration)>,
    local_maps: BTreeMap<JobId, BTreeSet<u32>>,
}

impl TaskSelector {
    /// Names the maps of a job whose input is stored on this worker's node.
    pub fn set_local_maps(&mut self, job: JobId, maps: BTreeSet<u32>) {
        self.local_maps.insert(job, maps);
    }

    /// Whether [`TaskSelector::set_local_maps`] was called for this job.
    pub fn knows_local_maps(&self, job: &JobId) -> bool {
        self.local_maps.contains_key(job)
    }

    /// The next task to claim.
    pub fn next(&mut self, view: &View, ask: ClaimRequest<'_>) -> Option<Claim> {
        let TaskSelector { share_empty_since, deferred_since, local_maps } = self;
        local_maps.retain(|id, _| view.jobs.contains_key(id));
        share_empty_since.retain(|id, _| view.jobs.contains_key(id));
        deferred_since.retain(|(id, _), _| view.jobs.contains_key(id));
        for EligibleJob { id, job_view, job, free_slots } in eligible_jobs(view, ask) {
            let kind = if job_view.waiting(TaskKind::Map).next().is_some() {
                TaskKind::Map
            } else if job_view.map_outputs_available(&view.workers) {
                TaskKind::Reduce
            } else {
                continue;
            };
            let free = |task: &TaskId| {
                !ask.busy.contains(&(id.clone(), *task))
                    && may_succeed(job_view, *task, &job.record)
            };
            // Do not defer to busy workers, which may stay busy indefinitely.
            let others: Vec<_> =
                free_slots.workers().filter(|other| **other != ask.me.id).collect();
            let mut is_left = |task: &TaskId| {
                should_defer(view, job_view, *task, ask.me, &others)
                    && is_deferred(deferred_since, id, job_view, *task, ask.now)
            };
            let mut first = |queue: Vec<TaskId>| {
                let suiting = queue.into_iter().filter(|task| free(task) && !is_left(task));
                first_not_failed(job_view, suiting, ask.me)
            };
            let task = match kind {
                TaskKind::Map => first(queue_of_maps(view, job_view, ask.me, local_maps.get(id))),
                TaskKind::Reduce => {
                    let shares = free_slots.shares(job_view);
                    let share = shares.of(&ask.me.id);
                    let waiting = job_view.waiting(TaskKind::Reduce);
                    let (own, others) = waiting.partition(|task| share.contains(&task.number));
                    let own = first(own);
                    if own.is_some() {
                        share_empty_since.remove(id);
                    }
                    own.or_else(|| {
                        let since = *share_empty_since.entry(id.clone()).or_insert(ask.now);
                        let waited = ask.now.saturating_sub(since);
                        let others = steal_order(others, share.start);
                        match waited < LOCALITY_DELAY {
                            true => {
                                first(stealable(view, job_view, &free_slots, &shares, others, ask))
                            }
                            false => first(others),
                        }
                    })
                }
            };
            if let Some(task) = task {
                return claim(id, job, job_view, task, AttemptSlot::First, ask);
            }
        }
        eligible_jobs(view, ask).find_map(|EligibleJob { id, job_view, job, .. }| {
            let (task, slot) = slow_task(view, id, job_view, ask)?;
            claim(id, job, job_view, task, slot, ask)
        })
    }
}

/// Whether the task is still within its deferral period.
fn is_deferred(
    deferred_since: &mut BTreeMap<(JobId, TaskId), (usize, Duration)>,
    id: &JobId,
    job: &JobView,
    task: TaskId,
    now: Duration,
) -> bool {
    let record = job.tasks.get(&task).map(|task| &task.record);
    let failures = record.map_or(0, |record| record.failures.len() + record.lost_at.len());
    let since = deferred_since.entry((id.clone(), task)).or_insert((failures, now));
    if since.0 != failures {
        *since = (failures, now);
    }
    now.saturating_sub(since.1) < MAX_DEFERRAL
}

/// A job that a worker may take tasks of.
struct EligibleJob<'v> {
    id: &'v JobId,
    job_view: &'v JobView,
    job: &'v Versioned<JobRecord>,
    free_slots: Capacity<'v>,
}

/// Jobs whose tasks this worker may claim, those of a higher priority first, of one priority the oldest.
fn eligible_jobs<'v>(
    view: &'v View,
    ask: ClaimRequest<'_>,
) -> impl Iterator<Item = EligibleJob<'v>> {
    let running = view.active().filter(|(_, job_view, job)| {
        job.record.state == JobState::Running && !job_view.cancel && ask.mine.may_run(&job.record)
    });
    let mut open: Vec<_> = running.collect();
    // Jobs are listed by age, and the sort is stable.
    let by_team = view.running_by_team();
    synod_base::sort::by_key(&mut open, |(id, _, job)| {
        (by_team.get(&view.team_of(id)).copied(), Reverse(job.record.spec.priority))
    });
    let open = open.into_iter().map(|(id, job_view, job)| {
        let free_slots = Capacity::of(view, job_view);
        EligibleJob { id, job_view, job, free_slots }
    });
    open.filter(move |EligibleJob { id, free_slots, .. }| {
        let running = ask.busy.iter().map(|(job, _)| job);
        free_slots.is_within_share(&ask.me.id, ask.running)
            && !view.is_left_to_others(id, free_slots, &ask.me.id, running)
    })
}

/// Whether the failures of a task leave it another attempt. If not, the coordinator is about to end the job.
fn may_succeed(view: &JobView, task: TaskId, job: &JobRecord) -> bool {
    let attempts = job.attempts_of(task.kind);
    let task = view.tasks.get(&task).map(|task| &task.record);
    task.is_some_and(|task| task.fatal_failure(attempts).is_none())
}

/// The maps that wait. Workers start at different places of the queue, so they seldom want the same one.
fn queue_of_maps(
    view: &View,
    job: &JobView,
    me: &WorkerIdentity,
    local: Option<&BTreeSet<u32>>,
) -> Vec<TaskId> {
    let mut queue: Vec<TaskId> = job.waiting(TaskKind::Map).collect();
    let rank = view.workers.keys().position(|worker| *worker == me.id).unwrap_or(0);
    let start = rank * queue.len() / view.workers.len().max(1);
    queue.rotate_left(start);
    if let Some(local) = local {
        queue.sort_by_cached_key(|task| !local.contains(&task.number));
    }
    queue
}

/// The order in which a worker steals reduces: backwards from the start of its own share, wrapping around.
/// Each owner reaches the end of its share last, and every worker starts at a different partition.
fn steal_order(mut others: Vec<TaskId>, share_begins: u32) -> Vec<TaskId> {
    let before = others.partition_point(|task| task.number < share_begins);
    others[..before].reverse();
    others[before..].reverse();
    others
}

/// Filters the first few reduces to those that can be taken without delay: the owner is busy with other
/// work, or this worker holds most of the input.
fn stealable(
    view: &View,
    job: &JobView,
    free_slots: &Capacity<'_>,
    shares: &Shares<'_>,
    others: Vec<TaskId>,
    ask: ClaimRequest<'_>,
) -> Vec<TaskId> {
    let Some(locality) = OutputLocality::of(view, job, &ask.mine.host) else { return others };
    let reducing = free_slots.reducing(job);
    let is_left = |partition| shares.owner(partition).is_some_and(|owner| reducing.contains(owner));
    let is_open = |task: &TaskId| !is_left(task.number) || locality.has_most_of(task.number);
    others.into_iter().take(MAX_STEAL_CANDIDATES).filter(is_open).collect()
}

/// Tasks that have failed on every worker come last.
fn first_not_failed(
    job: &JobView,
    mut queue: impl Iterator<Item = TaskId>,
    me: &WorkerIdentity,
) -> Option<TaskId> {
    let first = queue.next()?;
    if !has_failed_at(job, first, &me.id) {
        return Some(first);
    }
    Some(queue.find(|task| !has_failed_at(job, *task, &me.id)).unwrap_or(first))
}

fn has_failed_at(job: &JobView, task: TaskId, worker: &WorkerId) -> bool {
    let Some(task) = job.tasks.get(&task).map(|task| &task.record) else { return false };
    task.failures.iter().any(|failed| failed.worker == *worker) || task.lost_at.contains(worker)
}

/// Whether to defer a task to another worker. A worker with a free slot is preferred if this one has failed
/// the task or produced an unreadable output. Half the attempts are also reserved for workers that have not
/// tried yet, even busy ones: a local problem such as a missing permission would otherwise use up all
/// attempts and fail the job.
fn should_defer(
    view: &View,
    job: &JobView,
    task: TaskId,
    me: &WorkerIdentity,
    with_room: &[&WorkerId],
) -> bool {
    let Some(record) = job.tasks.get(&task).map(|task| &task.record) else { return false };
    let lost_at = &record.lost_at;
    if lost_at.contains(&me.id) && with_room.iter().any(|other| !lost_at.contains(other)) {
        return true;
    }
    if !record.failures.iter().any(|failure| failure.worker == me.id) {
        return false;
    }
    let attempts = job.job.as_ref().map(|job| job.record.attempts_of(task.kind));
    let attempts = attempts.unwrap_or(MAX_ATTEMPTS);
    let is_untried = |other: &&WorkerId| !has_failed_at(job, task, other);
    with_room.iter().any(is_untried)
        || record.failures.len() as u32 >= attempts / 2 && view.eligible(job).iter().any(is_untried)
}

/// A straggler that this worker may back up.
fn slow_task(
    view: &View,
    id: &JobId,
    job: &JobView,
    ask: ClaimRequest<'_>,
) -> Option<(TaskId, AttemptSlot)> {
    // A backup reduce that starts while a map output is lost would miss that input, and might win.
    let all_is_there = job.map_outputs_available(&view.workers);
    let slow = job.slow().filter(|task| task.kind == TaskKind::Map || all_is_there);
    slow.into_iter().find_map(|task| {
        let (slot, running) = job.lone_attempt(task)?;
        let suits = may_back_up(job, task, &running.record, &ask.me.id)
            && !ask.busy.contains(&(id.clone(), task));
        suits.then_some((task, slot))
    })
}

/// Whether a worker may run a backup attempt: another worker that has not failed the task and is not slow.
pub(super) fn may_back_up(
    job: &JobView,
    task: TaskId,
    running: &ClaimRecord,
    worker: &WorkerId,
) -> bool {
    running.worker != *worker
        && !has_failed_at(job, task, worker)
        && !is_slow_worker(job, task.kind, worker)
}

/// Whether a worker is among the slowest quarter of those that have finished tasks of this kind.
fn is_slow_worker(job: &JobView, kind: TaskKind, worker: &WorkerId) -> bool {
    let mut spent: BTreeMap<&WorkerId, (u64, u64)> = BTreeMap::new();
    for (_, task) in job.tasks_of(kind) {
        let Some(done) = &task.record.done else { continue };
        let (millis, work) = spent.entry(&done.worker).or_default();
        *millis += done.span.millis();
        *work += done.work;
    }
    let Some(&(millis, work)) = spent.get(worker) else { return false };
    let faster = |(other_millis, other_work): &&(u64, u64)| {
        // Compared as fractions: less time for the same work.
        u128::from(*other_millis) * u128::from(work) < u128::from(millis) * u128::from(*other_work)
    };
    let ahead = spent.values().filter(faster).count();
    ahead >= 1 && ahead >= spent.len() - spent.len() / 4
}

/// Where the map outputs of a job are.
struct OutputLocality<'v> {
    /// Of each output whether it is on this worker's machine.
    outputs: Vec<(bool, &'v TaskOutput)>,
}

impl<'v> OutputLocality<'v> {
    /// `None` if all outputs are on one machine, or the worker does not know where it is.
    fn of(view: &'v View, job: &'v JobView, host: &str) -> Option<OutputLocality<'v>> {
        if host.is_empty() {
            return None;
        }
        let mut hosts = BTreeSet::new();
        let mut outputs = Vec::new();
        for (worker, maps) in job.outputs() {
            let its_host = view.workers.get(worker)?.record.host.as_str();
            hosts.insert(its_host);
            let done = maps.iter().filter_map(|map| job.tasks.get(map)?.record.done.as_ref());
            outputs.extend(done.map(|done| (its_host == host, &done.output)));
        }
        (hosts.len() > 1).then_some(OutputLocality { outputs })
    }

    /// Whether enough of a partition's input is on this machine to outweigh another worker's prefetching.
    fn has_most_of(&self, partition: u32) -> bool {
        let (mut mine, mut all) = (0, 0);
        for (is_mine, output) in &self.outputs {
            let bytes = output.section_bytes(partition);
            all += bytes;
            mine += if *is_mine { bytes } else { 0 };
        }
        mine > all / 4 * 3
    }
}

fn claim(
    id: &JobId,
    job: &Versioned<JobRecord>,
    job_view: &JobView,
    task: TaskId,
    slot: AttemptSlot,
    ask: ClaimRequest<'_>,
) -> Option<Claim> {
    let found = job_view.tasks.get(&task)?;
    let mut record =
        TaskRecord { attempts: found.record.attempts + 1, slow: None, ..found.record.clone() };
    if job_view.is_claimed(task) {
        record.backups.push(found.record.attempts);
    }
    let claim = ClaimRecord {
        worker: ask.me.id.clone(),
        attempt: found.record.attempts,
        activity: 0,
        bytes_read: 0,
        started_ms: ask.unix_ms,
        work_done: 0,
        work_total: 0,
        status: String::new(),
    };
    let (task_key, claim_key) = (id.key(JobKey::Task(task)), id.key(slot.key(task)));
    // The other slot needs no guard, because claiming it also writes the task's record.
    let change = Change::new()
        .if_unchanged(id.key(JobKey::Record), job.modified)
        .if_unchanged(task_key.clone(), found.modified)
        .if_created_at(claim_key.clone(), Revision(0))
        .put(task_key, stored(&record))
        .put_leased(claim_key, stored(&claim), ask.me.lease);
    Some(Claim { job: id.clone(), task, slot, record, started_ms: ask.unix_ms, change })
}

fn stored<T: serde::Serialize>(record: &T) -> Vec<u8> {
    encode(record).expect("these records hold text and numbers only")
}
