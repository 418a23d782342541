//! A new definition that a table gets while it is copied.
//!
//! Only conversions that keep every value are allowed, so the checksums still prove the copy complete. A
//! value that does not fit its new column fails the job.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use synod_mysql_shards::Cluster;
use synod_sql::{ColumnSchema, Ddl, Schema, quote_name};

use super::preflight::{self, require};
use super::record::{Move, Reshard};
use crate::definition::Definition;
use crate::error::Result;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Alteration {
    pub schema: Schema,
    /// As in [`Definition`].
    pub body: Vec<u8>,
    /// The new name of each column that stays, by its old one.
    names: BTreeMap<String, String>,
}

impl Alteration {
    /// The error says why a copy could differ from what the servers would make of the rows.
    pub fn new(ddl: &Ddl, old: &Schema, new: Schema, definition: Definition) -> Result<Alteration> {
        let mut names = BTreeMap::new();
        for column in &old.columns {
            let listed = ddl.columns.iter().find(|(name, _)| old.column(name) == Some(column));
            let name = listed.map_or(Some(&column.name), |(_, name)| name.as_ref());
            if let Some(target) = name.and_then(|name| new.column(name)) {
                let reason = format!("the values of `{}` may change", column.name);
                require(keeps_values(column, target), reason)?;
                names.insert(column.name.clone(), target.name.clone());
            } else {
                require(name.is_none(), format!("the new name of `{}` is unknown", column.name))?;
            }
        }
        for column in &new.columns {
            let is_added = !names.values().any(|name| *name == column.name);
            let reason = format!("`{}` has no constant default", column.name);
            require(!is_added || has_constant_default(column), reason)?;
            // `SHOW CREATE TABLE` prints this sign for characters above U+FFFF.
            let is_suspect =
                column.default.iter().chain([&column.column_type]).any(|it| it.contains('?'));
            require(
                !is_suspect,
                format!("the definition of `{}` may be unprintable", column.name),
            )?;
        }
        let text = String::from_utf8_lossy(&definition.body).into_owned();
        for column in new.columns.iter().filter(|column| column.data_type == "timestamp") {
            let name = quote_name(&column.name);
            let is_used =
                text.lines().any(|line| line.contains(" GENERATED ") && line.contains(&name));
            require(!is_used, "a generated column may depend on the time zone")?;
        }
        let is_versioned = text.contains("SYSTEM VERSIONING");
        require(!is_versioned && definition.next_id == 1, "it sets versioning or AUTO_INCREMENT")?;
        require(old.foreign_keys == new.foreign_keys, "its foreign keys change")?;
        let alteration = Alteration { schema: new, body: definition.body, names };
        // Both tables are read in the same ranges of the primary key.
        let keeps_order = |name: &String| {
            alteration.both(old, name).is_some_and(|(old, new)| {
                let is_resized = old.data_type == "varchar" && new.data_type == "varchar";
                let are_numbers = kind(old) == Kind::Number && kind(new) == Kind::Number;
                old.collation == new.collation
                    && (is_resized || are_numbers || has_same_type(old, new))
            })
        };
        let key = old.unique_keys.first().filter(|key| alteration.schema.unique_keys.contains(key));
        require(
            key.is_some_and(|key| key.columns.iter().all(keeps_order)),
            "its primary key changes",
        )?;
        Ok(alteration)
    }

    /// The column that gets the values of an old one.
    pub fn target(&self, old: &ColumnSchema) -> Option<&ColumnSchema> {
        self.schema.column(self.names.get(&old.name)?)
    }

    /// A column before and after, if it keeps its name.
    fn both<'a>(
        &'a self,
        old: &'a Schema,
        name: &str,
    ) -> Option<(&'a ColumnSchema, &'a ColumnSchema)> {
        let old = old.column(name)?;
        Some((old, self.target(old).filter(|new| new.name == old.name)?))
    }
}

/// The resharding that alters the table. A permanent error says why there is none.
pub async fn plan_alteration(
    cluster: &Cluster,
    name: &str,
    old: Schema,
    alteration: Alteration,
) -> Result<Reshard> {
    let mut table = Move::new(name.to_owned(), cluster.store.catalog().distribution(name).clone());
    (table.schema, table.alteration) = (Some(old.clone()), Some(alteration.clone()));
    let mut record = Reshard { moves: vec![table], ..Reshard::default() };
    Box::pin(preflight::plan(cluster, &mut record)).await?;
    let is_kept = |name: &String| {
        alteration.both(&old, name).is_some_and(|(old, new)| has_same_type(old, new))
    };
    // The trial had neither parents nor children, so no server has checked this.
    for key in &record.foreign_keys {
        let reason = format!("it affects the foreign key `{}`", key.name);
        let is_indexed = (alteration.schema.unique_keys.iter())
            .any(|index| !index.is_partial && index.columns.starts_with(&key.parent_columns));
        require(key.child != name || key.columns.iter().all(is_kept), &reason)?;
        require(
            key.parent != name || is_indexed && key.parent_columns.iter().all(is_kept),
            reason,
        )?;
    }
    let keeps_names =
        old.columns.iter().all(|column| alteration.both(&old, &column.name).is_some());
    let has_triggers = record.find(name).is_some_and(|table| !table.triggers.is_empty());
    require(keeps_names || !has_triggers, "its triggers may use a column that is removed")?;
    Ok(record)
}

/// An expression for a column, before or after its conversion to `new`, that has the same text in both.
pub fn comparable(column: &ColumnSchema, new: &ColumnSchema) -> String {
    let name = quote_name(&column.name);
    match kind(new) {
        Kind::Number => format!("CAST({name} AS DECIMAL(65, {}))", scale(new)),
        Kind::Text | Kind::Label => format!("CONVERT({name} USING utf8mb4)"),
        Kind::Time => format!("CAST({name} AS DATETIME(6))"),
        Kind::Float => format!("{name} * 1e0"),
        Kind::Bytes | Kind::Other => name,
    }
}

pub fn has_same_type(old: &ColumnSchema, new: &ColumnSchema) -> bool {
    old.column_type == new.column_type && old.collation == new.collation
}

/// Whether the new column stores each value as it is, or else warns.
pub fn keeps_values(old: &ColumnSchema, new: &ColumnSchema) -> bool {
    let is_timestamp = new.data_type == "timestamp";
    if old.is_generated() || new.is_generated() {
        return old.is_generated() == new.is_generated();
    }
    // Both replace NULL without a warning.
    if old.is_auto_increment() != new.is_auto_increment()
        || is_timestamp && old.is_nullable && !new.is_nullable
    {
        return false;
    }
    match (kind(old), kind(new)) {
        _ if has_same_type(old, new) => true,
        (Kind::Number, Kind::Number) => scale(old) <= scale(new),
        // CHAR drops trailing spaces.
        (Kind::Text, Kind::Text) => new.data_type != "char" || old.data_type == "char",
        (Kind::Number | Kind::Label, Kind::Text) | (Kind::Bytes, Kind::Bytes) => true,
        // A SET is printed in the order of its definition.
        (Kind::Label, Kind::Label) => {
            old.column_type == new.column_type || old.data_type == "enum" && new.data_type == "enum"
        }
        (Kind::Time, Kind::Time) => {
            (old.data_type == "timestamp") == is_timestamp
                && new.data_type != "date"
                && scale(old) <= scale(new)
        }
        (Kind::Float, Kind::Float) => new.column_type == "double",
        _ => false,
    }
}

/// Whether an added column gets the same value whenever and under whichever settings a row is copied.
fn has_constant_default(column: &ColumnSchema) -> bool {
    match &column.default {
        _ if column.is_auto_increment() || column.extra.contains("default_generated") => false,
        Some(default) => !default.contains(['(', '`', '@']),
        None => column.is_nullable || !matches!(kind(column), Kind::Time | Kind::Other),
    }
}

#[derive(PartialEq, Eq)]
enum Kind {
    Number,
    Float,
    Text,
    Label,
    Bytes,
    Time,
    Other,
}

fn kind(column: &ColumnSchema) -> Kind {
    match &*column.data_type {
        "tinyint" | "smallint" | "mediumint" | "int" | "bigint" | "decimal" => Kind::Number,
        "float" | "double" => Kind::Float,
        "char" | "varchar" | "tinytext" | "text" | "mediumtext" | "longtext" => Kind::Text,
        "enum" | "set" => Kind::Label,
        "varbinary" | "tinyblob" | "blob" | "mediumblob" | "longblob" => Kind::Bytes,
        "date" | "datetime" | "timestamp" => Kind::Time,
        _ => Kind::Other,
    }
}

/// The digits after the point, of a number or a time.
fn scale(column: &ColumnSchema) -> u32 {
    let position = if kind(column) == Kind::Number { 2 } else { 1 };
    let digits = column.column_type.split(['(', ',', ')']).nth(position);
    digits.and_then(|digits| digits.parse().ok()).unwrap_or(0)
}
