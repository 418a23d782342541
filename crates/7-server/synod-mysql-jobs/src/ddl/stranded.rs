//! Finds the split tables that a migration has moved away for a while, and has not moved back.
//!
//! The moves and the statement are separate jobs, which only the client's session connects. So the way back
//! is lost with that session's node.

use synod_client::Consistency;
use synod_mysql_shards::Cluster;
use synod_mysql_wire::SqlError;
use synod_sql::{Catalog, Distribution, JobState};

use crate::job::{Job, Work};
use crate::jobs;

/// What one migration has left.
#[derive(Debug)]
pub struct Stranded {
    /// The tables that are no longer split.
    pub tables: Vec<String>,
    /// This command gives the tables and their followers their earlier rules.
    pub command: String,
}

/// Knows only the migrations whose first move is still among the recorded jobs.
pub async fn find_stranded(cluster: &Cluster) -> Result<Vec<Stranded>, SqlError> {
    let all = jobs::read_all(cluster, Consistency::Linearizable).await?;
    let catalog = cluster.store.refresh().await?;
    Ok(all.iter().filter_map(|job| left_by(job, &all, &catalog)).collect())
}

fn left_by(job: &Job, all: &[Job], catalog: &Catalog) -> Option<Stranded> {
    let Work::Reshard(record) = &job.work else { return None };
    let later = Vec::from_iter(all.iter().filter(|other| other.id > job.id));
    let goes_on = later.iter().any(|other| {
        other.is_running() && other.tables.iter().any(|name| job.tables.contains(name))
    });
    if !record.is_temporary || job.state != JobState::Done || goes_on {
        return None;
    }
    let left = Vec::from_iter(record.earlier_rules.iter().filter(|(name, rule)| {
        let entry = catalog.tables.get(*name).filter(|table| table.is_distributed());
        let is_dropped = entry.is_some_and(|table| table.schema.is_none());
        rule.is_split() && !is_dropped && !later.iter().any(|other| has_placed(other, name))
    }));
    let whole = left.iter().filter(|(name, _)| !catalog.distribution(name).is_split());
    let tables = Vec::from_iter(whole.map(|(name, _)| name.to_string()));
    let (first, rule) = left.iter().find(|(_, rule)| rule.parent().is_none())?;
    let Distribution::Sharded { map, .. } = rule else { return None };
    let shards = map.shards.iter().filter_map(|id| Some(catalog.shards.get(id)?.name.as_str()));
    let shards = Vec::from_iter(shards).join(",");
    let mut command = format!("synod sql shard {first} --by '{rule}' --on {shards}");
    for (name, rule) in left.iter().filter(|(name, _)| name != first) {
        command += &format!(" --with {name}.{}", rule.key()?);
    }
    (!tables.is_empty()).then_some(Stranded { tables, command })
}

/// Whether the job has given the table a rule, if only the one that it had.
fn has_placed(job: &Job, table: &str) -> bool {
    job.state == JobState::Done
        && matches!(&job.work, Work::Reshard(record) if record.earlier_rules.contains_key(table))
}
