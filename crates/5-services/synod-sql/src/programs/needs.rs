//! Finds where programs use the parts of a session that the router keeps, and a shard's connection lacks.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::references::DYNAMIC_SQL;
use super::{Effects, Text};
use crate::syntax::{Body, Mark, TableName};
use crate::{Catalog, Kind, Statement};

/// Something that a program may do with its session.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ProgramNeed {
    /// It reads `CONNECTION_ID()` or `@@pseudo_thread_id`.
    ConnectionId,
    /// It reads `@@in_transaction`.
    InTransaction,
    /// It reads the `ROW_COUNT()` of its caller.
    RowCount,
    /// It reads the `FOUND_ROWS()` of its caller.
    FoundRows,
    /// It sets a system variable, or reads a timeout that applies between the client and the router.
    Variables,
    /// It has a `SELECT`.
    Query,
    /// It uses a table or a sequence, or controls transactions.
    Transaction,
}

/// What the programs of one statement may do.
pub type ProgramNeeds = BTreeSet<ProgramNeed>;

impl Statement {
    /// A compound statement counts as a program.
    pub fn program_needs(&self, catalog: &Catalog) -> ProgramNeeds {
        let mut needs = ProgramNeeds::new();
        if self.features.session.is_program {
            needs = self.effects(catalog).needs;
            // The router puts the session's values into the arguments.
            if self
                .mentions
                .first()
                .is_some_and(|it| it.of(&self.sql).eq_ignore_ascii_case(b"call"))
            {
                needs.retain(|need| {
                    matches!(need, ProgramNeed::Transaction | ProgramNeed::Variables)
                });
            }
        }
        for program in self.reach(catalog).programs {
            needs.extend(&program.effects.needs);
            if catalog.runs_unread(&program.effects) {
                needs.extend(
                    OF_ANY_SQL.into_iter().chain([ProgramNeed::RowCount, ProgramNeed::FoundRows]),
                );
            }
        }
        needs
    }

    /// Whether its own text reads the session's ID.
    pub fn reads_connection_id(&self) -> bool {
        self.marks.iter().any(|(_, mark)| *mark == Mark::ConnectionId)
    }

    /// Whether it may return any of the session's system variables.
    pub fn lists_variables(&self) -> bool {
        self.shows_variables()
            || self.marks.iter().any(|(_, mark)| matches!(mark, Mark::SessionVariables(_)))
    }

    /// `SHOW`, `DESCRIBE`, `EXPLAIN` or `HELP`.
    pub fn is_description(&self) -> bool {
        matches!(self.body, Body::Primary) && self.kind == Kind::Read
    }

    /// False if neither it nor its programs, which have these needs, can use a transactional table's rows.
    pub fn needs_transaction(&self, catalog: &Catalog, needs: &ProgramNeeds) -> bool {
        let is_in_memory = |table: &TableName| {
            table.database.map(|name| name.name(&self.sql)).is_some_and(|name| {
                name.eq_ignore_ascii_case(b"performance_schema")
                    || name.eq_ignore_ascii_case(b"information_schema") && catalog.is_mariadb()
            })
        };
        let has_sequence = || {
            self.calls.iter().any(|name| {
                SEQUENCES
                    .split(' ')
                    .any(|it| name.of(&self.sql).eq_ignore_ascii_case(it.as_bytes()))
            })
        };
        needs.contains(&ProgramNeed::Transaction)
            || match self.body {
                Body::Select(_) => {
                    !self.tables.iter().all(is_in_memory)
                        || !self.mentions.is_empty()
                        || has_sequence()
                }
                _ => !self.is_description() && !self.features.session.is_program,
            }
    }
}

impl Catalog {
    /// Whether any program may read the ID of its connection.
    pub fn may_read_connection_id(&self) -> bool {
        self.programs.iter().any(|one| {
            one.effects.needs.contains(&ProgramNeed::ConnectionId)
                || self.runs_unread(&one.effects) && self.is_database(one.name.database.as_bytes())
        })
    }

    /// A program whose text is unknown is refused only once a table is distributed.
    fn runs_unread(&self, effects: &Effects) -> bool {
        effects.unknown.as_ref().is_some_and(|reason| reason != DYNAMIC_SQL)
            && !self.tables.values().any(|table| table.is_distributed())
    }
}

impl Text<'_> {
    /// Of the tokens from `first` on, which have these other effects.
    pub(super) fn needs(&self, first: usize, effects: &Effects) -> ProgramNeeds {
        let (mut needs, locals) = (ProgramNeeds::new(), self.local_names(first));
        let (mut start, mut previous) = (first, first..first);
        for at in first..self.tokens.len() {
            if self.ends_statement(at) {
                (previous, start) = (start..at, at + 1);
            }
            let always_follows = |words| {
                !self.is_any(start, "else elseif when end until")
                    && !previous.clone().any(|at| self.is(at, "declare"))
                    && previous.clone().any(|at| self.is_verb(at, words))
            };
            let is_call = self.is(at + 1, "(");
            let is_variable =
                self.is(at.wrapping_sub(1), "@@") || self.is(at.wrapping_sub(3), "@@");
            needs.insert(match &*self.name(at).to_ascii_lowercase() {
                _ if !self.token(at).is_name() => continue,
                "connection_id" if is_call => ProgramNeed::ConnectionId,
                "pseudo_thread_id" if is_variable => ProgramNeed::ConnectionId,
                "in_transaction" if is_variable => ProgramNeed::InTransaction,
                "wait_timeout" | "net_write_timeout" if is_variable => ProgramNeed::Variables,
                "row_count" if always_follows("insert update delete replace") => continue,
                "row_count" if is_call || (start..at).any(|at| self.is(at, "diagnostics")) => {
                    ProgramNeed::RowCount
                }
                "found_rows" if is_call && !always_follows("sql_calc_found_rows") => {
                    ProgramNeed::FoundRows
                }
                "set" if self.sets_system_variable(start, at, &locals) => ProgramNeed::Variables,
                "select" => ProgramNeed::Query,
                "commit" | "rollback" | "savepoint" | "transaction" | "autocommit" | "show" => {
                    ProgramNeed::Transaction
                }
                "value" if self.is(at + 1, "for") => ProgramNeed::Transaction,
                _ if is_call && self.is_any(at, SEQUENCES) => ProgramNeed::Transaction,
                _ => continue,
            });
        }
        if effects.uses.iter().any(|(access, _)| access.is_to_rows()) {
            needs.insert(ProgramNeed::Transaction);
        }
        if effects.unknown.is_some() {
            let sql = String::from_utf8_lossy(self.sql).to_ascii_lowercase();
            needs.extend(OF_ANY_SQL);
            needs.extend(IN_STRINGS.iter().filter(|it| sql.contains(it.0)).map(|it| it.1));
        }
        needs
    }

    /// Not a function or a locking clause with the same word.
    pub(super) fn is_verb(&self, at: usize, words: &str) -> bool {
        self.is_any(at, words) && !self.is(at + 1, "(") && !self.is(at.wrapping_sub(1), "for")
    }

    /// Parameters and declared variables, in lower case.
    pub(super) fn local_names(&self, first: usize) -> BTreeSet<String> {
        let parameters = if self.is(first, "(") { self.list_items(first + 1) } else { Vec::new() };
        let declarations = (first..self.tokens.len()).filter(|at| self.is(*at, "declare"));
        let variables = declarations.flat_map(|at| {
            std::iter::successors(Some(at + 1), |at| self.is(at + 1, ",").then_some(at + 2))
        });
        let parameters =
            parameters.into_iter().map(|at| at + usize::from(self.is_any(at, "in out inout")));
        parameters.chain(variables).map(|at| self.name(at).to_lowercase()).collect()
    }

    /// For the word `SET` at `set`, in the statement that begins at `start`.
    fn sets_system_variable(&self, start: usize, set: usize, locals: &BTreeSet<String>) -> bool {
        let is_clause = self.is_any(set.wrapping_sub(1), "character char")
            || self.is_any(set + 1, "( statement")
            || (start..set).any(|at| self.is_verb(at, "insert update replace signal resignal"));
        !is_clause
            && self.list_items(set + 1).into_iter().any(|at| {
                !self.is(at, "@")
                    && !self.is(at + 1, ".")
                    && !locals.contains(&self.name(at).to_lowercase())
            })
    }
}

const SEQUENCES: &str = "nextval lastval setval";
const OF_ANY_SQL: [ProgramNeed; 3] =
    [ProgramNeed::Variables, ProgramNeed::Query, ProgramNeed::Transaction];
/// For the strings from which a program builds SQL.
const IN_STRINGS: [(&str, ProgramNeed); 3] = [
    ("connection_id(", ProgramNeed::ConnectionId),
    ("pseudo_thread_id", ProgramNeed::ConnectionId),
    ("in_transaction", ProgramNeed::InTransaction),
];
