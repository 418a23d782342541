//! The parser's position, and what it notes on the way. The grammar is in the neighboring files.
//!
//! A rule returns `None` for what it does not understand. The parser accepts more than the servers do, since
//! they check the statement again, but it never skips a subquery.

use synod_mysql_wire::SqlError;

use super::lexer::Tokens;
use super::{Body, Mark, Span, TableName, Token, TokenKind, Word};
use crate::limits::{COLUMNS_MAX, DEPTH_MAX};
use crate::programs::is_router_database;
use crate::{Catalog, Characteristics, SessionUse, SqlMode, Statement};

/// What occurs anywhere in a statement.
#[derive(Clone, Copy, Debug, Default)]
pub struct Features {
    pub session: SessionUse,
    pub origin: crate::Origin,
    /// Equal for statements that differ only in values.
    pub shape: u64,
    /// A volatile function or a system variable.
    pub is_volatile: bool,
    /// `NOW()` or the like.
    pub reads_clock: bool,
    /// `ROWNUM()`, `RAND(seed)` or `LAST_INSERT_ID(value)`, which carry state from row to row.
    pub is_sequential: bool,
    /// It locks rows, changes the server or may call a stored function, so no other shard can stand in.
    pub needs_first_shard: bool,
    /// The numbers of its queries that have a `FROM`, and of those that lock all tables in it.
    pub from_count: u32,
    pub locked_from_count: u32,
    pub has_locking_clause: bool,
    pub skips_locked: bool,
    /// It calls a function that is not known to be built in.
    pub calls_unknown_function: bool,
    /// What it states for the next transaction alone.
    pub next_transaction: Characteristics,
    /// Syntax of which the router cannot tell how it relates the rows of shards.
    pub needs_one_server: Option<&'static str>,
    /// Set if the router has made it to read the rows for a temporary table.
    pub fetch: Option<crate::route::FetchMode>,
    /// Its query fills a temporary table on the primary shard.
    pub is_staged: bool,
    /// MariaDB's `SET STATEMENT ... FOR`.
    pub prefix: Span,
    /// The prefix's `sql_select_limit`, which overrides the session's.
    pub select_limit: Option<u64>,
    /// The prefix sets a variable that may change what the router must do.
    pub has_unknown_prefix: bool,
    /// The temporary table that it creates.
    pub temporary: Option<TableName>,
    /// DDL with `IF EXISTS` before its first name.
    pub may_be_missing: bool,
    /// It drops or replaces the database that clients see.
    pub drops_database: bool,
    /// It creates that database, with these options.
    pub database_options: Option<Span>,
    /// One of its names could be that of a database of the router's.
    pub has_router_name: bool,
    /// The value that it assigns to `synod_snapshot`.
    pub snapshot_mode: Option<Span>,
    pub table_source: Option<super::TableSource>,
}

pub struct Parser<'a> {
    pub(super) sql: &'a [u8],
    pub(super) catalog: &'a Catalog,
    pub(super) mode: SqlMode,
    pub(super) tokens: Vec<Token>,
    pub(super) at: usize,
    pub(super) depth: usize,
    pub(super) relation_count: usize,
    /// Where each `?` is.
    pub(super) parameters: Vec<u32>,
    pub(super) marks: Vec<(Span, Mark)>,
    pub(super) tables: Vec<TableName>,
    pub(super) mentions: Vec<Span>,
    pub(super) features: Features,
}

impl<'a> Parser<'a> {
    pub fn new(
        Tokens { sql, tokens, marks }: Tokens<'a>,
        catalog: &'a Catalog,
        mode: SqlMode,
    ) -> Self {
        Parser {
            sql,
            catalog,
            mode,
            tokens,
            at: 0,
            depth: 0,
            relation_count: 0,
            parameters: Vec::new(),
            marks,
            tables: Vec::new(),
            mentions: Vec::new(),
            features: Features::default(),
        }
    }

    pub fn statement(mut self) -> Result<Statement, SqlError> {
        self.scan()?;
        match self.prefix() {
            Some(prefix) => self.features.prefix = prefix,
            None => self.at = 0,
        }
        self.features.has_unknown_prefix |= !self.catalog.is_mariadb() && self.has_variable_hint();
        self.check_command()?;
        let first = self.at;
        let (kind, body) = match self.command() {
            Some(parsed) if self.peek().kind == TokenKind::End => parsed,
            _ => {
                self.mention_from(0);
                (self.unparsed_kind(first)?, Body::Unparsed(self.peek().span))
            }
        };
        if self.tokens[0].is(self.sql, "call") {
            self.mark_arguments();
        }
        self.features.session.has_tables |=
            !matches!(body, Body::Primary) && self.tables.len() + self.mentions.len() > 0;
        // It returns the shard's ID of a connection, to be compared with `CONNECTION_ID()`.
        if self.features.session.pins_connection && self.has("is_used_lock") {
            self.marks.retain(|(_, mark)| *mark != Mark::ConnectionId);
        }
        self.marks.sort_by_key(|(span, _)| *span);
        let calls = self.calls();
        let Parser { sql, mode, marks, tables, mentions, features, parameters, .. } = self;
        let (sql, parameter_count) = (sql.into(), parameters.len());
        Ok(Statement {
            calls,
            sql,
            mode,
            kind,
            body,
            marks,
            tables,
            mentions,
            features,
            parameter_count,
        })
    }

    /// Finds the session's values in a `CALL`, which is not parsed.
    fn mark_arguments(&mut self) {
        self.at = self.tokens.iter().take_while(|token| !token.is(self.sql, "(")).count();
        while self.at + 1 < self.tokens.len() {
            let is_call = self.is_next("(") && self.ahead(2).is(self.sql, ")");
            match &*self.word() {
                b"connection_id" | b"row_count" | b"found_rows" if is_call => _ = self.operand(),
                b"@@" => _ = self.operand(),
                _ => self.at += 1,
            }
        }
        self.skip_rest();
    }

    /// Reads `SET STATEMENT`. Drivers use it for timeouts and row limits.
    fn prefix(&mut self) -> Option<Span> {
        self.require("set")?;
        self.require("statement")?;
        loop {
            let value = self.ahead(2).span.of(self.sql);
            if self.eat_all(&["sql_select_limit", "="]) {
                self.features.select_limit = Some(str::from_utf8(value).ok()?.parse().ok()?);
            } else if !self.eat_all(&["max_statement_time", "="]) {
                let name = self.name()?.string(self.sql).to_ascii_lowercase();
                let is_fixed = ["binlog_", "sql_log_bin", "gtid_", "autocommit"]
                    .iter()
                    .any(|start| name.starts_with(start));
                (!is_fixed && self.eat("=")).then_some(())?;
                self.features.has_unknown_prefix = true;
            }
            self.advance();
            if self.eat("for") {
                return Some(self.since(0));
            }
            self.require(",")?;
        }
    }

    /// Whether one of MySQL's `SET_VAR` hints sets a variable that may affect more than the statement's
    /// speed.
    fn has_variable_hint(&self) -> bool {
        let gaps =
            self.tokens.windows(2).map(|pair| Span::new(pair[0].span.end, pair[1].span.start));
        let mut hints =
            gaps.map(|gap| gap.of(self.sql)).filter(|gap| gap.windows(3).any(|it| it == b"/*+"));
        hints.any(|hint| {
            let hint = String::from_utf8_lossy(hint).to_ascii_lowercase();
            let words = hint.split(|letter: char| !letter.is_alphanumeric() && letter != '_');
            let words = Vec::from_iter(words.filter(|word| !word.is_empty()));
            let is_harmless = |name: &str| {
                name.starts_with("optimizer_")
                    || ["_size", "_timeout", "_depth", "execution_time"]
                        .iter()
                        .any(|end| name.ends_with(end))
            };
            words.windows(2).any(|pair| pair[0] == "set_var" && !is_harmless(pair[1]))
        })
    }

    /// Notes what the session must know even if the statement cannot be parsed.
    fn scan(&mut self) -> Result<(), SqlError> {
        let (sql, session) = (self.sql, &mut self.features.session);
        for (at, token) in self.tokens.iter().enumerate() {
            let previous = self.tokens[at.saturating_sub(1)];
            if let [b'_', ..] | [b'`' | b'"', b'_', ..] = token.span.of(sql) {
                self.features.has_router_name |= is_router_database(&token.span.name(sql));
            }
            match token.span.of(sql) {
                b"?" => {
                    self.marks.push((token.span, Mark::Parameter(self.parameters.len() as u32)));
                    self.parameters.push(token.span.start);
                }
                // Otherwise it is an account, `'user'@'host'`.
                b"@" if previous.span.end < token.span.start
                    || !matches!(previous.kind, TokenKind::Name | TokenKind::Text) =>
                {
                    session.pins_connection = true;
                }
                text if text.len() >= 8 && token.is_name() => {
                    let is_call = self.tokens[at + 1].is(sql, "(");
                    let is_variable = self.tokens[at.saturating_sub(3)..at]
                        .iter()
                        .any(|token| token.is(sql, "@@"));
                    let name = token.span.name(sql);
                    let is_timeout =
                        name.get(..5).is_some_and(|it| it.eq_ignore_ascii_case(b"idle_"));
                    session.reads_own_variables |=
                        is_timeout && (is_variable || self.tokens[0].is(sql, "set"));
                    match &*Word::new(&name) {
                        b"last_insert_id" => session.last_insert_id = true,
                        b"identity" if is_variable || self.tokens[0].is(sql, "set") => {
                            session.last_insert_id = true
                        }
                        b"warning_count" | b"error_count" if is_variable => {
                            session.counts_warnings = true;
                        }
                        b"wait_timeout" | b"net_write_timeout" | b"variables"
                        | b"session_variables" => session.reads_own_variables = true,
                        b"sql_calc_found_rows" => session.calculates_found_rows = true,
                        b"get_lock" | b"release_lock" | b"is_free_lock" | b"is_used_lock" => {
                            session.pins_connection |= is_call;
                        }
                        b"release_all_locks" if is_call => {
                            return Err(SqlError::refused(
                                "RELEASE_ALL_LOCKS() would release the router's locks; use RELEASE_LOCK()",
                            ));
                        }
                        _ => {}
                    }
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// The names before parentheses, unless all are known to be built in.
    fn calls(&self) -> Vec<Span> {
        if !self.features.calls_unknown_function {
            return Vec::new();
        }
        let is_call = |pair: &&[Token]| pair[0].is_name() && pair[1].is(self.sql, "(");
        self.tokens.windows(2).filter(is_call).map(|pair| pair[0].span).collect()
    }

    /// Treats every identifier from a token on as a possible table.
    pub(super) fn mention_from(&mut self, first: usize) {
        let names = self.tokens[first..].iter().filter(|token| token.is_name());
        self.mentions.extend(names.map(|token| token.span));
    }

    pub(super) fn peek(&self) -> Token {
        self.tokens[self.at]
    }

    pub(super) fn ahead(&self, count: usize) -> Token {
        self.tokens[(self.at + count).min(self.tokens.len() - 1)]
    }

    pub(super) fn word(&self) -> Word {
        self.peek().word(self.sql)
    }

    pub(super) fn advance(&mut self) -> Token {
        let token = self.peek();
        self.at += usize::from(token.kind != TokenKind::End);
        token
    }

    pub(super) fn skip_rest(&mut self) {
        self.at = self.tokens.len() - 1;
    }

    pub(super) fn is(&self, word: &str) -> bool {
        self.peek().is(self.sql, word)
    }

    pub(super) fn has(&self, word: &str) -> bool {
        self.tokens.iter().any(|token| token.is(self.sql, word))
    }

    pub(super) fn is_next(&self, word: &str) -> bool {
        self.ahead(1).is(self.sql, word)
    }

    pub(super) fn eat(&mut self, word: &str) -> bool {
        let is_there = self.is(word);
        self.at += usize::from(is_there);
        is_there
    }

    pub(super) fn eat_any(&mut self, words: &[&str]) -> bool {
        words.iter().any(|word| self.eat(word))
    }

    pub(super) fn eat_all(&mut self, words: &[&str]) -> bool {
        let is_there = words.iter().enumerate().all(|(at, word)| self.ahead(at).is(self.sql, word));
        self.at += if is_there { words.len() } else { 0 };
        is_there
    }

    pub(super) fn require(&mut self, word: &str) -> Option<()> {
        self.eat(word).then_some(())
    }

    pub(super) fn start(&self) -> u32 {
        self.peek().span.start
    }

    /// The end of the last token that was read.
    pub(super) fn end(&self) -> u32 {
        self.tokens[self.at.saturating_sub(1)].span.end
    }

    pub(super) fn since(&self, start: u32) -> Span {
        Span::new(start, self.end())
    }

    pub(super) fn nested<T>(&mut self, rule: impl FnOnce(&mut Self) -> Option<T>) -> Option<T> {
        self.depth += 1;
        let parsed = if self.depth > DEPTH_MAX { None } else { rule(self) };
        self.depth -= 1;
        parsed
    }

    /// One or more, separated by commas.
    pub(super) fn list<T>(
        &mut self,
        mut rule: impl FnMut(&mut Self) -> Option<T>,
    ) -> Option<Vec<T>> {
        let mut all = vec![rule(self)?];
        while self.eat(",") {
            all.push(rule(self)?);
        }
        Some(all)
    }

    pub(super) fn column_list<T>(&mut self, rule: fn(&mut Self) -> Option<T>) -> Option<Vec<T>> {
        self.list(rule).filter(|all| all.len() <= COLUMNS_MAX)
    }

    /// Skips past the parenthesis that closes the one before this position.
    pub(super) fn close(&mut self) -> Option<()> {
        let mut depth = 1;
        while depth > 0 {
            match &*self.word() {
                b"(" => {
                    depth += 1;
                    self.features.calls_unknown_function = true;
                }
                b")" => depth -= 1,
                b"select" | b"table" => return None,
                _ if self.peek().kind == TokenKind::End => return None,
                _ => {}
            }
            self.advance();
        }
        Some(())
    }

    pub(super) fn skip_parentheses(&mut self) -> Option<()> {
        self.require("(")?;
        self.close()
    }

    pub(super) fn name(&mut self) -> Option<Span> {
        (self.peek().is_name() && !is_reserved(&self.word())).then(|| self.advance().span)
    }

    pub(super) fn qualified_name(&mut self) -> Option<TableName> {
        let first = self.name()?;
        if !self.is(".") || self.is_next("*") {
            return Some(TableName { database: None, name: first });
        }
        self.advance();
        self.marks.push((first, Mark::Qualifier));
        Some(TableName { database: Some(first), name: self.name()? })
    }

    pub(super) fn table_name(&mut self) -> Option<TableName> {
        self.qualified_name().inspect(|name| self.tables.push(*name))
    }
}

/// The reserved words that could otherwise be taken for a column or an alias.
fn is_reserved(word: &[u8]) -> bool {
    match word {
        b"select" | b"from" | b"where" | b"group" | b"having" | b"order" | b"limit" | b"for"
        | b"lock" | b"into" | b"union" | b"except" | b"intersect" | b"join" | b"inner"
        | b"cross" | b"left" | b"right" | b"natural" | b"straight_join" | b"on" | b"using"
        | b"use" | b"force" | b"ignore" | b"set" | b"as" | b"when" | b"then" | b"else"
        | b"with" | b"table" | b"values" | b"partition" | b"procedure" | b"fetch" | b"and"
        | b"or" | b"not" | b"in" | b"distinct" => true,
        // Only MariaDB reserves it.
        word => word == b"returning",
    }
}
