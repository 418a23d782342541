//! Determines from a job's records whether it must fail, and words the reason.

use crate::cluster::failures::sentence;
use crate::cluster::names::{JobId, TaskId, TaskKind};
use crate::cluster::records::{JobRecord, JobState, TaskRecord, WorkerRecord};
use crate::cluster::view::{JobView, Versioned, View};
use crate::given_up::is_within_failure_limit;
use crate::output_store::are_nested;
use crate::task::MAX_ATTEMPTS;

/// How many attempts may start per allowed failure, plus one per lost output. This bounds a task that
/// crashes its worker, which records no failure.
const STARTS_PER_ATTEMPT: u32 = 3;
/// Outputs of one map task that may be lost.
const MAX_LOSSES: u32 = 8;

/// What has to be done about a job whose tasks fail.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Diagnosis {
    /// The job fails with this message.
    FailJob(String),
    /// The job gives up this task, which failed with this message.
    GiveUpTask(TaskId, String),
}

/// Examines the task records; `None` if no action is needed.
pub(super) fn diagnose(view: &JobView, job: &JobRecord) -> Option<Diagnosis> {
    let limit = job.spec.skip_bad_records;
    let mut skipped = 0;
    for (id, task) in view.retried().filter(|(_, task)| task.record.given_up.is_none()) {
        let task = &task.record;
        if let Some(failure) = task.fatal_failure(job.attempts_of(id.kind)) {
            let why = sentence(id, failure);
            if failure.whole_job {
                return Some(Diagnosis::FailJob(why));
            }
            if let Some(diagnose) = without(view, job, (id, task), why) {
                return Some(diagnose);
            }
        }
        skipped += task.skips.len() as u64;
        if skipped > limit {
            let last = task.skips.last().map_or("", |bad| &bad.error);
            let why = format!("more than {limit} bad records: the last one was {last} (task {id})");
            return Some(Diagnosis::FailJob(why));
        }
        let is_lost = task.done.is_none()
            && task.attempts >= max_starts(job.attempts_of(id.kind)) + explained(task)
            && !view.is_claimed(id);
        let why = if task.losses > MAX_LOSSES {
            format!("the output of task {id} was lost {} times", task.losses)
        } else if is_lost {
            let begun = task.attempts;
            format!("task {id} was started {begun} times and its worker was lost each time")
        } else {
            continue;
        };
        if let Some(diagnose) = without(view, job, (id, task), why) {
            return Some(diagnose);
        }
    }
    None
}

/// Handles a permanently failed task. The job continues if it is within its failure limit and its output
/// will be as if the task had never run. An attempt that is still running or has won may yet save the task.
fn without(
    view: &JobView,
    job: &JobRecord,
    (id, task): (TaskId, &TaskRecord),
    why: String,
) -> Option<Diagnosis> {
    let percent = job.spec.failed_percent(id.kind);
    if percent == 0 {
        return Some(Diagnosis::FailJob(why));
    }
    if task.done.is_some() || view.is_claimed(id) {
        return None;
    }
    let total = match id.kind {
        TaskKind::Map => job.totals.maps,
        TaskKind::Reduce => job.totals.reduces,
    };
    let failed = view.given_up(id.kind) + 1;
    if !is_within_failure_limit(percent, failed.into(), total.into()) {
        let kind = id.kind.name();
        return Some(Diagnosis::FailJob(format!(
            "{failed} of {total} {kind} tasks have failed, which exceeds the limit of {percent} \
             percent; the last failure: {why}"
        )));
    }
    if task.losses > 0 && id.kind == TaskKind::Map && may_have_read(view) {
        return Some(Diagnosis::FailJob(format!(
            "{why}; its earlier output may already have been read, so continuing without it would \
             leave its records in some part files but not in others"
        )));
    }
    Some(Diagnosis::GiveUpTask(id, why))
}

/// Whether a reduce may have read the output of earlier map attempts.
fn may_have_read(view: &JobView) -> bool {
    let mut running = view.attempts();
    view.done(TaskKind::Reduce) > 0 || running.any(|(task, ..)| task.kind == TaskKind::Reduce)
}

/// The number of attempts with a recorded outcome other than failure.
fn explained(task: &TaskRecord) -> u32 {
    task.losses + task.given_back + task.backups.len() as u32 + task.forgiven
}

fn max_starts(attempts: u32) -> u32 {
    attempts.max(MAX_ATTEMPTS).saturating_mul(STARTS_PER_ATTEMPT)
}

/// The error message for a job that has no eligible worker.
pub(super) fn no_worker(view: &View, job: &JobRecord) -> String {
    if view.workers.is_empty() {
        return "no workers are available: start nodes that accept jobs".to_owned();
    }
    let build = &job.build;
    let each = view.workers.values().map(|worker| {
        let WorkerRecord { node, build: its, draining, .. } = &worker.record;
        if *its != *build {
            format!("{node} runs a different build ({its}, expected {build})")
        } else if *draining {
            format!("{node} is draining")
        } else {
            format!("{node} does not run commands (start it with --job-commands true to allow it)")
        }
    });
    format!("no worker can run the job: {}", each.collect::<Vec<_>>().join(", "))
}

/// The state of the jobs that a job depends on.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Dependencies {
    /// All of them are done.
    Done,
    Pending,
    /// One will never be done.
    Never(String),
}

/// How far the jobs are that must be done before this one.
pub(super) fn dependencies(view: &View, job: &JobRecord) -> Dependencies {
    let mut all = Dependencies::Done;
    for first in &job.spec.after {
        let record = view.jobs.get(first).and_then(|job| job.job.as_ref());
        let why = match record.map(|job| &job.record.state) {
            Some(JobState::Done(_)) => continue,
            Some(JobState::Failed(why)) => format!("failed: {why}"),
            Some(JobState::Cancelled) => "was cancelled".to_owned(),
            Some(_) => {
                all = Dependencies::Pending;
                continue;
            }
            None => "was not found: it was never submitted, or its record was removed".to_owned(),
        };
        return Dependencies::Never(format!("job {first}, which this job depends on, {why}"));
    }
    all
}

/// The error message if another job writes to the same, an enclosing or a nested output. If both jobs are
/// already preparing, the one submitted first continues.
pub(super) fn output_in_use(view: &View, id: &JobId, job: &Versioned<JobRecord>) -> Option<String> {
    let ours = &job.record.spec.output;
    let preparing = job.record.state == JobState::Preparing;
    let (other, theirs) = view.active().find_map(|(other, _, record)| {
        let is_ahead = match record.record.state {
            JobState::Submitted | JobState::Waiting => false,
            JobState::Preparing => !preparing || other < id,
            _ => true,
        };
        let theirs = &record.record.spec.output;
        (other != id && is_ahead && are_nested(ours, theirs)).then_some((other, theirs))
    })?;
    let (ours, shown) = (ours.display(), theirs.display());
    Some(match job.record.spec.output == *theirs {
        true => format!("output {ours} is being written by job {other}"),
        false => format!(
            "output {ours} overlaps with {shown}, which job {other} is writing: choose an output \
             that is not inside it and does not contain it"
        ),
    })
}
