//! Incremental and encrypted backups, and restoring one table, topic or directory from them.

use std::fs;
use std::time::Duration;

use synod_files::Files;
use synod_testkit::cluster::Node;
use synod_testkit::load::{remote, runtime};
use synod_testkit::{TIMEOUT, wait_for};
use synod_topics::{Record, TopicClient, TopicSettings};
use tempfile::TempDir;

use super::operator::{Operator, has};

fn noise(length: usize) -> Vec<u8> {
    let mut bytes = vec![0; length];
    fastrand::fill(&mut bytes);
    bytes
}

fn record(length: usize) -> Record {
    let (key, headers) = (Some(noise(8).into()), vec![("h".into(), None)]);
    Record { key, value: Some(noise(length).into()), headers, ..Record::default() }
}

fn clients(endpoint: &str) -> (TopicClient, Files) {
    let remote = remote(&[endpoint.to_owned()]);
    (TopicClient::new(remote.clone()), Files::new(remote))
}

async fn produce(topics: &TopicClient, length: usize) {
    let mut producer = topics.producer("t").await.unwrap();
    producer.send_to(0, record(length)).await.unwrap();
    producer.flush().await.unwrap();
}

/// The committed records of the first partition, without their offsets.
async fn records(topics: &TopicClient, topic: &str, end_offset: i64) -> Vec<Record> {
    let (mut reader, mut all) = (topics.reader(topic, 0, 0..end_offset), Vec::new());
    while let Some(batch) = reader.next_batch().await.unwrap() {
        all.extend(batch.into_iter().map(|record| Record { offset: 0, ..record }));
    }
    all
}

#[test]
fn an_encrypted_incremental_backup_restores_a_table_a_topic_a_directory_and_the_cluster() {
    let (op, runtime) = (Operator::of(1), runtime());
    let folder = op.cluster.folder();
    fs::write(folder.join("key"), "a1".repeat(32) + "\n").unwrap();
    fs::write(folder.join("other"), "b2".repeat(32)).unwrap();
    let backup = |line: &str| op.run(&format!("backup {line} --key-file key"));
    let contents = [("large", noise(1_200_000)), ("a/small", noise(10)), ("empty", Vec::new())];
    op.create("rows --partitions 1");
    op.run("table put rows 1 one");
    let (topics, files) = runtime.block_on(async { clients(&op.endpoints) });
    let open = runtime.block_on(async {
        let configs = [("message.timestamp.type".into(), "LogAppendTime".into())].into();
        let settings = TopicSettings { partitions: Some(2), replicas: None, configs };
        topics.create_topic("t", settings).await.unwrap();
        produce(&topics, 900_000).await;
        for (name, bytes) in &contents {
            files.put(&format!("d/{name}"), bytes).await.unwrap();
        }
        files.put("d2/beside", noise(20_000)).await.unwrap();
        let begin = async || {
            let mut txn = topics.transaction("t", "id", Duration::from_hours(1)).await.unwrap();
            txn.producer().send_to(0, record(1)).await.unwrap();
            txn.producer().flush().await.unwrap();
            txn
        };
        begin().await.commit().await.unwrap();
        begin().await.abort().await.unwrap();
        begin().await
    });
    has(&backup("create saved --incremental"), "saved 2.0 MiB");
    runtime.block_on(produce(&topics, 1000));
    let second = backup("create saved --incremental");
    let kibibytes = second.strip_prefix("saved ").unwrap().split_once(" KiB").unwrap().0;
    assert!(kibibytes.parse::<f64>().unwrap() < 20.0, "{second}");
    backup("create whole");
    op.feed("backup prune saved --keep 1", "").is_refusal(1, "kept 1 old backup");
    has(&backup("prune saved --keep 1"), ".backup deleted");
    runtime.block_on(open.abort()).unwrap();
    let expected = runtime.block_on(records(&topics, "t", 7));

    has(&backup("restore saved --table rows --as copy"), "restored 1 row");
    for from in ["saved", "whole"] {
        has(&backup(&format!("restore {from} --topic t --as {from}")), "restored 3 records");
        has(&backup(&format!("restore {from} --directory d --as {from}")), "restored 3 files");
        runtime.block_on(async {
            assert!(records(&topics, from, 3).await == expected);
            let configs = async |topic| topics.topic_configs(topic).await.unwrap();
            assert_eq!(configs(from).await, configs("t").await);
            for (name, bytes) in &contents {
                assert!(files.get(&format!("{from}/{name}")).await.unwrap() == *bytes);
            }
        });
    }
    let mut node = Node::new("new", folder);
    let peer = format!("--initial-advertise-peer-urls={}", node.peer());
    backup(&format!("restore saved --data new --name new {peer}"));
    node.start();
    node.wait_ready();
    runtime.block_on(async {
        let (topics, files) = clients(&node.client());
        assert!(files.get("d/large").await.unwrap() == contents[0].1);
        assert!(records(&topics, "t", 5).await == expected[..2]);
    });

    let refused =
        |flags: &str, why| op.feed(&format!("backup restore saved {flags}"), "").is_refusal(1, why);
    refused("--key-file key --topic t", "already exists");
    refused("--key-file key --directory d", "already exists");
    refused("--key-file key --directory nowhere", "has no directory");
    refused("--data none", "is encrypted");
    refused("--data none --key-file other", "wrong key");
    let piece = fs::read_dir(folder.join("saved/pieces")).unwrap().next().unwrap().unwrap();
    fs::remove_file(piece.path()).unwrap();
    refused("--data none --key-file key", "is missing");
    assert!(!folder.join("none").exists());
}

#[test]
fn a_schedule_continues_the_backups_of_a_cluster_whose_segment_now_has_other_records() {
    let (folder, runtime) = (TempDir::new().unwrap(), runtime());
    let [saved, key] = ["saved", "key"].map(|name| folder.path().join(name).display().to_string());
    fs::write(&key, "c3".repeat(32)).unwrap();
    let mut op = Operator::of(1);
    let fill = |endpoint: &str, length| {
        runtime.block_on(async {
            let topics = clients(endpoint).0;
            produce(&topics, length).await;
            records(&topics, "t", 1).await
        })
    };
    let restart = |node: &mut Node| {
        node.start();
        node.wait_ready();
    };
    op.ensure("topics create t", "exists");
    let node = &mut op.cluster.nodes[0];
    node.kill();
    node.copy_files();
    restart(node);
    fill(&op.endpoints, 1000);
    op.run(&format!("backup create {saved} --incremental --key-file {key}"));

    let node = &mut op.cluster.nodes[0];
    node.kill();
    node.roll_back_files();
    restart(node);
    let expected = fill(&op.endpoints, 2000);
    node.kill();
    let flags = format!("--backup-to {saved} --backup-incremental --backup-key-file {key}");
    let schedule = ["--backup-every=5s", "--backup-keep=1000"];
    node.arguments.extend(flags.split(' ').chain(schedule).map(String::from));
    restart(node);
    wait_for("a complete backup", TIMEOUT, || {
        (!op.run("get synod/backup/last").is_empty()).then_some(())
    });
    // One for each history. Retention has deleted a third, with the rest that did not fit.
    assert_eq!(fs::read_dir(format!("{saved}/pieces")).unwrap().count(), 2);

    let restore =
        |from: &str| format!("backup restore {from} --key-file {key} --topic t --as copy");
    op.feed(&restore(&saved), "").is_refusal(1, "which one do you mean?");
    let newest = op.json(&format!("backup list {saved}")).pop().unwrap();
    op.run(&restore(newest["path"].as_str().unwrap()));
    wait_for("the finding", TIMEOUT, || {
        op.feed("doctor", "").out.contains("1 backup of another cluster").then_some(())
    });
    let copy = runtime.block_on(async { records(&clients(&op.endpoints).0, "copy", 1).await });
    assert!(copy == expected);
}
