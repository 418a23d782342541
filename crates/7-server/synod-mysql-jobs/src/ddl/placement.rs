//! Finds the moves without which DDL would be refused. Changes nothing.
//!
//! No job holds the tables meanwhile, so the result may be outdated. That is safe, because the moves and the
//! statement are checked again when they run.

use std::sync::Arc;

use synod_mysql_shards::{Cluster, Variables};
use synod_mysql_wire::{SqlError, code};
use synod_sql::{
    Catalog, Ddl, Distribution, ForeignKey, Migration, Moves, Parent, RowCheck, Safeguards, Schema,
    ShardId, Table, quote_name,
};

use super::moves::KEY_COLUMN;
use super::trial::{self, WayBack};
use crate::definition::read_schema;
use crate::error::{JobError, Result};
use crate::foreign_keys::read_all_keys;
use crate::limits::MAX_REJOINED_ROWS;
use crate::link::{Link, Role};
use crate::programs::check_programs;

/// The moves around one statement.
#[derive(Debug, Default)]
pub struct Placement {
    pub before: Moves,
    /// Follow a statement that has succeeded, and may fail.
    pub after: Moves,
    /// Replaces `before` and `after` if the tables cannot move.
    pub fallback: Option<Moves>,
    /// The moves are possible only between the stages of the statement.
    pub needs_stages: bool,
}

/// Fails if a large table would no longer be split.
pub async fn find_placement(
    cluster: &Cluster,
    migration: &Migration,
    variables: &Arc<Variables>,
) -> Result<Placement, SqlError> {
    let catalog = cluster.store.catalog();
    let primary = Link::open(cluster, ShardId::PRIMARY, Role::Reader).await?;
    let mut search = Search { cluster, catalog: &catalog, primary };
    let mut found = Box::pin(search.for_renames(&migration.renames)).await?;
    let is_staged = !migration.stages.is_empty();
    found.needs_stages = is_staged && !found.before.is_empty();
    if let Some(ddl) = migration.ddl.as_ref().filter(|_| found.before.is_empty()) {
        found = Box::pin(search.for_definition(ddl, is_staged, variables)).await?;
    }
    if found.needs_stages {
        search.check_names(&migration.renames).await?;
    }
    found.before.extend(migration.view.clone().map(|name| (name, Distribution::Unsharded)));
    // A move to where the table is removes the key that an interrupted one has left.
    let renamed = migration.renames.iter().map(|(old, _)| old);
    for name in renamed.chain(migration.ddl.iter().flat_map(|ddl| &ddl.tables)) {
        if let Some(Table { distribution, schema: Some(schema), .. }) = catalog.tables.get(name)
            && schema.column(KEY_COLUMN).is_some()
        {
            found.before.entry(name.clone()).or_insert_with(|| distribution.clone());
        }
    }
    Ok(found)
}

struct Search<'a> {
    cluster: &'a Cluster,
    catalog: &'a Catalog,
    primary: Link,
}

impl Search<'_> {
    /// Fails if a table is missing or a name is taken, which a later step would notice too late.
    async fn check_names(&mut self, renames: &[(String, String)]) -> Result<(), SqlError> {
        for (old, new) in renames {
            self.primary.execute(format!("SHOW CREATE TABLE {}", quote_name(old))).await?;
            let is_vacated = renames.iter().any(|(name, _)| name == new);
            if !is_vacated && read_schema(&mut self.primary, new).await?.is_some() {
                let message = format!("Table '{new}' already exists");
                return Err(SqlError { code: TABLE_EXISTS, state: *b"42S01", message });
            }
        }
        Ok(())
    }

    /// A table gets the rule of its new name, unless its own rule is more recent.
    async fn for_renames(&mut self, renames: &[(String, String)]) -> Result<Placement> {
        if renames.is_empty() {
            return Ok(Placement::default());
        }
        let (catalog, mut wanted, mut after) = (self.catalog, Moves::new(), Moves::new());
        let (mut keys, mut vacant) = (read_all_keys(&mut self.primary).await?, Vec::new());
        for (old, new) in renames {
            let Some(named) = catalog.tables.get(new).filter(|it| it.is_distributed()) else {
                continue;
            };
            let own = catalog.tables.get(old).filter(|it| it.is_distributed());
            let Some(schema) = read_schema(&mut self.primary, old).await? else {
                if own.is_none() && named.schema.is_none() {
                    let message = format!("Table '{}.{old}' doesn't exist", catalog.database());
                    return Err(SqlError::new(code::NO_SUCH_TABLE, message).into());
                }
                continue;
            };
            if named.schema.is_none() {
                // The children of a dropped table attach to the next one of its name.
                for key in keys.iter_mut().filter(|key| key.parent == *new) {
                    key.parent.clone_from(old);
                }
                vacant.extend(own.is_none().then_some((old, new)));
            } else if !renames.iter().any(|(name, _)| name == new) {
                return Ok(Placement::default());
            }
            if own.is_none_or(|own| own.moved_at < named.moved_at)
                && named.distribution.check(&schema).is_ok()
            {
                let rule = self.without_parent(&keys, old, &named.distribution, &schema);
                wanted.insert(old.clone(), rule.unwrap_or_else(|| named.distribution.clone()));
                if own.is_none() && !renames.iter().any(|(_, name)| name == old) {
                    after.insert(old.clone(), Distribution::Unsharded);
                }
            }
        }
        let with_cleared_rules = |mut moves: Moves| {
            for (old, new) in &vacant {
                if !moves.contains_key(*old) {
                    moves.insert((*new).clone(), Distribution::Unsharded);
                }
            }
            moves
        };
        let least = with_cleared_rules(self.complete(&keys, Moves::new(), None).await?);
        let before = with_cleared_rules(self.complete(&keys, wanted.clone(), None).await?);
        let is_worse = |(name, to): (&String, &Distribution)| {
            !to.is_split() && wanted.get(name).unwrap_or(catalog.distribution(name)).is_split()
        };
        let exists = |name: &String| !vacant.iter().any(|(_, new)| *new == name);
        if before.iter().any(|pair| exists(pair.0) && is_worse(pair)) {
            self.check_sizes(&least).await?;
            self.check_stays_split(&keys, &least, &Moves::new())?;
            return Ok(Placement { before: least, ..Placement::default() });
        }
        let is_possible = self.check_sizes(&least).await.and(self.check_stays_split(
            &keys,
            &least,
            &Moves::new(),
        ));
        let fallback = is_possible.is_ok().then_some(least);
        Ok(Placement { before, after, fallback, needs_stages: false })
    }

    async fn for_definition(
        &mut self,
        ddl: &Ddl,
        is_staged: bool,
        variables: &Arc<Variables>,
    ) -> Result<Placement> {
        let (catalog, name, mut found) = (self.catalog, &ddl.tables[0], Placement::default());
        let entry = catalog.tables.get(name).filter(|table| table.is_distributed());
        let (old, new) = match Box::pin(trial::preview(self.cluster, ddl, variables, None)).await {
            Ok([old, Some(new)]) => (old, new),
            Err(error) if entry.is_none() => return Err(error),
            Err(JobError::Permanent(error))
                if error.code == code::NOT_SUPPORTED && entry.is_some_and(|it| it.was_dropped) =>
            {
                found.before.insert(name.clone(), Distribution::Unsharded);
                return Ok(found);
            }
            // The job reports the error, or finishes a change that the primary shard already has.
            _ => return Ok(found),
        };
        for (_, parent) in
            catalog.followers(name).filter(|(it, _)| catalog.tables[*it].schema.is_some())
        {
            let renamed =
                ddl.columns.iter().find(|(old, _)| old.eq_ignore_ascii_case(&parent.column));
            let column =
                renamed.and_then(|(_, new)| new.as_ref()).unwrap_or(&parent.column).clone();
            Parent { column, ..parent.clone() }.check_unique_in(&new)?;
        }
        let (mut wanted, mut later) = (Moves::new(), None);
        if let Some(entry) = entry {
            let table = Table { schema: old.clone(), ..entry.clone() };
            if !self.can_stay(ddl, &table, &new).await? {
                if old.is_none() && !table.was_dropped {
                    // A rule that has never had a table may have a typing error.
                    return Ok(found);
                }
                later = adjusted(ddl, &table.distribution, &new).filter(|_| !ddl.is_create);
                let other = by_primary_key(ddl, &table, &new).filter(|_| later.is_none());
                wanted.insert(name.clone(), other.unwrap_or(Distribution::Unsharded));
            }
        }
        let has_same_keys = old.as_ref().is_some_and(|old| old.foreign_keys == new.foreign_keys);
        if wanted.is_empty() && has_same_keys {
            return Ok(found);
        }
        let mut keys = read_all_keys(&mut self.primary).await?;
        keys.retain(|key| key.child != *name);
        keys.extend(new.foreign_keys.iter().map(|key| with_old_names(ddl, key.clone())));
        // The rule of a dropped table yields to the keys of the new one.
        let follows = |key: &ForeignKey| {
            let parent = catalog.distribution(&key.parent);
            !parent.is_split() || key.obstacle(catalog.distribution(name), parent).is_none()
        };
        let is_outdated = entry.is_some_and(|table| table.was_dropped)
            && !(wanted.is_empty() && new.foreign_keys.iter().all(follows));
        let schema = old.as_ref().filter(|_| !is_staged).unwrap_or(&new);
        if is_outdated {
            let mut without = catalog.clone();
            without.tables.remove(name);
            let primary = Link::open(self.cluster, ShardId::PRIMARY, Role::Reader).await?;
            let mut search = Search { cluster: self.cluster, catalog: &without, primary };
            found.before = search.complete(&keys, Moves::new(), Some((name, schema))).await?;
            found.before.entry(name.clone()).or_insert(Distribution::Unsharded);
        } else {
            found.before = self.complete(&keys, wanted, Some((name, schema))).await?;
        }
        self.check_sizes(&found.before).await?;
        if variables.get("foreign_key_checks").is_some_and(|value| value == "0")
            && old.is_some()
            && found.before.get(name).is_some_and(|to| to.parent().is_some())
            && self.count(name, "TRUE", 1).await? > 0
        {
            let reason = format!(
                "each row of `{name}` needs a parent to follow; turn on `foreign_key_checks`"
            );
            return Err(SqlError::refused(reason).into());
        }
        if let Some(old) = old.as_ref().filter(|_| is_staged) {
            let target =
                |name: &str| found.before.get(name).unwrap_or(catalog.distribution(name)).clone();
            let own = target(name);
            let is_broken = |key: &ForeignKey| key.obstacle(&own, &target(&key.parent)).is_some();
            found.needs_stages = own.check(old).is_err() || old.foreign_keys.iter().any(is_broken);
        }
        if let Some(rule) = later {
            let mut changed = vec![(name.clone(), rule)];
            catalog.add_followers(&mut changed);
            found.after = catalog.moves_back(&found.before);
            found.after.extend(changed);
        }
        if !found.before.contains_key(name)
            && let Some(rule) = self.without_parent(&keys, name, catalog.distribution(name), &new)
        {
            let mut wanted = found.before.clone();
            wanted.insert(name.clone(), rule);
            found.after = self.complete(&keys, wanted, None).await?;
            found.after.retain(|name, to| found.before.get(name) != Some(to));
        }
        // No move checks the parent's key for a table that does not exist yet.
        let rule = found.after.get(name).or(found.before.get(name));
        if old.is_none()
            && let Some(parent) = rule.unwrap_or(catalog.distribution(name)).parent()
            && let Some(Table { schema: Some(schema), .. }) = catalog.tables.get(&parent.table)
            && let Some(obstacle) = parent.obstacle(name, schema)
        {
            return Err(SqlError::refused(obstacle).into());
        }
        self.check_stays_split(&keys, &found.before, &found.after)?;
        // Even temporary copies are refused, unless the way back passes the checks that it will meet.
        if let Err(refusal) = self.check_stays_split(&keys, &found.before, &Moves::new()) {
            // The keys and the other tables' rules have the old names, so they would prove nothing.
            if changes_names(ddl) {
                return Err(refusal);
            }
            let way_back = Some(WayBack::new(&found, catalog.clone(), keys));
            match Box::pin(trial::preview(self.cluster, ddl, variables, way_back)).await {
                Err(JobError::Permanent(obstacle)) => {
                    return Err(JobError::permanent(format_args!(
                        "{refusal}. Temporary copies could not be split again after it: {}",
                        obstacle.message
                    )));
                }
                result => drop(result?),
            }
        }
        Ok(found)
    }

    /// What replaces the rule of a follower that has no foreign key, so that its rows need not have parents.
    fn without_parent(
        &self,
        keys: &[ForeignKey],
        table: &str,
        rule: &Distribution,
        schema: &Schema,
    ) -> Option<Distribution> {
        let column = rule.parent().and(rule.key())?;
        let is_kept = |key: &ForeignKey| {
            let of_parent = self.catalog.distribution(&key.parent);
            key.child == table
                && key.child != key.parent
                && of_parent.is_split()
                && key.obstacle(rule, of_parent).is_none()
        };
        rule.by_hash_of(column, schema).filter(|_| !keys.iter().any(is_kept))
    }

    /// Fails if a split table would end up on every shard, which only an operator may decide.
    fn check_stays_split(&self, keys: &[ForeignKey], before: &Moves, after: &Moves) -> Result<()> {
        let is_lost = |name: &&String| {
            let table = self.catalog.tables.get(*name).filter(|table| table.schema.is_some());
            table.is_some_and(|table| table.distribution.is_split())
                && matches!(after.get(*name).or(before.get(*name)), Some(Distribution::Copied(_)))
        };
        let moved = before.keys().chain(after.keys());
        let lost = Vec::from_iter(moved.filter(is_lost).map(String::as_str));
        let Some(key) = keys.iter().rfind(|key| lost.contains(&&*key.parent)) else {
            return Ok(());
        };
        let later = after.iter().filter(|(name, _)| !before.contains_key(*name) && is_lost(name));
        let copied =
            before.iter().chain(later).filter(|(_, to)| matches!(to, Distribution::Copied(_)));
        let reason = format!(
            "no server could enforce all foreign keys to `{}` while it is split; do without one, or give up the split \
             with `synod sql copy {}` and repeat the statement",
            key.parent,
            Vec::from_iter(copied.map(|(name, _)| name.as_str())).join(" ")
        );
        Err(SqlError::refused(reason).into())
    }

    /// Whether the table can get the definition where it is, apart from foreign keys.
    async fn can_stay(&mut self, ddl: &Ddl, table: &Table, new: &Schema) -> Result<bool> {
        let (Ok(safeguards), name) = (Safeguards::new(ddl, table, new), &ddl.tables[0]) else {
            return Ok(false);
        };
        for check in &safeguards.checks {
            if let RowCheck::Absent { condition, column, .. } = check
                && self.count(name, &condition.replace('$', &quote_name(&column[0])), 1).await? > 0
            {
                return Ok(false);
            }
        }
        Ok(!ddl.is_create
            || check_programs(self.catalog, name, &table.distribution, Some(new)).is_ok())
    }

    /// Adds the moves that the keys require. `known` is a table whose definition the server lacks.
    async fn complete(
        &mut self,
        keys: &[ForeignKey],
        wanted: Moves,
        known: Option<(&String, &Schema)>,
    ) -> Result<Moves> {
        let mut whole = Vec::new();
        loop {
            let (moves, count) =
                (self.catalog.moves_for(keys, wanted.clone(), &whole), whole.len());
            for (name, to) in &moves {
                let schema = match known {
                    _ if wanted.contains_key(name) || !to.is_split() => None,
                    Some((table, schema)) if table == name => Some(schema.clone()),
                    _ => read_schema(&mut self.primary, name).await?,
                };
                if schema.is_some_and(|schema| to.check(&schema).is_err()) {
                    whole.push(name.clone());
                }
            }
            if whole.len() == count {
                return Ok(moves);
            }
        }
    }

    async fn check_sizes(&mut self, moves: &Moves) -> Result<()> {
        for (name, to) in moves {
            let Some(table) = self.catalog.tables.get(name) else { continue };
            if table.schema.is_some()
                && table.distribution.is_split()
                && !to.is_split()
                && self.count(name, "TRUE", MAX_REJOINED_ROWS + 1).await? > MAX_REJOINED_ROWS
            {
                let verb = if *to == Distribution::Unsharded { "unshard" } else { "copy" };
                let reason = format!(
                    "it needs all of `{name}` on one server, which is more than {MAX_REJOINED_ROWS} rows; \
                     if there is space, run `synod sql {verb} {name}` and repeat the statement"
                );
                return Err(SqlError::refused(reason).into());
            }
        }
        Ok(())
    }

    /// Counts up to `limit` rows on each shard.
    async fn count(&mut self, table: &str, condition: &str, limit: u64) -> Result<u64> {
        let rows = format!("SELECT 1 FROM {} WHERE {condition} LIMIT {limit}", quote_name(table));
        let mut count = 0;
        for shard in self.catalog.distribution(table).shards() {
            let mut link = Link::open(self.cluster, shard, Role::Reader).await?;
            count += link.number(format!("SELECT COUNT(*) FROM ({rows}) AS matching")).await?;
        }
        Ok(count)
    }
}

/// Whether the change renames the table or a column.
fn changes_names(ddl: &Ddl) -> bool {
    !ddl.renames.is_empty()
        || ddl.columns.iter().any(|(old, new)| new.as_ref().is_some_and(|new| new != old))
}

/// The rule for the changed table, by the same shard key.
fn adjusted(ddl: &Ddl, rule: &Distribution, new: &Schema) -> Option<Distribution> {
    let Distribution::Sharded { column, map } = rule else { return Some(rule.clone()) };
    let renamed = ddl.columns.iter().find(|(name, _)| name.eq_ignore_ascii_case(column));
    let column = renamed.and_then(|(_, name)| name.as_ref()).unwrap_or(column);
    let same = Distribution::Sharded { column: column.clone(), map: map.clone() };
    same.check(new).is_ok().then_some(same).or_else(|| rule.by_hash_of(column, new))
}

/// A rule by a column of the primary key that the statement leaves as it is.
fn by_primary_key(ddl: &Ddl, table: &Table, new: &Schema) -> Option<Distribution> {
    let old = table.schema.as_ref().filter(|_| !ddl.is_create)?;
    let key = new.unique_keys.iter().find(|key| key.name == "PRIMARY")?;
    let mut kept = key.columns.iter().filter(|name| old.column(name) == new.column(name));
    kept.find_map(|name| {
        table.distribution.by_hash_of(name, new).filter(|it| it.check(old).is_ok())
    })
}

/// The rules and the other tables' keys have the names from before the statement.
pub fn with_old_names(ddl: &Ddl, mut key: ForeignKey) -> ForeignKey {
    let restore = |column: &mut String| {
        let renamed = ddl.columns.iter().find(|(_, new)| new.as_ref() == Some(&*column));
        if let Some((old, _)) = renamed {
            column.clone_from(old);
        }
    };
    key.columns.iter_mut().for_each(restore);
    if key.parent == key.child {
        key.parent.clone_from(&ddl.tables[0]);
        key.parent_columns.iter_mut().for_each(restore);
    }
    key.child.clone_from(&ddl.tables[0]);
    key
}

const TABLE_EXISTS: u16 = 1050;
