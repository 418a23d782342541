//! `backups restore` of a whole cluster, beside its original or in its place, and `promote`.
//!
//! A copy has every write that was acknowledged before its backup began. Until its promotion, it touches
//! nothing outside, and the original keeps its MySQL shards. No acknowledged write to the shards is lost.

mod outside;

use std::path::Path;
use std::process::Command;
use std::time::{Duration, UNIX_EPOCH};
use std::{fs, mem, thread};

use synod_testkit::process::Process;
use synod_testkit::{TIMEOUT, configuration, synod};

use crate::faults::cluster::Cluster;
use crate::faults::exhaustion::{Tmpfs, has_own_mounts};
use crate::faults::node::Node;
use crate::faults::trial::Trial;
use crate::workloads::{self, Client, Failure, eventually, in_parallel};
use outside::Outside;

/// The only sign from which the restored cluster can tell that it is a copy.
#[derive(Clone, Copy, PartialEq, Debug)]
enum Sign {
    /// The original is down when the copy starts.
    AliveAtRestore,
    /// The original is down during the restore.
    AliveAtStart,
    /// The same, and it comes back with another peer address.
    ShardInUse,
    /// The original is down during both.
    Flag,
}

#[derive(Clone, Copy, PartialEq, Debug)]
enum Fault {
    None,
    /// The command is killed, and then repeated.
    Interruption,
    /// The command runs twice at once.
    Repetition,
    /// A node is killed and started again: of the original during a restore, of the copy during a promotion.
    Restart,
}

const FAULTS: [Fault; 4] = [Fault::None, Fault::Interruption, Fault::Repetition, Fault::Restart];

#[test]
fn drill() {
    let mut trial = Trial::new();
    let sign =
        trial.choose(&[Sign::AliveAtRestore, Sign::AliveAtStart, Sign::ShardInUse, Sign::Flag]);
    let size = if sign == Sign::ShardInUse { 1 } else { *trial.random.choice(&[1, 3]).unwrap() };
    let (mut cluster, outside, positions) = back_up(size);
    let mut copies = new_members(&cluster, "c", trial.choose(&[1, 3]), &outside);
    // A restart would hide a single node from the restore, which is then without a sign.
    let restore_fault = FAULTS[trial.random.usize(..if size == 1 { 3 } else { 4 })];
    let promotion_fault = FAULTS[trial.random.usize(..4)];
    trial.announce(&format!("{sign:?}, with {restore_fault:?} in the restore"));

    let _gateway = cluster.under_load(|cluster, writers| {
        if sign != Sign::AliveAtRestore {
            cluster.kill();
        }
        let source = Source::new(cluster, "backups", sign == Sign::Flag);
        let members = members_flag(&copies);
        for node in &mut copies {
            source.restore(&mut trial, node, &members, restore_fault, &mut cluster.nodes);
        }
        if sign == Sign::ShardInUse {
            let flags = &mut cluster.nodes[0].flags;
            flags.retain(|flag| !flag.starts_with("--listen-peer="));
            flags.push("--listen-peer=127.0.0.1:0".into());
        }
        if matches!(sign, Sign::AliveAtStart | Sign::ShardInUse) {
            cluster.start();
            writers.require_progress("before the copy starts");
        } else {
            cluster.kill();
        }
        start(&mut copies);
        let gateway = outside.add_work(&copies[0].address);
        outside.require_untouched();
        require_copy(&copies);

        trial.announce("a restart of both clusters, the copy first");
        cluster.kill();
        kill(&mut copies);
        start(&mut copies);
        outside.require_untouched();
        cluster.start();
        writers.require_progress("after the restart of the original");
        let refusal = eventually("the refusal", || {
            let refusal = copies[0].address.refusal("promote");
            if refusal.contains("--force") { Ok(refusal) } else { Err(Failure::unknown(refusal)) }
        });
        println!("{refusal}");
        require_copy(&copies);
        gateway
    });
    cluster.verify(0);
    forget_after_backup(&mut cluster, &positions);
    in_parallel(&mut cluster.clients, |client| match is_on_shards(client) {
        true => assert!(client.verify(&copies[0].address).is_err()),
        false => client.require_data(&copies[0].address),
    });
    outside.require_untouched();

    trial.announce(&format!("{promotion_fault:?} in the promotion"));
    cluster.kill();
    let logs = cluster.path("");
    let mut promote = synod(&copies[0].address.arguments("promote"));
    if !run(&logs, &mut trial, &mut promote, promotion_fault, &mut copies) {
        eventually("the promotion", || copies[0].address.try_cli("promote"));
    }
    if trial.random.bool() {
        kill(&mut copies);
        start(&mut copies);
    }
    take_over(&mut cluster, copies, &outside);
}

/// After a real loss, the restored cluster needs no further command, also while one of its members is down.
#[test]
fn replacement() {
    let mut trial = Trial::new();
    let ((size, started), fault) = (trial.choose(&[(1, 1), (3, 3), (3, 2)]), trial.choose(&FAULTS));
    let (mut cluster, outside, positions) = back_up(1);
    cluster.verify(0);
    cluster.kill();
    trial.announce(&format!("a lost cluster, and {fault:?} in the restore to {size} nodes"));
    let mut nodes = new_members(&cluster, "c", size, &outside);
    let (source, members) = (Source::new(&cluster, "backups", false), members_flag(&nodes));
    for node in &mut nodes {
        source.restore(&mut trial, node, &members, fault, &mut []);
    }
    nodes.truncate(started);
    start(&mut nodes);
    let _gateway = outside.add_work(&nodes[0].address);
    forget_after_backup(&mut cluster, &positions);
    take_over(&mut cluster, nodes, &outside);
}

/// The backup of a copy restores as a copy, and `--force` promotes one beside its original.
#[test]
fn copy_of_a_copy() {
    let mut trial = Trial::new();
    let (mut cluster, outside, _) = back_up(1);
    cluster.kill();
    trial.announce("the restore of a copy's backup, while no other cluster runs");
    let mut first = new_members(&cluster, "c", 1, &outside);
    let members = members_flag(&first);
    Source::new(&cluster, "backups", true).restore(
        &mut trial,
        &mut first[0],
        &members,
        Fault::None,
        &mut [],
    );
    start(&mut first);
    let create = format!("backups create {}", cluster.path("of-copy").display());
    eventually("a backup of the copy", || first[0].address.try_cli(&create));
    kill(&mut first);
    let mut second = new_members(&cluster, "d", 1, &outside);
    let members = members_flag(&second);
    Source::new(&cluster, "of-copy", false).restore(
        &mut trial,
        &mut second[0],
        &members,
        Fault::None,
        &mut [],
    );
    start(&mut second);
    let _gateway = outside.add_work(&second[0].address);
    outside.require_untouched();
    require_copy(&second);

    trial.announce("a forced promotion beside the first original");
    cluster.start();
    cluster.write(1);
    let address = &second[0].address;
    assert!(address.refusal("promote").contains(&cluster.nodes[0].peer));
    assert!(address.cli("promote --force").contains("promoted"));
    assert!(address.cli("promote").contains("not a copy"));
    outside.wait_for_all_effects();
    cluster.write(1);
    cluster.verify(0);
}

/// A restore that lacks space fails, and can be repeated in the same directory.
#[test]
fn full_disk() {
    if !has_own_mounts() {
        return;
    }
    let mut trial = Trial::new();
    let (mut cluster, outside, positions) = back_up(1);
    let mut copies = new_members(&cluster, "c", 1, &outside);
    let _volume = Tmpfs::mount(copies[0].volume.clone(), "size=360m");
    copies[0].erase();
    let (source, filler) =
        (Source::new(&cluster, "backups", false), copies[0].volume.join("filler"));
    let free_kib = trial.random.u64(..64);
    trial.announce(&format!("a restore to a disk with {free_kib} KiB free"));
    let mut fill = Command::new("fallocate");
    fill.arg(format!("--length={}KiB", 360 * 1024 - free_kib)).arg(&filler);
    assert!(fill.status().unwrap().success());
    let logs = cluster.path("");
    let mut restore = source.command(&copies[0], &members_flag(&copies));
    cluster.under_load(|_, _| {
        assert!(!run(&logs, &mut trial, &mut restore, Fault::None, &mut copies));
        fs::remove_file(&filler).unwrap();
        assert!(run(&logs, &mut trial, &mut restore, Fault::None, &mut copies));
    });
    cluster.verify(0);
    cluster.kill();
    start(&mut copies);
    require_copy(&copies);
    copies[0].address.cli("promote");
    let _gateway = outside.add_work(&copies[0].address);
    forget_after_backup(&mut cluster, &positions);
    take_over(&mut cluster, copies, &outside);
    cluster.kill();
}

/// The members of a restored cluster need no member list. Without one, a member that has lost its disk must
/// still not serve.
#[test]
fn lost_disk() {
    let (mut trial, mut cluster) = (Trial::new(), Cluster::new(3, &[]));
    cluster.start();
    let address = cluster.nodes[0].address.clone();
    let kinds = workloads::prepare_basic(&|command| address.cli(command));
    cluster.add_clients(&kinds);
    cluster.write(1);
    let create = format!("backups create {}", cluster.path("backups").display());
    eventually("a backup", || address.try_cli(&create));
    cluster.kill();
    let (source, members) = (Source::new(&cluster, "backups", false), cluster.members_flag());
    for node in &mut cluster.nodes {
        node.erase();
        source.restore(&mut trial, node, &members, Fault::None, &mut []);
        node.flags.retain(|flag| *flag != members);
    }
    cluster.start();
    cluster.write(1);

    let lost = trial.choose(&[0, 1, 2]);
    trial.announce(&format!("n{lost} loses its disk, and has no member list"));
    let node = &mut cluster.nodes[lost];
    node.kill();
    node.erase();
    if !configuration::is_secure() {
        // Only a node that other machines can reach waits for their calls.
        node.flags.retain(|flag| !flag.starts_with("--listen-peer="));
        let wildcard = format!("--listen-peer={}", node.peer.replace("127.0.0.1", "0.0.0.0"));
        node.flags.extend([
            wildcard,
            format!("--advertise-peer={}", node.peer),
            "--insecure".into(),
        ]);
    }
    // A supervisor starts it again.
    for _ in 0..2 {
        node.start();
        assert!(!node.wait_for_start(), "a member without its data serves as an empty cluster");
        assert!(node.kill().contains("synod members remove"));
    }
    cluster.verify((lost + 1) % 3);
}

/// A restore gives the cluster another ID than its member list does. A majority that has lost its disks must
/// not create the cluster of that list beside it.
#[test]
fn lost_majority() {
    let (mut trial, mut cluster) = (Trial::new(), Cluster::new(3, &[]));
    cluster.start();
    let address = cluster.nodes[0].address.clone();
    let create = format!("backups create {}", cluster.path("backups").display());
    eventually("a backup", || address.try_cli(&create));
    cluster.kill();
    let (source, members) = (Source::new(&cluster, "backups", false), cluster.members_flag());
    for node in &mut cluster.nodes {
        node.erase();
        source.restore(&mut trial, node, &members, Fault::None, &mut []);
    }
    cluster.start();

    let survivor = trial.choose(&[0, 1, 2]);
    trial.announce(&format!("all members but n{survivor} lose their disks"));
    let lost = [1, 2].map(|offset| (survivor + offset) % 3);
    for index in lost {
        cluster.nodes[index].kill();
        cluster.nodes[index].erase();
    }
    lost.iter().for_each(|index| cluster.nodes[*index].start());
    for index in lost {
        let node = &mut cluster.nodes[index];
        assert!(!node.wait_for_start(), "members without their data serve as an empty cluster");
        assert!(node.kill().contains("restored, recovered or created with other flags"));
    }
}

/// Starts a cluster with all workloads, and takes a backup under their writes. Also returns how many
/// writes of each client had ended before.
fn back_up(size: usize) -> (Cluster, Outside, Vec<usize>) {
    let mut cluster = Cluster::new(size, &[]);
    cluster.populate();
    let (outside, address) = (Outside::attach(&cluster), cluster.nodes[0].address.clone());
    let create = format!("backups create {}", cluster.path("backups").display());
    let positions = cluster.under_load(|_, writers| {
        let positions = writers.positions();
        eventually("a backup", || address.try_cli(&create));
        positions
    });
    outside.detach(&address);
    (cluster, outside, positions)
}

/// The nodes of another cluster with the original's settings, and with scheduled backups.
fn new_members(original: &Cluster, prefix: &str, size: usize, outside: &Outside) -> Vec<Node> {
    let model = &original.nodes[0];
    let is_shared = |flag: &&String| {
        !["--listen-", "--wal-dir=", "--initial-cluster="].iter().any(|name| flag.starts_with(name))
    };
    let new = |index| {
        let mut node = Node::new(format!("{prefix}{index}"), &original.path(""));
        node.flags.extend(model.flags.iter().filter(is_shared).cloned());
        node.flags.extend(outside.backup_flags().into_iter().chain([outside.job_flag()]));
        model.address.login.iter().for_each(|login| node.address.secure(login));
        node
    };
    (0..size).map(new).collect()
}

fn members_flag(nodes: &[Node]) -> String {
    let members = Vec::from_iter(nodes.iter().map(|node| format!("{}={}", node.name, node.peer)));
    format!("--initial-cluster={}", members.join(","))
}

/// The arguments that the restores of all members share.
struct Source(Vec<String>);

impl Source {
    fn new(cluster: &Cluster, location: &str, as_copy: bool) -> Source {
        let time = format!("--restore-time={}", UNIX_EPOCH.elapsed().unwrap().as_secs());
        let mut arguments = vec![cluster.path(location).display().to_string(), time];
        arguments.extend(as_copy.then(|| "--copy".to_owned()));
        Source(arguments)
    }

    fn command(&self, node: &Node, members: &str) -> Command {
        let mut command = node.command(&["backups", "restore", members]);
        command.args(&self.0);
        command
    }

    /// Repeats a restore that fails under the fault. What it has left behind must not start.
    fn restore(
        &self,
        trial: &mut Trial,
        node: &mut Node,
        members: &str,
        fault: Fault,
        original: &mut [Node],
    ) {
        let mut command = self.command(node, members);
        let logs = node.volume.parent().unwrap().to_owned();
        if run(&logs, trial, &mut command, fault, original) {
            return;
        }
        assert!(matches!(fault, Fault::Interruption | Fault::Repetition), "the restore has failed");
        if node.data().join("engine").exists() && !node.data().join("identity.toml").exists() {
            node.start();
            assert!(!node.wait_for_start(), "a node serves from an unfinished restore");
            node.kill();
        }
        node.erase();
        assert!(run(&logs, trial, &mut command, Fault::None, original));
    }
}

/// Runs a command under a fault, and returns whether it has exited with 0. A restart hits one of `nodes`, if
/// they run.
fn run(
    logs: &Path,
    trial: &mut Trial,
    command: &mut Command,
    fault: Fault,
    nodes: &mut [Node],
) -> bool {
    let count = if fault == Fault::Repetition { 2 } else { 1 };
    let mut processes =
        Vec::from_iter((0..count).map(|_| Process::start("command", command, logs)));
    // Short delays are as likely as long ones, because a promotion takes far less time than a restore.
    thread::sleep(Duration::from_millis(1 << trial.random.u32(2..10)));
    match (fault, trial.random.choice(nodes.iter_mut())) {
        (Fault::Interruption, _) => processes[0].kill(),
        (Fault::Restart, Some(node)) => {
            let was_running = node.is_running();
            node.kill();
            if was_running {
                start(std::slice::from_mut(node));
            }
        }
        _ => {}
    }
    let end = |mut process: Process| {
        let (status, error) = (process.wait(2 * TIMEOUT), process.stderr());
        println!("{status}: {}{error}", process.stdout());
        assert!(!error.contains(" panicked at "), "{error}");
        status.success()
    };
    Vec::from_iter(processes.into_iter().map(end)).contains(&true)
}

fn start(nodes: &mut [Node]) {
    nodes.iter_mut().for_each(Node::start);
    for node in nodes {
        assert!(node.wait_for_start(), "a node does not start: {}", node.kill());
    }
}

fn kill(nodes: &mut [Node]) {
    nodes.iter_mut().for_each(|node| drop(node.kill()));
}

/// Every way to look at the cluster must say how to promote it.
fn require_copy(nodes: &[Node]) {
    let address = &nodes[0].address;
    let either =
        |result: workloads::Result<String>| result.unwrap_or_else(|failure| failure.message);
    let doctor = || synod(&address.arguments("doctor")).output().unwrap().stdout;
    let views: [(&str, &dyn Fn() -> String); 4] = [
        ("status", &|| either(address.try_cli("status"))),
        ("doctor", &|| String::from_utf8(doctor()).unwrap()),
        ("sql status", &|| either(address.try_cli("sql status"))),
        ("the console", &|| either(address.request("GET", "/", "").map(Option::unwrap))),
    ];
    for (name, view) in views {
        eventually(&format!("{name} to show the copy"), || match view() {
            text if text.contains("`synod promote`") => Ok(()),
            text => Err(Failure::unknown(text)),
        });
    }
}

/// The shards are not in a backup, so they must keep all writes.
fn is_on_shards(client: &Client) -> bool {
    client.kind.name == "mysql"
}

fn forget_after_backup(cluster: &mut Cluster, positions: &[usize]) {
    for (client, position) in cluster.clients.iter_mut().zip(positions) {
        if !is_on_shards(client) {
            client.forget_from(*position);
        }
    }
}

/// These nodes must serve the data, write to the shards, and have all effects on the outside.
fn take_over(cluster: &mut Cluster, nodes: Vec<Node>, outside: &Outside) {
    drop(mem::replace(&mut cluster.nodes, nodes));
    for client in cluster.clients.iter_mut().filter(|client| is_on_shards(client)) {
        client.target.address = cluster.nodes[0].address.clone();
        client.require_writes(1);
    }
    cluster.verify(0);
    outside.wait_for_all_effects();
    let address = &cluster.nodes[0].address;
    assert!(!eventually("the status", || address.try_cli("status")).contains("copy"));
}
