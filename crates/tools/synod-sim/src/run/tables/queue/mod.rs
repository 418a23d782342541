//! The tasks workload: every process submits and runs tasks, while the queue's partitions are created, moved
//! and removed, and its tasks move between them and its keys. Transactions enqueue and cancel some tasks.
//!
//! - `task`: an acknowledged task never succeeds, a refused or canceled one runs, two workers run one at the
//!   same time, or one attempt runs twice. A lookup misses a task, a duplicate is reported wrongly, or a
//!   result is not that of its task.
//! - `tables-settle`: a task stays in the queue.

pub(super) mod link;
mod transactions;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use fastrand::Rng;
use synod_client::{Embedded, Happened, NodeHandle, Session};
use synod_tables::Router;
use synod_tasks::{NewTask, Task, TaskCounts, TaskError, TaskOptions, WorkerOptions};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::checker::Shared;
use super::work::{alter, change_site, pause};

pub(super) type Queue = synod_tasks::Queue<Embedded>;

/// Coverage counters: each event must occur in some seed.
pub(super) const COUNTED: &str = "submissions cancellations attempts lost_workers taken_tasks \
    batches partitionings refused_removals removals lost_answers alterations backups replacements \
    lookups duplicates reschedulings forced_cancellations results time_limits upgrades moves \
    committed_tasks committed_cancellations";

/// Tasks by their payloads.
#[derive(Clone, Debug, Default)]
pub(super) struct TaskHistory {
    must_succeed: BTreeSet<String>,
    must_not_run: BTreeSet<String>,
    /// Their first attempt on a worker hangs until its time limit.
    hanging: BTreeSet<String>,
    running: BTreeSet<String>,
    attempts: BTreeSet<(String, u32)>,
    succeeded: BTreeSet<String>,
    /// The queue was found empty at the end, so the workers stop.
    is_drained: bool,
}

impl TaskHistory {
    pub fn forget_workers(&mut self) {
        self.running.clear();
        self.is_drained = false;
    }
}

/// Starts the clients of a running host.
pub(super) fn start(
    tasks: &mut JoinSet<()>,
    node: &NodeHandle,
    checker: &Shared,
    rng: &mut Rng,
    nodes: u64,
) -> Box<Queue> {
    let (kv, ids) =
        (link::connect(tasks, node.clone(), checker.clone(), rng.fork()), checker.clone());
    let queue = Queue::new(&kv, "q").expect("the name is valid");
    let queue = queue.with_ids(Arc::new(move |_| ids.open().number().to_string()));
    tasks.spawn(submit(queue.clone(), checker.clone(), rng.fork()));
    tasks.spawn(reschedule(queue.clone(), checker.clone(), rng.fork()));
    tasks.spawn(work(queue.clone(), checker.clone(), rng.fork()));
    tasks.spawn(take(queue.clone(), checker.clone(), rng.fork()));
    tasks.spawn(work_in_batches(kv, queue.clone(), checker.clone(), rng.fork()));
    let router = Router::new(node.clone());
    tasks.spawn(transactions::commit(queue.clone(), router.clone(), checker.clone(), rng.fork()));
    tasks.spawn(move_tasks(router.clone(), checker.clone(), rng.fork()));
    tasks.spawn(operate(queue.clone(), router, checker.clone(), rng.fork(), nodes));
    Box::new(queue)
}

async fn submit(queue: Queue, checker: Shared, mut rng: Rng) {
    while !checker.open().is_healed {
        let payload = checker.open().number().to_string();
        let task = NewTask {
            delay: Duration::from_millis(if rng.u8(..4) == 0 { rng.u64(..1_000) } else { 0 }),
            priority: rng.u8(4..7),
            attempts: u32::MAX,
            backoff: Duration::ZERO,
            ..NewTask::new(payload.clone())
        };
        match queue.submit(task).await {
            Ok(id) if rng.u8(..10) == 0 => {
                if queue.cancel(&id).await == Ok(true) {
                    checker.open().count("cancellations");
                    checker.open().tasks.must_not_run.insert(payload);
                }
            }
            Ok(id) if rng.u8(..20) == 0 => {
                // An attempt that was claimed before may still start.
                pause(&mut rng, 300).await;
                if queue.force_cancel(&id).await == Ok(true) {
                    checker.open().count("forced_cancellations");
                    let is_back = matches!(queue.get(&id).await, Ok(Some(_)));
                    checker
                        .open()
                        .require(!is_back, "task", || format!("{id} was canceled, but exists"));
                }
            }
            Ok(id) => {
                checker.open().count("submissions");
                checker.open().tasks.must_succeed.insert(payload.clone());
                if rng.u8(..8) == 0 {
                    look_up(&queue, &checker, &id, &payload).await;
                }
            }
            Err(TaskError::Client(error)) if error.happened() == Happened::Unknown => {}
            Err(_) => _ = checker.open().tasks.must_not_run.insert(payload),
        }
        pause(&mut rng, 400).await;
    }
}

/// Replaces delayed tasks under their IDs, by ones with a time limit.
async fn reschedule(queue: Queue, checker: Shared, mut rng: Rng) {
    while !checker.open().is_healed {
        let id = format!("named-{}", checker.open().number());
        let task = |payload: &str, delay_seconds| NewTask {
            id: Some(id.clone()),
            delay: Duration::from_secs(delay_seconds),
            attempts: u32::MAX,
            backoff: Duration::ZERO,
            ..NewTask::new(format!("{id}{payload}"))
        };
        let (first, second, repeated) = (task("-first", 2), task("", 0), task("-repeated", 0));
        let options = TaskOptions::default().timeout(Duration::from_millis(500));
        checker.open().tasks.hanging.insert(id.clone());
        // The first submission's lost attempts fail once the cancellation has revoked their lease. If that
        // has failed too, one of them may take the ID again.
        if queue.submit(first).await.is_ok()
            && queue.cancel(&id).await == Ok(true)
            && queue.submit_with(second, options.clone()).await.is_ok_and(|own| !own.is_duplicate)
        {
            checker.open().count("reschedulings");
            checker.open().tasks.must_succeed.insert(id.clone());
            checker.open().tasks.must_not_run.insert(repeated.payload.clone());
            pause(&mut rng, 3_000).await;
            if let Ok(own) = queue.submit_with(repeated, options).await {
                checker.open().count("duplicates");
                checker
                    .open()
                    .require(own.is_duplicate, "task", || format!("{id} was stored twice"));
            }
            look_up(&queue, &checker, &id, &id).await;
        }
        pause(&mut rng, 5_000).await;
    }
}

/// A task that was not canceled is found until it succeeds. Its result is its payload.
async fn look_up(queue: &Queue, checker: &Shared, id: &str, payload: &str) {
    let Ok(found) = queue.get(id).await else { return };
    let result = queue.result(id).await;
    let mut checker = checker.open();
    checker.count("lookups");
    let is_right = match &found {
        Some(details) => details.task.payload == payload,
        None => checker.tasks.succeeded.contains(payload),
    };
    checker.require(is_right, "task", || format!("the lookup of {id} gave {found:?}"));
    if let Ok(Some(result)) = result {
        checker.count("results");
        checker.require(result == payload, "task", || format!("{id} has the result {result}"));
    }
}

async fn work(queue: Queue, checker: Shared, mut rng: Rng) {
    let (options, seed) = (WorkerOptions { slots: rng.usize(1..8), lease_seconds: 4 }, rng.u64(..));
    let handle = |task: Task| {
        let mut rng = Rng::with_seed(seed ^ checker.open().number());
        let hangs = task.begun == 1 && checker.open().tasks.hanging.contains(&task.payload);
        let attempt = Attempt::begin(&checker, task);
        async move {
            if hangs {
                std::future::pending::<()>().await;
            }
            pause(&mut rng, 200).await;
            attempt.end(rng.u8(..5) > 0)
        }
    };
    let stop = async {
        while !checker.open().tasks.is_drained {
            sleep(Duration::from_millis(500)).await;
        }
    };
    let result = Box::pin(queue.work_with_results(options, handle, stop)).await;
    checker.open().require(result.is_ok(), "task", || format!("a worker ended with {result:?}"));
}

/// A worker over HTTP. It keeps its lease after errors, so a claim that it does not recover never ends.
async fn work_in_batches(kv: Embedded, queue: Queue, checker: Shared, mut rng: Rng) {
    while !checker.open().tasks.is_drained {
        pause(&mut rng, 500).await;
        let Ok(session) = Session::open(&kv, 4).await else { continue };
        let work = async {
            while !checker.open().tasks.is_drained {
                run_batch(&queue, &session, &checker, &mut rng).await;
                pause(&mut rng, 2_000).await;
            }
        };
        tokio::select! {
            biased;
            () = session.lost() => {}
            () = work => {}
        }
    }
}

async fn run_batch(queue: &Queue, session: &Session<Embedded>, checker: &Shared, rng: &mut Rng) {
    let (lease, deadline) = (session.lease(), Instant::now() + Duration::from_millis(300));
    let claimed = queue.claim_batch(lease, rng.usize(..6), Some(&BTreeSet::new()), deadline).await;
    // Some answers are lost between the node and the worker.
    let Some(tasks) = claimed.ok().filter(|tasks| !tasks.is_empty() && rng.u8(..4) > 0) else {
        return;
    };
    checker.open().count("batches");
    let mut outcomes = BTreeMap::new();
    for task in tasks {
        let name = synod_tasks::Attempt {
            id: task.id.clone(),
            attempt: task.begun,
            due_ms: Some(task.due_ms),
        };
        let outcome = Attempt::begin(checker, task.into()).end(rng.u8(..5) > 0);
        outcomes.insert(name, outcome.map_err(Into::into));
    }
    while queue.finish_batch(lease, outcomes.clone()).await.is_err() {
        pause(rng, 400).await;
    }
}

/// A consumer without a worker. Its lease may be over when it gets the task, so it may overlap with others.
async fn take(queue: Queue, checker: Shared, mut rng: Rng) {
    while !checker.open().is_healed {
        if let Ok(Some(taken)) = queue.take(3).await
            && rng.bool()
        {
            checker.open().count("taken_tasks");
            checker.open().tasks.succeeded.insert(taken.task.payload.clone());
            let _ended_or_not =
                queue.end_with_result(&taken.task.id, taken.lease, Ok(taken.task.payload)).await;
        }
        pause(&mut rng, 3_000).await;
    }
}

async fn operate(queue: Queue, router: Router, checker: Shared, mut rng: Rng, nodes: u64) {
    let mut is_removing = false;
    while !checker.open().is_healed {
        if is_removing {
            is_removing = queue.set_partitions(0).await.is_err();
            checker.open().count(if is_removing { "refused_removals" } else { "removals" });
        } else if queue.partition_count().await == Ok(0) {
            if queue.set_partitions(rng.u32(1..=3)).await.is_ok() {
                checker.open().count("partitionings");
            }
        } else if rng.u64(..4 * nodes) == 0 {
            if queue.upgrade().await.is_ok() {
                checker.open().count("upgrades");
                let _grown_or_not = queue.set_partitions(rng.u32(1..=3)).await;
            }
        } else {
            match rng.u64(..20 * nodes) {
                0 => is_removing = true,
                1..4 => drop(alter(&router, &checker, &mut rng, &["tasks:q"]).await),
                4..8 => drop(change_site(&router, &checker, &mut rng, nodes).await),
                _ => {}
            }
        }
        pause(&mut rng, 1_000).await;
    }
}

/// Only the leader does this in a server, but a former leader may go on for a while.
async fn move_tasks(router: Router, checker: Shared, mut rng: Rng) {
    while !checker.open().tasks.is_drained {
        if synod_tasks::move_queues(&router).await == Ok(true) {
            checker.open().count("moves");
        } else {
            pause(&mut rng, 2_000).await;
        }
    }
}

/// The problem, until the queue is empty.
pub(super) async fn inspect(queue: &Queue, checker: &Shared) -> Option<String> {
    if checker.open().tasks.is_drained {
        return None;
    }
    let acknowledged = checker.open().tasks.must_succeed.clone();
    let counts = queue.counts().await.map(|counts| TaskCounts { workers: 0, ..counts });
    if counts != Ok(TaskCounts::default()) {
        return Some(format!("the queue has {counts:?}"));
    }
    let mut checker = checker.open();
    let lost = &acknowledged - &checker.tasks.succeeded;
    checker.require(lost.is_empty(), "task", || format!("{lost:?} have never succeeded"));
    checker.tasks.is_drained = true;
    None
}

/// It is dropped with its worker.
struct Attempt(Shared, String);

impl Attempt {
    fn begin(shared: &Shared, task: Task) -> Self {
        let (mut checker, payload) = (shared.open(), &task.payload);
        let TaskHistory { running, attempts, must_not_run, hanging, .. } = &mut checker.tasks;
        for (holds, otherwise) in [
            // A claim's answer may arrive after the time limit, when the next attempt has begun.
            (running.insert(payload.clone()) || hanging.contains(payload), "runs on two workers"),
            (attempts.insert((payload.clone(), task.begun)), "has had this attempt"),
            (!must_not_run.contains(payload), "was refused or canceled"),
        ] {
            checker.require(holds, "task", || format!("{task:?} {otherwise}"));
        }
        checker.count(if task.error.contains("lost") { "lost_workers" } else { "attempts" });
        if task.error.contains("time limit") {
            checker.count("time_limits");
        }
        Attempt(shared.clone(), task.payload)
    }

    fn end(self, succeeds: bool) -> Result<String, String> {
        self.0.open().tasks.succeeded.extend(succeeds.then(|| self.1.clone()));
        succeeds.then(|| self.1.clone()).ok_or_else(|| "it has failed".into())
    }
}

impl Drop for Attempt {
    fn drop(&mut self) {
        self.0.open().tasks.running.remove(&self.1);
    }
}
