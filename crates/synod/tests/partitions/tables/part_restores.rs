//! Restoring a table, a topic, a directory, a queue or Consul's keys into a running cluster.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread;
use std::time::Duration;

use serde_json::Value;
use synod::client::Kv;
use synod::tables::{Ask, Settings, TableError, Tables, Transaction, TxnRecord};
use synod_base::LeaseId;
use synod_files::objects::property::{ACL, OWNERSHIP, PUBLIC_ACCESS_BLOCK, TAGS};
use synod_files::objects::{Draft, Publication};
use synod_files::{FileError, Files};
use synod_kafka_wire::Record;
use synod_kafka_wire::batch::{BatchEncoder, Producer};
use synod_kafka_wire::messages::MetadataRequest;
use synod_tables::{DraftCall, draft_name};
use synod_tasks::{NewTask, Queue, TaskStatus};
use synod_testkit::kafka_connection::Connection;
use synod_testkit::load::{remote, runtime};
use synod_testkit::port::Ports;
use synod_testkit::{TIMEOUT, http, wait_for};
use synod_topics::{TopicClient, TopicSettings};

use super::operator::{Operator, has};

const NOTHING: [Value; 0] = [];
/// Above the numbers that the application of a test commits.
const FIRST_PROBE: u64 = 1 << 40;

fn with_kafka() -> (Operator, Ports) {
    let port = Ports::claim(1);
    (Operator::with(1, &["--jobs=false", "--listen-kafka", &port.address(0)]), port)
}

#[test]
fn a_draft_is_hidden_takes_no_used_name_and_ends_with_its_lease() {
    let ((op, port), runtime) = (with_kafka(), runtime());
    let _entered = runtime.enter();
    let client = remote(&op.cluster.clients());
    let lease = runtime.block_on(client.lease_grant(LeaseId::NONE, 600)).unwrap().1.id;
    let draft = draft_name("orders", lease);
    let id = runtime.block_on(async {
        client.create_table(&draft, Settings::default()).await.unwrap();
        let topics = TopicClient::new(client.clone());
        topics.create_topic(&draft, TopicSettings::default()).await.unwrap();
        client.describe_table(&draft).await.unwrap().id()
    });
    assert_eq!([op.json("tables list"), op.json("topics list")], [NOTHING, NOTHING]);
    let mut kafka = Connection::open(&port.address(0));
    assert!(kafka.call(&MetadataRequest { topics: None, ..Default::default() }).topics.is_empty());
    assert!(kafka.read(&draft, 0).is_err());

    op.create("orders");
    op.run("tables put orders 1 new");
    let call = DraftCall::Publish { id, replace: false };
    let published = runtime.block_on(client.ask(Ask::Draft { table: draft, call }));
    assert_eq!(published, Err(TableError::Exists("orders".into())));
    runtime.block_on(client.lease_revoke(lease)).unwrap();
    wait_for("the removal of the drafts", TIMEOUT, || {
        (!op.run("get synod/tables/ --prefix --keys-only").contains('~')).then_some(())
    });
    assert_eq!(op.json("tables list --deleted"), NOTHING);
    assert_eq!(op.run("tables get orders 1 --values-only"), "new\n");
}

#[test]
fn a_replaced_table_passes_on_its_quota_and_waits_for_its_feed() {
    let op = Operator::with(1, &["--jobs=false"]);
    op.create("orders --by range");
    op.run("tables put orders 1 old");
    op.run("backups create saved");
    op.run("tables put orders 1 new");
    op.run("quotas set table orders 1MiB");
    op.run("feeds create changes --table orders --topic changes");
    let restore = "backups restore saved --table orders --replace";
    op.insist(restore).is_refusal(1, "feed changes uses it");
    op.run("feeds delete changes");
    op.run(restore);
    assert_eq!(op.run("tables get orders 1 --values-only"), "old\n");
    has(&op.run("quotas list"), "1.0 MiB");
    op.run("tables undelete orders --replace");
    assert_eq!(op.run("tables get orders 1 --values-only"), "new\n");
}

#[test]
fn each_committed_record_is_once_in_a_replaced_topic_or_in_its_replacement() {
    let op = Operator::with(1, &["--jobs=false"]);
    op.create("orders");
    op.run("topics create events --partitions 1");
    op.run("backups create saved");
    // The topics differ in their partitions, as they do after a topic has grown.
    op.run("topics delete events --purge");
    op.run("topics create events --partitions 3");
    let (clients, is_done) = (op.cluster.clients(), Arc::new(AtomicBool::new(false)));
    let commit = move |until: &dyn Fn(u64) -> bool, first: u64| {
        runtime().block_on(async {
            let (client, mut number) = (remote(&clients), first);
            while !until(number) {
                let record = TxnRecord::new(number.to_string());
                let txn = Transaction::default().put("orders", number, "x");
                client.commit_transaction(txn.publish("events", record)).await.unwrap();
                number += 1;
                thread::sleep(Duration::from_millis(1));
            }
            number
        })
    };
    let application = thread::spawn({
        let (commit, is_done) = (commit.clone(), is_done.clone());
        move || commit(&|_| is_done.load(Relaxed), 0)
    });
    let consume = || {
        let printed = op.run("topics consume events");
        Vec::from_iter(printed.lines().map(|line| line.parse::<u64>().unwrap()))
    };
    let undelete = "topics undelete events --replace";
    let commands = ["backups restore saved --topic events --replace", undelete, undelete, undelete];
    for (probe, command) in (FIRST_PROBE..).zip(commands) {
        op.run(command);
        commit(&|number| number > probe, probe);
        wait_for("a later record in the replacement", TIMEOUT, || {
            consume().contains(&probe).then_some(())
        });
    }
    is_done.store(true, Relaxed);
    let count = application.join().unwrap();
    // This waits until the table's outbox is empty.
    op.run("tables delete orders");
    let mut found = consume();
    op.run(undelete);
    found.extend(consume());
    found.sort_unstable();
    assert_eq!(found, Vec::from_iter((0..count).chain((FIRST_PROBE..).take(commands.len()))));
}

#[test]
fn a_topic_is_not_replaced_while_a_feed_leads_to_it() {
    let op = Operator::with(1, &["--jobs=false"]);
    op.create("orders");
    op.run("topics create changes");
    op.run("backups create saved");
    op.run("topics delete changes");
    op.run("feeds create all --table orders --topic changes");
    for command in ["backups restore saved --topic changes", "topics undelete changes"] {
        op.insist(&format!("{command} --replace")).is_refusal(1, "feed all uses it");
    }
}

#[test]
fn only_a_lost_bucket_gets_its_settings_back_even_with_a_part_or_none_of_its_files() {
    let (op, runtime) = (Operator::with(1, &["--jobs=false"]), runtime());
    let _entered = runtime.enter();
    let objects = Files::new(remote(&op.cluster.clients())).objects();
    let settings = [
        ("cors", "rules"),
        (TAGS, "a=b"),
        (OWNERSHIP, "BucketOwnerEnforced"),
        (PUBLIC_ACCESS_BLOCK, "BlockPublicAcls"),
    ];
    let properties = |name| runtime.block_on(objects.bucket(name)).unwrap().properties;
    for name in ["docs", "empty"] {
        runtime.block_on(objects.create_bucket(name)).unwrap();
        for (key, value) in settings {
            runtime.block_on(objects.set_bucket_property(name, key, Some(value.into()))).unwrap();
        }
    }
    assert_eq!(op.feed("files put - docs/a/first", "12345").code, 0);
    let original = properties("docs");
    op.run("backups create saved");
    let restore = |flags: &str| {
        let end = op.insist(&format!("backups restore saved --directory {flags}"));
        assert_eq!(end.code, 0, "{end:?}");
        end.err.matches("does not get the").count()
    };
    assert_eq!(restore("docs --replace"), 0);

    for (key, _) in settings {
        runtime.block_on(objects.set_bucket_property("docs", key, None)).unwrap();
    }
    assert_eq!(restore("docs --replace"), settings.len());
    assert!(properties("docs").is_empty());
    assert_eq!(restore("docs/a --as other/a"), settings.len());
    assert!(properties("other").is_empty());

    op.run("files rm docs/a/first");
    for (name, flags) in [("docs", "docs/a"), ("empty", "empty")] {
        runtime.block_on(objects.delete_bucket(name)).unwrap();
        assert_eq!(restore(flags), 0);
        assert_eq!(properties(name), original);
    }
    op.insist("backups restore saved --directory empty/a").is_refusal(1, "has no directory");
}

#[test]
fn a_lost_bucket_does_not_publish_files_that_are_restored_to_other_paths() {
    let (op, runtime) = (Operator::with(1, &["--jobs=false"]), runtime());
    let _entered = runtime.enter();
    let objects = Files::new(remote(&op.cluster.clients())).objects();
    runtime.block_on(objects.create_bucket("archive")).unwrap();
    for (key, value) in [(ACL, "public-read"), (TAGS, "a=b")] {
        runtime.block_on(objects.set_bucket_property("archive", key, Some(value.into()))).unwrap();
    }
    assert_eq!(op.feed("files put - payroll/2026", "12345").code, 0);
    op.run("backups create saved");
    runtime.block_on(objects.delete_bucket("archive")).unwrap();

    let end = op.insist("backups restore saved --directory / --as archive");
    assert_eq!(end.code, 0, "{end:?}");
    has(&end.err, "bucket archive does not get the ACL");
    let properties = runtime.block_on(objects.bucket("archive")).unwrap().properties;
    assert_eq!(Vec::from_iter(properties.into_keys()), [TAGS]);
}

#[test]
fn a_lost_bucket_whose_settings_are_refused_gets_them_from_the_next_restore() {
    let (op, runtime) = (Operator::with(1, &["--jobs=false"]), runtime());
    let _entered = runtime.enter();
    let objects = Files::new(remote(&op.cluster.clients())).objects();
    runtime.block_on(objects.create_bucket("docs")).unwrap();
    let block = Some("BlockPublicAcls".into());
    runtime.block_on(objects.set_bucket_property("docs", PUBLIC_ACCESS_BLOCK, block)).unwrap();
    assert_eq!(op.feed("files put - docs/a/first", "12345").code, 0);
    op.run("backups create saved");
    op.run("files rm docs/a/first");
    runtime.block_on(objects.delete_bucket("docs")).unwrap();
    op.run("roles create owner");
    op.run("roles grant owner write directory docs");
    op.run("roles grant owner readwrite directory docs/a");
    for (user, role) in [("root", "root"), ("ann", "owner")] {
        let end = op.feed(&format!("users create {user} --role {role} --new-password-stdin"), "pw");
        assert_eq!(end.code, 0, "{end:?}");
    }
    op.run("auth enable");
    let restore = |user: &str| {
        op.insist(&format!("backups restore saved --directory docs/a --user {user}:pw"))
    };
    let refusal = restore("ann");
    assert!(refusal.code == 1 && refusal.err.contains("cannot bring back"), "{refusal:?}");
    let end = restore("root");
    assert!(end.code == 0 && !end.err.contains("does not get the"), "{end:?}");
}

#[test]
fn the_rights_on_a_name_suffice_to_restore_a_topic_or_directory_there() {
    let op = Operator::with(1, &["--jobs=false"]);
    op.run("topics produce orders a b");
    assert_eq!(op.feed("files put - reports/ann/first", "12345").code, 0);
    op.run("backups create saved");
    op.run("topics delete orders");
    op.run("files rm -r reports");
    op.run("roles create owner");
    op.run("roles grant owner readwrite topic orders");
    op.run("roles grant owner readwrite directory reports/ann");
    for (user, role) in [("root", "root"), ("ann", "owner")] {
        let end = op.feed(&format!("users create {user} --role {role} --new-password-stdin"), "pw");
        assert_eq!(end.code, 0, "{end:?}");
    }
    op.run("auth enable");
    let restore = |flags: &str| op.insist(&format!("backups restore saved {flags} --user ann:pw"));
    for flags in [
        "--topic orders --as other",
        "--topic orders --replace",
        "--directory reports/ann --as reports/bob",
        "--directory reports/ann --replace",
    ] {
        restore(flags).is_refusal(1, "permission denied");
    }
    has(&restore("--topic orders").out, "restored 2 records");
    has(&restore("--directory reports/ann").out, "restored 1 file");

    op.run("quotas set directory reports 8 --user root:pw");
    restore("--directory reports/ann --as reports/ann/again").is_refusal(1, "quota");
    has(&op.run("backups restore saved --directory reports --replace --user root:pw"), "replaced");
}

#[test]
fn a_draft_of_a_directory_is_hidden_and_is_published_only_whole() {
    let (op, runtime) = (Operator::with(1, &["--jobs=false"]), runtime());
    let _entered = runtime.enter();
    let files = Files::new(remote(&op.cluster.clients()));
    let draft = Draft { target: "reports/".into(), token: 1 };
    for path in [draft.anchor(), draft.prefix() + "a"] {
        runtime.block_on(files.put(&path, "old")).unwrap();
    }
    assert_eq!(op.json("files list / -r"), NOTHING);
    assert!(runtime.block_on(files.objects().buckets()).unwrap().is_empty());
    let publish = |file_count, keep_as: Option<&str>| {
        let (draft, keep_as) = (draft.clone(), keep_as.map(String::from));
        let publication = Publication { draft, file_count, keep_as, buckets: Vec::new() };
        runtime.block_on(files.objects().publish(publication))
    };
    assert!(matches!(publish(2, None), Err(FileError::NotFound(_))));
    runtime.block_on(files.put("reports/b", "new")).unwrap();
    assert!(matches!(publish(1, None), Err(FileError::Exists(_))));
    assert!(matches!(publish(1, Some("reports/kept/")), Err(FileError::Invalid(_))));
    publish(1, Some("kept/")).unwrap();
    let paths = op.json("files list / -r").into_iter().map(|file| file["path"].clone());
    assert_eq!(Vec::from_iter(paths), ["kept/b", "reports/a"]);
}

#[test]
fn an_idempotent_producer_blocks_an_exchange_and_loses_no_batch_if_it_was_away() {
    let (op, port) = with_kafka();
    let send = |connection: &mut Connection, base_sequence: i32, value: &'static str| {
        let producer = Producer { id: 7, epoch: 0 };
        let record = Record { value: Some(value.into()), timestamp: -1, ..Record::default() };
        let batch =
            BatchEncoder { producer, base_sequence, ..Default::default() }.encode(&[record]);
        wait_for(value, TIMEOUT, || connection.produce("orders", batch.clone()).ok());
    };
    op.run("topics create orders");
    let mut connection = Connection::open(&port.address(0));
    send(&mut connection, 0, "first");
    op.run("topics delete orders");
    // The same log returns, so its clients may stay.
    op.run("topics undelete orders");
    send(&mut connection, 1, "second");
    op.run("topics delete orders");
    op.run("topics create orders");
    send(&mut connection, 0, "elsewhere");
    op.insist("topics undelete orders --replace").is_refusal(1, "a client at 127.0.0.1");
    op.run("topics delete orders --purge");
    op.insist("topics undelete orders").is_refusal(1, "stop them");
    drop(connection);
    wait_for("the undelete", TIMEOUT, || {
        (op.insist("topics undelete orders").code == 0).then_some(())
    });
    send(&mut Connection::open(&port.address(0)), 1, "third");
    assert_eq!(op.run("topics consume orders"), "first\nsecond\nthird\n");
}

#[test]
fn a_queue_returns_with_its_tasks_in_every_state_and_only_once() {
    let (op, runtime) = (Operator::with(1, &["--jobs=false"]), runtime());
    let _entered = runtime.enter();
    let client = remote(&op.cluster.clients());
    op.run("tasks partitions mails 2");
    let [old, new] = ["mails", "copy"].map(|name| Queue::new(&client, name).unwrap());
    let take = || {
        let address = op.cluster.nodes[0].client();
        let url = "/synod/v1/tasks/mails/take";
        let reply = http::send(&address, "POST", url, r#"{"seconds": 600, "wait": 10}"#).unwrap();
        assert_eq!(reply.0, 200, "{reply:?}");
    };
    op.run("tasks submit mails running");
    take();
    op.run("tasks submit mails named --id named");
    take();
    op.run("tasks submit mails waiting --after named");
    op.run("tasks submit mails later --delay 1h");
    runtime.block_on(old.submit_all((0..300).map(|_| NewTask::new("ready")))).unwrap();
    op.run("put synod/tasks/mails/name/done true");
    op.run("put synod/tasks/mails/result/done \"42\"");
    let dead = r#"{"id":"x","payload":"dead","priority":5,"due_ms":1,"attempts":1,"backoff_ms":1}"#;
    op.run(&format!("put synod/tasks/mails/dead/x {dead}"));
    op.run("put synod/tasks/mails/cron/nightly entry");
    op.run("backups create saved");

    op.insist("backups restore saved --queue other").is_refusal(1, "has no queue other");
    let restore = "backups restore saved --queue mails --as copy";
    for (flags, printed) in
        [("", "305 tasks"), ("", "restored 0 tasks"), (" --replace", "305 tasks")]
    {
        has(&op.run(&format!("{restore}{flags}")), printed);
        let counts = runtime.block_on(new.counts()).unwrap();
        assert_eq!([counts.ready, counts.later, counts.waiting, counts.dead], [302, 1, 1, 1]);
    }
    let named = runtime.block_on(new.get("named")).unwrap().unwrap();
    assert_eq!((named.status, named.task.begun), (TaskStatus::Ready, 0));
    assert_eq!(runtime.block_on(new.result("done")).unwrap().unwrap(), "42");
    assert_eq!(op.run("get synod/tasks/copy/cron/nightly --values-only"), "entry\n");
}

#[test]
fn consul_keys_return_with_their_flags_unless_they_were_locked() {
    let op = Operator::with(1, &["--jobs=false"]);
    let address = op.cluster.nodes[0].client();
    let call = |method: &str, path: &str, body: &str| -> Value {
        http::send(&address, method, &format!("/v1/{path}"), body).unwrap().1.parse().unwrap()
    };
    let session = call("PUT", "session/create", "{}")["ID"].as_str().unwrap().to_owned();
    for key in ["web/a?flags=7", "db/b", &format!("web/leader?acquire={session}")] {
        assert_eq!(call("PUT", &format!("kv/{key}"), "old"), true);
    }
    op.run("backups create saved");
    let printed = op.run("backups restore saved --consul --prefix web/ --as copy/");
    has(&printed, "restored 1 key");
    has(&printed, "locked by a session");
    let restored = call("GET", "kv/copy?recurse", "");
    assert_eq!(restored.as_array().unwrap().len(), 1);
    assert!(restored[0]["Key"] == "copy/a" && restored[0]["Flags"] == 7, "{restored}");
}
