//! Recognizes the queries with which drivers ask for a table's columns, such as `LIMIT 0` and `WHERE 1 = 0`.
//!
//! A server answers them without reading the table, so they do not take a transaction's snapshot.

use crate::key::parse_integer;
use crate::syntax::{Body, Expr, Op, Operator, Relation, TokenKind};
use crate::{Catalog, Kind, Statement};

impl Statement {
    /// Whether it is a query of one table, and its text shows that it reads no row.
    pub fn reads_no_rows(&self, catalog: &Catalog) -> bool {
        let (Body::Select(select), Kind::Read) = (&self.body, &self.kind) else { return false };
        let Some(Relation::Table { name, .. }) = &select.from else { return false };
        // MySQL reads the rows that an offset skips, and both servers read those that they must count.
        let has_limit_zero = select.limit.as_ref().and_then(|limit| self.integer(limit)) == Some(0)
            && select.offset.as_ref().is_none_or(|offset| self.integer(offset) == Some(0))
            && !self.features.session.calculates_found_rows;
        (has_limit_zero || select.filter.as_ref().is_some_and(|filter| self.is_false(filter)))
            && self.features.from_count == 1
            && catalog.is_local(&self.sql, *name)
            && !self.names_program(catalog)
    }

    fn is_false(&self, condition: &Expr) -> bool {
        match (&condition.op, &condition.args[..]) {
            (Op::Scalar(Operator::And), parts) => parts.iter().any(|part| self.is_false(part)),
            (Op::Scalar(operator @ (Operator::Equal | Operator::NotEqual)), [a, b]) => {
                let sides = self.integer(a).zip(self.integer(b));
                sides.is_some_and(|(a, b)| (a == b) == (*operator == Operator::NotEqual))
            }
            _ => self.integer(condition) == Some(0),
        }
    }

    fn integer(&self, expr: &Expr) -> Option<i128> {
        match expr.op {
            Op::Literal(TokenKind::Number, span) => parse_integer(span.of(&self.sql)),
            Op::Boolean(value) => Some(value.into()),
            _ => None,
        }
    }
}
