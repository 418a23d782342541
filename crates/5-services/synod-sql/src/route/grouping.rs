//! Plans groups whose rows are on several shards.
//!
//! Each shard returns its part of every group, sorted. Counts and sums are added up, and the router evaluates
//! the arithmetic above them. Any other expression is evaluated by the shards: one without aggregates is
//! taken from the first part, and one over a single `MIN` or `MAX` from the part that has the extreme.

use super::Planner;
use super::constant::Constant;
use super::planner::{Result, refuse};
use super::projection::{Projection, Sorted};
use super::rewrite::Fragment;
use super::scatter::Order;
use crate::merge::{Decimal, Formula, Grouping, Part, Total, Value};
use crate::syntax::{Aggregate, Expr, Item, Op, Operator, TokenKind, Word};

pub struct Grouper<'p, 'c> {
    projection: &'p mut Projection<'c>,
    drivers: &'p [usize],
    has_derived_quotient: bool,
    grouping: Grouping,
    /// The arguments of the `DISTINCT` aggregates, by which the shards also group.
    distinct: &'c [Expr],
    /// Whether a value must come from a shard even if no row matches.
    needs_row: bool,
}

impl<'p, 'c> Grouper<'p, 'c> {
    pub fn new(
        projection: &'p mut Projection<'c>,
        drivers: &'p [usize],
        has_derived_quotient: bool,
    ) -> Self {
        let grouping = Grouping::default();
        Grouper {
            projection,
            drivers,
            has_derived_quotient,
            grouping,
            distinct: &[],
            needs_row: false,
        }
    }

    /// Returns the shards' order, and extends the `GROUP BY` with which `body` ends.
    pub fn plan(
        mut self,
        order: &Order<'c>,
        body: &mut Fragment,
    ) -> Result<(Vec<Sorted>, Grouping)> {
        let select = self.projection.select;
        if select.is_distinct && !select.group.is_empty() || select.items.iter().any(Item::is_star)
        {
            return refuse(
                "groups that span shards allow neither DISTINCT nor *; name the grouped columns",
            );
        }
        for item in &select.items {
            let output = self.formula(&item.expr, false)?;
            self.grouping.outputs.push(output);
        }
        self.grouping.having =
            select.having.as_ref().map(|having| self.formula(having, true)).transpose()?;
        let mut sorted = self.group_order(order)?;
        self.grouping.key_count = sorted.len();
        for argument in self.distinct {
            body.text(if sorted.is_empty() { " GROUP BY " } else { ", " });
            body.append(&self.projection.text(argument, true)?);
            sorted.push(self.projection.sorted(argument, false)?);
        }
        if self.needs_row && select.group.is_empty() && !self.distinct.is_empty() {
            return refuse(
                "beside a DISTINCT aggregate, select only aggregates and arithmetic on counts and sums",
            );
        }
        Ok((sorted, self.grouping))
    }

    /// Sorts the groups as the client wants if the shards can. Otherwise the router sorts them again.
    fn group_order(&mut self, order: &Order<'c>) -> Result<Vec<Sorted>> {
        let terms =
            self.projection.select.group.iter().map(|term| self.projection.grouped(&term.expr));
        let (mut remaining, mut keys) = (terms.collect::<Result<Vec<_>>>()?, Order::new());
        for &(expr, is_descending) in order {
            match remaining.iter().position(|term| self.projection.same(term, expr)) {
                Some(position) => keys.push((remaining.remove(position), is_descending)),
                None => break,
            }
        }
        let needs_sort = keys.len() < order.len() && !remaining.is_empty();
        for &(expr, is_descending) in order.iter().filter(|_| needs_sort) {
            let value = match self.part(expr)? {
                Some(part) => Formula::Key(part, self.projection.sorted(expr, false)?.key),
                None => self.formula(expr, true)?,
            };
            self.grouping.sort.push((value, is_descending));
        }
        keys.extend(remaining.into_iter().map(|expr| (expr, false)));
        keys.into_iter()
            .map(|(expr, is_descending)| self.projection.sorted(expr, is_descending))
            .collect()
    }

    /// The part of a group whose value of the expression is that of the whole group, if there is one.
    fn part(&mut self, expr: &'c Expr) -> Result<Option<Part>> {
        let aggregates = self.projection.aggregates(expr)?;
        if self.has_loose_column(expr)? {
            return refuse(format_args!(
                "'{}' has a subquery or a column outside of aggregates and GROUP BY; aggregate it",
                self.projection.planner.excerpt(expr.span)
            ));
        }
        let Some(first) = aggregates.first() else { return Ok(Some(Part::First)) };
        let Op::Aggregate { function: function @ (Aggregate::Min | Aggregate::Max), .. } = first.op
        else {
            return Ok(None);
        };
        if !aggregates.iter().all(|other| self.projection.same(first, other)) {
            return Ok(None);
        }
        self.grouping.extremes.push(self.projection.sorted(first, function == Aggregate::Max)?.key);
        Ok(Some(Part::Extreme(self.grouping.extremes.len() - 1)))
    }

    /// Without `GROUP BY`, a shard without rows would supply NULL. A subquery may refer to a partial sum.
    fn has_loose_column(&self, expr: &'c Expr) -> Result<bool> {
        let expr = self.projection.aliased(expr, false)?.unwrap_or(expr);
        match expr.op {
            Op::Aggregate { .. } => Ok(false),
            Op::Column(_) => Ok(self.projection.select.group.is_empty()),
            Op::Subquery(_) => Ok(true),
            _ => expr
                .args
                .iter()
                .try_fold(false, |found, arg| Ok(found || self.has_loose_column(arg)?)),
        }
    }

    /// With `is_operand`, the router computes with the result rather than only passing it on.
    fn formula(&mut self, expr: &'c Expr, is_operand: bool) -> Result<Formula> {
        let expr = self.projection.aliased(expr, false)?.unwrap_or(expr);
        let planner = self.projection.planner;
        if is_operand && let Some(value) = planner.number(expr) {
            return Ok(Formula::Constant(value));
        }
        if !(is_operand && planner.is_quotient(expr))
            && let Some(part) = self.part(expr)?
        {
            self.needs_row |= !matches!(expr.op, Op::Aggregate { .. });
            return Ok(Formula::Cell(part, self.projection.column(expr)?.0));
        }
        let (operator, mut operands) = match expr.op {
            Op::Aggregate { function: Aggregate::Count, .. } => return self.total(expr, true),
            Op::Aggregate { function: Aggregate::Sum, .. } => return self.total(expr, false),
            Op::Aggregate { function: Aggregate::Avg, .. } => {
                (Operator::Divide, vec![self.total(expr, false)?, self.total(expr, true)?])
            }
            Op::Scalar(operator) => (
                operator,
                expr.args.iter().map(|arg| self.formula(arg, true)).collect::<Result<_>>()?,
            ),
            _ => {
                return refuse(format_args!(
                    "'{}' cannot be combined from several shards; use COUNT, SUM, AVG, MIN and MAX with \
                     arithmetic, comparisons, COALESCE and ROUND, or group by the shard key",
                    planner.excerpt(expr.span)
                ));
            }
        };
        if operator == Operator::Divide {
            let digits = self.projection.hide(Fragment::new("@@div_precision_increment"))?;
            operands.push(Formula::Cell(Part::First, digits));
        }
        if operator.is_simple_comparison() && planner.catalog.is_mariadb() {
            return Ok(Formula::RoundedComparison(operator, operands));
        }
        let is_constant = |arg: &Expr| !arg.reads_rows() && !arg.has_aggregate();
        if operator == Operator::Round
            && !(planner.catalog.is_mariadb() && expr.args.get(1).is_none_or(is_constant))
        {
            return Ok(Formula::RoundWithinScale(operands));
        }
        let formula = Formula::Apply(operator, operands);
        Ok(match expr.op {
            Op::Scalar(_) if planner.catalog.rounds_quotients() => {
                Formula::Rounded(Box::new(formula))
            }
            _ => formula,
        })
    }

    /// The count or the sum of an aggregate's arguments.
    fn total(&mut self, aggregate: &'c Expr, is_count: bool) -> Result<Formula> {
        let (projection, args) = (&mut *self.projection, &aggregate.args[..]);
        let planner = projection.planner;
        if !is_count && (self.has_derived_quotient || planner.is_quotient(&args[0])) {
            return refuse(
                "each shard would round its sum of quotients; divide the sum, or ROUND each quotient",
            );
        }
        let is_distinct = matches!(aggregate.op, Op::Aggregate { is_distinct: true, .. });
        let fields = || args.iter().map(|arg| projection.scope.field(planner, arg));
        let has_key =
            fields().any(|field| self.drivers.iter().any(|driver| field.is_key_of(*driver)));
        // Once the shards group by other values, even a shard key can occur in several parts.
        let mut others = projection
            .select
            .outputs()
            .flat_map(|expr| projection.aggregates(expr).unwrap_or_default());
        let differs = |other: &Expr| {
            matches!(other.op, Op::Aggregate { is_distinct: true, .. })
                && (other.args.len() != args.len()
                    || other.args.iter().zip(args).any(|(a, b)| !projection.same(a, b)))
        };
        if is_distinct && (others.any(differs) || !args.iter().all(Expr::reads_rows)) {
            return refuse(
                "DISTINCT aggregates across shards must all have the same columns; use several queries",
            );
        }
        drop(others);
        let is_number = |kind: &str| kind.ends_with("int") || matches!(kind, "decimal" | "double");
        if is_distinct
            && !is_count
            && !fields()
                .all(|field| field.schema.is_some_and(|column| is_number(&column.data_type)))
        {
            return refuse("SUM(DISTINCT) and AVG(DISTINCT) across shards need a numeric column");
        }
        let slot = if matches!(aggregate.op, Op::Aggregate { function: Aggregate::Avg, .. }) {
            let argument = projection.text(&args[0], true)?.within(if is_distinct {
                "DISTINCT $"
            } else {
                "$"
            });
            projection.hide(argument.within(if is_count { "COUNT($)" } else { "SUM($)" }))?
        } else {
            projection.column(aggregate)?.0
        };
        let is_distinct = is_distinct && !has_key;
        if is_distinct && self.distinct.is_empty() {
            self.distinct = args;
        }
        self.grouping.totals.push(Total { slot, is_count, is_distinct });
        Ok(Formula::Total(self.grouping.totals.len() - 1))
    }
}

impl Planner<'_, '_> {
    /// Whether the server may compute it with more digits than it sends.
    pub(super) fn is_quotient(self, expr: &Expr) -> bool {
        match &expr.op {
            Op::Scalar(Operator::Divide) | Op::Aggregate { function: Aggregate::Avg, .. } => true,
            Op::Scalar(Operator::Round) | Op::Aggregate { function: Aggregate::Count, .. } => false,
            Op::Call(name)
                if matches!(
                    &*Word::new(name.of(self.sql)),
                    b"cast" | b"floor" | b"ceil" | b"truncate"
                ) =>
            {
                false
            }
            Op::Subquery(select) => select.items.iter().any(|item| self.is_quotient(&item.expr)),
            _ => expr.args.iter().any(|arg| self.is_quotient(arg)),
        }
    }

    fn number(self, expr: &Expr) -> Option<Value> {
        if let Op::Literal(TokenKind::Number, span) = expr.op {
            return Decimal::parse(span.of(self.sql)).map(Value::Decimal);
        }
        match self.constant(expr)? {
            Constant::Null => Some(Value::Null),
            Constant::Integer(value) => Some(Value::Integer(value)),
            Constant::Double(value) => Some(Value::Double(value)),
            Constant::Text(_) | Constant::Hex(_) | Constant::Encoded(..) => None,
        }
    }
}
