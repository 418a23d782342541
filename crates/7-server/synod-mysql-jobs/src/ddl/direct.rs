//! Follows DDL that has run directly on the shards, and reports the tables that differ between them.
//!
//! Once all shards have the same new definition, a schema change without an effect records it. So it passes
//! the same checks as a statement that is sent through Synod.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use synod_client::Consistency;
use synod_mysql_shards::{Cluster, Variables};
use synod_mysql_wire::{SqlError, code};
use synod_sql::{Catalog, Ddl, Distribution, Safeguards, Schema, ShardId, Table, quote_name};
use xxhash_rust::xxh3::xxh3_64;

use super::SchemaChange;
use crate::definition::{Definition, read_schema};
use crate::error::{JobError, Result};
use crate::job::{Job, Work};
use crate::link::{Link, Role};
use crate::{jobs, runner};

/// How the recorded definition of a table relates to those on its shards.
pub enum SchemaState {
    /// All shards have it.
    Recorded,
    /// A job is recording the one that all shards have.
    Recording,
    /// Another job has the table.
    Changing,
    /// It cannot be updated, for this reason.
    Different(String),
    /// The same, and it no longer tells where a row belongs.
    Unusable(String),
}

/// Compares a table on all its shards, and starts to record a new definition on which they agree.
pub async fn follow_schema(cluster: &Arc<Cluster>, name: &str) -> SchemaState {
    follow(cluster, name, &mut Readers::default()).await.unwrap_or_else(|error| {
        SchemaState::Different(format!("`{name}` has changed, and cannot be compared now: {error}"))
    })
}

/// Follows all tables and their counters. Returns what differs, each with its remedy.
pub async fn scan_tables(cluster: &Arc<Cluster>, catalog: &Catalog) -> Result<Vec<String>> {
    let (mut readers, mut differences) = (Readers::default(), Vec::new());
    for (name, table) in &catalog.tables {
        if table.distribution == Distribution::Unsharded
            || !holders(table).iter().all(|shard| cluster.is_healthy(catalog, *shard))
        {
            continue;
        }
        let copies = readers.read(cluster, name, table).await?;
        if !copies.iter().all(|copy| is_same(&copy.schema, &table.schema)) {
            if let SchemaState::Different(reason) | SchemaState::Unusable(reason) =
                follow(cluster, name, &mut readers).await?
            {
                differences.push(reason);
            }
            continue;
        }
        // Rows may have been loaded directly, as from a dump of each shard.
        let next_id = copies.iter().map(|copy| copy.next_id).max().unwrap_or(1);
        let is_behind = next_id > 1 && next_id > cluster.store.next_id(name).await?;
        let first = &copies[0];
        let other = copies.iter().find(|it| it.version == first.version && it.lines != first.lines);
        if (is_behind || other.is_some()) && is_settled(cluster, name, catalog).await? {
            differences.extend(other.map(|other| describe(name, first, other)));
            cluster.store.raise_ids(name, next_id).await?;
        }
    }
    Ok(differences)
}

/// As [`Safeguards::new`], for a table that may have columns which are not recorded. These have values
/// already. The shard of `link` has not run the statement.
pub async fn safeguards(
    link: &mut Link,
    ddl: &Ddl,
    table: &Table,
    new: &Schema,
) -> Result<Safeguards> {
    let (found, mut actual) = (read_schema(link, &ddl.tables[0]).await?, table.clone());
    if let Some((old, mut found)) = actual.schema.as_mut().zip(found) {
        found.columns.retain(|column| old.column(&column.name).is_none());
        old.columns.extend(found.columns);
    }
    let mut safeguards = Safeguards::new(ddl, &actual, new)?;
    // The routers cannot enforce a key on columns that they do not know.
    if actual != *table && !safeguards.early_keys.is_empty() {
        (safeguards.early_keys, safeguards.needs_pause) = (Vec::new(), true);
    }
    Ok(safeguards)
}

async fn follow(cluster: &Arc<Cluster>, name: &str, readers: &mut Readers) -> Result<SchemaState> {
    let last = last_job(cluster, name).await?;
    if let Some(job) = last.as_ref().filter(|job| job.is_running()) {
        let is_recording = job.description.starts_with(DESCRIPTION);
        return Ok(if is_recording { SchemaState::Recording } else { SchemaState::Changing });
    }
    let catalog = cluster.store.refresh().await?;
    let Some(table) = catalog.tables.get(name) else { return Ok(SchemaState::Recorded) };
    let copies = readers.read(cluster, name, table).await?;
    let first = &copies[0];
    if copies.iter().all(|copy| is_same(&copy.schema, &table.schema)) {
        return Ok(SchemaState::Recorded);
    }
    if !is_settled(cluster, name, &catalog).await? {
        return Ok(SchemaState::Recording);
    }
    if let Some(other) = copies.iter().find(|copy| !is_same(&copy.schema, &first.schema)) {
        return Ok(SchemaState::Different(describe(name, first, other)));
    }
    let remedy = format!("send `ALTER TABLE {name}` through Synod");
    let (Some(recorded), Some(found)) = (&table.schema, &first.schema) else {
        return Ok(SchemaState::Different(match table.schema {
            Some(_) => format!(
                "`{name}` is missing; restore it, or send `DROP TABLE IF EXISTS {name}` through Synod"
            ),
            None => format!(
                "`{name}` was not created through Synod; if its rows are on the right shards, {remedy}"
            ),
        }));
    };
    let change = recording(name, table, found, catalog.version);
    if let Some(Job { work: Work::Ddl(earlier), error: Some(error), .. }) = last
        && earlier.statement_hash == change.statement_hash
        && let error = SqlError::from(error)
        && !matches!(error.code, code::LOCK_WAIT_TIMEOUT | code::SHARD_UNAVAILABLE)
    {
        let reason = format!(
            "`{name}` was altered directly in a way that Synod cannot follow ({}); undo that, or remove the \
             cause and {remedy}",
            error.message
        );
        return Ok(match &table.distribution {
            Distribution::Sharded { column, .. }
                if recorded.column(column) != found.column(column) =>
            {
                SchemaState::Unusable(reason)
            }
            _ => SchemaState::Different(reason),
        });
    }
    let job = Job::new(
        format!("{DESCRIPTION}{name}"),
        vec![name.to_owned()],
        Work::Ddl(Box::new(change)),
    );
    if let Some(id) = jobs::create_if_free(cluster, job).await? {
        tokio::spawn(runner::run(cluster.clone(), id));
    }
    Ok(SchemaState::Recording)
}

/// Whether `ddl` records another definition than `found`, because the table has been altered again.
pub fn is_outdated(ddl: &Ddl, found: Option<&Schema>) -> bool {
    is_recording(ddl) && ddl.trial != found.map(statement_for)
}

pub fn is_recording(ddl: &Ddl) -> bool {
    ddl.trial.as_ref().is_some_and(|sql| sql.starts_with(NO_EFFECT.as_bytes()))
}

/// Removes from `found` what direct DDL has added to the job's change. That has passed no check, so it is
/// left to a job of its own. `before` is the catalog without the change.
pub fn keep_checked(change: &SchemaChange, before: &Catalog, name: &str, found: &mut Schema) {
    let ddl = &change.ddl;
    let name =
        ddl.renames.iter().find(|(_, new)| new == name).map_or(name, |(old, _)| old.as_str());
    let checked = match before.tables.get(name) {
        _ if ddl.trial.is_some() && ddl.tables[0] == name => change.checked.as_ref(),
        Some(table) if table.is_distributed() => table.schema.as_ref(),
        _ => None,
    };
    let Some(checked) = checked.filter(|checked| !checked.matches(found)) else { return };
    found.columns.clone_from(&checked.columns);
    found.unique_keys.clone_from(&checked.unique_keys);
    // A foreign key follows the new names of its tables and of its parent's columns.
    found.foreign_keys.retain(|key| {
        let is_renamed = ddl.renames.iter().any(|(_, new)| *new == key.parent);
        checked.foreign_keys.iter().any(|old| {
            (&old.columns, old.on_delete, old.on_update)
                == (&key.columns, key.on_delete, key.on_update)
                && (is_renamed || old.parent == key.parent)
        })
    });
}

/// Its number identifies the definition, so that one that was rejected is not tried again.
fn statement_for(found: &Schema) -> Vec<u8> {
    format!("{NO_EFFECT}{}", xxh3_64(format!("{found:?}").as_bytes())).into_bytes()
}

fn recording(name: &str, table: &Table, found: &Schema, planned_at: u64) -> SchemaChange {
    let sql = statement_for(found);
    let ddl = Ddl {
        tables: vec![name.to_owned()],
        statements: holders(table).into_iter().map(|shard| (shard, sql.clone())).collect(),
        trial: Some(sql),
        is_strict: true,
        ..Ddl::default()
    };
    SchemaChange::new(ddl, planned_at, Variables::new())
}

async fn last_job(cluster: &Cluster, name: &str) -> Result<Option<Job>> {
    let mut all = jobs::read_all(cluster, Consistency::Linearizable).await?;
    all.retain(|job| job.tables.iter().any(|table| table == name));
    Ok(all.into_iter().max_by_key(|job| (job.is_running(), job.id)))
}

/// Whether no job can have changed the table since `catalog` was read.
async fn is_settled(cluster: &Cluster, name: &str, catalog: &Catalog) -> Result<bool> {
    let is_idle = last_job(cluster, name).await?.is_none_or(|job| !job.is_running());
    Ok(is_idle && cluster.store.refresh().await?.version == catalog.version)
}

/// A table on one shard.
struct TableCopy {
    shard: String,
    /// Of the server. Only equal versions print a definition alike.
    version: String,
    schema: Option<Schema>,
    /// Of `SHOW CREATE TABLE`, which also has the other indexes, the checks and the options.
    lines: BTreeSet<String>,
    next_id: u64,
}

#[derive(Default)]
struct Readers(BTreeMap<ShardId, Link>);

impl Readers {
    /// The primary shard's is first.
    async fn read(
        &mut self,
        cluster: &Cluster,
        name: &str,
        table: &Table,
    ) -> Result<Vec<TableCopy>> {
        let mut copies = Vec::new();
        for shard in holders(table) {
            if !cluster.is_healthy(&cluster.store.catalog(), shard) {
                return Err(JobError::temporary("one of its shards is down"));
            }
            let link = match self.0.entry(shard) {
                Entry::Occupied(open) => open.into_mut(),
                Entry::Vacant(new) => new.insert(Link::open(cluster, shard, Role::Reader).await?),
            };
            let (schema, definition) =
                (read_schema(link, name).await?, Definition::read(link, name).await?);
            let (lines, next_id) =
                definition.map_or((BTreeSet::new(), 1), |it| (it.lines(), it.next_id));
            copies.push(TableCopy {
                shard: link.name.clone(),
                version: link.connection.greeting().version.clone(),
                schema,
                lines,
                next_id,
            });
        }
        Ok(copies)
    }
}

fn describe(name: &str, first: &TableCopy, other: &TableCopy) -> String {
    let difference = match (&first.schema, &other.schema) {
        (Some(a), Some(b)) if !a.has_same_columns(b) => {
            let mut names = a.columns.iter().chain(&b.columns).map(|column| &column.name);
            match names.find(|name| a.column(name) != b.column(name)) {
                Some(name) => format!("the column {}", quote_name(name)),
                None => "the order of its columns".to_owned(),
            }
        }
        (Some(_), Some(_)) => first
            .lines
            .symmetric_difference(&other.lines)
            .next()
            .cloned()
            .unwrap_or("its keys".into()),
        _ => "that only one has it".to_owned(),
    };
    format!(
        "`{name}` differs between {} and {} in {difference}; give it the same definition on all shards",
        first.shard, other.shard
    )
}

fn holders(table: &Table) -> BTreeSet<ShardId> {
    table.distribution.shards().into_iter().chain([ShardId::PRIMARY]).collect()
}

fn is_same(a: &Option<Schema>, b: &Option<Schema>) -> bool {
    match (a, b) {
        (Some(a), Some(b)) => a.matches(b),
        _ => a == b,
    }
}

const NO_EFFECT: &str = "DO ";
const DESCRIPTION: &str = "record the definition of ";
