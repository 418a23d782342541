//! Chooses the quotient that replaces an `AVG` in a summary, for servers that round every quotient.
//!
//! An `AVG` has the same scale as a quotient, but keeps further digits for what is computed from it. On these
//! servers, a quotient has either that scale or those digits. If a query depends on both, it needs the rows.

use std::collections::BTreeMap;

use super::analysis::Analysis;
use super::names::Names;
use super::values::Encoding;
use crate::syntax::Operator::*;
use crate::syntax::{Aggregate, Expr, Item, Op, Relation, Select, Span, TokenKind};

/// What the rest of a query depends on in a decimal value.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Needed {
    /// The value is shown or stored, and so rounded to its scale.
    Scale,
    /// The value is compared, or the query rounds it.
    Digits,
    Both,
}

/// The use of each `AVG`, by its place in the statement.
pub type Averages = BTreeMap<Span, Needed>;

/// What replaces an `AVG`.
#[derive(Clone, Copy)]
pub enum Quotient {
    Plain,
    /// A quotient with more decimals. Given the scale of the `AVG`'s argument, it has the `AVG`'s digits.
    Wide(Option<usize>),
}

impl Quotient {
    pub fn of(self, sum: &str, count: &str) -> String {
        match self {
            Quotient::Plain => format!("{sum} / {count}"),
            Quotient::Wide(None) => format!("{sum} * 1.000000000000000000 / {count}"),
            // A server computes the digits of an `AVG` in groups of nine, and cuts off the rest.
            Quotient::Wide(Some(scale)) => format!(
                "TRUNCATE({}, CEILING(({scale} + @@div_precision_increment) / 9) * 9)",
                Quotient::Wide(None).of(sum, count)
            ),
        }
    }
}

impl Analysis<'_> {
    /// Finds the use of every `AVG` in the outermost query.
    pub fn find_averages(&self, select: &Select) -> Averages {
        // `INTO`, `SET` and `DO` keep the further digits in a variable.
        let is_assigned = select.head.end == 0 && select.arms.is_empty()
            || self.has_word(Span::new(0, self.planner.sql.len() as u32), "into");
        let mut found = Averages::new();
        let needed = if is_assigned { Needed::Both } else { Needed::Scale };
        self.find_in_query(select, needed, &mut found);
        found
    }

    /// `None` if the `AVG` needs the rows.
    pub fn quotient_for(&self, average: &Expr, names: Names<'_>) -> Option<Quotient> {
        let value = average.args.first()?;
        let is_float = (self.resolve(value, names))
            .is_some_and(|it| Encoding::of(self.column(it.field.origin)) == Encoding::Float);
        if is_float || !self.planner.catalog.rounds_quotients() {
            return Some(Quotient::Plain);
        }
        match self.averages.get(&average.span)? {
            Needed::Scale => Some(Quotient::Plain),
            Needed::Digits => Some(Quotient::Wide(self.scale_of(value, Some(names)))),
            Needed::Both => None,
        }
    }

    fn find_in_query(&self, select: &Select, needed: Needed, found: &mut Averages) {
        // A set operation stores its rows.
        let of_arms = if select.arms.len() > 1 { Needed::Scale } else { needed };
        select.arms.iter().for_each(|arm| self.find_in_query(arm, of_arms, found));
        select.with.iter().for_each(|(_, body)| self.find_in_table(body, found));
        for item in &select.items {
            let is_shown_and_used = needed == Needed::Scale && self.is_alias_used(item, select);
            self.find_in(&item.expr, if is_shown_and_used { Needed::Both } else { needed }, found);
        }
        for condition in select.filter.iter().chain(&select.having) {
            self.find_in(condition, Needed::Digits, found);
        }
        for term in select.group.iter().chain(&select.order) {
            self.find_in(&term.expr, Needed::Scale, found);
        }
        let mut pending = Vec::from_iter(&select.from);
        while let Some(relation) = pending.pop() {
            match relation {
                Relation::Table { .. } => {}
                Relation::Derived { select, .. } => self.find_in_table(select, found),
                Relation::Join(join) => {
                    join.on.iter().for_each(|on| self.find_in(on, Needed::Digits, found));
                    pending.extend([&join.left, &join.right]);
                }
            }
        }
    }

    /// A server stores a derived table that has groups, and may merge any other into its query.
    fn find_in_table(&self, select: &Select, found: &mut Averages) {
        let needed = if select.is_grouped() { Needed::Scale } else { Needed::Both };
        self.find_in_query(select, needed, found);
    }

    fn find_in(&self, expr: &Expr, needed: Needed, found: &mut Averages) {
        match &expr.op {
            Op::Subquery(select) => self.find_in_query(select, needed, found),
            Op::Aggregate { function: Aggregate::Avg, .. } => _ = found.insert(expr.span, needed),
            _ => {}
        }
        for (position, arg) in expr.args.iter().enumerate() {
            self.find_in(arg, self.needed_by(expr, position, needed), found);
        }
    }

    /// What an expression needs of one argument, if `needed` is what the query needs of its result.
    fn needed_by(&self, expr: &Expr, position: usize, needed: Needed) -> Needed {
        let has_few_decimals = |arg: &Expr| {
            matches!(arg.op, Op::Null)
                || self.scale_of(arg, None).is_some_and(|scale| scale <= AVERAGE_SCALE_MIN)
        };
        let mut others = expr.args.iter().take(position).chain(&expr.args[position + 1..]);
        let after_argument = Span::new(expr.args[position].span.end, expr.span.end);
        let before_argument = Span::new(expr.span.start, expr.args[position].span.start);
        let is_null_safe_equality = matches!(&expr.args[..], [left, right]
            if self.has_word(Span::new(left.span.end, right.span.start), "<=>"));
        match expr.op {
            Op::Other if position == 0 && self.has_word(before_argument, "any some all") => needed,
            // These servers round the result of every operator to its scale.
            Op::Scalar(Negate) => Needed::Scale,
            Op::Scalar(Coalesce) if others.all(has_few_decimals) => Needed::Scale,
            // The scale of a quotient follows from that of its dividend.
            Op::Scalar(Divide) if position == 1 => Needed::Digits,
            Op::Scalar(Round) if expr.args.get(1).is_none_or(|it| self.is_small_scale(it)) => {
                Needed::Digits
            }
            Op::Scalar(Coalesce | Add | Subtract | Multiply | Divide | Round) => Needed::Both,
            Op::Scalar(_) | Op::Exists => Needed::Digits,
            Op::Other if is_null_safe_equality => Needed::Digits,
            Op::Call(name) if self.has_word(name, "floor ceil ceiling format") => Needed::Digits,
            Op::Call(name)
                if self.has_word(name, "cast convert")
                    && self.has_word(after_argument, "decimal signed unsigned") =>
            {
                Needed::Digits
            }
            _ => Needed::Both,
        }
    }

    /// Whether `HAVING` or an expression of `ORDER BY` may name the item.
    fn is_alias_used(&self, item: &Item, select: &Select) -> bool {
        let Some(alias) = item.alias else { return false };
        let terms = select.order.iter().map(|term| &term.expr).filter(|it| it.column().is_none());
        let mut tokens = select.having.iter().chain(terms).flat_map(|it| self.tokens_in(it.span));
        tokens.any(|token| token.is_name() && self.planner.same_column(token.span, alias))
    }

    /// Whether the expression is a literal of at most [`AVERAGE_SCALE_MIN`].
    fn is_small_scale(&self, expr: &Expr) -> bool {
        let Op::Literal(TokenKind::Number, span) = expr.op else { return false };
        let number = str::from_utf8(span.of(self.planner.sql)).ok().and_then(|it| it.parse().ok());
        number.is_some_and(|scale: usize| scale <= AVERAGE_SCALE_MIN)
    }

    /// The expression's scale, if it is exact arithmetic on literals and on the columns among `names`.
    fn scale_of(&self, expr: &Expr, names: Option<Names<'_>>) -> Option<usize> {
        let mut scales = expr.args.iter().map(|arg| self.scale_of(arg, names));
        match expr.op {
            Op::Column(_) => {
                let column = self.column(self.resolve(expr, names?)?.field.origin);
                let scale = column.size().split_once(',').map_or("0", |(_, scale)| scale);
                scale.parse().ok().filter(|_| Encoding::of(column) == Encoding::Number)
            }
            Op::Literal(TokenKind::Number, span) => {
                let text = span.of(self.planner.sql);
                let is_exact = text.iter().all(|it| it.is_ascii_digit() || *it == b'.');
                is_exact.then(|| text.iter().skip_while(|it| **it != b'.').skip(1).count())
            }
            Op::Scalar(Multiply) => scales.sum(),
            Op::Scalar(Add | Subtract | Negate) => scales.try_fold(0, |max, it| Some(it?.max(max))),
            _ => None,
        }
    }
}

/// The default of `div_precision_increment`.
const AVERAGE_SCALE_MIN: usize = 4;
