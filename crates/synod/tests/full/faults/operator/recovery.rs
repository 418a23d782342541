//! `recover` and `--force-new-cluster`, after two nodes were lost one after the other under writes.
//!
//! The survivors together have every acknowledged write. So a command that exits with 0 has kept them all,
//! and one that fails has changed nothing that a later one needs.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::process::Command;

use synod_testkit::cluster::wrapped;
use synod_testkit::process::Process;
use synod_testkit::{TIMEOUT, synod, wait_for};

use super::attempt::{Printed, run, start_workloads};
use crate::faults::cluster::Cluster;
use crate::faults::disk::Disk;
use crate::faults::exhaustion::{Tmpfs, has_own_mounts};
use crate::faults::file_damage::files;
use crate::faults::node::Node;
use crate::faults::trial::Trial;
use crate::faults::unsynced::LOSSES;
use crate::workloads::eventually;

#[test]
fn recover() {
    let mut trial = Trial::new();
    let mut cluster = lose_two_nodes(&mut trial, 4);
    let second = state(&cluster.nodes[1]);
    trial.announce("a recovery from one of two survivors");
    match run(&mut command(&cluster, &[0])) {
        Ok(_) => return start_and_verify(&mut cluster),
        Err(error) => assert!(error.contains("They were on n1, n2, n3."), "{error}"),
    }
    // A cut comes among the copies, or in the restore. The identity is the restore's last file, and up to
    // there even the permission to discard partitions must not lose them.
    let mut cuts = [("*/recovery.s*", 150), ("/data/engine*", 20), (IDENTITY, 1), ("*", 300)];
    trial.random.shuffle(&mut cuts[..3]);
    for (pattern, max_count) in cuts {
        let disk = Disk::of(&mut cluster.nodes[0]);
        disk.cut_before_sync(trial.random.usize(1..=max_count), pattern);
        let mut attempt = command(&cluster, if pattern == IDENTITY { &[0] } else { &[0, 1] });
        attempt.args((pattern == IDENTITY).then_some("--discard-missing"));
        let (result, cut) = (run(&mut attempt), disk.take_cut());
        assert!(result.is_ok() || cut.is_some(), "{result:?}");
        let loss = trial.random.choice(LOSSES).unwrap();
        trial.announce(&format!("power loss ({loss:?}) in a recovery, before the sync of {cut:?}"));
        disk.lose_power(loss, &mut trial.random);
        cluster.nodes[0].wrapper.clear();
    }
    run(&mut command(&cluster, &[0, 1])).unwrap();
    let repeated = run(&mut command(&cluster, &[0, 1])).unwrap();
    assert!(repeated.contains("nothing was changed"), "{repeated}");
    assert!(state(&cluster.nodes[1]) == second, "the second survivor was changed");
    start_and_verify(&mut cluster);
}

#[test]
fn recover_on_a_full_disk() {
    if !has_own_mounts() {
        return;
    }
    let mut trial = Trial::new();
    let mut cluster = lose_two_nodes(&mut trial, 4);
    let (image, volume) = (cluster.path("image"), cluster.nodes[0].volume.clone());
    cluster.nodes[0].save(&image);
    let _mounted = Tmpfs::mount(volume.clone(), "size=256m");
    cluster.nodes[0].load(&image);
    let mut filler = fs::File::create(volume.join("other/filler")).unwrap();
    std::io::copy(&mut std::io::repeat(1), &mut filler).unwrap_err();
    let (full_bytes, mut free_bytes) = (filler.metadata().unwrap().len(), 0);
    loop {
        trial.announce(&format!("a recovery with {free_bytes} free bytes"));
        filler
            .set_len(full_bytes.checked_sub(free_bytes).expect("the disk is large enough"))
            .unwrap();
        if run(&mut command(&cluster, &[0, 1])).is_ok() {
            break;
        }
        free_bytes += trial.random.u64(1..=100_000 + free_bytes / 2);
    }
    filler.set_len(0).unwrap();
    start_and_verify(&mut cluster);
}

#[test]
fn force_new_cluster() {
    let mut trial = Trial::new();
    let size = trial.choose(&[4, 3]);
    let mut cluster = lose_two_nodes(&mut trial, size);
    trial.announce(&format!("--force-new-cluster on a survivor of {size} nodes"));
    if let Err(error) = force(&cluster) {
        assert!(size == 4 && error.contains("They were on n1, n2, n3."), "{error}");
        // The second survivor is on another machine.
        let copy = cluster.path("copy");
        cluster.nodes[1].save(&copy);
        cluster.nodes[1].erase();
        run(command(&cluster, &[0]).arg("--data").arg(copy)).unwrap();
    }
    start_and_verify(&mut cluster);
    // The flag is often left in the configuration.
    cluster.nodes[0].kill();
    drop(force(&cluster));
    start_and_verify(&mut cluster);
}

/// Returns the stopped survivors.
fn lose_two_nodes(trial: &mut Trial, size: usize) -> Cluster {
    let protocol = trial.choose(&["raft", "paxos"]);
    let mut cluster = Cluster::new(size, &[]);
    start_workloads(&mut cluster, &format!("--consensus {protocol}"));
    cluster.under_load(|cluster, writers| {
        trial.announce(&format!("the loss of two of {size} nodes"));
        cluster.nodes.pop().unwrap().kill();
        // Each partition then gets a survivor as its leader, or a new leader whose log a survivor has.
        cluster.nodes.last_mut().unwrap().kill();
        cluster.start();
        let backup = format!("backups create {}", cluster.path("backups").display());
        eventually("a leader for each partition", || cluster.nodes[0].address.try_cli(&backup));
        writers.require_progress("without one node");
        cluster.nodes.pop().unwrap().kill();
        let all = Vec::from_iter(0..cluster.nodes.len());
        for index in 0..cluster.nodes.len() {
            run(&mut command(cluster, &all)).expect_err("a survivor is running");
            cluster.nodes[index].kill();
        }
    });
    cluster
}

fn command(cluster: &Cluster, survivors: &[usize]) -> Command {
    let mut command = wrapped(&cluster.nodes[0].wrapper, synod(&["recover"]));
    for index in survivors {
        command.arg("--data").arg(cluster.nodes[*index].data());
    }
    command
}

/// Starts the first node as etcd would be started, and kills it. An error means that it has not recovered.
fn force(cluster: &Cluster) -> Printed {
    let node = &cluster.nodes[0];
    let mut command = synod(&["etcd", "--force-new-cluster", "--name", &node.name]);
    command.args(["--initial-cluster-token", "synod-cluster", "--data-dir"]).arg(node.data());
    for flag in ["listen-client", "advertise-client", "listen-peer", "initial-advertise-peer"] {
        let address = if flag.ends_with("client") { &node.address.client } else { &node.peer };
        command.arg(format!("--{flag}-urls=http://{address}"));
    }
    let mut process = Process::start("etcd", &mut command, &cluster.path(""));
    wait_for("the node to serve or exit", 2 * TIMEOUT, || {
        (!process.is_running() || process.stdout().contains(" ready")).then_some(())
    });
    process.kill();
    let log = process.stderr();
    println!("{log:.3000}");
    if log.contains("recent writes may be missing") { Ok(log) } else { Err(log) }
}

fn start_and_verify(cluster: &mut Cluster) {
    cluster.nodes.truncate(1);
    cluster.start();
    cluster.verify(0);
    cluster.write(1);
    cluster.kill();
}

/// The contents of a node's files, except the process ID in its lock.
fn state(node: &Node) -> BTreeMap<PathBuf, Vec<u8>> {
    let paths = files(&node.data()).into_iter().filter(|path| !path.ends_with("LOCK"));
    paths.map(|path| (path.clone(), fs::read(node.data().join(path)).unwrap())).collect()
}

const IDENTITY: &str = "/data/identity.toml*";
