//! The continuous backup, `backups restore --at`, and a standby.
//!
//! A restored cluster is in the state of one moment, and that is the moment which the command has printed:
//! it has every write that was acknowledged before, and none that began after.

mod damage;
mod standby;

use std::time::Duration;

use synod_client::system_time_ms;
use synod_testkit::{TIMEOUT, wait_for};

use crate::faults::cluster::Cluster;
use crate::faults::node::Node;
use crate::faults::power_loss::{WRITES_UNTIL_BYPASS, bypassing_client};
use crate::faults::trial::Trial;
use crate::recovery::location::{CLOCK_ERROR_MS, Location, run, time_after, time_text};
use crate::workloads::{self, CATALOG, Client, KAFKA_TRANSACTIONS, Kind, eventually, in_parallel};

#[derive(Clone, Copy, PartialEq, Debug)]
enum Fault {
    /// The shipper and all leaders change.
    KillOfEachNode,
    /// In a cluster of three, the node stays down until the others have stored a cut.
    KillOfOneNode,
    KillOfAllNodes,
    /// The next base is taken under load, and has deleted tables.
    NewChain,
}

#[test]
fn restores() {
    let mut trial = Trial::new();
    let size = trial.choose(&[1, 3]);
    let mut faults =
        [Fault::KillOfEachNode, Fault::KillOfOneNode, Fault::KillOfAllNodes, Fault::NewChain];
    faults.rotate_left(trial.choose(&[0, 1, 2, 3]));
    let (mut cluster, location) = configure(&mut trial, size, "1h");
    cluster.populate();
    add_kafka_transactions(&mut cluster);
    let mut catalog = Client::new(CATALOG, 0, cluster.nodes[0].address.clone());
    catalog.require_writes(2);
    let first_ms = system_time_ms() + CLOCK_ERROR_MS;
    let last_ms = cluster.under_load(|cluster, writers| {
        let mut last_ms = location.wait_for_moment(first_ms);
        for fault in [faults[0], faults[2]] {
            trial.announce(&format!("{fault:?} during a continuous backup"));
            inject(&mut trial, cluster, &location, fault);
            catalog.require_writes(1);
            writers.require_progress("after the fault");
            last_ms = location.wait_for_moment(system_time_ms());
        }
        last_ms
    });
    cluster.kill();
    // The rows of the shards are not in the backup.
    cluster.clients.retain(|client| client.kind.name != "mysql");
    cluster.clients.push(catalog);
    location.run("verify").unwrap();

    let mut cuts = cut_times(&location);
    cuts.retain(|time_ms| (first_ms..last_ms).contains(time_ms));
    let mut sizes = [1, 3];
    trial.random.shuffle(&mut sizes);
    for (size, cut_ms) in sizes.into_iter().zip([trial.random.choice(cuts).unwrap(), last_ms]) {
        trial.announce(&format!("a restore to a cluster of {size}"));
        cluster.nodes = new_nodes(&cluster, &format!("of{size}-"), size);
        assert_eq!(restore(&cluster, &location, cut_ms), Ok(cut_ms));
        check_moment(&mut cluster, cut_ms);
    }
}

fn inject(trial: &mut Trial, cluster: &mut Cluster, location: &Location, fault: Fault) {
    match fault {
        Fault::KillOfEachNode => {
            for index in 0..cluster.nodes.len() {
                cluster.nodes[index].kill();
                cluster.start();
            }
        }
        Fault::KillOfOneNode => {
            trial.random.choice(&mut cluster.nodes).unwrap().kill();
            if cluster.nodes.len() > 1 {
                location.wait_for_moment(system_time_ms());
            }
        }
        Fault::KillOfAllNodes => cluster.kill(),
        Fault::NewChain => start_new_chain(cluster, location),
    }
    cluster.start();
}

/// The location is unreachable for longer than a failover takes, and may lose its files meanwhile.
#[test]
fn outage() {
    let mut trial = Trial::new();
    let (size, event) = (trial.choose(&[1, 3]), trial.choose(&["nothing", "restart", "loss"]));
    let (mut cluster, location) = configure(&mut trial, size, "1h");
    start_basic(&mut cluster);
    let (before_ms, back_ms) = cluster.under_load(|cluster, writers| {
        let before_ms = location.wait_for_moment(system_time_ms());
        trial.announce(&format!("an unreachable location, with {event}"));
        location.set_reachable(false);
        let end_ms = system_time_ms() + OUTAGE_MS;
        cluster.nodes[0].require_problem(&["continuous-backup"]);
        match event {
            "restart" => cluster.stop(),
            "loss" => std::fs::remove_dir_all(location.directory().join("log")).unwrap(),
            _ => {}
        }
        cluster.start();
        wait_for("the end of the outage", TIMEOUT, || (system_time_ms() > end_ms).then_some(()));
        writers.require_progress("while the location is unreachable");
        let back_ms = system_time_ms();
        location.set_reachable(true);
        location.wait_for_moment(back_ms);
        (before_ms, back_ms)
    });
    eventually("a healthy cluster", || cluster.check_health());
    cluster.kill();

    let (ranges, within_ms) = (location.ranges(), back_ms - OUTAGE_MS / 2);
    assert!(!ranges.iter().any(|range| range.contains(&within_ms)), "{ranges:?} has no gap");
    cluster.nodes = new_nodes(&cluster, "r", 1);
    if event == "loss" {
        restore(&cluster, &location, within_ms).unwrap_err();
    } else {
        assert!(location.run("list").unwrap().contains("gap of"));
        let moment_ms = restore(&cluster, &location, within_ms).unwrap();
        assert!(moment_ms >= before_ms);
        check_moment(&mut cluster, moment_ms);
    }
    let after_ms = *ranges.last().unwrap().start();
    assert_eq!(restore(&cluster, &location, after_ms), Ok(after_ms));
    check_moment(&mut cluster, after_ms);
}

/// Large values reach blob files, and bypass the write-ahead log. While the location is unreachable, the
/// nodes may drop entries that it lacks.
#[test]
fn bulk_writes() {
    let mut trial = Trial::new();
    let (size, event) =
        (trial.choose(&[1, 3]), trial.choose(&["outage and kill", "outage", "nothing"]));
    let (mut cluster, location) = configure(&mut trial, size, "1h");
    start_basic(&mut cluster);
    create(&cluster, "topics create kafka-records-2");
    let kinds = ["etcd", "redis-strings"];
    let mut clients = Vec::from(kinds.map(|kind| cluster.bulk_client(kind, 2_200_000)));
    let kind = Kind::named(trial.random.choice(["files", "kafka-records"]).unwrap());
    let mut bypassing = bypassing_client(&cluster, kind);
    location.checkpoint(|| cluster.write(1));
    trial.announce(&format!("bulk writes of {} in a continuous backup, with {event}", kind.name));
    location.set_reachable(event == "nothing");
    in_parallel(&mut clients, |client| client.require_writes(2));
    bypassing.require_writes(WRITES_UNTIL_BYPASS + 10);
    cluster.clients.extend(clients.into_iter().chain([bypassing]));
    if event == "outage and kill" {
        cluster.kill();
        cluster.start();
    }
    location.set_reachable(true);
    let moment_ms = location.checkpoint(|| cluster.write(1));
    cluster.kill();
    println!("chains: {}", location.chain_count());
    cluster.nodes = new_nodes(&cluster, "r", 1);
    assert_eq!(restore(&cluster, &location, moment_ms), Ok(moment_ms));
    check_moment(&mut cluster, moment_ms);
}

/// Gives a cluster that has not started a continuous backup.
fn configure(trial: &mut Trial, size: usize, window: &str) -> (Cluster, Location) {
    let [is_incremental, is_encrypted] = [(); 2].map(|()| trial.random.bool());
    println!("incremental: {is_incremental}, encrypted: {is_encrypted}");
    let mut cluster = Cluster::new(size, &["--backup-incremental"][..usize::from(is_incremental)]);
    let location = Location::new(&cluster.path(""), is_encrypted);
    cluster.nodes.iter_mut().for_each(|node| node.flags.extend(location.flags(window)));
    (cluster, location)
}

/// Starts the nodes, with workloads for the key-value store, tables, Redis, topics and files.
fn start_basic(cluster: &mut Cluster) {
    cluster.start();
    let mut kinds = workloads::prepare_basic(&|command| create(cluster, command));
    kinds.push(Kind::named("files"));
    cluster.add_clients(&kinds);
    add_kafka_transactions(cluster);
}

fn add_kafka_transactions(cluster: &mut Cluster) {
    for topic in ["debits", "credits"] {
        create(cluster, &format!("topics create {topic}"));
    }
    cluster.add_clients(&[KAFKA_TRANSACTIONS]);
    cluster.write(1);
}

/// On a busy machine, the first logins can time out.
fn create(cluster: &Cluster, command: &str) -> String {
    eventually(command, || cluster.nodes[0].address.try_cli(&format!("{command} --if-not-exists")))
}

/// Returns when the new chain has a base.
fn start_new_chain(cluster: &Cluster, location: &Location) {
    let count = location.chain_count();
    eventually("the end of the chain", || {
        cluster.nodes[0].address.try_cli("del synod/backup/chain")
    });
    wait_for("a new chain", 2 * TIMEOUT, || (location.chain_count() > count).then_some(()));
}

/// The times of the cuts that can be restored.
fn cut_times(location: &Location) -> Vec<u64> {
    let (ranges, files) = (location.ranges(), location.files("log", "log"));
    let time_of = |path: &std::path::PathBuf| {
        let mut words = path.file_stem()?.to_str()?.rsplit('-');
        words.next().filter(|end| ["cut", "resumed"].contains(end))?;
        words.next()?.parse().ok()
    };
    let times = files.iter().filter_map(time_of);
    times.filter(|time_ms| ranges.iter().any(|range| range.contains(time_ms))).collect()
}

/// The members of another cluster with the same authority, and without backups.
fn new_nodes(cluster: &Cluster, prefix: &str, size: usize) -> Vec<Node> {
    let new = |index| Node::new(format!("{prefix}{index}"), &cluster.path(""));
    let (mut nodes, model) = (Vec::from_iter((0..size).map(new)), &cluster.nodes[0]);
    let shared = ["--memory-budget", "--max-request-bytes", "--secure", "--authority-key"];
    let flags = model.flags.iter().filter(|flag| shared.iter().any(|name| flag.starts_with(name)));
    let members = members_flag(&nodes);
    for node in &mut nodes {
        node.flags.extend(flags.clone().chain([&members]).cloned());
        model.address.login.iter().for_each(|login| node.address.secure(login));
    }
    nodes
}

fn members_flag(nodes: &[Node]) -> String {
    let members = nodes.iter().map(|node| format!("{}={}", node.name, node.peer));
    format!("--initial-cluster={}", Vec::from_iter(members).join(","))
}

/// Replaces the data directories of the stopped nodes. Returns the moment that the command has printed.
fn restore(cluster: &Cluster, location: &Location, at_ms: u64) -> Result<u64, String> {
    let time = format!("--restore-time={}", system_time_ms() / 1000 + 1);
    let (at, mut moments) = (format!("--at={}", time_text(at_ms)), Vec::new());
    for node in &cluster.nodes {
        node.erase();
        let mut command =
            node.command(&["backups", "restore", &cluster.members_flag(), &time, &at]);
        let output = run(location.add_to(&mut command));
        println!("{output:?}");
        moments.push(time_after("restored the cluster as of ", &output?));
    }
    assert!(moments.iter().all(|moment_ms| *moment_ms == moments[0] && *moment_ms <= at_ms));
    Ok(moments[0])
}

/// Starts the restored nodes, reads the data of all clients, and kills the nodes.
fn check_moment(cluster: &mut Cluster, moment_ms: u64) {
    cluster.start();
    let address = &cluster.nodes.last().unwrap().address;
    let possible = in_parallel(&mut cluster.clients, |client| {
        let what = format!("a read of {}", client.target.name);
        (eventually(&what, || client.possible_moments(address)), client.kind.name)
    });
    let first = possible.iter().map(|(times, name)| (times.start, name)).max().unwrap();
    let last = possible.iter().map(|(times, name)| (times.end, name)).min().unwrap();
    let found = format!("the write that began at {first:?} is there, but not that before {last:?}");
    println!("as of {moment_ms}, {found}");
    assert!(first.0 <= last.0, "wrong answer: no moment had this state: {found}");
    let [early, late] =
        [moment_ms - CLOCK_ERROR_MS, moment_ms + CLOCK_ERROR_MS].map(Duration::from_millis);
    assert!(first.0 <= late && early <= last.0, "wrong answer: as of {moment_ms}, {found}");
    eventually("a write to the restored cluster", || address.try_cli("put restored 1"));
    cluster.kill();
}

/// A shorter time without a cut is not shown as a gap.
const OUTAGE_MS: u64 = 32_000;
