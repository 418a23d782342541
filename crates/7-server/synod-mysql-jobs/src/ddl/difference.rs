//! What a statement does to the rows of a table, judged by its definition before and after.

use synod_sql::{ColumnSchema, Ddl, ForeignKey, RowCheck, Schema, UniqueKey, quote_name};

use super::placement::with_old_names;
use crate::definition::Definition;
use crate::reshard::{has_same_type, keeps_values};

/// The result of a trial of an `ALTER TABLE`.
pub struct Difference {
    pub old: Schema,
    pub old_definition: Definition,
    pub new: Schema,
    pub new_definition: Definition,
}

impl Difference {
    /// Whether it drops a column, or may round or cut values.
    pub fn loses_values(&self, ddl: &Ddl) -> bool {
        self.old.columns.iter().any(|old| {
            self.target(ddl, old).is_none_or(|new| {
                let is_same = has_same_type(old, new) && (new.is_nullable || !old.is_nullable);
                !(keeps_values(old, new) && (ddl.is_strict || is_same))
            })
        })
    }

    /// Whether a row that passes `checks` can fail it, even if the server converts no value.
    pub fn adds_constraint(&self, ddl: &Ddl, checks: &[RowCheck]) -> bool {
        let needs_value = |new: &ColumnSchema| match self.origin(ddl, &new.name) {
            Some(old) => old.is_nullable,
            // The implicit value of a date may be invalid.
            None => new.default.is_none() && new.collation.is_none(),
        };
        let is_checked = |new: &UniqueKey| {
            checks.iter().any(|it| matches!(it, RowCheck::Distinct { key, .. } if *key == new.name))
        };
        self.new.columns.iter().any(|new| !new.is_nullable && needs_value(new))
            || self.new.unique_keys.iter().any(|key| !is_checked(key) && !self.holds(ddl, key))
            || self.adds_expression()
    }

    /// The foreign keys for which a row may lack a parent.
    pub fn new_foreign_keys(&self, ddl: &Ddl) -> Vec<&ForeignKey> {
        let exists = |key: &ForeignKey| {
            let ForeignKey { columns, parent, parent_columns, .. } =
                with_old_names(ddl, key.clone());
            key.columns.iter().all(|name| self.origin(ddl, name).is_some())
                && self.old.foreign_keys.iter().any(|old| {
                    old.columns == columns
                        && old.parent == parent
                        && old.parent_columns == parent_columns
                })
        };
        let keys = self.new.foreign_keys.iter();
        keys.filter(|key| !exists(key) && !self.has_empty_column(ddl, &key.columns)).collect()
    }

    /// Whether the rows cannot have a duplicate in a key of the new table.
    fn holds(&self, ddl: &Ddl, key: &UniqueKey) -> bool {
        let is_kept = |name: &String| {
            self.old.column(name).is_some_and(|old| {
                self.target(ddl, old).is_some_and(|new| {
                    new.collation == old.collation && key.columns.contains(&new.name)
                })
            })
        };
        // Only the text has the length of a prefix.
        let is_unique = |line: &String| line.starts_with("UNIQUE") || line.starts_with("PRIMARY");
        let may_be_shorter = key.is_partial && self.new_lines().iter().any(is_unique);
        let implies =
            |old: &UniqueKey| (!old.is_partial || old == key) && old.columns.iter().all(is_kept);
        self.has_empty_column(ddl, &key.columns)
            || !may_be_shorter && self.old.unique_keys.iter().any(implies)
    }

    /// Whether it adds partitions, or an index whose values are computed.
    fn adds_expression(&self) -> bool {
        let generated = self.new.columns.iter().filter(|column| column.is_generated());
        let mut signs = Vec::from_iter(generated.map(|column| quote_name(&column.name)));
        signs.extend(["((", ",(", "PARTITION BY"].map(String::from));
        self.new_lines().iter().any(|line| signs.iter().any(|sign| line.contains(sign.as_str())))
    }

    /// Of the definition, without those of columns.
    fn new_lines(&self) -> Vec<String> {
        self.new_definition.lines().difference(&self.old_definition.lines()).cloned().collect()
    }

    /// Whether one of these columns is new, and NULL in all rows.
    fn has_empty_column(&self, ddl: &Ddl, names: &[String]) -> bool {
        let added = names.iter().filter(|name| self.origin(ddl, name).is_none());
        added
            .filter_map(|name| self.new.column(name))
            .any(|new| new.is_nullable && new.default.is_none() && !new.is_generated())
    }

    /// The column that gets the values of an old one.
    fn target(&self, ddl: &Ddl, old: &ColumnSchema) -> Option<&ColumnSchema> {
        let listed = ddl.columns.iter().find(|(name, _)| self.old.column(name) == Some(old));
        self.new.column(listed.map_or(Some(&old.name), |(_, name)| name.as_ref())?)
    }

    fn origin(&self, ddl: &Ddl, name: &str) -> Option<&ColumnSchema> {
        self.old
            .columns
            .iter()
            .find(|old| self.target(ddl, old).is_some_and(|new| new.name == name))
    }
}
