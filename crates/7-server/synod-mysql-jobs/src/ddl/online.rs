//! Decides whether an `ALTER TABLE` runs on shadow tables, so that it does not block writes.
//!
//! Such a change is a resharding to the same distribution, whose shadow tables have the new definition. All
//! shards then change in one switch. It is not worth it for a small table, or if the servers block nothing.

use synod_base::FormatVersion;
use synod_mysql_wire::code;
use synod_sql::{ColumnSchema, Safeguards, Schema, ShardId, quote_name};

use super::SchemaChange;
use crate::definition::{Definition, read_schema, read_schema_in};
use crate::error::{JobError, Result};
use crate::limits::MIN_ONLINE_ROWS;
use crate::link::{Area, Link, Links};
use crate::reshard::{Alteration, Reshard, plan_alteration};
use crate::runner::Runner;

/// `None` if each server runs the statement itself. It has passed its trial.
pub async fn plan(
    runner: &Runner,
    change: &SchemaChange,
    links: &mut Links,
    client: &mut Link,
) -> Result<Option<Reshard>> {
    let (ddl, needs_pause) = (&change.ddl, change.safeguards.needs_pause);
    let (Some(sql), [name]) = (&ddl.trial, &ddl.tables[..]) else { return Ok(None) };
    // An older node that took over the job would ignore the new definition.
    let is_upgraded = runner
        .cluster
        .store
        .kv()
        .node()
        .summary()
        .is_some_and(|node| node.format >= FormatVersion::V5);
    if !ddl.may_copy
        || !is_upgraded
        || !ddl.renames.is_empty()
        || change.is_partial()
        || change.safeguards != (Safeguards { needs_pause, ..Safeguards::default() })
    {
        return Ok(None);
    }
    let primary = links.get(ShardId::PRIMARY);
    let (Some(old), Some(copy)) =
        (read_schema(primary, name).await?, Definition::read(primary, name).await?)
    else {
        return Ok(None);
    };
    let late_row = format!("SELECT 1 FROM {} LIMIT {MIN_ONLINE_ROWS}, 1", quote_name(name));
    if !links.each(&change.shard_ids(), |link| link.number(late_row.clone())).await?.contains(&1) {
        return Ok(None);
    }
    let primary = links.get(ShardId::PRIMARY);
    let area = primary.area(Area::New);
    let collation = primary.connection.query_row("SELECT @@collation_database").await?.text(0);
    primary.execute(format!("CREATE DATABASE {area} COLLATE `{collation}`")).await?;
    primary.execute(copy.create_in(&area)).await?;
    let option = cheapest_option(client, &area, sql).await?;
    let new = read_schema_in(area.clone(), primary, name).await?;
    let definition = Definition::read_in(area, primary, name).await?;
    primary.drop_area(Area::New).await?;
    let Some((new, definition)) = new.zip(definition) else { return Ok(None) };
    // While the shards have different columns, the routers hold back the writes that rewrite rows.
    if option == INSTANT || option == UNLOCKED && !needs_pause && keeps_columns(&old, &new) {
        return Ok(None);
    }
    let planned = match Alteration::new(ddl, &old, new, definition) {
        Ok(alteration) => plan_alteration(&runner.cluster, name, old, alteration).await,
        Err(error) => Err(error),
    };
    match planned {
        Err(JobError::Permanent(error)) => {
            tracing::warn!("altering `{name}` may block its writes: {}", error.message);
            Ok(None)
        }
        planned => planned.map(Some),
    }
}

/// Runs the statement on the empty copy, with the first option that the server accepts.
async fn cheapest_option(client: &mut Link, area: &str, sql: &[u8]) -> Result<&'static str> {
    client.execute("SET @checks = @@foreign_key_checks, foreign_key_checks = 0").await?;
    client.execute(format!("USE {area}")).await?;
    let mut accepted = INSTANT;
    for option in [INSTANT, UNLOCKED, ""] {
        match client.execute([sql, option.as_bytes()].concat()).await {
            Ok(()) => accepted = option,
            // A statement that takes no option, such as a bare `ALTER TABLE t`, is left to the servers.
            Err(error) if error.code == code::PARSE => {}
            Err(error) if option.is_empty() => return Err(error.into()),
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
