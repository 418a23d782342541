//! Chooses which reference to read next: the cheapest, given the keys of those that have been read.

use std::collections::BTreeSet;

use synod_mysql_wire::Cell;

use super::analysis::{Analysis, GatherOptions};
use super::keys::Keys;
use super::reference::{Link, Need};
use super::table::TemporaryTable;
use super::text::{Rewriter, Text};
use super::values::{Encoding, can_look_up, key_literal};
use crate::limits::{KEYS_BYTES_MAX, KEYS_MAX};
use crate::route::Planner;
use crate::route::planner::Result;
use crate::syntax::Span;
use crate::{ColumnSchema, Context, Gather, Query, Statement, quote_name};

/// The progress of a [`Gather`]. References are identified by their positions.
///
/// While there are [`Self::candidates`], the caller gets their estimates, reads the rows of the
/// [`Self::cheapest`], and calls [`Self::finish`]. It then loads the tables of [`Self::rewrite`], and runs
/// the query if the [`Self::checks`] pass.
pub struct Gathering<'c> {
    pub(super) analysis: Analysis<'c>,
    pub(super) may_broadcast: bool,
    progress: Vec<Progress>,
    keys: Vec<(Link, Keys)>,
}

#[derive(Default)]
struct Progress {
    /// `None` until it is decided.
    is_copied: Option<bool>,
    row_count: u64,
    /// The rows that the shards expect to examine.
    estimate: Option<u64>,
    encodings: Vec<Encoding>,
}

impl<'c> Gathering<'c> {
    /// Fails for what no copy can answer.
    pub fn new(
        statement: &'c Statement,
        context: &'c Context<'c>,
        gather: &Gather,
        options: &'c GatherOptions,
    ) -> Result<Self> {
        Analysis::new(Planner::new(statement, context), gather, options).map(Gathering::of)
    }

    pub(super) fn of(analysis: Analysis<'c>) -> Self {
        let mut gathering =
            Gathering { analysis, may_broadcast: true, progress: Vec::new(), keys: Vec::new() };
        gathering.restart();
        gathering
    }

    /// Forgets all rows.
    pub fn restart(&mut self) {
        self.keys = self.analysis.links.iter().map(|link| (*link, Keys::default())).collect();
        self.progress = Vec::from_iter(self.analysis.references.iter().map(|table| Progress {
            is_copied: (table.need == Need::Original).then_some(false),
            encodings: table.copied_columns().map(Encoding::of).collect(),
            ..Progress::default()
        }));
    }

    /// Forgets the rows that were added for a reference.
    pub fn discard(&mut self, at: usize) {
        self.progress[at].row_count = 0;
        for (_, keys) in self.keys.iter_mut().filter(|(link, _)| link.from.reference == at) {
            *keys = Keys::default();
        }
    }

    /// False if the reference must be copied as it is, however many rows it has.
    pub fn has_alternative(&self, at: usize) -> bool {
        let table = &self.analysis.references[at];
        !table.skips_locked() && (self.may_stay(at) || table.possible_summary.is_some())
    }

    /// What the client can change so that fewer of the reference's rows are copied.
    pub fn remedy(&self, at: usize) -> &'static str {
        match self.analysis.references[at].is_copied_for_average {
            true => "write SUM(x) / COUNT(x) for AVG(x), add conditions",
            false => "add conditions",
        }
    }

    /// Makes the shards reduce the reference's rows. False if they cannot.
    pub fn summarize(&mut self, at: usize) -> bool {
        let is_summarized = self.analysis.summarize(at).is_some();
        let columns = self.analysis.references[at].copied_columns();
        self.progress[at].encodings = columns.map(Encoding::of).collect();
        is_summarized
    }

    /// The user variables that columns are compared with, as the client wrote them.
    pub fn variables(&self) -> BTreeSet<&'c [u8]> {
        let all = self.analysis.references.iter().flat_map(|table| &table.variables);
        all.map(|(_, span)| span.of(self.analysis.planner.sql)).collect()
    }

    /// Turns those comparisons into filters. A value without a collation is an exact number.
    pub fn set_variable(&mut self, name: &[u8], value: &[u8], collation: Option<String>) {
        let data_type = if collation.is_some() { "text" } else { "decimal" }.into();
        let from = ColumnSchema { data_type, collation, ..ColumnSchema::default() };
        for at in 0..self.progress.len() {
            for (column, span) in self.analysis.references[at].variables.clone() {
                let to = &self.analysis.references[at].schema.columns[column];
                if span.of(self.analysis.planner.sql) == name
                    && can_look_up(&from, to)
                    && let Some(literal) = key_literal(value, &from, to)
                {
                    let filter =
                        self.analysis.encode(&format!("{} = {literal}", quote_name(&to.name)));
                    self.analysis.references[at].filters.push(Text::new(filter));
                }
            }
        }
    }

    /// The references that may be read next. If there are several, their estimates decide.
    pub fn candidates(&self) -> Vec<usize> {
        let is_open = |at: &usize| self.progress[*at].is_copied.is_none();
        let links = || {
            self.analysis
                .links
                .iter()
                .map(|link| (link.from.reference, link.to.reference))
                .filter(|(from, _)| is_open(from))
        };
        let mut useful = Vec::from_iter(
            (0..self.progress.len()).filter(|at| is_open(at) && self.is_required(*at)),
        );
        let independent = useful.iter().copied().find(|at| links().all(|(_, to)| to != *at));
        while let Some((from, _)) =
            links().find(|(from, to)| useful.contains(to) && !useful.contains(from))
        {
            useful.push(from);
        }
        let is_urgent = |at: &usize| {
            self.rows_to_lock(*at).is_some()
                || self.keys_for(*at).any(|(_, keys)| keys.count() == 0)
        };
        useful.iter().copied().find(is_urgent).or(independent).map_or(useful, |only| vec![only])
    }

    /// Takes the sum of the rows in the answer to [`Self::estimate_query`], and whether a shard sorts them.
    pub fn set_estimate(&mut self, at: usize, row_count: u64, sorts: bool) {
        self.progress[at].estimate = Some(match &self.analysis.references[at].page {
            Some(page) if !sorts => row_count.min(page.row_count),
            _ => row_count.saturating_mul(self.conditions(at).len() as u64),
        });
    }

    pub(super) fn has_estimate(&self, at: usize) -> bool {
        self.progress[at].estimate.is_some()
    }

    /// Takes what another gathering of the statement knows, unless that depends on rows which stay here.
    pub(super) fn adopt_estimates(&mut self, other: &Gathering<'_>) {
        let is_read = |at: usize| other.progress[at].is_copied == Some(true);
        if (0..self.progress.len()).all(|at| self.is_required(at) || !is_read(at)) {
            for (own, known) in self.progress.iter_mut().zip(&other.progress) {
                let count = known.is_copied.filter(|it| *it).map(|_| known.row_count);
                own.estimate = count.or(known.estimate);
            }
        }
    }

    /// The candidate to read next.
    pub fn cheapest(&self, candidates: &[usize]) -> Option<usize> {
        candidates.iter().copied().min_by_key(|at| self.cost(*at))
    }

    fn cost(&self, at: usize) -> u64 {
        let weight = if self.is_whole(at) { COPY_COST } else { 1 };
        self.progress[at].estimate.unwrap_or(0).saturating_mul(weight)
    }

    /// A guess at the size of the reference's copy; 0 without an estimate.
    pub fn expected_rows(&self, at: usize) -> u64 {
        let page = self.analysis.references[at].page.as_ref();
        (self.cost(at) / COPY_COST).min(page.map_or(u64::MAX, |page| page.row_count))
    }

    /// The references that must be copied.
    pub fn required(&self) -> Vec<usize> {
        (0..self.progress.len()).filter(|at| self.is_required(*at)).collect()
    }

    /// The rows that the shards expect to examine for all of them.
    pub fn examined_rows(&self) -> u64 {
        let estimate = |at: usize| self.progress[at].estimate.filter(|_| self.is_required(at));
        let bounded = self.analysis.references.iter().enumerate().filter_map(|(at, table)| {
            // A lookup by a unique key finds at most one row for each row of another copy.
            let lookups = self.analysis.links.iter().filter(|link| {
                link.to.reference == at && table.keys().any(|(_, key)| key == [link.to.column])
            });
            let bounds = lookups.filter_map(|link| estimate(link.from.reference));
            Some(bounds.fold(estimate(at)?, u64::min))
        });
        bounded.fold(0, u64::saturating_add)
    }

    pub(super) fn row_count(&self, at: usize) -> u64 {
        self.progress[at].row_count
    }

    /// Whether nothing limits the reference's rows.
    pub fn is_whole(&self, at: usize) -> bool {
        let table = &self.analysis.references[at];
        table.filters.is_empty()
            && table.summary.is_none()
            && table.page.is_none()
            && self.keys_for(at).next().is_none()
    }

    /// The number of rows that reading it is expected to return at least. InnoDB's estimates are rough.
    pub fn min_rows(&self, at: usize) -> u64 {
        self.progress[at].estimate.filter(|_| self.is_whole(at)).unwrap_or(0) / 2
    }

    /// False if the query can also read the table itself.
    pub fn is_required(&self, at: usize) -> bool {
        self.analysis.references[at].need == Need::Copy
    }

    /// The number of rows beyond which a copy is of no use.
    pub fn max_rows(&self, at: usize) -> u64 {
        if self.is_required(at) { u64::MAX } else { KEYS_MAX as u64 }
    }

    /// The name of the reference's table.
    pub fn table(&self, at: usize) -> &'c str {
        self.analysis.references[at].table
    }

    /// Notes a fetched row's keys, and appends it to a list of `VALUES`.
    pub fn add_row(&mut self, at: usize, row: &[Cell<'_>], values: &mut Vec<u8>) -> Result<()> {
        let (analysis, max_bytes) = (&self.analysis, KEYS_BYTES_MAX / self.keys.len().max(1));
        for (Link { from, to }, keys) in &mut self.keys {
            if from.reference == at
                && !keys.is_abandoned
                && self.progress[to.reference].is_copied.is_none()
            {
                let (source, target) = (analysis.column(*from), analysis.column(*to));
                for value in analysis.references[at].cells_of(from.column).filter_map(|it| row[it])
                {
                    keys.insert(key_literal(value, source, target), max_bytes);
                }
            }
        }
        self.progress[at].row_count += 1;
        for (position, (encoding, cell)) in self.progress[at].encodings.iter().zip(row).enumerate()
        {
            values.push(if position == 0 { b'(' } else { b',' });
            encoding.write(*cell, values)?;
        }
        values.push(b')');
        Ok(())
    }

    /// Ends a reference: all its rows were added, or the query is to read the table itself.
    pub fn finish(&mut self, at: usize, is_copied: bool) {
        self.progress[at].is_copied = Some(is_copied);
        self.keys.retain(|(link, _)| {
            link.to.reference != at && (is_copied || link.from.reference != at)
        });
        for (link, _) in self.keys.iter().filter(|(link, _)| link.from.reference == at) {
            self.progress[link.to.reference].estimate = None;
        }
    }

    /// The memory that the keys take.
    pub fn size_bytes(&self) -> usize {
        self.keys.iter().map(|(_, keys)| keys.size_bytes).sum()
    }

    pub(super) fn keys_for(&self, at: usize) -> impl Iterator<Item = (usize, &Keys)> {
        let known = self.keys.iter().filter(move |(link, keys)| {
            link.to.reference == at
                && !keys.is_abandoned
                && self.progress[link.from.reference].is_copied == Some(true)
        });
        known.map(|(link, keys)| (link.to.column, keys))
    }

    /// The client's statement for the copies, and their tables in the order of creation.
    pub fn rewrite(&self) -> Result<(Query<'static>, Vec<TemporaryTable>)> {
        let mut rewriter = self.rewriter();
        rewriter.write(Span::new(0, self.analysis.planner.sql.len() as u32))?;
        let tables = rewriter.uses.iter().enumerate().filter_map(|(at, uses)| {
            Some(TemporaryTable::new(&self.analysis, at, (*uses)?, self.progress[at].row_count))
        });
        let tables = tables.collect();
        Ok((rewriter.text.on_primary(), tables))
    }

    /// For each reference of which too few rows may have been read, a query for [`Self::passes`].
    pub fn checks(&self) -> Result<Vec<(usize, Query<'static>)>> {
        let mut checks = Vec::new();
        for (at, (table, progress)) in
            self.analysis.references.iter().zip(&self.progress).enumerate()
        {
            let page = table.page.as_ref().filter(|page| {
                progress.is_copied == Some(true) && progress.row_count >= page.row_count
            });
            let Some(check) = page.and_then(|page| page.check.as_ref()) else { continue };
            let mut rewriter = self.rewriter();
            match check.head {
                Some(head) => rewriter.write(head)?,
                None => _ = rewriter.text.push("SELECT 1"),
            }
            rewriter.text.push(" ");
            rewriter.write(check.clauses)?;
            rewriter.text.push(" ");
            rewriter.write(check.locking)?;
            checks.push((at, rewriter.text.on_primary()));
        }
        Ok(checks)
    }

    /// Takes the number of rows of a check. If they are too few, more are read after [`Self::restart`].
    pub fn passes(&mut self, at: usize, row_count: u64) -> bool {
        let table = &mut self.analysis.references[at];
        let is_locking = !table.locking.is_empty();
        let Some(page) = &mut table.page else { return true };
        let missing = page.check.as_ref().map_or(0, |check| check.limit.saturating_sub(row_count));
        if missing > 0 {
            let added = if is_locking {
                missing.max(page.row_count / 4)
            } else {
                page.row_count.saturating_mul(7)
            };
            page.row_count = page.row_count.saturating_add(added);
        }
        missing == 0
    }

    fn rewriter(&self) -> Rewriter<'_, 'c> {
        Rewriter::new(
            &self.analysis,
            self.progress.iter().map(|progress| progress.is_copied == Some(true)),
        )
    }

    /// A line for each reference that must be copied.
    pub(crate) fn describe(&self) -> String {
        let (analysis, mut text) = (&self.analysis, String::new());
        let compact = |sql: &[u8]| {
            Vec::from_iter(crate::decode_name(sql).split_whitespace())
                .join(" ")
                .replace("( `", "(`")
        };
        for (at, table) in
            analysis.references.iter().enumerate().filter(|(at, _)| self.is_required(*at))
        {
            let columns =
                Vec::from_iter(table.columns.iter().map(|at| &*table.schema.columns[*at].name));
            text += &format!("  {}: {}", compact(&table.source), columns.join(", "));
            for filter in &table.filters {
                text += &format!("; where {}", compact(&filter.sql));
            }
            for Link { from, to } in analysis.links.iter().filter(|link| link.to.reference == at) {
                let [from_name, to_name] = [from, to].map(|origin| &analysis.column(*origin).name);
                text += &format!(
                    "; by {to_name} if {}.{from_name} is read first",
                    self.table(from.reference)
                );
            }
            if let Some(page) = &table.page {
                text += &format!("; the first {} rows", page.row_count);
            }
            if self.without(at).is_some() {
                text += "; if they are many, the other tables go to its shards instead";
            }
            text += "\n";
        }
        text
    }
}

/// How many rows a server examines in the time that one takes to copy.
const COPY_COST: u64 = 10;
