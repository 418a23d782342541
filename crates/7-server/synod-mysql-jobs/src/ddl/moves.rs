//! Moves tables for a client's DDL, by an ordinary resharding, and waits for it.

use std::collections::BTreeSet;
use std::sync::Arc;

use synod_mysql_shards::{Cluster, Variables};
use synod_mysql_wire::{SqlError, code};
use synod_sql::{Ddl, Distribution, JobState, Moves, ShardId, quote_name};
use tokio::time::{Instant, sleep};

use super::run_ddl;
use crate::definition::read_schema;
use crate::jobs;
use crate::limits::{POLL_INTERVAL, SHORT_DELAY};
use crate::link::{Link, Role};
use crate::reshard::start_moves;

/// Returns a note for the client. The moves continue if this future is dropped. They are temporary if the
/// caller means to split the tables again.
pub async fn move_tables(
    cluster: &Arc<Cluster>,
    moves: Moves,
    is_temporary: bool,
) -> Result<String, SqlError> {
    let list = Vec::from_iter(moves.iter().map(|(name, to)| format!("`{name}` ({to})"))).join(", ");
    let task = tokio::spawn(Box::pin(with_primary_keys(cluster.clone(), moves, is_temporary)));
    if let Err(error) = task.await.map_err(|panic| SqlError::new(code::UNKNOWN, panic))? {
        let message = format!("Synod could not place {list}: {}", error.message);
        tracing::warn!("for a schema change, {message}");
        return Err(SqlError { message, ..error });
    }
    tracing::warn!("for a schema change, Synod has placed {list}");
    Ok(format!("Synod has placed {list}"))
}

/// A move needs a primary key, which join tables lack, and other tables between two steps of a migration.
async fn with_primary_keys(
    cluster: Arc<Cluster>,
    moves: Moves,
    is_temporary: bool,
) -> Result<(), SqlError> {
    let mut numbered = Vec::new();
    let mut result = add_keys(&cluster, &moves, &mut numbered).await;
    if result.is_ok() {
        result = reshard(&cluster, moves, is_temporary).await;
    }
    for name in &numbered {
        result = result.and(alter(&cluster, name, "DROP", "").await);
    }
    result
}

async fn add_keys(
    cluster: &Arc<Cluster>,
    moves: &Moves,
    numbered: &mut Vec<String>,
) -> Result<(), SqlError> {
    let mut primary = Link::open(cluster, ShardId::PRIMARY, Role::Reader).await?;
    for name in moves.keys() {
        let Some(schema) = read_schema(&mut primary, name).await? else { continue };
        if !schema.unique_keys.iter().any(|key| key.name == "PRIMARY") {
            let column = "BIGINT AUTO_INCREMENT PRIMARY KEY INVISIBLE";
            alter(cluster, name, "ADD", column).await.map_err(|error| match error.code {
                code::SHARD_UNAVAILABLE | code::UNKNOWN => error,
                _ => {
                    let reason = format!("`{name}` has no primary key: {}", error.message);
                    SqlError::new(code::NOT_SUPPORTED, reason)
                }
            })?;
        } else if schema.column(KEY_COLUMN).is_none() {
            continue;
        }
        numbered.push(name.clone());
    }
    Ok(())
}

async fn alter(cluster: &Arc<Cluster>, name: &str, verb: &str, rest: &str) -> Result<(), SqlError> {
    let sql = format!("ALTER TABLE {} {verb} {KEY_COLUMN} {rest}", quote_name(name)).into_bytes();
    let catalog = cluster.store.refresh().await?;
    let rule = catalog.distribution(name);
    let shards = BTreeSet::from_iter(rule.shards().into_iter().chain([ShardId::PRIMARY]));
    let ddl = Ddl {
        tables: vec![name.to_owned()],
        statements: shards.into_iter().map(|shard| (shard, sql.clone())).collect(),
        trial: (*rule != Distribution::Unsharded).then_some(sql),
        ..Ddl::default()
    };
    Box::pin(run_ddl(cluster, ddl, catalog.version, Variables::new())).await.map(drop)
}

async fn reshard(cluster: &Arc<Cluster>, moves: Moves, is_temporary: bool) -> Result<(), SqlError> {
    let id = Box::pin(start_moves(cluster, Vec::from_iter(moves), is_temporary)).await?;
    let started = Instant::now();
    loop {
        sleep((started.elapsed() / 8).clamp(SHORT_DELAY, POLL_INTERVAL)).await;
        let (job, _) = jobs::read(cluster, id).await?;
        let error = job.error.map(SqlError::from);
        let is_stuck = error.as_ref().is_some_and(|error| error.code == code::SHARD_UNAVAILABLE);
        let state = match job.state {
            JobState::Done => return cluster.store.refresh().await.map(drop),
            JobState::Running if !is_stuck => continue,
            JobState::Running => "is waiting",
            _ => "has stopped",
        };
        let error = error.unwrap_or_else(|| SqlError::new(code::UNKNOWN, "it was aborted"));
        return Err(SqlError { message: format!("job {id} {state}: {}", error.message), ..error });
    }
}

pub const KEY_COLUMN: &str = "_synod_move";
