//! Tells from the text of a program whether it may open a read view.
//!
//! Under `REPEATABLE READ`, InnoDB reads without locks only for a `SELECT` statement, which includes all
//! that its functions and views do. The subqueries of writes, assignments and conditions take shared locks.

use std::ops::BitOr;

use super::Text;
use crate::syntax::Token;
use crate::{Catalog, Changes};

/// What some SQL may contain.
#[derive(Clone, Copy, Default)]
pub struct ProgramReads {
    pub opens_view: bool,
    pub starts_transaction: bool,
    pub uses_savepoints: bool,
    pub has_select_statement: bool,
    /// A read that takes no locks within a function of a `SELECT`.
    pub has_subquery: bool,
    /// The bits of the tables that a `SELECT` statement may read, which uses the snapshot.
    pub snapshot_tables: u64,
    /// The bits of the tables that any other query may read, which sees the latest rows.
    pub latest_tables: u64,
}

impl ProgramReads {
    /// For a text that cannot be read.
    pub const UNKNOWN: Self = ProgramReads {
        opens_view: true,
        starts_transaction: true,
        uses_savepoints: true,
        has_select_statement: true,
        has_subquery: true,
        snapshot_tables: u64::MAX,
        latest_tables: u64::MAX,
    };

    /// The text may be in any SQL mode.
    pub fn of(sql: &[u8], catalog: &Catalog) -> Self {
        let mut all = Vec::new();
        for text in Text::readings(sql, catalog) {
            let references = text.references(0, catalog.database()).into_iter();
            let (mut tables, mut start) =
                (references.filter(|it| it.access.is_to_rows()).peekable(), 0);
            for end in (0..text.tokens.len()).filter(|at| text.ends_statement(*at)) {
                let mut bits = 0;
                while let Some(table) = tables.next_if(|it| it.first < end) {
                    bits |= Changes::bit(table.name.name.as_bytes());
                }
                all.push(Self::of_statement(sql, &text.tokens[start..end], bits));
                start = end + 1;
            }
        }
        all.into_iter().reduce(BitOr::bitor).unwrap_or(Self::UNKNOWN)
    }

    /// The tokens may begin with the program's header, and with conditions. They name the `tables`.
    fn of_statement(sql: &[u8], tokens: &[Token], tables: u64) -> Self {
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
        let is_statement = |at: usize| write.is_none_or(|verb| at < verb) && !is_operand(at);
        let has_select_statement = queries.iter().any(|&at| is_statement(at));
        let begins_with_select = queries.first().is_some_and(|&at| is_statement(at));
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
            snapshot_tables: if has_select_statement { tables } else { 0 },
            latest_tables: if begins_with_select && write.is_none() { 0 } else { tables },
        }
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
            snapshot_tables: self.snapshot_tables | other.snapshot_tables,
            latest_tables: self.latest_tables | other.latest_tables,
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

    #[test]
    fn a_table_is_read_from_the_snapshot_only_by_a_select_statement() {
        for (body, expected) in [
            ("SELECT n INTO v FROM u; UPDATE w SET n = (SELECT 1 FROM x)", (true, false)),
            ("SELECT n INTO v FROM w; UPDATE w SET n = (SELECT n FROM u)", (false, true)),
            ("INSERT INTO w SELECT n FROM u", (false, true)),
            ("IF (SELECT n FROM u) THEN SELECT n FROM u; END IF", (true, true)),
            ("DECLARE c CURSOR FOR SELECT (SELECT n FROM u)", (true, false)),
        ] {
            let sql = format!("CREATE PROCEDURE p() BEGIN {body}; END");
            let reads = ProgramReads::of(sql.as_bytes(), &Catalog::default());
            let has_table = |bits| bits & Changes::bit(b"u") != 0;
            let actual = (has_table(reads.snapshot_tables), has_table(reads.latest_tables));
            assert_eq!(actual, expected, "{body}");
        }
    }
}
