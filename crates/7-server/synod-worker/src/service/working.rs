//! The worker role: claims tasks, runs them on threads, and reports their results.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use synod_client::Kv;
use synod_jobs::cluster::attempt::{AttemptError, WorkMeter, failure_of};
use synod_jobs::cluster::claim::{Claim, ClaimRequest};
use synod_jobs::cluster::records::Span;
use synod_jobs::cluster::shuffle::MapLocation;
use synod_jobs::cluster::worker::{self, AttemptOutput, AttemptProgress, ClaimedTask};
use synod_jobs::cluster::{Change, JobId, TaskId, TaskKind, WorkerId, WorkerRecord};
use synod_jobs::{JobError, JobSpec, Progress};
use tokio::runtime::Handle;
use tokio::time::Instant;

use super::JobService;
use crate::file_cache::FileCache;
use crate::folders::{discard_output, folder_of};
use crate::memory::within;
use crate::records::Applied;
use crate::threads::{AttemptTask, EndedAttempt, Place, StoredPlan, map_locations};

/// An attempt whose thread has not ended.
pub(super) struct Running {
    held: ClaimedTask,
    pub(super) progress: Arc<Progress>,
    work: Arc<WorkMeter>,
    reported: (u64, Instant),
}

impl Running {
    /// How far the attempt is; `activity` changes when it moves.
    fn pace(&self) -> AttemptProgress {
        let now = self.progress.snapshot();
        let sum = now.bytes_read + now.bytes_spilled + now.bytes_written;
        let (work_done, work_total) = match self.held.task.kind {
            TaskKind::Map => (now.bytes_read, self.work.total()),
            TaskKind::Reduce => (self.work.done(), self.work.total()),
        };
        let activity = sum + self.work.activity() + self.progress.activity();
        let status = self.progress.status().map(|status| status.to_string()).unwrap_or_default();
        AttemptProgress { activity, bytes_read: now.bytes_read, work_done, work_total, status }
    }
}

impl<K: Kv> JobService<K> {
    /// Reports finished attempts. Those whose report is not confirmed stay queued.
    pub(super) async fn report_ended(&mut self) {
        for _ in 0..self.tasks.ended.len() {
            let Some(ended) = self.tasks.ended.pop_front() else { return };
            let held = &ended.held;
            if self.records.view.revision() < held.revision {
                // The view has not reached the claim's revision yet.
                self.tasks.ended.push_back(ended);
                continue;
            }
            if !worker::holds_claim(self.records.view.jobs.get(&held.job), held) {
                if !self.has_won(held) {
                    self.discard(held);
                }
                continue;
            }
            let Some(change) = self.end_of(&ended) else {
                // Its lease is lost, and the claim with it.
                self.discard(held);
                continue;
            };
            match self.change(change).await {
                Applied::Yes(_) => {}
                // The view will say what happened.
                Applied::No | Applied::Denied | Applied::Unknown => {
                    self.tasks.ended.push_back(ended)
                }
                Applied::TooLarge => self.tasks.ended.push_back(ended.unreportable()),
            }
        }
    }

    fn end_of(&self, ended: &EndedAttempt) -> Option<Change> {
        let EndedAttempt { held, result, ended_ms, work } = ended;
        let me = &self.member.as_ref()?.identity;
        let now = self.records.view.jobs.get(&held.job)?.tasks.get(&held.task)?;
        let spec = self.tasks.folders.get(&held.job);
        Some(match result {
            Ok(output) => {
                let (output, ended_ms, work) = (output.clone(), *ended_ms, *work);
                worker::done(held, me, now, AttemptOutput { output, ended_ms, work })
            }
            Err(AttemptError::Failed(JobError::Cancelled)) => worker::given_back(held, now),
            Err(AttemptError::AheadUnreadable(map)) => {
                let job = &held.job;
                tracing::warn!(
                    "jobs: the prefetched output of task {map} of job {job} is unreadable"
                );
                worker::given_back(held, now)
            }
            Err(AttemptError::Failed(error)) => {
                let ClaimedTask { job, task, .. } = held;
                tracing::warn!("jobs: task {task} of job {job} failed: {error}");
                let skips_allowed = spec.is_some_and(|spec| spec.skip_bad_records > 0);
                let span = Span { started_ms: held.started_ms, ended_ms: *ended_ms };
                let failure = failure_of(error, held, me, span, skips_allowed);
                worker::failed(held, now, failure, skips_allowed)
            }
            Err(AttemptError::Unreadable(map, report)) => {
                let (job, why) = (&held.job, &report.message);
                tracing::warn!("jobs: the output of task {map} of job {job} is unreadable: {why}");
                worker::unreadable(held, now, *map, report)
            }
        })
    }

    /// Whether the records say that this attempt is the task's winner.
    fn has_won(&self, held: &ClaimedTask) -> bool {
        let task = self.records.view.jobs.get(&held.job).and_then(|job| job.tasks.get(&held.task));
        task.and_then(|task| task.record.winner())
            .is_some_and(|done| done.worker == self.id && done.attempt == held.attempt())
    }

    /// Removes an attempt's unneeded output. No other attempt writes under its number.
    fn discard(&self, held: &ClaimedTask) {
        let Some(spec) = self.tasks.folders.get(&held.job) else { return };
        let folder = folder_of(&self.facts.folder, &held.job);
        let output = spec.working_folder(&held.job);
        discard_output(held, folder, output);
    }

    /// Cancels attempts that lost their claim, and reports the progress of the others.
    pub(super) async fn supervise_running(&mut self) {
        let Some(identity) = self.member.as_ref().map(|member| member.identity.clone()) else {
            return;
        };
        let mut known: BTreeSet<(JobId, TaskId)> = self.tasks.running.keys().cloned().collect();
        known
            .extend(self.tasks.ended.iter().map(|ended| (ended.held.job.clone(), ended.held.task)));
        if let Some(change) = worker::stray_claim(&self.records.view, &identity, &known) {
            self.change(change).await;
        }
        let mut changes = Vec::new();
        let seen = self.records.view.revision();
        for running in self.tasks.running.values_mut() {
            let job = self.records.view.jobs.get(&running.held.job);
            // A claim that is newer than the view is not lost.
            let is_gone = seen >= running.held.revision && !worker::holds_claim(job, &running.held);
            if is_gone || job.is_some_and(|job| job.cancel) {
                running.progress.cancel();
                continue;
            }
            let pace = running.pace();
            let (reported, at) = running.reported;
            if pace.activity != reported && at.elapsed() >= self.options.tell_interval {
                running.reported = (pace.activity, Instant::now());
                changes.push(worker::refreshed(&running.held, &identity, pace));
            }
        }
        for change in changes {
            self.change(change).await;
        }
    }

    fn warn_of_other_programs(&mut self) {
        for (id, _, job) in self.records.view.active() {
            let (its, ours) = (&job.record.build, &self.build);
            if its.is_empty() || its == ours || !self.tasks.warned.insert(id.clone()) {
                continue;
            }
            let what = format!("jobs: job {id} requires program {its}, but this node runs {ours}");
            // A job that only another program defines deserves no warning.
            match self.options.known.is_known(&job.record.spec) {
                true => tracing::warn!("{what}"),
                false => tracing::debug!("{what}"),
            }
        }
    }

    /// Whether the view is older than one of this worker's claims, running or ended. An attempt is tracked at
    /// least until the view reaches its claim.
    fn lacks_a_claim(&self) -> bool {
        let running = self.tasks.running.values().map(|running| &running.held);
        let mut held = running.chain(self.tasks.ended.iter().map(|ended| &ended.held));
        held.any(|held| self.records.view.revision() < held.revision)
    }

    /// Claims and starts tasks for free slots, unless the view does not show the previous claims yet.
    pub(super) async fn claim(&mut self) {
        self.warn_of_other_programs();
        if self.lacks_a_claim() {
            return;
        }
        self.find_local_maps().await;
        let mut busy: BTreeSet<(JobId, TaskId)> = self.tasks.running.keys().cloned().collect();
        busy.extend(self.tasks.ended.iter().map(|ended| (ended.held.job.clone(), ended.held.task)));
        while self.tasks.running.len() < self.tasks.slots as usize {
            let Some(member) = &self.member else { return };
            let (me, mine) = (&member.identity, &member.record);
            let (now, unix_ms) =
                (self.started.elapsed(), self.facts.failpoints.unix_ms(&self.kv.cluster_clock()));
            let running = self.tasks.running.len() as u32;
            let ask = ClaimRequest { me, mine, busy: &busy, running, now, unix_ms };
            let Some(claim) = self.tasks.selector.next(&self.records.view, ask) else { return };
            // Whether or not the claim succeeds, do not try this task again with the same view.
            busy.insert((claim.job.clone(), claim.task));
            let Some(maps) = self.maps_for(&claim) else {
                let Claim { job, task, .. } = &claim;
                tracing::error!(
                    "jobs: cannot start task {task} of job {job}: a map output is missing"
                );
                continue;
            };
            let applied = self.change(claim.change).await;
            if applied == Applied::Denied
                && let Some(job) = self.records.view.jobs.get(&claim.job)
            {
                // Its other tasks would be denied too.
                busy.extend(job.tasks.keys().map(|task| (claim.job.clone(), *task)));
            }
            let Applied::Yes(revision) = applied else { continue };
            let Claim { job, task, slot, record, started_ms, .. } = claim;
            let held = ClaimedTask { job, task, slot, record, revision, started_ms };
            if let Err(error) = self.start(held, maps) {
                tracing::warn!("jobs: cannot start a thread: {error}");
                return;
            }
        }
    }

    /// Where this worker can read the outputs of `worker`.
    pub(super) fn place_of(&self, worker: &WorkerId, job: &JobId) -> Place {
        if *worker == self.id {
            return Place::default();
        }
        let Some(found) = self.records.view.workers.get(worker) else {
            // The worker has just left. The fetch will fail, and the failure is reported.
            return Place { address: Some("gone".to_owned()), folder: None };
        };
        let WorkerRecord { address, host, folder, .. } = &found.record;
        let ours = self.member.as_ref().map(|member| &member.record.host);
        let is_near = !host.is_empty() && ours == Some(host) && !folder.is_empty();
        let folder = is_near.then(|| folder_of(Path::new(folder), job));
        Place { address: Some(address.clone()), folder }
    }

    /// The files that came with a job. From now on this worker has a folder for it.
    pub(super) fn file_cache(&mut self, id: &JobId, spec: &JobSpec) -> Option<Arc<FileCache>> {
        self.tasks.folders.entry(id.clone()).or_insert_with(|| spec.clone());
        let sent = spec.sent.clone()?;
        let (kv, folder) = (self.kv.clone(), folder_of(&self.facts.folder, id));
        let new = || Arc::new(FileCache::new(kv, Handle::current(), sent, &folder));
        Some(self.tasks.file_cache.entry(id.clone()).or_insert_with(new).clone())
    }

    /// A reduce's input locations, from the view used to claim it; empty for a map. `None` if a map output is
    /// missing, because the reduce's input would be incomplete.
    fn maps_for(&self, claim: &Claim) -> Option<Vec<MapLocation>> {
        match claim.task.kind {
            TaskKind::Map => Some(Vec::new()),
            TaskKind::Reduce => {
                let job = self.records.view.jobs.get(&claim.job)?;
                map_locations(job, claim.task.number, |worker| self.place_of(worker, &claim.job))
            }
        }
    }

    fn start(&mut self, held: ClaimedTask, maps: Vec<MapLocation>) -> std::io::Result<()> {
        if held.task.kind == TaskKind::Reduce {
            // Queue prefetches first, so that the reduce need not fetch those pieces itself.
            self.fetch_ahead(&held.job);
        }
        let Some(view) = self.records.view.jobs.get(&held.job) else { return Ok(()) };
        let Some(job) = &view.job else { return Ok(()) };
        let runs_commands = job.record.runs_commands;
        let is_first = !self.tasks.plans.contains_key(&held.job);
        let plan = self.tasks.plans.entry(held.job.clone());
        let plan = plan.or_insert_with(|| Arc::new(StoredPlan::new(view))).clone();
        let (spec, memory_warning) = within(&job.record.spec, self.tasks.memory_bytes);
        if let Some(memory_warning) = &memory_warning
            && is_first
        {
            tracing::warn!("jobs: job {}: {memory_warning}", held.job);
        }
        let file_cache = self.file_cache(&held.job, &spec);
        let (progress, work) = (Arc::new(Progress::new()), Arc::new(WorkMeter::default()));
        let stores = self.stores(&spec.inputs);
        let task = AttemptTask {
            held: held.clone(),
            spec,
            memory_warning,
            plan,
            maps,
            folder: folder_of(&self.facts.folder, &held.job),
            slots: self.tasks.slots,
            jobs: self.options.known.clone(),
            stores,
            progress: progress.clone(),
            work: work.clone(),
            file_cache,
            ahead: self.tasks.ahead.clone(),
            access: self.facts.access.clone(),
            runs_commands,
            failpoints: self.facts.failpoints.clone(),
        };
        task.start(&self.tasks.pool, self.tasks.sender.clone())?;
        let key = (held.job.clone(), held.task);
        let running = Running { held, progress, work, reported: (0, Instant::now()) };
        self.tasks.running.insert(key, running);
        Ok(())
    }
}
