//! Rewrites the query of a row-by-row `INSERT ... SELECT` so that it returns what one server would store.

use super::Planner;
use super::planner::Result;
use crate::rowwise::{Parts, Staging};
use crate::syntax::{Insert, Relation, Select, Span};
use crate::{ColumnSchema, RowSource, Schema, Sql};

impl<'a: 'c, 'c> Planner<'a, 'c> {
    /// The query, the positions of the quotients that it repeats, and the alternative if it is not exact.
    pub(super) fn source_queries(
        self,
        insert: &Insert,
        select: &Select,
        targets: &[&ColumnSchema],
        mut further: Vec<Sql>,
        sources: &[&Schema],
        generates_ids: bool,
    ) -> Result<(RowSource, Vec<usize>, Staging)> {
        let order = self.scan_order(select).filter(|_| generates_ids);
        let block = select.unwrapped();
        // A view has no keys, and may compute quotients.
        let may_read_view = sources.iter().any(|schema| schema.unique_keys.is_empty())
            && !self
                .statement
                .undistributed_tables(self.context)
                .iter()
                .all(|name| *name == self.reference(insert.table));
        let has_unknown_digits = may_read_view || self.has_unknown_digits(insert, select, targets);
        let mut buffering = Vec::new();
        if self.reads_target(insert, select)
            && let Some(first) = select.items.first()
        {
            let start = first.expr.span.start;
            buffering.push((Span::new(start, start), b" SQL_BUFFER_RESULT ".to_vec()));
        }
        let staging = Staging {
            prefix: self.piece(self.statement.features.prefix),
            query: self.changed_query(insert, select, Vec::new(), &further, order.as_ref()),
            buffered_query: self.changed_query(insert, select, buffering, &further, order.as_ref()),
            has_unknown_digits,
            names_labels: Parts::of(select)
                .exprs
                .into_iter()
                .any(|expr| self.origins(expr, sources).into_iter().any(ColumnSchema::has_labels)),
        };
        let (mut changes, mut quotients) = (Vec::new(), Vec::new());
        for (item, column) in block.items.iter().take_while(|item| !item.is_star()).zip(targets) {
            // The converted value compares differently.
            let is_compared = block.is_distinct || item.alias.is_some() && !block.group.is_empty();
            let converted = self
                .converted(&item.expr, column, sources)
                .filter(|_| block.having.is_none() && (column.is_numeric() || !is_compared));
            let is_rounded = !has_unknown_digits && self.hides_digits(&item.expr);
            let value =
                converted.or_else(|| is_rounded.then(|| self.with_all_digits(&item.expr, column)));
            changes.extend(value.map(|value| (item.expr.span, value)));
        }
        if !has_unknown_digits {
            for (at, text) in self.text_quotients(select, targets)? {
                quotients.push(at);
                further.push(text);
            }
        }
        let query = [
            &*staging.prefix,
            b" ",
            &self.changed_query(insert, select, changes, &further, order.as_ref()),
        ]
        .concat();
        Ok((RowSource::Select(query), quotients, staging))
    }

    /// One server scans a table in the order of its primary key, and generates IDs in that order.
    fn scan_order(self, select: &Select) -> Option<Sql> {
        let Relation::Table { name, alias } = select.from.as_ref()? else { return None };
        let schema = self.distributed(*name).ok()??.schema;
        let key = schema.unique_keys.iter().find(|key| key.name == "PRIMARY")?;
        let is_integer = |name: &String| schema.column(name).is_some_and(ColumnSchema::is_integer);
        let is_scan = select.with.is_empty()
            && select.arms.is_empty()
            && select.order.is_empty()
            && select.having.is_none()
            && !(select.is_distinct || select.is_grouped() || select.has_window())
            // Merging by other types may need all rows on one server.
            && key.columns.iter().all(is_integer);
        let mode = self.statement.mode;
        let columns =
            key.columns.iter().map(|name| [self.piece(*alias), mode.quote_name(name)].join(&b'.'));
        is_scan.then(|| {
            [b" ORDER BY ".to_vec(), Vec::from_iter(columns).join(&b','), b" ".to_vec()].concat()
        })
    }

    /// `changes` are in its select list, and ascend.
    fn changed_query(
        self,
        insert: &Insert,
        select: &Select,
        mut changes: Vec<(Span, Sql)>,
        further: &[Sql],
        order: Option<&Sql>,
    ) -> Sql {
        let (mut sql, mut start, block) = (Sql::new(), select.head.start, select.unwrapped());
        if !further.is_empty() && block.arms.is_empty() {
            let list = [b",", &*further.join(&b','), b" "].concat();
            changes.push((Span::new(block.head.end, block.head.end), list));
        }
        changes.extend(order.map(|it| (Span::new(block.block.end, block.block.end), it.clone())));
        for (span, text) in changes {
            sql.extend([self.piece(Span::new(start, span.start)), text].concat());
            start = span.end;
        }
        [sql, self.piece(Span::new(start, insert.content.end))].concat()
    }
}
