//! A program of the SDK and a client of Redis on the same lock, counter, ids and queue.

use synod::LeaseId;
use synod::client::counter::Counter;
use synod::client::ids::{IdSettings, IdSource, Layout};
use synod::client::{Kv, Remote, RemoteOptions, lock};
use synod::tasks::{NewTask, Queue};
use synod_resp::Reply::{self, Int, Nil};
use synod_testkit::redis::{Client, Nodes};
use synod_testkit::{TIMEOUT, succeed, wait_for};

fn start() -> (Nodes, Client, Remote) {
    let nodes = Nodes::start(1);
    let kv = Remote::new(&[nodes.endpoints()], RemoteOptions::default()).unwrap();
    let redis = nodes.client(0);
    (nodes, redis, kv)
}

fn text(reply: &Reply) -> String {
    match reply {
        Int(number) => number.to_string(),
        Reply::Bulk(text) | Reply::Error(text) => String::from_utf8_lossy(text).into_owned(),
        other => panic!("{other:?}"),
    }
}

async fn lease(kv: &Remote) -> LeaseId {
    kv.lease_grant(LeaseId::NONE, 600).await.unwrap().1.id
}

#[tokio::test]
async fn both_stand_in_one_line_and_who_leaves_is_not_waited_for() {
    let (nodes, mut redis, kv) = start();
    let wait_for_line = |length| {
        let line = || succeed(&["get", "door/", "--prefix", "--endpoints", &nodes.endpoints()]);
        wait_for("the line", TIMEOUT, || (line().matches("door/").count() == length).then_some(()));
    };
    let held = lock::lock(&kv, b"door", lease(&kv).await).await.unwrap();
    assert_eq!(redis.ask("SYNOD.LOCK door 600"), Nil);
    assert_eq!(redis.ask("SYNOD.LOCK door 600 WAIT 1"), Nil);
    let mut leaver = nodes.client(0);
    leaver.send(&["SYNOD.LOCK", "door", "600", "WAIT", "600"]);
    wait_for_line(2);
    redis.send(&["SYNOD.LOCK", "door", "600", "WAIT", "600"]);
    wait_for_line(3);
    drop(leaver);
    wait_for_line(2);
    lock::release(&kv, &held).await.unwrap();
    let token: i64 = text(&redis.receive()).parse().unwrap();
    assert!(token > held.revision.0);
    for wrong in [-1, 0, held.revision.0] {
        assert_eq!(redis.ask(&format!("SYNOD.UNLOCK door {wrong}")), Int(0));
    }
    assert_eq!(lock::try_lock(&kv, b"door", lease(&kv).await).await.unwrap(), None);
    assert_eq!(redis.ask(&format!("SYNOD.RENEW door {token}")), Int(600));
    assert_eq!(redis.ask(&format!("SYNOD.UNLOCK door {token}")), Int(1));
    assert!(lock::try_lock_shared(&kv, b"door", lease(&kv).await).await.unwrap().is_some());
    let shared = text(&redis.ask("SYNOD.LOCK door 600 SHARED"));
    assert_eq!(redis.ask(&format!("SYNOD.UNLOCK door {shared}")), Int(1));
    assert!(matches!(redis.ask("SYNOD.LOCK pool 600 PERMITS 3 TAKE 2"), Int(_)));
    assert_eq!(lock::try_acquire(&kv, b"pool", lease(&kv).await, 2, 3).await.unwrap(), None);
}

#[tokio::test]
async fn a_late_holder_is_fenced() {
    let (_nodes, mut redis, kv) = start();
    let late = text(&redis.ask("SYNOD.LOCK account 2"));
    let next = lock::lock(&kv, b"account", lease(&kv).await).await.unwrap().revision.0;
    assert_eq!(redis.ask(&format!("SET balance 150 FENCE {next}")), Reply::OK);
    assert!(text(&redis.ask(&format!("SET balance 101 FENCE {late}"))).starts_with("FENCED"));
    assert_eq!(redis.ask(&format!("SYNOD.RENEW account {late}")), Int(0));
    assert_eq!(redis.ask(&format!("SYNOD.UNLOCK account {late}")), Int(0));
    assert_eq!(redis.ask("GET balance"), "150".into());
}

#[tokio::test]
async fn both_count_on_one_counter_and_borrow_from_the_same_machine_numbers() {
    let (_nodes, mut redis, kv) = start();
    let counter = Counter::new(&kv, "seats");
    counter.add(5).await.unwrap();
    for (line, reply) in [
        ("SYNOD.COUNTER seats", Int(5)),
        ("SYNOD.ADD seats -6 MIN 0", Nil),
        ("SYNOD.ADD seats 1 MAX 6", Int(6)),
        ("SYNOD.REPLACE seats 5 9", Int(0)),
        ("SYNOD.REPLACE seats 6 9", Int(1)),
        ("SYNOD.ADD seats 1 ONCE order", Int(10)),
        ("SYNOD.ADD seats 1 MAX 10 ONCE order", Int(10)),
        ("SYNOD.ADD seats 1 MAX 10 ONCE other", Nil),
    ] {
        assert_eq!(redis.ask(line), reply, "{line}");
    }
    assert_eq!(counter.add_once("order", 1).await.unwrap(), 10);

    let own = IdSource::open(&kv, "synod/ids/sonyflake", IdSettings::default()).await.unwrap();
    let id = text(&redis.ask("SYNOD.ID")).parse().unwrap();
    assert_ne!(Layout::SONYFLAKE.decode(id).unwrap().machine, own.machine());
    assert!(matches!(redis.ask("SYNOD.ID UUID COUNT 3"), Reply::Array(ids) if ids.len() == 3));
}

#[tokio::test]
async fn each_does_the_tasks_of_the_other() {
    let (_nodes, mut redis, kv) = start();
    let queue = Queue::new(&kv, "mails").unwrap();
    for (command, reason, attempts) in
        [("DONE", "", 1), ("FAIL", " bounced", 1), ("FAIL", " bounced NORETRY", 5)]
    {
        let id = queue.submit(NewTask { attempts, ..NewTask::new("ann") }).await.unwrap();
        let Reply::Array(task) = redis.ask("SYNOD.TAKE mails 600") else { panic!("none is due") };
        assert_eq!([0, 1, 3].map(|at| text(&task[at])), [&id, "ann", "1"]);
        assert_eq!(redis.ask(&format!("SYNOD.{command} mails {id} 1{reason}")), Int(0));
        let lease = text(&task[2]);
        assert_eq!(redis.ask(&format!("SYNOD.{command} mails {id} {lease}{reason}")), Int(1));
    }
    assert_eq!(redis.ask("SYNOD.SUBMIT mails cid ID c DELAY 600"), "c".into());
    assert_eq!(redis.ask("SYNOD.SUBMIT mails cid ID c TIMEOUT 5 NX"), Nil);
    let id = text(&redis.ask("SYNOD.SUBMIT mails bob"));
    let task = queue.take(600).await.unwrap().unwrap().task;
    assert_eq!((task.id, task.payload.as_str()), (id, "bob"));
    assert_eq!(redis.ask("SYNOD.TAKE mails 600"), Reply::NilArray);
    let Reply::Array(counts) = redis.ask("SYNOD.QUEUE mails") else { panic!("no counts") };
    for (state, count) in [("dead", 2), ("later", 1), ("running", 1)] {
        assert!(counts.chunks(2).any(|pair| pair == [state.into(), Int(count)]), "{counts:?}");
    }
}

#[tokio::test]
async fn wrong_arguments_are_errors() {
    let (_nodes, mut redis, _) = start();
    for line in [
        "LOCK a 0",
        "LOCK a 9223372036854775807",
        "LOCK a 5 WAIT",
        "LOCK a 5 WAIT -1",
        "LOCK a 5 SHARED PERMITS 2",
        "ADD a x",
        "ADD  1",
        "ADD a 1 MIN 0 ONCE",
        "ID COUNT 10001",
        "SUBMIT a/b x",
        "SUBMIT a x PRIORITY 256",
        "DONE a b lease",
    ] {
        let printed = text(&redis.ask(&format!("SYNOD.{line}")));
        assert!(printed.starts_with("ERR "), "{line}: {printed}");
    }
}
