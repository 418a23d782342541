//! Decides whether an `ALTER TABLE` runs on shadow tables, so that it does not block writes.
//!
//! Such a change is a resharding to the same distribution, whose shadow tables have the new definition. All
//! shards then change in one switch. It is not worth it for a small table, or if the servers block nothing.
//! If the servers run a statement that a row can fail, it needs a trial on the rows instead.

use synod_mysql_wire::code;
use synod_sql::{ColumnSchema, Distribution, Safeguards, Schema, ShardId, quote_name};

use super::SchemaChange;
use super::difference::Difference;
use crate::error::{JobError, Result};
use crate::jobs::has_format_5;
use crate::limits::MIN_ONLINE_ROWS;
use crate::link::{Area, Link, Links};
use crate::reshard::{Alteration, Reshard, plan_alteration};
use crate::runner::Runner;

/// `None` if each server runs the statement itself. `change` then says what must come first.
pub async fn plan(
    runner: &Runner,
    change: &mut SchemaChange,
    difference: Difference,
    links: &mut Links,
    client: &mut Link,
) -> Result<Option<Reshard>> {
    let (ddl, needs_pause) = (&change.ddl, change.safeguards.needs_pause);
    let (Some(sql), [name]) = (&ddl.trial, &ddl.tables[..]) else { return Ok(None) };
    let primary = links.get(ShardId::PRIMARY);
    let area = primary.area(Area::New);
    let collation = primary.connection.query_row("SELECT @@collation_database").await?.text(0);
    primary.execute(format!("CREATE DATABASE {area} COLLATE `{collation}`")).await?;
    primary.execute(difference.old_definition.create_in(&area)).await?;
    let option = cheapest_option(client, &area, sql).await?;
    primary.drop_area(Area::New).await?;

    let is_decided_by_first = match runner.catalog().distribution(name) {
        Distribution::Copied(shards) => shards.contains(&ShardId::PRIMARY),
        _ => change.later_shards().is_empty(),
    };
    let can_fail = !is_decided_by_first && reads_rows(change, &difference, option);
    let can_lose_values = can_fail && difference.loses_values(ddl);
    // While the shards have different columns, the routers hold back the writes that rewrite rows.
    let blocks_writes = option == Some(COPYING)
        || option == Some(UNLOCKED)
            && (needs_pause || !keeps_columns(&difference.old, &difference.new));
    if !can_fail && !blocks_writes {
        return Ok(None);
    }
    let late_row = format!("SELECT 1 FROM {} LIMIT {MIN_ONLINE_ROWS}, 1", quote_name(name));
    let is_large =
        links.each(&change.shard_ids(), |link| link.number(late_row.clone())).await?.contains(&1);
    if is_large
        && may_copy(runner, change)
        && (can_lose_values || blocks_writes && !ddl.names_algorithm)
    {
        let Difference { old, new, new_definition, .. } = difference;
        let planned = match Alteration::new(ddl, &old, new, new_definition) {
            Ok(alteration) => plan_alteration(&runner.cluster, name, old, alteration).await,
            Err(error) => Err(error),
        };
        match planned {
            Err(JobError::Permanent(error)) => {
                tracing::warn!("altering `{name}` may block its statements: {}", error.message);
            }
            planned => return planned.map(Some),
        }
    }
    change.needs_row_trial = can_fail;
    // A later write could still fail a shard. Only the risk of losing values justifies a long pause.
    change.safeguards.needs_pause |= can_lose_values || can_fail && !is_large;
    Ok(None)
}

/// Whether the outcome depends on the rows, beyond what the other checks cover.
fn reads_rows(change: &SchemaChange, difference: &Difference, option: Option<&str>) -> bool {
    let ddl = &change.ddl;
    let changes_columns =
        !ddl.columns.is_empty() || difference.old.columns != difference.new.columns;
    match option {
        _ if changes_columns && !difference.new_foreign_keys(ddl).is_empty() => true,
        Some(INSTANT) => false,
        Some(COPYING) => true,
        None if changes_columns => true,
        _ => difference.adds_constraint(ddl, &change.safeguards.checks),
    }
}

fn may_copy(runner: &Runner, change: &SchemaChange) -> bool {
    let needs_pause = change.safeguards.needs_pause;
    change.ddl.may_copy
        // An older node that took over the job would ignore the new definition.
        && has_format_5(&runner.cluster)
        && change.ddl.renames.is_empty()
        && !change.is_partial()
        && change.safeguards == Safeguards { needs_pause, ..Safeguards::default() }
}

/// Runs the statement on the empty copy, with the first option that the server accepts. `None` if it takes
/// none after a comma, as for `CREATE INDEX` and partitions.
async fn cheapest_option(
    client: &mut Link,
    area: &str,
    sql: &[u8],
) -> Result<Option<&'static str>> {
    client.execute("SET @checks = @@foreign_key_checks, foreign_key_checks = 0").await?;
    client.execute(format!("USE {area}")).await?;
    let mut accepted = Some(COPYING);
    for option in [INSTANT, UNLOCKED] {
        match client.execute([sql, option.as_bytes()].concat()).await {
            Ok(()) => accepted = Some(option),
            Err(error) if error.code == code::PARSE => accepted = None,
            Err(_) => continue,
        }
        break;
    }
    client.execute("SET foreign_key_checks = @checks").await?;
    client.execute(format!("USE {}", quote_name(&client.database))).await?;
    Ok(accepted)
}

/// MySQL extends a `VARCHAR` at once, but does not call that instant.
fn keeps_columns(old: &Schema, new: &Schema) -> bool {
    let without_length = |column: &ColumnSchema| match &*column.data_type {
        "varchar" => ColumnSchema { column_type: String::new(), ..column.clone() },
        _ => column.clone(),
    };
    old.columns.iter().map(without_length).eq(new.columns.iter().map(without_length))
}

/// The line break ends a comment.
const INSTANT: &str = "\n, ALGORITHM=INSTANT";
const UNLOCKED: &str = "\n, ALGORITHM=INPLACE, LOCK=NONE";
const COPYING: &str = "";
