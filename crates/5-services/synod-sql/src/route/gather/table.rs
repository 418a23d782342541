//! Defines the temporary table for a copy. Its statements are in UTF-8.

use synod_mysql_wire::Column;

use super::analysis::Analysis;
use super::text::copy_name;
use super::values::{Encoding, is_large_object};
use crate::{ColumnSchema, quote_name};

/// A copy of some rows and columns of a table.
#[derive(Clone, Debug)]
pub struct TemporaryTable {
    /// The position of its reference in the [`Gathering`](crate::Gathering).
    pub reference: usize,
    /// Quoted, with the database. All after the first are further copies of the first.
    pub names: Vec<String>,
    /// The same for the table that it is a copy of.
    pub original: String,
    /// That table's columns as its server describes them, if they could be read.
    pub original_columns: Vec<Column>,
    engine: &'static str,
    table: String,
    /// `LOCK TABLES` admits a table only under the alias with which it was locked.
    alias: String,
    is_whole: bool,
    /// Each with whether it needs an index.
    columns: Vec<(ColumnSchema, bool)>,
    keys: Vec<Vec<String>>,
    /// The number of columns that are the original's. The others are the totals of a summary.
    original_count: usize,
}

impl TemporaryTable {
    pub(super) fn new(
        analysis: &Analysis<'_>,
        reference: usize,
        use_count: usize,
        row_count: u64,
    ) -> Self {
        let table = &analysis.references[reference];
        let original = analysis.qualified(table.table);
        let repeats =
            (0..use_count).map(|repeat| analysis.qualified(&copy_name(reference, repeat)));
        let keys =
            table.keys().filter(|(_, columns)| columns.iter().all(|at| table.columns.contains(at)));
        let column = |at: &usize| {
            (
                table.schema.columns[*at].clone(),
                row_count > SCANNED_ROWS_MAX && table.joined.contains(at),
            )
        };
        let totals = table.totals().iter().map(|total| (total.schema.clone(), false));
        TemporaryTable {
            engine: "InnoDB",
            reference,
            names: if table.alias.is_some() { repeats.collect() } else { vec![original.clone()] },
            original,
            original_columns: Vec::new(),
            table: table.table.into(),
            alias: quote_name(
                &table.alias.map_or(table.table.into(), |alias| analysis.name(alias)),
            ),
            is_whole: table.alias.is_none(),
            columns: table.columns.iter().map(column).chain(totals).collect(),
            original_count: table.columns.len(),
            keys: keys
                .map(|(key, _)| key.columns.iter().map(|name| quote_name(name)).collect())
                .collect(),
        }
    }

    /// The same table in a shard's database.
    pub fn in_database(&self, database: &str) -> TemporaryTable {
        let name = |repeat| {
            format!("{}.{}", quote_name(database), quote_name(&copy_name(self.reference, repeat)))
        };
        let mut table = self.clone();
        if !self.is_whole {
            table.names = (0..self.names.len()).map(name).collect();
        }
        table
    }

    /// A query without rows that has the original's columns.
    pub fn select(&self) -> String {
        let columns = name_list(&self.columns[..self.original_count]);
        format!("SELECT {columns} FROM {} AS {} LIMIT 0", self.original, self.alias)
    }

    /// MariaDB's JSON is text with a constraint, which only `SHOW CREATE TABLE` shows.
    pub fn may_have_json(&self) -> bool {
        self.columns.iter().any(|(column, _)| {
            column.data_type == "longtext" && column.collation.as_deref() == Some("utf8mb4_bin")
        })
    }

    /// With `from_original` the server copies the types, which keeps defaults and the labels that
    /// `information_schema` cannot show. `shown` is the original's `SHOW CREATE TABLE`, or empty.
    pub fn create(&self, from_original: bool, shown: &str) -> String {
        let (mut parts, mut indexes) = (Vec::new(), Vec::new());
        for (at, (column, is_joined)) in self.columns.iter().enumerate() {
            let name = quote_name(&column.name);
            let is_json = shown.contains(&format!("CHECK (json_valid({name}))"));
            let has_visible =
                || self.columns.iter().any(|(column, _)| !column.extra.contains("invisible"));
            let is_invisible = column.extra.contains("invisible") && has_visible();
            if !from_original || is_json || is_invisible || at >= self.original_count {
                let collation = column
                    .collation
                    .as_ref()
                    .map_or(String::new(), |name| format!(" COLLATE {name}"));
                let nulls = match (column.is_nullable, is_invisible) {
                    (false, false) => "NOT NULL",
                    (true, false) => "NULL",
                    (_, true) => "INVISIBLE",
                };
                let check =
                    if is_json { format!(" CHECK (json_valid({name}))") } else { String::new() };
                parts.push(format!("{name} {}{collation} {nulls}{check}", column.column_type));
            }
            let had_index = self
                .original_columns
                .get(at)
                .is_some_and(|column| column.flags & STARTS_INDEX != 0);
            if (*is_joined || self.is_whole && had_index)
                && self.keys.iter().all(|key| key[0] != name)
            {
                indexes.extend(index_part(column).map(|part| format!("KEY ({part})")));
            }
        }
        // Grouping by a unique key permits other columns under `ONLY_FULL_GROUP_BY`.
        let keys = self.keys.iter().map(|key| format!("UNIQUE ({})", key.join(", ")));
        let has_invisible =
            self.columns.iter().any(|(column, _)| column.extra.contains("invisible"));
        let mut keys = Vec::from_iter(keys.chain(indexes).take(INDEXES_MAX));
        // MariaDB demands a default for an invisible column of a primary key.
        if let Some(key) = self.keys.first().filter(|_| !has_invisible) {
            keys[0] = format!("PRIMARY KEY ({})", key.join(", "));
        }
        parts.extend(keys);
        let parts =
            if parts.is_empty() { String::new() } else { format!("({})", parts.join(", ")) };
        let select = if from_original { self.select() } else { String::new() };
        format!(
            "CREATE TEMPORARY TABLE {} {parts} ENGINE = {} {select}",
            self.names[0], self.engine
        )
    }

    /// Makes the table keep its rows through a rollback. Keys too long for the engine are left out.
    pub fn use_engine_without_transactions(&mut self, is_mariadb: bool) {
        const KEY_BYTES_MAX: usize = 1000;
        let max_bytes = |column: &ColumnSchema| match column.size().parse::<usize>() {
            Ok(length) if column.collation.is_some() => 4 * length,
            length => length.unwrap_or(0).max(32),
        };
        self.engine = if is_mariadb { "Aria" } else { "MyISAM" };
        let columns = &self.columns;
        self.keys.retain(|key| {
            let parts = columns.iter().filter(|(it, _)| key.contains(&quote_name(&it.name)));
            parts.map(|(column, _)| max_bytes(column)).sum::<usize>() <= KEY_BYTES_MAX
        });
    }

    /// What precedes a list of rows. A row that two batches of keys have found is stored once.
    pub fn insert(&self) -> String {
        format!("INSERT IGNORE INTO {} ({}) VALUES ", self.names[0], name_list(&self.columns))
    }

    /// The statements that make the further copies.
    pub fn repeats(&self) -> Vec<String> {
        let (first, columns) = (&self.names[0], name_list(&self.columns));
        let pairs = self.names[1..].iter().map(|name| {
            [
                format!("CREATE TEMPORARY TABLE {name} LIKE {first}"),
                format!(
                    "INSERT INTO {name} ({columns}) SELECT {columns} FROM {first} LIMIT {}",
                    i64::MAX
                ),
            ]
        });
        pairs.flatten().collect()
    }

    /// If a result's column is from this table, describes it as one of the original.
    pub fn restore(&self, column: &mut Column) {
        let suffix = format!(".{}", quote_name(&String::from_utf8_lossy(&column.original_table)));
        if !self.names.iter().any(|name| name.ends_with(&suffix)) {
            return;
        }
        column.original_table = self.table.clone().into();
        if let Some(original) = self
            .original_columns
            .iter()
            .find(|original| original.original_name == column.original_name)
        {
            column.flags = column.flags & !DEFINITION_FLAGS | original.flags & DEFINITION_FLAGS;
        }
    }
}

fn name_list(columns: &[(ColumnSchema, bool)]) -> String {
    Vec::from_iter(columns.iter().map(|(column, _)| quote_name(&column.name))).join(", ")
}

fn index_part(column: &ColumnSchema) -> Option<String> {
    let name = quote_name(&column.name);
    match Encoding::of(column) {
        Encoding::Characters | Encoding::Bytes => match column.size().parse::<usize>() {
            Ok(1..=PREFIX_LENGTH) => Some(name),
            Ok(0) => None,
            size => (size.is_ok() || is_large_object(column))
                .then(|| format!("{name}({PREFIX_LENGTH})")),
        },
        _ => (column.data_type != "json").then_some(name),
    }
}

const SCANNED_ROWS_MAX: u64 = 8;
const INDEXES_MAX: usize = 64;
/// It fits a `TINYTEXT` in any character set.
const PREFIX_LENGTH: usize = 63;
/// `PRI_KEY`, `UNIQUE_KEY` and `MULTIPLE_KEY`.
const STARTS_INDEX: u16 = 2 | 4 | 8;
/// Also `AUTO_INCREMENT`, `TIMESTAMP`, `NO_DEFAULT_VALUE`, `ON_UPDATE_NOW` and `PART_KEY`.
const DEFINITION_FLAGS: u16 = STARTS_INDEX | 512 | 1024 | 4096 | 8192 | 16384;
