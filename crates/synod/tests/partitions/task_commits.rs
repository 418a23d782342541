//! Queues as part of a commit, and their moves between partitions and keys. The simulator covers their
//! faults.

use std::time::Duration;

use synod::client::{Remote, RemoteOptions};
use synod::tables::{FailedStep, GroupId, Scheme, TableError, Tables, Transaction, TxnTask};
use synod::tasks::{Limits, NewTask, Queue, Task, TaskStatus, WorkerOptions};
use synod_tasks::{QueueItem, QueueRestore, Restored, TaskDelivery, TaskRecord};
use synod_testkit::cluster::Cluster;
use synod_testkit::{TIMEOUT, refused, succeed};

struct Node {
    cluster: Cluster,
    remote: Remote,
    queue: Queue<Remote>,
}

impl Node {
    async fn start() -> Self {
        let cluster = Cluster::start(1);
        let remote = Remote::new(&cluster.clients(), RemoteOptions::default()).unwrap();
        remote.create_table("rows", Scheme::Hash(2)).await.unwrap();
        Node { queue: Queue::new(&remote, "q").unwrap(), cluster, remote }
    }

    fn run(&self, line: &str) -> String {
        let endpoints = self.cluster.endpoints();
        succeed(&Vec::from_iter(line.split(' ').chain(["--endpoints", &endpoints]))).trim().into()
    }

    fn refuse(&self, line: &str) -> String {
        let endpoints = self.cluster.endpoints();
        refused(&Vec::from_iter(line.split(' ').chain(["--endpoints", &endpoints])), 1)
    }

    async fn restore(&self, item: QueueItem, replace: bool) {
        let restore = QueueRestore::begin(self.queue.clone(), replace).await.unwrap();
        assert_eq!(restore.write(item).await.unwrap(), Restored::Written);
        restore.finish().await;
    }

    /// Takes the next task and lets it succeed, with its payload as the result.
    async fn run_next(&self) -> Option<String> {
        let taken = self.queue.take(60).await.unwrap()?;
        let result = Ok(taken.task.payload.clone());
        assert!(self.queue.end_with_result(&taken.task.id, taken.lease, result).await.unwrap());
        Some(taken.task.payload)
    }

    async fn run_all(&self) -> Vec<String> {
        let mut payloads = Vec::new();
        while let Some(payload) = self.run_next().await {
            payloads.push(payload);
        }
        payloads
    }
}

fn enqueue(task: TxnTask) -> Transaction {
    Transaction::default().put("rows", 1, "x").enqueue("q", task)
}

fn in_q(id: &str) -> Vec<(String, String)> {
    vec![("q".into(), id.into())]
}

#[tokio::test]
async fn the_next_call_sees_the_tasks_of_a_commit_in_their_order() {
    let node = Node::start().await;
    let mut expected = Vec::new();
    for number in (0..30).rev() {
        let (id, timer) =
            (format!("task-{number}"), TxnTask::new("").delay(Duration::from_secs(600)));
        let txn = enqueue(TxnTask::new(&id).id(&id)).enqueue("q", timer.id("timer"));
        assert_eq!(node.remote.commit_transaction(txn).await.unwrap().duplicates, []);
        expected.push(id);
        assert_eq!(node.queue.counts().await.unwrap().ready, expected.len() as u64);
        assert!(node.queue.cancel("timer").await.unwrap());
    }
    let dependent = NewTask { after: vec!["task-0".into()], ..NewTask::new("last") };
    node.queue.submit(NewTask { priority: 0, ..dependent }).await.unwrap();
    expected.push("last".into());
    assert_eq!(node.run_all().await, expected);
    assert!(!node.run("get synod/tasks/q/ --prefix").contains("task-"));
}

#[tokio::test]
async fn a_commit_names_its_duplicates_or_fails_on_them() {
    let node = Node::start().await;
    let alarm = |payload: &str| TxnTask::new(payload).id("alert");
    node.remote.commit_transaction(enqueue(alarm("morning"))).await.unwrap();
    assert_eq!(node.run_all().await, ["morning"]);

    let second = |ids: [&str; 2]| {
        let txn = Transaction::default().request_id("second");
        ids.into_iter().fold(txn, |txn, id| txn.enqueue("q", TxnTask::new(id).id(id)))
    };
    for (ids, is_retry) in [(["other", "alert"], false), (["alert", "other"], true)] {
        let result = node.remote.commit_transaction(second(ids)).await.unwrap();
        assert_eq!((result.repeated, result.duplicates), (is_retry, in_q("alert")));
    }

    let strict = enqueue(TxnTask::new("never")).put("rows", 2, "y");
    let strict = strict.enqueue("q", alarm("evening").require_new());
    let result = node.remote.commit_transaction(strict).await.unwrap();
    assert_eq!(result.failed, Some(FailedStep::Task(1)));
    assert_eq!(node.remote.get_row("rows", 2).await.unwrap(), None);
    let function = node.remote.transact_with(|txn| async move {
        txn.enqueue("q", alarm("night").require_new());
        Ok::<_, TableError>(())
    });
    assert_eq!(function.await, Err(TableError::DuplicateTask("alert".into())));
    assert_eq!(node.run_all().await, ["other"]);
}

#[tokio::test]
async fn a_transaction_replaces_a_running_task_whose_step_then_fails() {
    let node = Node::start().await;
    node.run("tasks partitions q 3");
    node.run("tasks submit q old --id timer");
    let generated = node.run("tasks submit q delayed --delay 1h");
    let old = node.queue.take(60).await.unwrap().unwrap().task;
    let txn = enqueue(TxnTask::new("new").id("timer")).cancel("q", "missing");
    let result = node.remote.commit_transaction(txn.cancel("q", "timer").cancel("q", &generated));
    assert_eq!(result.await.unwrap().canceled, [in_q("timer"), in_q(&generated)].concat());

    let step = Transaction::default().put("rows", 2, "expired").finish(old.completion("q"));
    assert_eq!(node.remote.commit_transaction(step).await, Err(TableError::TaskLost));
    let attempt = vec![(old.id, old.due_ms)];
    assert_eq!(node.queue.canceled_among(attempt.clone()).await.unwrap(), attempt);
    assert_eq!(node.run_all().await, ["new"]);
    assert_eq!(node.queue.counts().await.unwrap().later, 0);
}

#[tokio::test]
async fn a_cancellation_stops_its_attempt_and_not_that_of_the_restored_task() {
    for is_in_keys in [true, false] {
        let node = Node::start().await;
        if is_in_keys {
            node.run(r#"put synod/tasks/q/storage {"in":"keys"}"#);
        }
        let task = TaskRecord { id: "invoice".into(), is_named: true, ..TaskRecord::default() };
        let task = Box::new(TaskRecord { due_ms: 1, attempts: 5, ..task });
        let restore_and_take = async || {
            node.restore(QueueItem::Task { task: task.clone(), is_dead: false }, false).await;
            let taken = node.queue.take(60).await.unwrap().unwrap().task;
            (taken.id, taken.due_ms)
        };
        let mut attempts = vec![restore_and_take().await];
        for is_forced in [true, is_in_keys] {
            if is_forced {
                assert!(node.queue.force_cancel("invoice").await.unwrap());
            } else {
                let txn = Transaction::default().put("rows", 1, "x").cancel("q", "invoice");
                node.remote.commit_transaction(txn).await.unwrap();
            }
            let canceled = attempts.clone();
            attempts.push(restore_and_take().await);
            assert_eq!(node.queue.canceled_among(attempts.clone()).await.unwrap(), canceled);
        }
    }
}

#[tokio::test]
async fn a_schedule_that_a_restore_replaces_still_skips_overlapping_runs() {
    let node = Node::start().await;
    let entry = |payload: &str, next_ms: u64| {
        let task = TaskRecord { id: "tick".into(), attempts: 5, ..TaskRecord::default() };
        let task = Task::from(TaskRecord { payload: payload.into(), ..task });
        let value = serde_json::json!({
            "pattern": "* * * * * *", "task": task, "next_ms": next_ms, "skips_overlapping": true
        });
        QueueItem::Setting { key: "cron3/tick".into(), value: value.to_string().into() }
    };
    node.restore(entry("current", 2_000), false).await;
    assert_eq!(node.queue.take(60).await.unwrap().unwrap().task.id, "tick@2000");

    node.restore(entry("saved", 1_000), true).await;
    let restored = node.queue.cron().await.unwrap().remove(0);
    assert_eq!(restored.task.payload, "saved");
    assert!(restored.next_ms > 2_000, "the next run has gone back");
    let skip = async {
        while node.queue.schedules().await.unwrap()[0].skipped_runs == 0 {
            assert!(node.queue.take(60).await.unwrap().is_none(), "two runs overlap");
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    tokio::time::timeout(TIMEOUT, skip).await.unwrap();
}

#[tokio::test]
async fn a_queue_keeps_everything_when_it_moves_to_its_keys_and_is_upgraded() {
    let node = Node::start().await;
    node.run("tasks limit q --running 7");
    node.run("tasks submit q result --id done");
    node.run_all().await;
    node.run("tasks submit q bad --id dead --attempts 1");
    let failing = node.queue.take(60).await.unwrap().unwrap();
    node.run("tasks submit q waiting --id waiting --after dead");
    node.run("tasks submit q later --id later --delay 1h --time-limit 5s");
    let payloads = Vec::from_iter((0..300).map(|number| number.to_string()));
    node.queue.submit_all(payloads.iter().map(NewTask::new)).await.unwrap();
    assert!(node.refuse("tasks partitions q 0").contains("once none of them is running"));
    node.queue.end("dead", failing.lease, Err("no good".into())).await.unwrap();
    let moved = async { while node.queue.set_partitions(0).await.is_err() {} };
    tokio::time::timeout(TIMEOUT, moved).await.unwrap();

    assert_eq!(node.run("tasks partitions q"), "0");
    assert_eq!(node.queue.result("done").await.unwrap().as_deref(), Some("result"));
    let later = node.queue.get("later").await.unwrap().unwrap();
    assert_eq!((later.status, later.timeout), (TaskStatus::Later, Some(Duration::from_secs(5))));
    let cancellation =
        node.remote.commit_transaction(Transaction::default().cancel("q", "later")).await;
    assert!(
        matches!(cancellation, Err(TableError::Invalid(why)) if why.contains("tasks upgrade q"))
    );
    node.run("tasks retry q dead");
    assert_eq!(node.run_all().await, [&payloads[..], &["bad".into(), "waiting".into()]].concat());
    assert!(node.refuse("tasks upgrade q").contains("has tasks"));
    node.run("tasks cancel q later");
    node.run("tasks upgrade q");

    assert_eq!(node.run("tasks partitions q"), "1");
    assert_eq!(node.queue.update_limits(|_| Limits::default()).await.unwrap().running, Some(7));
    let result =
        node.remote.commit_transaction(enqueue(TxnTask::new("").id("done"))).await.unwrap();
    assert_eq!(result.duplicates, in_q("done"));
    node.run("tasks submit q new --id new --after done --after waiting");
    assert_eq!(node.run_all().await, ["new"]);
}

#[tokio::test]
async fn an_upgrade_is_refused_while_a_task_of_any_state_is_in_the_keys() {
    let node = Node::start().await;
    node.run(r#"put synod/tasks/q/storage {"in":"keys"}"#);
    let require_refusal = || {
        assert!(node.refuse("tasks upgrade q").contains("has tasks"));
        assert_eq!(node.run("tasks partitions q"), "0");
    };
    node.run("tasks submit q failing --id first --attempts 1");
    require_refusal();
    let running = node.queue.take(60).await.unwrap().unwrap();
    require_refusal();
    node.queue.end("first", running.lease, Err("no good".into())).await.unwrap();
    require_refusal();
    node.run("tasks submit q waiting --id second --after first");
    node.run("tasks cancel q first");
    require_refusal();
    node.run("tasks cancel q second");
    node.run("tasks upgrade q");
}

#[tokio::test]
async fn a_client_that_has_used_the_keys_follows_an_upgrade_at_once() {
    let node = Node::start().await;
    node.run(r#"put synod/tasks/q/storage {"in":"keys"}"#);
    let [single, bulk] = [(); 2].map(|()| Queue::new(&node.remote, "q").unwrap());
    for is_upgraded in [false, true] {
        single.submit(NewTask::new("single")).await.unwrap();
        bulk.submit_all([NewTask::new("bulk")]).await.unwrap();
        assert_eq!(node.run("get synod/tasks/q/ready/ --prefix").is_empty(), is_upgraded);
        assert_eq!(node.run_all().await.len(), 2);
        node.queue.upgrade().await.unwrap();
    }
}

#[tokio::test]
async fn the_tasks_in_an_outbox_follow_an_upgrade() {
    let node = Node::start().await;
    node.run(r#"put synod/tasks/q/storage {"in":"keys"}"#);
    let (mut delivery, mut sequence) = (TaskDelivery::new("q"), 0);
    let mut deliver = async |ids: &[&str]| {
        let tasks = ids.iter().map(|id| {
            sequence += 1;
            let (is_named, payload) = (!id.contains('@'), format!("{id} {sequence}"));
            let task = TaskRecord { id: (*id).into(), is_named, payload, ..TaskRecord::default() };
            (GroupId(9), sequence, TaskRecord { attempts: 1, ..task })
        });
        delivery.deliver(&node.remote, tasks.collect(), 0).await.unwrap();
    };
    deliver(&["before"]).await;
    assert_eq!(node.run_all().await, ["before 1"]);
    node.run("tasks upgrade q");
    node.run("tasks submit q submitted --id after");

    deliver(&["before", "after", "new", "new", "9-6@0"]).await;
    assert_eq!(node.run("get synod/tasks/q/ready/ --prefix"), "");
    assert_eq!(node.queue.counts().await.unwrap().ready, 3);
    let result = node.remote.commit_transaction(enqueue(TxnTask::new("").id("new"))).await.unwrap();
    assert_eq!(result.duplicates, in_q("new"));
    let mut payloads = node.run_all().await;
    payloads.sort();
    assert_eq!(payloads, ["9-6@0 6", "new 4", "submitted"]);
}

#[tokio::test]
async fn a_worker_ends_an_attempt_that_its_transaction_has_not_finished() {
    let node = Node::start().await;
    for id in ["finished", "refused", "other"] {
        node.run(&format!("tasks submit q payload --id {id}"));
    }
    let handle = |task: Task| {
        let (remote, mut finish) =
            (node.remote.clone(), task.completion("q").result("by the step"));
        async move {
            finish.attempt += u32::from(task.id == "other");
            let most = i64::from(task.id != "refused");
            let txn = Transaction::default().add("rows", task.id, 1, ..=most).finish(finish);
            drop(remote.commit_transaction(txn).await);
            Ok("by the worker".to_owned())
        }
    };
    let last = async {
        while node.queue.result("other").await.unwrap().is_none() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    let work = node.queue.work_with_results(WorkerOptions::default(), handle, last);
    tokio::time::timeout(TIMEOUT, work).await.unwrap().unwrap();
    for (id, result) in [("finished", "step"), ("refused", "worker"), ("other", "worker")] {
        assert_eq!(node.queue.result(id).await.unwrap(), Some(format!("by the {result}")));
    }
}

#[tokio::test]
async fn a_slow_importer_does_not_bring_back_a_canceled_task_of_a_schedule() {
    let node = Node::start().await;
    node.run(r#"put synod/tasks/other/storage {"in":"keys"}"#);
    let id = node.run("tasks submit other payload");
    let stored = node.run("get synod/tasks/other/ready/ --prefix");
    let fire = format!("put synod/tasks/q/fired/{id} {}", &stored[stored.find('{').unwrap()..]);
    node.run("tasks upgrade q");
    node.run(&fire);
    let cancel = |id: &str| node.remote.commit_transaction(Transaction::default().cancel("q", id));
    assert_eq!(cancel("unknown").await.unwrap().canceled, []);
    assert!(node.queue.cancel(&id).await.unwrap());
    node.run(&fire);
    assert_eq!(node.queue.get(&id).await, Ok(None));
    assert_eq!(node.run_next().await, None);
}

#[tokio::test]
async fn the_keys_of_a_queue_cannot_give_it_more_partitions() {
    let node = Node::start().await;
    node.run("put synod/tasks/q/partitions 16");
    node.run(r#"put synod/tasks/q/storage {"in":"partitions"}"#);
    node.run("tasks submit q payload");
    assert_eq!(
        (node.run("tasks partitions q"), node.run_all().await),
        ("1".into(), vec!["payload".into()])
    );
}

#[tokio::test]
async fn deleting_its_keys_deletes_a_queue() {
    let node = Node::start().await;
    for round in ["first", "second"] {
        node.run(&format!("tasks submit q {round} --id same"));
        assert_eq!(node.queue.get("same").await.unwrap().unwrap().task.payload, round);
        node.run("del synod/tasks/q/ --prefix");
        assert_eq!(node.run_next().await, None);
    }
    node.run("tasks submit q deleted --id same");
    node.run("del synod/tasks/q/ --prefix");
    node.run("tasks partitions q 0");
    node.run("tasks upgrade q");
    assert_eq!(node.queue.get("same").await, Ok(None));
}

#[tokio::test]
async fn a_worker_stops_the_tasks_of_a_deleted_queue_and_serves_the_next() {
    let node = Node::start().await;
    let (started, mut handlers) = tokio::sync::mpsc::unbounded_channel();
    let handle = |task: Task| {
        let (is_running, has_stopped) = tokio::sync::oneshot::channel::<()>();
        started.send((task.payload, has_stopped)).unwrap();
        async move {
            let _is_running = is_running;
            std::future::pending::<Result<(), String>>().await
        }
    };
    let work = node.queue.work(WorkerOptions::default(), handle, std::future::pending());
    let check = async {
        for payload in ["first", "second"] {
            node.queue.submit(NewTask::new(payload)).await.unwrap();
            let (actual, has_stopped) = handlers.recv().await.unwrap();
            assert_eq!(actual, payload);
            node.run("del synod/tasks/q/ --prefix");
            has_stopped.await.unwrap_err();
        }
    };
    tokio::select! {
        ended = work => panic!("the worker ended with {ended:?}"),
        checked = tokio::time::timeout(TIMEOUT, check) => checked.unwrap(),
    }
}
