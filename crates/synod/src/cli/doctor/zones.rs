//! Names each zone whose loss would leave the coordination group or a partition without a majority.

use std::collections::{BTreeMap, BTreeSet};

use synod::NodeId;
use synod::alerts::doctor::Finding;
use synod_request::zones::ZoneCounts;
use synod_tables::Overview;

use crate::cli::partitions::{listed, voters};

/// The groups that need one zone.
#[derive(Default)]
struct Dependents {
    has_coordination_group: bool,
    partitions: Vec<String>,
    /// One of them has enough voters that it is expected to survive a failure.
    has_redundant_group: bool,
}

/// There are none unless a member has a zone. Another finding covers partitions with one replica.
pub(super) fn findings(overview: &Overview) -> Vec<Finding> {
    // A member that has never started has no name, by which its zone could be found.
    let started = overview.members.iter().filter(|member| !member.name.is_empty());
    let zone_of: BTreeMap<NodeId, String> =
        started.map(|member| (member.id, overview.catalog.site(&member.name).zone)).collect();
    if zone_of.values().all(String::is_empty) {
        return Vec::new();
    }
    let mut by_zone = BTreeMap::<&str, Dependents>::new();
    let mut add = |voters: &[NodeId], partition: Option<&dyn Fn() -> String>| {
        let zones = voters.iter().filter_map(|voter| zone_of.get(voter).map(String::as_str));
        for zone in ZoneCounts::from_iter(zones).critical_zones(voters.len()) {
            let dependents = by_zone.entry(zone).or_default();
            dependents.has_coordination_group |= partition.is_none();
            dependents.partitions.extend(partition.map(|name| name()));
            dependents.has_redundant_group |= voters.len() >= 3;
        }
    };
    let coordination = overview.members.iter().filter(|member| !member.is_learner);
    add(&Vec::from_iter(coordination.map(|member| member.id)), None);
    let statuses = overview.group_statuses();
    for table in &overview.catalog.tables {
        for (index, partition) in table.partitions.iter().enumerate() {
            let voters = voters(partition, statuses.get(&partition.group));
            if voters.len() > 1 {
                add(voters, Some(&|| format!("{}/{index}", table.name)));
            }
        }
    }
    let zone_count = BTreeSet::from_iter(zone_of.values()).len();
    by_zone.iter().map(|(zone, dependents)| finding(zone, dependents, zone_count)).collect()
}

/// With fewer than three zones, nobody expects to survive the loss of one, so it is only a note.
fn finding(zone: &str, dependents: &Dependents, zone_count: usize) -> Finding {
    let Dependents { has_coordination_group, partitions, has_redundant_group } = dependents;
    let lost = match zone {
        "" => "the nodes without a zone".to_owned(),
        zone => format!("zone {zone}"),
    };
    let coordination = has_coordination_group.then(|| "the coordination group".to_owned());
    let partitions = (!partitions.is_empty()).then(|| listed(partitions));
    let stopped = Vec::from_iter(coordination.into_iter().chain(partitions)).join(" and ");
    let advice = match zone_count {
        ..3 => "It takes nodes in three zones to survive the loss of one.",
        _ => {
            "This is normal while members or partitions move. Otherwise add, promote or undrain nodes \
             in the other zones, or give the table or topic three replicas without manual assignments."
        }
    };
    Finding {
        is_problem: zone_count >= 3 && *has_redundant_group,
        what: format!("The loss of {lost} would stop {stopped}."),
        advice: advice.into(),
    }
}
