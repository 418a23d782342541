//! `snapshots create` under writes, and `synod restore` of that file.
//!
//! The file has every key that was acknowledged before the last command that exited with 0. A restore
//! replaces no data, and no node serves a part of one.

use std::time::Duration;

use super::attempt::{Fault, Printed, run, run_with};
use crate::faults::cluster::Cluster;
use crate::faults::disk::Disk;
use crate::faults::trial::Trial;
use crate::faults::unsynced::LOSSES;
use crate::workloads::{Kind, eventually};

#[test]
fn restore() {
    let mut trial = Trial::new();
    let mut cluster = Cluster::new(trial.choose(&[1, 3]), &[]);
    cluster.start();
    cluster.add_clients(&[Kind::named("etcd")]);
    cluster.clients.push(cluster.bulk_client("etcd", 100_000));
    cluster.write(4);
    let line = format!("snapshots create {}", cluster.path("snapshot").display());
    let saved = cluster.under_load(|cluster, writers| {
        let mut saved = writers.positions();
        eventually("a snapshot", || cluster.nodes[0].address.try_cli(&line));
        let mut faults = [Fault::Interruption, Fault::Repetition, Fault::Restart(0)];
        trial.random.shuffle(&mut faults);
        for fault in faults {
            writers.require_progress("between snapshots");
            let positions = writers.positions();
            let results = run_with(&mut trial, cluster, &line, fault, Duration::from_millis(150));
            if results.iter().any(Result::is_ok) {
                saved = positions;
            }
            cluster.start();
        }
        trial.announce("a restore into the directory of a running and of a stopped node");
        restore_first(cluster).expect_err("the node is running");
        cluster.nodes[0].kill();
        restore_first(cluster).expect_err("the directory has data");
        cluster.start();
        saved
    });
    cluster.verify(0);

    cluster.kill();
    cluster.nodes.truncate(1);
    cluster.nodes[0].flags.retain(|flag| !flag.starts_with("--initial-cluster="));
    cluster.add_flags(&[&cluster.members_flag()]);
    cluster.clients.iter_mut().zip(saved).for_each(|(client, saved)| client.forget_from(saved));
    for count in [trial.random.usize(1..20), trial.random.usize(20..60), usize::from(u16::MAX)] {
        cluster.nodes[0].kill();
        cluster.nodes[0].erase();
        let disk = Disk::of(&mut cluster.nodes[0]);
        disk.cut_before_sync(count, "*");
        let (restored, cut) = (restore_first(&cluster), disk.take_cut());
        assert!(restored.is_ok() || cut.is_some(), "{restored:?}");
        let loss = trial.random.choice(LOSSES).unwrap();
        trial.announce(&format!("power loss ({loss:?}) in a restore, before the sync of {cut:?}"));
        disk.lose_power(loss, &mut trial.random);
        cluster.nodes[0].wrapper.clear();
        let is_restored = restored.is_ok() || restore_first(&cluster).is_ok();
        let node = &mut cluster.nodes[0];
        node.start();
        let serves = node.wait_for_start();
        assert!(serves || !is_restored, "the restored node does not start: {}", node.kill());
        // A restore that has left no state gives a new, empty node.
        if is_restored || serves && !node.address.cli("get etcd --prefix --keys-only").is_empty() {
            cluster.verify(0);
        }
    }
    cluster.write(1);
}

fn restore_first(cluster: &Cluster) -> Printed {
    let words = ["restore", "--bump-revision=1000000", "--mark-compacted", &cluster.members_flag()];
    run(cluster.nodes[0].command(&words).arg(cluster.path("snapshot")))
}
