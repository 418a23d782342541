//! Checks that tables can be moved, and says why not.

use synod_base::FormatVersion;
use synod_mysql_shards::Cluster;
use synod_sql::{
    Catalog, ColumnSchema, Distribution, ForeignKey, Moves, Schema, ShardId, quote_name, quote_text,
};

use super::record::Move;
use super::{Layout, Reshard, relations, triggers, watch};
use crate::binlog::binlog_status;
use crate::definition::{is_table, read_schema, read_schema_in};
use crate::error::{JobError, Result};
use crate::foreign_keys::read_all_keys;
use crate::jobs::{has_format_5, require_upgrade};
use crate::link::{Area, Link, Role, qualified};
use crate::programs::with_current_programs;

/// Fills in what the tables are like now, leaves out those that need not move, and checks the others.
pub async fn plan(cluster: &Cluster, record: &mut Reshard) -> Result<()> {
    let obstacles = obstacles(cluster, record).await?;
    require(obstacles.is_empty(), obstacles.join(". Also, "))
}

/// As [`plan`], and returns all that stands in the way.
pub async fn obstacles(cluster: &Cluster, record: &mut Reshard) -> Result<Vec<String>> {
    let catalog = cluster.store.catalog();
    let mut primary = Link::open(cluster, ShardId::PRIMARY, Role::Reader).await?;
    read_tables(record, &catalog, &mut primary).await?;
    let keys = read_all_keys(&mut primary).await?;
    let mut obstacles =
        Box::pin(check_rules(cluster, record, &catalog, keys, &mut primary)).await?;
    record.rows_total = 0;
    for shard in record.shards() {
        let mut link = Link::open(cluster, shard, Role::Reader).await?;
        record.rows_total += check_shard(&mut link, record, &mut obstacles).await?;
    }
    Ok(obstacles)
}

impl Reshard {
    /// Fails if [`plan`] would refuse `moves` after a schema change. `catalog` and `keys` describe that time,
    /// and the table `changed` has an empty copy with its new definition in [`Area::New`].
    pub async fn check_ahead(
        cluster: &Cluster,
        moves: &Moves,
        catalog: &Catalog,
        keys: Vec<ForeignKey>,
        changed: &str,
        primary: &mut Link,
    ) -> Result<()> {
        let moves = Vec::from_iter(moves.clone().into_iter().map(|(name, to)| Move::new(name, to)));
        let (mut record, area) = (Reshard { moves, ..Reshard::default() }, primary.area(Area::New));
        read_tables(&mut record, catalog, primary).await?;
        if let Some(table) = record.moves.iter_mut().find(|table| table.name == changed) {
            table.schema = read_schema_in(area.clone(), primary, changed).await?;
        }
        let obstacles = Box::pin(check_rules(cluster, &mut record, catalog, keys, primary)).await?;
        require(obstacles.is_empty(), obstacles.join(". Also, "))?;
        // The other tables keep their definitions, which the moves before the change have to pass.
        if let Some(table @ Move { schema: Some(schema), .. }) = record.find(changed) {
            check_definition(primary, &area, table, schema).await?;
            triggers::try_on_shadow(primary, table).await?;
        }
        Ok(())
    }
}

/// Fills in the tables' rules and definitions, and leaves out those that need not move.
async fn read_tables(record: &mut Reshard, catalog: &Catalog, primary: &mut Link) -> Result<()> {
    for table in &mut record.moves {
        let entry = catalog.tables.get(&table.name);
        table.from = entry.map_or(Distribution::Unsharded, |entry| entry.distribution.clone());
        if table.alteration.is_none() {
            table.schema = read_schema(primary, &table.name).await?;
        }
    }
    record.moves.retain(|table| table.from != table.to || table.alteration.is_some());
    Ok(())
}

/// Completes the record, and returns what the keys, the programs and the format have against the new rules.
async fn check_rules(
    cluster: &Cluster,
    record: &mut Reshard,
    catalog: &Catalog,
    keys: Vec<ForeignKey>,
    primary: &mut Link,
) -> Result<Vec<String>> {
    let mut obstacles = relations::complete(record, catalog, keys, primary).await?;
    if obstacles.is_empty() {
        obstacles.extend(watch::watches(record).err());
    }
    if !has_format_5(cluster) {
        let new =
            record.moves.iter().filter(|table| table.schema.as_ref().is_some_and(has_new_key_type));
        obstacles.extend(new.map(|Move { name, .. }| {
            format!(
                "a type in the keys of `{name}` needs format 5; run `synod upgrade finish` first"
            )
        }));
    }
    if !cluster.has_format(FormatVersion::V6) {
        let followers = record.moves.iter().filter(|table| table.to.parent().is_some());
        obstacles.extend(followers.map(|Move { name, .. }| {
            format!(
                "`{name}` can follow its parent only in format 6; run `synod upgrade finish` first"
            )
        }));
    }
    if !record.foreign_keys.is_empty() {
        obstacles
            .extend(require_upgrade(cluster, "foreign keys").err().map(|error| error.to_string()));
    }
    for table in &mut record.moves {
        table.triggers = triggers::read(primary, &table.name, catalog).await?;
    }
    if record.moves.iter().any(|table| table.to != Distribution::Unsharded) {
        let programs = with_current_programs(cluster, primary, catalog).await?;
        for Move { name, to, schema, .. } in &record.moves {
            let reasons = programs.program_obstacles(name, to, schema.as_ref());
            obstacles.extend(
                reasons.iter().map(|reason| format!("cannot distribute `{name}`: {reason}")),
            );
        }
    }
    Ok(obstacles)
}

/// Fails if a table that starts to follow has a row without a parent, which would belong to no shard.
pub async fn check_parents(cluster: &Cluster, record: &Reshard) -> Result<()> {
    for Move { name, from, to, .. } in &record.moves {
        let Some(column) = to.parent().and(to.key()).filter(|_| from.parent().is_none()) else {
            continue;
        };
        for key in
            record.foreign_keys.iter().filter(|key| key.child == *name && key.parent != *name)
        {
            if key.parent_column_for(column).is_none() {
                continue;
            }
            let [child, parent, column] = [name, &key.parent, column].map(|name| quote_name(name));
            let equal = key.columns.iter().zip(&key.parent_columns).map(|(column, referenced)| {
                format!("p.{} = c.{}", quote_name(referenced), quote_name(column))
            });
            let filled =
                key.columns.iter().map(|name| format!("c.{} IS NOT NULL AND ", quote_name(name)));
            let select = format!(
                "SELECT c.{column} FROM {child} c WHERE {}NOT EXISTS \
                 (SELECT 1 FROM {parent} p WHERE {}) LIMIT 1",
                String::from_iter(filled),
                Vec::from_iter(equal).join(" AND ")
            );
            for shard in from.shards() {
                let mut link = Link::open(cluster, shard, Role::Reader).await?;
                if let Some(row) = link.query(select.clone()).await?.first() {
                    return Err(JobError::permanent(format!(
                        "{child} cannot follow {parent}, which has no row for {column} = {}; delete the rows \
                         that have no parent",
                        row.text(0)
                    )));
                }
            }
        }
    }
    Ok(())
}

/// Whether a node of release 9d10359 could not continue the table's move.
fn has_new_key_type(schema: &Schema) -> bool {
    let kind = |name: &String| schema.column(name).map_or("", |column| column.data_type.as_str());
    let primary = schema.unique_keys.iter().filter(|key| key.name == "PRIMARY");
    let primary = Vec::from_iter(primary.flat_map(|key| &key.columns).map(kind));
    let cascading = schema.foreign_keys.iter().filter(|key| key.changes_child());
    let mut all = cascading.flat_map(|key| &key.columns).map(kind).chain(primary.iter().copied());
    primary.first() == Some(&"enum")
        || all.any(|kind| matches!(kind, "float" | "double" | "time" | "bit" | "set" | "inet4"))
}

/// Checks one shard again.
pub async fn check(link: &mut Link, record: &Reshard) -> Result<()> {
    if link.shard == ShardId::PRIMARY {
        require(relations::are_unchanged(record, link).await?, KEYS_CHANGED)?;
    }
    let mut obstacles = Vec::new();
    check_shard(link, record, &mut obstacles).await?;
    require(obstacles.is_empty(), obstacles.join(". Also, "))
}

/// Returns an estimate of the rows that will be read from the shard.
async fn check_shard(
    link: &mut Link,
    record: &Reshard,
    obstacles: &mut Vec<String>,
) -> Result<u64> {
    let mut row_count = 0;
    for table in &record.moves {
        let head = format!("cannot move `{}`: ", table.name);
        if table.shards().contains(&link.shard)
            && !obstacles.iter().any(|old| old.starts_with(&head))
        {
            match check_table(link, table).await {
                Ok(estimate) => row_count += estimate,
                Err(JobError::Permanent(error)) => obstacles.push(head + &error.message),
                Err(error) => return Err(error),
            }
        }
    }
    Ok(row_count)
}

pub const KEYS_CHANGED: &str = "the foreign keys have changed since the job began";

async fn check_table(link: &mut Link, table: &Move) -> Result<u64> {
    let shard = link.name.clone();
    let expected = table.schema.as_ref().filter(|_| table.old_holders().contains(&link.shard));
    let found = read_schema(link, &table.name).await?;
    let Some(schema) = expected else {
        require(found.is_none(), format!("{shard} already has another table of this name"))?;
        return triggers::check(link, table).await.map(|()| 0);
    };
    require(found.as_ref() == expected, format!("its definition on {shard} is different"))?;

    let database = link.database.clone();
    let estimate = check_definition(link, &database, table, schema).await?;
    triggers::check(link, table).await?;
    if !table.from.shards().contains(&link.shard) {
        let any_row = format!("SELECT 1 FROM {} LIMIT 1", quote_name(&table.name));
        let is_empty = link.number(any_row).await? == 0;
        require(is_empty, format!("{shard} has rows that were not written through Synod"))?;
    }
    if !table.sources().contains(&link.shard) {
        return Ok(0);
    }
    check_binlog(link).await?;
    Ok(estimate)
}

/// Checks the table of this name in `database`, and returns an estimate of its rows.
async fn check_definition(
    link: &mut Link,
    database: &str,
    table: &Move,
    schema: &Schema,
) -> Result<u64> {
    let this = is_table(database, &table.name);
    let options = format!(
        "SELECT TABLE_ROWS FROM information_schema.TABLES \
         WHERE {this} AND TABLE_TYPE = 'BASE TABLE' AND ENGINE = 'InnoDB'"
    );
    let Some(estimate) = link.query(options).await?.pop() else {
        return Err(JobError::permanent("it must be an InnoDB table without system versioning"));
    };
    Layout::new(table, schema)?;
    let directions = format!(
        "SELECT COUNT(DISTINCT COLLATION) FROM information_schema.STATISTICS \
         WHERE {this} AND INDEX_NAME = 'PRIMARY'"
    );
    require(link.number(directions).await? <= 1, "its primary key mixes ASC and DESC")?;
    for column in &schema.columns {
        check_printable(link, &qualified(database, &table.name), column).await?;
    }
    Ok(estimate.number(0).unwrap_or(0))
}

/// Shadow tables are made from `SHOW CREATE TABLE`, which prints `?` for characters above U+FFFF.
async fn check_printable(link: &mut Link, quoted_table: &str, column: &ColumnSchema) -> Result<()> {
    let is_suspect = column.column_type.contains('?')
        || link.is_mariadb() && column.default.as_ref().is_some_and(|text| text.contains('?'));
    if !is_suspect || column.collation.is_none() {
        return Ok(());
    }
    let name = quote_name(&column.name);
    let create =
        format!("CREATE TEMPORARY TABLE _synod_probe SELECT {name} FROM {quoted_table} LIMIT 0");
    link.execute(create).await?;
    // The default, all members of a SET, and each label of an ENUM.
    let labels = (1..=column.column_type.split(',').count()).map(|label| format!(", ({label})"));
    let values = format!("(DEFAULT), (~0){}", String::from_iter(labels));
    link.execute(format!("INSERT IGNORE INTO _synod_probe VALUES {values}")).await?;
    let rows =
        link.query(format!("SELECT CONVERT({name} USING utf8mb4) FROM _synod_probe")).await?;
    let is_printable = rows.iter().all(|row| row.text(0).chars().all(|sign| sign <= '\u{ffff}'));
    link.execute("DROP TEMPORARY TABLE _synod_probe").await?;
    require(is_printable, format!("a label or the default of {name} has a character above U+FFFF"))
}

async fn check_binlog(link: &mut Link) -> Result<()> {
    let shard = link.name.clone();
    let names = BINLOG_SETTINGS.map(|(name, _)| quote_text(name)).join(", ");
    let show = format!("SHOW GLOBAL VARIABLES WHERE Variable_name IN ({names})");
    let rows = link.query(show).await?;
    // All are named at once, because a change may need a restart of the server.
    let wrong = Vec::from_iter(BINLOG_SETTINGS.into_iter().filter_map(|(name, needed)| {
        let value = rows.iter().find(|row| row.text(0) == name)?.text(1);
        (value != needed).then(|| format!("{name}={needed}, not {value}"))
    }));
    require(wrong.is_empty(), format!("{shard} needs {}", wrong.join(", and ")))?;
    let status = binlog_status(link).await?;
    let is_ignored = status.text(3).split(',').any(|name| name == link.database);
    let reason = format!("{shard} filters its binlog with binlog_do_db or binlog_ignore_db");
    require(status.text(2).is_empty() && !is_ignored, reason)
}

pub fn require(condition: bool, reason: impl std::fmt::Display) -> Result<()> {
    if condition { Ok(()) } else { Err(JobError::permanent(reason)) }
}

/// Each applies to the servers that have the variable.
const BINLOG_SETTINGS: [(&str, &str); 7] = [
    ("log_bin", "ON"),
    ("binlog_format", "ROW"),
    ("binlog_row_image", "FULL"),
    ("binlog_order_commits", "ON"),
    ("binlog_row_value_options", ""),
    ("binlog_transaction_compression", "OFF"),
    ("log_bin_compress", "OFF"),
];
