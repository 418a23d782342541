//! One attempt of one task, run to its end on the calling thread.
//!
//! A map leaves its run file in the worker's own folder. A reduce first collects its partition of every
//! map output (`shuffle.rs`), then it merges.

use crate::buffer::MIN_BUFFER_BYTES;
use crate::cluster::failures::within_text;
use crate::cluster::fetch_failure::Unreadable;
use crate::cluster::names::{JobId, TaskId, TaskKind};
use crate::cluster::output;
use crate::cluster::records::{AttemptFailure, BadRecord, Span, TaskOutput, shortened};
use crate::cluster::shuffle::{Fetch, MapLocation, Shuffle, ShuffleSources, map_file_name};
use crate::cluster::staged;
use crate::cluster::worker::{ClaimedTask, WorkerIdentity};
use crate::commit::PartNames;
use crate::error::JobError;
use crate::fan_in::fan_in;
use crate::job::Job;
use crate::map_task::{MapContext, Skips};
use crate::named_job::JobVisitor;
use crate::output_store::AttemptStore;
use crate::plan::JobPlan;
use crate::progress::Progress;
use crate::quarantine::SkipList;
use crate::reduce_task::ReduceContext;
use crate::run::store::{MemoryBudget, RunStore};
use crate::spec::JobSpec;
use crate::stores::Stores;
use crate::streaming::child::sandbox::Sandbox;
use crate::task::{TaskContext, TaskLog};
use crate::task_runner::TaskRunner;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

pub use crate::cluster::fetch_failure::AttemptError;
pub use crate::cluster::work_meter::WorkMeter;

/// The inputs of one task attempt.
pub struct Attempt<'a> {
    pub job: &'a JobId,
    pub task: TaskId,
    pub number: u32,
    pub spec: &'a JobSpec,
    pub plan: &'a JobPlan,
    /// The worker's own folder for this job; it exists.
    pub folder: &'a Path,
    /// Tasks that the worker runs at a time: they share the memory.
    pub slots: u32,
    /// Records or groups to leave out.
    pub skips: &'a [BadRecord],
    /// Whether an earlier attempt failed on a record. If so, a map runs record by record; see [`Skips`].
    pub has_failed_before: bool,
    /// For a reduce: where the map outputs are, in the order of the map tasks.
    pub maps: &'a [MapLocation],
    /// Where inputs are read from.
    pub stores: &'a Stores,
    pub log: &'a dyn TaskLog,
    /// Receives progress and signals cancellation.
    pub progress: &'a Progress,
    pub work: &'a Arc<WorkMeter>,
}

/// Converts an error to its stored form. The group that a reduce failed on is recorded only if the job may
/// skip it; otherwise this is an ordinary failure, and another node may succeed.
pub fn failure_of(
    error: &JobError,
    held: &ClaimedTask,
    me: &WorkerIdentity,
    span: Span,
    skips_allowed: bool,
) -> AttemptFailure {
    let as_text = |(place, error): (u64, JobError)| (place, error.to_string());
    let bad_record = match (error, held.task.kind) {
        (JobError::MapPanicked { offset, .. }, _) => Some(*offset),
        (_, TaskKind::Reduce) if !skips_allowed => None,
        _ => error.bad_group(),
    };
    AttemptFailure {
        attempt: held.attempt(),
        worker: me.id.clone(),
        node: me.node.clone(),
        span,
        message: shortened(&error.to_string()),
        bad_record,
        permanent: error.is_permanent(),
        whole_job: error.affects_whole_job(),
        others: within_text(error.each_panic().into_iter().skip(1).map(as_text)),
    }
}

/// Removes the output of an attempt that finished but did not win. `folder` is the worker's local folder
/// for the job, and `output` is the job's output folder.
pub fn remove_output(job: &JobId, task: TaskId, attempt: u32, folder: &Path, output: &Path) {
    if task.kind == TaskKind::Map {
        // On failure the file is removed later with the folder.
        let _ = fs::remove_file(folder.join(map_file_name(task, attempt)));
    }
    output::remove_attempt(output, job, task, attempt);
}

impl Attempt<'_> {
    /// Removes the partial output of a failed attempt.
    pub(crate) fn remove_output(&self) {
        let output = self.working_folder();
        remove_output(self.job, self.task, self.number, self.folder, &output);
    }

    fn attempt_store(&self) -> Option<&dyn AttemptStore> {
        let store =
            self.spec.output_is_in_store().then(|| self.stores.output_of(&self.spec.output));
        store?.ok()??.for_attempts()
    }

    fn working_folder(&self) -> PathBuf {
        match self.attempt_store() {
            Some(_) => self.folder.join("output"),
            None => self.spec.working_folder(self.job),
        }
    }

    /// Runs the task. If the output's store takes the files of attempts, they are written to the worker's
    /// disk and then moved there.
    pub(crate) fn run_and_stage(
        &self,
        run: impl FnOnce() -> Result<TaskOutput, AttemptError>,
    ) -> Result<TaskOutput, AttemptError> {
        self.stores.check_module(self.spec)?;
        let Some(store) = self.attempt_store() else {
            self.stores.local.check(&self.working_folder())?;
            return run();
        };
        let (local, mark) = (self.working_folder(), self.job.to_string());
        let own = output::attempt_path(&local, self.job, self.task, self.number);
        fs::create_dir_all(&own).map_err(|error| JobError::io("create", &own, error))?;
        let made = run()?;
        let stage = |folder: &Path, name: &str| {
            let staged = staged::name_of(self.task, self.number, name);
            store.stage(&self.spec.output, &mark, &staged, &folder.join(name), self.progress)
        };
        if let TaskOutput::Reduce(part) = &made {
            stage(&own, &PartNames::of(self.spec).part(part.partition))?;
        }
        for file in made.side_files() {
            stage(&output::side_folder(&own), &file.name)?;
        }
        output::remove_attempt(&local, self.job, self.task, self.number);
        Ok(made)
    }

    fn map_file(&self) -> PathBuf {
        self.folder.join(map_file_name(self.task, self.number))
    }

    /// Creates the attempt's folder and returns the path of its part file.
    fn part_file(&self, partition: u32) -> Result<PathBuf, JobError> {
        let output = self.working_folder();
        let folder = output::create_attempt(&output, self.job, self.task, self.number)?;
        Ok(folder.join(PartNames::of(self.spec).part(partition)))
    }

    fn context<'c>(&'c self, job: &dyn TaskRunner, id: &'c str) -> TaskContext<'c> {
        let tasks = (self.plan.splits.len() as u32, self.plan.reduces);
        let (kind, number) = (self.task.kind, self.task.number);
        let output = self.working_folder();
        let own = output::attempt_path(&output, self.job, self.task, self.number);
        let scratch = self.folder.join(format!("{}-scratch", self.prefix()));
        let folders = (scratch, output::side_folder(&own));
        let attempt = (self.number, job.max_attempts(true));
        let (progress, log) = (self.progress, self.log);
        let mut task = TaskContext::new(id, kind, number, attempt, tasks, progress, log, folders);
        task.on_cluster = true;
        let (confinement, job_folder) = (&self.stores.local, self.folder);
        task.sandbox =
            confinement.sandbox.map(|options| Sandbox { confinement, options, job_folder });
        task
    }

    /// The name prefix of the attempt's temporary files.
    fn prefix(&self) -> String {
        format!("tmp-{}-{}", self.task, self.number)
    }

    /// The attempt's share of half the job's memory; the other half is for what is finished.
    fn share_bytes(&self) -> u64 {
        (self.spec.data_bytes() / 2 / u64::from(self.slots.max(1))).max(MIN_BUFFER_BYTES)
    }

    fn left_out(&self) -> SkipList {
        self.skips.iter().map(|bad| (bad.place, bad.error.clone())).collect()
    }

    fn map(&self, job: &dyn TaskRunner) -> Result<TaskOutput, AttemptError> {
        let share = self.share_bytes();
        let store = RunStore::new(self.folder, self.prefix(), MemoryBudget::new(share));
        let split = self.task.number as usize;
        if let Some(range) = self.plan.splits.get(split) {
            self.work.set_total(range.end.saturating_sub(range.start));
        }
        let mut skips = Skips::new();
        if self.has_failed_before || !self.skips.is_empty() {
            skips.insert(split, self.left_out());
        }
        let id = self.job.to_string();
        let task = self.context(job, &id);
        let context = MapContext {
            job: &(),
            plan: self.plan,
            stores: self.stores,
            store: &store,
            buffer_bytes: share,
            skips: &skips,
            may_leave_out: self.spec.skip_bad_records,
            task: &task,
        };
        if self.plan.reduces == 0 {
            let file = self.part_file(self.task.number)?;
            return Ok(TaskOutput::Reduce(job.map_only(context, &file, self.spec)?));
        }
        let fan_in = fan_in(share, self.slots);
        let made = job.map_to_file(context, &self.map_file(), fan_in)?;
        Ok(TaskOutput::of_map(&made.index, made.counters, made.side_files))
    }

    fn reduce(&self, job: &dyn TaskRunner, fetch: &dyn Fetch) -> Result<TaskOutput, AttemptError> {
        let partition = self.task.number;
        let file = self.part_file(partition)?;
        let shuffle = Shuffle {
            job: self.job,
            partition,
            folder: self.folder,
            prefix: self.prefix(),
            maps: self.maps,
            buffer_bytes: self.share_bytes(),
            progress: self.progress,
            work: self.work,
        };
        let ShuffleSources { sources, fault } = shuffle.collect(fetch)?;
        let store = RunStore::new(self.folder, self.prefix(), MemoryBudget::new(0));
        let id = self.job.to_string();
        let task = self.context(job, &id);
        let skips = self.left_out();
        let context = ReduceContext {
            job: &(),
            store: &store,
            fan_in: fan_in(self.share_bytes(), self.slots),
            sync: self.spec.sync_output,
            codec: self.spec.output_codec,
            skips: &skips,
            task: &task,
        };
        let reduced = job.reduce_to_file(context, sources, &file);
        // Corruption that is first detected in the merge also counts as a fetch failure.
        match (reduced, fault.take()) {
            (Ok(output), _) => Ok(TaskOutput::Reduce(output)),
            (Err(_), Some(Unreadable::Output(map, report))) => {
                Err(AttemptError::Unreadable(map, report))
            }
            (Err(_), Some(Unreadable::Prefetched(from))) => {
                fetch.forget(self.job, &from);
                Err(AttemptError::AheadUnreadable(from.map))
            }
            (Err(error), None) => Err(error.into()),
        }
    }
}

/// Runs an attempt of a job whose type is known.
pub(crate) struct RunAttempt<'a, 'b> {
    pub attempt: &'a Attempt<'b>,
    pub fetch: &'a dyn Fetch,
}

impl<'b> RunAttempt<'_, 'b> {
    pub(crate) fn progress(&self) -> &'b Progress {
        self.attempt.progress
    }
}

impl JobVisitor for RunAttempt<'_, '_> {
    type Output = Result<TaskOutput, AttemptError>;

    fn visit<J: Job>(self, job: &J) -> Self::Output {
        // The job's record says this too, but its user can write the record.
        if J::RUNS_COMMANDS && self.attempt.stores.local.forbids_commands {
            let what = "this worker does not run commands; see --job-commands".to_owned();
            return Err(JobError::BadSpec { what }.into());
        }
        match self.attempt.task.kind {
            TaskKind::Map => self.attempt.map(job),
            TaskKind::Reduce => self.attempt.reduce(job, self.fetch),
        }
    }
}
