//! The planner's questions to the catalog.

use crate::catalog::same_name;
use crate::key::KeyType;
use crate::syntax::TableName;
use crate::{Catalog, ColumnSchema, Distribution, Schema, Table};

impl Catalog {
    /// As in executable comments: 101119 for 10.11.19.
    pub(crate) fn version_number(&self) -> u32 {
        let version = self.server_version.trim_start_matches("5.5.5-");
        let parts = version.split(|letter: char| !letter.is_ascii_digit()).take(3);
        parts.fold(0, |number, part| number * 100 + u32::from(part.parse::<u8>().unwrap_or(0)))
    }

    /// Whether the servers round the result of each operator to its declared scale at once, so that
    /// `2 / 3 * 100` is 66.6700. They do not round an `AVG` like that.
    pub(crate) fn rounds_quotients(&self) -> bool {
        !self.is_mariadb() && self.version_number() >= 90_300
    }

    /// Compares the names of tables, their aliases, or databases.
    pub(crate) fn same_table(&self, a: &[u8], b: &[u8]) -> bool {
        a == b || self.ignores_table_case && same_name(a, b)
    }

    pub(crate) fn is_database(&self, name: &[u8]) -> bool {
        self.same_table(name, self.database().as_bytes())
    }

    /// Whether a table is in the database that clients see.
    pub(crate) fn is_local(&self, sql: &[u8], table: TableName) -> bool {
        table.database.is_none_or(|database| self.is_database(&database.name(sql)))
    }

    pub(crate) fn find(&self, sql: &[u8], table: TableName) -> Option<(&str, &Table)> {
        self.entry(&table.name.name(sql)).filter(|_| self.is_local(sql, table))
    }

    pub(crate) fn entry(&self, name: &[u8]) -> Option<(&str, &Table)> {
        let found = match str::from_utf8(name) {
            Ok(_) if self.ignores_table_case => {
                self.tables.iter().find(|(known, _)| same_name(known.as_bytes(), name))
            }
            Ok(name) => self.tables.get_key_value(name),
            // The client uses latin1.
            Err(_) => {
                return self.entry(
                    name.iter().map(|byte| char::from(*byte)).collect::<String>().as_bytes(),
                );
            }
        };
        found.map(|(name, table)| (name.as_str(), table))
    }
}

impl Table {
    /// Whether it is sharded or copied.
    pub fn is_distributed(&self) -> bool {
        !matches!(self.distribution, Distribution::Unsharded)
    }
}

impl Schema {
    /// The columns of `*`, and of an `INSERT` without a list.
    pub(crate) fn visible_columns(&self) -> impl Iterator<Item = &ColumnSchema> {
        self.columns.iter().filter(|column| !column.extra.contains("invisible"))
    }
}

impl ColumnSchema {
    pub(crate) fn is_integer(&self) -> bool {
        matches!(KeyType::of(self), Some(KeyType::Integer { .. }))
    }

    /// What its type has in parentheses, such as `10,2`.
    pub(crate) fn size(&self) -> &str {
        self.column_type.split(['(', ')']).nth(1).unwrap_or_default()
    }
}
