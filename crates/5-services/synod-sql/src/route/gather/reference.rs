//! What a query needs from one of its tables.

use std::collections::BTreeSet;

use super::page::Page;
use super::summary::Summary;
use super::text::Text;
use super::totals::Total;
use crate::syntax::Span;
use crate::{ColumnSchema, Schema, UniqueKey};

pub struct Reference<'c> {
    pub table: &'c str,
    pub schema: &'c Schema,
    /// The table with its partitions and alias, in the client's character set.
    pub source: Vec<u8>,
    /// `None` for a whole copy that has the table's own name.
    pub alias: Option<Span>,
    pub need: Need,
    pub shard_key: Option<usize>,
    /// The positions in the schema of the columns to copy.
    pub columns: BTreeSet<usize>,
    /// Those by which the query may look rows up.
    pub joined: BTreeSet<usize>,
    pub filters: Vec<Text>,
    /// Columns that must equal a user variable.
    pub variables: Vec<(usize, Span)>,
    /// Such as `FOR UPDATE NOWAIT`, in upper case.
    pub locking: String,
    pub page: Option<Page>,
    /// The conditions that hold for every row that passes the filters.
    pub satisfied: Vec<Span>,
    /// It becomes `summary` if the rows are many.
    pub possible_summary: Option<Summary>,
    pub summary: Option<Summary>,
    /// Only the use of an `AVG` prevents a summary.
    pub is_copied_for_average: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Need {
    Copy,
    /// The primary shard has the table. It is copied only if its keys limit another copy, so that the query
    /// sees the same rows that gave the keys.
    Keys,
    /// The query must read the table itself.
    Original,
}

/// A column of a reference.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Origin {
    pub reference: usize,
    pub column: usize,
}

/// A row of `to` matters only if its value equals one of `from`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Link {
    pub from: Origin,
    pub to: Origin,
}

impl<'c> Reference<'c> {
    pub fn position(&self, name: &str) -> Option<usize> {
        let column = self.schema.column(name)?;
        self.schema.columns.iter().position(|other| other.name == column.name)
    }

    /// The unique keys that identify a row, with their columns. The primary key is the first.
    pub fn keys(&self) -> impl Iterator<Item = (&'c UniqueKey, Vec<usize>)> {
        let identifies = |at: &usize| {
            let column = &self.schema.columns[*at];
            !column.is_nullable && !super::values::is_large_object(column)
        };
        self.schema.unique_keys.iter().filter(|key| !key.is_partial).filter_map(move |key| {
            let columns = key.columns.iter().map(|name| self.position(name).filter(identifies));
            Some((key, columns.collect::<Option<_>>()?))
        })
    }

    pub fn totals(&self) -> &[Total] {
        self.summary.as_ref().map_or(&[][..], |summary| &summary.totals.columns[..])
    }

    pub fn copied_columns(&self) -> impl Iterator<Item = &ColumnSchema> {
        let own = self.columns.iter().map(|at| &self.schema.columns[*at]);
        own.chain(self.totals().iter().map(|total| &total.schema))
    }

    /// The cells of a fetched row that have values of this column.
    pub fn cells_of(&self, column: usize) -> impl Iterator<Item = usize> {
        let totals = self.totals().iter().zip(self.columns.len()..);
        let extremes = totals.filter(move |(total, _)| total.value_of == Some(column));
        extremes.map(|(_, cell)| cell).chain([self.columns.range(..column).count()])
    }

    pub fn skips_locked(&self) -> bool {
        self.locking.ends_with("LOCKED")
    }
}
