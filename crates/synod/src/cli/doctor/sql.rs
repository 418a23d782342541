//! Finds MySQL shards that a node cannot use, and SQL jobs that are stuck or have failed.

use std::collections::BTreeMap;

use futures_util::future::join_all;
use synod::alerts::doctor::{Diagnostics, Finding};
use synod::server::protocol::sql::{JobReport, JobState, SqlStatus};

use super::has_keys;
use crate::cli::admin_api::Api;
use crate::cli::connect::Cluster;
use crate::cli::failure::Failure;

pub(super) async fn examine(
    cluster: &Cluster,
    all: &mut Diagnostics,
) -> Result<Vec<Finding>, Failure> {
    let led = all.nodes.iter().filter(|node| node.has_leader());
    let endpoints: Vec<String> = led.map(|node| node.endpoint.clone()).collect();
    let (access, timeout) = (cluster.access.read()?, cluster.timeout);
    // Each node has its own connections, and so its own view of the shards' health.
    let ask = async |endpoint: &String| {
        Api { endpoints: vec![endpoint.clone()], access: access.clone(), timeout }.status().await
    };
    let answers = join_all(endpoints.iter().map(ask)).await;
    // Without shards the call may fail for harmless reasons: the server may be an etcd.
    if let Some(failed) = answers.iter().find(|answer| answer.is_err())
        && has_keys(cluster, &endpoints, "synod/sql/").await?
    {
        all.record_error("MySQL shards", failed.clone());
    }
    let statuses = Vec::from_iter(answers.into_iter().flatten());
    let jobs = statuses.first().map_or(&[][..], |status| &status.jobs);
    let of_jobs = jobs.iter().filter_map(|job| job_finding(job, jobs));
    Ok(shard_findings(&statuses).into_iter().chain(of_jobs).collect())
}

fn shard_findings(statuses: &[SqlStatus]) -> Vec<Finding> {
    let mut down = BTreeMap::new();
    for shard in statuses.iter().flat_map(|status| &status.shards) {
        if let Some(error) = &shard.error {
            down.entry(&shard.name).or_insert((error, 0)).1 += 1;
        }
    }
    let nodes = statuses.len();
    let finding = |(name, (error, count))| Finding {
        is_problem: true,
        what: format!("MySQL shard {name} is down for {count} of {nodes} nodes: {error}."),
        advice: format!(
            "Statements that need it fail. Start its server, or run `synod sql set-url {name} URL` if \
             its address or password has changed."
        ),
    };
    down.into_iter().map(finding).collect()
}

fn job_finding(job: &JobReport, all: &[JobReport]) -> Option<Finding> {
    let (id, tables, error) = (job.id, job.tables.join(", "), job.error.as_ref()?);
    let is_superseded = all
        .iter()
        .any(|later| later.id > id && later.tables.iter().any(|table| job.tables.contains(table)));
    match job.state {
        JobState::Running => Some(Finding {
            is_problem: true,
            what: format!("SQL job {id} on {tables} cannot continue: {error}."),
            advice: "It retries, and continues when the cause is fixed. See `synod sql status`."
                .into(),
        }),
        JobState::Failed if !is_superseded => Some(Finding {
            is_problem: false,
            what: format!("SQL job {id} on {tables} failed: {error}."),
            advice: "Fix the cause, and run the command or statement again.".into(),
        }),
        JobState::Failed | JobState::Done | JobState::Aborted => None,
    }
}
