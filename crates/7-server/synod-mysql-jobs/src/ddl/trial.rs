//! Tries a statement on an empty copy, to see whether the table can keep its distribution.
//!
//! If a row can fail the statement, it is also tried on a full copy of each later shard's rows. A shard that
//! rejected it only in its turn would leave the earlier ones changed.

use std::collections::BTreeSet;
use std::sync::Arc;

use synod_mysql_shards::{Cluster, Variables};
use synod_mysql_wire::{SqlError, code};
use synod_sql::{
    Catalog, Ddl, Distribution, ForeignKey, Moves, Safeguards, Schema, ShardId, quote_name,
    quote_text,
};

use super::difference::Difference;
use super::moves::KEY_COLUMN;
use super::placement::{Placement, with_old_names};
use super::{SchemaChange, direct, row_checks};
use crate::definition::{Definition, read_schema, read_schema_in};
use crate::error::{JobError, Result};
use crate::jobs::require_upgrade;
use crate::limits::DDL_QUEUE_TIMEOUT;
use crate::link::{Area, Link, Links, OWN_STATEMENT, Role, qualified};
use crate::programs::check_programs;
use crate::reshard::{Reshard, enter};
use crate::runner::Runner;

/// Notes in `change` what the statement needs, or refuses it. `None` unless it alters a table.
pub async fn check(
    runner: &Runner,
    change: &mut SchemaChange,
    links: &mut Links,
    client: &mut Link,
) -> Result<Option<Difference>> {
    let (catalog, shards, ddl) = (runner.catalog(), change.shard_ids(), &change.ddl);
    let (Some(sql), Some(next), [name]) = (&ddl.trial, change.next(), &ddl.tables[..]) else {
        return Ok(None);
    };
    let trial = Trial::new(links.get(shards[next]), ddl, sql).await?;
    let defaults = links.each(&shards, |link| link.query("SELECT @@collation_database")).await?;
    let collations: BTreeSet<String> = defaults.iter().flatten().map(|row| row.text(0)).collect();
    let mut results = Vec::new();
    for collation in &collations {
        let primary = links.get(ShardId::PRIMARY);
        let result = trial.run(primary, client, collation, false).await;
        primary.drop_area(Area::New).await?;
        results.extend(result?);
    }
    results.dedup_by(|a, b| a.0 == b.0);
    if results.len() > 1 {
        return Err(JobError::permanent(format_args!(
            "the shards' databases have different default collations ({}): name one with COLLATE, or \
             make them equal with ALTER DATABASE",
            Vec::from_iter(collations).join(", ")
        )));
    }
    let (Some((schema, definition)), Some(table)) = (results.pop(), catalog.tables.get(name))
    else {
        return Ok(None);
    };
    let (safeguards, mut distribution) = (
        direct::safeguards(links.get(shards[next]), ddl, table, &schema).await?,
        table.distribution.clone(),
    );
    if let (Distribution::Sharded { column, .. }, Some(name)) =
        (&mut distribution, &safeguards.shard_key)
    {
        column.clone_from(name);
    }
    check_programs(&catalog, name, &distribution, Some(&schema))?;
    for key in &schema.foreign_keys {
        let parent =
            if key.parent == key.child { &distribution } else { catalog.distribution(&key.parent) };
        if let Some(obstacle) = key.obstacle(&distribution, parent) {
            return Err(SqlError::refused(obstacle).into());
        }
    }
    change.definition =
        ddl.derived_head.as_ref().map(|head| [&head[..], b" ", &definition.body].concat());
    let only_pauses =
        safeguards == Safeguards { needs_pause: safeguards.needs_pause, ..Safeguards::default() };
    if !only_pauses || !schema.foreign_keys.is_empty() || change.definition.is_some() {
        require_upgrade(&runner.cluster, "this change")?;
    }
    let known = table.schema.as_ref().filter(|_| !ddl.is_create);
    for key in &schema.foreign_keys {
        if let Some(key) = known.and_then(|old| key_to_check(ddl, old, key))
            && client.number("SELECT @checks").await? == 1
        {
            links
                .each(&shards[next + 1..], |link| row_checks::check_orphans(link, None, &key))
                .await?;
        }
    }
    change.safeguards = safeguards;
    if direct::is_recording(ddl) {
        return Ok(None);
    }
    // `CREATE TABLE IF NOT EXISTS` checks nothing of a table that it leaves as it is.
    let is_skipped = ddl.is_create && trial.old.as_ref() == Some(&schema);
    change.checked = if is_skipped { table.schema.clone() } else { Some(schema.clone()) };
    Ok(trial.difference((schema, definition)))
}

/// Fails as the statement would on the shard of the two connections. Changes nothing.
pub async fn try_rows(ddl: &Ddl, link: &mut Link, client: &mut Link) -> Result<()> {
    let (Some(sql), [name]) = (&ddl.trial, &ddl.tables[..]) else { return Ok(()) };
    if link.number(format!("SELECT 1 FROM {} LIMIT 1", quote_name(name))).await? == 1 {
        let trial = Trial::new(link, ddl, sql).await?;
        let collation = link.connection.query_row("SELECT @@collation_database").await?.text(0);
        let result = trial.run(link, client, &collation, true).await?;
        if let Some(difference) = result.and_then(|result| trial.difference(result))
            && client.number("SELECT @checks").await? == 1
        {
            for key in difference.new_foreign_keys(ddl) {
                row_checks::check_orphans(link, Some(Area::New), key).await?;
            }
        }
    }
    Ok(link.drop_area(Area::New).await?)
}

/// A foreign key with the names from before the statement. `None` if the table has it already, or if one of
/// its columns is new and only takes the name of an old one.
fn key_to_check(ddl: &Ddl, old: &Schema, key: &ForeignKey) -> Option<ForeignKey> {
    let is_replaced = |column: &String| {
        ddl.columns.iter().any(|(name, _)| name.eq_ignore_ascii_case(column))
            && ddl.columns.iter().all(|(_, new)| new.as_ref() != Some(column))
    };
    let found = with_old_names(ddl, key.clone());
    let exists = old.foreign_keys.iter().any(|known| {
        // A generated name changes with the table's.
        let name = if ddl.renames.is_empty() { &found.name } else { &known.name };
        *known == ForeignKey { name: name.clone(), ..found.clone() }
    });
    (!exists && !key.columns.iter().any(is_replaced)).then_some(found)
}

/// The table before and after the statement, from a trial outside of a job. All such trials on a server take
/// turns in one database, so each removes what a dead node has left. Fails if `way_back` would be refused.
pub async fn preview(
    cluster: &Cluster,
    ddl: &Ddl,
    variables: &Arc<Variables>,
    way_back: Option<WayBack<'_>>,
) -> Result<[Option<Schema>; 2]> {
    let (Some(sql), [name]) = (&ddl.trial, &ddl.tables[..]) else { return Ok([None, None]) };
    let mut client = Link::open(cluster, ShardId::PRIMARY, Role::Client).await?;
    client.connection.set_variables(variables).await?;
    let mut link = Link::open(cluster, ShardId::PRIMARY, Role::Writer).await?;
    // A frozen node loses the lock with its connection.
    let seconds = DDL_QUEUE_TIMEOUT.as_secs();
    link.execute(format!("SET wait_timeout = {}", seconds / 3)).await?;
    if link.number(format!("SELECT GET_LOCK('synod-preview', {seconds})")).await? != 1 {
        let message = "other schema changes are being tried; try again";
        return Err(SqlError::new(code::LOCK_WAIT_TIMEOUT, message).into());
    }
    let trial = Trial::new(&mut link, ddl, sql).await?;
    let collation = link.connection.query_row("SELECT @@collation_database").await?.text(0);
    let result = trial.run(&mut link, &mut client, &collation, false).await;
    let checked = match (&result, way_back) {
        (Ok(Some((new, _))), Some(way_back)) => {
            Box::pin(way_back.check(cluster, &mut link, name, new)).await
        }
        _ => Ok(()),
    };
    link.drop_area(Area::New).await?;
    checked?;
    Ok([trial.old, result?.map(|(schema, _)| schema)])
}

/// The moves that follow a statement, with the rules and the foreign keys that they will meet.
pub struct WayBack<'a> {
    moves: &'a Moves,
    catalog: Catalog,
    keys: Vec<ForeignKey>,
}

impl<'a> WayBack<'a> {
    pub fn new(placement: &'a Placement, mut catalog: Catalog, keys: Vec<ForeignKey>) -> Self {
        let mut moved = Vec::from_iter(placement.before.clone());
        catalog.add_followers(&mut moved);
        for (name, rule) in moved {
            enter(&mut catalog, &name).distribution = rule;
        }
        WayBack { moves: &placement.after, catalog, keys }
    }

    /// Runs the checks of a resharding on the trial's table, which has the definition `new`.
    async fn check(
        self,
        cluster: &Cluster,
        link: &mut Link,
        name: &str,
        new: &Schema,
    ) -> Result<()> {
        if !new.unique_keys.iter().any(|key| key.name == "PRIMARY") {
            // The move would add this key too.
            let table = link.table_in(Some(Area::New), name);
            let column = "BIGINT AUTO_INCREMENT PRIMARY KEY INVISIBLE";
            link.execute(format!("ALTER TABLE {table} ADD {KEY_COLUMN} {column}")).await?;
        }
        Reshard::check_ahead(cluster, self.moves, &self.catalog, self.keys, name, link).await
    }
}

struct Trial<'a> {
    ddl: &'a Ddl,
    sql: &'a [u8],
    old: Option<Schema>,
    copy: Option<Definition>,
    new_name: &'a str,
}

impl<'a> Trial<'a> {
    async fn new(link: &mut Link, ddl: &'a Ddl, sql: &'a [u8]) -> Result<Trial<'a>> {
        let name = &ddl.tables[0];
        let (old, copy) = (read_schema(link, name).await?, Definition::read(link, name).await?);
        let new_name = ddl.renames.first().map_or(name, |(_, new)| new);
        Ok(Trial { ddl, sql, old, copy, new_name })
    }

    fn difference(self, (new, new_definition): (Schema, Definition)) -> Option<Difference> {
        let found = Difference { old: self.old?, old_definition: self.copy?, new, new_definition };
        (!self.ddl.is_create).then_some(found)
    }

    async fn copy_rows(&self, link: &mut Link) -> Result<(), SqlError> {
        let Some(old) = &self.old else { return Ok(()) };
        let stored = Vec::from_iter(old.columns.iter().filter(|column| !column.is_generated()));
        let list = Vec::from_iter(stored.iter().map(|column| quote_name(&column.name))).join(", ");
        let [from, to] = [None, Some(Area::New)].map(|it| link.table_in(it, &self.ddl.tables[0]));
        // At this level the copy locks no row, but it cannot be logged as a statement.
        if link.number("SELECT @@log_bin AND @@binlog_format = 'STATEMENT'").await? == 0 {
            link.execute("SET TRANSACTION ISOLATION LEVEL READ COMMITTED").await?;
        }
        link.execute(format!("INSERT INTO {to} ({list}) SELECT {list} FROM {from}")).await
    }

    /// `None` if there is no table afterwards.
    async fn run(
        &self,
        link: &mut Link,
        client: &mut Link,
        collation: &str,
        has_rows: bool,
    ) -> Result<Option<(Schema, Definition)>> {
        let area = link.area(Area::New);
        link.drop_area(Area::New).await?;
        link.execute(format!("CREATE DATABASE {area} COLLATE {}", quote_text(collation))).await?;
        if let Some(copy) = &self.copy {
            link.execute(copy.create_in(&area)).await?;
        }
        if has_rows {
            self.copy_rows(link).await?;
        }
        let sql = match &self.ddl.derived_head {
            Some(head) => [head, qualified(&area, self.new_name).as_bytes(), self.sql].concat(),
            None => client.execute(format!("USE {area}")).await.map(|()| self.sql.to_vec())?,
        };
        // A job that is moving the table must not take this for a change of it.
        let sql = [OWN_STATEMENT.as_bytes(), &sql[..]].concat();
        // The parents are not copied. The first shard checks the keys against them.
        client.execute("SET @checks = @@foreign_key_checks, foreign_key_checks = 0").await?;
        let result = client.connection.execute(sql).await;
        client.execute("SET foreign_key_checks = @checks").await?;
        client.execute(format!("USE {}", quote_name(&client.database))).await?;
        if let Err(error) = result {
            let message = error.message.replace(&area, &link.database);
            return Err(SqlError { message, ..error }.into());
        }
        let other_engines = format!(
            "SELECT 1 FROM information_schema.TABLES WHERE TABLE_SCHEMA = '{area}' AND ENGINE <> 'InnoDB'"
        );
        if link.number(other_engines).await? == 1 {
            let reason = "distributed tables need transactions; use ENGINE=InnoDB";
            return Err(SqlError::refused(reason).into());
        }
        let schema = read_schema_in(area.clone(), link, self.new_name).await?;
        Ok(schema.zip(Definition::read_in(area, link, self.new_name).await?))
    }
}
