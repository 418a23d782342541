//! Turns a request to reshard into a job.

use std::collections::BTreeSet;
use std::sync::Arc;

use synod_mysql_shards::Cluster;
use synod_mysql_wire::SqlError;
use synod_sql::Distribution;

use super::preflight;
use super::record::{Move, Reshard};
use crate::error::JobError;
use crate::job::{Job, Work};
use crate::{jobs, runner};

/// Checks that the tables can move, starts the job and returns its ID. The tables switch together. One that
/// does not exist gets its distribution declared.
pub async fn start_reshard(
    cluster: &Arc<Cluster>,
    tables: Vec<(String, Distribution)>,
) -> Result<u64, SqlError> {
    let catalog = cluster.store.refresh().await?;
    if catalog.shards.is_empty() {
        return Err(JobError::permanent("there are no shards: run `synod sql add-shard`").into());
    }
    let targets =
        Vec::from_iter(BTreeSet::from_iter(tables.iter().flat_map(|(_, to)| to.shards())));
    let (mut record, mut names, mut parts) = (Reshard::default(), Vec::new(), Vec::new());
    for (name, to) in tables {
        let name = if catalog.ignores_table_case { name.to_lowercase() } else { name };
        if names.contains(&name) || to.shards().is_empty() {
            let reason = format!("`{name}` must be named once, and with at least one shard");
            return Err(JobError::permanent(reason).into());
        }
        parts.push(match &to {
            Distribution::Unsharded => format!("unshard {name}"),
            Distribution::Copied(_) => format!("copy {name}"),
            Distribution::Sharded { .. } => format!("shard {name} by {to}"),
        });
        names.push(name.clone());
        record.moves.push(Move::new(name, to));
    }
    // The job checks again, when no other job can change the tables any more.
    Box::pin(cluster.check_settings(&targets)).await?;
    let mut planned = record.clone();
    Box::pin(preflight::plan(cluster, &mut planned)).await?;
    names.extend(planned.tables().into_iter().filter(|name| record.find(name).is_none()));
    let id =
        jobs::create(cluster, Job::new(parts.join(", "), names, Work::Reshard(record))).await?;
    tokio::spawn(runner::run(cluster.clone(), id));
    Ok(id)
}
