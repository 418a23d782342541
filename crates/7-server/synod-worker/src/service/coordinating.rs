//! The coordinator role: runs each job's next step, and records the results of file operations.

use std::time::Duration;

use synod_client::Kv;
use synod_jobs::PlannedJob;
use synod_jobs::builtin::is_planned_with_its_files;
use synod_jobs::cluster::capacity::total_slots;
use synod_jobs::cluster::{
    Change, Coordinator, JobId, JobState, Planner, Program, Step, View, Work,
};
use tokio::time::Instant;

use super::supervising::{Decision, Stop, Working};
use super::{COMMIT_TRIES, JobService};
use crate::records::Applied;
use crate::threads::{CoordinatorTask, WorkResult, remove_late_output};

/// How long a coordinator leaves a job alone whose permissions it lacks.
const DENIED_PAUSE: Duration = Duration::from_secs(5);

impl<K: Kv> JobService<K> {
    pub(super) async fn coordinate(&mut self) {
        if self.coordinator().is_none() {
            return;
        }
        let now = self.facts.failpoints.since(self.started);
        let build = self.build.clone();
        let mut is_wanted_elsewhere = false;
        let ids: Vec<JobId> = self.records.view.active().map(|(id, ..)| id.clone()).collect();
        self.coordination.denied.retain(|_, at| at.elapsed() < DENIED_PAUSE);
        for id in ids {
            let cancel = self.records.view.jobs.get(&id).is_some_and(|job| job.cancel);
            if let Some(working) = self.coordination.working.get_mut(&id) {
                if working.look(now, self.options.limits.stall, cancel) == Decision::Leave {
                    // A thread blocked in the file system cannot be killed, so the job goes on without it.
                    let result = match working.published().get() {
                        Some(manifest) => {
                            tracing::warn!(
                                "jobs: the output of job {id} is complete, but its temporary \
                                 files cannot be removed: the file system is not responding"
                            );
                            let manifest = Box::new(manifest.clone());
                            match working.work {
                                Work::Clean => WorkResult::Cleaned(Ok(Some(manifest))),
                                _ => WorkResult::Committed(Ok(manifest)),
                            }
                        }
                        None => WorkResult::Unanswered(working.work),
                    };
                    self.coordination.working.remove(&id);
                    self.after_work(&id, result).await;
                } else if working.takes_a_while(now) {
                    self.acknowledge_job(&id).await;
                }
                continue;
            }
            if self.coordination.denied.contains_key(&id) {
                continue;
            }
            let unix_ms = self.facts.failpoints.unix_ms(&self.kv.cluster_clock());
            let Some(coordinator) = self.coordinator() else { return };
            coordinator.coordinator.set_wall_clock(unix_ms);
            match coordinator.next(now, &id) {
                None => {}
                Some(Step::Change(change)) => {
                    self.change_job(&id, change).await;
                }
                Some(Step::Work(Work::Plan)) => {
                    let Some(slot) = self.coordinator() else { return };
                    match slot.planner(&id, &build, now) {
                        Planner::This => self.start_work(id, Work::Plan, now),
                        Planner::Another => is_wanted_elsewhere = true,
                        Planner::Nobody(None) => {}
                        Planner::Nobody(Some(change)) => drop(self.change_job(&id, change).await),
                    }
                }
                // Only planning takes precedence over stepping down; otherwise two programs would hand the
                // coordinator role back and forth forever.
                Some(Step::Work(_)) if is_wanted_elsewhere => {}
                Some(Step::Work(work)) => self.start_work(id, work, now),
            }
        }
        is_wanted_elsewhere |= !self.coordination.denied.is_empty();
        if is_wanted_elsewhere && self.coordination.working.is_empty() {
            self.step_down().await;
            return;
        }
        let prune = self.coordinator().and_then(|coordinator| coordinator.prune());
        if let Some(change) = prune
            && self.change(change).await == Applied::Denied
            && self.coordination.working.is_empty()
        {
            self.step_down().await;
        }
    }

    async fn change_job(&mut self, id: &JobId, change: Change) -> Applied {
        let applied = self.change(change).await;
        if applied == Applied::Denied {
            self.coordination.denied.insert(id.clone(), Instant::now());
        }
        applied
    }

    /// Acknowledges a job whose output check is slow, so that its client does not withdraw it as unaccepted.
    async fn acknowledge_job(&mut self, id: &JobId) {
        let job = self.records.view.jobs.get(id).and_then(|job| job.job.clone());
        let Some(job) = job.filter(|job| job.record.state == JobState::Submitted) else { return };
        let Some(coordinator) = self.coordinator() else { return };
        let change = coordinator.coordinator.acknowledge(id, &job);
        self.change(change).await;
    }

    fn start_work(&mut self, id: JobId, work: Work, now: Duration) {
        let planned = self.records.view.jobs.get(&id).and_then(|job| job.job.as_ref());
        let planned = planned.map(|job| &job.record.spec).filter(|_| work == Work::Plan);
        let planned = planned.filter(|spec| is_planned_with_its_files(spec)).cloned();
        let file_cache = planned.and_then(|spec| self.file_cache(&id, &spec));
        let Some(job) = self.records.view.jobs.get(&id) else { return };
        let mut working = Working::new(work, self.coordination.works_begun, now);
        // If the job is already cancelled, a commit only checks whether an earlier commit succeeded.
        working.look(now, self.options.limits.stall, job.cancel);
        let task = CoordinatorTask {
            work,
            id: id.clone(),
            number: self.coordination.works_begun,
            slots: total_slots(self.records.view.workers.values().map(|worker| &worker.record)),
            jobs: self.options.known.clone(),
            stores: self.stores(job.job.as_ref().map_or(&[], |job| &job.record.spec.inputs)),
            file_cache,
            progress: working.progress(),
            published: working.published(),
            failpoints: self.facts.failpoints.clone(),
        };
        match task.start(job, self.tasks.sender.clone()) {
            Ok(()) => {
                self.coordination.works_begun += 1;
                self.coordination.working.insert(id, working);
            }
            Err(error) => tracing::warn!("jobs: cannot start a thread: {error}"),
        }
    }

    /// Handles the result of a work thread. The result of abandoned work does not advance the job.
    pub(super) async fn on_work(&mut self, id: &JobId, number: u64, result: WorkResult) {
        let known = self.coordination.working.get(id).filter(|working| working.number == number);
        let Some(stop) = known.map(Working::stopped) else {
            self.remember_output(id, &result);
            return;
        };
        let work = self.coordination.working.remove(id).map(|working| working.work);
        let result = match (stop, work) {
            _ if result.is_success() => result,
            // The next coordinator repeats the work.
            (Some(Stop::Deposed), _) => return,
            // Planning has stopped, so the cancel request can now end the job.
            (Some(Stop::Wish), Some(Work::Plan)) => return,
            (Some(Stop::Stalled), Some(work)) => {
                let limit = self.options.limits.stall.as_secs();
                let what = match work {
                    Work::Check => "checking the output",
                    Work::Plan => "planning",
                    Work::Commit => "publishing the output",
                    Work::Clean => "removing the output",
                };
                WorkResult::failed(work, &format!("{what} made no progress for {limit} s"))
            }
            _ => result,
        };
        self.after_work(id, result).await;
    }

    /// Tells all work to end, because another coordinator may do it now.
    pub(super) fn stop_work(&mut self) {
        self.coordination.working.values_mut().for_each(|working| working.stop(Stop::Deposed));
    }

    /// The coordinator and its view, if this node is elected.
    fn coordinator(&mut self) -> Option<CoordinatorState<'_>> {
        let coordinator = self.member.as_mut()?.coordinator.as_mut()?;
        Some(CoordinatorState { coordinator, view: &self.records.view })
    }

    /// Writes the result of finished work to the records.
    pub(super) async fn after_work(&mut self, id: &JobId, result: WorkResult) {
        self.remember_output(id, &result);
        let changes = self.changes_after(id, result);
        let is_moot = changes.is_empty();
        for change in changes {
            match self.change_job(id, change).await {
                Applied::Yes(_) => {}
                // It is done again, by this coordinator or the next.
                Applied::No | Applied::Denied | Applied::Unknown => return,
                Applied::TooLarge => {
                    if let Some(CoordinatorState { coordinator, .. }) = self.coordinator() {
                        coordinator.on_change_too_large();
                    }
                    return;
                }
            }
        }
        if !is_moot {
            self.coordination.made.remove(id);
        }
    }

    /// Remembers an output until the records know of it.
    fn remember_output(&mut self, id: &JobId, result: &WorkResult) {
        let WorkResult::Planned(Ok(planned)) = result else { return };
        self.coordination.made.insert(id.clone(), planned.spec.clone());
    }

    /// Removes outputs that planning created here for jobs that another coordinator ended while this one was
    /// stalled.
    pub(super) fn remove_late_outputs(&mut self) {
        let stores = self.stores(&[]);
        let view = &self.records.view;
        self.coordination.made.retain(|id, spec| {
            let job = view.jobs.get(id).and_then(|job| job.job.as_ref());
            match job.map(|job| &job.record.state) {
                Some(JobState::Done(_)) => false,
                // Forgotten jobs have ended, too.
                Some(JobState::Failed(_) | JobState::Cancelled) | None => {
                    remove_late_output(spec.clone(), id.clone(), stores.clone());
                    false
                }
                Some(_) => true,
            }
        });
    }

    fn changes_after(&mut self, id: &JobId, result: WorkResult) -> Vec<Change> {
        let build = self.build.clone();
        let failed = self.coordination.failed_commits.get(id).copied().unwrap_or(0) + 1;
        let unix_ms = self.facts.failpoints.unix_ms(&self.kv.cluster_clock());
        let Some(CoordinatorState { coordinator, view }) = self.coordinator() else {
            return Vec::new();
        };
        let Some(job_view) = view.jobs.get(id) else { return Vec::new() };
        let Some(job) = &job_view.job else { return Vec::new() };
        coordinator.set_wall_clock(unix_ms);
        if !result.fits(&job.record.state) {
            // It comes too late: the job has been moved on without it.
            return Vec::new();
        }
        let change = match result {
            WorkResult::Checked(result) => coordinator.checked(id, job, result.err()),
            WorkResult::Planned(Ok(planned)) => {
                let PlannedJob { plan, runs_commands, attempts } = planned.job;
                let program = Program { build: &build, runs_commands, attempts };
                match coordinator.store_plan(id, job, &plan, program) {
                    Ok(changes) => return changes,
                    Err(error) => coordinator.planning_failed(id, job, error.to_string()),
                }
            }
            WorkResult::Planned(Err(why)) => coordinator.planning_failed(id, job, why),
            WorkResult::Committed(Ok(manifest)) => coordinator.committed(id, view, job, *manifest),
            WorkResult::Committed(Err(why)) if failed < COMMIT_TRIES => {
                tracing::warn!("jobs: publishing the output of job {id} failed: {why}");
                self.coordination.failed_commits.insert(id.clone(), failed);
                return Vec::new();
            }
            WorkResult::Committed(Err(why)) => coordinator.commit_failed(id, job, why),
            WorkResult::CommitCancelled => coordinator.commit_cancelled(id, job),
            WorkResult::Cleaned(Ok(Some(manifest))) => {
                tracing::warn!(
                    "jobs: job {id} was being aborted, but its output was already complete"
                );
                coordinator.committed(id, view, job, *manifest)
            }
            WorkResult::Cleaned(result) => coordinator.cleaned(id, view, job, result.err()),
            // The cancel request ends the job.
            WorkResult::Unanswered(Work::Plan) if job_view.cancel => return Vec::new(),
            WorkResult::Unanswered(work) => {
                let why = "the file system is not responding on the coordinator's node".to_owned();
                match work {
                    Work::Check => coordinator.checked(id, job, Some(why)),
                    Work::Plan => coordinator.planning_failed(id, job, why),
                    Work::Commit => coordinator.commit_hung(id, view, job),
                    Work::Clean => coordinator.cleaned(id, view, job, Some(why)),
                }
            }
        };
        vec![change]
    }
}

/// The coordinator with its view.
struct CoordinatorState<'a> {
    coordinator: &'a mut Coordinator,
    view: &'a View,
}

impl CoordinatorState<'_> {
    fn next(self, now: Duration, id: &JobId) -> Option<Step> {
        self.coordinator.next(self.view, id, now)
    }

    fn planner(self, id: &JobId, build: &str, now: Duration) -> Planner {
        self.coordinator.planner(self.view, id, build, now)
    }

    fn prune(self) -> Option<Change> {
        self.coordinator.prune(self.view)
    }
}
