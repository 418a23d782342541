//! With constant live data, the cost of a request, the memory and the disk level off.

mod catalog;

use std::fs;
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use serde_json::json;
use synod_resp::Reply;

use super::cluster::Cluster;
use super::node::Node;
use super::trial::Trial;
use crate::workloads::{
    Address, Failure, OVERWRITES, TABLES_AND_TOPICS, connect_to_redis, eventually, retry,
};

/// Many entries pass through a collection that keeps one. Finding that one must not get more expensive.
#[test]
fn reads_after_deletions() {
    let (mut trial, mut cluster) = (Trial::new(), Cluster::new(1, &[]));
    let read =
        trial.choose(&["rows", "SCAN 0 COUNT 1000", "ZRANGE set 0 0", "HGETALL hash", "RANDOMKEY"]);
    if trial.choose(&[true, false]) {
        // The deletions then stay in the write buffer.
        cluster.nodes[0].flags.retain(|flag| !flag.starts_with("--memory-budget"));
    }
    cluster.start();
    let node = &mut cluster.nodes[0];
    let address = node.address.clone();
    address.cli("tables create queue");
    let last = json!({ "write": [{ "put": 1_000_000_000, "value": "waiting" }] });
    eventually("the last row", || address.post("tables/queue/txn", &last));
    let mut redis = node.redis();
    redis.call_until_executed(&["ZADD", "set", "inf", "last"]);
    redis.call_until_executed(&["HSET", "hash", "last", "waiting"]);
    let mut cost = || {
        let once = |_| {
            let before = cpu_time(node);
            match read {
                "rows" => drop(address.get("tables/queue/rows?limit=1").unwrap()),
                command => assert!(!matches!(redis.ask(command), Reply::Error(_))),
            }
            cpu_time(node).saturating_sub(before)
        };
        let mut costs = Vec::from_iter((0..9).map(once));
        costs.sort();
        println!("CPU time of each read: {costs:.1?}");
        costs[costs.len() / 2]
    };
    let fresh = cost();
    trial.announce(&format!("{read} after 200,000 deletions"));
    (0..200).for_each(|round| add_and_delete(&address, read, round * 1000));
    let levels_off = retry(Duration::from_secs(10), || match cost() {
        aged if aged > 4 * fresh + Duration::from_millis(2) => Err(Failure::unknown((fresh, aged))),
        _ => Ok(()),
    });
    levels_off.expect("a read costs about as much as at first");
}

fn add_and_delete(address: &Address, read: &str, first: usize) {
    let steps = match read.split(' ').next().unwrap() {
        "rows" => {
            let puts = (first..first + 1000).map(|key| json!({ "put": key, "value": "job" }));
            let deletions = (first..first + 1000).map(|key| json!({ "delete": key }));
            for write in [Vec::from_iter(puts), Vec::from_iter(deletions)] {
                eventually("rows", || address.post("tables/queue/txn", &json!({ "write": write })));
            }
            return;
        }
        "ZRANGE" => ["ZADD set N N", "ZREM set N"],
        "HGETALL" => ["HSET hash N job", "HDEL hash N"],
        _ => ["SET N job", "DEL N"],
    };
    let mut redis = connect_to_redis(address).unwrap();
    for step in steps {
        for number in first..first + 1000 {
            redis.send(&Vec::from_iter(step.replace('N', &number.to_string()).split(' ')));
        }
        (0..1000).for_each(|_| assert!(!matches!(redis.receive(), Reply::Error(_))));
    }
}

/// All workloads keep a window of their writes, while two of three nodes are killed in turn. The first node
/// is measured, because a restart would hide a leak.
#[test]
fn soak() {
    let minutes = std::env::var("SYNOD_SOAK_MINUTES").map_or(1, |text| text.parse().unwrap());
    let (mut trial, mut cluster) = (Trial::new(), Cluster::new(3, &["--keep-history=1m"]));
    cluster.add_flags(&["--keep-deleted=2m"]);
    cluster.populate();
    cluster.add_clients(&[&OVERWRITES[..], &[TABLES_AND_TOPICS]].concat());
    for kind in ["etcd", "rows", "redis-strings", "kafka-records", "s3"] {
        cluster.clients.push(cluster.bulk_client(kind, 30_000));
    }
    // A client keeps up to two windows, and a cluster has at most 64 alert rules.
    cluster.clients.iter_mut().for_each(|client| client.window = Some(24));
    let (started, mut samples) = (Instant::now(), Vec::new());
    cluster.under_load(|cluster, writers| {
        while started.elapsed() < Duration::from_mins(minutes) {
            let writes = || writers.positions().iter().sum::<usize>() as f64;
            let node = &mut cluster.nodes[0];
            let before = (cpu_time(node), writes());
            thread::sleep(Duration::from_secs(trial.random.u64(5..40)));
            let cpu = cpu_time(node).saturating_sub(before.0).as_secs_f64() * 1000.0;
            let memory = node.process().resident_bytes() as f64 / MIB;
            let sample = [memory, disk_bytes(node) / MIB, cpu / (writes() - before.1)];
            println!("{:.0?}: {sample:.1?}", started.elapsed());
            samples.push(sample);

            trial.announce("a kill under load");
            assert!(cluster.nodes.iter_mut().all(Node::is_running), "a node has exited");
            cluster.nodes[trial.random.usize(1..3)].kill();
            thread::sleep(Duration::from_millis(trial.random.u64(..5000)));
            cluster.start();
            writers.require_progress("after a kill");
        }
    });
    cluster.finish();
    match minutes >= MINUTES_TO_LEVEL_OFF {
        true => require_level(&samples[samples.len() / 2..]),
        false => println!("growth is judged only from {MINUTES_TO_LEVEL_OFF} minutes on"),
    }
}

/// Compares the medians of the two halves of these samples.
fn require_level(samples: &[[f64; 3]]) {
    let measures = [("memory in MiB", 1.1), ("disk in MiB", 1.1), ("CPU ms per write", 1.25)];
    let mut growing = Vec::new();
    for (index, (measure, tolerance)) in measures.into_iter().enumerate() {
        let [earlier, later] = <[_; 2]>::from(samples.split_at(samples.len() / 2)).map(|half| {
            let mut values = Vec::from_iter(half.iter().map(|sample| sample[index]));
            values.sort_by(f64::total_cmp);
            values[values.len() / 2]
        });
        println!("{measure}: {earlier:.1} in the third quarter, {later:.1} in the last");
        growing.extend((later > earlier * tolerance).then_some(measure));
    }
    assert!(growing.is_empty(), "these do not level off: {growing:?}");
}

/// Of the threads that exist now. The process's own counter has steps of 10 ms.
fn cpu_time(node: &mut Node) -> Duration {
    let threads = fs::read_dir(format!("/proc/{}/task", node.process().id())).unwrap().flatten();
    let lines = threads.filter_map(|own| fs::read_to_string(own.path().join("schedstat")).ok());
    lines.map(|line| Duration::from_nanos(line.split(' ').next().unwrap().parse().unwrap())).sum()
}

fn disk_bytes(node: &Node) -> f64 {
    // It fails if a file vanishes meanwhile, but still prints the sum.
    let output = Command::new("du").args(["-s", "-B1"]).arg(node.data()).output().unwrap();
    str::from_utf8(&output.stdout).unwrap().split('\t').next().unwrap().parse().unwrap()
}

const MIB: f64 = 1024.0 * 1024.0;
/// Caches and the log's segments fill during the first minutes.
const MINUTES_TO_LEVEL_OFF: u64 = 30;
