//! Tells from the texts of a statement's programs whether they may open a read view.
//!
//! Under `REPEATABLE READ`, InnoDB reads without locks only for a `SELECT` statement, which includes all
//! that its functions and views do. The subqueries of writes, assignments and conditions take shared locks.

use std::collections::BTreeMap;
use std::ops::BitOr;

use synod_base::lock;
use synod_mysql_wire::{SqlError, code};
use synod_sql::{Catalog, Kind, Program, ProgramKind, ShardId, Statement};

use crate::Router;

/// What some SQL may contain.
#[derive(Clone, Copy, Default)]
pub(crate) struct ProgramReads {
    pub opens_view: bool,
    pub starts_transaction: bool,
    pub uses_savepoints: bool,
    has_select_statement: bool,
    /// A read that takes no locks within a function of a `SELECT`.
    has_subquery: bool,
}

/// By the fingerprints of the programs.
pub(super) type KnownReads = BTreeMap<u64, ProgramReads>;

impl Router {
    pub(crate) async fn program_reads(
        &self,
        statement: &Statement,
        catalog: &Catalog,
    ) -> Result<ProgramReads, SqlError> {
        let (mut all, mut has_function_or_view) = (ProgramReads::default(), false);
        if statement.session_use().is_program {
            all = ProgramReads::of(statement.sql());
        }
        for (kind, name) in statement.program_names(catalog) {
            for program in catalog.programs.named(name.name.as_bytes()) {
                if program.kind == kind {
                    has_function_or_view |=
                        matches!(kind, ProgramKind::Function | ProgramKind::View);
                    all = all | self.reads_of(program).await?;
                }
            }
        }
        let has_select = all.has_select_statement || *statement.kind() != Kind::Write;
        all.opens_view |= has_select && has_function_or_view && all.has_subquery;
        Ok(all)
    }

    async fn reads_of(&self, program: &Program) -> Result<ProgramReads, SqlError> {
        if program.kind == ProgramKind::View {
            return Ok(ProgramReads { has_subquery: true, ..ProgramReads::default() });
        }
        if program.effects.needs.is_empty() && program.kind != ProgramKind::Procedure {
            return Ok(ProgramReads::default());
        }
        let known = lock(&self.histories).program_reads.get(&program.fingerprint).copied();
        if let Some(reads) = known {
            return Ok(reads);
        }
        let show = format!("SHOW CREATE {} {}", program.kind.keyword(), program.name);
        let rows = match Box::pin(self.cluster.query(ShardId::PRIMARY, &show)).await {
            Ok(rows) => rows,
            Err(error) if error.code == code::SHARD_UNAVAILABLE => return Err(error),
            // It has been dropped, or the account may only run it.
            Err(_) => return Ok(ProgramReads::UNKNOWN),
        };
        let text = rows.first().and_then(|row| row.bytes(2));
        let reads = text.map_or(ProgramReads::UNKNOWN, ProgramReads::of);
        let mut histories = lock(&self.histories);
        if histories.program_reads.len() >= MAX_PROGRAMS {
            histories.program_reads.clear();
        }
        if program.fingerprint != 0 {
            histories.program_reads.insert(program.fingerprint, reads);
        }
        Ok(reads)
    }
}

impl ProgramReads {
    const UNKNOWN: Self = ProgramReads {
        opens_view: true,
        starts_transaction: true,
        uses_savepoints: true,
        has_select_statement: true,
        has_subquery: true,
    };

    fn of(sql: &[u8]) -> Self {
        let sql = sql.to_ascii_lowercase();
        // The SQL mode decides whether a backslash escapes.
        let readings = [tokens(&sql, true), tokens(&sql, false)];
        let statements = readings.iter().flat_map(|all| all.split(|token| *token == b";"));
        statements.map(Self::of_statement).fold(Self::default(), BitOr::bitor)
    }

    /// The tokens may begin with the program's header, and with conditions.
    fn of_statement(tokens: &[&[u8]]) -> Self {
        let is = |at: usize, words: &str| {
            tokens.get(at).is_some_and(|token| words.split(' ').any(|it| it.as_bytes() == *token))
        };
        let has = |words: &str| (0..tokens.len()).any(|at| is(at, words));
        if has("execute execute_prepared_stmt show /*") {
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
                && is(at.wrapping_sub(2), "exists if elseif while when return in = < > + -")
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
            starts_transaction: has("transaction commit rollback autocommit") || has_ddl,
            uses_savepoints: has("savepoint") || has("rollback") && has("to"),
            has_select_statement,
            has_subquery: has_source || deletes_by_join,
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
        }
    }
}

/// Words, quoted texts and single symbols. A comment that the server may execute starts with the token `/*`.
fn tokens(mut rest: &[u8], has_escapes: bool) -> Vec<&[u8]> {
    let is_word = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'$' | 128..);
    let mut all = Vec::new();
    while let Some(&first) = rest.first() {
        let after = |start: usize, end: &[u8]| {
            let found = rest[start..].windows(end.len()).position(|it| it == end);
            found.map_or(rest.len(), |at| start + at + end.len())
        };
        let (length, is_token) = match rest {
            [b'/', b'*', b'!', ..] | [b'/', b'*', b'm', b'!', ..] => (2, true),
            [b'/', b'*', ..] => (after(2, b"*/"), false),
            [b'#', ..] | [b'-', b'-', 0..=b' ', ..] => (after(1, b"\n"), false),
            [b'`', ..] => (after(1, b"`"), true),
            [b'\'' | b'"', ..] => {
                let mut at = 1;
                while at < rest.len() && rest[at] != first {
                    at += 1 + usize::from(has_escapes && rest[at] == b'\\');
                }
                (rest.len().min(at + 1), true)
            }
            _ => (rest.iter().take_while(|byte| is_word(**byte)).count().max(1), first > b' '),
        };
        all.extend(is_token.then_some(&rest[..length]));
        rest = &rest[length..];
    }
    all
}

const MAX_PROGRAMS: usize = 20_000;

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
            assert_eq!(ProgramReads::of(sql.as_bytes()).opens_view, expected, "{body}");
        }
    }
}
