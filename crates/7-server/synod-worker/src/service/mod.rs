//! A node's job service: watches the records, and acts on them as a worker and, if elected, as coordinator.
//!
//! Without a job the node only watches, so nothing is written to an unused cluster. At the first job it takes
//! a lease, registers and campaigns; a few seconds after the last one it leaves. All decisions are based on
//! the view, so after each of its own writes the service waits for the view to catch up.
//!
//! `membership.rs` joins and leaves, `coordinating.rs` and `working.rs` implement the two roles,
//! `fetching_ahead.rs` prefetches, and `failure_detector.rs` monitors neighbouring workers.

mod coordinating;
mod failure_detector;
mod fetching_ahead;
mod locality;
mod membership;
mod snapshots;
mod supervising;
#[cfg(test)]
mod tests;
mod working;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use synod_base::Revision;
use synod_client::background::LoopStatus;
use synod_client::tls::Tls;
use synod_client::{ClientError, Consistency, Kv, WatchBatch, Watcher};
use synod_jobs::cluster::names::{JobKey, Key, PREFIX};
use synod_jobs::cluster::{Change, JobId, TaskId, TaskSelector, View, WorkerId};
use synod_jobs::input::Confinement;
use synod_jobs::{JobSpec, Stores};
use tokio::runtime::Handle;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinHandle;
use tokio::time::Instant;

use super::access::JobAccess;
use super::ahead::Ahead;
use super::failpoints::Failpoints;
use super::file_cache::FileCache;
use super::folders::{folder_of, keep_logs_only, remove_folder, strip_all};
use super::host::build_of_this_program;
use super::memory::least_for;
use super::pool::Pool;
use super::records::{Applied, apply, follow};
use super::stores::{ClusterData, Renewal, stores_for_inputs};
use super::threads::{EndedAttempt, Results, StoredPlan, ThreadResult};
use super::{JobMetrics, JobsOptions};
pub use membership::JOBS_PAUSED_KEY;
use membership::Member;
use supervising::Working;
use working::Running;

/// What the service knows of its node.
#[derive(Clone, Debug)]
pub(crate) struct NodeFacts {
    pub name: String,
    /// `host:port` where other workers fetch, or `https://host:port`.
    pub address: String,
    /// For fetching from others within TLS.
    pub tls: Option<Tls>,
    pub access: JobAccess,
    /// Where map outputs are kept.
    pub folder: PathBuf,
    /// Whether jobs may run programs here.
    pub runs_commands: bool,
    /// Its machine, see [`host_of_this_process`](super::host::host_of_this_process).
    pub host: String,
    /// Where tests may hold its threads.
    pub failpoints: Failpoints,
}

/// The service; `run` is all it does.
pub(crate) struct JobService<K: Kv> {
    kv: K,
    /// Of the registration, and of writes to the records.
    status: LoopStatus,
    data: Option<ClusterData>,
    facts: NodeFacts,
    options: JobsOptions,
    confinement: Confinement,
    /// Unique to this run of the process.
    id: WorkerId,
    build: String,
    /// Computes `build` in the background, so that the first job need not wait for it.
    building: Option<JoinHandle<String>>,
    started: Instant,
    member: Option<Member<K>>,
    records: Records,
    tasks: Tasks,
    coordination: Coordination,
    stop: watch::Receiver<bool>,
    /// When true, the worker leaves as soon as no job needs it.
    drain: watch::Receiver<bool>,
}

/// The service's view of the job records.
struct Records {
    view: View,
    /// Revision of the last change made here, and when: nothing is decided before the view has it.
    last_change: (Revision, Instant),
    /// Updated from the view, if metrics are exported.
    metrics: Option<JobMetrics>,
    /// Notified when the records have been read for the first time.
    following: Option<oneshot::Sender<()>>,
}

/// The state of the worker role.
struct Tasks {
    slots: u32,
    /// Memory that its tasks may take together; `None`: what their jobs ask for.
    memory_bytes: Option<u64>,
    selector: TaskSelector,
    /// Attempts whose threads have not ended.
    running: BTreeMap<(JobId, TaskId), Running>,
    /// Attempts that have ended and are not in the records yet.
    ended: VecDeque<EndedAttempt>,
    plans: BTreeMap<JobId, Arc<StoredPlan>>,
    /// Specs of the jobs that this worker has files of.
    folders: BTreeMap<JobId, JobSpec>,
    /// The files submitted with each job.
    file_cache: BTreeMap<JobId, Arc<FileCache>>,
    /// Jobs that this worker has nothing of but logs.
    logs: BTreeSet<JobId>,
    /// Prefetched map outputs; `looked_ahead` is the time of the last scan for more.
    ahead: Ahead,
    looked_ahead: Option<Instant>,
    /// Jobs already logged as requiring another program.
    warned: BTreeSet<JobId>,
    pool: Pool,
    sender: Results,
    results: mpsc::Receiver<ThreadResult>,
}

/// The state of the coordinator role.
#[derive(Default)]
struct Coordination {
    /// The running file operation of each job.
    working: BTreeMap<JobId, Working>,
    works_begun: u64,
    failed_commits: BTreeMap<JobId, u32>,
    /// Outputs that planning created here but that are not recorded yet. If the job fails or is cancelled,
    /// its cleanup may have run before they existed.
    made: BTreeMap<JobId, JobSpec>,
    /// They outlast the role, because the next coordinator may be of a version without snapshots.
    snapshots: BTreeMap<JobId, Vec<Renewal>>,
    /// When it last left the coordination to another program.
    stood_aside: Option<Instant>,
    /// When a change of a job was last denied. Such a job is left to another coordinator for a while.
    denied: BTreeMap<JobId, Instant>,
}

impl<K: Kv> JobService<K> {
    /// The service of this node, over this store. It ends when `stop` says so.
    pub(crate) fn new(
        kv: K,
        facts: NodeFacts,
        options: JobsOptions,
        stop: watch::Receiver<bool>,
    ) -> Self {
        // A receiver without its sender keeps the last value.
        let (_, drain) = watch::channel(false);
        let slots = options.slots();
        let memory_bytes = options.budget_bytes();
        let (sender, results) = mpsc::channel(WAITING_RESULTS);
        let tasks = Tasks {
            slots,
            memory_bytes: memory_bytes.map(|bytes| bytes.max(least_for(slots))),
            selector: TaskSelector::default(),
            running: BTreeMap::new(),
            ended: VecDeque::new(),
            plans: BTreeMap::new(),
            folders: BTreeMap::new(),
            file_cache: BTreeMap::new(),
            logs: BTreeSet::new(),
            ahead: Ahead::new(facts.tls.clone(), facts.access.clone()),
            looked_ahead: None,
            warned: BTreeSet::new(),
            pool: Pool::default(),
            sender,
            results,
        };
        let records = Records {
            view: View::default(),
            last_change: (Revision(0), Instant::now()),
            metrics: None,
            following: None,
        };
        JobService {
            kv,
            status: LoopStatus::new("jobs"),
            confinement: Confinement::default(),
            facts,
            options,
            data: None,
            id: worker_id(),
            build: String::new(),
            building: None,
            started: Instant::now(),
            member: None,
            records,
            tasks,
            coordination: Coordination::default(),
            stop,
            drain,
        }
    }

    /// Also exits once `drain` is true and no job needs this worker.
    #[must_use]
    pub(crate) fn draining_when(self, drain: watch::Receiver<bool>) -> Self {
        JobService { drain, ..self }
    }

    /// What it sees is shown in these metrics.
    #[must_use]
    pub(crate) fn counting_in(mut self, metrics: JobMetrics) -> Self {
        self.records.metrics = Some(metrics);
        self
    }

    /// Limits the local files that jobs may use.
    #[must_use]
    pub(crate) fn confined(self, confinement: Confinement) -> Self {
        JobService { confinement, ..self }
    }

    /// Lets jobs use topics, tables and files.
    pub(crate) fn with_data(mut self, data: ClusterData) -> Self {
        self.data = Some(data);
        self
    }

    /// Notifies `sender` when the records have been read for the first time.
    #[must_use]
    pub(crate) fn notifying_when_following(mut self, sender: oneshot::Sender<()>) -> Self {
        self.records.following = Some(sender);
        self
    }

    /// Serves until the server stops.
    pub(crate) async fn run(mut self) {
        self.building = Some(tokio::task::spawn_blocking(build_of_this_program));
        // No record refers to the files of a previous run, but its logs can still be requested.
        self.tasks.logs = strip_all(self.facts.folder.clone()).await;
        let mut stop = self.stop.clone();
        tokio::select! {
            () = self.follow_records() => {}
            _ = stop.wait_for(|stop| *stop) => {}
        }
        for running in self.tasks.running.values() {
            running.progress.cancel();
        }
        self.stop_work();
        self.tasks.ahead.retain(|_| false);
        if let Some(member) = self.member.take() {
            // Revoke the lease, so that others need not wait for it to expire. After a timeout they must.
            drop(tokio::time::timeout(LEAVE_TIMEOUT, member.session.close()).await);
        }
        // The data folder is free once the threads have ended.
        let wait = async {
            while !self.tasks.running.is_empty() {
                match self.tasks.results.recv().await {
                    Some(ThreadResult::Attempt(EndedAttempt { held, .. })) => {
                        self.tasks.running.remove(&(held.job, held.task));
                    }
                    Some(ThreadResult::Work(..)) => {}
                    None => return,
                }
            }
        };
        drop(tokio::time::timeout(LEAVE_TIMEOUT, wait).await);
    }

    async fn follow_records(&mut self) {
        let status = LoopStatus::new("jobs");
        loop {
            // A stale read could make the worker delete files that are still needed.
            match follow(&self.kv, PREFIX, Consistency::Linearizable).await {
                Ok((view, watcher)) => {
                    self.records.view = view;
                    status.succeed();
                    if let Some(sender) = self.records.following.take() {
                        // The receiver may have been dropped.
                        let _sent: Result<(), ()> = sender.send(());
                    }
                    match self.act_on_changes(watcher).await {
                        Some(error) => {
                            tracing::debug!("jobs: the watch on the job records ended: {error}");
                        }
                        None => return,
                    }
                }
                Err(error) => status.fail_after(
                    UNREADABLE_WARNING_DELAY,
                    format!("cannot read the job records, retrying: {error}"),
                ),
            }
            let is_out = self.member.as_ref().is_none_or(|member| member.session.is_lost());
            if is_out && *self.drain.borrow() {
                // The worker is not registered and cannot reach the store: there is nothing to drain.
                return;
            }
            tokio::time::sleep(FOLLOW_PAUSE).await;
        }
    }

    /// The stores of a job with these inputs.
    fn stores(&self, inputs: &[PathBuf]) -> Stores {
        let stores =
            stores_for_inputs(self.kv.clone(), self.data.clone(), Handle::current(), inputs);
        let mut confinement = self.confinement.clone();
        // It has the map outputs and logs of other jobs.
        confinement.protected.push(self.facts.folder.clone());
        confinement.forbids_commands = !self.facts.runs_commands;
        self.facts.failpoints.stores(stores.confined(confinement))
    }

    /// Acts whenever something has changed, until the watch ends with an error, or nobody needs this
    /// worker any more.
    async fn act_on_changes(&mut self, mut watcher: Watcher) -> Option<ClientError> {
        let mut drain = self.drain.clone();
        loop {
            self.act().await;
            if let Some(metrics) = &mut self.records.metrics {
                metrics.update(&self.records.view);
            }
            let draining = *drain.borrow();
            if draining && !self.is_needed() {
                return None;
            }
            let must_tick = self.member.is_some() || self.records.view.active().next().is_some();
            let tick = async {
                if must_tick {
                    tokio::time::sleep(TICK).await
                } else {
                    std::future::pending().await
                }
            };
            let elected = async {
                let changed = match &mut self.member {
                    Some(member) => member.elected.changed().await.is_ok(),
                    None => false,
                };
                if !changed {
                    // There is no candidacy whose outcome could change.
                    std::future::pending::<()>().await;
                }
            };
            let drain_requested = async {
                if draining || drain.wait_for(|drain| *drain).await.is_err() {
                    std::future::pending::<()>().await;
                }
            };
            tokio::select! {
                batch = watcher.next() => match batch {
                    Ok(batch) => self.apply_batch(&batch),
                    Err(error) => return Some(error),
                },
                () = drain_requested => {}
                result = self.tasks.results.recv() => {
                    if let Some(result) = result {
                        self.on_result(result).await;
                    }
                }
                () = elected => self.on_election(),
                () = tick => {}
            }
            // Handle everything that is already pending as one batch.
            while let Some(batch) = watcher.next().now_or_never() {
                match batch {
                    Ok(batch) => self.apply_batch(&batch),
                    Err(error) => return Some(error),
                }
            }
            while let Ok(result) = self.tasks.results.try_recv() {
                self.on_result(result).await;
            }
        }
    }

    fn apply_batch(&mut self, batch: &WatchBatch) {
        for event in &batch.events {
            self.records.view.apply(&event.event);
            // A new job with the ID of a deleted one must not inherit its map outputs and logs.
            if event.event.kv.version == 1
                && let Some(Key::Job(id, JobKey::Record)) = Key::parse(&event.event.kv.key)
                && (self.tasks.logs.contains(&id) || self.tasks.folders.contains_key(&id))
            {
                remove_folder(folder_of(&self.facts.folder, &id));
            }
        }
    }

    async fn act(&mut self) {
        self.join_or_leave().await;
        self.remove_late_outputs();
        self.forget_old_jobs();
        self.keep_snapshots().await;
        let (revision, at) = self.records.last_change;
        // A change that deleted nothing produces no event, so the wait has a timeout. After it, the code
        // below must not mistake a claim that the view has not reached for a deleted one.
        let behind =
            self.records.view.revision() < revision && at.elapsed() < VIEW_CATCH_UP_TIMEOUT;
        if self.member.is_none() || behind {
            return;
        }
        self.coordinate().await;
        self.report_ended().await;
        self.supervise_running().await;
        self.look_ahead();
        self.claim().await;
    }

    async fn change(&mut self, change: Change) -> Applied {
        let applied = apply(&self.kv, change, Some(&self.status)).await;
        if let Applied::Yes(revision) = applied {
            self.records.last_change = (self.records.last_change.0.max(revision), Instant::now());
        }
        applied
    }

    async fn on_result(&mut self, result: ThreadResult) {
        match result {
            ThreadResult::Attempt(ended) => {
                self.tasks.running.remove(&(ended.held.job.clone(), ended.held.task));
                self.tasks.ended.push_back(ended);
            }
            ThreadResult::Work(id, number, result) => self.on_work(&id, number, result).await,
        }
    }

    /// Removes what was kept for jobs that need it no longer.
    fn forget_old_jobs(&mut self) {
        let active: BTreeSet<JobId> =
            self.records.view.active().map(|(id, ..)| id.clone()).collect();
        // Stop prefetching before the folders are removed.
        self.tasks.ahead.retain(|id| active.contains(id));
        self.tasks.warned.retain(|id| active.contains(id));
        self.tasks.plans.retain(|id, _| active.contains(id));
        self.coordination.failed_commits.retain(|id, _| active.contains(id));
        let busy: BTreeSet<&JobId> = self.tasks.running.keys().map(|(id, _)| id).collect();
        let folder = &self.facts.folder;
        self.tasks.folders.retain(|id, _| {
            let needed = active.contains(id)
                || busy.contains(id)
                || self.coordination.working.contains_key(id);
            if !needed {
                keep_logs_only(folder_of(folder, id));
                self.tasks.logs.insert(id.clone());
            }
            needed
        });
        let (jobs, folders) = (&self.records.view.jobs, &self.tasks.folders);
        self.tasks.file_cache.retain(|id, _| folders.contains_key(id));
        self.tasks.logs.retain(|id| {
            let known = jobs.contains_key(id);
            if !known && !folders.contains_key(id) {
                remove_folder(folder_of(folder, id));
            }
            known && !folders.contains_key(id)
        });
    }
}

/// A random ID for this run of the process.
fn worker_id() -> WorkerId {
    let name = format!("w-{:016x}", fastrand::u64(..));
    name.parse().expect("it holds letters, digits and a dash")
}

/// Deadlines are looked at this often.
const TICK: Duration = Duration::from_millis(250);
/// Between attempts to follow the records.
const FOLLOW_PAUSE: Duration = Duration::from_millis(200);
/// Records that cannot be read for so long are worth a warning.
const UNREADABLE_WARNING_DELAY: Duration = Duration::from_secs(5);
/// The timeout for each step of a graceful shutdown.
const LEAVE_TIMEOUT: Duration = Duration::from_millis(500);
/// How long the view may be behind a change of this node's own.
const VIEW_CATCH_UP_TIMEOUT: Duration = Duration::from_secs(1);
/// The capacity of the result channel; threads block when it is full.
const WAITING_RESULTS: usize = 64;
/// Commits that may fail before the job does.
const COMMIT_TRIES: u32 = 3;
