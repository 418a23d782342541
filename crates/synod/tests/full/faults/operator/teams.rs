//! Two teams run the workloads. One of them is deleted under a fault, and then created again.

use std::time::Duration;

use super::attempt::{Fault, run_with};
use crate::faults::cluster::Cluster;
use crate::faults::trial::Trial;
use crate::workloads::{Client, Failure, eventually, in_parallel};

#[test]
fn delete_and_create() {
    let mut trial = Trial::new();
    let size = trial.choose(&[1, 3]);
    let restart = Fault::Restart(trial.random.usize(..size));
    let fault = trial.choose(&[restart, Fault::Interruption, Fault::Repetition]);
    let mut cluster = Cluster::new(size, &[]);
    cluster.secure();
    cluster.start();
    ["blog", "shop"].into_iter().for_each(|team| cluster.add_team(team));
    cluster.write(3);
    cluster.delete_all_but(2);
    cluster.verify(0);
    let is_deleted = |client: &mut Client| client.target.address.team() == Some("shop");
    cluster.clients.extract_if(.., is_deleted).for_each(drop);

    cluster.under_load(|cluster, writers| {
        let printed =
            run_with(&mut trial, cluster, "teams delete shop", fault, Duration::from_millis(500));
        cluster.start();
        let root = &cluster.nodes[0].address;
        let state = || {
            let teams = root.try_objects("teams list --json")?;
            Ok(teams
                .into_iter()
                .find(|team| team["name"] == "shop")
                .map(|team| team["state"].clone()))
        };
        match eventually("the list of teams", state) {
            Some(state) if printed.iter().any(Result::is_ok) => panic!("a deleted team is {state}"),
            // The command has not reached a node.
            Some(state) if state == "active" => drop(root.cli("teams delete shop")),
            _ => {}
        }
        eventually("the end of the deletion", || {
            state()?.map_or(Ok(()), |own| Err(Failure::unknown(own)))
        });
        writers.require_progress("after the other team's deletion");
    });

    // A new client fails if it finds any write of its predecessor, whose numbers it has not used yet.
    let kept = cluster.clients.len();
    eventually("a healthy cluster", || cluster.check_health());
    cluster.add_team("shop");
    let address = &cluster.nodes[0].address;
    in_parallel(&mut cluster.clients[kept..], |client| client.require_data(address));
    cluster.write(3);
    cluster.finish();
}
