//! Derives filters and links from `WHERE` and `ON`.
//!
//! Removing a row from the optional side of an outer join leaves NULLs in its place. So a condition after
//! such a join is applied to that side only if it fails for NULL.

use std::collections::BTreeSet;
use std::ops::Range;

use super::analysis::{Analysis, Place};
use super::names::{Found, Names, columns_in};
use super::reference::{Link, Origin};
use super::text::{Edit, Text};
use super::values::can_look_up;
use crate::route::planner::Result;
use crate::syntax::Operator::*;
use crate::syntax::{CLOCKS, Expr, Op, Select, Span, Word};
use crate::{ColumnSchema, quote_name};

/// The positions of the sources whose rows must satisfy a condition to matter.
pub type Restricted = Range<usize>;

impl Found {
    pub fn is_in(self, restricted: &Restricted) -> bool {
        self.depth == 0 && self.field.is_restrictable && restricted.contains(&self.source)
    }
}

impl<'c> Analysis<'c> {
    pub fn condition(
        &mut self,
        expr: &Expr,
        names: Names<'_>,
        restricted: &Restricted,
        place: Place<'_>,
    ) -> Result<()> {
        self.has_outer_aggregate |= expr.has_aggregate();
        let inner =
            Place { outer: Some(&names), required_by: Some(restricted), ..Place::default() };
        match (&expr.op, &expr.args[..]) {
            (Op::Scalar(And), all) => {
                return all
                    .iter()
                    .try_for_each(|part| self.condition(part, names, restricted, place));
            }
            (Op::Exists, [Expr { op: Op::Subquery(select), .. }]) => {
                return self.block(select, Place { is_in_exists: true, ..inner }).map(drop);
            }
            (
                Op::Scalar(operator @ (In | Equal)),
                [value, Expr { op: Op::Subquery(select), .. }],
            ) => {
                if let Some((value, member)) = self.membership(value, select, names, inner)? {
                    // In doubled parentheses it may be a list of one value.
                    let is_set = *operator == In
                        && !self.tokens[self.token_at(select.head.start) - 2]
                            .is(self.planner.sql, "(");
                    if is_set && member.field.is_restrictable {
                        self.link(value.field.origin, member.field.origin);
                    }
                    if value.is_in(restricted) {
                        self.link(member.field.origin, value.field.origin);
                        self.require_row(value.field.origin.reference, names);
                    }
                }
                return Ok(());
            }
            (Op::Scalar(Not), [Expr { op: Op::Scalar(In), args, .. }]) => {
                if let [value, Expr { op: Op::Subquery(select), .. }] = &args[..] {
                    return self.exclusion(value, select, names);
                }
            }
            (Op::Match { is_boolean }, [column, ..])
                if (*is_boolean || place.ignores_relevance)
                    && self.search(expr, column, names, restricted) =>
            {
                return Ok(());
            }
            (Op::Scalar(Equal), [column, value]) if !self.is_sequential => {
                if let Some(found) =
                    self.resolve(column, names).filter(|found| found.is_in(restricted))
                    && matches!(self.tokens_in(value.span), [sign, _] if sign.is(self.planner.sql, "@"))
                {
                    let Origin { reference, column } = found.field.origin;
                    self.references[reference].variables.push((column, value.span));
                }
            }
            _ => {}
        }
        for (a, b) in self.equalities(expr, names) {
            self.equate(a, b, names, restricted, place.required_by);
        }
        self.add_filters(expr, names, restricted);
        self.visit(expr, names)
    }

    fn add_filters(&mut self, expr: &Expr, names: Names<'_>, restricted: &Restricted) {
        let found = columns_in(expr).into_iter().filter_map(|column| self.resolve(column, names));
        let fields = found.filter(|found| found.is_in(restricted)).map(|found| found.field);
        for (reference, is_optional) in
            BTreeSet::from_iter(fields.map(|field| (field.origin.reference, field.is_optional)))
        {
            if let Some(filter) = self.implied(expr, reference, is_optional, names) {
                self.references[reference].filters.push(filter);
                if self.is_whole_filter(expr, reference, is_optional, names) {
                    self.references[reference].satisfied.push(expr.span);
                }
                if is_optional {
                    self.require_row(reference, names);
                }
            }
        }
    }

    /// A value and the only column of a subquery, if both are columns of tables.
    fn membership(
        &mut self,
        value: &Expr,
        select: &Select,
        names: Names<'_>,
        place: Place<'_>,
    ) -> Result<Option<(Found, Found)>> {
        self.visit(value, names)?;
        let member = self.block(select, place)?.and_then(|fields| fields.first()?.1);
        Ok(self.resolve(value, names).zip(member.map(|field| Found { field, depth: 0, source: 0 })))
    }

    /// `NOT IN`, for which any row matters if either side is NULL.
    fn exclusion(&mut self, value: &Expr, select: &Select, names: Names<'_>) -> Result<()> {
        let place = Place { outer: Some(&names), ..Place::default() };
        let Some((value, member)) = self.membership(value, select, names, place)? else {
            return Ok(());
        };
        let has_value = |Found { field, depth, .. }: Found| {
            depth == 0
                && field.is_restrictable
                && !field.is_optional
                && !self.column(field.origin).is_nullable
        };
        let is_set = !self.tokens[self.token_at(select.head.start) - 2].is(self.planner.sql, "(");
        if is_set && has_value(value) && has_value(member) {
            self.link(value.field.origin, member.field.origin);
        }
        Ok(())
    }

    /// A temporary table has no full-text index, so the shards alone evaluate `MATCH`.
    fn search(
        &mut self,
        expr: &Expr,
        column: &Expr,
        names: Names<'_>,
        restricted: &Restricted,
    ) -> bool {
        let found = self
            .resolve(column, names)
            .filter(|found| found.is_in(restricted) && !found.field.is_optional);
        let Some(reference) = found.and_then(|found| names.joined.sources[found.source].reference)
        else {
            return false;
        };
        if self.has_word(expr.span, "expansion @") {
            return false;
        }
        let filter = self.original(expr.span);
        self.references[reference].filters.push(filter);
        self.references[reference].satisfied.push(expr.span);
        self.edits.insert(expr.span, Edit::Match(reference));
        true
    }

    /// The pairs of columns that are equal if the condition holds.
    pub fn equalities(&self, expr: &Expr, names: Names<'_>) -> Vec<(Found, Found)> {
        let parts = expr.args.iter().map(|part| self.equalities(part, names));
        let identity = |pair: &(Found, Found)| {
            [pair.0, pair.1].map(|found| (found.field.origin, found.depth, found.source))
        };
        match (&expr.op, &expr.args[..]) {
            (Op::Scalar(Equal), [a, b]) => {
                Vec::from_iter(self.resolve(a, names).zip(self.resolve(b, names)))
            }
            (Op::Scalar(And), _) => parts.flatten().collect(),
            (Op::Scalar(Or), _) => {
                let common = parts.reduce(|mut common, other| {
                    let other = BTreeSet::from_iter(other.iter().map(identity));
                    common.retain(|pair| other.contains(&identity(pair)));
                    common
                });
                common.unwrap_or_default()
            }
            _ => Vec::new(),
        }
    }

    pub fn equate(
        &mut self,
        a: Found,
        b: Found,
        names: Names<'_>,
        restricted: &Restricted,
        required_by: Option<&Restricted>,
    ) {
        for (from, to) in [(a, b), (b, a)] {
            if to.is_in(restricted) {
                self.link(from.field.origin, to.field.origin);
                self.require_row(to.field.origin.reference, names);
            } else if to.depth == 1
                && required_by.is_some_and(|outer| Found { depth: 0, ..to }.is_in(outer))
            {
                self.link(from.field.origin, to.field.origin);
            }
        }
    }

    /// The outer joins that have this reference on their optional side act as inner joins.
    fn require_row(&mut self, reference: usize, names: Names<'_>) {
        let (mut seen, mut pending) = (BTreeSet::from([reference]), vec![reference]);
        while let Some(next) = pending.pop() {
            for link in names.joined.reverse_links.iter().filter(|link| link.from.reference == next)
            {
                self.link(link.from, link.to);
                pending.extend(Some(link.to.reference).filter(|to| seen.insert(*to)));
            }
        }
    }

    fn link(&mut self, from: Origin, to: Origin) {
        self.index(from);
        self.index(to);
        if from.reference != to.reference && can_look_up(self.column(from), self.column(to)) {
            self.links.insert(Link { from, to });
        }
    }

    pub fn index(&mut self, Origin { reference, column }: Origin) {
        self.references[reference].columns.insert(column);
        self.references[reference].joined.insert(column);
    }

    pub fn column(&self, origin: Origin) -> &'c ColumnSchema {
        &self.references[origin.reference].schema.columns[origin.column]
    }

    /// A condition on one reference that holds whenever `expr` does.
    fn implied(
        &self,
        expr: &Expr,
        reference: usize,
        is_optional: bool,
        names: Names<'_>,
    ) -> Option<Text> {
        let parts = expr.args.iter().map(|part| self.implied(part, reference, is_optional, names));
        match expr.op {
            Op::Scalar(And) => Text::combine(parts.flatten(), " AND "),
            Op::Scalar(Or) => Text::combine(parts.collect::<Option<Vec<_>>>()?, " OR "),
            _ if is_optional && !self.rejects_null(expr) => None,
            _ => self.on_table(expr, reference, names),
        }
    }

    /// Whether it is not true if all its columns are NULL.
    fn rejects_null(&self, expr: &Expr) -> bool {
        match (&expr.op, &expr.args[..]) {
            (Op::Scalar(Not), [Expr { op: Op::Scalar(IsNull), args, .. }]) => {
                self.passes_null(&args[0])
            }
            _ => self.passes_null(expr),
        }
    }

    fn passes_null(&self, expr: &Expr) -> bool {
        match (&expr.op, &expr.args[..]) {
            (Op::Column(_), _) => true,
            (Op::Scalar(In | Between | Not | Negate), [value, ..]) => self.passes_null(value),
            (
                Op::Scalar(
                    Equal | NotEqual | Less | LessOrEqual | Greater | GreaterOrEqual | Add
                    | Subtract | Multiply,
                ),
                all,
            ) => all.iter().any(|value| self.passes_null(value)),
            (Op::Call(name), [value]) => {
                self.has_word(*name, "cast lower upper date year") && self.passes_null(value)
            }
            (Op::Other, [value, pattern]) => {
                self.has_word(Span::new(value.span.end, pattern.span.start), "like regexp")
                    && self.passes_null(value)
            }
            _ => false,
        }
    }

    /// The expression as a query of that table alone would have it, if any shard can evaluate it.
    pub fn on_table(&self, expr: &Expr, reference: usize, names: Names<'_>) -> Option<Text> {
        if !self.is_portable(expr) || self.has_word(expr.span, "@ @@") {
            return None;
        }
        let (mut text, mut start) = (Text::default(), expr.span.start);
        for column in columns_in(expr) {
            let field = self.own_field(column, names)?;
            (field.is_restrictable && field.origin.reference == reference).then_some(())?;
            text.append(&self.original(Span::new(start, column.span.start)));
            text.push(self.encode(&format!(" {} ", quote_name(&self.column(field.origin).name))));
            start = column.span.end;
        }
        text.append(&self.original(Span::new(start, expr.span.end)));
        Some(text)
    }

    fn is_portable(&self, expr: &Expr) -> bool {
        let is_portable = match expr.op {
            Op::Call(name) => {
                let name = Word::new(name.of(self.planner.sql));
                FUNCTIONS
                    .split(' ')
                    .chain(CLOCKS.split(' '))
                    .any(|known| known.as_bytes() == &*name)
            }
            Op::Column(_) | Op::Literal(..) | Op::Boolean(_) | Op::Null | Op::Parameter(_) => true,
            Op::Scalar(_) | Op::Interval | Op::Other => true,
            Op::LastInsertId => !self.is_sequential,
            _ => false,
        };
        is_portable && expr.args.iter().all(|arg| self.is_portable(arg))
    }
}

/// Built in, and without side effects.
const FUNCTIONS: &str = "\
    abs adddate ascii cast ceil ceiling char_length concat concat_ws convert convert_tz date \
    date_add date_format date_sub datediff day dayofmonth dayofweek dayofyear extract field \
    find_in_set floor from_unixtime greatest hex hour if inet_aton inet6_aton instr isnull \
    json_contains json_contains_path json_extract json_length json_type json_unquote json_value \
    last_day lcase least left length locate lower lpad ltrim md5 minute mod month nullif quarter \
    replace right rpad rtrim second sha1 sha2 str_to_date strcmp subdate substr substring \
    substring_index time timestamp timestampadd timestampdiff to_days trim truncate ucase unhex \
    upper week weekday year";
