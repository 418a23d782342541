//! A parsed statement, which can be planned many times and under any catalog.

use synod_mysql_wire::{SqlError, code};

use crate::limits::STATEMENT_BYTES_MAX;
use crate::route::Planner;
use crate::syntax::{Body, Features, Mark, Parser, Span, TableName, is_clock, tokenize};
use crate::{Catalog, Characteristics, Context, Kind, Plan, Query, SessionUse, SqlMode};

/// One SQL statement.
#[derive(Debug)]
pub struct Statement {
    pub(crate) sql: Box<[u8]>,
    /// The mode in which it was parsed.
    pub(crate) mode: SqlMode,
    pub(crate) kind: Kind,
    pub(crate) body: Body,
    /// In ascending order.
    pub(crate) marks: Vec<(Span, Mark)>,
    pub(crate) tables: Vec<TableName>,
    /// Names in places where a distributed table is not supported.
    pub(crate) mentions: Vec<Span>,
    /// Names that may be those of stored functions.
    pub(crate) calls: Vec<Span>,
    pub(crate) features: Features,
    pub(crate) parameter_count: usize,
}

impl Statement {
    /// Reads the first statement. Also returns the rest, which is empty if it has only blanks and comments.
    pub fn parse<'s>(
        sql: &'s [u8],
        catalog: &Catalog,
        mode: SqlMode,
    ) -> Result<(Statement, &'s [u8]), SqlError> {
        if sql.len() > STATEMENT_BYTES_MAX {
            return Err(SqlError::new(
                code::PACKET_TOO_LARGE,
                "The statement is larger than 1 GiB",
            ));
        }
        let (tokens, rest) = tokenize(sql, catalog, mode)?;
        let shape = crate::proposal::shape_of(sql, &tokens.tokens);
        let mut statement = Parser::new(tokens, catalog, mode).statement()?;
        statement.features.shape = shape;
        Ok((statement, rest))
    }

    /// Its text, without the semicolon.
    pub fn sql(&self) -> &[u8] {
        &self.sql
    }

    /// How the session must treat it.
    pub fn kind(&self) -> &Kind {
        &self.kind
    }

    /// The session state that it uses.
    pub fn session_use(&self) -> SessionUse {
        self.features.session
    }

    /// What it states for the next transaction alone.
    pub fn next_transaction(&self) -> Characteristics {
        self.features.next_transaction
    }

    /// False only if it can reach no stored function, view, trigger or sequence, and so leaves no state
    /// in its connection that its text does not show.
    pub fn may_run_stored_program(&self, catalog: &Catalog) -> bool {
        let is_distributed = |name: &TableName| {
            catalog.find(&self.sql, *name).is_some_and(|(_, table)| table.is_distributed())
        };
        self.features.calls_unknown_function
            || !matches!(self.body, Body::Select(_) | Body::Insert(_) | Body::Change(_))
            || !self.tables.iter().all(is_distributed)
            || self.kind == Kind::Write
                && self.object_names().any(|name| {
                    catalog.programs.named(&name).iter().any(crate::Program::stays_on_primary)
                })
    }

    /// Whether it is a `SHOW` that may list system variables.
    pub fn shows_variables(&self) -> bool {
        self.is_description() && self.features.session.reads_own_variables
    }

    /// Whether it is a `SHOW CREATE TABLE` or `SHOW TABLE STATUS` for the database that clients see.
    pub fn shows_next_ids(&self, catalog: &Catalog) -> bool {
        if !self.is_description() || catalog.tables.is_empty() {
            return false;
        }
        let Ok((lexed, _)) = tokenize(&self.sql, catalog, self.mode) else { return false };
        let is =
            |at: usize, word: &str| lexed.tokens.get(at).is_some_and(|it| it.is(&self.sql, word));
        let is_database = |at: usize| {
            lexed
                .tokens
                .get(at)
                .is_some_and(|it| it.is_name() && catalog.is_database(&it.span.name(&self.sql)))
        };
        if is(1, "create") && is(2, "table") {
            return !is(4, ".") || is_database(3);
        }
        is(1, "table") && is(2, "status") && (!(is(3, "from") || is(3, "in")) || is_database(4))
    }

    /// Whether it is an `EXPLAIN`, `ANALYZE`, `DESCRIBE` or `SHOW` that may read InnoDB tables. An `EXPLAIN`
    /// looks up unique keys, and MySQL keeps its data dictionary in InnoDB.
    pub fn describes_by_reading(&self, catalog: &Catalog) -> bool {
        const SUBJECTS: &str = "tables table columns fields index indexes keys databases schemas \
            triggers events procedure function collation character charset";
        if !self.is_description() && self.is_parsed() {
            return false;
        }
        let Ok((lexed, _)) = tokenize(&self.sql, catalog, self.mode) else { return false };
        let is = |at: usize, words: &str| {
            let token = lexed.tokens.get(at);
            words.split(' ').any(|word| token.is_some_and(|it| it.is(&self.sql, word)))
        };
        let subject = (1..4).find(|at| !is(*at, "extended full"));
        let describes = is(0, "explain describe desc");
        let has_statement =
            (1..lexed.tokens.len()).any(|at| is(at, "select insert update delete replace"));
        let analyzes = is(0, "analyze") && !is(1, "table tables local no_write_to_binlog");
        (describes || analyzes) && has_statement
            || describes && is(1, "analyze")
            || !catalog.is_mariadb()
                && (describes || is(0, "show") && subject.is_some_and(|at| is(at, SUBJECTS)))
    }

    /// Whether it is an `INSERT` or `REPLACE` without a list of columns.
    pub fn inserts_by_position(&self) -> bool {
        matches!(&self.body, Body::Insert(insert) if insert.columns.is_empty())
    }

    /// Whether it uses the current time, itself or through a default of a distributed table that it writes.
    pub fn reads_clock(&self, catalog: &Catalog) -> bool {
        let has_time = |column: &crate::ColumnSchema| {
            let mut words = column.default.iter().flat_map(|it| it.split(['(', ' ']));
            column.extra.contains("on update") || words.any(|word| is_clock(word.as_bytes()))
        };
        let schemas =
            self.tables.iter().filter_map(|name| catalog.find(&self.sql, *name)?.1.schema.as_ref());
        self.features.reads_clock
            || self.kind == Kind::Write && schemas.flat_map(|schema| &schema.columns).any(has_time)
    }

    /// False if the router has not understood its syntax.
    pub fn is_parsed(&self) -> bool {
        !matches!(self.body, Body::Unparsed(_))
    }

    /// Whether it may skip rows that `FOUND_ROWS()` counts: by an offset, or by the limit of a union.
    pub fn may_skip_rows(&self) -> bool {
        let Body::Select(select) = &self.body else { return false };
        select.offset.as_ref().is_some_and(|offset| offset.span.of(&self.sql) != b"0")
            || select.arms.len() == 1
            || !select.arms.is_empty() && select.limit.is_some()
    }

    /// The number of `?` in it.
    pub fn parameter_count(&self) -> usize {
        self.parameter_count
    }

    /// The keys of `catalog.tables` that it may touch.
    pub fn tables<'c>(&self, catalog: &'c Catalog) -> Vec<&'c str> {
        let named = self.tables.iter().filter_map(|name| catalog.find(&self.sql, *name));
        let mentioned =
            self.mentions.iter().filter_map(|name| catalog.entry(&name.name(&self.sql)));
        let mut tables: Vec<_> = named.chain(mentioned).map(|(name, _)| name).collect();
        if self.names_program(catalog) {
            tables.extend(self.reach(catalog).tables.iter().map(|one| one.name));
        }
        tables.sort_unstable();
        tables.dedup();
        tables
    }

    /// Decides where it runs, or refuses it.
    pub fn plan<'a>(&'a self, context: &Context<'_>) -> Result<Plan<'a>, SqlError> {
        if context.parameters.len() != self.parameter_count {
            let message =
                "You have an error in your SQL syntax: '?' outside of a prepared statement";
            return Err(SqlError::new(code::PARSE, message));
        }
        if context.mode.hinders_routing || self.features.has_unknown_prefix {
            self.check_undistributed(context.catalog)?;
        }
        if self.mode.character_set.is_some() && !context.catalog.tables.is_empty() {
            self.check_object_names(context.catalog)?;
        }
        let select_limit = self.features.select_limit.or(context.select_limit);
        Planner::new(self, &Context { select_limit, ..*context }).plan()
    }

    fn check_undistributed(&self, catalog: &Catalog) -> Result<(), SqlError> {
        let mut names =
            self.tables(catalog).into_iter().filter(|_| !matches!(self.body, Body::Primary));
        let Some(name) = names.find(|name| catalog.tables[*name].is_distributed()) else {
            return Ok(());
        };
        let advice = match self.features.has_unknown_prefix {
            true => {
                "SET STATEMENT supports only max_statement_time and sql_select_limit, and SET_VAR only \
                 limits of time and memory; use SET"
            }
            false => {
                "sql_mode cannot have HIGH_NOT_PRECEDENCE, EMPTY_STRING_IS_NULL or PAD_CHAR_TO_FULL_LENGTH"
            }
        };
        Err(SqlError::refused(format_args!("`{name}` is distributed, so {advice}")))
    }

    /// False only if it neither locks nor changes a row, below the level `SERIALIZABLE`.
    pub fn may_lock_rows(&self) -> bool {
        self.kind == Kind::Write
            || self.features.needs_first_shard
            || matches!(self.body, Body::Unparsed(_))
    }

    /// The shards that can describe its parameters and columns, the primary first.
    pub fn prepare_on(&self, catalog: &Catalog) -> Vec<Query<'_>> {
        Planner::new(self, &Context::new(catalog)).prepare_on()
    }
}
