//! Finds partitions without a leader, with a replica that is down or quarantined, or missing from the
//! catalog.

use std::collections::BTreeSet;

use synod::alerts::doctor::{Diagnostics, Finding};
use synod_client::Consistency;
use synod_tables::{GroupId, Overview, QuarantinedReplica, Table, Tables};

use super::{within, zones};
use crate::cli::connect::Cluster;
use crate::cli::failure::Failure;
use crate::cli::partitions::{has_tables, listed, matching_partitions, partitions_of, voters};

pub(super) async fn examine(
    cluster: &Cluster,
    all: &mut Diagnostics,
) -> Result<Vec<Finding>, Failure> {
    // The catalog is read through the leader.
    let led = all.nodes.iter().filter(|node| node.has_leader());
    let endpoints: Vec<String> = led.map(|node| node.endpoint.clone()).collect();
    if endpoints.is_empty() {
        return Ok(Vec::new());
    }
    let remote = cluster.connect_to(&endpoints)?;
    let asked = has_tables(&remote, Consistency::Serializable);
    let has_tables = tokio::time::timeout(cluster.timeout, asked).await == Ok(Ok(true));
    let overview = within(cluster.timeout, remote.overview()).await;
    // Without tables the call may fail for harmless reasons: the server may be an etcd.
    let overview = if has_tables { all.record_error("tables", overview) } else { overview.ok() };
    let Some(mut overview) = overview else { return Ok(Vec::new()) };
    let (unlisted, of_deleted) = (unlisted_groups(&overview), unavailable_deleted(&overview));
    let of_zones = zones::findings(&overview);
    overview.catalog.tables.retain(|table| !table.is_deleted());
    let mut findings = findings(&overview);
    findings.extend(of_deleted);
    findings.extend(of_zones);
    // An older version does not know this request, and quarantines nothing.
    let quarantined = within(cluster.timeout, remote.quarantined()).await.unwrap_or_default();
    findings.extend(quarantined.iter().map(quarantine));
    findings.extend(unreplicated(&overview));
    findings.extend(weaker_than_their_factor(&overview));
    // The nodes are asked after the catalog is read, so a partition may just have been created.
    if !unlisted.is_empty()
        && let Ok(again) = within(cluster.timeout, remote.overview()).await
        && let count @ 1.. = unlisted.intersection(&unlisted_groups(&again)).count()
    {
        findings.push(Finding {
            is_problem: true,
            what: format!(
                "The nodes store partitions that the table catalog does not list ({count}), so \
                 their rows or Redis keys cannot be reached."
            ),
            advice: "Their data is still on disk. An earlier version let a client delete the keys \
                     under synod/tables/; see docs/reference/older-releases.md to restore them."
                .into(),
        });
    }
    Ok(findings)
}

fn unavailable_deleted(overview: &Overview) -> Option<Finding> {
    let unled = partitions_of(overview, Table::is_deleted, |_, status| {
        !status.is_some_and(|s| overview.can_serve(s))
    });
    (!unled.is_empty()).then(|| Finding {
        is_problem: false,
        what: format!("Deleted tables or topics have no leader for {}.", listed(&unled)),
        advice:
            "They cannot be undeleted or moved now. Start their nodes, or remove them with `synod \
                 tables delete NAME --purge --id ID`, or the same for topics."
                .into(),
    })
}

fn quarantine(replica: &QuarantinedReplica) -> Finding {
    let QuarantinedReplica { table, partition, member, reason, .. } = replica;
    Finding {
        is_problem: true,
        what: format!("The replica of {table}/{partition} on {member} is quarantined: {reason}."),
        advice: format!(
            "It is repaired automatically if an intact copy is reachable. If none is left, `synod \
             give-up {table}/{partition}` shows what is lost. To use your own copy of a file, read \
             docs/reference/failures.md first: replacing the file would delete its newer records."
        ),
    }
}

fn unreplicated(overview: &Overview) -> Option<Finding> {
    let single = matching_partitions(overview, |partition, _| partition.nodes.len() == 1);
    (overview.members.len() > 1 && !single.is_empty()).then(|| Finding {
        is_problem: false,
        what: format!("There is only one replica of {}.", listed(&single)),
        advice:
            "While its node is down, backups are partial. `synod tables alter TABLE --replicas \
                 3` adds replicas."
                .into(),
    })
}

/// Kafka's users expect a second replica to cover the loss of a node.
fn weaker_than_their_factor(overview: &Overview) -> Option<Finding> {
    let host_count = overview.catalog.hosts(&overview.members).len();
    let mut short = Vec::new();
    for table in overview.catalog.tables.iter().filter(|table| table.topic_name().is_some()) {
        for (index, partition) in table.partitions.iter().enumerate() {
            if partition.nodes.len() > 1 && table.wanted_replicas(partition) > host_count {
                short.push(format!("{}/{index}", table.name));
            }
        }
    }
    (!short.is_empty()).then(|| Finding {
        is_problem: false,
        what: format!("The cluster is too small for the replication factor of {}.", listed(&short)),
        advice:
            "A partition needs a majority of its replicas. Add nodes: it takes 3 to survive one \
                 failure, 5 for two, and 7 for three."
                .into(),
    })
}

fn unlisted_groups(overview: &Overview) -> BTreeSet<GroupId> {
    let catalog = &overview.catalog;
    let in_tables = catalog.claims().into_iter().map(|claim| claim.group);
    let listed: BTreeSet<GroupId> = in_tables.chain(catalog.ledger.retired.clone()).collect();
    let replicas = overview.surveys.iter().flat_map(|(_, survey)| &survey.replicas);
    replicas.map(|replica| replica.group).filter(|group| !listed.contains(group)).collect()
}

fn findings(overview: &Overview) -> Vec<Finding> {
    let mut findings = Vec::new();
    let mut report = |partitions: Vec<String>, what: &str, advice: String| {
        if !partitions.is_empty() {
            let what = format!("{what} {}.", listed(&partitions));
            findings.push(Finding { is_problem: true, what, advice });
        }
    };
    let unled =
        matching_partitions(overview, |_, status| !status.is_some_and(|s| overview.can_serve(s)));
    let advice = "Their rows are unavailable. Start the nodes that host them; `synod tables describe \
                  TABLE` lists those nodes. If they are gone for good, see `synod give-up`.";
    report(unled, "There is no leader for", advice.into());
    for member in overview.members.iter().filter(|member| overview.survey(member.id).is_none()) {
        let name = overview.name(member.id);
        report(
            matching_partitions(overview, |partition, standing| {
                voters(partition, standing).contains(&member.id)
            }),
            &format!("{name} is down and hosts replicas of"),
            format!("Start the node, or replace its replicas with `synod members drain {name}`."),
        );
    }
    findings
}
