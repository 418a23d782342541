//! The way back to a Redis that is restricted or full, or that has the last copy of the data.

use std::fs;

use synod_resp::Reply;
use synod_testkit::process::Process;
use synod_testkit::redis::{Client, Nodes, RealRedis, talk, text};
use synod_testkit::{TIMEOUT, succeed, wait_for};

use super::{Move, redis, wait_until};

fn move_with(source: &RealRedis, node_count: usize) -> Move {
    Move { nodes: Nodes::start(node_count), source: format!("redis://{}", source.address()) }
}

/// Writes values of 1,000 bytes.
fn fill(client: &mut Client, prefix: &str, count: usize) {
    for first in (0..count).step_by(100) {
        let pairs = (first..first + 100).map(|number| format!(" {prefix}:{number} {number:01000}"));
        talk(client, &format!("MSET{} -> OK", String::from_iter(pairs)));
    }
}

#[track_caller]
fn assert_stops(mut copier: Process, part: &str) {
    assert_eq!(copier.wait(TIMEOUT).code(), Some(1));
    assert!(copier.stderr().contains(part), "{}", copier.stderr());
}

#[test]
fn redis_keeps_its_copy_when_synod_returns_empty_or_older() {
    let Some(source) = redis("") else { return };
    let (mut moving, mut old) = (move_with(&source, 1), source.client());
    let (data, image) = (moving.nodes.nodes[0].data(), moving.nodes.folder().join("image"));
    fill(&mut moving.nodes.client(0), "order", 100);
    talk(&mut moving.nodes.client(0), "SET balance 1 -> OK");
    let copier = moving.start("back");
    let endpoints = moving.nodes.endpoints();
    let backup = image.to_str().unwrap();
    succeed(&["backups", "create", backup, "--endpoints", &endpoints]);
    talk(&mut moving.nodes.client(0), "INCR balance -> 2");
    wait_until(&mut old, "GET balance", "2");

    moving.nodes.kill(0);
    fs::remove_dir_all(&data).unwrap();
    moving.nodes.restart(0);
    assert_stops(copier, "Synod has no keys");
    talk(&mut moving.nodes.client(0), "SET new 1 -> OK");
    moving.run("back --replace", 1, "change or delete 101 keys");

    moving.nodes.kill(0);
    fs::remove_dir_all(&data).unwrap();
    let member = format!("--initial-cluster=n1={}", moving.nodes.nodes[0].peer());
    succeed(&["backups", "restore", backup, "--data", data.to_str().unwrap(), &member]);
    moving.nodes.restart(0);
    moving.run("back", 1, "change or delete 1 key");
    moving.run("back --replace", 1, "use --discard-copy");
    talk(&mut old, "DBSIZE -> 101\nGET balance -> 2");
    moving.finish(moving.start("back --discard-copy"));
    talk(&mut old, "GET balance -> 1");
}

#[test]
fn a_new_leader_does_not_empty_redis_and_the_finish_disconnects_waiting_clients() {
    let Some(source) = redis("--min-replicas-to-write 1000000") else { return };
    let (mut moving, mut old) = (move_with(&source, 3), source.client());
    fill(&mut moving.nodes.client(0), "order", 100);
    let mut copier = moving.start("back");
    // The command is given only the first node, so it has to find the others.
    let leader = moving.nodes.leader();
    moving.nodes.kill(leader);
    talk(&mut moving.nodes.client((leader + 1) % 3), "RENAME order:1 renamed -> OK");
    moving.nodes.restart(leader);
    copier.wait_for_output(|output| output.matches("copied").count() >= 2);
    wait_until(&mut old, "EXISTS renamed", "1");
    talk(&mut old, "DBSIZE -> 100");
    assert!(!text(&old.ask("INFO commandstats")).contains("flush"));

    let [mut blocked, mut subscriber] = [1, 2].map(|node| moving.nodes.client(node));
    blocked.send(&["BLPOP", "jobs", "0"]);
    subscriber.ask("SUBSCRIBE news");
    wait_until(&mut moving.nodes.client(1), "CLIENT LIST", "flags=b");
    // The restarted node may take its leadership back, and `back` then copies again.
    wait_for("the finish", TIMEOUT, || {
        let mut finish = moving.command("finish --stop-writes --max-pause 20s");
        finish.output().unwrap().status.success().then_some(())
    });
    assert_eq!(subscriber.try_receive().unwrap_err().kind(), std::io::ErrorKind::UnexpectedEof);
    // A pop that runs again between the freeze and the disconnection is refused, like any write.
    match blocked.try_receive() {
        Ok(Reply::Error(message)) => assert!(message.starts_with(b"READONLY"), "{message:?}"),
        other => assert_eq!(other.unwrap_err().kind(), std::io::ErrorKind::UnexpectedEof),
    }
}

#[test]
fn another_cluster_with_equal_keys_cannot_finish_the_move() {
    let Some(source) = redis("--min-replicas-to-write 1000000") else { return };
    let (moving, other) = (move_with(&source, 1), move_with(&source, 1));
    for cluster in [&moving, &other] {
        talk(&mut cluster.nodes.client(0), "SET visits 1 -> OK");
    }
    let copier = moving.start("back");
    other.run("verify", 1, "another cluster");
    other.run("finish --stop-writes --max-pause 20s", 1, "another cluster");
    talk(&mut source.client(), "INCR visits -> NOREPLICAS");
    for cluster in [&moving, &other] {
        talk(&mut cluster.nodes.client(0), "INCR visits -> 2");
    }
    moving.finish(copier);
    talk(&mut source.client(), "INCR visits -> 3");
}

#[test]
fn without_a_copier_only_the_frozen_cluster_that_was_copied_can_finish_the_move() {
    let Some(source) = redis("--min-replicas-to-write 1000000") else { return };
    let (moving, other) = (move_with(&source, 1), move_with(&source, 1));
    for cluster in [&moving, &other] {
        talk(&mut cluster.nodes.client(0), "SET visits 1 -> OK");
    }
    moving.start("back").kill();
    for cluster in [&moving, &other] {
        talk(&mut cluster.nodes.client(0), "SYNOD.MOVE FREEZE -> OK");
    }
    other.run("finish --stop-writes", 1, "no record that it was copied");
    talk(&mut source.client(), "INCR visits -> NOREPLICAS");
    moving.run("finish --stop-writes", 0, "Redis accepts writes");
    talk(&mut source.client(), "INCR visits -> 2");
}

#[test]
fn a_linked_site_is_told_to_remove_its_links_before_the_finish() {
    let Some(source) = redis("--min-replicas-to-write 1000000") else { return };
    let (moving, tokyo) = (move_with(&source, 1), Nodes::start(1));
    let sites = |nodes: &Nodes, words: &[&str]| {
        succeed(&[&["sites"], words, &["--endpoints", &nodes.endpoints()]].concat())
    };
    sites(&moving.nodes, &["init", "paris", "--prefix", "c:"]);
    sites(&tokyo, &["init", "tokyo", "--prefix", "c:"]);
    sites(&moving.nodes, &["link", &tokyo.nodes[0].client()]);
    let copier = moving.start("back");
    assert!(copier.stderr().contains("synod sites remove"));
    moving.run("finish --stop-writes", 1, "`synod sites remove` before you finish");
    sites(&moving.nodes, &["remove", "tokyo"]);
    moving.finish(copier);
}

#[test]
fn a_copier_stops_writing_when_the_operator_resets_the_fence() {
    let Some(source) = redis("--min-replicas-to-write 1000000") else { return };
    let (moving, mut old) = (move_with(&source, 1), source.client());
    let copier = moving.start("back");
    talk(&mut old, "CONFIG SET min-replicas-to-write 0 -> OK\nSET cart redis -> OK");
    talk(&mut moving.nodes.client(0), "SET cart synod -> OK");
    assert_stops(copier, "min-replicas-to-write changed");
    talk(&mut old, "GET cart -> redis\nSET cart again -> OK");
}

#[test]
fn the_way_back_needs_no_flushall_and_outlasts_an_idle_timeout() {
    let disabled = ["--rename-command", "FLUSHALL", "", "--rename-command", "FLUSHDB", ""];
    // The delay of each snapshot leaves the other connections idle.
    let settings = ["--timeout", "1", "--repl-diskless-sync-delay", "3"];
    let Some(source) = RealRedis::start(&[&disabled[..], &settings].concat()) else { return };
    let moving = move_with(&source, 1);
    talk(&mut source.client(), "MSET visits 41 cart lamp -> OK\nSELECT 5 -> OK\nSET a 1 -> OK");
    talk(&mut moving.nodes.client(0), "SET visits 42 -> OK");
    talk(&mut source.client(), "ACL SETUSER default -eval -> OK");
    moving.run("back --replace", 1, "refuses EVAL");
    talk(&mut source.client(), "ACL SETUSER default +eval -> OK\nINCR visits -> 42");
    moving.finish(moving.start("back --replace"));
    talk(&mut source.client(), "INCR visits -> 43\nDBSIZE -> 1\nSELECT 5 -> OK\nDBSIZE -> 0");
}

#[test]
fn a_full_cache_returns_without_the_keys_that_redis_evicts() {
    let Some(source) = redis("--maxmemory 5mb --maxmemory-policy allkeys-lru") else { return };
    let (moving, mut old) = (move_with(&source, 1), source.client());
    fill(&mut old, "old", 6000);
    fill(&mut moving.nodes.client(0), "page", 6000);
    let _copier = moving.start("back --replace");
    moving.run("finish --stop-writes --max-pause 20s", 0, "Redis has evicted");
    talk(&mut old, "SET visits 1 -> OK\nEXISTS old:5999 -> 0");
    assert!(matches!(old.ask("DBSIZE"), Reply::Int(1000..)));
}

#[test]
fn data_that_fitted_before_the_move_fits_again_and_more_is_refused() {
    let Some(source) = redis("--repl-backlog-size 10mb") else { return };
    let (moving, mut old) = (move_with(&source, 1), source.client());
    fill(&mut old, "order", 8000);
    let limit = old.info("used_memory") as u64 + 3_000_000;
    moving.finish(moving.start("follow"));
    talk(&mut moving.nodes.client(0), "FLUSHALL -> OK");
    fill(&mut moving.nodes.client(0), "later", 8000);
    // Redis has to delete the old keys while it is over its limit.
    talk(&mut old, "CONFIG SET maxmemory 4mb -> OK");
    moving.run("back --replace", 1, "raise its maxmemory");
    moving.run("finish --stop-writes", 1, "not running");
    talk(&mut old, "EXISTS order:1 -> 0\nCONFIG GET maxmemory -> maxmemory 4194304");
    talk(&mut old, &format!("CONFIG SET maxmemory {limit} -> OK"));
    moving.finish(moving.start("back"));
    talk(&mut old, "DBSIZE -> 8000\nCONFIG GET repl-backlog-size -> repl-backlog-size 10485760");
}
