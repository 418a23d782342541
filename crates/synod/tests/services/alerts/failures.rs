//! Alerts when it matters: the sender dies, the majority is lost, the disk is full.

use std::fs;
use std::process::Command;

use synod::registry::Status;
use tempfile::TempDir;

use super::operator::Operator;
use super::receiver::Receiver;
use synod_testkit::cluster::{Cluster, Node};
use synod_testkit::etcdctl::Etcdctl;
use synod_testkit::mount::way_to_mount;
use synod_testkit::process::Process;

const BOTH: &[&str] = &["firing", "resolved"];

/// Sets these rules and a webhook, and waits until every node goes by them.
fn watched(nodes: &[Node], rules: &[&str]) -> (Vec<Operator>, Receiver) {
    let at: Vec<_> = nodes.iter().map(|node| Operator(node.client())).collect();
    let receiver = Receiver::start(None);
    at[0].insist(&format!("alerts webhook set {}", receiver.url));
    rules.iter().for_each(|rule| at[0].insist(&format!("alerts rules add {rule}")));
    for one in &at {
        one.board("a sender and the rules", |board| {
            board.sender.is_some() && board.rules.len() >= rules.len()
        });
    }
    (at, receiver)
}

#[test]
fn a_leader_that_is_killed_repeats_no_alert_and_loses_no_resolved() {
    let mut cluster = Cluster::start_with(3, &["--peer-auto-tls"]);
    let (at, receiver) = watched(&cluster.nodes, &["instance critical", "member down"]);
    for service in ["stays", "ends"] {
        at[0].instance(service, Status::Critical);
        receiver.wait_for_notifications(&[service], &["firing"]);
    }
    at.iter().for_each(|one| one.knows_sent("instance-critical"));
    // It dies with a `resolved` that it could not get rid of.
    receiver.record().refuses = true;
    at[0].instance("ends", Status::Passing);
    let leader = cluster.wait_for_leader();
    let (name, other) = (cluster.nodes[leader].name.clone(), &at[(leader + 1) % 3]);
    other.board("the webhook's error", |board| board.webhook_error.is_some());
    cluster.nodes[leader].kill();
    other.board("another sender", |board| board.sender.as_ref().is_some_and(|now| *now != name));
    receiver.record().refuses = false;
    receiver.wait_for_notifications(&["ends"], BOTH);
    receiver.wait_for_notifications(&["member-down", &name], &["firing"]);
    other.until("doctor", 1, &[&format!("{name} is unreachable at"), "synod members remove"]);
    receiver.wait_for_notifications(&["stays"], &["firing"]);
    other.instance("stays", Status::Passing);
    receiver.wait_for_notifications(&["stays"], BOTH);

    // What it remembers is out of date.
    cluster.nodes[leader].start();
    receiver.wait_for_notifications(&["member-down", &name], BOTH);
    at[leader].board("all to be told", |board| board.alerts.is_empty() && board.unsent == 0);
    for service in ["stays", "ends"] {
        let received = receiver.wait_for_notifications(&[service], BOTH);
        assert_ne!(received[0]["externalURL"], received[1]["externalURL"]);
        for same in ["startsAt", "fingerprint"] {
            assert_eq!(received[0]["alerts"][0][same], received[1]["alerts"][0][same]);
        }
    }
}

#[test]
fn a_lost_majority_is_told_once_also_by_a_node_that_starts_without_it() {
    let mut cluster = Cluster::start(3);
    let (at, receiver) = watched(&cluster.nodes, &["no leader"]);
    let leader = cluster.wait_for_leader();
    let others = [(leader + 1) % 3, (leader + 2) % 3];
    others.iter().for_each(|other| cluster.nodes[*other].kill());
    // With an entry that is not committed it answers no read after a start, so not for the rules either.
    at[leader].refused("put a b --timeout 300ms", 1);
    cluster.nodes[leader].kill();
    cluster.nodes[leader].start();
    at[leader].knows_sent("no-leader");
    assert!(at[leader].run("alerts").contains("has no leader and cannot accept writes"));
    cluster.nodes[leader].kill();
    cluster.nodes[leader].start();
    at[leader].until(
        "doctor --timeout 1s",
        1,
        &["The cluster has no leader", "Alert no-leader is firing"],
    );
    receiver.wait_for_notifications(&[], &["firing"]);
    cluster.nodes[others[0]].start();
    receiver.wait_for_notifications(&[], BOTH);
}

#[test]
fn a_listing_has_every_acknowledged_rule_or_says_that_it_is_stale() {
    let mut cluster = Cluster::start(3);
    let (at, _receiver) = watched(&cluster.nodes, &["no leader"]);
    cluster.nodes[0].kill();
    at[1].insist("alerts rules create member down");
    cluster.nodes[1..].iter_mut().for_each(Node::kill);
    cluster.nodes[0].start();
    at[0].until("alerts list --json", 0, &["\"stale\":true"]);
    at[0].until("alerts rules list --timeout 1s", 0, &["may be out of date"]);
    cluster.nodes[1..].iter_mut().for_each(Node::start);
    assert!(at[0].run("alerts rules list --timeout 60s").contains("member-down"));
    at[0].until("alerts list --json", 0, &["\"stale\":false"]);
}

#[test]
fn two_that_are_left_of_four_tell_it_once_between_them() {
    let mut cluster = Cluster::start(4);
    let (at, receiver) = watched(&cluster.nodes, &["no leader"]);
    cluster.nodes[2..].iter_mut().for_each(Node::kill);
    at[..2].iter().for_each(|one| one.knows_sent("no-leader"));
    let words = ["needs 3 of its 4 voters but has 2 running", "n4 is unreachable", "an odd number"];
    assert!(!at[0].until("doctor", 1, &words).contains("Could not check"));
    cluster.nodes[2].start();
    receiver.wait_for_notifications(&[], BOTH);
}

#[test]
fn a_store_over_its_quota_is_told_for_each_node() {
    let cluster = Cluster::start_with(3, &["--quota-bytes", "20000"]);
    let (at, receiver) = watched(&cluster.nodes, &["disk full"]);
    at[0].run(&format!("put large {}", "x".repeat(30_000)));
    assert!(at[0].refused("put a b", 1).contains("space exceeded"));
    receiver.wait_for_notifications(&[], &["firing"; 3]);
    at[0].run("del large");
    at[0].run("del synod/alerts/rules/disk-full");
    at[1].until("doctor", 1, &["n3 is over its quota", "`synod compact "]);
    for node in &cluster.nodes {
        receiver.wait_for_notifications(&[&node.name], BOTH);
    }
}

#[test]
fn a_dead_instance_turns_critical_after_a_restart_over_the_quota() {
    let mut cluster = Cluster::start_with(1, &["--quota-bytes", "20000"]);
    let at = Operator(cluster.nodes[0].client());
    let web = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    at.run(&format!("services register web {} --tcp --interval 1s", web.local_addr().unwrap()));
    at.until("services list web", 0, &["passing"]);
    at.run(&format!("put large {}", "x".repeat(30_000)));
    cluster.nodes[0].kill();
    drop(web);
    cluster.nodes[0].start();
    at.until("services list web", 0, &["critical"]);
    assert!(at.refused("put synod/services/web/other v", 1).contains("space exceeded"));
}

#[test]
fn a_disk_without_a_free_byte_is_told_and_that_is_remembered() {
    let folder = TempDir::new().unwrap();
    let mut node = Node::new("n1", folder.path());
    fs::create_dir(node.data()).unwrap();
    let data = node.data().display().to_string();
    let Some((unshare, enter)) = way_to_mount(&data) else { return };
    let script = format!("mount -t tmpfs -o size=96m none '{data}' && echo mounted && exec cat");
    let mut mount = Command::new("unshare");
    mount.args(unshare).args(["sh", "-c", &script]);
    let mut holder = Process::start("keeper", &mut mount, folder.path());
    holder.wait_for_output(|output| output == "mounted\n");
    let holder_id = holder.id().to_string();
    node.wrapper = ["nsenter", "-t", &holder_id].iter().chain(enter).map(|&s| s.into()).collect();
    // The node holds half of this, and releases it on a full disk. That must stay under 1%.
    node.arguments = vec!["--disk-reserve-bytes=1000000".into()];
    node.start();
    node.wait_ready();
    let (at, receiver) = watched(std::slice::from_ref(&node), &["disk full", "disk under 1%"]);
    let ballast = format!("/proc/{holder_id}/root{data}/ballast");
    let (file, names) =
        (fs::File::create(&ballast).unwrap(), ["disk-full", "disk-under-1-percent"]);
    at[0].board("both alerts to be sent", |board| {
        // Whenever the node releases space, that is taken too.
        std::io::copy(&mut std::io::repeat(0), &mut &file).unwrap_err();
        let is_sent = |name: &&str| board.firing().any(|alert| alert.name == *name && alert.sent);
        board.unsent == 0 && names.iter().all(is_sent)
    });
    drop(file);
    at[0].until("doctor", 1, &["The disk of n1 is full"]);
    node.kill();
    fs::remove_file(ballast).unwrap();
    node.start();
    for name in names {
        receiver.wait_for_notifications(&[name], BOTH);
    }
}

#[test]
fn a_sender_whose_disk_hangs_silences_nobody() {
    let cluster = Cluster::start(3);
    let Some(etcdctl) = Etcdctl::find(&cluster.endpoints()) else { return };
    let (at, receiver) = watched(&cluster.nodes, &["instance critical"]);
    let leader = cluster.wait_for_leader();
    let (data, other) = (cluster.nodes[leader].data(), &at[(leader + 1) % 3]);
    // To open one for writing waits for a reader.
    for name in ["alerts.0", "alerts.1"] {
        assert!(Command::new("mkfifo").arg(data.join("pipe")).status().unwrap().success());
        fs::rename(data.join("pipe"), data.join(name)).unwrap();
    }
    other.insist("alerts rules add no leader");
    other.board("the new rule", |board| board.rules.len() == 2);
    // A leader whose log hangs with it would step down by itself.
    let status = etcdctl.at(&other.0).json(&["endpoint", "status"]);
    let id = status[0]["Status"]["header"]["member_id"].as_u64().unwrap();
    etcdctl.run(&["move-leader", &format!("{id:x}")]);
    other.instance("web", Status::Critical);
    receiver.wait_for_notifications(&["web"], &["firing"]);
}
