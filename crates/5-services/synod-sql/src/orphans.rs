//! Finds the statements that could remove a parent row and leave the rows that follow it.
//!
//! A later parent with the same key could be on another shard, where no join would find those rows.

use std::slice;

use crate::catalog::same_name;
use crate::programs::Access;
use crate::syntax::{Action, Body, ColumnName, Relation, TableName, tokenize};
use crate::{Catalog, ForeignKey, Schema, Statement, Table};

impl Catalog {
    /// Whether a follower has a foreign key that keeps its rows with their parents. The key may refer to
    /// another follower of the same parent.
    pub fn has_key_to_parent(&self, follower: &Table) -> bool {
        !self.keys_to_parent(follower).is_empty()
    }

    fn keys_to_parent<'t>(&self, follower: &'t Table) -> Vec<&'t ForeignKey> {
        let (Some(column), Some(schema)) = (follower.distribution.key(), &follower.schema) else {
            return Vec::new();
        };
        Vec::from_iter(schema.foreign_keys.iter().filter(|key| {
            key.covers_all_rows(column, schema) && self.distribution(&key.parent).is_split()
        }))
    }

    /// Those keys, unless one leads from the follower's column alone straight to its parent. A row that
    /// violates them may still have a parent, but nothing protects that parent any more.
    fn indirect_keys<'t>(&self, follower: &'t Table) -> Vec<&'t ForeignKey> {
        let Some(parent) = follower.distribution.parent() else { return Vec::new() };
        let keys = self.keys_to_parent(follower);
        let is_direct = keys.iter().any(|key| key.parent == parent.table && key.columns.len() == 1);
        if is_direct { Vec::new() } else { keys }
    }
}

impl ForeignKey {
    /// Whether each row with a value in `column` needs a row in another table. A server does not check a row
    /// that has a NULL in any column of the key.
    pub fn covers_all_rows(&self, column: &str, schema: &Schema) -> bool {
        let is_filled = |name: &String| {
            same_name(name.as_bytes(), column.as_bytes())
                || schema.column(name).is_some_and(|other| !other.is_nullable)
        };
        self.child != self.parent
            && self.parent_column_for(column).is_some()
            && self.columns.iter().all(is_filled)
    }
}

impl Statement {
    /// The followers that it could leave without their parents. `is_checked` is `foreign_key_checks`.
    pub fn unprotected_followers<'c>(
        &self,
        catalog: &'c Catalog,
        is_checked: bool,
    ) -> Vec<(&'c String, &'c Table)> {
        let is_unprotected = |(name, table): &(&String, &Table)| {
            let breaks =
                |key: &&ForeignKey| self.may_remove_keys(catalog, &key.parent, &key.parent_columns);
            table.distribution.parent().is_some_and(|parent| {
                table.schema.is_some()
                    && !(is_checked && catalog.has_key_to_parent(table))
                    && (self.may_remove_keys(
                        catalog,
                        &parent.table,
                        slice::from_ref(&parent.column),
                    ) || catalog.indirect_keys(table).iter().any(breaks))
                    && !self.drops(catalog, name)
            })
        };
        catalog.tables.iter().filter(is_unprotected).collect()
    }

    /// A foreign key that must be checked for the rows that it writes, because finding their parents does not
    /// show that the key holds.
    pub fn indirect_key_to_check<'c>(&self, catalog: &'c Catalog) -> Option<&'c ForeignKey> {
        let mut keys = catalog.tables.values().flat_map(|table| catalog.indirect_keys(table));
        keys.find(|key| {
            let is_child = |name| self.is_table(catalog, name, &key.child);
            matches!(&self.body, Body::Insert(insert) if is_child(insert.table))
                || self.may_assign(catalog, &key.child, &key.columns)
        })
    }

    /// Whether it is an `INSERT` on which `foreign_key_checks` has no effect other than an error.
    pub fn only_adds_rows(&self, catalog: &Catalog) -> bool {
        let Body::Insert(insert) = &self.body else { return false };
        !(insert.ignores || insert.replaces || self.has_writing_program(catalog))
            && insert.updates.is_empty()
    }

    fn may_remove_keys(&self, catalog: &Catalog, table: &str, columns: &[String]) -> bool {
        let is_replacing = || {
            tokenize(&self.sql, catalog, self.mode)
                .is_ok_and(|(lexed, _)| lexed.tokens[1].is(&self.sql, "or"))
        };
        let removes_rows = match &self.body {
            Body::Insert(insert) => insert.replaces && self.is_table(catalog, insert.table, table),
            Body::Change(change) => change.assigned.is_empty() && self.changes(catalog, table),
            Body::Definition(definition) => {
                self.is_table(catalog, definition.table, table)
                    && (definition.action == Action::Truncate || is_replacing())
            }
            _ => self.drops(catalog, table),
        };
        removes_rows || self.may_assign(catalog, table, columns)
    }

    /// Whether it may update one of the columns. A program that writes the table may do anything.
    fn may_assign(&self, catalog: &Catalog, table: &str, columns: &[String]) -> bool {
        let is_key = |column: &ColumnName| {
            let name = column.name.name(&self.sql);
            columns.iter().any(|key| same_name(self.mode.decode(&name).as_bytes(), key.as_bytes()))
        };
        let is_direct = match &self.body {
            Body::Insert(insert) => {
                self.is_table(catalog, insert.table, table)
                    && insert.updates.iter().any(|(name, _)| is_key(name))
            }
            Body::Change(change) => {
                self.changes(catalog, table) && change.assigned.iter().any(is_key)
            }
            _ => false,
        };
        let mut uses = self.reach(catalog).tables.into_iter().filter(|one| one.by.is_some());
        is_direct || uses.any(|one| one.access == Access::Write && one.name == table)
    }

    /// Whether it is an `UPDATE` or a `DELETE` that may have the table as its target.
    fn changes(&self, catalog: &Catalog, table: &str) -> bool {
        let Body::Change(change) = &self.body else { return false };
        match &change.rows.from {
            Some(Relation::Table { name, .. }) => self.is_table(catalog, *name, table),
            _ => self.tables.iter().any(|name| self.is_table(catalog, *name, table)),
        }
    }

    fn drops(&self, catalog: &Catalog, table: &str) -> bool {
        let Body::TableList(list) = &self.body else { return false };
        let mut dropped = list.entries.iter().filter(|it| list.is_ddl && it.new_name.is_none());
        dropped.any(|entry| self.is_table(catalog, entry.table, table))
    }

    fn is_table(&self, catalog: &Catalog, name: TableName, table: &str) -> bool {
        catalog.find(&self.sql, name).is_some_and(|(found, _)| found == table)
    }
}
