//! Creates and renames the tables of a resharding on one shard.
//!
//! Where a table is shows how far an earlier runner came, so `restore` and `install` can be repeated.

use synod_mysql_wire::{SqlError, code};
use synod_sql::{Distribution, ShardId};

use super::record::Move;
use super::{Reshard, relations, triggers};
use crate::binlog::create_barrier;
use crate::definition::{Definition, read_schema_in};
use crate::link::{Area, Link, qualified};

/// `definitions` has one entry for each table that exists.
pub async fn create_shadows(
    link: &mut Link,
    record: &Reshard,
    definitions: &[Definition],
) -> Result<(), SqlError> {
    link.drop_area(Area::New).await?;
    for area in [Area::New, Area::Old] {
        link.execute(format!("CREATE DATABASE IF NOT EXISTS {}", link.area(area))).await?;
    }
    if record.sources().contains(&link.shard) {
        create_barrier(link).await?;
    }
    let tables: Vec<&Move> = record.existing().collect();
    for (table, definition) in tables.iter().zip(definitions) {
        if table.new_holders().contains(&link.shard) {
            link.execute(definition.create_in(&link.area(Area::New))).await?;
            triggers::try_on_shadow(link, table).await?;
        }
    }
    Ok(())
}

/// Otherwise the first queries could be planned with the statistics of an empty table.
pub async fn analyze(link: &mut Link, record: &Reshard) -> Result<(), SqlError> {
    for Move { name, .. } in held(record, link.shard, Move::new_holders) {
        link.execute(format!("ANALYZE TABLE {}", qualified(&link.area(Area::New), name))).await?;
    }
    Ok(())
}

/// Waits for the transactions that use the tables. Afterwards, no client can change them.
pub async fn hide(link: &mut Link, record: &Reshard) -> Result<(), SqlError> {
    let mut names = Vec::new();
    for table in held(record, link.shard, Move::old_holders) {
        match table.triggers.is_empty() {
            true => names.push(&*table.name),
            false => triggers::hide(link, table).await?,
        }
    }
    if names.is_empty() {
        return Ok(());
    }
    link.execute(rename(&names, &link.database, &link.area(Area::Old))).await
}

pub async fn restore(link: &mut Link, record: &Reshard) -> Result<(), SqlError> {
    bring_in(link, Area::Old, held(record, link.shard, Move::old_holders)).await
}

pub async fn install(link: &mut Link, record: &Reshard) -> Result<(), SqlError> {
    relations::adopt_children(link, record).await?;
    bring_in(link, Area::New, held(record, link.shard, Move::new_holders)).await
}

/// Fails if DDL that is not in the binlog has changed the columns since they were verified.
pub async fn check_hidden(link: &mut Link, table: &Move) -> Result<(), SqlError> {
    let Some(copied) = &table.schema else { return Ok(()) };
    let found = read_schema_in(link.area(Area::Old), link, &table.name).await?;
    if found.is_some_and(|found| !found.has_same_columns(copied)) {
        let message = format!("`{}` was changed by DDL on {}", table.name, link.name);
        return Err(SqlError::new(code::NOT_SUPPORTED, message));
    }
    Ok(())
}

/// The hidden table's `AUTO_INCREMENT`, which is also above the IDs of deleted rows.
pub async fn next_id(link: &mut Link, table: &Move) -> Result<u64, SqlError> {
    let definition = Definition::read_in(link.area(Area::Old), link, &table.name).await?;
    Ok(definition.map_or(1, |definition| definition.next_id))
}

/// An unsharded table generates its own IDs.
pub async fn set_next_id(primary: &mut Link, table: &Move, next_id: u64) -> Result<(), SqlError> {
    if table.to != Distribution::Unsharded {
        return Ok(());
    }
    let shadow = qualified(&primary.area(Area::New), &table.name);
    primary.execute(format!("ALTER TABLE {shadow} AUTO_INCREMENT = {next_id}")).await
}

pub async fn drop_areas(link: &mut Link, record: &Reshard) -> Result<(), SqlError> {
    // A server that has lost its last commits may have the only table in an area again.
    match record.phase.is_decided() {
        true => install(link, record).await?,
        false => restore(link, record).await?,
    }
    link.drop_area(Area::New).await?;
    if record.difference.is_some() && record.old_holders().contains(&link.shard) {
        return Ok(());
    }
    link.drop_area(Area::Old).await
}

async fn bring_in(link: &mut Link, area: Area, tables: Vec<&Move>) -> Result<(), SqlError> {
    let mut remaining = Vec::new();
    for table in tables {
        let name = &*table.name;
        if !table.triggers.is_empty() {
            triggers::bring_in(link, area, table).await?;
        } else if Definition::read_in(link.area(area), link, name).await?.is_some() {
            remaining.push(name);
        }
    }
    if remaining.is_empty() {
        return Ok(());
    }
    link.execute(rename(&remaining, &link.area(area), &link.database)).await
}

fn rename(names: &[&str], from: &str, to: &str) -> String {
    let pair = |name: &&str| format!("{} TO {}", qualified(from, name), qualified(to, name));
    format!("RENAME TABLE {}", names.iter().map(pair).collect::<Vec<_>>().join(", "))
}

fn held(record: &Reshard, shard: ShardId, holders: fn(&Move) -> Vec<ShardId>) -> Vec<&Move> {
    record.existing().filter(|table| holders(table).contains(&shard)).collect()
}
