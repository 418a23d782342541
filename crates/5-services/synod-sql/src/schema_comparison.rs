//! Compares definitions of a table, without what the versions of a server print differently.

use crate::{ColumnSchema, Schema};

impl Schema {
    /// Whether both have the same columns, unique keys and foreign keys.
    pub fn matches(&self, other: &Schema) -> bool {
        self.has_same_columns(other)
            && self.unique_keys == other.unique_keys
            && self.foreign_keys == other.foreign_keys
    }

    /// Whether both have the same columns in the same order.
    pub fn has_same_columns(&self, other: &Schema) -> bool {
        self.columns.len() == other.columns.len() && self.has_columns_of(other)
    }

    /// Whether it has all columns of `other` in their order, and possibly more.
    pub fn has_columns_of(&self, other: &Schema) -> bool {
        let mut own = self.columns.iter();
        other
            .columns
            .iter()
            .all(|column| own.any(|one| one == column || one.plain() == column.plain()))
    }
}

impl ColumnSchema {
    /// Without an integer's display width, and with the current name of `utf8`.
    fn plain(&self) -> ColumnSchema {
        let mut column = self.clone();
        if self.is_integer() && !self.column_type.contains("zerofill") {
            column.column_type.retain(|sign| sign == ' ' || sign.is_ascii_alphabetic());
        }
        column.collation = self.collation.as_ref().map(|name| name.replace("utf8_", "utf8mb3_"));
        column
    }
}
