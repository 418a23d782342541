//! The coordinator (the MapReduce paper's master): decides the next transaction or file operation of a job.
//!
//! Any node may be elected. All state is in the records, so a new coordinator continues where the previous
//! one stopped. Every change is guarded by the coordinator's election key, which fences it off once that
//! key is deleted or recreated. The key's create revision is the epoch.
//!
//! The coordinator does not assign tasks: workers claim them (`claim.rs`). It advances the job's state,
//! stores the plan (`planning.rs`), reschedules lost work and gives up optional tasks (`losses.rs`), marks
//! stragglers (`speculation.rs`), and fails jobs that cannot succeed. Every state has a timeout.

mod losses;
mod planning;
mod speculation;

pub use self::planning::{PlanError, Planner};
use self::speculation::Speculator;
use crate::cluster::bounds::{MAX_END_BYTES, final_records};
use crate::cluster::change::Change;
use crate::cluster::diagnosis::{
    Dependencies, Diagnosis, dependencies, diagnose, no_worker, output_in_use,
};
use crate::cluster::names::{JobId, JobKey, TaskId, TaskKind};
use crate::cluster::records::{Ended, JobRecord, JobState, TaskRecord, Totals, encode};
use crate::cluster::report::JobReport;
use crate::cluster::view::{JobView, Versioned, View};
use crate::commit::Manifest;
use crate::task::Attempts;
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use synod_base::Revision;

#[doc(hidden)]
pub use crate::deprecated::cluster_coordinator::*;

/// The coordinator's timeouts and retention limit.
#[derive(Debug, Clone, Copy)]
pub struct Limits {
    /// How long a job may have no eligible worker.
    pub no_worker: Duration,
    /// How long an attempt or a job may make no progress.
    pub stall: Duration,
    /// The minimum age of an attempt before it can be marked as a straggler.
    pub slow_after: Duration,
    /// Records of finished jobs that are kept, for each team and for the jobs without one.
    pub finished_kept: usize,
}

impl Default for Limits {
    fn default() -> Limits {
        Limits {
            no_worker: Duration::from_secs(30),
            stall: Duration::from_secs(600),
            slow_after: Duration::from_secs(10),
            finished_kept: 50,
        }
    }
}

/// The proof of leadership that guards the coordinator's transactions, like etcd's `LeaderKey`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LeaderKey {
    /// Its election key.
    pub key: Bytes,
    /// The key's create revision.
    pub epoch: Revision,
}

/// The properties of a job's code, determined during planning.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Program<'a> {
    /// The build that planned it: only workers with the same one take its tasks.
    pub build: &'a str,
    /// Its functions run programs of the user.
    pub runs_commands: bool,
    /// How often its tasks are tried.
    pub attempts: Attempts,
}

/// What to do next with a job.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    Change(Change),
    /// Work on files, on a thread.
    Work(Work),
}

/// A blocking file operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Work {
    /// Check that the output does not exist.
    Check,
    /// Freeze and split the inputs, find cut points, make the output folder.
    Plan,
    /// Publish the winners' part files. A cancelled job is completed only if its output is already visible.
    Commit,
    /// Remove the partial output of a failed or cancelled job.
    Clean,
}

/// The elected coordinator. Its only state outside the records is what it needs to detect stalls.
#[derive(Debug)]
pub struct Coordinator {
    leader_key: LeaderKey,
    limits: Limits,
    unix_ms: u64,
    /// The size limit of a job's final transaction, in bytes.
    max_end_bytes: usize,
    without_worker: BTreeMap<JobId, Duration>,
    unchanged_since: BTreeMap<JobId, (Revision, Duration)>,
    speculator: Speculator,
}

impl Coordinator {
    /// A coordinator that has just won the election.
    pub fn new(leader_key: LeaderKey, limits: Limits) -> Coordinator {
        Coordinator {
            leader_key,
            limits,
            unix_ms: 0,
            max_end_bytes: MAX_END_BYTES,
            without_worker: BTreeMap::new(),
            unchanged_since: BTreeMap::new(),
            speculator: Speculator::default(),
        }
    }

    /// Sets the wall-clock time in milliseconds since 1970. It is only written to records.
    pub fn set_wall_clock(&mut self, unix_ms: u64) {
        self.unix_ms = unix_ms;
    }

    /// Halves the size limit of final job records. Call it when the store has rejected a change as too
    /// large, which means that its request limit is below the default.
    pub fn on_change_too_large(&mut self) {
        self.max_end_bytes /= 2;
    }

    /// The next step of an active job; `None`: wait until something changes, or time passes.
    pub fn next(&mut self, view: &View, id: &JobId, now: Duration) -> Option<Step> {
        let job_view = view.jobs.get(id)?;
        let job = job_view.job.as_ref()?;
        let step = match &job.record.state {
            JobState::Submitted | JobState::Waiting if job_view.cancel => {
                self.end_now(id, view, job, JobState::Cancelled)
            }
            JobState::Submitted | JobState::Waiting => {
                return self.next_of_new(view, id, job);
            }
            JobState::Preparing if job_view.cancel => self.end(id, job, Ended::Cancelled),
            JobState::Preparing => match output_in_use(view, id, job) {
                // Both jobs passed the check before either was known to write there.
                Some(why) => self.end(id, job, Ended::Failed(why)),
                None => Step::Work(Work::Plan),
            },
            JobState::Running => return self.next_of_running(view, id, job_view, job, now),
            JobState::Committing => Step::Work(Work::Commit),
            JobState::Ending(_) => Step::Work(Work::Clean),
            JobState::Done(_) | JobState::Failed(_) | JobState::Cancelled => return None,
        };
        Some(step)
    }

    /// A job that has touched nothing yet.
    fn next_of_new(&self, view: &View, id: &JobId, job: &Versioned<JobRecord>) -> Option<Step> {
        let fail = |why| Some(self.end_now(id, view, job, JobState::Failed(why)));
        match dependencies(view, &job.record) {
            Dependencies::Never(why) => return fail(why),
            Dependencies::Pending if job.record.state == JobState::Waiting => return None,
            // Show the submitter that a coordinator has seen the job.
            Dependencies::Pending => {
                return Some(Step::Change(self.transition(id, job, JobState::Waiting)));
            }
            Dependencies::Done => {}
        }
        if let Some(why) = output_in_use(view, id, job) {
            return fail(why);
        }
        Some(Step::Work(Work::Check))
    }

    /// Moves the job to `Waiting` to show the submitter that a coordinator is working on it.
    pub fn acknowledge(&self, id: &JobId, job: &Versioned<JobRecord>) -> Change {
        self.transition(id, job, JobState::Waiting)
    }

    fn next_of_running(
        &mut self,
        view: &View,
        id: &JobId,
        job_view: &JobView,
        job: &Versioned<JobRecord>,
        now: Duration,
    ) -> Option<Step> {
        if job_view.cancel {
            return Some(self.end(id, job, Ended::Cancelled));
        }
        match diagnose(job_view, &job.record) {
            Some(Diagnosis::FailJob(why)) => return Some(self.end(id, job, Ended::Failed(why))),
            Some(Diagnosis::GiveUpTask(task, why)) => {
                return self.give_up(id, (job_view, job), task, why);
            }
            None => {}
        }
        let Totals { maps, reduces, .. } = job.record.totals;
        // The maps of a job without reduces are its output.
        let (last, count) =
            if reduces == 0 { (TaskKind::Map, maps) } else { (TaskKind::Reduce, reduces) };
        if job_view.done(last) + job_view.given_up(last) == count {
            return Some(Step::Change(self.committing(id, job)));
        }
        self.speculator.observe(id, job_view, now);
        if let Some(change) = self.reschedule(view, id, job_view, now) {
            return Some(Step::Change(change));
        }
        if let Some(change) = self.back_up(view, id, job_view, job, now) {
            return Some(Step::Change(change));
        }
        let why = self.stall_error(view, id, job_view, job, now)?;
        Some(self.end(id, job, Ended::Failed(why)))
    }

    /// Marks the worst straggler for a backup attempt, if there is one.
    fn back_up(
        &self,
        view: &View,
        id: &JobId,
        job_view: &JobView,
        job: &Versioned<JobRecord>,
        now: Duration,
    ) -> Option<Change> {
        let job = (job_view, &job.record);
        let (task, attempt) =
            self.speculator.slowest(view, id, job, now, self.limits.slow_after)?;
        let found = job_view.tasks.get(&task)?;
        let record = TaskRecord { slow: Some(attempt), ..found.record.clone() };
        Some(put_task(self.guarded(), id, task, found, &record))
    }

    /// The reason to fail a job that has made no progress for too long.
    fn stall_error(
        &mut self,
        view: &View,
        id: &JobId,
        job_view: &JobView,
        job: &Versioned<JobRecord>,
        now: Duration,
    ) -> Option<String> {
        if view.eligible(job_view).is_empty() {
            let since = *self.without_worker.entry(id.clone()).or_insert(now);
            if now.saturating_sub(since) >= self.limits.no_worker {
                return Some(no_worker(view, &job.record));
            }
        } else {
            self.without_worker.remove(id);
        }
        let still = self.unchanged_since.entry(id.clone()).or_insert((job_view.changed, now));
        if still.0 != job_view.changed {
            *still = (job_view.changed, now);
        }
        let limit = self.limits.stall * 2;
        if now.saturating_sub(still.1) >= limit / 2 && !view.has_room_within_share(id, job_view) {
            // The job is queued behind others, which has no time limit. Its timeout starts when they
            // finish.
            still.1 = now;
        }
        (now.saturating_sub(still.1) >= limit).then(|| {
            format!("the job has been idle for {} s: no worker is accepting tasks", limit.as_secs())
        })
    }

    /// After [`Work::Check`]: the job is being prepared, or failed.
    pub fn checked(&self, id: &JobId, job: &Versioned<JobRecord>, why: Option<String>) -> Change {
        match why {
            None => self.transition(id, job, JobState::Preparing),
            Some(why) => self.transition(id, job, JobState::Failed(why)),
        }
    }

    /// After [`Work::Plan`] has failed: ends the job and has its partial output removed.
    pub fn planning_failed(&self, id: &JobId, job: &Versioned<JobRecord>, why: String) -> Change {
        self.transition(id, job, JobState::Ending(Ended::Failed(why)))
    }

    /// After [`Work::Commit`]: the job is done. Its tasks are forgotten, but for its report.
    pub fn committed(
        &self,
        id: &JobId,
        view: &View,
        job: &Versioned<JobRecord>,
        manifest: Manifest,
    ) -> Change {
        self.finished(id, view, job, JobState::Done(manifest))
    }

    /// After [`Work::Commit`] was cancelled by the user before the output became visible.
    pub fn commit_cancelled(&self, id: &JobId, job: &Versioned<JobRecord>) -> Change {
        self.transition(id, job, JobState::Ending(Ended::Cancelled))
    }

    /// After [`Work::Commit`] has ignored its cancellation. It may still be running, so the output is left
    /// alone.
    pub fn commit_hung(&self, id: &JobId, view: &View, job: &Versioned<JobRecord>) -> Change {
        let output = job.record.spec.output.display();
        let why = format!(
            "publishing the output has stalled and may still be running: check {output} and remove \
             it before another job writes there"
        );
        self.finished(id, view, job, JobState::Failed(why))
    }

    /// After [`Work::Commit`] has failed repeatedly.
    pub fn commit_failed(&self, id: &JobId, job: &Versioned<JobRecord>, why: String) -> Change {
        self.transition(id, job, JobState::Ending(Ended::Failed(why)))
    }

    /// After [`Work::Clean`]: the job reaches its final state. `left` describes what could not be removed.
    pub fn cleaned(
        &self,
        id: &JobId,
        view: &View,
        job: &Versioned<JobRecord>,
        left: Option<String>,
    ) -> Change {
        let left = left.map(|left| format!("; its output could not be removed: {left}"));
        let state = match (&job.record.state, left) {
            (JobState::Ending(Ended::Failed(why)), left) => {
                JobState::Failed(format!("{why}{}", left.unwrap_or_default()))
            }
            (_, Some(left)) => JobState::Failed(format!("the job was cancelled{left}")),
            (_, None) => JobState::Cancelled,
        };
        self.finished(id, view, job, state)
    }

    /// Forgets the jobs that finished first, if their team has too many.
    pub fn prune(&mut self, view: &View) -> Option<Change> {
        let is_active = |id: &JobId| view.active().any(|(active, ..)| active == id);
        self.without_worker.retain(|id, _| is_active(id));
        self.unchanged_since.retain(|id, _| is_active(id));
        self.speculator.retain_jobs(is_active);
        // Keep a job that another one depends on, which needs its outcome.
        let wanted: BTreeSet<&JobId> =
            view.active().flat_map(|(_, _, job)| &job.record.spec.after).collect();
        let mut finished: BTreeMap<Option<&str>, BTreeSet<(Revision, &JobId)>> = BTreeMap::new();
        for (id, job_view) in view.jobs.iter().filter(|(id, _)| !wanted.contains(id)) {
            // The last write of a record is the one that ends its job.
            if let Some(job) = job_view.job.as_ref().filter(|job| job.record.state.is_final()) {
                finished.entry(view.team_of(id)).or_default().insert((job.modified, id));
            }
        }
        let kept = self.limits.finished_kept;
        let mut surplus = finished
            .values()
            .flat_map(|jobs| jobs.iter().take(jobs.len().saturating_sub(kept)))
            .peekable();
        surplus.peek()?;
        let mut change = self.guarded();
        for (_, id) in surplus {
            change = change.delete_prefix(id.prefix()).delete_prefix(id.files_prefix());
            if change.is_full() {
                break;
            }
        }
        Some(change)
    }

    fn guarded(&self) -> Change {
        Change::new().if_created_at(self.leader_key.key.clone(), self.leader_key.epoch)
    }

    fn with_epoch(&self, job: &Versioned<JobRecord>) -> JobRecord {
        JobRecord { epoch: self.leader_key.epoch.0, ..job.record.clone() }
    }

    fn transition(&self, id: &JobId, job: &Versioned<JobRecord>, state: JobState) -> Change {
        let key = id.key(JobKey::Record);
        let state = state.truncated();
        let ended_ms = if state.is_final() { self.unix_ms } else { 0 };
        let record = JobRecord { state, ended_ms, ..self.with_epoch(job) };
        self.guarded().if_unchanged(key.clone(), job.modified).put(key, stored(&record))
    }

    /// Fixes the set of winners: after this change no attempt can start or finish, not even a re-executed
    /// map.
    fn committing(&self, id: &JobId, job: &Versioned<JobRecord>) -> Change {
        let change = self.transition(id, job, JobState::Committing);
        id.claim_prefixes().into_iter().fold(change, Change::delete_prefix)
    }

    fn finished(
        &self,
        id: &JobId,
        view: &View,
        job: &Versioned<JobRecord>,
        state: JobState,
    ) -> Change {
        // Only a job without output can be retried with the same files.
        let has_spare_files = matches!(state, JobState::Done(_)) && job.record.spec.sent.is_some();
        let known = view.jobs.get(id).filter(|job| !job.tasks.is_empty());
        let report = known.map(|job| JobReport::of(job, &view.workers));
        let (state, report) =
            final_records(self.max_end_bytes, &self.with_epoch(job), state.truncated(), report);
        let mut change = self.transition(id, job, state);
        if has_spare_files {
            change = change.delete_prefix(id.files_prefix());
        }
        if let Some(report) = report {
            change = change.put(id.key(JobKey::Report), stored(&report));
        }
        id.working_prefixes().into_iter().fold(change, Change::delete_prefix)
    }

    fn end(&self, id: &JobId, job: &Versioned<JobRecord>, ended: Ended) -> Step {
        Step::Change(self.transition(id, job, JobState::Ending(ended)))
    }

    /// Ends a job that has touched nothing yet.
    fn end_now(
        &self,
        id: &JobId,
        view: &View,
        job: &Versioned<JobRecord>,
        state: JobState,
    ) -> Step {
        Step::Change(self.finished(id, view, job, state))
    }
}

fn put_task(
    change: Change,
    id: &JobId,
    task: TaskId,
    found: &Versioned<TaskRecord>,
    record: &TaskRecord,
) -> Change {
    let key = id.key(JobKey::Task(task));
    change.if_unchanged(key.clone(), found.modified).put(key, stored(record))
}

/// Encodes a record. This cannot fail, because its paths were decoded from a record.
fn stored<T: serde::Serialize>(record: &T) -> Vec<u8> {
    encode(record).expect("what was decoded from text can be encoded as text")
}
