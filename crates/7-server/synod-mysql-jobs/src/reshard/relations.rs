//! The tables that foreign keys add to a resharding.
//!
//! A shadow table must not refer to a live one, whose writes its outdated rows would restrict. So the parents
//! of a moving table are rewritten with it, even if their distribution stays. A child can stay where it is.

use std::collections::BTreeSet;

use synod_mysql_wire::SqlError;
use synod_sql::{Catalog, ForeignKey, quote_name};

use super::Reshard;
use super::record::Move;
use crate::definition::{Definition, read_schema};
use crate::foreign_keys::{read_all_keys, read_keys_of};
use crate::link::{Area, Link, qualified};

/// Adds the parents and the related tables. Returns why keys could not be kept. `all` has every foreign key.
pub async fn complete(
    record: &mut Reshard,
    catalog: &Catalog,
    all: Vec<ForeignKey>,
    primary: &mut Link,
) -> Result<Vec<String>, SqlError> {
    let is_local = |key: &ForeignKey| !key.child.contains('.') && !key.parent.contains('.');
    let local: Vec<&ForeignKey> = all.iter().filter(|key| is_local(key)).collect();
    while let Some(ForeignKey { parent, .. }) = local
        .iter()
        .find(|key| record.find(&key.child).is_some() && record.find(&key.parent).is_none())
    {
        let (from, schema) =
            (catalog.distribution(parent).clone(), read_schema(primary, parent).await?);
        record.moves.push(Move { from: from.clone(), schema, ..Move::new(parent.clone(), from) });
    }
    for table in &mut record.moves {
        table.is_in_place = table.from.is_same(&table.to)
            && (table.to.parent().is_some() || catalog.followers(&table.name).next().is_some());
    }
    put_parents_first(&mut record.moves, &local);
    record.related.clear();
    let mut tables = record.tables();
    while let Some(key) =
        local.iter().find(|key| tables.contains(&key.child) != tables.contains(&key.parent))
    {
        tables.push(if tables.contains(&key.child) { &key.parent } else { &key.child }.clone());
    }
    record.related = tables.split_off(record.moves.len());
    record.foreign_keys = affected(record, all);

    let target = |name| record.find(name).map_or(catalog.distribution(name), |table| &table.to);
    let is_missing = |name| record.find(name).map(|table| table.schema.is_none());
    let mut obstacles = Vec::new();
    for key @ ForeignKey { name, child, parent, .. } in &record.foreign_keys {
        obstacles.extend(match (is_missing(child), is_missing(parent)) {
            _ if !is_local(key) => Some(format!(
                "the foreign key `{name}` of `{child}` leads to another database; drop it first"
            )),
            (Some(false), Some(true)) => Some(format!(
                "the foreign key `{name}` of `{child}` refers to a missing table; create `{parent}` first, or \
                 `synod sql unshard` the table that is to get that name"
            )),
            _ => key.obstacle(target(child), target(parent)),
        });
    }
    for name in
        BTreeSet::from_iter(catalog.tables.keys().chain(record.moves.iter().map(|it| &it.name)))
    {
        let Some(parent) = target(name).parent() else { continue };
        let (own, table) = (record.find(name), record.find(&parent.table));
        let schema = table
            .map_or_else(|| catalog.tables.get(&parent.table)?.schema.as_ref(), Move::new_schema);
        let exists = own
            .map_or_else(|| catalog.tables[name].schema.is_some(), |moved| moved.schema.is_some());
        let table = &parent.table;
        // A rule without a table must not hold up its parent. It is checked when a table takes it.
        if !exists || own.is_none() && record.find(table).is_none() {
            continue;
        } else if !parent.rule.is_same(target(table)) {
            obstacles.push(format!("`{name}` follows `{table}`, and must move with it"));
        } else {
            obstacles.extend(schema.and_then(|schema| parent.obstacle(name, schema)));
        }
    }
    Ok(obstacles)
}

/// Whether the primary shard still has the keys that the job was prepared with.
pub async fn are_unchanged(record: &Reshard, primary: &mut Link) -> Result<bool, SqlError> {
    Ok(affected(record, read_all_keys(primary).await?) == record.foreign_keys)
}

/// Makes the children that stay refer to the shadow tables. Only for a switch that is decided.
///
/// A key follows its parent through renames, and attaches to whichever table next gets the name of a dropped
/// parent. So the hidden parent is dropped, and its shadow takes that name for a moment. The child is never
/// without its key, and this can be repeated.
pub async fn adopt_children(link: &mut Link, record: &Reshard) -> Result<(), SqlError> {
    let (old, new) = (link.area(Area::Old), link.area(Area::New));
    for Move { name, .. } in &record.moves {
        let keys = record.foreign_keys.iter().filter(|key| key.parent == *name);
        let (moving, staying): (Vec<&ForeignKey>, Vec<_>) =
            keys.partition(|key| record.find(&key.child).is_some());
        if staying.is_empty() || Definition::read_in(new.clone(), link, name).await?.is_none() {
            continue;
        }
        // The hidden children must not follow.
        for key in moving {
            if read_keys_of(&mut link.connection, &old, &key.child)
                .await?
                .iter()
                .any(|found| found.name == key.name)
            {
                let (child, key) = (qualified(&old, &key.child), quote_name(&key.name));
                link.execute(format!("ALTER TABLE {child} DROP FOREIGN KEY {key}")).await?;
            }
        }
        let (hidden, shadow) = (qualified(&old, name), qualified(&new, name));
        link.execute(format!("DROP TABLE IF EXISTS {hidden}")).await?;
        link.execute(format!("RENAME TABLE {shadow} TO {hidden}, {hidden} TO {shadow}")).await?;
    }
    Ok(())
}

fn affected(record: &Reshard, mut keys: Vec<ForeignKey>) -> Vec<ForeignKey> {
    keys.retain(|key| record.find(&key.child).or(record.find(&key.parent)).is_some());
    keys
}

fn put_parents_first(moves: &mut [Move], keys: &[&ForeignKey]) {
    for start in 0..moves.len() {
        let rest = &mut moves[start..];
        let waits = |table: &Move| {
            let mut own =
                keys.iter().filter(|key| key.child == table.name && key.parent != table.name);
            own.any(|key| rest.iter().any(|other| other.name == key.parent))
        };
        // Even in a cycle of keys, a table is copied after the one that it follows.
        let follows = |table: &Move| {
            table.to.parent().is_some_and(|it| rest.iter().any(|other| other.name == it.table))
        };
        let first = rest.iter().position(|table| !waits(table) && !follows(table));
        let first = first.or_else(|| rest.iter().position(|table| !follows(table))).unwrap_or(0);
        rest[..=first].rotate_right(1);
    }
}
