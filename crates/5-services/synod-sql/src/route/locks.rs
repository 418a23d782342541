//! Adds to `LOCK TABLES` the locks that the router's own statements need.
//!
//! Those statements use no alias. They look up the parents of new rows, and for a row that moves, they check
//! or update its children and move its followers.

use std::collections::BTreeMap;

use super::Planner;
use super::planner::Result;
use super::rewrite::Fragment;
use crate::syntax::{ListEntry, Span, TableList, tokenize};
use crate::{Catalog, Kind, ReferenceAction, ShardId};

#[derive(Default)]
pub(super) struct ImpliedLocks<'c> {
    /// With whether the lock is for writing.
    tables: BTreeMap<&'c str, bool>,
    /// The client's entries that lock one of these tables only for reading.
    replaced: Vec<Span>,
}

impl<'c> ImpliedLocks<'c> {
    /// For a client that may write these tables.
    fn for_writing(catalog: &'c Catalog, mut written: Vec<&'c str>) -> Self {
        let mut tables = BTreeMap::new();
        while let Some(name) = written.pop() {
            let rule = catalog.distribution(name);
            if !rule.is_split() || tables.insert(name, true) == Some(true) {
                continue;
            }
            if let Some(parent) = rule.parent() {
                tables.entry(parent.table.as_str()).or_insert(false);
            }
            for key in catalog.references(name) {
                tables.entry(key.child.as_str()).or_insert(false);
                written.extend((key.on_update != ReferenceAction::Restrict).then_some(&*key.child));
            }
            written.extend(catalog.followers(name).map(|(follower, _)| follower.as_str()));
        }
        tables.retain(|name, _| catalog.tables.get(*name).is_some_and(|it| it.schema.is_some()));
        ImpliedLocks { tables, replaced: Vec::new() }
    }

    pub fn replaces(&self, entry: &ListEntry) -> bool {
        self.replaced.contains(&entry.span)
    }

    /// The entries to add for a shard.
    pub fn on(&self, catalog: &Catalog, shard: ShardId) -> Vec<Fragment> {
        let mut entries = Vec::new();
        for (name, is_written) in &self.tables {
            if shard == ShardId::PRIMARY || catalog.distribution(name).shards().contains(&shard) {
                entries.push(Fragment::name(name).within(if *is_written {
                    "$ WRITE"
                } else {
                    "$ READ"
                }));
            }
        }
        entries
    }
}

impl<'c> Planner<'_, 'c> {
    /// Other statements have none.
    pub(super) fn implied_locks(self, list: &TableList) -> Result<ImpliedLocks<'c>> {
        if self.statement.kind != Kind::LockTables {
            return Ok(ImpliedLocks::default());
        }
        let (lexed, _) = tokenize(self.sql, self.catalog, self.statement.mode)?;
        let (mut written, mut locks) = (Vec::new(), Vec::new());
        for entry in &list.entries {
            let rest = entry.table.name.end..entry.span.end;
            let mut words =
                Vec::from_iter(lexed.tokens.iter().filter(|it| rest.contains(&it.span.start)));
            words.retain(|word| !word.is(self.sql, "as") && !word.is(self.sql, "low_priority"));
            let is_write = words.iter().any(|word| word.is(self.sql, "write"));
            let alias = words
                .first()
                .filter(|word| !word.is(self.sql, "read") && !word.is(self.sql, "write"));
            let table = self.catalog.find(self.sql, entry.table);
            written.extend(table.filter(|_| is_write).map(|(name, _)| name));
            // A name can be used only once, for a table or as an alias.
            let named = alias.map_or(table, |alias| self.catalog.entry(&self.name(alias.span)));
            let Some((name, _)) = named else { continue };
            let is_same_table = table.is_some_and(|(table, _)| table == name);
            locks.push((name, entry.span, is_same_table && !is_write));
        }
        let mut implied = ImpliedLocks::for_writing(self.catalog, written);
        for (name, span, can_be_raised) in locks {
            if can_be_raised && implied.tables.get(name) == Some(&true) {
                implied.replaced.push(span);
            } else {
                implied.tables.remove(name);
            }
        }
        Ok(implied)
    }
}
