//! Finds the tables in which a write may change rows whose primary keys the router does not learn.
//!
//! Only a primary key without the shard key matters, because it can be on another shard in a snapshot.

use super::Planner;
use super::planner::Distributed;
use crate::syntax::{Body, ColumnName};
use crate::{Catalog, Changes, Context, ForeignKey, ReferenceAction, Statement};

impl Statement {
    /// A bit for each table in which the write may change primary keys that the router has not read.
    /// `has_new_rows` means that [`Self::new_rows`] reads the keys of the rows that the write matches.
    pub fn unread_tables(&self, context: &Context<'_>, has_new_rows: bool) -> u64 {
        let (planner, catalog) = (Planner::new(self, context), context.catalog);
        let distributed = |name| planner.distributed(name).ok().flatten();
        let (targets, deletes, assigned): (Vec<_>, bool, Vec<&ColumnName>) = match &self.body {
            Body::Change(change) => {
                let names = planner.possible_targets(change).into_iter().map(|(name, _)| name);
                let targets = names.filter_map(distributed).collect();
                (targets, change.assigned.is_empty(), change.assigned.iter().collect())
            }
            Body::Insert(insert) if insert.replaces || !insert.updates.is_empty() => {
                let assigned = insert.updates.iter().map(|(name, _)| name).collect();
                (Vec::from_iter(distributed(insert.table)), insert.replaces, assigned)
            }
            _ => return 0,
        };
        let mut tables = Vec::new();
        for target in targets {
            // An upsert that finds its row by the primary key has assigned that key.
            let is_upsert_by_key = self.inserts_rows() && target.schema.unique_keys.len() == 1;
            tables.extend((!has_new_rows && !is_upsert_by_key).then_some(target.name));
            let may_change = |column: &String| {
                assigned.iter().any(|name| planner.is_named(name.name, column))
                    || (target.schema.column(column))
                        .is_none_or(|it| it.is_generated() || it.extra.contains("on update"))
            };
            let is_followed = |key: &&ForeignKey| match deletes {
                true => key.on_delete != ReferenceAction::Restrict,
                false => {
                    key.on_update != ReferenceAction::Restrict
                        && key.parent_columns.iter().any(may_change)
                }
            };
            let children = catalog.references(target.name).filter(is_followed);
            tables.extend(catalog.with_cascades(children.map(|key| &*key.child).collect()));
        }
        tables.retain(|name| catalog.has_global_primary_key(name));
        Changes::bits(tables)
    }
}

impl Catalog {
    fn has_global_primary_key(&self, table: &str) -> bool {
        let Some((name, table)) = self.entry(table.as_bytes()) else { return false };
        let Some(schema) = &table.schema else { return false };
        let table = Distributed { name, distribution: &table.distribution, schema };
        table.global_keys().any(|key| key.name == "PRIMARY")
    }
}
