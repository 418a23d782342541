//! Turns a request to reshard into a job.

use std::collections::BTreeSet;
use std::sync::Arc;

use synod_base::FormatVersion;
use synod_mysql_shards::Cluster;
use synod_mysql_wire::SqlError;
use synod_sql::{Distribution, ForeignKey, ShardId};

use super::preflight;
use super::record::{Move, Reshard};
use crate::error::JobError;
use crate::foreign_keys::read_all_keys;
use crate::job::{Job, Work};
use crate::link::{Link, Role};
use crate::{jobs, runner};

/// Checks that the tables can move, starts the job and returns its ID. The tables switch together. One that
/// does not exist gets its distribution declared.
pub async fn start_reshard(
    cluster: &Arc<Cluster>,
    tables: Vec<(String, Distribution)>,
) -> Result<u64, SqlError> {
    start_moves(cluster, tables, false).await
}

/// Works like [`start_reshard`], and records whether a migration means to undo the moves.
pub async fn start_moves(
    cluster: &Arc<Cluster>,
    mut tables: Vec<(String, Distribution)>,
    is_temporary: bool,
) -> Result<u64, SqlError> {
    let catalog = cluster.store.refresh().await?;
    if catalog.shards.is_empty() {
        return Err(JobError::permanent("there are no shards: run `synod sql add-shard`").into());
    }
    for (name, _) in tables.iter_mut().filter(|_| catalog.ignores_table_case) {
        *name = name.to_lowercase();
    }
    if tables.iter().skip(1).any(|(_, to)| to.is_split()) {
        let mut primary = Link::open(cluster, ShardId::PRIMARY, Role::Reader).await?;
        follow_parents(&mut tables, &read_all_keys(&mut primary).await?);
    }
    catalog.add_followers(&mut tables);
    let targets =
        Vec::from_iter(BTreeSet::from_iter(tables.iter().flat_map(|(_, to)| to.shards())));
    let (mut record, mut names, mut parts) = (Reshard::default(), Vec::new(), Vec::new());
    if cluster.has_format(FormatVersion::V6) {
        let rules =
            tables.iter().map(|(name, _)| (name.clone(), catalog.distribution(name).clone()));
        (record.earlier_rules, record.is_temporary) = (rules.collect(), is_temporary);
    }
    for (name, to) in tables {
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

/// A table that is to be split like the first one, by a column that refers to another of these tables, must
/// follow that table unless the column refers to its shard key.
fn follow_parents(tables: &mut [(String, Distribution)], keys: &[ForeignKey]) {
    for at in (1..tables.len()).cycle().take(tables.len() * tables.len()) {
        let (name, own) = &tables[at];
        let rule = keys.iter().filter(|key| key.child == *name).find_map(|key| {
            let (_, of_parent) = tables.iter().find(|(name, _)| *name == key.parent)?;
            let rule = key.rule_for_child(of_parent)?;
            (rule.parent().is_some() && rule.key()?.eq_ignore_ascii_case(own.key()?))
                .then_some(rule)
        });
        if let Some(rule) = rule {
            tables[at].1 = rule;
        }
    }
}
