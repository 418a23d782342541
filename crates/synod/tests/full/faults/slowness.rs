//! One node of three is slow, paused or cut off in one direction, while the clients of all three write.
//!
//! The trials wait for events, such as a handover, and time no requests. The benchmark `slow-node` does.

use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use synod_testkit::slow_disk::SlowDisk;

use super::cluster::Cluster;
use super::links::Links;
use super::node::Node;
use super::trial::Trial;
use crate::workloads::{Client, Failure, Result, TABLE, Writers, eventually};

#[test]
fn disk() {
    let mut trial = Trial::new();
    let (is_leader, millis) = (trial.choose(&[true, false]), trial.choose(&[2000, 1000, 2800]));
    let (mut cluster, disk) = with_slow_disks();
    let sick = populate(&mut cluster, is_leader);
    trial.announce(&format!("each sync of n{sick} takes {millis} ms; it leads: {is_leader}"));
    under_load(&mut cluster, sick, |cluster, writers| {
        disk.delay(&cluster.nodes[sick].volume, Duration::from_millis(millis));
        require_handover(cluster, writers, sick, "disk");
        disk.recover();
    });
}

#[test]
fn all_disks() {
    let trial = Trial::new();
    let (mut cluster, disk) = with_slow_disks();
    let leader = populate(&mut cluster, true);
    trial.announce("each sync of every node takes 300 ms");
    under_load(&mut cluster, leader, |cluster, writers| {
        disk.delay(&cluster.path(""), Duration::from_millis(300));
        for _ in 0..15 {
            thread::sleep(Duration::from_secs(1));
            for node in &cluster.nodes {
                let is_handing_over = is_set(node, "synod_node_handing_over").unwrap();
                assert!(!is_handing_over, "{} is taken for slow", node.name);
            }
        }
        disk.recover();
        writers.require_progress("after the slow syncs");
    });
}

#[test]
fn link() {
    let mut trial = Trial::new();
    let (is_leader, millis) =
        (trial.choose(&[true, false]), trial.choose(&[[600, 600], [1200, 0], [0, 1200]]));
    let mut cluster = Cluster::new(3, &[]);
    let links = Links::insert(&mut cluster);
    let sick = populate(&mut cluster, is_leader);
    trial
        .announce(&format!("n{sick} sends and receives {millis:?} ms late; it leads: {is_leader}"));
    under_load(&mut cluster, sick, |cluster, writers| {
        // A sudden delay would be a silence, after which the others elect new leaders anyway.
        for quarters in 1..=4 {
            links.delay(cluster, sick, millis.map(|all| Duration::from_millis(all * quarters / 4)));
            thread::sleep(Duration::from_millis(500));
        }
        require_handover(cluster, writers, sick, "network");
        links.heal();
    });
}

/// The nodes have no rules yet, so they must open their connections for alerts over the slow link.
#[test]
fn link_before_any_alert() {
    let mut trial = Trial::new();
    let sick = trial.choose(&[0, 1, 2]);
    let mut cluster = Cluster::new(3, &[]);
    let links = Links::insert(&mut cluster);
    cluster.start();
    let address = &cluster.nodes[0].address;
    eventually("a table", || address.try_cli("tables create orders"));
    trial.announce(&format!("a round trip to n{sick} takes 1.2 s"));
    links.delay(&mut cluster, sick, [Duration::from_millis(600); 2]);
    require_alert(&cluster, sick, "network");
    cluster.kill();
}

#[test]
fn one_way_link() {
    let mut trial = Trial::new();
    let (is_leader, can_send) = (trial.choose(&[true, false]), trial.choose(&[true, false]));
    let mut cluster = Cluster::new(3, &[]);
    let links = Links::insert(&mut cluster);
    let sick = populate(&mut cluster, is_leader);
    let (verb, delays) = match can_send {
        true => ("send", [Duration::ZERO, Links::HELD]),
        false => ("receive", [Links::HELD, Duration::ZERO]),
    };
    trial.announce(&format!("n{sick} can only {verb}; it leads: {is_leader}"));
    under_load(&mut cluster, sick, |cluster, writers| {
        links.delay(cluster, sick, delays);
        require_no_leadership(cluster, writers, sick);
        links.heal();
    });
}

#[test]
fn throttled_process() {
    let mut trial = Trial::new();
    let (is_leader, millis) = (trial.choose(&[true, false]), trial.choose(&[600, 1500]));
    let mut cluster = Cluster::new(3, &[]);
    let sick = populate(&mut cluster, is_leader);
    trial.announce(&format!("n{sick} stops for {millis} ms at a time; it leads: {is_leader}"));
    under_load(&mut cluster, sick, |cluster, writers| {
        with_pauses(cluster, sick, Duration::from_millis(millis), |cluster| {
            require_handover(cluster, writers, sick, "processor");
        });
    });
}

#[test]
fn paused_process() {
    let mut trial = Trial::new();
    let is_leader = trial.choose(&[true, false]);
    let mut cluster = Cluster::new(3, &[]);
    let sick = populate(&mut cluster, is_leader);
    trial.announce(&format!("n{sick} is stopped, and continues later; it leads: {is_leader}"));
    under_load(&mut cluster, sick, |cluster, writers| {
        with_pauses(cluster, sick, Duration::from_hours(1), |cluster| {
            require_no_leadership(cluster, writers, sick);
        });
    });
}

fn with_slow_disks() -> (Cluster, SlowDisk) {
    let (mut cluster, disk) = (Cluster::new(3, &[]), SlowDisk::build());
    cluster.nodes.iter_mut().for_each(|node| node.wrapper = disk.wrapper());
    (cluster, disk)
}

/// Returns a node that leads partitions, and also the coordination group or not.
fn populate(cluster: &mut Cluster, is_leader: bool) -> usize {
    cluster.populate();
    eventually("a node that leads partitions", || {
        let leaders = partition_leaders(&cluster.nodes[0])?;
        let fits = |node: &Node| {
            leaders.contains(&node.name) && is_set(node, "synod_is_leader").ok() == Some(is_leader)
        };
        cluster.nodes.iter().position(fits).ok_or_else(|| Failure::unknown(&leaders))
    })
}

/// Runs the fault while every workload writes through a healthy node, and ends the trial. The clients of the
/// sick node write too. They may fail, but must get no wrong answer.
fn under_load(cluster: &mut Cluster, sick: usize, fault: impl FnOnce(&mut Cluster, &Writers)) {
    let endpoint = &cluster.nodes[sick].address.client;
    let clients =
        cluster.clients.extract_if(.., |client| client.target.address.client == *endpoint);
    let mut clients = Vec::from_iter(clients);
    for (client, step) in clients.iter().zip([1, 2].into_iter().cycle()) {
        let address = cluster.nodes[(sick + step) % 3].address.with_team_of(&client.target.address);
        cluster.clients.push(Client::new(client.kind, 1, address));
    }
    // A cluster takes only 64 rules, which a long trial would exceed.
    let all = cluster.clients.iter_mut().chain(&mut clients);
    all.filter(|client| client.kind.name == "alerts").for_each(|client| client.window = Some(8));
    let of_sick_node = Writers::start(clients, 20, 1);
    cluster.under_load(fault);
    of_sick_node.require_progress("after the fault");
    cluster.clients.extend(of_sick_node.stop());
    cluster.verify(sick);
    cluster.finish();
}

/// The node leads nothing while it is slow, and `doctor` and an alert name it with this part.
fn require_handover(cluster: &Cluster, writers: &Writers, sick: usize, part: &str) {
    let name = &cluster.nodes[sick].name;
    // Until the node knows that it is slow, an election may take its groups and the reconciler return them.
    let is_slow = || is_set(&cluster.nodes[sick], "synod_node_handing_over");
    eventually("the slow node to hand over", || match (leads(cluster, sick)?, is_slow()?) {
        (false, true) => Ok(()),
        (leads, _) => Err(Failure::unknown(format_args!("{name} leads groups: {leads}"))),
    });
    require_no_leadership(cluster, writers, sick);
    require_alert(cluster, sick, part);
}

fn require_alert(cluster: &Cluster, sick: usize, part: &str) {
    let (name, healthy) = (&cluster.nodes[sick].name, &cluster.nodes[(sick + 1) % 3]);
    healthy.require_problem(&[&format!("The {part} of {name} is much slower")]);
    eventually("the alert", || {
        let alerts = healthy.address.try_cli("alerts list")?;
        let names_it = |line: &str| line.contains(&format!("slow-{part}")) && line.contains(name);
        if alerts.lines().any(names_it) { Ok(()) } else { Err(Failure::unknown(alerts)) }
    });
}

/// The other nodes lead everything for several rounds of the reconciler in a row, and serve their clients.
fn require_no_leadership(cluster: &Cluster, writers: &Writers, sick: usize) {
    eventually("the others to keep all groups", || {
        for _ in 0..4 {
            if leads(cluster, sick)? {
                return Err(Failure::unknown(format_args!("n{sick} leads a group")));
            }
            thread::sleep(Duration::from_secs(1));
        }
        Ok(())
    });
    writers.require_progress("during the fault");
}

/// Whether a group has no leader among the other nodes. The sick node may not answer.
fn leads(cluster: &Cluster, sick: usize) -> Result<bool> {
    let others = [1, 2].map(|step| &cluster.nodes[(sick + step) % 3]);
    let is_other = |name: &String| others.iter().any(|node| node.name == *name);
    let has_leader = is_set(others[0], "synod_is_leader")? || is_set(others[1], "synod_is_leader")?;
    Ok(!has_leader || !partition_leaders(others[0])?.iter().all(is_other))
}

/// For each partition of three tables, the name of its leader, or an empty one.
fn partition_leaders(node: &Node) -> Result<Vec<String>> {
    let describe = |table| node.address.try_objects(&format!("tables describe {table} --json"));
    let tables = thread::scope(|scope| {
        let threads = [TABLE, "redis", "sales"].map(|table| scope.spawn(move || describe(table)));
        threads.map(|thread| thread.join().unwrap())
    });
    let partitions = tables.into_iter().collect::<Result<Vec<_>>>()?.concat();
    Ok(partitions.iter().map(|one| one["leader"].as_str().unwrap_or_default().to_owned()).collect())
}

fn is_set(node: &Node, metric: &str) -> Result<bool> {
    let page = node.address.request("GET", "/metrics", "")?.expect("a node has metrics");
    Ok(page.lines().any(|line| line.strip_prefix(metric) == Some(" 1")))
}

/// Runs `work` while the node is stopped for so long at a time, and runs briefly in between.
fn with_pauses(cluster: &mut Cluster, node: usize, pause: Duration, work: impl FnOnce(&Cluster)) {
    let pid = Pid::from_raw(cluster.nodes[node].process().id() as i32).unwrap();
    thread::scope(|scope| {
        let (_running, ended) = mpsc::channel::<()>();
        scope.spawn(move || {
            let mut goes_on = true;
            while goes_on {
                kill_process(pid, Signal::STOP).unwrap();
                goes_on = ended.recv_timeout(pause) == Err(RecvTimeoutError::Timeout);
                kill_process(pid, Signal::CONT).unwrap();
                thread::sleep(RUN_TIME);
            }
        });
        work(cluster);
    });
}

const RUN_TIME: Duration = Duration::from_millis(300);
