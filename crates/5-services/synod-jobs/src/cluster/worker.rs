//! The transactions with which a worker reports the progress and the outcome of an attempt.
//!
//! The outcome is guarded by the claim's create revision, so each attempt ends once, and by the task's
//! record as the worker last saw it. The first attempt to commit deletes both claims of the task, so there
//! is one winner. The other attempt finds its claim gone, stops and removes its output. Claiming is in
//! `claim.rs`.

use crate::cluster::attempt_slot::AttemptSlot;
use crate::cluster::bounds::{MAX_TASK_BYTES, bytes_of};
use crate::cluster::change::Change;
use crate::cluster::names::{JobId, JobKey, TaskId, WorkerId};
use crate::cluster::records::{
    AttemptFailure, ClaimRecord, Span, TaskDone, TaskOutput, TaskRecord, UnreadableRecord, encode,
};
use crate::cluster::view::{JobView, Versioned, View};
use std::collections::BTreeSet;
use synod_base::{LeaseId, Revision};

#[doc(hidden)]
pub use crate::deprecated::cluster_worker::*;

/// A registered worker.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WorkerIdentity {
    pub id: WorkerId,
    pub lease: LeaseId,
    /// Name of its node.
    pub node: String,
}

/// A task that this worker has claimed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClaimedTask {
    pub job: JobId,
    pub task: TaskId,
    pub slot: AttemptSlot,
    /// The task as claimed.
    pub record: TaskRecord,
    /// Create revision of the claim.
    pub revision: Revision,
    /// When it was claimed by the worker's clock, milliseconds since 1970.
    pub started_ms: u64,
}

impl ClaimedTask {
    /// The attempt's number.
    pub fn attempt(&self) -> u32 {
        self.record.attempts - 1
    }

    fn claim_key(&self) -> String {
        self.job.key(self.slot.key(self.task))
    }

    fn task_key(&self) -> String {
        self.job.key(JobKey::Task(self.task))
    }
}

/// The result of a successful attempt.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AttemptOutput {
    pub output: TaskOutput,
    /// When it ended by the worker's clock, milliseconds since 1970.
    pub ended_ms: u64,
    /// See [`TaskDone::work`].
    pub work: u64,
}

/// The progress that a running attempt reports in its claim.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AttemptProgress {
    /// Increases whenever the attempt makes progress.
    pub activity: u64,
    /// Bytes of input read.
    pub bytes_read: u64,
    /// See [`ClaimRecord::work_done`].
    pub work_done: u64,
    /// See [`ClaimRecord::work_total`].
    pub work_total: u64,
    /// See [`ClaimRecord::status`].
    pub status: String,
}

/// Commits the attempt, unless another has won. `now` is the task in the worker's view. A result that does
/// not fit in the task's record becomes a permanent failure.
pub fn done(
    held: &ClaimedTask,
    me: &WorkerIdentity,
    now: &Versioned<TaskRecord>,
    made: AttemptOutput,
) -> Change {
    let AttemptOutput { output, ended_ms, work } = made;
    let span = Span { started_ms: held.started_ms, ended_ms };
    let (worker, node) = (me.id.clone(), me.node.clone());
    let done = TaskDone { attempt: held.attempt(), worker, node, span, output, work };
    let record = TaskRecord { done: Some(done), lost: None, slow: None, ..now.record.clone() };
    let bytes = bytes_of(&record);
    if bytes > MAX_TASK_BYTES {
        return failed(held, now, result_too_large(held, me, &record, bytes), false);
    }
    let beside = match held.slot {
        AttemptSlot::First => AttemptSlot::Second,
        AttemptSlot::Second => AttemptSlot::First,
    };
    ended(held)
        .if_unchanged(held.task_key(), now.modified)
        .delete(held.job.key(beside.key(held.task)))
        .put(held.task_key(), stored(&record))
}

fn result_too_large(
    held: &ClaimedTask,
    me: &WorkerIdentity,
    record: &TaskRecord,
    bytes: usize,
) -> AttemptFailure {
    let output = record.done.as_ref().map(|done| &done.output);
    let names = output.map_or(0, |output| output.counters().user.len());
    let files = output.map_or(0, |output| output.side_files().len());
    AttemptFailure {
        attempt: held.attempt(),
        worker: me.id.clone(),
        node: me.node.clone(),
        span: record.done.as_ref().map(|done| done.span).unwrap_or_default(),
        message: format!(
            "the task result of {bytes} bytes exceeds the limit of {MAX_TASK_BYTES} bytes: it has \
             {files} side files and {names} counters; use fewer of them, or shorter names"
        ),
        bad_record: None,
        permanent: true,
        // A program that reports this much will do so in every task.
        whole_job: true,
        others: Vec::new(),
    }
}

/// The attempt failed. `now` is the task as the worker sees it.
pub fn failed(
    held: &ClaimedTask,
    now: &Versioned<TaskRecord>,
    failure: AttemptFailure,
    skips_allowed: bool,
) -> Change {
    let record = now.record.failed(failure, skips_allowed);
    ended(held).if_unchanged(held.task_key(), now.modified).put(held.task_key(), stored(&record))
}

/// The attempt could not read the output of a map task: no failure of its own. `now` is the task as the
/// worker sees it.
pub fn unreadable(
    held: &ClaimedTask,
    now: &Versioned<TaskRecord>,
    map: TaskId,
    report: &UnreadableRecord,
) -> Change {
    given_back(held, now).put(held.job.key(JobKey::Unreadable(map)), stored(report))
}

/// The attempt ends without a result: the task waits for another one. `now` is the task as the worker sees
/// it.
pub fn given_back(held: &ClaimedTask, now: &Versioned<TaskRecord>) -> Change {
    let times = now.record.given_back.saturating_add(1);
    let record = TaskRecord { given_back: times, ..now.record.clone() };
    ended(held).if_unchanged(held.task_key(), now.modified).put(held.task_key(), stored(&record))
}

/// The heartbeat: writes the attempt's progress to its claim.
pub fn refreshed(held: &ClaimedTask, me: &WorkerIdentity, pace: AttemptProgress) -> Change {
    let claim = ClaimRecord {
        worker: me.id.clone(),
        attempt: held.attempt(),
        activity: pace.activity,
        bytes_read: pace.bytes_read,
        started_ms: held.started_ms,
        work_done: pace.work_done,
        work_total: pace.work_total,
        status: pace.status,
    };
    let key = held.claim_key();
    let change = Change::new().if_created_at(key.clone(), held.revision);
    change.put_leased(key, stored(&claim), me.lease)
}

/// Whether the claim still exists.
pub fn holds_claim(job: Option<&JobView>, held: &ClaimedTask) -> bool {
    let claim = job.and_then(|job| held.slot.claims(job).get(&held.task));
    claim.is_some_and(|claim| claim.created == held.revision)
}

/// Deletes a claim of this worker that it is not running, left by a transaction with an unknown outcome.
pub fn stray_claim(
    view: &View,
    me: &WorkerIdentity,
    known: &BTreeSet<(JobId, TaskId)>,
) -> Option<Change> {
    for (id, job) in &view.jobs {
        for (task, slot, claim) in job.attempts() {
            if claim.record.worker == me.id && !known.contains(&(id.clone(), task)) {
                let key = id.key(slot.key(task));
                return Some(Change::new().if_created_at(key.clone(), claim.created).delete(key));
            }
        }
    }
    None
}

/// The common part of every outcome: requires that the claim exists, and deletes it.
fn ended(held: &ClaimedTask) -> Change {
    let claim = held.claim_key();
    Change::new().if_created_at(claim.clone(), held.revision).delete(claim)
}

fn stored<T: serde::Serialize>(record: &T) -> Vec<u8> {
    encode(record).expect("these records hold text and numbers only")
}
