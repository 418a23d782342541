//! Lets the shards reduce a large table to a few rows for each group that a query block cannot tell apart.
//!
//! Rows are in one group if they are identical in all columns that the block uses, not counting conditions
//! that all copied rows satisfy. Such rows have the same partners in every join. So a block with `LIMIT n`
//! needs the first n of a group, and one that ignores duplicates needs any one. For a block with aggregates,
//! that row also carries the group's totals (`totals.rs`). A group may come from several shards.

use std::collections::BTreeSet;

use super::analysis::{Analysis, Place};
use super::names::{Names, Source};
use super::text::Text;
use super::totals::Totals;
use super::values::{Encoding, selected};
use crate::quote_name;
use crate::syntax::{CLOCKS, Expr, Op, Operator, Select, Span};

/// How a reference can be reduced.
#[derive(Default)]
pub struct Summary {
    /// The query block, with its `ORDER BY`.
    block: Span,
    /// The block is the outermost.
    pub is_result: bool,
    /// The parts of it whose columns may differ within a group.
    pub ignored: Vec<Span>,
    pub totals: Totals,
    /// The summary is unusable, because no quotient can replace one of its averages (`averages.rs`).
    pub changes_average: bool,
    /// The order within a group, and the number of its rows to copy.
    pub first_rows: Option<(Vec<Text>, u64)>,
    /// The expressions by which the shards group, once the summary is in use.
    pub groups: Vec<String>,
}

impl Analysis<'_> {
    pub fn find_summaries(&mut self, select: &Select, names: Names<'_>, place: Place<'_>) {
        for source in names.joined.sources.iter().take(SOURCES_MAX) {
            if let Some(at) = source.reference
                && self.references[at].shard_key.is_some()
                && self.references[at].locking.is_empty()
                && self.references[at].page.is_none()
            {
                let summary = self.summary(select, source, names, place);
                let table = &mut self.references[at];
                table.is_copied_for_average = summary.as_ref().is_some_and(|it| it.changes_average);
                table.possible_summary = summary.filter(|it| !it.changes_average);
            }
        }
    }

    fn summary(
        &self,
        select: &Select,
        source: &Source,
        names: Names<'_>,
        place: Place<'_>,
    ) -> Option<Summary> {
        let end = select.order.last().map_or(select.block.end, |term| term.expr.span.end);
        let block = Span::new(select.block.start, end);
        let mut summary = Summary { block, is_result: place.is_result, ..Summary::default() };
        let is_plain = !select.is_grouped() && !select.is_distinct && select.having.is_none();
        let has_star = select.items.iter().any(|item| match item.expr.op {
            Op::Star(table) => table.is_none_or(|it| self.planner.same_column(it, source.alias)),
            _ => false,
        });
        if is_plain && self.is_operand_of(select, "exists") {
            summary.ignored.push(select.head);
        } else if is_plain && select.limit.is_some() {
            let counts_all = self.planner.statement.features.session.calculates_found_rows;
            (!counts_all && !select.has_ties).then_some(())?;
            self.plan_first_rows(select, source.reference?, names, &mut summary)?;
        } else if has_star {
            return None;
        } else if select.is_grouped() {
            self.plan_totals(select, source, names, place, &mut summary)?;
        } else if !select.is_distinct && !self.is_operand_of(select, "in") {
            return None;
        }
        Some(summary)
    }

    /// Whether the block alone follows this keyword, and skips no rows.
    fn is_operand_of(&self, select: &Select, keyword: &str) -> bool {
        let (before, sql) = (&self.tokens[..self.token_at(select.block.start)], self.planner.sql);
        select.head.start == select.block.start
            && select.offset.is_none()
            && matches!(before, [.., word, open] if word.is(sql, keyword) && open.is(sql, "("))
    }

    fn plan_first_rows(
        &self,
        select: &Select,
        reference: usize,
        names: Names<'_>,
        summary: &mut Summary,
    ) -> Option<()> {
        let (planner, mut order) = (self.planner, Vec::new());
        for term in &select.order {
            let expr = self.sorted_by(select, &term.expr, names)?;
            if let Some(mut text) = self.on_table(expr, reference, names)
                && expr.reads_rows()
            {
                text.push(if term.is_descending { " DESC" } else { "" });
                order.push(text);
                summary.ignored.push(term.expr.span);
            }
        }
        let own = select.items.iter().map(|item| &item.expr);
        let own = own.filter(|expr| self.on_table(expr, reference, names).is_some());
        summary.ignored.extend(own.map(|expr| expr.span));
        let offset = planner.row_count(&select.offset).ok()?.unwrap_or(0);
        let count = planner.row_count(&select.limit).ok()??.saturating_add(offset);
        summary.first_rows = Some((order, count));
        // Without an order, consecutive pages would not fit together.
        (count == 1 || !select.order.is_empty()).then_some(())
    }

    /// The expression that an entry of `ORDER BY` certainly stands for, free of aliases.
    fn sorted_by<'e>(
        &self,
        select: &'e Select,
        term: &'e Expr,
        names: Names<'_>,
    ) -> Option<&'e Expr> {
        let expr = match term.bare_name() {
            Some(name) => self
                .planner
                .item_named(select, name)
                .or_else(|| self.is_unambiguous(term, names).then_some(term))?,
            None => self.planner.at_position(select, term)?,
        };
        let may_use_alias = expr.column().is_none()
            && self.tokens_in(expr.span).iter().any(|it| self.is_alias(it.span, &select.items));
        (!may_use_alias).then_some(expr)
    }

    /// Whether the filter that was derived from a condition is all of it.
    pub fn is_whole_filter(
        &self,
        expr: &Expr,
        reference: usize,
        is_optional: bool,
        names: Names<'_>,
    ) -> bool {
        let reads_clock = self.planner.statement.features.reads_clock;
        let may_change =
            reads_clock && !self.options.has_fixed_time && self.has_word(expr.span, CLOCKS);
        !may_change
            && (!matches!(expr.op, Op::Scalar(Operator::Or))
                || !is_optional && self.on_table(expr, reference, names).is_some())
    }

    /// Puts the reference's summary to use, unless it would be wrong or as large as the rows.
    pub fn summarize(&mut self, at: usize) -> Option<()> {
        let mut summary = self.references[at].possible_summary.take()?;
        let whole = Span::new(0, self.planner.sql.len() as u32);
        if self.is_sequential
            || self.has_outer_aggregate
            || self.has_volatile_call
            || self.calls_routine()
            || self.has_word(whole, "natural _rowid get_lock release_lock")
            || summary.totals.edits.iter().any(|(span, _)| self.edits.contains_key(span))
        {
            return None;
        }
        let (named, grouped) = self.used_columns(at, &summary)?;
        let table = &mut self.references[at];
        if table.keys().any(|(_, key)| key.iter().all(|column| grouped.contains(column))) {
            return None;
        }
        for column in grouped.iter().map(|column| &table.schema.columns[*column]) {
            summary.groups.push(match Encoding::of(column) {
                Encoding::Number => quote_name(&column.name),
                Encoding::Document => return None,
                // Servers group by a value's collation, and only by its first `max_sort_length` bytes.
                _ => format!("UNHEX(SHA2({}, 256))", selected(column)),
            });
        }
        // Without the primary key, a shard may read just one entry of an index for each group.
        if summary.first_rows.is_none() && !named.is_empty() {
            table.columns.retain(|column| named.contains(column) || table.joined.contains(column));
        }
        self.edits.extend(summary.totals.edits.iter().copied());
        table.summary = Some(summary);
        Some(())
    }

    /// The columns that the block may name, and those of them that define a group.
    fn used_columns(
        &self,
        at: usize,
        summary: &Summary,
    ) -> Option<(BTreeSet<usize>, BTreeSet<usize>)> {
        let (table, sql) = (&self.references[at], self.planner.sql);
        let (mut named, mut grouped) = (BTreeSet::new(), BTreeSet::new());
        let mut is_ignored = vec![false; self.tokens.len()];
        for span in summary.ignored.iter().chain(&table.satisfied) {
            is_ignored[self.token_at(span.start)..self.token_at(span.end)].fill(true);
        }
        let tokens = self.tokens.iter().enumerate().take(self.token_at(summary.block.end));
        for (position, token) in tokens.skip(self.token_at(summary.block.start) + 1) {
            let before = self.tokens[position - 1];
            let is_foreign = before.is(sql, ".")
                && !self.planner.same_column(self.tokens[position - 2].span, table.alias?);
            if !token.is_name() || is_foreign || before.is(sql, "as") {
                continue;
            }
            let column = table.position(&self.name(token.span));
            named.extend(column);
            if !is_ignored[position] && self.owners.get(&token.span).is_none_or(|it| *it == at) {
                grouped.extend(column);
            }
        }
        Some((named, grouped))
    }
}

/// Servers join no more tables.
const SOURCES_MAX: usize = 64;
