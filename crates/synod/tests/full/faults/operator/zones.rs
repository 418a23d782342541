//! The loss of a whole zone, after each way of changing the members.
//!
//! With nodes in three zones, every group keeps a majority. With fewer, `doctor` names the zone.

use synod_testkit::configuration;

use super::attempt::start_workloads;
use crate::faults::cluster::Cluster;
use crate::faults::trial::Trial;
use crate::workloads::{Address, Failure, Result, eventually};

#[derive(Clone, Copy, PartialEq, Debug)]
enum Change {
    None,
    /// The last node joins with `members add`, or with `--auto-join`.
    Join,
    Remove,
    Drain,
    Rezone,
}

/// The zone of each node, and what happens to `n2` or the last node. Clients use `n0`, and zone `a` is lost.
const CASES: [(&str, Change); 6] = [
    ("cbaa", Change::None),
    ("cbaa", Change::Join),
    ("cbbaa", Change::Remove),
    ("cbbaa", Change::Drain),
    ("cbbaa", Change::Rezone),
    ("cbaaa", Change::Join),
];

#[test]
fn loss() {
    let mut trial = Trial::new();
    let ((zones, change), is_automatic) = (trial.choose(&CASES), trial.choose(&[false, true]));
    let mut cluster = in_zones(zones, if is_automatic { &["--auto-join"] } else { &[] });
    let all_members = cluster.members_flag();
    let joining = (change == Change::Join).then(|| cluster.nodes.pop().unwrap());
    let first_members = cluster.members_flag();
    for flag in cluster.nodes.iter_mut().flat_map(|node| &mut node.flags) {
        *flag = flag.replace(&all_members, &first_members);
    }
    start_workloads(&mut cluster, "--partitions 8 --replicas 3");
    let address = cluster.nodes[0].address.clone();
    // The first access key creates one of Synod's own tables, which asks for five replicas.
    address.create_user("app");
    address.cli("access-keys create app");
    address.cli("tables create old --partitions 4");
    address.cli("tables put old key value");
    address.cli("tables delete old");
    let run = |line: &str| eventually(line, || address.try_cli(line));

    cluster.under_load(|cluster, writers| {
        trial.announce(&format!("zone a of {zones}, after {change:?}; automatic: {is_automatic}"));
        if let Some(mut node) = joining {
            if is_automatic {
                node.flags.retain(|flag| *flag != all_members);
                node.flags.extend([first_members, format!("--advertise-peer={}", node.peer)]);
            } else {
                let scheme = if configuration::is_secure() { "https" } else { "http" };
                let line = format!("members add {} {scheme}://{}", node.name, node.peer);
                eventually(&line, || match address.try_cli("members list")?.contains(&node.peer) {
                    true => Ok(()),
                    false => address.try_cli(&line).map(drop),
                });
                node.flags.push("--initial-cluster-state=existing".into());
            }
            cluster.nodes.push(node);
            cluster.start();
        }
        wait_for_zones(cluster, zones);
        let mut zones = Vec::from_iter(zones.chars());
        match change {
            Change::None | Change::Join => {}
            Change::Remove => {
                eventually("the removal", || {
                    let members = address.try_objects("members list --json")?;
                    let Some(n2) = members.iter().find(|one| one["name"] == "n2") else {
                        return Ok(());
                    };
                    address
                        .try_cli(&format!("members remove {}", n2["id"].as_str().unwrap()))
                        .map(drop)
                });
                cluster.nodes.remove(2).kill();
                zones.remove(2);
            }
            Change::Drain => drop(run("members drain n2")),
            Change::Rezone => {
                run("members place n2 --zone a");
                zones[2] = 'a';
            }
        }
        run("rebalance");
        eventually("doctor to name no zone", || {
            let named = zone_findings(&address)?;
            if named.is_empty() { Ok(()) } else { Err(Failure::unknown(named)) }
        });
        let lost = cluster.nodes.iter_mut().zip(zones).filter(|(_, zone)| *zone == 'a');
        lost.for_each(|(node, _)| drop(node.kill()));
        // A voter is replaced only by a majority, so waiting cannot hide a fault.
        writers.require_progress("without zone a");
    });
    cluster.verify(1);
    run("access-keys create app");
    eventually("the deleted table", || {
        address.try_cli("tables get old key").or_else(|_| {
            address.try_cli("tables undelete old")?;
            address.try_cli("tables get old key")
        })
    });
}

#[test]
fn two_zones() {
    let mut trial = Trial::new();
    let (zones, critical) = trial.choose(&[("baa", "a"), ("bbaa", "ab"), ("aaa", "a")]);
    let mut cluster = in_zones(zones, &[]);
    cluster.start();
    trial.announce(&format!("nodes in the zones {zones}"));
    wait_for_zones(&cluster, zones);
    let finding = |zone| format!("The loss of zone {zone} would stop the coordination group.");
    let found = eventually("doctor", || zone_findings(&cluster.nodes[0].address));
    assert_eq!(found, Vec::from_iter(critical.chars().map(finding)));
}

fn in_zones(zones: &str, flags: &[&str]) -> Cluster {
    let mut cluster = Cluster::new(zones.len(), flags);
    for (node, zone) in cluster.nodes.iter_mut().zip(zones.chars()) {
        node.flags.push(format!("--zone={zone}"));
    }
    cluster
}

/// A node records its name and its zone shortly after its start.
fn wait_for_zones(cluster: &Cluster, zones: &str) {
    for (node, zone) in cluster.nodes.iter().zip(zones.chars()) {
        eventually("the node's zone", || {
            let line = format!("members place {} --json", node.name);
            let site = cluster.nodes[0].address.try_objects(&line)?.remove(0);
            let is_recorded = site["zone"] == zone.to_string() && site["id"].is_string();
            if is_recorded { Ok(()) } else { Err(Failure::unknown(site)) }
        });
    }
}

/// It fails unless `doctor` has seen the partitions.
fn zone_findings(address: &Address) -> Result<Vec<String>> {
    let output = address.try_cli("doctor --json").unwrap_or_else(|failure| failure.message);
    let findings = output.lines().filter_map(|line| line.parse::<serde_json::Value>().ok());
    let texts = Vec::from_iter(findings.map(|one| one["what"].as_str().unwrap().to_owned()));
    if texts.iter().any(|what| what.contains("leader") || what.contains("timed out")) {
        return Err(Failure::unknown(texts));
    }
    Ok(texts.into_iter().filter(|what| what.starts_with("The loss of")).collect())
}
