//! Tells from the text of a program whether it may open a read view.
//!
//! Under `REPEATABLE READ`, InnoDB reads without locks only for a `SELECT` statement, which includes all
//! that its functions and views do. The subqueries of writes, assignments and conditions take shared locks.

use std::ops::BitOr;

use super::Text;
use crate::syntax::{Token, TokenKind};
use crate::{Catalog, Kind, Statement};

/// What some SQL may contain.
#[derive(Clone, Copy, Default)]
pub struct ProgramReads {
    pub opens_view: bool,
    pub starts_transaction: bool,
    pub uses_savepoints: bool,
    pub has_select_statement: bool,
    /// A read that takes no locks within a function of a `SELECT`.
    pub has_subquery: bool,
}

impl ProgramReads {
    /// For a text that cannot be read.
    pub const UNKNOWN: Self = ProgramReads {
        opens_view: true,
        starts_transaction: true,
        uses_savepoints: true,
        has_select_statement: true,
        has_subquery: true,
    };

    /// The text may be in any SQL mode.
    pub fn of(sql: &[u8], catalog: &Catalog) -> Self {
        let texts = Text::readings(sql, catalog);
        let is_end = |token: &Token| token.kind == TokenKind::End || token.is(sql, ";");
        let statements = texts.iter().flat_map(|text| text.tokens.split(is_end));
        let all = statements.map(|tokens| Self::of_statement(sql, tokens));
        all.reduce(BitOr::bitor).unwrap_or(Self::UNKNOWN)
    }

    /// The tokens may begin with the program's header, and with conditions.
    fn of_statement(sql: &[u8], tokens: &[Token]) -> Self {
        let is = |at: usize, words: &str| {
            tokens.get(at).is_some_and(|token| words.split(' ').any(|word| token.is(sql, word)))
        };
        let has = |words: &str| (0..tokens.len()).any(|at| is(at, words));
        let names = |name: &str| {
            tokens
                .iter()
                .any(|it| it.is_name() && it.span.name(sql).eq_ignore_ascii_case(name.as_bytes()))
        };
        if has("execute show") || names("execute_prepared_stmt") {
            return Self::UNKNOWN;
        }
        let write = (0..tokens.len()).find(|&at| {
            is(at, "insert replace update delete")
                && !is(at + 1, "( .")
                && !is(at.wrapping_sub(1), "before after or for . @")
        });
        let is_query = |at: usize| {
            is(at, "select")
                || is(at, "table") && !is(at.wrapping_sub(1), "create drop temporary truncate")
        };
        let is_operand = |at: usize| {
            is(at.wrapping_sub(1), "(")
                && is(at.wrapping_sub(2), "exists if elseif while when return in = := < > <= >= <> != <=> + -")
                // MariaDB's `FOR row IN (SELECT ...)` is a cursor.
                && !is(at.wrapping_sub(4), "for")
        };
        let queries = Vec::from_iter((0..tokens.len()).filter(|&at| is_query(at)));
        let has_select_statement =
            queries.iter().any(|&at| write.is_none_or(|verb| at < verb) && !is_operand(at));
        // A locking clause does not apply to subqueries.
        let locks = queries.len() == 1
            && (0..tokens.len()).any(|at| is(at, "for in") && is(at + 1, "update share"));
        let has_source = !queries.is_empty() && has("from table") && !locks;
        let has_ddl = (0..tokens.len()).any(|at| {
            is(at, "create alter drop rename truncate analyze optimize repair flush grant revoke")
                && !is(at + 1, "definer temporary (")
        });
        let deletes_by_join =
            write.is_some_and(|at| is(at, "delete") && (!is(at + 1, "from") || has("using")));
        ProgramReads {
            opens_view: has_select_statement && has_source || has("consistent") && has("snapshot"),
            starts_transaction: has("transaction commit rollback")
                || names("autocommit")
                || has_ddl,
            uses_savepoints: has("savepoint") || has("rollback") && has("to"),
            has_select_statement,
            has_subquery: has_source || deletes_by_join,
        }
    }
}

impl Statement {
    /// Whether it is a `SET` or `DO` with a subquery that has no locking clause, and yet takes shared locks.
    pub fn has_implicit_locks(&self, catalog: &Catalog) -> bool {
        self.has_own_plain_read()
            && (matches!(self.kind, Kind::Set(_))
                || Text::of(self, catalog).is_ok_and(|text| text.is(0, "do")))
    }
}

impl BitOr for ProgramReads {
    type Output = Self;

    fn bitor(self, other: Self) -> Self {
        ProgramReads {
            opens_view: self.opens_view | other.opens_view,
            starts_transaction: self.starts_transaction | other.starts_transaction,
            uses_savepoints: self.uses_savepoints | other.uses_savepoints,
            has_select_statement: self.has_select_statement | other.has_select_statement,
            has_subquery: self.has_subquery | other.has_subquery,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_select_statement_without_locks_opens_a_view() {
        for (body, expected) in [
            ("SELECT n INTO v FROM u", true),
            ("SELECT (SELECT n FROM u) INTO v FROM w FOR UPDATE", true),
            ("DELETE FROM w; /* update */ SELECT 'for update' INTO v FROM u", true),
            ("IF REPLACE(v, 'a', '\\'') THEN SELECT n INTO v FROM u; END IF", true),
            ("FOR r IN (SELECT n FROM u) DO DELETE FROM w; END FOR", true),
            ("SELECT n INTO v FROM u FOR UPDATE", false),
            ("SELECT 1 INTO v -- from u\n", false),
            ("SET v = (SELECT n FROM u)", false),
            ("IF EXISTS (SELECT 1 FROM u) THEN INSERT INTO w SELECT n FROM u; END IF", false),
        ] {
            let sql = format!("CREATE TRIGGER x AFTER INSERT ON t FOR EACH ROW BEGIN {body}; END");
            assert_eq!(
                ProgramReads::of(sql.as_bytes(), &Catalog::default()).opens_view,
                expected,
                "{body}"
            );
        }
    }
}
