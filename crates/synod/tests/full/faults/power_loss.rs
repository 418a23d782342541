//! The power fails just before a chosen sync. The node must start without a repair, and lose nothing.

use std::thread;
use std::time::{Duration, Instant};

use super::cluster::Cluster;
use super::disk::Disk;
use super::node::Node;
use super::trial::Trial;
use super::unsynced::LOSSES;
use crate::upgrade::Release;
use crate::workloads::{self, Client, Kind, Writers};

#[test]
fn one_node() {
    under_load(1);
}

#[test]
fn three_nodes() {
    under_load(3);
}

/// The syncs of the log, flushes, compactions and segments, each with the most that a cut waits for.
const SYNCS: [(&str, usize); 8] = [
    ("*/wal/*", 200),
    ("*/engine/partitions*", 30),
    ("*/segments*", 20),
    ("*/engine/coordination*", 15),
    ("*/blobs*", 4),
    ("*/tables*", 10),
    ("*/wal", 2),
    ("*/alerts*", 2),
];

fn under_load(size: usize) {
    let (mut trial, mut cluster) = (Trial::new(), Cluster::new(size, &["--keep-history=5s"]));
    let disks = Vec::from_iter(cluster.nodes.iter_mut().map(Disk::of));
    cluster.populate();
    cluster.add_bulk_data();
    cluster.clients.iter_mut().for_each(|client| client.window = Some(4));
    cluster.under_load(|cluster, writers| {
        for _ in 0..synod_features::by_tier(2, 6) {
            let (pattern, most) = trial.random.choice(SYNCS).unwrap();
            let first = trial.random.usize(..size);
            let (node, disk) = (&mut cluster.nodes[first], &disks[first]);
            let mut when = cut(node, disk, trial.random.usize(1..=most), pattern);
            // A recovery can read what the last process has not synced.
            if trial.random.u8(..3) == 0 {
                when = cut(node, disk, trial.random.usize(1..30), "*") + ", after a crash";
            }
            let is_everywhere = size > 1 && trial.random.bool();
            if is_everywhere {
                cluster.kill();
                when += ", on all nodes";
            }
            lose_power(
                &mut trial,
                if is_everywhere { &disks } else { &disks[first..=first] },
                &when,
            );
            cluster.start();
            writers.require_progress("after a power loss");
        }
    });
    finish(&mut cluster);
}

/// Under sustained bulk data, the log refers to bytes in segments.
#[test]
fn extents() {
    let mut trial = Trial::new();
    let kind = Kind::named(trial.choose(&["kafka-records", "s3"]));
    let mut cluster = Cluster::new(trial.choose(&[1, 3]), &[]);
    let disks = Vec::from_iter(cluster.nodes.iter_mut().map(Disk::of));
    cluster.populate();
    let mut client = bypassing_client(&cluster, kind);
    for _ in 0..3 {
        client.require_writes(WRITES_UNTIL_BYPASS);
        client.window = Some(4);
        let writer = Writers::start(vec![client], 0, 1);
        let when = cut(&mut cluster.nodes[0], &disks[0], trial.random.usize(1..100), "*");
        cluster.kill();
        client = writer.stop().remove(0);
        lose_power(&mut trial, &disks, &when);
        cluster.start();
        client.require_data(&cluster.nodes[0].address);
    }
    finish(&mut cluster);
}

/// Its writes bypass the log after [`WRITES_UNTIL_BYPASS`] without a pause.
pub fn bypassing_client(cluster: &Cluster, kind: Kind) -> Client {
    let mut client = Client::new(kind, 2, cluster.nodes[0].address.clone());
    client.target.padding = 950_000;
    client
}

pub const WRITES_UNTIL_BYPASS: usize = 44;

/// A node returns after the others have dropped the log entries that it needs.
#[test]
fn snapshots() {
    let (mut trial, mut cluster) = (Trial::new(), Cluster::new(3, &[]));
    let disk = Disk::of(&mut cluster.nodes[2]);
    cluster.populate();
    cluster.nodes[2].stop();
    let small = std::mem::take(&mut cluster.clients);
    cluster.add_bulk_data();
    cluster.write(10);
    cluster.delete_all_but(3);
    cluster.clients.extend(small);
    for _ in 0..6 {
        let when = cut(&mut cluster.nodes[2], &disk, trial.random.usize(1..60), "*");
        lose_power(&mut trial, std::slice::from_ref(&disk), &when);
    }
    cluster.start();
    finish(&mut cluster);
}

#[test]
fn first_start() {
    let (mut trial, mut cluster) = (Trial::new(), Cluster::new(1, &[]));
    for _ in 0..10 {
        cluster.nodes[0].erase();
        cluster.clients.clear();
        cluster.add_clients(&[Kind::named("etcd")]);
        cut_during_start(&mut trial, &mut cluster);
    }
}

/// Release 0.2.0 has another layout of the engine, which the first start converts.
#[test]
fn migration() {
    let (mut trial, mut cluster) = (Trial::new(), Cluster::new(1, &[]));
    let newer = ["--listen-s3", "--listen-gateway", "--memory-budget"];
    cluster.nodes[0].flags.retain(|flag| !newer.iter().any(|name| flag.starts_with(name)));
    cluster.nodes[0].wrapper = Release("761868b").wrapper();
    cluster.start();
    let kinds = workloads::prepare_basic(&|command| cluster.nodes[0].address.cli(command));
    cluster.add_clients(&kinds);
    cluster.clients.push(cluster.bulk_client("redis-strings", 300_000));
    cluster.write(20);
    cluster.delete_all_but(15);
    trial.choose(&[Cluster::stop, Cluster::kill])(&mut cluster);
    cluster.save("released");
    for _ in 0..10 {
        cluster.load("released");
        cut_during_start(&mut trial, &mut cluster);
    }
}

fn cut_during_start(trial: &mut Trial, cluster: &mut Cluster) {
    let disk = [Disk::of(&mut cluster.nodes[0])];
    for _ in 0..trial.random.usize(1..=2) {
        disk[0].cut_before_sync(trial.random.usize(1..80), "*");
        cluster.nodes[0].start();
        let has_started = cluster.nodes[0].wait_for_start();
        let when = end_cut(&mut cluster.nodes[0], &disk[0], has_started);
        lose_power(trial, &disk, &when);
    }
    cluster.start();
    // A start that completes an interrupted one must also make that durable.
    cluster.nodes[0].address.cli("put started yes");
    cluster.kill();
    lose_power(trial, &disk, "after the first write");
    cluster.start();
    assert_eq!(cluster.nodes[0].address.cli("get started"), "started\nyes\n", "wrong answer");
    cluster.verify(0);
    cluster.kill();
}

/// Starts the node if necessary, and returns when it has died. If no such sync comes, any other is taken.
fn cut(node: &mut Node, disk: &Disk, count: usize, pattern: &str) -> String {
    for (count, pattern, seconds) in [(count, pattern, 8), (1, "*", 2)] {
        disk.cut_before_sync(count, pattern);
        node.start_if_killed();
        let deadline = Instant::now() + Duration::from_secs(seconds);
        while node.is_running() && Instant::now() < deadline {
            thread::sleep(Duration::from_millis(2));
        }
    }
    let is_running = node.is_running();
    end_cut(node, disk, is_running)
}

fn end_cut(node: &mut Node, disk: &Disk, was_running: bool) -> String {
    let (log, path) = (node.kill(), disk.take_cut());
    assert!(path.is_some() || was_running, "{} has exited: {log}", node.name);
    path.map_or("between syncs".into(), |path| format!("before the sync of {path}"))
}

fn lose_power(trial: &mut Trial, disks: &[Disk], when: &str) {
    let loss = trial.random.choice(LOSSES).unwrap();
    trial.announce(&format!("power loss ({loss:?}) {when}"));
    disks.iter().for_each(|disk| disk.lose_power(loss, &mut trial.random));
}

/// Three nodes would hide a missing sync by a repair.
fn finish(cluster: &mut Cluster) {
    cluster.verify(0);
    let repairs = cluster.nodes[0].address.cli("get synod/repairs/ --prefix");
    assert_eq!(repairs, "", "a power loss has damaged a node");
    cluster.finish();
}
