//! `members remove` and `give-up`, while the last of four nodes has the only replica of some partitions.
//!
//! Neither loses anything that a member still has, whether that member runs or is only down.

use std::time::Duration;

use synod_testkit::synod;

use super::attempt::{Fault, Printed, run, run_with, start_workloads};
use crate::faults::cluster::Cluster;
use crate::faults::trial::Trial;
use crate::workloads::{Address, Failure, eventually};

#[test]
fn remove() {
    let mut trial = Trial::new();
    let faults = [Fault::Interruption, Fault::Repetition, Fault::Restart(3), Fault::Restart(1)];
    let fault = trial.choose(&faults);
    let mut cluster = Cluster::new(4, &[]);
    cluster.start();
    let address = cluster.nodes[0].address.clone();
    let id = id_of_last(&address).unwrap();
    start_workloads(&mut cluster, "--replicas 1");
    let line = format!("members remove {id}");
    cluster.under_load(|cluster, writers| {
        trial.announce("the removal of a member that is down");
        cluster.nodes[3].kill();
        cli(&address, &format!("{line} --patience 2s")).expect_err("it has the only replicas");
        cluster.start();
        let results = run_with(&mut trial, cluster, &line, fault, Duration::from_secs(2));
        if results.iter().all(Result::is_err) {
            eventually("the removal", || match id_of_last(&address) {
                Some(_) => address.try_cli(&line).map(drop),
                None => Ok(()),
            });
        }
        cluster.nodes.pop().unwrap().kill();
        assert_eq!(id_of_last(&address), None);
        writers.require_progress("without the member");
    });
    cluster.verify(0);
}

#[test]
fn give_up() {
    let mut trial = Trial::new();
    let fault = trial.choose(&[Fault::Interruption, Fault::Repetition, Fault::Restart(1)]);
    let mut cluster = Cluster::new(4, &[]);
    cluster.start();
    let address = cluster.nodes[0].address.clone();
    let id = id_of_last(&address).unwrap();
    // The first table gets a partition on each node. The row with the key N is in partition N.
    address.cli("tables create single --by modulo --partitions 4 --replicas 1");
    start_workloads(&mut cluster, "--replicas 3");
    let put = |key: usize, value: &str| {
        eventually("a write", || address.try_cli(&format!("tables put single {key} {value}")));
    };
    let get =
        |key: usize| eventually("a read", || address.try_cli(&format!("tables get single {key}")));
    let line = |key: usize| format!("give-up single/{key} --yes");
    (0..4).for_each(|key| put(key, "old"));
    cluster.under_load(|cluster, writers| {
        trial.announce("giving up partitions whose member runs, or is only down");
        cluster.nodes[3].kill();
        let chunks = format!("files:chunks/{}", trial.random.usize(..32));
        for partition in
            ["orders/0", "redis/1", "topic:kafka-records-0/0", "files:index/0", &chunks]
        {
            drop(cli(&address, &format!("give-up {partition} --yes")));
        }
        let lost = Vec::from_iter((0..4).filter(|key| {
            eventually("a decision", || match cli(&address, &line(*key)) {
                Err(error) if !error.contains("n3 is down") => Err(Failure::unknown(error)),
                decided => Ok(decided.is_err()),
            })
        }));
        assert!(!lost.is_empty(), "n3 has a partition");
        cluster.start();
        (0..4).for_each(|key| assert_eq!(get(key), format!("{key}\nold\n")));
        writers.require_progress("with all members");

        cluster.nodes.pop().unwrap().kill();
        eventually("the removal", || match id_of_last(&address) {
            Some(_) => address.try_cli(&format!("members remove {id} --force")).map(drop),
            None => Ok(()),
        });
        for &key in &lost {
            let results =
                run_with(&mut trial, cluster, &line(key), fault, Duration::from_millis(300));
            if results.iter().all(Result::is_err) {
                eventually("giving up", || address.try_cli(&line(key)));
            }
            put(key, "new");
            eventually("a repetition", || address.try_cli(&line(key)));
        }
        for key in 0..4 {
            let value = if lost.contains(&key) { "new" } else { "old" };
            assert_eq!(get(key), format!("{key}\n{value}\n"));
        }
        writers.require_progress("without the member");
    });
    cluster.verify(0);
}

fn cli(address: &Address, line: &str) -> Printed {
    run(&mut synod(&address.arguments(line)))
}

/// `None` once it is no member.
fn id_of_last(address: &Address) -> Option<String> {
    let members = eventually("the members", || {
        let members = address.try_objects("members list --json")?;
        let has_names = members.iter().all(|member| member["name"] != "");
        if has_names { Ok(members) } else { Err(Failure::unknown(members)) }
    });
    let last = members.iter().find(|member| member["name"] == "n3")?;
    Some(last["id"].as_str().unwrap().to_owned())
}
