//! The workflows workload: every process starts, signals and cancels runs, and is their worker.
//!
//! Signals race with timeouts, cancellations and lost leases, while the table of runs splits and moves. In a
//! second queue, runs expire at once, and their IDs are used again. `history.rs` is the checker.

mod functions;
mod history;

use std::time::Duration;

use fastrand::Rng;
use synod_client::{Embedded, NodeHandle};
use synod_tables::{Router, Scheme, TableError, Tables, Transaction};
use synod_tasks::workflows::{RunState, WorkflowError, WorkflowService};
use synod_tasks::{Queue, TaskError, TaskStatus, WorkerOptions};
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::checker::Shared;
use super::queue::link;
use super::work::{alter, change_site, pause};
pub(super) use history::RunHistory;

type Workflows = synod_tasks::workflows::Workflows<Embedded>;

/// Coverage counters: each event must occur in some seed.
pub(super) const COUNTED: &str = "starts committed_starts signals cancellations forced_cancellations \
    received_signals timeouts compensations failed_children repeated_steps expiries splits lost_answers";

#[derive(Clone)]
pub(super) struct Clients {
    router: Router,
    runs: Workflows,
    checker: Shared,
}

/// Starts the clients of a running host.
pub(super) fn start(
    tasks: &mut JoinSet<()>,
    (node, router): (&NodeHandle, &Router),
    checker: &Shared,
    rng: &mut Rng,
    nodes: u64,
) -> Box<Clients> {
    // Only this link offers the watches that a worker needs. With the host's router, fewer answers are lost.
    let (kv, is_lossy) =
        (link::connect(tasks, node.clone(), checker.clone(), rng.fork()), rng.bool());
    let open = |queue| match is_lossy {
        true => Workflows::new(&kv, queue),
        false => Workflows::with_router(&kv, queue, router),
    };
    let [runs, brief] = [RUNS, BRIEF].map(|queue| open(queue).expect("the name is valid"));
    let clients = Clients { router: router.clone(), runs: runs.clone(), checker: checker.clone() };
    for queue in [runs, brief.clone()] {
        tasks.spawn(clients.clone().work(queue, rng.fork()));
    }
    for _ in 0..2 {
        tasks.spawn(clients.clone().start_runs(rng.fork()));
    }
    tasks.spawn(clients.clone().reuse_ids(brief, rng.fork()));
    tasks.spawn(clients.clone().maintain(rng.fork()));
    tasks.spawn(clients.clone().operate(rng.fork(), nodes));
    Box::new(clients)
}

impl Clients {
    /// The problem, until all runs have ended and were checked.
    pub async fn inspect(&self) -> Option<String> {
        if self.checker.open().runs.is_drained {
            return None;
        }
        let problem =
            Box::pin(self.check_runs()).await.unwrap_or_else(|error| Some(error.to_string()));
        self.checker.open().runs.is_drained = problem.is_none();
        problem
    }

    async fn start_runs(self, mut rng: Rng) {
        while !self.checker.open().is_healed {
            let _done_or_not = Box::pin(self.start_and_disturb(&mut rng)).await;
            pause(&mut rng, 1_500).await;
        }
    }

    async fn start_and_disturb(&self, rng: &mut Rng) -> Result<(), WorkflowError> {
        let id = format!("run-{}", self.checker.open().number());
        let plan = functions::plan(rng);
        if rng.u8(..3) == 0 {
            let task = self.runs.start_task("parent", &id, &plan).await?;
            self.router.commit_transaction(Transaction::default().enqueue(RUNS, task)).await?;
            self.checker.open().count("committed_starts");
        } else {
            self.runs.start("parent", &id, &plan).await?;
            self.checker.open().count("starts");
        }
        self.checker.open().runs.started.insert(id.clone());
        for _ in 0..rng.u8(..4) {
            pause(rng, 1_000).await;
            match rng.u8(..8) {
                0 => {
                    self.runs.cancel(&id).await?;
                    self.checker.open().count("cancellations");
                }
                1 => {
                    if self.runs.force_cancel(&id).await? {
                        self.checker.open().count("forced_cancellations");
                        self.checker.open().runs.forced.insert(id.clone());
                    }
                }
                _ => self.signal(&id, rng.u8(1..3)).await?,
            }
        }
        Ok(())
    }

    async fn signal(&self, id: &str, copies: u8) -> Result<(), WorkflowError> {
        let number = self.checker.open().number();
        for _ in 0..copies {
            self.runs.signal_once(id, "go", &number.to_string(), &number).await?;
            self.checker.open().runs.signals.insert((id.into(), number));
        }
        self.checker.open().count("signals");
        Ok(())
    }

    async fn reuse_ids(self, brief: Workflows, mut rng: Rng) {
        while !self.checker.open().is_healed {
            let (id, number) = (format!("id-{}", rng.u8(..3)), self.checker.open().number());
            let _started_or_not = brief.start("echo", &id, &number).await;
            pause(&mut rng, 2_000).await;
        }
    }

    async fn work(self, queue: Workflows, mut rng: Rng) {
        let options = WorkerOptions { slots: rng.usize(2..8), lease_seconds: 3 };
        let stop = async {
            while !self.checker.open().runs.is_drained {
                sleep(Duration::from_millis(500)).await;
            }
        };
        let definitions = functions::definitions(&self.checker, rng.u64(..));
        let result = Box::pin(queue.work(options, definitions, stop)).await;
        let what = || format!("a worker ended with {result:?}");
        self.checker.open().require(result.is_ok(), "workflow-state", what);
    }

    /// Only the leader does this in a server, but a former leader may go on for a while.
    async fn maintain(self, mut rng: Rng) {
        let open = |queue| WorkflowService::new(&self.router, queue).expect("the name is valid");
        let (runs, brief, mut cursor) = (open(RUNS), open(BRIEF), None);
        while !self.checker.open().runs.is_drained {
            let _repaired_or_not = Box::pin(runs.repair(&mut cursor)).await;
            if Box::pin(brief.expire(Duration::ZERO)).await.is_ok_and(|count| count > 0) {
                self.checker.open().count("expiries");
            }
            pause(&mut rng, 4_000).await;
        }
    }

    async fn operate(self, mut rng: Rng, nodes: u64) {
        let Clients { router, checker, .. } = &self;
        let create = || router.create_table(EFFECTS, Scheme::Hash(2));
        while !matches!(create().await, Ok(_) | Err(TableError::Exists(_))) {
            pause(&mut rng, 300).await;
        }
        while !checker.open().is_healed {
            let at = ["run/", "run/run-3", "run/run-6"][rng.usize(..3)];
            match rng.u8(..6) {
                0 | 1 if router.split(RUNS_TABLE, at).await.is_ok() => {
                    checker.open().count("splits")
                }
                2 => drop(router.merge(RUNS_TABLE, at).await),
                3 => drop(alter(router, checker, &mut rng, &[RUNS_TABLE, EFFECTS]).await),
                4 => drop(change_site(router, checker, &mut rng, nodes).await),
                _ => {}
            }
            pause(&mut rng, 1_000 * nodes).await;
        }
    }

    /// Describes the tasks of a run, for the report of a failure.
    async fn tasks_of(&self, id: &str) -> Result<Vec<String>, TaskError> {
        let (queue, mut found) = (Queue::new(self.router.store(), RUNS)?, Vec::new());
        for status in [TaskStatus::Ready, TaskStatus::Running, TaskStatus::Later, TaskStatus::Dead]
        {
            let mut tasks = queue.list_records(status, 1_000).await?;
            tasks.retain(|task| task.id.split('@').next() == Some(id));
            found.extend(tasks.iter().map(|task| format!("{status:?} {task:?}")));
        }
        Ok(found)
    }

    async fn ids_in(&self, state: Option<RunState>) -> Result<Vec<String>, WorkflowError> {
        let (mut ids, mut cursor) = (Vec::new(), None::<String>);
        loop {
            let page = self.runs.list(state, cursor.as_deref()).await?;
            ids.extend(page.runs.into_iter().map(|run| run.id));
            cursor = page.next;
            if cursor.is_none() {
                return Ok(ids);
            }
        }
    }
}

const RUNS: &str = "runs";
const RUNS_TABLE: &str = "runs_synod-runs";
const BRIEF: &str = "brief";
/// Each step adds 1 to the row `RUN/STEP`.
const EFFECTS: &str = "effects";
