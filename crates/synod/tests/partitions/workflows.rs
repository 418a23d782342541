//! Workflows through the Rust SDK, the command line and the console. The simulator covers their races.

use std::future::pending;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Duration;

use serde_json::{Value, json};
use synod::client::{Remote, RemoteOptions};
use synod::tables::{Scheme, TableError, Tables, Transaction};
use synod::tasks::{NewTask, Queue, TaskFailure, WorkerOptions};
use synod::workflows::{Definitions, Retries, Run, RunError, RunState, WorkflowError, Workflows};
use synod_testkit::cluster::Cluster;
use synod_testkit::web_client::WebClient;
use synod_testkit::{TIMEOUT, refused, succeed, synod, wait_for};
use tokio::runtime::Builder;
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};

/// The error of a task whose worker has crashed.
const LOST: &str = "its worker was lost";

struct Node {
    cluster: Cluster,
    remote: Remote,
    runs: Workflows<Remote>,
}

impl Node {
    async fn start() -> Self {
        Node::of(Cluster::start(1)).await
    }

    async fn of(cluster: Cluster) -> Self {
        let remote = Remote::new(&cluster.clients(), RemoteOptions::default()).unwrap();
        remote.create_table("rows", Scheme::Hash(2)).await.unwrap();
        Node { runs: Workflows::new(&remote, "q").unwrap(), cluster, remote }
    }

    /// The worker has its own thread, because commands block the test's. Dropping the result kills it.
    fn work(&self, definitions: Definitions) -> oneshot::Sender<()> {
        let (endpoints, (alive, killed)) = (self.cluster.clients(), oneshot::channel());
        let work = async move {
            let remote = Remote::new(&endpoints, RemoteOptions::default()).unwrap();
            let runs = Workflows::new(&remote, "q").unwrap();
            let options = WorkerOptions { slots: 4, lease_seconds: 2 };
            tokio::select! {
                ended = runs.work(options, definitions, pending()) => ended.unwrap(),
                _ = killed => {}
            }
        };
        let runtime = Builder::new_current_thread().enable_all().build().unwrap();
        std::thread::spawn(move || runtime.block_on(work));
        alive
    }

    fn run(&self, line: &str) -> String {
        let endpoints = self.cluster.endpoints();
        succeed(&Vec::from_iter(line.split(' ').chain(["--endpoints", &endpoints]))).trim().into()
    }

    fn refuse(&self, line: &str) -> String {
        let endpoints = self.cluster.endpoints();
        refused(&Vec::from_iter(line.split(' ').chain(["--endpoints", &endpoints])), 1)
    }

    /// It gets the role with its name, and the password `secret`.
    fn create_user(&self, name: &str) {
        let password = self.cluster.folder().join("password");
        std::fs::write(&password, "secret").unwrap();
        let mut command = synod(&["users", "create", name, "--role", name, "--new-password-stdin"]);
        command.env("SYNOD_ENDPOINTS", self.cluster.endpoints());
        assert!(command.stdin(std::fs::File::open(password).unwrap()).status().unwrap().success());
    }

    fn restore_runs(&self, backup: &str) {
        let restore = format!("backups restore {backup} --table q_synod-runs");
        assert!(self.refuse(&format!("{restore} --replace")).contains("queue q exists"));
        self.run("tables delete q_synod-runs");
        self.run("del synod/tasks/q/ --prefix");
        self.run(&restore);
    }

    fn web(&self) -> WebClient {
        WebClient::at(&self.cluster.clients()[0])
    }

    async fn wait_until(&self, id: &str, state: RunState) {
        let reached = async {
            while self.runs.describe(id).await.unwrap().info.state != state {
                sleep(Duration::from_millis(20)).await;
            }
        };
        timeout(TIMEOUT, reached).await.expect("the run has not reached its state");
    }

    async fn result(&self, id: &str) -> Result<Value, WorkflowError> {
        timeout(TIMEOUT, self.runs.result(id)).await.expect("the run has not ended")
    }

    async fn count(&self, key: &str) -> u32 {
        let value = self.remote.get_row("rows", key).await.unwrap();
        value.map_or(0, |value| str::from_utf8(&value).unwrap().parse().unwrap())
    }
}

/// A step that adds to the row with its name.
async fn add(run: &mut Run, name: &str) -> Result<(), RunError> {
    let step = run.step(name, |txn| async move {
        txn.add("rows", name, 1, ..);
        Ok(())
    });
    step.await
}

async fn confirm(mut run: Run, timeout_ms: Option<u64>) -> Result<Option<u32>, RunError> {
    add(&mut run, "reserve").await?;
    let answer = run.receive("answer", "yes", timeout_ms.map(Duration::from_millis)).await;
    if answer.is_err() {
        add(&mut run, "release").await?;
    }
    answer
}

/// It fails until the row `open` exists.
async fn gated(mut run: Run, (): ()) -> Result<(), RunError> {
    add(&mut run, "before").await?;
    let step =
        run.step_with("gate", Retries::new(2, Duration::from_millis(10)), |txn| async move {
            txn.add("rows", "passed", 1, ..);
            txn.get("rows", "open").await?.map(drop).ok_or(TaskFailure::from("it is <closed>"))
        });
    step.await
}

async fn fan_out(mut run: Run, (): ()) -> Result<Vec<bool>, RunError> {
    let children = [run.child("a", "gated", &()).await?, run.child("b", "confirm", &1).await?];
    let mut outcomes = Vec::new();
    for child in &children {
        outcomes.push(run.join::<Value>(child).await.is_ok());
    }
    Ok(outcomes)
}

fn definitions() -> Definitions {
    Definitions::default().with("confirm", confirm).with("gated", gated).with("fan-out", fan_out)
}

#[tokio::test]
async fn runs_get_signals_timeouts_cancellations_and_the_outcomes_of_their_children() {
    let node = Node::start().await;
    let task = node.runs.start_task("confirm", "early", &()).await.unwrap();
    node.remote.commit_transaction(Transaction::default().enqueue("q", task)).await.unwrap();
    assert_eq!(node.runs.describe("early").await.unwrap().info.state, RunState::Running);
    assert_eq!(node.runs.signal_once("early", "yes", "s", &7).await, Ok(true));
    assert_eq!(node.runs.signal_once("early", "yes", "s", &8).await, Ok(false));
    assert_eq!(node.runs.start("gated", "early", &()).await, Ok(false));
    assert_eq!(node.runs.signal("absent", "yes", &7).await, Err(WorkflowError::NotFound));

    let _worker = node.work(definitions());
    for (id, timeout_ms) in [("late", Some(3_600_000)), ("silent", Some(50)), ("canceled", None)] {
        assert_eq!(node.runs.start("confirm", id, &timeout_ms).await, Ok(true));
    }
    node.runs.start("fan-out", "parent", &()).await.unwrap();
    node.wait_until("late", RunState::Waiting).await;
    node.runs.signal("late", "yes", &9).await.unwrap();
    node.runs.cancel("canceled").await.unwrap();
    assert_eq!(node.result("early").await, Ok(json!(7)));
    assert_eq!(node.result("late").await, Ok(json!(9)));
    assert_eq!(node.result("silent").await, Ok(Value::Null));
    assert_eq!(node.result("canceled").await, Err(WorkflowError::Canceled));
    assert_eq!(node.result("parent").await, Ok(json!([false, true])));
    assert!(matches!(node.runs.signal("late", "yes", &1).await, Err(WorkflowError::Refused(_))));
    let counts =
        [node.count("reserve").await, node.count("release").await, node.count("passed").await];
    assert_eq!(counts, [5, 1, 0]);
    // The signal has removed the timer.
    assert_eq!(Queue::new(&node.remote, "q").unwrap().counts().await.unwrap().later, 0);
}

#[tokio::test]
async fn changed_code_continues_a_run_after_a_restart_and_a_name_used_twice_fails_it() {
    async fn changed(mut run: Run, (): ()) -> Result<Option<u32>, RunError> {
        add(&mut run, "inserted").await?;
        confirm(run, Some(0)).await
    }
    async fn twice(mut run: Run, (): ()) -> Result<(), RunError> {
        add(&mut run, "same").await?;
        add(&mut run, "same").await
    }
    let mut node = Node::start().await;
    let worker = node.work(definitions());
    node.runs.start("confirm", "old", &()).await.unwrap();
    node.wait_until("old", RunState::Waiting).await;
    drop(worker);
    node.cluster.nodes[0].kill();
    node.cluster.nodes[0].start();
    node.cluster.nodes[0].wait_ready();
    let _worker = node.work(Definitions::default().with("confirm", changed).with("twice", twice));
    node.runs.signal("old", "yes", &1).await.unwrap();
    assert_eq!(node.result("old").await, Ok(json!(1)));
    assert_eq!([node.count("reserve").await, node.count("inserted").await], [1, 1]);
    node.runs.start("twice", "bug", &()).await.unwrap();
    let failure = WorkflowError::Failed("two steps have the name \"same\"".into());
    assert_eq!((node.result("bug").await, node.count("same").await), (Err(failure), 1));
}

#[tokio::test]
async fn an_operator_is_alerted_to_a_failed_run_and_repairs_it() {
    let node = Node::start().await;
    let (_worker, web) = (node.work(definitions()), node.web());
    node.run("workflows start q r gated");
    assert!(node.refuse("workflows wait q r").contains("it is <closed>"));
    web.wait_for("/metrics", r#"synod_workflows_failed{queue="q"} 1"#);
    web.wait_for("/alerts", "workflow-runs");
    let listed: Value = node.run("workflows list q --state failed --json").parse().unwrap();
    assert_eq!((&listed["id"], &listed["error"]), (&json!("r"), &json!("it is <closed>")));
    let described = node.run("workflows describe q r");
    assert!(described.lines().any(|line| line.starts_with("gate ") && line.contains("failed")));
    assert!(node.refuse("workflows cancel q r").contains("retry it"));

    node.run("tables put rows open 1");
    let page = web.get("/console/workflows").follow("q").follow("failed").follow("r");
    let page = page.assert_contains("it is &lt;closed&gt;").assert_contains("<rect ");
    page.assert_contains("2 failed attempts").press("Retry", &[]).is(200);
    assert_eq!(node.run("workflows wait q r"), "null");
    assert_eq!([node.count("before").await, node.count("passed").await], [1, 1]);
    web.wait_for("/metrics", "synod_workflows_failed_or_stuck 0");

    node.run("workflows start q s confirm");
    let page = web.get("/console/workflows/run?queue=q&id=s");
    page.press("Send", &[("name", "yes"), ("payload", "5")]).is(200);
    assert_eq!(node.run("workflows wait q s"), "5");
    node.run("workflows start q t confirm");
    web.get("/console/workflows/run?queue=q&id=t")
        .follow("Cancel by force")
        .press("Cancel run", &[]);
    assert!(node.refuse("workflows wait q t").contains("canceled"));
}

#[tokio::test]
async fn a_run_whose_task_is_dead_fails_and_one_whose_task_is_gone_gets_another() {
    let node = Node::start().await;
    let queue = Queue::new(&node.remote, "q").unwrap();
    node.runs.start("confirm", "robbed", &0).await.unwrap();
    let taken = queue.take(60).await.unwrap().unwrap();
    assert!(queue.end(&taken.task.id, taken.lease, Ok(())).await.unwrap());
    let task = NewTask { id: Some("dead".into()), attempts: 12, ..NewTask::new("confirm") };
    queue.submit(NewTask { backoff: Duration::ZERO, ..task }).await.unwrap();
    let crashes = async {
        while node.runs.describe("dead").await.unwrap().info.state != RunState::Failed {
            match queue.take(60).await.unwrap() {
                Some(taken) if taken.task.id == "dead" => {
                    queue.end(&taken.task.id, taken.lease, Err(LOST.into())).await.unwrap();
                    let error = node.runs.describe("dead").await.unwrap().info.error;
                    assert!(error.unwrap().contains(LOST));
                }
                Some(taken) => drop(queue.end(&taken.task.id, taken.lease, Ok(())).await.unwrap()),
                None => sleep(Duration::from_millis(20)).await,
            }
        }
    };
    timeout(TIMEOUT, crashes).await.unwrap();
    let _worker = node.work(definitions());
    assert_eq!(node.result("robbed").await, Ok(Value::Null));
    let Err(WorkflowError::Failed(error)) = node.result("dead").await else { panic!() };
    assert!(error.contains("no worker could continue"), "{error}");
    assert_eq!(queue.counts().await.unwrap().dead, 0);
}

#[tokio::test]
async fn a_retry_goes_past_a_compensation_only_by_force() {
    static IS_FIXED: AtomicBool = AtomicBool::new(false);
    async fn book(mut run: Run, issues: bool) -> Result<(), RunError> {
        add(&mut run, "hold").await?;
        if !IS_FIXED.load(Ordering::SeqCst) {
            add(&mut run, "release").await?;
            return Err(RunError::Failed("typo".into()));
        }
        if issues { add(&mut run, "issue").await } else { Ok(()) }
    }
    let node = Node::start().await;
    let _worker = node.work(Definitions::default().with("book", book));
    for id in ["true", "false"] {
        node.run(&format!("workflows start q {id} book {id}"));
        node.wait_until(id, RunState::Failed).await;
    }
    IS_FIXED.store(true, Ordering::SeqCst);
    for id in ["true", "false"] {
        node.runs.retry(id).await.unwrap();
        assert!(node.refuse(&format!("workflows wait q {id}")).contains("step \"release\""));
    }
    assert_eq!(node.count("issue").await, 0);
    node.run("workflows retry q true --force");
    assert_eq!((node.result("true").await, node.count("issue").await), (Ok(Value::Null), 1));
}

#[tokio::test]
async fn a_fix_takes_a_compensating_run_forward_only_by_force() {
    static IS_FIXED: AtomicBool = AtomicBool::new(false);
    async fn book(mut run: Run, (): ()) -> Result<(), RunError> {
        if !IS_FIXED.load(Ordering::SeqCst) {
            run.begin_compensation("undo", "typo").await;
            add(&mut run, "release").await?;
            run.receive::<u32>("refund", "refunded", None).await?;
            return Err(RunError::Failed("typo".into()));
        }
        add(&mut run, "issue").await
    }
    let node = Node::start().await;
    let _worker = node.work(Definitions::default().with("book", book));
    node.runs.start("book", "r", &()).await.unwrap();
    node.wait_until("r", RunState::Waiting).await;
    IS_FIXED.store(true, Ordering::SeqCst);
    node.runs.signal("r", "refunded", &1).await.unwrap();
    assert!(node.refuse("workflows wait q r").contains("step \"undo\""));
    assert_eq!([node.count("release").await, node.count("issue").await], [1, 0]);
    node.run("workflows retry q r --force");
    assert_eq!((node.result("r").await, node.count("issue").await), (Ok(Value::Null), 1));
}

#[tokio::test]
async fn a_cancellation_reaches_the_compensation_in_changed_code() {
    static IS_CHANGED: AtomicBool = AtomicBool::new(false);
    async fn book(mut run: Run, (): ()) -> Result<(), RunError> {
        let is_changed = IS_CHANGED.load(Ordering::SeqCst);
        if is_changed {
            add(&mut run, "audit").await?;
            run.sleep("added", Duration::ZERO).await?;
        }
        add(&mut run, "hold").await?;
        let name = if is_changed { "renamed" } else { "paid" };
        let paid = run.receive::<u32>(name, "paid", None).await;
        add(&mut run, if paid.is_ok() { "issue" } else { "release" }).await?;
        paid.map(drop)
    }
    let node = Node::start().await;
    let _worker = node.work(Definitions::default().with("book", book));
    node.runs.start("book", "r", &()).await.unwrap();
    node.wait_until("r", RunState::Waiting).await;
    IS_CHANGED.store(true, Ordering::SeqCst);
    node.runs.cancel("r").await.unwrap();
    assert_eq!(node.result("r").await, Err(WorkflowError::Canceled));
    assert_eq!([node.count("release").await, node.count("issue").await], [1, 0]);
}

#[tokio::test]
async fn an_outage_is_no_attempt_of_a_step() {
    static CALLS: AtomicU32 = AtomicU32::new(0);
    async fn read(mut run: Run, (): ()) -> Result<(), RunError> {
        let step = run.step_with("read", Retries::new(1, Duration::ZERO), |_| async {
            match CALLS.fetch_add(1, Ordering::SeqCst) {
                0 => Err(TableError::NoRoom.into()),
                1 | 2 => Err(TableError::Unavailable("no leader".into()).into()),
                _ => Ok(()),
            }
        });
        step.await
    }
    let node = Node::start().await;
    let _worker = node.work(Definitions::default().with("read", read));
    node.runs.start("read", "r", &()).await.unwrap();
    assert_eq!(node.result("r").await, Ok(Value::Null));
    assert_eq!(node.runs.describe("r").await.unwrap().steps[0].failures, 0);
}

#[tokio::test]
async fn an_invalid_task_and_a_failed_child_that_nobody_joins_raise_the_alert() {
    async fn forget(mut run: Run, (): ()) -> Result<(), RunError> {
        run.child("a", "gated", &()).await.map(drop)
    }
    let node = Node::start().await;
    assert!(node.runs.start_task("billing/ok", "r", &()).await.is_err());
    assert!(
        node.runs.set_schedule(&"s".repeat(110), "0 0 1 1 *", "UTC", "gated", &()).await.is_err()
    );
    node.runs.set_schedule("s", "0 0 1 1 *", "UTC", "gated", &()).await.unwrap();
    node.run("tables describe q_synod-runs");
    let _worker = node.work(definitions().with("forget", forget));
    node.run("tasks submit q billing/ok --id bad --attempts 1");
    node.run("workflows start q r forget");
    node.web().wait_for("/metrics", r#"synod_workflows_failed{queue="q"} 2"#);
    assert!(node.run("workflows list q --state failed").contains("task bad is no valid start"));
    assert_eq!(Queue::new(&node.remote, "q").unwrap().counts().await.unwrap().dead, 0);
}

#[tokio::test]
async fn restored_runs_continue_after_their_stored_steps_and_later_ones_can_start_again() {
    let node = Node::start().await;
    let start = async |id: &str, delay_ms| {
        let task = node.runs.start_task("confirm", id, &1).await.unwrap();
        let txn = Transaction::default().enqueue("q", task.delay(Duration::from_millis(delay_ms)));
        node.remote.commit_transaction(txn).await.unwrap();
    };
    let too_early = node.cluster.folder().join("too-early").display().to_string();
    node.run(&format!("backups create {too_early}"));
    let worker = node.work(definitions());
    node.runs.start("confirm", "r", &3_600_000).await.unwrap();
    node.wait_until("r", RunState::Waiting).await;
    let refusal = node.refuse(&format!("backups restore {too_early} --table q_synod-runs"));
    assert!(refusal.contains("no table") && !refusal.contains("delete"), "{refusal}");
    start("delayed", 3_600_000).await;
    let backup = node.cluster.folder().join("backup").display().to_string();
    node.run(&format!("backups create {backup}"));
    node.run("workflows signal q r yes 1");
    start("later", 0).await;
    assert_eq!(
        (node.result("r").await, node.result("later").await),
        (Ok(json!(1)), Ok(json!(null)))
    );
    drop(worker);

    node.restore_runs(&backup);
    let _worker = node.work(definitions());
    node.run("workflows signal q r yes 2");
    start("later", 0).await;
    assert_eq!(
        (node.result("r").await, node.result("later").await),
        (Ok(json!(2)), Ok(json!(null)))
    );
    assert_eq!(node.runs.describe("delayed").await.unwrap().steps, []);
    assert_eq!(node.count("reserve").await, 3);
}

#[tokio::test]
async fn a_restored_moment_has_the_runs_that_no_worker_had_begun() {
    let folder = tempfile::tempdir().unwrap();
    let location = folder.path().display().to_string();
    let flags = ["--backup-to", &location, "--recovery-window", "1d"];
    let node = Node::of(Cluster::start_with(1, &flags)).await;
    let task = node.runs.start_task("confirm", "unbegun", &1).await.unwrap();
    node.remote.commit_transaction(Transaction::default().enqueue("q", task)).await.unwrap();
    let restore = format!("backups restore {location} --at now");
    let printed = wait_for("a moment with the task", TIMEOUT, || {
        let line =
            format!("{restore} --queue q --as probe --endpoints {}", node.cluster.endpoints());
        let output = synod(&Vec::from_iter(line.split(' '))).output().unwrap();
        String::from_utf8(output.stdout).ok().filter(|text| text.contains("restored 1 task"))
    });
    assert!(!printed.contains("synod-restore-"), "{printed}");
    node.run(&format!("{restore} --table q_synod-runs --as old_synod-runs"));
    let run = Workflows::new(&node.remote, "old").unwrap().describe("unbegun").await.unwrap();
    assert_eq!(run.info.state, RunState::Running);
}

#[tokio::test]
async fn a_start_is_refused_if_its_run_could_not_keep_its_promises() {
    let node = Node::start().await;
    node.run("tasks partitions old 0");
    let refusal = Workflows::new(&node.remote, "old").unwrap().start_task("w", "r", &()).await;
    assert!(matches!(refusal, Err(TableError::Invalid(why)) if why.contains("tasks upgrade old")));
    let task = node.runs.start_task("w", "r", &()).await.unwrap().require_new();
    let refusal = node.remote.commit_transaction(Transaction::default().enqueue("q", task)).await;
    assert!(matches!(refusal, Err(TableError::Invalid(why)) if why.contains("start of a run")));
    let start =
        json!({"queue": "q", "workflow": "w", "id": "r", "payload": "1", "require_new": true});
    let schedule =
        json!({"cron": "* * * * *", "workflow": "w", "payload": "1", "skip_overlapping": true});
    for (method, path, body, words) in [
        (
            "POST",
            "workflows/q",
            json!({"workflow": "w", "id": "r", "payload": "visa"}),
            "must be JSON",
        ),
        ("POST", "txn", json!({"enqueue": [start]}), "cannot be used"),
        ("PUT", "schedules/q/s", schedule, "cannot be used"),
    ] {
        let response = node.web().send(method, &format!("/synod/v1/{path}"), &body.to_string());
        response.is(400).assert_contains(words);
    }
}

#[tokio::test]
async fn a_full_quota_refuses_new_runs_but_not_a_forced_cancellation() {
    let node = Node::start().await;
    node.runs.start("confirm", "r", &()).await.unwrap();
    node.run("quotas set table q_synod-runs 1");
    assert!(node.refuse("workflows start q other confirm").contains("quota"));
    assert_eq!(node.runs.force_cancel("r").await, Ok(true));
    assert_eq!(node.result("r").await, Err(WorkflowError::Canceled));
}

#[tokio::test]
async fn the_right_on_a_queue_covers_its_runs_but_not_the_rows_of_their_steps() {
    let node = Node::start().await;
    node.runs.start("confirm", "r", &()).await.unwrap();
    let task = Queue::new(&node.remote, "q").unwrap().take(60).await.unwrap().unwrap().task;
    for (name, access) in [("reader", "read"), ("worker", "readwrite")] {
        node.run(&format!("roles create {name}"));
        node.run(&format!("roles grant {name} {access} queue q"));
        node.create_user(name);
    }
    node.create_user("root");
    node.run("auth enable");
    let [reader, worker] =
        ["reader:secret", "worker:secret"].map(|user| node.web().logged_in(user));
    reader.get("/synod/v1/workflows/q/r").is(200);
    reader.get("/console/workflows/run?queue=q&id=r").is(200).assert_lacks("Send a signal");
    reader.send("POST", "/synod/v1/workflows/q/r/cancel", "").is(403);
    worker.get("/synod/v1/tables/q_synod-runs/rows").is(403);
    worker.get("/synod/v1/workflows/other").is(403);
    assert!(
        node.refuse("workflows retry q r --user reader:secret").contains("readwrite on queue q")
    );

    let turn: u64 = task.id.strip_prefix("r@").unwrap().parse().unwrap();
    let write = json!({ "write": [{ "table": "rows", "put": "k", "value": "1" }] });
    for (transaction, status) in [(write, 403), (json!({}), 200)] {
        let step = json!({ "turn": turn, "name": "a", "transaction": transaction }).to_string();
        worker.send("POST", "/synod/v1/workflows/q/r/step", &step).is(status);
    }
}

#[tokio::test]
async fn the_page_of_a_queue_shows_its_schedules_and_limits_and_finds_a_task() {
    let node = Node::start().await;
    node.run("tasks cron mails nightly @daily all --time-zone Europe/Berlin");
    node.run("tasks limit mails --running 17");
    node.run("tasks submit mails needle --id wanted --delay 1h");
    node.run("tasks submit mails hay");
    let page = |query: &str| node.web().get(&format!("/console/tasks/view?queue=mails{query}"));
    page("").assert_contains("Europe/Berlin").assert_contains("<dd>17<").assert_lacks("needle");
    page("&find=wanted").assert_contains("Found: later").assert_contains("needle");
    page("&find=other").assert_contains("Not found");
}
