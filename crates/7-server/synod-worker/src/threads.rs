//! The threads that tasks and file work run on: one for each, never the node's own.
//!
//! A panic becomes an error of its task. Results travel over a bounded channel; a thread waits for
//! room in it, and ends quietly if the service is gone.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::Instant;

use bytes::Bytes;
use synod_jobs::cluster::attempt::{Attempt, AttemptError, WorkMeter};
use synod_jobs::cluster::destination::Destination;
use synod_jobs::cluster::records::{TaskOutput, decode};
use synod_jobs::cluster::shuffle::{MapLocation, map_file_name};
use synod_jobs::cluster::view::JobView;
use synod_jobs::cluster::winners::Winners;
use synod_jobs::cluster::worker::ClaimedTask;
use synod_jobs::cluster::{JobId, JobRecord, JobState, Work, WorkerId};
use synod_jobs::commit::Manifest;
use synod_jobs::{JobError, JobPlan, JobSpec, Jobs, PlannedJob, Progress, Stores, TaskLog};
use tokio::sync::mpsc;

use super::access::JobAccess;
use super::ahead::Ahead;
use super::failpoints::Failpoints;
use super::fetch::HttpFetch;
use super::file_cache::FileCache;
use super::pool::Pool;
use super::redaction::program_texts;
use super::task_log::FileLog;

/// Sends a result from a thread to the service.
pub(super) type Results = mpsc::Sender<ThreadResult>;

/// What a thread has done.
#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "no more than a few exist at a time")]
pub(super) enum ThreadResult {
    /// An attempt of a task has ended.
    Attempt(EndedAttempt),
    /// Work of the coordinator has ended; the number tells it from other work on the job.
    Work(JobId, u64, WorkResult),
}

/// An attempt that has ended.
#[derive(Debug)]
pub(super) struct EndedAttempt {
    pub held: ClaimedTask,
    pub result: Result<TaskOutput, AttemptError>,
    /// Unix time in milliseconds: the start time plus monotonic elapsed time, so that clock adjustments do
    /// not affect the duration.
    pub ended_ms: u64,
    /// Bytes of work that it was, see [`WorkMeter`].
    pub work: u64,
}

impl EndedAttempt {
    /// The result to report after the store rejected this one as too large: a success becomes a permanent
    /// failure, and a failure becomes a cancellation.
    pub(super) fn unreportable(self) -> Self {
        let error = match self.result {
            Ok(_) => JobError::Task {
                message:
                    "the key-value store rejected the task's result: it has too many side files \
                     or counters"
                        .to_owned(),
                permanent: true,
                bad_record: None,
            },
            Err(_) => JobError::Cancelled,
        };
        EndedAttempt { result: Err(AttemptError::Failed(error)), ..self }
    }
}

/// The result of the coordinator's work.
#[derive(Debug)]
pub(super) enum WorkResult {
    Checked(Result<(), String>),
    Planned(Result<Box<Planned>, String>),
    Committed(Result<Box<Manifest>, String>),
    /// The commit was cancelled before the output became visible.
    CommitCancelled,
    /// With the manifest of an output that turned out to be complete.
    Cleaned(Result<Option<Box<Manifest>>, String>),
    /// The work has stalled and does not respond to cancellation.
    Unanswered(Work),
}

/// A plan, and what was found out about the job beside it.
#[derive(Debug)]
pub(super) struct Planned {
    pub spec: JobSpec,
    pub job: PlannedJob,
}

impl WorkResult {
    /// The failure result for this kind of work.
    pub(super) fn failed(work: Work, why: &str) -> WorkResult {
        let why = why.to_owned();
        match work {
            Work::Check => WorkResult::Checked(Err(why)),
            Work::Plan => WorkResult::Planned(Err(why)),
            Work::Commit => WorkResult::Committed(Err(why)),
            Work::Clean => WorkResult::Cleaned(Err(why)),
        }
    }

    pub(super) fn is_success(&self) -> bool {
        match self {
            WorkResult::Checked(result) => result.is_ok(),
            WorkResult::Cleaned(result) => result.is_ok(),
            WorkResult::Planned(result) => result.is_ok(),
            WorkResult::Committed(result) => result.is_ok(),
            WorkResult::CommitCancelled | WorkResult::Unanswered(_) => false,
        }
    }

    /// Whether a job in this state waits for it.
    pub(super) fn fits(&self, state: &JobState) -> bool {
        match self {
            WorkResult::Checked(_) | WorkResult::Unanswered(Work::Check) => {
                matches!(state, JobState::Submitted | JobState::Waiting)
            }
            WorkResult::Planned(_) | WorkResult::Unanswered(Work::Plan) => {
                matches!(state, JobState::Preparing)
            }
            WorkResult::Committed(_)
            | WorkResult::CommitCancelled
            | WorkResult::Unanswered(Work::Commit) => matches!(state, JobState::Committing),
            WorkResult::Cleaned(_) | WorkResult::Unanswered(Work::Clean) => {
                matches!(state, JobState::Ending(_))
            }
        }
    }
}

/// A stored plan, put together and parsed by the first attempt that needs it.
#[derive(Debug)]
pub(super) struct StoredPlan {
    pieces: Vec<Bytes>,
    parsed: OnceLock<Option<JobPlan>>,
}

impl StoredPlan {
    pub(super) fn new(job: &JobView) -> Self {
        StoredPlan { pieces: job.plan.values().cloned().collect(), parsed: OnceLock::new() }
    }

    pub(super) fn get(&self) -> Result<&JobPlan, JobError> {
        let parsed = self.parsed.get_or_init(|| decode(&self.pieces.concat()));
        let what = || "its stored plan cannot be parsed: submit the job again".to_owned();
        parsed.as_ref().ok_or_else(|| JobError::BadSpec { what: what() })
    }
}

/// The inputs of an attempt's thread.
#[derive(Debug)]
pub(super) struct AttemptTask {
    pub held: ClaimedTask,
    pub spec: JobSpec,
    /// Written as the first line of the attempt's log.
    pub memory_warning: Option<String>,
    pub plan: Arc<StoredPlan>,
    pub maps: Vec<MapLocation>,
    pub folder: PathBuf,
    pub slots: u32,
    pub jobs: Jobs,
    pub stores: Stores,
    pub progress: Arc<Progress>,
    pub work: Arc<WorkMeter>,
    /// The files that came with the job.
    pub file_cache: Option<Arc<FileCache>>,
    /// What the worker has fetched of map outputs already.
    pub ahead: Ahead,
    pub access: JobAccess,
    pub runs_commands: bool,
    pub failpoints: Failpoints,
}

impl AttemptTask {
    /// Runs it on a thread.
    pub(super) fn start(self, pool: &Pool, results: Results) -> std::io::Result<()> {
        let began = Instant::now();
        pool.run(move || {
            let result = catch_unwind(AssertUnwindSafe(|| self.run())).unwrap_or_else(|_| {
                let error = std::io::Error::other("the task panicked; see the log for details");
                Err(JobError::io("run a task in", &self.folder, error).into())
            });
            self.failpoints.attempt_ended(&self.held);
            // The send below fails if the service has stopped, and the result is then not needed.
            let millis = u64::try_from(began.elapsed().as_millis()).unwrap_or(u64::MAX);
            let ended_ms = self.held.started_ms.saturating_add(millis);
            let work = self.work.total();
            let ended = EndedAttempt { held: self.held, result, ended_ms, work };
            drop(results.blocking_send(ThreadResult::Attempt(ended)));
        })
    }

    fn run(&self) -> Result<TaskOutput, AttemptError> {
        self.failpoints.attempt_begins(&self.held);
        let folder = &self.folder;
        std::fs::create_dir_all(folder).map_err(|error| JobError::io("create", folder, error))?;
        let log = FileLog::new(folder, self.held.task, self.held.attempt());
        if let Some(memory_warning) = &self.memory_warning {
            log.line(memory_warning.as_bytes());
        }
        let mut result = self.attempt(&log);
        match &mut result {
            Ok(_) | Err(AttemptError::Failed(JobError::Cancelled)) => {}
            Err(AttemptError::Failed(error)) => {
                log.line(error.to_string().as_bytes());
                self.redact(error);
            }
            Err(AttemptError::Unreadable(map, report)) => {
                let why = format!("the output of task {map} is unreadable: {}", report.message);
                log.line(why.as_bytes());
            }
            Err(AttemptError::AheadUnreadable(map)) => {
                let why = format!("the prefetched output of task {map} is unreadable; retrying");
                log.line(why.as_bytes());
            }
        }
        result
    }

    /// The error goes into the job's records, which users can read without the job's permissions. So with
    /// authentication, or if that is unknown, only the log has what the job's code has said.
    fn redact(&self, error: &mut JobError) {
        let (job, texts) = (&self.held.job, program_texts(error));
        if texts.is_empty() || self.access.blocking_is_open(job) {
            return;
        }
        for text in texts {
            *text = format!("see `synod jobs logs {job}`");
        }
    }

    fn attempt(&self, log: &FileLog) -> Result<TaskOutput, AttemptError> {
        let spec = filled_in(&self.spec, self.file_cache.as_deref(), &self.progress)?;
        let record = &self.held.record;
        let mut stores = self.stores.clone();
        if self.runs_commands && self.access.blocking_is_open(&self.held.job) {
            stores = stores.without_users();
        }
        let attempt = Attempt {
            job: &self.held.job,
            task: self.held.task,
            number: self.held.attempt(),
            spec: &spec,
            plan: self.plan.get()?,
            folder: &self.folder,
            slots: self.slots,
            skips: &record.skips,
            has_failed_before: record.failures.iter().any(|failure| failure.bad_record.is_some()),
            maps: &self.maps,
            stores: &stores,
            log,
            progress: &self.progress,
            work: &self.work,
        };
        attempt.run_with(&self.jobs, &HttpFetch::new(self.ahead.clone()))
    }
}

/// The spec with the local paths of its files.
fn filled_in(
    spec: &JobSpec,
    file_cache: Option<&FileCache>,
    progress: &Progress,
) -> Result<JobSpec, JobError> {
    match file_cache {
        Some(file_cache) => file_cache.fill_in(spec.clone(), progress),
        None => Ok(spec.clone()),
    }
}

/// The inputs of a coordinator's work thread.
#[derive(Debug)]
pub(super) struct CoordinatorTask {
    pub work: Work,
    pub id: JobId,
    /// Distinguishes it from other work on the job.
    pub number: u64,
    /// Slots of all workers.
    pub slots: u32,
    /// The jobs that this program knows.
    pub jobs: Jobs,
    /// What the job may read and write.
    pub stores: Stores,
    /// The files that came with the job, if planning needs them.
    pub file_cache: Option<Arc<FileCache>>,
    /// Carries progress reports and cancellation.
    pub progress: Arc<Progress>,
    /// Set as soon as the output is visible to readers.
    pub published: Arc<OnceLock<Manifest>>,
    pub failpoints: Failpoints,
}

impl CoordinatorTask {
    /// Does it on a thread of its own.
    pub(super) fn start(self, job: &JobView, results: Results) -> std::io::Result<()> {
        let Some(record) = job.job.as_ref().map(|job| job.record.clone()) else { return Ok(()) };
        let work = self.work;
        let winners = if work == Work::Commit { Winners::of(job) } else { Winners::default() };
        spawn(move || {
            let done = AssertUnwindSafe(|| {
                self.failpoints.work_begins(work);
                let result = self.run(&record, &winners);
                self.failpoints.work_ended(work);
                result
            });
            let result = catch_unwind(done).unwrap_or_else(|_| {
                WorkResult::failed(
                    work,
                    "the thread panicked; see the coordinator's log for details",
                )
            });
            drop(results.blocking_send(ThreadResult::Work(self.id, self.number, result)));
        })
    }

    fn run(&self, job: &JobRecord, winners: &Winners) -> WorkResult {
        let text = |error: JobError| error.to_string();
        let destination = || Destination::of(&job.spec, &self.id, &self.stores);
        match self.work {
            Work::Check => {
                let checked = destination().and_then(|destination| destination.check_absent());
                WorkResult::Checked(checked.map_err(text))
            }
            Work::Plan => {
                let spec = filled_in(&job.spec, self.file_cache.as_deref(), &self.progress);
                WorkResult::Planned(spec.and_then(|spec| self.plan(&spec)).map_err(text))
            }
            Work::Commit => {
                let committed =
                    destination().and_then(|destination| self.commit(&destination, winners));
                match committed {
                    Err(JobError::Cancelled) => WorkResult::CommitCancelled,
                    other => WorkResult::Committed(other.map(Box::new).map_err(text)),
                }
            }
            Work::Clean => {
                let cleaned = destination().and_then(|destination| self.clean(&destination));
                WorkResult::Cleaned(cleaned.map(|found| found.map(Box::new)).map_err(text))
            }
        }
    }

    /// First the plan, then the folder: a job that cannot be planned touches nothing.
    fn plan(&self, spec: &JobSpec) -> Result<Box<Planned>, JobError> {
        let job = self.jobs.plan(spec, self.slots, &self.stores, &self.progress)?;
        self.progress.step()?;
        self.failpoints.makes();
        Destination::of(spec, &self.id, &self.stores)?.create()?;
        Ok(Box::new(Planned { spec: spec.clone(), job }))
    }

    /// Publishes the output, at which point the job has succeeded, and then cleans up.
    fn commit(
        &self,
        destination: &Destination<'_>,
        Winners { outputs, account }: &Winners,
    ) -> Result<Manifest, JobError> {
        let manifest = destination.commit(outputs, account, &self.progress)?;
        self.complete(destination, &manifest);
        Ok(manifest)
    }

    fn clean(&self, destination: &Destination<'_>) -> Result<Option<Manifest>, JobError> {
        let found = destination.clean(&self.progress)?;
        if let Some(manifest) = &found {
            self.complete(destination, manifest);
        }
        Ok(found)
    }

    /// Readers can see the output: the job has succeeded, whatever comes of the rest.
    fn complete(&self, destination: &Destination<'_>, manifest: &Manifest) {
        // Only this thread sets it.
        let _first: Result<(), _> = self.published.set(manifest.clone());
        self.failpoints.published();
        if let Err(left) = destination.remove_temporary(&self.progress) {
            tracing::warn!(
                "jobs: the output of job {} is complete, but cleanup failed: {left}",
                self.id
            );
        }
    }
}

/// Removes, on a thread of its own, the output that was made for a job which had ended meanwhile.
pub(super) fn remove_late_output(spec: JobSpec, id: JobId, stores: Stores) {
    drop(spawn(move || {
        let destination = Destination::of(&spec, &id, &stores);
        let cleaned = destination.and_then(|destination| destination.clean(&Progress::new()));
        if let Err(error) = cleaned {
            tracing::warn!(
                "jobs: cannot remove the output that was created after job {id} ended: {error}"
            );
        }
    }));
}

/// Where a worker's map outputs of a job are, as seen by another one.
#[derive(Clone, Debug, Default)]
pub(super) struct Place {
    /// Where they are fetched; `None` for this worker itself.
    pub address: Option<String>,
    /// The worker's folder for the job, if it is on this machine.
    pub folder: Option<PathBuf>,
}

/// Where the parts of a partition are. `None` if one is not there, see [`JobView::map_outputs`].
pub(super) fn map_locations(
    job: &JobView,
    partition: u32,
    place_of: impl Fn(&WorkerId) -> Place,
) -> Option<Vec<MapLocation>> {
    let places: BTreeMap<&WorkerId, Place> =
        job.outputs().keys().map(|worker| (worker, place_of(worker))).collect();
    let mut maps = Vec::new();
    for (map, done) in job.map_outputs()? {
        let section = done.output.section(partition)?;
        let (worker, attempt) = (done.worker.clone(), done.attempt);
        let Place { address, folder } = places.get(&worker).cloned().unwrap_or_default();
        let file = folder.map(|folder| folder.join(map_file_name(map, attempt)));
        let index_crc32c = done.output.index_crc32c();
        maps.push(MapLocation { map, attempt, worker, address, file, section, index_crc32c });
    }
    Some(maps)
}

pub(super) fn spawn(body: impl FnOnce() + Send + 'static) -> std::io::Result<()> {
    std::thread::Builder::new().name("synod-job".into()).spawn(body).map(drop)
}
