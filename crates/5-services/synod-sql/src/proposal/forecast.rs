//! How the observed statements would run under a proposal, and how much they would copy after growth.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use synod_mysql_wire::{SqlError, code};

use super::workload::with_plan;
use super::{Proposal, Workload};
use crate::limits::KEYS_MAX;
use crate::{
    Context, Distribution, Gather, GatherOptions, Gathering, Plan, RowSource, RowWrite, Statement,
};

/// The factor by which every table is assumed to grow.
pub const GROWTH: u64 = 10;

/// The executions that use a table of the proposal, by how they would run.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Forecast {
    pub one_shard: u64,
    pub several_shards: u64,
    /// Gathered, or row by row.
    pub in_steps: u64,
    pub refused: u64,
    /// Executions on any table of which the nodes have no example.
    pub omitted: u64,
    pub risks: Vec<Risk>,
    /// The sampled `REPEATABLE READ` transactions, and those of them that would read several shards.
    #[serde(default)]
    pub transactions: u64,
    #[serde(default)]
    pub transactions_across_shards: u64,
}

/// A statement that would fail, at once or after growth.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Risk {
    /// Without its values.
    pub statement: String,
    pub count: u64,
    pub reason: String,
}

/// What a gathered statement reads. The servers must supply the sizes.
#[derive(Debug)]
pub struct Demand {
    /// Its reason says why the statement is gathered.
    pub risk: Risk,
    pub inputs: Vec<Input>,
}

/// One reference to a table in a [`Demand`].
#[derive(Debug, Default)]
pub struct Input {
    pub table: String,
    pub columns: Vec<String>,
    /// A query for the rows that pass its own conditions.
    pub select: Vec<u8>,
    /// The number of those rows today, which the caller sets.
    pub rows: u64,
    /// The size of one in a copy, which the caller sets.
    pub row_bytes: u64,
    /// If the shards reduce its rows: the expressions that they group by, and the rows kept of each group.
    pub summary: Option<(Vec<String>, u64)>,
    /// After growth. The caller sets it for a summary.
    pub max_rows: Option<u64>,
    pub(crate) table_rows: u64,
    /// The inputs whose keys limit its rows, each with whether a key finds at most one row.
    pub(crate) limited_by: Vec<(usize, bool)>,
    /// The inputs that are copied if the statement runs on this one's shards. `None` if it cannot.
    pub(crate) sent: Option<Vec<usize>>,
    /// Whether it is copied if the statement runs on the primary shard.
    pub(crate) is_gathered: bool,
}

impl Workload {
    /// The forecast has only the refusals as risks. The demands may add others.
    pub fn forecast(
        &mut self,
        proposal: &Proposal,
        rule: &Distribution,
    ) -> (Forecast, Vec<Demand>) {
        self.place(proposal, rule);
        let mut forecast = Forecast { omitted: self.omitted, ..Forecast::default() };
        let mut demands = Vec::new();
        for shape in &self.shapes {
            if !proposal.tables.iter().any(|table| shape.uses(&table.name)) {
                continue;
            }
            let risk = |reason: String| Risk {
                statement: shape.statement.without_values(&self.trial),
                count: shape.count,
                reason,
            };
            with_plan(&shape.statement, &self.trial, &mut |statement, context, plan| {
                let mut add = |reason, inputs| demands.push(Demand { risk: risk(reason), inputs });
                let checked = plan.and_then(|plan| {
                    self.demands(statement, context, &plan, &mut add).map(|()| plan)
                });
                let total = match checked {
                    Ok(Plan::Gather(_) | Plan::RowByRow) => &mut forecast.in_steps,
                    Ok(Plan::Scatter(..) | Plan::NeedsParents(..)) => &mut forecast.several_shards,
                    Ok(Plan::Write(write))
                        if write.queries.len() + write.unique_checks.len() > 1 =>
                    {
                        &mut forecast.several_shards
                    }
                    Ok(_) => &mut forecast.one_shard,
                    Err(error) if error.code == code::NOT_SUPPORTED => {
                        forecast.risks.push(risk(error.message));
                        &mut forecast.refused
                    }
                    // One server rejects it too.
                    Err(_) => return,
                };
                *total += shape.count;
            });
        }
        for reads in &self.transactions {
            forecast.transactions += 1;
            forecast.transactions_across_shards += u64::from(self.spans_shards(reads));
        }
        (forecast, demands)
    }

    fn spans_shards(&self, reads: &[Statement]) -> bool {
        let (mut shards, mut spans) = (BTreeSet::new(), false);
        for read in reads {
            with_plan(read, &self.trial, &mut |_, _, plan| match plan {
                Ok(Plan::Single(query)) => _ = shards.insert(query.shard),
                // A session prefers a shard that it has read, and otherwise takes the first.
                Ok(Plan::AnyOf(queries))
                    if !queries.iter().any(|query| shards.contains(&query.shard)) =>
                {
                    shards.extend(queries.first().map(|query| query.shard));
                }
                Ok(Plan::Scatter(..) | Plan::Gather(_)) => spans = true,
                _ => {}
            });
        }
        spans || shards.len() > 1
    }

    /// Reports the reason and the inputs of each gathering that the plan needs.
    fn demands(
        &self,
        statement: &Statement,
        context: &Context<'_>,
        plan: &Plan<'_>,
        add: &mut dyn FnMut(String, Vec<Input>),
    ) -> Result<(), SqlError> {
        match plan {
            Plan::Gather(gather) => {
                add(gather.reason.clone(), self.inputs(statement, context, gather)?)
            }
            Plan::Scatter(_, merge)
                if merge.grouping.as_ref().is_some_and(|it| !it.sort.is_empty()) =>
            {
                let reason = "its groups may be too many to sort in memory".to_owned();
                let gather = Gather { reason, whole_tables: Vec::new() };
                // One that cannot be gathered still runs while its groups are few.
                if let Ok(inputs) = self.inputs(statement, context, &gather) {
                    add(gather.reason, inputs);
                }
            }
            Plan::RowByRow => {
                for sql in self.selects(statement, context)? {
                    let (select, _) = Statement::parse(&sql, context.catalog, context.mode)?;
                    self.demands(&select, context, &select.plan(context)?, add)?;
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// The queries that find the rows of a write.
    fn selects(&self, write: &Statement, context: &Context<'_>) -> Result<Vec<Vec<u8>>, SqlError> {
        let mut schemas = BTreeMap::new();
        for reference in write.undistributed_tables(context) {
            let text = String::from_utf8_lossy(&reference).replace('`', "");
            if let Some(facts) = text.rsplit('.').next().and_then(|name| self.tables.get(name)) {
                schemas.insert(reference, facts.schema.clone());
            }
        }
        Ok(match write.plan_rows(context, &schemas)? {
            RowWrite::Change(changes) => changes.into_iter().map(|change| change.select).collect(),
            RowWrite::Insert(insert) => match insert.source {
                RowSource::Select(select) => vec![select],
                RowSource::Values(rows) => {
                    rows.into_iter().filter_map(|row| row.1).take(1).collect()
                }
            },
        })
    }

    fn inputs(
        &self,
        statement: &Statement,
        context: &Context<'_>,
        gather: &Gather,
    ) -> Result<Vec<Input>, SqlError> {
        let mut options = GatherOptions { has_fixed_time: true, ..GatherOptions::default() };
        for name in statement.unsharded_tables(context.catalog) {
            options
                .schemas
                .extend(self.tables.get(&name).map(|facts| (name, facts.schema.clone())));
        }
        let mut inputs = Gathering::new(statement, context, gather, &options)?.inputs();
        for input in &mut inputs {
            input.table_rows = self.tables.get(&input.table).map_or(0, |facts| facts.rows);
        }
        Ok(inputs)
    }
}

impl Demand {
    /// The bytes that the cheapest way to run it copies after growth, and the table that has most of them.
    pub fn size_after_growth(&self) -> (u64, &str) {
        let mut rows = Vec::from_iter(self.inputs.iter().map(|input| {
            input.rows.saturating_mul(GROWTH).min(input.max_rows.unwrap_or(u64::MAX))
        }));
        for _ in &self.inputs {
            for (at, input) in self.inputs.iter().enumerate() {
                for &(from, is_unique) in &input.limited_by {
                    let ratio = input.table_rows.div_ceil(self.inputs[from].table_rows.max(1));
                    if rows[from] <= KEYS_MAX as u64 {
                        let rows_per_key = if is_unique { 1 } else { ratio.max(1) };
                        rows[at] = rows[at].min(rows[from].saturating_mul(rows_per_key));
                    }
                }
            }
        }
        let size = |at: &usize| rows[*at].saturating_mul(self.inputs[*at].row_bytes);
        let total = |copies: &[usize]| copies.iter().map(size).fold(0, u64::saturating_add);
        let gathered = Vec::from_iter((0..rows.len()).filter(|at| self.inputs[*at].is_gathered));
        let ways = self.inputs.iter().filter_map(|input| input.sent.as_ref());
        let best =
            ways.fold(&gathered, |best, way| if total(way) < total(best) { way } else { best });
        let largest = best.iter().copied().max_by_key(size);
        (total(best), largest.map_or("", |at| self.inputs[at].table.as_str()))
    }
}
