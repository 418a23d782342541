//! Finds unusable MySQL shards, tables that differ between shards, and unfinished SQL jobs and migrations.

use std::sync::Arc;

use synod_alerts::doctor::Finding;
use synod_console::Check;
use synod_mysql_jobs::{Stranded, find_stranded};
use synod_mysql_shards::ReplicaStatus;
use synod_protocol::Context;
use synod_protocol::outside::GateState;
use synod_protocol::sql::{ACCESS_KEY, JobReport, JobState, ShardReport, SqlStatus};

use crate::FullStatus;
use crate::api::unavailable;
use crate::server::SqlServer;

pub(crate) fn register(context: &Context, server: Arc<SqlServer>) {
    check().register(context, move || async move {
        // A copy does not use its shards, and has its own finding.
        if server.outside.state() == GateState::Copy {
            return Ok(Vec::new());
        }
        let status = server.full_status().await?;
        let stranded = find_stranded(&server.cluster).await.map_err(unavailable)?;
        let tables = synod_base::lock(&server.cluster.table_differences).clone();
        let mut found = all_findings(status, &tables);
        found.extend(stranded.into_iter().map(migration_finding));
        Ok(found)
    });
}

/// It runs on every node, because each has its own connections to the shards.
pub fn check() -> Check {
    let mut check = Check::new("MySQL shards", ACCESS_KEY);
    check.key_prefix = Some("synod/sql/".into());
    check
}

/// The findings in one node's status.
pub fn findings(SqlStatus { mut shards, jobs, .. }: SqlStatus) -> Vec<Finding> {
    shards.sort_by(|a, b| a.name.cmp(&b.name));
    let of_jobs = jobs.iter().filter_map(|job| job_finding(job, &jobs));
    shards.into_iter().filter_map(shard_finding).chain(of_jobs).collect()
}

fn all_findings(
    FullStatus { status, replicas, differences, warnings, replica_risks, .. }: FullStatus,
    table_differences: &[String],
) -> Vec<Finding> {
    let of_replicas =
        replicas.into_iter().filter_map(|ReplicaStatus { shard, address, error, is_behind }| {
            Some(Finding {
                is_problem: is_behind,
                what: format!(
                    "Server {address} of MySQL shard {shard} is not ready for a failover: {}.",
                    error?
                ),
                advice: match is_behind {
                    true => "A failover would wait for it. See SHOW REPLICA STATUS on that server."
                        .into(),
                    false => {
                        "Run it as a replica with read_only, or remove it with `synod sql set-url`."
                            .into()
                    }
                },
            })
        });
    let of_risks = replica_risks.into_iter().map(|risk| Finding {
        is_problem: false,
        what: format!("On the MySQL shards, {risk}."),
        advice: "The alert sql-replica fires if a replica stops.".into(),
    });
    let of_settings = differences.into_iter().map(|difference| Finding {
        is_problem: true,
        what: format!("The servers' settings differ on MySQL shard {difference}."),
        advice: "Statements that depend on this fail. Nodes compare the servers every 30 s.".into(),
    });
    let of_warnings = warnings.into_iter().map(|warning| Finding {
        is_problem: table_differences.contains(&warning),
        what: format!("On the MySQL shards, {warning}."),
        advice: match table_differences.contains(&warning) {
            true => "Until then, statements that depend on the difference fail.".into(),
            false => "Until then, rows may be missing or on the wrong shard.".into(),
        },
    });
    findings(status)
        .into_iter()
        .chain(of_replicas)
        .chain(of_risks)
        .chain(of_settings)
        .chain(of_warnings)
        .collect()
}

fn shard_finding(ShardReport { name, error, .. }: ShardReport) -> Option<Finding> {
    let error = error?;
    let mut advice = "Statements that need it fail.".to_owned();
    // Otherwise the error names the command that helps.
    if !error.contains("`synod sql ") {
        advice += &format!(
            " Start its server, or run `synod sql set-url {name} URL` if its address or password has changed."
        );
    }
    let what = format!("MySQL shard {name} is down for {{nodes}}: {error}.");
    Some(Finding { is_problem: true, what, advice })
}

fn migration_finding(Stranded { tables, command }: Stranded) -> Finding {
    Finding {
        is_problem: true,
        what: format!("A migration has left {} unsplit.", tables.join(", ")),
        advice: format!(
            "Unless it is still running, run `{command}`, and repeat its statement if that has not taken effect."
        ),
    }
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
