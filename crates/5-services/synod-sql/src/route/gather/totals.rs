//! Rewrites a block's aggregates for a summary, in which one row stands for a group of rows.
//!
//! The shards aggregate a column of that table themselves. Any other argument has one value for the whole
//! group, and counts as often as the group has rows. A row that an outer join fills with NULL counts once.

use super::analysis::{Analysis, Place};
use super::averages::Quotient;
use super::names::{Names, Source};
use super::summary::Summary;
use super::text::{Edit, Text};
use super::values::{Encoding, is_large_object, selected_as};
use crate::syntax::Operator::*;
use crate::syntax::{Aggregate, Expr, Mark, NAME_BYTES_MAX, Op, Select, Span};
use crate::{ColumnSchema, quote_name};

#[derive(Default)]
pub struct Totals {
    /// The further columns of the copy.
    pub columns: Vec<Total>,
    pub edits: Vec<(Span, Edit)>,
    /// What each [`Edit::Aggregate`] writes.
    pub replacements: Vec<Text>,
}

pub struct Total {
    /// What the shards select.
    pub sql: String,
    pub schema: ColumnSchema,
    /// For `MIN` and `MAX`, the column of which it is a value.
    pub value_of: Option<usize>,
}

impl Analysis<'_> {
    /// `None` if an aggregate needs every row.
    pub fn plan_totals(
        &self,
        select: &Select,
        source: &Source,
        names: Names<'_>,
        place: Place<'_>,
        summary: &mut Summary,
    ) -> Option<()> {
        let (reference, mut pending) = (source.reference?, Vec::from_iter(select.outputs()));
        let alias = quote_name(&self.name(source.alias));
        while let Some(expr) = pending.pop() {
            let Op::Aggregate { function, is_distinct } = expr.op else {
                pending.extend(&expr.args);
                continue;
            };
            if is_distinct && (function != Aggregate::Count || expr.args.len() > 1) {
                continue;
            }
            let [value] = &expr.args[..] else { return None };
            // After the select list, a bare name may be an alias.
            let is_alias = |it: Span| it.start > select.head.end && self.is_alias(it, names.items);
            let own = self.own_field(value, names).map(|field| field.origin).filter(|origin| {
                origin.reference == reference && !value.bare_name().is_some_and(is_alias)
            });
            let quotient = match function {
                Aggregate::Avg => self.quotient_for(expr, names),
                _ => Some(Quotient::Plain),
            };
            summary.changes_average |= quotient.is_none();
            let (quotient, totals) = (quotient.unwrap_or(Quotient::Plain), &mut summary.totals);
            let of_column = own.and_then(|origin| {
                let (column, mut keys) = (self.column(origin), self.references[reference].keys());
                if !is_distinct {
                    return totals.of_column(function, quotient, &alias, column, origin.column);
                }
                let is_id = column.is_integer() && keys.any(|(_, key)| key == [origin.column]);
                is_id.then(|| totals.count_distinct_ids(&alias, column))
            });
            let text = match (of_column, function) {
                (Some(sql), _) if self.is_unambiguous(value, names) => {
                    summary.ignored.push(expr.span);
                    Text::new(self.encode(&sql))
                }
                _ if is_distinct => continue,
                (_, Aggregate::Min | Aggregate::Max) => continue,
                _ => self.weighted(function, quotient, value, &totals.count(&alias, "*"), names)?,
            };
            let position = totals.replacements.len();
            totals.edits.push((expr.span, Edit::Aggregate { reference, position }));
            totals.replacements.push(text);
            (position < AGGREGATES_MAX).then_some(())?;
        }
        self.keep_names(select, place, &mut summary.totals);
        Some(())
    }

    /// A column without an alias is named by its text.
    fn keep_names(&self, select: &Select, place: Place<'_>, totals: &mut Totals) {
        for item in select.items.iter().filter(|it| it.alias.is_none() && it.expr.has_aggregate()) {
            let (span, end) = (item.expr.span, Span::new(item.expr.span.end, item.expr.span.end));
            // A mark is lost with the text before it.
            let is_marked = self.planner.statement.marks.contains(&(end, Mark::Alias(span)))
                && totals.edits.iter().all(|(edited, _)| edited.end != span.end);
            let can_be_named = place.is_result || span.end - span.start <= NAME_BYTES_MAX;
            if can_be_named && !is_marked && !self.edits.contains_key(&end) {
                totals.edits.push((end, Edit::Alias(span)));
            }
        }
    }

    /// The aggregate of a value that stands for `row_count` equal ones.
    fn weighted(
        &self,
        function: Aggregate,
        quotient: Quotient,
        value: &Expr,
        row_count: &str,
        names: Names<'_>,
    ) -> Option<Text> {
        let template = match function {
            _ if value.contains(|op| matches!(op, Op::Subquery(_))) => return None,
            Aggregate::Count if matches!(value.op, Op::Star(_)) => {
                "CAST(IFNULL(SUM(#), 0) AS SIGNED)"
            }
            Aggregate::Count => "CAST(IFNULL(SUM(IF(($) IS NULL, 0, #)), 0) AS SIGNED)",
            _ if !self.can_be_weighted(value, names) => return None,
            Aggregate::Sum => "SUM(($) * #)",
            Aggregate::Avg => &quotient.of("SUM(($) * #)", "SUM(IF(($) IS NULL, 0, #))"),
            _ => return None,
        };
        let (weight, mut text) = (format!("IFNULL({row_count}, 1)"), Text::default());
        for (position, part) in template.split('$').enumerate() {
            if position > 0 {
                text.append(&self.original(value.span));
            }
            text.push(self.encode(&part.replace('#', &weight)));
        }
        Some(text)
    }

    /// Whether its product with a count has the scale and the type of its sum.
    fn can_be_weighted(&self, value: &Expr, names: Names<'_>) -> bool {
        let is_number = |part: &Expr| self.can_be_weighted(part, names);
        let follows = |part: &Expr, words| {
            self.has_word(self.tokens[self.token_at(part.span.start) - 1].span, words)
        };
        match value.op {
            Op::Column(_) => self.resolve(value, names).is_some_and(|found| {
                let column = self.column(found.field.origin);
                Encoding::of(column) == Encoding::Number
                    || matches!(&*column.column_type, "float" | "double")
            }),
            Op::Literal(_, span) => {
                span.of(self.planner.sql).iter().all(|it| it.is_ascii_digit() || *it == b'.')
            }
            Op::Scalar(Divide) => false,
            Op::Scalar(Add | Subtract | Multiply | Negate | Coalesce | Round) => {
                value.args.iter().all(is_number)
            }
            Op::Scalar(_) | Op::Null | Op::Boolean(_) | Op::Parameter(_) => true,
            Op::Call(name) if self.has_word(name, "if") => value.args.iter().skip(1).all(is_number),
            Op::Other if value.args.iter().any(|part| follows(part, "then")) => {
                value.args.iter().filter(|part| follows(part, "then else")).all(is_number)
            }
            _ => false,
        }
    }
}

impl Totals {
    /// What replaces an aggregate of the column at `position`, if the shards can compute its parts.
    fn of_column(
        &mut self,
        function: Aggregate,
        quotient: Quotient,
        alias: &str,
        column: &ColumnSchema,
        position: usize,
    ) -> Option<String> {
        let name = quote_name(&column.name);
        Some(match function {
            Aggregate::Count => {
                format!("CAST(IFNULL(SUM({}), 0) AS SIGNED)", self.count(alias, &name))
            }
            Aggregate::Sum => format!("SUM({})", self.sum(alias, column)?),
            Aggregate::Avg => {
                let sum = format!("SUM({})", self.sum(alias, column)?);
                quotient.of(&sum, &format!("SUM({})", self.count(alias, &name)))
            }
            Aggregate::Other => return None,
            _ if is_large_object(column) => return None,
            _ if matches!(Encoding::of(column), Encoding::Ordinal | Encoding::Document) => {
                return None;
            }
            _ => {
                let verb = if function == Aggregate::Min { "MIN" } else { "MAX" };
                let total = self.add(format!("{verb}({name})"), column.clone(), Some(position));
                format!("{verb}({alias}.{total})")
            }
        })
    }

    /// It is a `DECIMAL`, whose product with an integer cannot overflow.
    fn count(&mut self, alias: &str, argument: &str) -> String {
        let total = self.add(format!("COUNT({argument})"), number("decimal", "(20,0)"), None);
        format!("{alias}.{total}")
    }

    /// A join may repeat a group. Its ID in the upper digits makes its size count once in the sum.
    fn count_distinct_ids(&mut self, alias: &str, column: &ColumnSchema) -> String {
        let shifted = format!("{alias}.{} * 100000000000000000000", quote_name(&column.name));
        let size = self.count(alias, "*");
        format!(
            "CAST(IFNULL(SUM(DISTINCT {shifted} + {size}) - SUM(DISTINCT {shifted}), 0) AS SIGNED)"
        )
    }

    fn sum(&mut self, alias: &str, column: &ColumnSchema) -> Option<String> {
        let schema = match (Encoding::of(column), column.size().split_once(',')) {
            (Encoding::Number, None) => number("decimal", "(42,0)"),
            // A sum may have 22 more digits, and a column has at most 65.
            (Encoding::Number, Some((digits, scale))) if digits.parse::<u8>().ok()? <= 43 => {
                number("decimal", &format!("(65,{scale})"))
            }
            (Encoding::Float, None) => number("double", ""),
            _ => return None,
        };
        let total = self.add(format!("SUM({})", quote_name(&column.name)), schema, None);
        Some(format!("{alias}.{total}"))
    }

    /// Returns the name of the column.
    fn add(&mut self, sql: String, schema: ColumnSchema, value_of: Option<usize>) -> String {
        let sql = selected_as(sql, &schema);
        if let Some(known) = self.columns.iter().find(|total| total.sql == sql) {
            return known.schema.name.clone();
        }
        let name = format!("_synod_total_{}", self.columns.len());
        let schema =
            ColumnSchema { name: name.clone(), is_nullable: true, extra: String::new(), ..schema };
        self.columns.push(Total { sql, schema, value_of });
        name
    }
}

fn number(data_type: &str, size: &str) -> ColumnSchema {
    let column_type = format!("{data_type}{size}");
    ColumnSchema { data_type: data_type.into(), column_type, ..ColumnSchema::default() }
}

/// Their columns must fit a row of InnoDB.
const AGGREGATES_MAX: usize = 64;
