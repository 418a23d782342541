//! A restore stays within its team's quota, and costs the team neither deleted tables nor tasks.

use std::time::Duration;

use synod::client::{Access, Credentials, Remote, RemoteOptions};
use synod_tasks::{NewTask, Queue, QueueItem, QueueRestore, TaskStatus};
use synod_testkit::load::runtime;
use synod_testkit::{TIMEOUT, wait_for};

use super::operator::{End, Operator, has};

/// The operator of a cluster with the team `shop`.
struct Root(Operator);

impl Root {
    fn start() -> Root {
        let op = Operator::with(1, &["--jobs=false"]);
        assert_eq!(op.feed("users create root --role root --new-password-stdin", "pw").code, 0);
        op.run("auth enable");
        let root = Root(op);
        root.feed("teams create shop --new-password-stdin", "pw");
        root
    }

    fn run(&self, line: &str) -> String {
        self.0.run(&format!("{line} --user root:pw"))
    }

    fn feed(&self, line: &str, input: &str) {
        let end = self.0.feed(&format!("{line} --user root:pw"), input);
        assert_eq!(end.code, 0, "{end:?}");
    }

    fn restore(&self, flags: &str) -> End {
        self.0.insist(&format!("backups restore saved {flags} --user root:pw"))
    }

    fn used_bytes(&self) -> u64 {
        self.0.json("teams list --user root:pw")[0]["used_bytes"].as_u64().unwrap()
    }
}

/// 100 kB that cannot be compressed much.
fn data() -> String {
    (0..100_000).map(|_| fastrand::alphanumeric()).collect()
}

#[test]
fn a_restore_neither_passes_the_quota_nor_displaces_a_deleted_table() {
    let op = Root::start();
    for table in ["shop--users", "shop--invoices"] {
        op.run(&format!("tables create {table}"));
        op.run(&format!("tables put {table} 1 {}", data()));
    }
    op.run(&format!("tables put shop--invoices 2 {}", data()));
    op.run(&format!("topics produce shop--events {}", data()));
    op.run(&format!("tasks submit shop--mails {}", data()));
    op.feed("files put - shop--docs/a", &data());
    op.run(&format!("put shop--a/1 {}", data()));
    op.run("backups create saved");
    op.run("tables delete shop--invoices");
    let restore = |part: &str| op.restore(&format!("{part} --as shop--copy"));
    let parts = [
        "--table shop--users",
        "--queue shop--mails",
        "--topic shop--events",
        "--directory shop--docs",
    ];

    // The team has 500 kB. Two copies of 100 kB take the room that the deleted table of 200 kB had.
    op.run("teams alter shop --quota 750000");
    for flags in ["--etcd --prefix shop--a/ --as shop--b/", "--table shop--users --as shop--old"] {
        has(&op.restore(flags).out, "restored 1");
    }
    wait_for("the usage", TIMEOUT, || (op.used_bytes() >= 700_000).then_some(()));
    // The leader looks for tables to purge every two seconds.
    std::thread::sleep(Duration::from_secs(5));
    for part in &parts[..2] {
        restore(part).is_refusal(1, "nothing was restored: team shop would exceed its quota");
    }
    op.run("teams alter shop --quota 2MiB");
    op.run("tables undelete shop--invoices");
    for part in parts {
        has(&restore(part).out, "restored 1");
    }
}

#[test]
fn a_full_quota_refuses_restored_tasks_but_loses_none_and_lets_a_schedules_task_move() {
    let (op, runtime) = (Root::start(), runtime());
    let _entered = runtime.enter();
    let credentials = Some(Credentials { user: "root".into(), password: "pw".into() });
    let access = Access { credentials, ..Access::default() };
    let client =
        Remote::with_access(&op.0.cluster.clients(), RemoteOptions::default(), &access).unwrap();
    let queue = Queue::new(&client, "shop--mails").unwrap();
    let task = NewTask { id: Some("first".into()), ..NewTask::new(data()) };
    runtime.block_on(queue.submit(task)).unwrap();
    op.run("backups create saved");
    let mut task = runtime.block_on(queue.list_records(TaskStatus::Ready, 1)).unwrap().remove(0);
    (task.id, task.is_named) = ("nightly@1".into(), false);
    let record = serde_json::to_string(&task).unwrap();
    op.feed("put synod/tasks/shop--mails/fired/nightly@1 -", &record);
    let restore = runtime.block_on(QueueRestore::begin(queue.clone(), false)).unwrap();
    let replacing = runtime.block_on(QueueRestore::begin(queue.clone(), true)).unwrap();
    op.run("teams alter shop --quota 1000");

    let mut first = Box::new(task.clone());
    (first.id, first.is_named) = ("first".into(), true);
    let refused =
        runtime.block_on(replacing.write(QueueItem::Task { task: first, is_dead: false }));
    has(&refused.unwrap_err().to_string(), "quota");
    task.id = "second".into();
    let item = QueueItem::Task { task: Box::new(task), is_dead: false };
    has(&runtime.block_on(restore.write(item)).unwrap_err().to_string(), "quota");
    op.restore("--queue shop--mails --replace").is_refusal(1, "quota");
    has(&op.run("backups restore saved --queue shop--mails"), "existed already");
    for id in ["first", "nightly@1"] {
        assert!(runtime.block_on(queue.cancel(id)).unwrap(), "{id}");
    }
}
