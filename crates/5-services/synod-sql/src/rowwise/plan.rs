//! The parts of a write that runs row by row.

use synod_mysql_wire::SqlError;

use super::{RowTable, Sql, Staging};

/// Who made a write. Those of the router have values exactly as stored, and never run row by row themselves.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Origin {
    #[default]
    Client,
    /// Refused if it would have to resolve a conflict with a row on another shard.
    Batch,
    /// The router has looked for such conflicts. One that has appeared since then is error 1062.
    Resolved,
}

/// How to run a write row by row.
#[derive(Debug)]
pub enum RowWrite {
    Insert(Box<RowInsert>),
    /// One for each table that changes. All rows are selected before the first one changes.
    Change(Vec<RowChange>),
}

impl RowWrite {
    /// False if it inserts values without subqueries.
    pub fn reads_tables(&self) -> bool {
        let RowWrite::Insert(insert) = self else { return true };
        let RowSource::Values(rows) = &insert.source else { return true };
        rows.iter().any(|(_, query)| query.is_some())
    }
}

/// An `INSERT` or `REPLACE`.
#[derive(Debug)]
pub struct RowInsert {
    pub table: RowTable,
    pub ignores: bool,
    pub replaces: bool,
    pub uses_last_insert_id: bool,
    /// The positions of the columns that get values.
    pub columns: Vec<usize>,
    pub source: RowSource,
    /// The positions of the values that the source's query repeats at its end, with all their digits.
    pub quotients: Vec<usize>,
    pub(crate) staging: Staging,
    /// The assignments of `ON DUPLICATE KEY UPDATE`, for an `UPDATE`. It takes the source's further values,
    /// and then all columns of the new row.
    pub update: Option<Template>,
    /// The same as the end of an `INSERT`. It takes the source's further values.
    pub upsert_clause: Template,
    /// The list of `RETURNING`, or nothing.
    pub returning: Sql,
}

impl RowInsert {
    /// Whether it has one row of `VALUES`, for which servers are stricter.
    pub fn is_one_row(&self) -> bool {
        matches!(&self.source, RowSource::Values(rows) if rows.len() == 1)
    }
}

/// Where the rows of an `INSERT` come from.
#[derive(Debug)]
pub enum RowSource {
    /// Each row's values, and the query that gives those of its subqueries.
    Values(Vec<(Template, Option<Sql>)>),
    /// After one value per column, it gives those that `ON DUPLICATE KEY UPDATE` reads.
    Select(Sql),
}

/// What an `UPDATE` or `DELETE` does to one table.
#[derive(Debug)]
pub struct RowChange {
    pub table: RowTable,
    pub alias: Sql,
    pub ignores: bool,
    /// Locks the rows. It gives their `columns`, and then the values for the assignments.
    pub select: Sql,
    pub columns: Vec<usize>,
    /// A row may be selected several times in succession, and an outer join gives NULL for none.
    pub is_joined: bool,
    pub has_limit: bool,
    /// `None` for a `DELETE`.
    pub assignments: Option<Assignments>,
    /// Present if one statement can change many rows: its `ORDER BY`, or nothing.
    pub batch_order: Option<Sql>,
    /// The list of `RETURNING`, or nothing.
    pub returning: Sql,
}

/// The `SET` clause of an `UPDATE`.
#[derive(Debug)]
pub struct Assignments {
    pub list: Template,
    /// The router must know the new values before it stores them.
    pub needs_values: bool,
    /// The error for the first row, if a generated column gets a value.
    pub error: Option<SqlError>,
}

/// SQL with places for the values of a row.
#[derive(Debug, Default)]
pub struct Template {
    /// Each text is followed by the value at that position.
    pub(crate) parts: Vec<(Sql, Option<usize>)>,
}

impl Template {
    /// Whether it takes no values.
    pub fn is_constant(&self) -> bool {
        self.value_count() == 0
    }

    /// The number of places for values.
    pub fn value_count(&self) -> usize {
        self.parts.iter().filter(|(_, place)| place.is_some()).count()
    }

    /// Replaces the value after this part by the texts, with the value between each two of them.
    pub(crate) fn surround(&mut self, part: usize, texts: Vec<String>) {
        let (place, count) = (self.parts[part].1.take(), texts.len());
        let parts = texts
            .into_iter()
            .zip(1..)
            .map(|(text, at)| (text.into(), place.filter(|_| at < count)));
        self.parts.splice(part + 1..part + 1, parts);
    }

    /// The SQL with these literals.
    pub fn fill(&self, values: &[Sql]) -> Sql {
        let mut sql = Sql::new();
        for (text, place) in &self.parts {
            sql.extend_from_slice(text);
            if let Some(position) = place {
                sql.extend([b"(", &*values[*position], b")"].concat());
            }
        }
        sql
    }
}
