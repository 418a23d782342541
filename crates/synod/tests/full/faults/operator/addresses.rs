//! `members move`: some or all members are killed under writes, and return with new addresses.
//!
//! Each takes a copy of its directory along, so the old one is left behind and can be started by mistake.

use std::thread;
use std::time::Duration;

use synod_testkit::process::Process;
use synod_testkit::{TIMEOUT, synod, wait_for};

use super::attempt::{Fault, run, start_workloads};
use crate::faults::cluster::Cluster;
use crate::faults::node::Node;
use crate::faults::trial::Trial;
use crate::workloads::{Failure, eventually, in_parallel};

/// How many of the three members move, and whether they swap their peer addresses instead of getting new
/// ones.
const CASES: [(usize, bool); 4] = [(3, false), (1, false), (2, false), (3, true)];

#[test]
fn change() {
    let mut trial = Trial::new();
    let (count, do_swap) = trial.choose(&CASES);
    let fault = trial.choose(&[Fault::Interruption, Fault::Repetition]);
    let mut cluster = Cluster::new(3, &[]);
    start_workloads(&mut cluster, "--partitions 4 --replicas 3");
    let (directory, image) = (cluster.path("moved"), cluster.path("image"));
    let mut others = Vec::from_iter(cluster.nodes[..count].iter().map(|n| n.elsewhere(&directory)));
    for (index, node) in others.iter_mut().enumerate().filter(|_| do_swap) {
        node.set_peer(&cluster.nodes[(index + 1) % count].peer);
    }
    let list = Vec::from_iter(others.iter().map(|node| format!("{}={}", node.name, node.peer)));
    let list = list.join(",");

    trial.announce(&format!("{count} members move; they swap addresses: {do_swap}"));
    cluster.under_load(|cluster, writers| {
        writers.require_progress("before the move");
        cluster.nodes[..count].iter_mut().for_each(|node| drop(node.kill()));
    });
    for (old, new) in cluster.nodes.iter_mut().zip(&mut others) {
        old.save(&image);
        new.load(&image);
        std::mem::swap(old, new);
    }
    // A client keeps its connection's address, so the earlier ones only read from now on.
    let clients =
        ["etcd", "rows", "redis-strings", "files"].map(|kind| cluster.bulk_client(kind, 0));
    let mut earlier = std::mem::replace(&mut cluster.clients, clients.into());

    trial.announce("a node at a new address without the command");
    let forgotten = &mut cluster.nodes[0];
    forgotten.start();
    wait_for_log(forgotten, "not known at its address");
    forgotten.require_problem(&["not known at its address"]);
    for node in &mut cluster.nodes[1..count] {
        move_with(&mut trial, node, &list, fault);
        node.start();
    }
    for node in &mut cluster.nodes[1..] {
        assert!(node.wait_for_start(), "{}", node.kill());
    }
    assert!(!cluster.nodes[0].is_ready(), "a directory that was not moved serves");
    run(&mut move_command(&cluster.nodes[0], &list)).expect_err("the node runs");
    cluster.nodes[0].kill();
    move_with(&mut trial, &cluster.nodes[0], &list, fault);
    cluster.start();
    wait_for_member_list(&cluster);
    cluster.write(2);
    cluster.verify(0);

    // The old directory knows only the old addresses, so it finds only a member that has stayed.
    if count < 3 {
        trial.announce("the directory that was left behind");
        let old = &mut others[0];
        let copy = cluster.nodes[0].elsewhere(&cluster.path("copy"));
        cluster.nodes[0].kill();
        cluster.nodes[0].save(&image);
        copy.load(&image);
        cluster.start();
        let refusal = run(&mut move_command(&copy, &format!("n0={}", copy.peer))).unwrap_err();
        assert!(refusal.contains("member n0 is running"), "{refusal}");
        cluster.nodes[0].kill();
        old.start();
        wait_for_log(old, "the members reject this node");
        old.require_problem(&["outdated copy"]);
        assert!(!old.is_ready(), "an outdated copy serves");
        old.kill();
    }
    cluster.kill();
    cluster.start();
    let address = cluster.nodes[0].address.clone();
    in_parallel(&mut earlier, |client| client.require_data(&address));
    cluster.finish();
}

fn move_command(node: &Node, list: &str) -> std::process::Command {
    synod(&["members", "move", "--data", node.data().to_str().unwrap(), list])
}

/// Runs the command with the fault, and then again to its end.
fn move_with(trial: &mut Trial, node: &Node, list: &str, fault: Fault) {
    trial.announce(&format!("{fault:?} in members move on {}", node.name));
    let start = || Process::start("command", &mut move_command(node, list), &node.volume);
    let mut first = start();
    thread::sleep(Duration::from_micros(trial.random.u64(..30_000)));
    if fault == Fault::Interruption {
        first.kill();
    } else {
        let ends = [start().wait(TIMEOUT), first.wait(TIMEOUT)];
        assert!(ends.iter().any(|end| end.success()), "{}", first.stderr());
    }
    run(&mut move_command(node, list)).unwrap();
}

fn wait_for_log(node: &mut Node, text: &str) {
    wait_for(&format!("{} to log {text:?}", node.name), TIMEOUT, || {
        assert!(node.is_running(), "{}", node.kill());
        node.process().stderr().contains(text).then_some(())
    });
}

fn wait_for_member_list(cluster: &Cluster) {
    eventually("the new addresses in the member list", || {
        let members = cluster.nodes[0].address.try_objects("members list --json")?;
        let is_listed = |node: &Node| {
            let member = members.iter().find(|member| member["name"] == node.name).unwrap();
            let has = |field: &str, address| member[field][0].as_str().unwrap().ends_with(address);
            has("peer_urls", &node.peer) && has("client_urls", &node.address.client)
        };
        if cluster.nodes.iter().all(is_listed) { Ok(()) } else { Err(Failure::unknown(&members)) }
    });
}
