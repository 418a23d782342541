//! Checks a table's rows on all shards, before any shard gets a schema change.
//!
//! For a unique key, the values are streamed into a temporary table on the primary shard that has the new
//! types and the key. That server converts and compares them, and reports a duplicate in its own words.

use synod_mysql_shards::{Cluster, Head};
use synod_mysql_wire::{Cell, Format, SqlError};
use synod_sql::{
    ColumnChange, ColumnSchema, ForeignKey, RowCheck, ShardId, hex_literal, quote_name,
};

use super::SchemaChange;
use crate::error::Result;
use crate::limits::BATCH_BYTES;
use crate::link::{Area, Link, Links, Role};

pub async fn run(cluster: &Cluster, change: &SchemaChange, links: &mut Links) -> Result<()> {
    let table = quote_name(&change.ddl.tables[0]);
    // After a partial change, some shards have the new columns.
    let shards =
        Vec::from_iter(change.shards.iter().map(|it| (it.shard, usize::from(it.after.is_some()))));
    for check in &change.safeguards.checks {
        match check {
            RowCheck::Absent { condition, column, reason } => {
                for &(shard, side) in &shards {
                    let condition = condition.replace('$', &quote_name(&column[side]));
                    let any_row = format!("SELECT 1 FROM {table} WHERE {condition} LIMIT 1");
                    if links.get(shard).number(any_row).await? == 1 {
                        return Err(SqlError::refused(reason).into());
                    }
                }
            }
            RowCheck::Distinct { key, columns } => {
                let mut target = Link::open(cluster, ShardId::PRIMARY, Role::Reader).await?;
                target.execute(create(&table, key, columns)).await?;
                for &(shard, side) in &shards {
                    copy(links.get(shard), &mut target, &table, columns, side).await?;
                }
            }
        }
    }
    Ok(())
}

/// The shard would reject the new key too, but only after the shards before it have got it. The child is in
/// `area`.
pub async fn check_orphans(
    link: &mut Link,
    area: Option<Area>,
    key: &ForeignKey,
) -> Result<(), SqlError> {
    let (mut has_value, mut matches) = (String::new(), String::new());
    for (column, referenced) in key.columns.iter().zip(&key.parent_columns) {
        has_value += &format!("c.{} IS NOT NULL AND ", quote_name(column));
        matches += &format!("c.{} = p.{} AND ", quote_name(column), quote_name(referenced));
    }
    let [name, child, parent] = [&key.name, &key.child, &key.parent].map(|name| quote_name(name));
    let rows = link.table_in(area, &key.child);
    let parents = if child == parent { &rows } else { &parent };
    let orphan = format!(
        "SELECT 1 FROM {rows} c WHERE {has_value}NOT EXISTS (SELECT 1 FROM {parents} p WHERE {matches}TRUE) LIMIT 1"
    );
    // A key on a new column, or an invalid one, is left to the statement.
    if link.number(orphan).await != Ok(1) {
        return Ok(());
    }
    let message = format!(
        "the foreign key {name} cannot be added: a row of {child} has no parent in {parent}"
    );
    Err(SqlError { code: NO_REFERENCED_ROW, state: *b"23000", message })
}

/// The temporary table hides the real one, whose name MySQL puts into its message.
fn create(table: &str, key: &str, columns: &[ColumnChange]) -> String {
    let (mut definitions, mut names) = (String::new(), Vec::new());
    for [_, ColumnSchema { name, column_type, collation, .. }] in columns {
        let collate = collation.as_ref().map(|name| format!("COLLATE {name}")).unwrap_or_default();
        definitions += &format!("{} {column_type} {collate} NOT NULL, ", quote_name(name));
        names.push(quote_name(name));
    }
    // A key of new columns alone has the same value in all rows.
    let names = if names.is_empty() { "_synod".to_owned() } else { names.join(", ") };
    let kind = if key == "PRIMARY" {
        "PRIMARY KEY".to_owned()
    } else {
        format!("UNIQUE {}", quote_name(key))
    };
    format!(
        "CREATE TEMPORARY TABLE {table} ({definitions}_synod CHAR, {kind} ({names})) ENGINE=InnoDB"
    )
}

/// `side` says which of the two definitions of each column the source has.
async fn copy(
    source: &mut Link,
    target: &mut Link,
    table: &str,
    columns: &[ColumnChange],
    side: usize,
) -> Result<(), SqlError> {
    let (mut list, mut filter) = (String::new(), String::new());
    for column in columns {
        let name = quote_name(&column[side].name);
        list += &format!("{name}, ");
        if column[1].is_nullable {
            filter += &format!(" AND {name} IS NOT NULL");
        }
    }
    source
        .connection
        .send_query(format!("SELECT {list}'' FROM {table} WHERE TRUE{filter}"))
        .await?;
    let Head::Columns(head) = source.connection.read_head().await? else {
        return Err(SqlError::malformed());
    };
    let mut values = String::new();
    loop {
        let row = source.connection.read_row().await?;
        if let Some(row) = row {
            values += ",(";
            for (cell, column) in Format::Text.split(&head, row)?.into_iter().zip(columns) {
                values += &(literal(cell, &column[side]) + ",");
            }
            values += "'')";
        }
        if values.len() > if row.is_some() { BATCH_BYTES } else { 0 } {
            target.connection.execute(format!("INSERT {table} VALUES {}", &values[1..])).await?;
            values.clear();
        }
        if row.is_none() {
            return Ok(());
        }
    }
}

fn literal(cell: Cell<'_>, column: &ColumnSchema) -> String {
    let is_binary = ["binary", "blob", "bit"].iter().any(|kind| column.data_type.ends_with(kind));
    let other = if is_binary { "binary" } else { "utf8mb4" };
    let set = column.collation.as_deref().and_then(|name| name.split('_').next()).unwrap_or(other);
    cell.map_or("NULL".to_owned(), |value| format!("_{set} {}", hex_literal(value)))
}

const NO_REFERENCED_ROW: u16 = 1452;
