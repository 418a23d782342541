//! Applies a block's `ORDER BY` and `LIMIT` to the table that determines the order.
//!
//! If each row that passes the table's filters gives a row of the block, its first rows suffice. Otherwise
//! they suffice if the block fills its limit with them, which is checked before the query runs.

use super::analysis::{Analysis, Place};
use super::names::{Names, columns_in};
use super::reference::Origin;
use super::text::Text;
use crate::quote_name;
use crate::syntax::{Aggregate, CLOCKS, Expr, Op, Operator, Select, Span};

pub struct Page {
    pub order: Vec<Text>,
    /// How many of the first rows to copy.
    pub row_count: u64,
    pub check: Option<Check>,
}

/// The block as a query of its own, which must return `limit` rows.
pub struct Check {
    /// `None` if the select list does not affect the number of rows.
    pub head: Option<Span>,
    /// These clauses run from `FROM` to the end of `LIMIT`.
    pub clauses: Span,
    /// Without this clause, the check would take the transaction's snapshot.
    pub locking: Span,
    pub limit: u64,
    /// Where `ORDER BY` would stand, if the router has chosen the order of several rows.
    pub missing_order: Option<Span>,
}

impl Analysis<'_> {
    pub fn find_page(&mut self, select: &Select, names: Names<'_>, place: Place<'_>) {
        let features = &self.planner.statement.features;
        if features.is_sequential || place.is_result && features.session.calculates_found_rows {
            return;
        }
        let preserved = names.joined.sources.iter().filter(|source| !source.is_optional);
        let is_alone = preserved.clone().count() == 1;
        for reference in preserved.filter_map(|source| source.reference) {
            let is_exact = is_alone
                && !select.is_distinct
                && select.having.is_none()
                && select
                    .filter
                    .as_ref()
                    .is_none_or(|filter| self.is_applied(filter, reference, names));
            let extreme = is_exact.then(|| self.extreme(select, reference, names)).flatten();
            if let Some(page) =
                extreme.or_else(|| self.page(select, reference, is_exact, names, place))
            {
                self.references[reference].page = Some(page);
                return;
            }
        }
    }

    /// Whether all rows that pass the reference's filters pass this one. The clock advances in between.
    fn is_applied(&self, filter: &Expr, reference: usize, names: Names<'_>) -> bool {
        match filter.op {
            Op::Scalar(Operator::And) => {
                filter.args.iter().all(|part| self.is_applied(part, reference, names))
            }
            // It drops all rows or none, and so does not depend on which are copied.
            _ if !filter.reads_rows() => self.on_table(filter, reference, names).is_some(),
            _ => {
                self.on_table(filter, reference, names).is_some()
                    && (self.planner.statement.is_fetch() || !self.has_word(filter.span, CLOCKS))
            }
        }
    }

    /// A lone `MIN` or `MAX` needs one row.
    fn extreme(&mut self, select: &Select, reference: usize, names: Names<'_>) -> Option<Page> {
        let ([item], []) = (&select.items[..], &select.group[..]) else { return None };
        let Op::Aggregate { function, .. } = &item.expr.op else { return None };
        let (Aggregate::Min | Aggregate::Max, [value]) = (function, &item.expr.args[..]) else {
            return None;
        };
        let column = self.column(self.own_field(value, names)?.origin);
        (column.collation.is_none() && column.data_type != "json").then_some(())?;
        let mut term = self.on_table(value, reference, names)?;
        let mut filter = term.clone();
        filter.push("IS NOT NULL");
        self.references[reference].filters.push(filter);
        term.push(if *function == Aggregate::Max { "DESC" } else { "" });
        Some(Page { order: vec![term], row_count: 1, check: None })
    }

    fn page(
        &self,
        select: &Select,
        reference: usize,
        is_exact: bool,
        names: Names<'_>,
        place: Place<'_>,
    ) -> Option<Page> {
        let (planner, table) = (self.planner, &self.references[reference]);
        let implied = planner
            .context
            .select_limit
            .filter(|_| place.is_result && select.locking.start < select.locking.end);
        let implied = implied.or(place.is_in_exists.then_some(1)).filter(|_| is_exact);
        let limit = planner.row_count(&select.limit).ok()?.or(implied)?;
        let row_count = limit.saturating_add(planner.row_count(&select.offset).ok()?.unwrap_or(0));
        if select.has_ties
            || select.is_grouped()
                && !self.identifies(&self.grouped_columns(select, names), reference)
        {
            return None;
        }
        let mut order = self.order(select, reference, is_exact, names)?;
        if is_exact {
            return Some(Page { order, row_count: row_count.max(1), check: None });
        }
        let after_head = self.tokens_in(Span::new(select.head.end, select.locking.start));
        let from = after_head.iter().find(|token| token.is(planner.sql, "from"))?;
        let into = after_head.iter().rfind(|token| token.is(planner.sql, "into"));
        let end = into.map(|token| token.span.start).filter(|start| *start > from.span.start);
        let clauses = Span::new(from.span.start, end.unwrap_or(select.locking.start));
        let stands_alone = place.outer.is_none() && self.common_tables.is_empty();
        let is_repeatable = !self.is_sequential
            && !self.has_word(Span::new(select.head.start, clauses.end), "rand get_lock");
        if !stands_alone || !is_repeatable || planner.statement.is_fetch() {
            return None;
        }
        let is_unordered = order.is_empty() && !select.is_distinct && row_count > 1;
        let missing_order = is_unordered.then_some(Span::new(select.block.end, select.block.end));
        if order.is_empty() {
            // Consecutive pages must agree on the order.
            let key = table.keys().next()?.0.columns.iter();
            order.extend(key.map(|name| Text::new(self.encode(&quote_name(name)))));
        }
        let mut terms = select.order.iter().chain(&select.group);
        let needs_head = select.is_distinct
            || select.having.is_some()
            || terms.any(|term| term.expr.column().is_none_or(|column| column.table.is_none()));
        let (head, locking) = (needs_head.then_some(select.head), select.locking);
        let check = Some(Check { head, clauses, locking, limit, missing_order });
        // Spare rows make a second attempt rare, but must not be locked.
        let factor = if table.locking.is_empty() { 2 } else { 1 };
        Some(Page { order, row_count: row_count.saturating_mul(factor), check })
    }

    /// The block's order, if it follows from an order of this reference.
    fn order(
        &self,
        select: &Select,
        reference: usize,
        is_exact: bool,
        names: Names<'_>,
    ) -> Option<Vec<Text>> {
        let (planner, mut order, mut columns) = (self.planner, Vec::new(), Vec::new());
        // MariaDB sorts by `GROUP BY` unless told otherwise.
        for term in if select.order.is_empty() { &select.group } else { &select.order } {
            if self.identifies(&columns, reference) {
                break;
            }
            let mut bare = columns_in(&term.expr).into_iter().filter_map(Expr::bare_name);
            let expr = match term.expr.bare_name().filter(|_| !select.order.is_empty()) {
                Some(name) => planner.item_named(select, name).unwrap_or(&term.expr),
                None if bare.any(|name| self.is_alias(name, &select.items)) => return None,
                None => planner.at_position(select, &term.expr)?,
            };
            let is_random =
                matches!(term.expr.op, Op::Volatile(name) if self.has_word(name, "rand"));
            let mut text = match is_random && is_exact && self.references[reference].skips_locked()
            {
                true => Text::new("RAND()"),
                false => self.on_table(expr, reference, names).filter(|_| expr.reads_rows())?,
            };
            text.push(if term.is_descending { " DESC" } else { "" });
            order.push(text);
            columns.extend(self.own_field(expr, names).map(|field| field.origin));
        }
        Some(order)
    }

    fn identifies(&self, columns: &[Origin], reference: usize) -> bool {
        let mut keys = self.references[reference].keys();
        keys.any(|(_, key)| {
            key.into_iter().all(|column| columns.contains(&Origin { reference, column }))
        })
    }
}
