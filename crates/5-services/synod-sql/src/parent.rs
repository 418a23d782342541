//! Tables without a shard key of their own, whose rows *follow* the rows that a foreign key refers to.
//!
//! The referring column acts as a shard key: rows with one value are on one shard. But only the parent's
//! table knows which, so an `INSERT` looks that up, and other statements go to all shards.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use synod_mysql_wire::SqlError;

use crate::catalog::same_name;
use crate::{Catalog, Distribution, ForeignKey, Schema, ShardFunction, ShardId, ShardMap, SqlMode};

/// The table that another follows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Parent {
    pub table: String,
    /// The column that the follower refers to, which is a unique key of the parent.
    pub column: String,
    /// The parent's own. So the follower's rule changes whenever its rows must move.
    pub rule: Distribution,
}

/// The shards of parent rows, by the literals of their keys. `None` for a row that does not exist.
pub type ParentShards = BTreeMap<Vec<u8>, Option<ShardId>>;

impl Parent {
    /// A query whose rows say which of the `keys` a shard has in `table`. The server compares them, because
    /// several may be equal in their collation.
    pub fn lookup(&self, table: &[u8], keys: &[Vec<u8>], mode: SqlMode) -> Vec<u8> {
        let column = mode.quote_name(&self.column);
        let test = |(at, key): (usize, &Vec<u8>)| {
            [b",IF(", &*column, b"=", key, format!(",{at},NULL)").as_bytes()].concat()
        };
        let tests = Vec::from_iter(keys.iter().enumerate().flat_map(test));
        // The limit overrides `sql_select_limit`.
        let end = format!(") LIMIT {}", keys.len());
        [
            b"SELECT CAST(CONCAT_WS(0x20",
            &*tests,
            b") AS BINARY) FROM ",
            table,
            b" WHERE ",
            &column,
            b" IN (",
            &keys.join(&b','),
            end.as_bytes(),
        ]
        .concat()
    }

    /// The keys that a row of [`Self::lookup`] stands for.
    pub fn found<'k>(row: &[u8], keys: &'k [Vec<u8>]) -> impl Iterator<Item = &'k Vec<u8>> {
        row.split(|byte| *byte == b' ')
            .filter_map(|at| keys.get(str::from_utf8(at).ok()?.parse::<usize>().ok()?))
    }

    /// Whether no two rows of a table with this definition can be the parent of one row.
    pub fn is_unique_in(&self, schema: &Schema) -> bool {
        let mut keys = schema.unique_keys.iter().filter(|key| !key.is_partial);
        keys.any(|key| matches!(&key.columns[..], [only] if same(only, &self.column)))
    }

    /// Why `follower` cannot follow a table with this definition.
    pub fn obstacle(&self, follower: &str, schema: &Schema) -> Option<String> {
        let Parent { table, column, .. } = self;
        (!self.is_unique_in(schema)).then(|| {
            format!(
                "`{follower}` cannot follow `{table}`, because `{column}` is no unique key there"
            )
        })
    }

    /// Fails unless [`Self::is_unique_in`] holds.
    pub fn check_unique_in(&self, schema: &Schema) -> Result<(), SqlError> {
        let Parent { table, column, .. } = self;
        self.is_unique_in(schema).then_some(()).ok_or_else(|| {
            SqlError::refused(format_args!(
                "a table follows `{table}` by `{column}`; keep a unique key on that column alone"
            ))
        })
    }
}

/// The time of a lookup grows with the square of its keys.
pub const MAX_LOOKUP_KEYS: usize = 100;

impl ForeignKey {
    /// The rule that puts each child row on the shard of its parent. `None` unless that is split, and the key
    /// contains its shard key or has one column.
    pub fn rule_for_child(&self, of_parent: &Distribution) -> Option<Distribution> {
        let Distribution::Sharded { column: key, map } = of_parent else { return None };
        if let Some(column) = self.column_for(key) {
            return Some(of_parent.with_key(column));
        }
        let ([column], [parent_column], false) =
            (&self.columns[..], &self.parent_columns[..], self.child == self.parent)
        else {
            return None;
        };
        let parent = Parent {
            table: self.parent.clone(),
            column: parent_column.clone(),
            rule: of_parent.clone(),
        };
        let map = ShardMap {
            function: ShardFunction::Parent(Box::new(parent)),
            shards: map.shards.clone(),
        };
        Some(Distribution::Sharded { column: column.clone(), map })
    }
}

impl ShardMap {
    /// `None` if the map has a function.
    pub fn parent(&self) -> Option<&Parent> {
        if let ShardFunction::Parent(parent) = &self.function { Some(parent) } else { None }
    }
}

impl Distribution {
    /// The table that it follows.
    pub fn parent(&self) -> Option<&Parent> {
        if let Distribution::Sharded { map, .. } = self { map.parent() } else { None }
    }

    /// Visits its parent, that table's parent, and so on.
    pub(crate) fn change_ancestors(&mut self, change: &mut dyn FnMut(&mut Parent)) {
        if let Distribution::Sharded {
            map: ShardMap { function: ShardFunction::Parent(parent), .. },
            ..
        } = self
        {
            change(parent);
            parent.rule.change_ancestors(change);
        }
    }

    /// What becomes of a follower's rule if its parent gets `of_parent`.
    fn after_move_of_parent(&self, of_parent: &Distribution) -> Distribution {
        let (Some(column), Some(parent)) = (self.key(), self.parent()) else { return self.clone() };
        let function = match of_parent {
            Distribution::Unsharded => return Distribution::Unsharded,
            Distribution::Copied(_) => ShardFunction::Hash,
            Distribution::Sharded { column: key, .. } if same(key, &parent.column) => {
                return of_parent.with_key(column);
            }
            Distribution::Sharded { .. } => ShardFunction::Parent(Box::new(Parent {
                rule: of_parent.clone(),
                ..parent.clone()
            })),
        };
        let shards = match of_parent {
            Distribution::Sharded { map, .. } => map.shards.clone(),
            other => other.shards(),
        };
        Distribution::Sharded { column: column.clone(), map: ShardMap { function, shards } }
    }
}

impl Catalog {
    /// The tables that follow `table`.
    pub fn followers<'c>(
        &'c self,
        table: &'c str,
    ) -> impl Iterator<Item = (&'c String, &'c Parent)> {
        let parents =
            self.tables.iter().filter_map(|(name, it)| Some((name, it.distribution.parent()?)));
        parents.filter(move |(_, parent)| parent.table == table)
    }

    /// Adds the followers of the tables that move, unless they have a rule there.
    pub fn add_followers(&self, moves: &mut Vec<(String, Distribution)>) {
        let mut next = 0;
        while let Some((table, rule)) = moves.get(next).cloned() {
            next += 1;
            for (name, parent) in self.followers(&table) {
                if parent.rule != rule && moves.iter().all(|(known, _)| known != name) {
                    moves.push((name.clone(), self.distribution(name).after_move_of_parent(&rule)));
                }
            }
        }
    }

    /// Keeps the rules of followers valid after `table` has got new names for its `columns`, and then tables
    /// have got new names.
    pub fn rename_parents(
        &mut self,
        table: &str,
        columns: &[(String, Option<String>)],
        tables: &[(String, String)],
    ) {
        let rename = |column: &mut String| {
            if let Some((_, Some(new))) = columns.iter().find(|(old, _)| same(old, column)) {
                column.clone_from(new);
            }
        };
        for entry in self.tables.values_mut() {
            entry.distribution.change_ancestors(&mut |parent| {
                if let (true, Distribution::Sharded { column, .. }) =
                    (parent.table == table, &mut parent.rule)
                {
                    rename(column);
                    rename(&mut parent.column);
                }
                if let Some((_, new)) = tables.iter().find(|(old, _)| *old == parent.table) {
                    parent.table.clone_from(new);
                }
            });
        }
    }
}

fn same(a: &str, b: &str) -> bool {
    same_name(a.as_bytes(), b.as_bytes())
}
