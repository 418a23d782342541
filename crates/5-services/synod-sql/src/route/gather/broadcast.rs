//! Leaves the large tables of a query on their shards, and sends the copies of the others there.
//!
//! The rewritten query is planned like a client's, with a catalog in which the copies are copied tables. So
//! the proof that each shard can compute a part is that of `placement.rs`.

use super::analysis::Analysis;
use super::reference::Need;
use super::schedule::Gathering;
use super::table::TemporaryTable;
use super::text::{COPY_PREFIX, Edit, Rewriter, copy_name};
use crate::syntax::{Body, Span};
use crate::{
    Catalog, ColumnSchema, Context, Distribution, Gather, Kind, Merge, Plan, Query, Statement,
    Table,
};

/// A query for the shards of its large tables.
pub struct BroadcastJoin {
    /// Each of these shards needs them.
    pub tables: Vec<TemporaryTable>,
    pub queries: Vec<Query<'static>>,
    /// `None` if one shard has the whole result.
    pub merge: Option<Merge>,
}

impl<'c> Gathering<'c> {
    /// Whether it is worth asking for [`Self::without`].
    pub(super) fn may_stay(&self, at: usize) -> bool {
        let Analysis { references, options, planner, .. } = &self.analysis;
        self.may_broadcast
            && !options.copies_all
            && !planner.statement.features.session.pins_connection
            && references.len() > 1
            && references[at].shard_key.is_some()
    }

    /// A gathering for a [`BroadcastJoin`] that does not copy this reference, if there is one.
    pub fn without(&self, at: usize) -> Option<Gathering<'c>> {
        (self.may_stay(at) && self.analysis.can_broadcast()).then_some(())?;
        let gather = Gather { reason: String::new(), whole_tables: Vec::new() };
        let mut analysis =
            Analysis::new(self.analysis.planner, &gather, self.analysis.options).ok()?;
        for (reference, table) in analysis.references.iter_mut().enumerate() {
            // No single shard can tell whether such a page is full.
            let page = table.page.take_if(|page| page.check.is_some());
            let place = page.and_then(|page| page.check?.missing_order);
            analysis.edits.extend(place.map(|span| (span, Edit::Order(reference))));
        }
        let stays = analysis.staying_with(at)?;
        for (table, stays) in analysis.references.iter_mut().zip(stays) {
            table.need = if stays { Need::Original } else { Need::Copy };
            // The merge needs the aggregates as they are.
            table.possible_summary.take_if(|it| it.is_result && !it.totals.edits.is_empty());
        }
        let mut other = Gathering::of(analysis);
        other.forbid_broadcast();
        other.adopt_estimates(self);
        Some(other)
    }

    /// From now on, [`Self::without`] finds nothing.
    pub fn forbid_broadcast(&mut self) {
        self.may_broadcast = false;
    }

    /// For a result of [`Self::without`] whose references have been read.
    pub fn broadcast_join(&self) -> Option<BroadcastJoin> {
        let references = self.analysis.references.iter();
        let stays = Vec::from_iter(references.map(|table| table.need != Need::Copy));
        self.analysis.broadcast_join(&stays, &|at| self.row_count(at))
    }
}

impl Analysis<'_> {
    pub fn calls_routine(&self) -> bool {
        let (statement, catalog) = (self.planner.statement, self.planner.catalog);
        statement.names_program(catalog)
            && statement.reach(catalog).programs.iter().any(|program| program.is_routine())
    }

    fn can_broadcast(&self) -> bool {
        let (statement, sql) = (self.planner.statement, self.planner.sql);
        matches!((&statement.body, &statement.kind), (Body::Select(_), Kind::Read))
            && !statement.features.is_staged
            && !self.calls_routine()
            && self.references.iter().all(|table| table.alias.is_some() && !table.skips_locked())
            // The copies have no defaults there.
            && !self.has_word(Span::new(0, sql.len() as u32), "default")
            && find(sql, COPY_PREFIX).is_none()
    }

    /// For each reference, whether it stays. As many as possible do.
    fn staying_with(&self, at: usize) -> Option<Vec<bool>> {
        let (all, catalog) = (0..self.references.len(), self.planner.catalog);
        let distributed = Vec::from_iter(all.clone().filter(|other| {
            catalog.tables.get(self.references[*other].table).is_some_and(Table::is_distributed)
        }));
        let attempt = |chosen: &[usize]| {
            let stays = Vec::from_iter(all.clone().map(|other| chosen.contains(&other)));
            self.broadcast_join(&stays, &|_| 0).map(|_| stays)
        };
        attempt(&distributed).or_else(|| {
            let others = &distributed[..distributed.len().min(SEARCHED_TABLES_MAX)];
            let mut pairs = others.iter().map(|other| vec![at, *other]);
            let mut chosen = pairs.find(|pair| attempt(pair).is_some())?;
            for other in others {
                chosen.push(*other);
                if attempt(&chosen).is_none() {
                    chosen.pop();
                }
            }
            attempt(&chosen)
        })
    }

    fn broadcast_join(
        &self,
        stays: &[bool],
        row_count: &dyn Fn(usize) -> u64,
    ) -> Option<BroadcastJoin> {
        let (planner, context) = (self.planner, self.planner.context);
        let mut rewriter = Rewriter::new(self, stays.iter().map(|stays| !stays));
        rewriter.write(Span::new(0, planner.sql.len() as u32)).ok()?;
        let Rewriter { text, uses, .. } = rewriter;
        let catalog = self.catalog_with_copies(&uses).filter(|_| stays.contains(&false))?;
        let (statement, _) = Statement::parse(&text.sql, &catalog, planner.statement.mode).ok()?;
        let parameters = Vec::from_iter(text.parameters.iter().map(|at| context.parameters[*at]));
        let context = Context { catalog: &catalog, parameters: &parameters, ..*context };
        let (planned, merge) = match statement.plan(&context).ok()? {
            Plan::Scatter(queries, merge) => (queries, Some(merge)),
            Plan::Single(query) => (vec![query], None),
            _ => return None,
        };
        let (mut queries, mut counts) = (Vec::new(), uses.clone());
        for Query { shard, sql, parameters } in planned {
            let mut sql = sql.into_owned();
            if !catalog.is_mariadb() {
                counts.clone_from(&uses);
                rename_repeats(&mut sql, &mut counts);
            }
            let parameters = Some(match parameters {
                Some(own) => own.into_iter().map(|at| text.parameters[at]).collect(),
                None => text.parameters.clone(),
            });
            queries.push(Query { shard, sql: sql.into(), parameters });
        }
        let tables = counts
            .into_iter()
            .enumerate()
            .filter_map(|(at, count)| Some(TemporaryTable::new(self, at, count?, row_count(at))));
        Some(BroadcastJoin { tables: tables.collect(), queries, merge })
    }

    /// `None` if a shard cannot define one of them.
    fn catalog_with_copies(&self, uses: &[Option<usize>]) -> Option<Catalog> {
        let real = self.planner.catalog;
        let mut catalog = Catalog {
            server_version: real.server_version.clone(),
            ignores_table_case: real.ignores_table_case,
            shards: real.shards.clone(),
            ..Catalog::default()
        };
        for (at, (table, count)) in self.references.iter().zip(uses).enumerate() {
            let Some(count) = count else {
                catalog.tables.insert(table.table.into(), real.tables.get(table.table)?.clone());
                continue;
            };
            let mut schema = table.schema.clone();
            schema.columns = table.copied_columns().cloned().collect();
            // Servers show a question mark for some characters in the labels of an ENUM or SET.
            let is_unknown = |column: &ColumnSchema| column.column_type.contains(['?', '\u{fffd}']);
            if table.need == Need::Original || schema.columns.iter().any(is_unknown) {
                return None;
            }
            let copy = Table {
                distribution: Distribution::Copied(real.shards.keys().copied().collect()),
                schema: Some(schema),
                moved_at: 0,
                was_dropped: false,
                is_paused: false,
            };
            catalog.tables.extend((0..*count).map(|repeat| (copy_name(at, repeat), copy.clone())));
        }
        Some(catalog)
    }
}

/// A merge repeats the expressions that it sorts by, but MySQL cannot open a temporary table twice.
fn rename_repeats(sql: &mut Vec<u8>, uses: &mut [Option<usize>]) {
    for (at, count) in uses.iter_mut().enumerate() {
        let Some(count) = count else { continue };
        let names = Vec::from_iter((0..*count).map(|it| format!("`{}`", copy_name(at, it))));
        for name in names {
            let Some(first) = find(sql, &name) else { continue };
            while let Some(offset) = find(&sql[first + 1..], &name) {
                let start = first + 1 + offset;
                sql.splice(start + 1..start + name.len() - 1, copy_name(at, *count).into_bytes());
                *count += 1;
            }
        }
    }
}

fn find(sql: &[u8], part: &str) -> Option<usize> {
    sql.windows(part.len()).position(|window| window == part.as_bytes())
}

/// Each takes up to two plans.
const SEARCHED_TABLES_MAX: usize = 16;
