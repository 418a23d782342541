//! Finds partitions without a leader, and those with a replica on a node that is down.

use synod::alerts::doctor::{Examination, Finding};
use synod::tables::{Overview, Tables};

use super::within;
use crate::cli::connect::Cluster;
use crate::cli::failure::Failure;
use crate::cli::partitions::{has_tables, listed, those, voters};

pub(super) async fn examine(
    cluster: &Cluster,
    all: &mut Examination,
) -> Result<Vec<Finding>, Failure> {
    // The catalog is read through the leader.
    let led = all.nodes.iter().filter(|node| node.has_leader());
    let endpoints: Vec<String> = led.map(|node| node.endpoint.clone()).collect();
    if endpoints.is_empty() {
        return Ok(Vec::new());
    }
    let remote = cluster.connect_to(&endpoints)?;
    if tokio::time::timeout(cluster.timeout, has_tables(&remote)).await != Ok(Ok(true)) {
        return Ok(Vec::new());
    }
    let overview = within(cluster.timeout, remote.overview()).await;
    Ok(all.seen("tables", overview).as_ref().map(findings).unwrap_or_default())
}

fn findings(overview: &Overview) -> Vec<Finding> {
    let mut findings = Vec::new();
    let mut report = |partitions: Vec<String>, what: &str, advice: String| {
        if !partitions.is_empty() {
            let what = format!("{what} {}.", listed(&partitions));
            findings.push(Finding { is_problem: true, what, advice });
        }
    };
    // A leader at rest may not have noticed that its majority is gone.
    let unled = those(overview, |partition, standing| {
        let voters = voters(partition, standing);
        let live = voters.iter().filter(|voter| overview.survey(**voter).is_some()).count();
        2 * live <= voters.len() || !standing.is_some_and(|standing| standing.report.leads)
    });
    let advice = "Their rows are unavailable. Start the nodes that host them; `synod table show \
                  TABLE` lists those nodes.";
    report(unled, "There is no leader for", advice.into());
    for member in overview.members.iter().filter(|member| overview.survey(member.id).is_none()) {
        let name = overview.name(member.id);
        report(
            those(overview, |partition, standing| voters(partition, standing).contains(&member.id)),
            &format!("{name} is down and hosts replicas of"),
            format!("Start the node, or replace its replicas with `synod member drain {name}`."),
        );
    }
    findings
}
