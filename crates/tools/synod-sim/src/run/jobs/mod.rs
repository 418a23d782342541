//! The jobs workload: workers crash and pause, and clients submit and cancel jobs, during node, network,
//! disk and clock faults. Each job must end as requested. Each part is published once, from the winning
//! attempt. No task has two winners, no job changes after its end, and no deposed coordinator writes. Some
//! jobs have tasks that always fail (`faulty_tasks.rs`): they skip at most the allowed number, and list them
//! in their output.
//!
//! The decision logic is the real one (`synod-jobs/src/cluster/`); durations and files are simulated.
//! Integration tests cover real attempts, threads and files.

mod calls;
mod checker;
mod clients;
mod faulty_tasks;
mod files;
mod outcomes;
mod work;
mod worker;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use synod_base::NodeId;
use synod_jobs::cluster::{JobId, TaskId, Work};
use synod_jobs::input::InputFile;
use synod_jobs::plan::Split;
use synod_jobs::{InputFormat, JobPlan, JobSpec};
use synod_node::{RequestToken, StreamId, WatchKind};

use super::{Alarm, Run};
use crate::etcd::WireAnswer;
use crate::faults::MILLIS;

use clients::Client;
use files::Files;
use worker::{PendingCall, Worker};

/// A call without an answer for this long is given up: unknown.
const CALL_TIMEOUT: u64 = 6_000 * MILLIS;
/// Deadlines are looked at so often.
const TICK: u64 = 250;

/// Everything about jobs in one run.
#[derive(Debug, Default)]
pub(super) struct Jobs {
    workers: Vec<Worker>,
    files: Files,
    clients: Vec<Client>,
    /// Attempts of each task that have failed, those of faulty tasks apart.
    transient_failures: BTreeMap<(JobId, TaskId), u32>,
    deaths: u64,
    pauses: u64,
    /// Jobs whose folder somebody has made who died before the records knew of it.
    left: BTreeSet<JobId>,
    behind: u64,
    /// Paused workers, and their queued inputs.
    paused: BTreeMap<usize, Missed>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum WorkerTimer {
    Tick,
    KeepAlive,
    Timeout(RequestToken),
    Attempt(u64),
    Work(u64),
}

/// What happens to the jobs.
#[derive(Clone, Copy, Debug)]
pub(super) enum JobAlarm {
    /// A timer of one incarnation of a worker.
    Worker(usize, u64, WorkerTimer),
    Start(usize),
    /// A worker crashes or pauses.
    InjectFault,
    /// A paused worker resumes.
    Wake(usize),
    Client(usize),
    ClientTimeout(usize, RequestToken),
}

/// The inputs queued for a paused worker.
#[derive(Debug)]
struct Missed {
    /// Only watch events are held back, so the worker keeps running on stale records.
    changes_only: bool,
    inputs: Vec<WorkerInput>,
}

#[derive(Debug)]
enum WorkerInput {
    WorkerTimer(WorkerTimer),
    Answer(RequestToken, WireAnswer),
    Watch(StreamId, WatchKind),
    Lost(NodeId),
}

impl Run {
    pub(super) fn add_jobs(&mut self) {
        for place in 0..self.rng.usize(2..5) {
            let host = self.random_host();
            self.jobs.workers.push(Worker::new(place, 0, host));
            self.jobs.workers[place].alive = false;
            self.alarm_in(2_000, Alarm::Jobs(JobAlarm::Start(place)));
        }
        self.add_job_clients();
        self.alarm_in(4_000, Alarm::Jobs(JobAlarm::InjectFault));
    }

    pub(super) fn on_job_alarm(&mut self, alarm: JobAlarm) {
        match alarm {
            JobAlarm::Worker(place, incarnation, timer) => {
                if self.jobs.workers[place].incarnation == incarnation {
                    self.deliver_to_worker(place, WorkerInput::WorkerTimer(timer));
                }
            }
            JobAlarm::Start(place) => self.start_worker(place),
            JobAlarm::InjectFault => self.inject_worker_fault(),
            JobAlarm::Wake(place) => {
                let missed = self.jobs.paused.remove(&place);
                for input in missed.into_iter().flat_map(|missed| missed.inputs) {
                    self.deliver_to_worker(place, input);
                }
            }
            JobAlarm::Client(number) => self.step_job_client(number),
            JobAlarm::ClientTimeout(number, token) => {
                if self.jobs.clients[number].calling == Some(token) {
                    self.retry_job_client(number);
                }
            }
        }
    }

    fn start_worker(&mut self, place: usize) {
        if self.jobs.workers[place].alive || self.world.now >= self.stop_at {
            return;
        }
        let (incarnation, host) = (self.jobs.workers[place].incarnation + 1, self.random_host());
        self.jobs.workers[place] = Worker::new(place, incarnation, host);
        self.set_worker_timer(place, TICK, WorkerTimer::Tick);
        self.set_worker_timer(place, TICK, WorkerTimer::KeepAlive);
        self.step_worker(place);
    }

    /// Crashes a worker, pauses it (possibly beyond its lease), or holds back its watch events.
    fn inject_worker_fault(&mut self) {
        if self.world.now >= self.heal_at {
            return;
        }
        let place = self.rng.usize(..self.jobs.workers.len());
        if self.jobs.workers[place].alive && !self.jobs.paused.contains_key(&place) {
            let changes_only = self.rng.u8(..3) == 0;
            if !changes_only && self.rng.bool() {
                self.kill_worker(place);
            } else {
                let count =
                    if changes_only { &mut self.jobs.behind } else { &mut self.jobs.pauses };
                *count += 1;
                self.jobs.paused.insert(place, Missed { changes_only, inputs: Vec::new() });
                self.alarm_in(9_000, Alarm::Jobs(JobAlarm::Wake(place)));
            }
        }
        self.alarm_in(6_000, Alarm::Jobs(JobAlarm::InjectFault));
    }

    fn kill_worker(&mut self, place: usize) {
        self.jobs.deaths += 1;
        let worker = &mut self.jobs.workers[place];
        worker.alive = false;
        self.jobs.left.append(&mut worker.made);
        let id = worker.id.clone();
        let working = std::mem::take(&mut worker.working);
        for (job, working) in working.into_iter().filter(|(_, w)| w.work == Work::Commit) {
            // It dies between two renames.
            let files = working.winners.outputs.len();
            let most = self.rng.usize(..=files).min(files.saturating_sub(1));
            if !working.cancel
                && files > 0
                && let Ok(found) = self.jobs.files.publish(&job, &working.winners, most)
            {
                self.world.violations.extend(found);
            }
        }
        self.jobs.files.lose_outputs(&id);
        self.alarm_in(3_000, Alarm::Jobs(JobAlarm::Start(place)));
    }

    fn set_worker_timer(&mut self, place: usize, most_millis: u64, timer: WorkerTimer) {
        let incarnation = self.jobs.workers[place].incarnation;
        self.alarm_in(most_millis, Alarm::Jobs(JobAlarm::Worker(place, incarnation, timer)));
    }

    fn deliver_to_worker(&mut self, place: usize, input: WorkerInput) {
        let is_change = matches!(input, WorkerInput::Watch(..));
        let missed = self.jobs.paused.get_mut(&place);
        if let Some(missed) = missed.filter(|missed| is_change || !missed.changes_only) {
            return missed.inputs.push(input);
        }
        if !self.jobs.workers[place].alive {
            return;
        }
        match input {
            WorkerInput::WorkerTimer(timer) => self.on_worker_timer(place, timer),
            WorkerInput::Answer(token, answer) => self.on_worker_answer(place, token, answer),
            WorkerInput::Watch(stream, kind) => {
                let worker = &mut self.jobs.workers[place];
                if worker.stream == Some(stream) {
                    match kind {
                        WatchKind::Events { events, .. } => {
                            events.iter().for_each(|event| worker.on_event(&event.event));
                        }
                        WatchKind::Canceled { .. } | WatchKind::Forbidden(_) => worker.unfollow(),
                        WatchKind::Progress | WatchKind::Created => {}
                    }
                }
            }
            WorkerInput::Lost(host) => self.disconnect_worker(place, host),
        }
        self.step_worker(place);
    }

    fn on_worker_timer(&mut self, place: usize, timer: WorkerTimer) {
        match timer {
            WorkerTimer::Tick => {
                self.jobs.workers[place].on_tick();
                if self.world.now < self.stop_at {
                    self.set_worker_timer(place, TICK, WorkerTimer::Tick);
                }
            }
            WorkerTimer::KeepAlive => self.keep_alive(place),
            WorkerTimer::Timeout(token) => {
                let worker = &mut self.jobs.workers[place];
                let waits =
                    |call: &Option<PendingCall>| call.as_ref().is_some_and(|c| c.token == token);
                if waits(&worker.session) {
                    worker.session = None;
                    self.set_worker_timer(place, TICK, WorkerTimer::KeepAlive);
                } else if waits(&worker.service) {
                    self.worker_call_fails(place);
                }
            }
            WorkerTimer::Attempt(number) => self.attempt_ends(place, number),
            WorkerTimer::Work(number) => self.work_ends(place, number),
        }
    }

    /// Sends the worker's next request, if it has one.
    fn step_worker(&mut self, place: usize) {
        let (now, worker) = (self.world.now, &mut self.jobs.workers[place]);
        if !worker.alive || worker.service.is_some() || now >= self.stop_at {
            return;
        }
        let next = worker.next(now, &mut self.rng);
        let id = worker.id.clone();
        for (job, task, attempt) in std::mem::take(&mut worker.discards) {
            self.jobs.files.discard(&id, &job, (task, attempt));
        }
        for job in std::mem::take(&mut worker.removals) {
            self.jobs.files.clean(&job);
        }
        self.schedule_begun(place);
        if let Some((purpose, request)) = next {
            self.worker_calls(place, purpose, request);
        }
    }

    /// An answer for a worker, or for a client of jobs.
    pub(super) fn on_job_answer(&mut self, token: RequestToken, answer: WireAnswer) {
        let waits =
            |call: &Option<PendingCall>| call.as_ref().is_some_and(|call| call.token == token);
        let is_its = |w: &Worker| waits(&w.service) || waits(&w.session);
        if let Some(place) = self.jobs.workers.iter().position(is_its) {
            return self.deliver_to_worker(place, WorkerInput::Answer(token, answer));
        }
        let asks = |client: &Client| client.calling == Some(token);
        if let Some(number) = self.jobs.clients.iter().position(asks) {
            self.on_job_client_answer(number, answer);
        }
    }

    pub(super) fn disconnect_workers(&mut self, host: NodeId) {
        for place in 0..self.jobs.workers.len() {
            self.deliver_to_worker(place, WorkerInput::Lost(host));
        }
        for number in 0..self.jobs.clients.len() {
            let client = &self.jobs.clients[number];
            if client.host == host && client.calling.is_some() {
                self.retry_job_client(number);
            }
        }
    }
}

/// A map for each input.
fn plan_of(spec: &JobSpec) -> JobPlan {
    let input = |path: &PathBuf| InputFile {
        path: path.clone(),
        bytes: 100,
        modified: (0, 0),
        codec: None,
        version: None,
        whole: false,
    };
    JobPlan {
        inputs: spec.inputs.iter().map(input).collect(),
        format: InputFormat::default(),
        splits: (0..spec.inputs.len()).map(|input| Split { input, start: 0, end: 100 }).collect(),
        reduces: spec.reduces.unwrap_or(1),
        cuts: Vec::new(),
        max_record_bytes: 1,
        table_seed: 0,
    }
}
