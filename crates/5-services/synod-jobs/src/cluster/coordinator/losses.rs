//! Reschedules tasks whose output is lost or unreadable or whose attempt has stalled, and gives up tasks
//! that the job may omit.

use super::{Coordinator, Step, put_task};
use crate::cluster::change::Change;
use crate::cluster::names::{JobId, JobKey, TaskId, WorkerId};
use crate::cluster::records::{AttemptFailure, JobRecord, Span, TaskDone, TaskRecord};
use crate::cluster::view::{JobView, Versioned, View};
use std::time::Duration;

impl Coordinator {
    /// Makes tasks pending again if their output is lost or their attempt has stalled.
    pub(super) fn reschedule(
        &self,
        view: &View,
        id: &JobId,
        job: &JobView,
        now: Duration,
    ) -> Option<Change> {
        let mut change = self.guarded();
        let mut any = false;
        for (task, report) in &job.unreadable {
            change = change.delete(id.key(JobKey::Unreadable(*task)));
            any = true;
            let Some(found) = job.tasks.get(task) else { continue };
            let done = found.record.done.as_ref();
            if done.is_some_and(|done| done.attempt == report.record.attempt) {
                let at = done.map(|done| &done.worker);
                change = lost(change, id, *task, found, at);
            }
            if change.is_full() {
                return Some(change);
            }
        }
        let gone = job.outputs().iter().filter(|(worker, _)| !view.workers.contains_key(worker));
        let maps = gone.flat_map(|(_, maps)| maps).filter(|map| !job.unreadable.contains_key(map));
        for task in maps {
            let Some(found) = job.tasks.get(task) else { continue };
            change = lost(change, id, *task, found, None);
            any = true;
            if change.is_full() {
                return Some(change);
            }
        }
        let limit = self.limits.stall;
        // At most one attempt per task at a time, because each change writes the task's record.
        let mut before = None;
        for (task, slot, claim) in self.speculator.stalled(id, job, now, limit) {
            if before.replace(task) == Some(task) {
                continue;
            }
            let Some(found) = job.tasks.get(&task) else { continue };
            let failure = AttemptFailure {
                attempt: claim.record.attempt,
                worker: claim.record.worker.clone(),
                node: view.node_of(&claim.record.worker),
                span: Span { started_ms: claim.record.started_ms, ended_ms: self.unix_ms },
                message: format!("no progress for {} s", limit.as_secs()),
                bad_record: None,
                permanent: false,
                whole_job: false,
                others: Vec::new(),
            };
            let key = id.key(slot.key(task));
            change = change.if_created_at(key.clone(), claim.created).delete(key);
            change = put_task(change, id, task, found, &found.record.failed(failure, false));
            any = true;
            if change.is_full() {
                return Some(change);
            }
        }
        any.then_some(change)
    }

    /// Gives up a task that is not running. A concurrent claim writes the task's record and so fails the
    /// guard.
    ///
    /// If a map was completed earlier, a worker with a stale view may still claim a reduce that reads its
    /// output. Every claim is guarded by the job's record, so that record is rewritten first: earlier
    /// claims are then in the view, and later ones come from workers that know the map is lost.
    pub(super) fn give_up(
        &self,
        id: &JobId,
        (view, job): (&JobView, &Versioned<JobRecord>),
        task: TaskId,
        why: String,
    ) -> Option<Step> {
        let found = view.tasks.get(&task)?;
        if found.record.losses > 0 && job.modified < found.modified {
            return Some(Step::Change(self.transition(id, job, job.record.state.clone())));
        }
        // Discard the earlier result, including its counters and side files.
        let record =
            TaskRecord { given_up: Some(why), lost: None, slow: None, ..found.record.clone() };
        Some(Step::Change(put_task(self.guarded(), id, task, found, &record)))
    }
}

/// Makes the task pending again. `at` is a live worker whose output cannot be read.
fn lost(
    change: Change,
    id: &JobId,
    task: TaskId,
    found: &Versioned<TaskRecord>,
    at: Option<&WorkerId>,
) -> Change {
    let mut record = found.record.clone();
    record.lost = record.done.take().map(TaskDone::without_sections);
    record.losses += 1;
    if let Some(worker) = at.filter(|worker| !record.lost_at.contains(worker)) {
        record.lost_at.push(worker.clone());
    }
    put_task(change, id, task, found, &record)
}
