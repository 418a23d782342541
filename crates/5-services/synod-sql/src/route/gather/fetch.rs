//! The queries that read a reference's rows. Each names one table, and is routed like a client's.

use synod_mysql_wire::Cell;

use super::schedule::Gathering;
use super::text::Text;
use super::values::{equality, selected};
use crate::route::Planner;
use crate::route::placement::Placement;
use crate::route::planner::{Result, refuse};
use crate::syntax::{Body, Op, Operator, Relation, Select};
use crate::{Catalog, Merge, Plan, SqlMode, Statement, quote_name};

/// A query that a [`Gathering`] needs.
#[derive(Clone)]
pub struct Fetch {
    text: Text,
    mode: FetchMode,
    sql_mode: SqlMode,
    /// The length of the text after the query that reads the table, if that is a derived one.
    outer_bytes: usize,
    /// It takes one row of each group, which the SQL mode `ONLY_FULL_GROUP_BY` forbids.
    pub has_loose_columns: bool,
}

impl Fetch {
    /// The statement to route.
    pub fn parse(&self, catalog: &Catalog) -> Result<Statement> {
        let (mut statement, _) = Statement::parse(&self.text.sql, catalog, self.sql_mode)?;
        statement.features.fetch = Some(self.mode);
        statement.features.calls_unknown_function = false;
        Ok(statement)
    }

    /// The same with a locking clause, which it must not have yet.
    #[must_use]
    pub fn with_shared_locks(&self) -> Self {
        let mut locking = self.clone();
        let (sql, end) = (&mut locking.text.sql, self.text.sql.len() - self.outer_bytes);
        sql.splice(end..end, *b" LOCK IN SHARE MODE");
        locking
    }

    /// For each `?`, its position among the client's parameters.
    pub fn parameters(&self) -> &[usize] {
        &self.text.parameters
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FetchMode {
    Merged,
    /// The order and limit apply to each shard.
    Concatenated,
    /// Returns each shard's `EXPLAIN`.
    Explained,
}

impl Statement {
    /// Whether it is part of another statement's [`Gathering`].
    pub fn is_fetch(&self) -> bool {
        self.features.fetch.is_some()
    }

    /// Whether it is such a part that reads rows without locks.
    pub fn is_unlocked_fetch(&self) -> bool {
        self.features.fetch.is_some_and(|mode| mode != FetchMode::Explained)
            && !self.has_locking_read()
    }

    /// Whether, in addition, its result depends only on the stored rows.
    pub fn is_plain_fetch(&self) -> bool {
        self.is_unlocked_fetch() && !self.features.is_volatile
    }

    /// False for the queries that gathering any statement comes down to, which would otherwise recurse.
    pub fn can_be_gathered(&self) -> bool {
        self.features.fetch.is_none_or(|mode| mode == FetchMode::Merged)
    }
}

impl<'a> Planner<'a, '_> {
    pub(in crate::route) fn fetch(self, select: &Select) -> Result<Plan<'a>> {
        // Each shard ranks the rows of a summary on its own.
        if let Some(Relation::Derived { select, .. }) = &select.from {
            return self.fetch(select);
        }
        let (placement, scope) = Placement::of(self, select)?;
        let sufficient = placement.sufficient_shards();
        let mut queries = match sufficient.get(..1) {
            Some(first) => self.on_each(first),
            None => self.on_each(placement.split(&scope)?.1),
        };
        if self.statement.features.fetch == Some(FetchMode::Explained) {
            queries.iter_mut().for_each(|query| {
                query.sql = [b"EXPLAIN FORMAT=TRADITIONAL ", &*query.sql].concat().into()
            });
        }
        Ok(Plan::Scatter(queries, Merge::default()))
    }
}

impl Gathering<'_> {
    /// The queries for a reference's rows, one per batch of keys. No shard returns more than `max_rows`.
    pub fn fetches(&self, at: usize, max_rows: u64) -> Vec<Fetch> {
        let table = &self.analysis.references[at];
        let is_checked = table.page.as_ref().is_some_and(|page| page.check.is_some());
        let mode = if is_checked { FetchMode::Merged } else { FetchMode::Concatenated };
        self.conditions(at)
            .into_iter()
            .map(|condition| self.rows_query(at, &condition, max_rows, mode))
            .collect()
    }

    /// Asks the shards for the cost of the first of [`Self::fetches`], unless it is known.
    pub fn estimate_query(&self, at: usize) -> Option<Fetch> {
        if self.has_estimate(at) {
            return None;
        }
        Some(self.rows_query(at, self.conditions(at).first()?, u64::MAX, FetchMode::Explained))
    }

    /// Returns the references that the query locks without `SKIP LOCKED`, and that have filters and a unique
    /// key. The key rules out SQL views, whose own subqueries could take the snapshot.
    pub fn filtered_locks(&self) -> Vec<usize> {
        let tables = self.analysis.references.iter().enumerate().filter(|(_, table)| {
            !table.locking.is_empty()
                && !table.skips_locked()
                && !table.filters.is_empty()
                && !table.schema.unique_keys.is_empty()
        });
        tables.map(|(at, _)| at).collect()
    }

    /// Whether the reference's filters are the query's whole `WHERE`, and its fetches have the query's limit.
    pub fn selects_exactly(&self, at: usize) -> bool {
        let Body::Select(select) = &self.analysis.planner.statement.body else { return false };
        let (table, mut pending) = (&self.analysis.references[at], Vec::from_iter(&select.filter));
        while let Some(condition) = pending.pop() {
            match condition.op {
                _ if table.satisfied.contains(&condition.span) => {}
                Op::Scalar(Operator::And) => pending.extend(&condition.args),
                _ => return false,
            }
        }
        select.filter.is_some() && (select.limit.is_none() || table.page.is_some())
    }

    /// Returns how many tables the query locks, or `None` if the router does not know all its tables.
    pub fn locked_table_count(&self) -> Option<usize> {
        let references = &self.analysis.references;
        (references.len() == self.analysis.planner.statement.tables.len())
            .then(|| references.iter().filter(|table| !table.locking.is_empty()).count())
    }

    /// For `SKIP LOCKED` with a limit: how many rows to lock. Other sessions would skip any further ones.
    pub fn rows_to_lock(&self, at: usize) -> Option<u64> {
        let table = &self.analysis.references[at];
        table.page.as_ref().filter(|_| table.skips_locked()).map(|page| page.row_count)
    }

    /// Identifies the first rows, without locking them.
    pub fn candidates_query(&self, at: usize, count: u64) -> Result<Fetch> {
        let mut query = self.select_from(at, &self.identity(at)?.1);
        query.push(" WHERE ").append(&self.conditions(at).pop().unwrap_or(Text::new("FALSE")));
        self.push_order(at, count, &mut query);
        Ok(self.fetch(query, FetchMode::Merged))
    }

    /// The condition for a row of [`Self::candidates_query`].
    pub fn candidate(&self, at: usize, row: &[Cell<'_>]) -> Result<String> {
        let columns = &self.analysis.references[at].schema.columns;
        let parts = self
            .identity(at)?
            .1
            .into_iter()
            .zip(row)
            .map(|(at, cell)| equality(&columns[at], *cell));
        Ok(Vec::from_iter(parts).join(" AND "))
    }

    /// Locks and reads those of the candidates that are free and still pass the filters.
    pub fn lock_query(&self, at: usize, candidates: &[String]) -> Result<Fetch> {
        let (table, index) = (&self.analysis.references[at], quote_name(self.identity(at)?.0));
        let mut query = self.select_from(at, &table.columns);
        query.push(
            self.analysis.encode(&format!(
                " FORCE INDEX ({index}) WHERE ({}) AND ",
                candidates.join(" OR ")
            )),
        );
        query.append(&Text::combine(table.filters.clone(), " AND ").unwrap_or(Text::new("TRUE")));
        query.push(format!(" LIMIT {} {}", candidates.len(), table.locking));
        Ok(self.fetch(query, FetchMode::Concatenated))
    }

    /// A unique index, and its columns with the shard key.
    fn identity(&self, at: usize) -> Result<(&str, Vec<usize>)> {
        let table = &self.analysis.references[at];
        let Some((key, mut columns)) = table.keys().next() else {
            return refuse(format_args!(
                "SKIP LOCKED with LIMIT needs a primary key on `{}`",
                table.table
            ));
        };
        columns.extend(table.shard_key.filter(|key| !columns.contains(key)));
        Ok((&key.name, columns))
    }

    /// Together they select the needed rows.
    pub(super) fn conditions(&self, at: usize) -> Vec<Text> {
        let table = &self.analysis.references[at];
        let (mut common, mut batched) = (table.filters.clone(), Vec::new());
        let mut known = Vec::from_iter(self.keys_for(at));
        known.sort_by_key(|(_, keys)| keys.count());
        for (column, keys) in known.into_iter().take(KEY_LISTS_MAX) {
            let column = &table.schema.columns[column];
            let name = quote_name(&column.name);
            let lists = keys
                .batches()
                .into_iter()
                .map(|list| Text::new(self.analysis.encode(&format!("{name} IN ({list})"))));
            // Two batches may find one row, which only a key of the copy can detect.
            let has_key = table.summary.is_none() && table.keys().next().is_some();
            let can_batch = table.page.is_none() && (column.is_integer() || has_key);
            match lists.len() {
                0 => return Vec::new(),
                1 => common.extend(lists),
                _ if can_batch && batched.is_empty() => batched.extend(lists),
                _ => {}
            }
        }
        let with = |batch| {
            Text::combine(common.iter().cloned().chain(batch), " AND ").unwrap_or(Text::new("TRUE"))
        };
        if batched.is_empty() {
            vec![with(None)]
        } else {
            batched.into_iter().map(Some).map(with).collect()
        }
    }

    fn rows_query(&self, at: usize, condition: &Text, max_rows: u64, mode: FetchMode) -> Fetch {
        let table = &self.analysis.references[at];
        let (mut query, mut has_loose_columns) = (self.select(at, &table.columns), false);
        let mut rows = Text::new(" FROM ");
        rows.push(&table.source).push(" WHERE ").append(condition);
        let groups = table.summary.as_ref().map(|summary| match &summary.groups[..] {
            // Unlike an aggregate without groups, it gives no row for an empty table.
            [] => (b"''".to_vec(), &summary.first_rows),
            all => (self.analysis.encode(&all.join(", ")), &summary.first_rows),
        });
        let mut inner_end = None;
        match groups {
            None => _ = query.append(&rows),
            Some((groups, None)) => {
                has_loose_columns = true;
                query.append(&rows).push(" GROUP BY ").push(groups).push(" ORDER BY NULL");
            }
            Some((groups, Some((order, count)))) => {
                let names = Vec::from_iter(table.copied_columns().map(|it| quote_name(&it.name)));
                query.push(" FROM (SELECT ").push(self.analysis.encode(&names.join(", ")));
                query.push(", ROW_NUMBER() OVER (PARTITION BY ").push(groups);
                push_terms(order, &mut query);
                query.push(") AS _synod_rank").append(&rows);
                inner_end = Some(query.sql.len());
                query.push(format!(") AS ranked WHERE _synod_rank <= {count}"));
            }
        }
        self.push_order(
            at,
            table.page.as_ref().map_or(max_rows, |page| page.row_count.min(max_rows)),
            &mut query,
        );
        query.push(" ").push(&table.locking);
        let outer_bytes = inner_end.map_or(0, |end| query.sql.len() - end);
        Fetch { has_loose_columns, outer_bytes, ..self.fetch(query, mode) }
    }

    fn select<'p>(&self, at: usize, columns: impl IntoIterator<Item = &'p usize>) -> Text {
        let table = &self.analysis.references[at];
        let own = columns.into_iter().map(|at| selected(&table.schema.columns[*at]));
        let list = Vec::from_iter(own.chain(table.totals().iter().map(|total| total.sql.clone())));
        Text::new(self.analysis.encode(&format!("SELECT {}", list.join(", "))))
    }

    fn select_from<'p>(&self, at: usize, columns: impl IntoIterator<Item = &'p usize>) -> Text {
        let mut query = self.select(at, columns);
        query.push(" FROM ").push(&self.analysis.references[at].source);
        query
    }

    fn push_order(&self, at: usize, limit: u64, query: &mut Text) {
        if let Some(page) = &self.analysis.references[at].page {
            push_terms(&page.order, query);
        }
        query.push(format!(" LIMIT {}", limit.min(i64::MAX as u64)));
    }

    fn fetch(&self, query: Text, mode: FetchMode) -> Fetch {
        let planner = self.analysis.planner;
        // A driver's timeout applies to each step.
        let mut text = if mode == FetchMode::Explained {
            Text::default()
        } else {
            self.analysis.original(planner.statement.features.prefix)
        };
        text.push(" ").append(&query);
        Fetch {
            text,
            mode,
            sql_mode: planner.statement.mode,
            outer_bytes: 0,
            has_loose_columns: false,
        }
    }
}

fn push_terms(order: &[Text], query: &mut Text) {
    for (position, term) in order.iter().enumerate() {
        query.push(if position == 0 { " ORDER BY " } else { ", " }).append(term);
    }
}

/// The shortest lists are used. More would rarely exclude further rows.
const KEY_LISTS_MAX: usize = 4;
