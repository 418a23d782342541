//! A node gets a data directory that is not its own, or a cluster finds another one's backups.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use synod_testkit::{TIMEOUT, wait_for};

use super::backups::Location;
use super::cluster::Cluster;
use super::file_damage::files;
use super::node::Node;
use super::trial::Trial;
use crate::workloads::{Failure, retry};

/// Each mistake with what the first nodes get instead of their directories. `None` is an empty volume.
const MISTAKES: &[(&str, &[Option<&str>])] = &[
    ("one lost volume", &[None]),
    ("two lost volumes", &[None, None]),
    ("swapped directories", &[Some("newest/n1"), Some("newest/n0")]),
    ("a copy of another member's directory", &[Some("newest/n2")]),
    ("an older copy of the directory", &[Some("older/n0")]),
    ("a directory of an earlier cluster with the same configuration", &[Some("earlier/n0")]),
];

/// A node with the wrong directory serves the right data or none, and the mistake can be undone.
#[test]
fn directories() {
    let (mut trial, mut cluster) = (Trial::new(), Cluster::new(3, &[]));
    let (mistake, sources) = trial.choose(MISTAKES);
    let others_restart = trial.choose(&[false, true]);
    cluster.start();
    cluster.nodes[0].address.cli("put owner earlier");
    cluster.stop();
    cluster.save("earlier");
    cluster.nodes.iter().for_each(Node::erase);
    cluster.populate();
    for image in ["older", "newest"] {
        cluster.write(2);
        cluster.stop();
        cluster.save(image);
        cluster.start();
    }

    trial.announce(&format!("{mistake}; the others restart: {others_restart}"));
    let wrong = 0..sources.len();
    for (index, source) in wrong.clone().zip(sources) {
        cluster.nodes[index].kill();
        let node = &cluster.nodes[index];
        node.save(&cluster.path("correct").join(&node.name));
        source.map_or_else(|| node.erase(), |source| node.load(&cluster.path(source)));
    }
    if others_restart {
        cluster.kill();
        cluster.nodes[wrong.end..].iter_mut().for_each(|node| node.start());
        // Empty nodes wait for a member whose port is open, until their time limit. If all ports are closed,
        // they cannot tell this from a first start.
        for (node, _) in cluster.nodes.iter_mut().zip(sources).filter(|(_, from)| from.is_none()) {
            node.flags.push("--join-timeout-ms=600000".into());
        }
        let peer = &cluster.nodes[2].peer;
        wait_for("the peer port", TIMEOUT, || std::net::TcpStream::connect(peer).ok());
    }
    if sources.iter().all(Option::is_none) {
        cluster.nodes[..wrong.end].iter_mut().for_each(|node| node.start());
        for node in &mut cluster.nodes[..wrong.end] {
            assert!(!node.wait_for_start(), "wrong answer: an empty node serves");
        }
    }
    let serves_all = supervise(&mut cluster, wrong.end);
    if !serves_all {
        cluster.nodes[2].require_problem(&["n0"]);
        for (index, source) in wrong.zip(sources) {
            cluster.nodes[index].kill();
            let node = &cluster.nodes[index];
            let is_stored = |file: &PathBuf| file.starts_with("engine/coordination/tables");
            assert!(
                source.is_none() || files(&node.data()).iter().any(is_stored),
                "the data was deleted"
            );
            node.load(&cluster.path("correct").join(&node.name));
        }
    }
    let is_foreign = sources.iter().flatten().any(|source| source.starts_with("earlier"));
    assert!(!(is_foreign && serves_all), "the other cluster's data was overwritten");
    cluster.start();
    cluster.finish();
}

/// Starts the first nodes up to three times, and returns whether they came to serve all data.
fn supervise(cluster: &mut Cluster, count: usize) -> bool {
    (0..3).any(|_| {
        cluster.nodes[..count].iter_mut().for_each(|node| node.start());
        let served = retry(Duration::from_secs(10), || {
            let ready = Vec::from_iter((0..count).filter(|node| cluster.nodes[*node].is_ready()));
            let serving = ready.into_iter().filter(|node| cluster.unavailable(*node).is_empty());
            match (serving.count(), cluster.nodes[0].is_running()) {
                (serving, true) if serving < count => Err(Failure::unknown("it does not serve")),
                (serving, _) => Ok(serving == count),
            }
        });
        served.unwrap_or(false)
    })
}

/// A node does not take another system's data for no data.
#[test]
fn other_systems() {
    let (mut trial, mut cluster) = (Trial::new(), Cluster::new(1, &[]));
    let systems: [(&str, &[&str]); 4] = [
        ("etcd", &["member/snap/db", "member/wal/0000000000000000-0000000000000000.wal"]),
        ("Redis", &["dump.rdb", "appendonlydir/appendonly.aof.manifest"]),
        ("Kafka", &["meta.properties", "orders-0/00000000000000000000.log"]),
        ("Consul", &["node-id", "raft/raft.db", "serf/local.snapshot"]),
    ];
    let node = &mut cluster.nodes[0];
    for (system, names) in systems {
        trial.check(&format!("the data directory of {system}"), |_| {
            node.kill();
            node.erase();
            let paths = Vec::from_iter(names.iter().map(|name| node.data().join(name)));
            for path in &paths {
                fs::create_dir_all(path.parent().unwrap()).unwrap();
                fs::write(path, system).unwrap();
            }
            for _ in 0..3 {
                node.start();
                assert!(!node.wait_for_start(), "wrong answer: it serves an empty store");
                assert!(node.kill().contains(system), "the error does not name {system}");
            }
            assert!(paths.iter().all(|path| fs::read_to_string(path).unwrap() == system));
        });
    }
}

/// After the loss of all volumes, or beside a second cluster, retention keeps the first one's backups.
#[test]
fn backup_location() {
    let mut trial = Trial::new();
    let (size, is_recreated) = trial.choose(&[(3, true), (1, true), (1, false)]);
    let (mut cluster, is_incremental) = (Cluster::new(size, &[]), trial.choose(&[false, true]));
    let location = Location { path: cluster.path("backups"), is_incremental, key_flag: None };
    let to = format!("--backup-to={}", location.path.display());
    let flags = [&to, "--backup-every=2s", "--backup-keep=2", "--backup-incremental"];
    let flags = &flags[..3 + usize::from(is_incremental)];
    fs::create_dir(&location.path).unwrap();
    cluster.add_flags(flags);
    cluster.populate();
    wait_for_backups(&location.path, 2);
    cluster.kill();
    let own = backups(&location.path);

    trial.announce(&format!("a shared backup location; the same configuration: {is_recreated}"));
    cluster.nodes.iter().for_each(Node::erase);
    let mut second = Cluster::new(size, flags);
    let other = if is_recreated { &mut cluster } else { &mut second };
    other.start();
    wait_for_backups(&location.path, 4);
    assert!(backups(&location.path).is_superset(&own), "another cluster's backups were deleted");
    // A single node gets a new ID, and unrelated clusters may share a location.
    if size > 1 {
        other.nodes[0].require_problem(&["backups"]);
    }
    other.kill();

    let newest = own.last().unwrap();
    let question =
        location.restore(&cluster, &location.path).expect_err("the restore is ambiguous");
    assert!(question.contains(newest.file_name().unwrap().to_str().unwrap()), "{question}");
    location.restore(&cluster, newest).unwrap();
    cluster.start();
    cluster.verify(0);
}

fn backups(location: &Path) -> BTreeSet<PathBuf> {
    let paths = fs::read_dir(location).unwrap().map(|entry| entry.unwrap().path());
    paths.filter(|path| path.extension().is_some_and(|own| own == "backup")).collect()
}

fn wait_for_backups(location: &Path, count: usize) {
    let (mut seen, started) = (backups(location), Instant::now());
    for wanted in seen.len() + 1..=seen.len() + count {
        wait_for("a scheduled backup", TIMEOUT, || {
            seen.extend(backups(location));
            (seen.len() >= wanted).then_some(())
        });
    }
    println!("{count} backups took {:.0?}", started.elapsed());
}
