//! Reads pieces of the client's statement, and rewrites it to use the copies.

use std::collections::BTreeSet;

use super::analysis::Analysis;
use crate::limits::TABLES_MAX;
use crate::route::planner::{Result, refuse};
use crate::route::rewrite::Fragment;
use crate::syntax::{Span, TableName, Token};
use crate::{Query, ShardId, decode_name, quote_name};

/// SQL in the client's character set.
#[derive(Clone, Default)]
pub struct Text {
    pub sql: Vec<u8>,
    /// For each `?`, its position among the client's parameters.
    pub parameters: Vec<usize>,
}

/// What replaces a span of the statement.
#[derive(Clone, Copy)]
pub enum Edit {
    Table {
        reference: usize,
        alias: Span,
    },
    /// A condition that all rows in the reference's copy satisfy.
    Match(usize),
    /// An aggregate that reads the totals of a summary.
    Aggregate {
        reference: usize,
        position: usize,
    },
    /// Orders by the reference's key, as the pages do for which its rows are copied.
    Order(usize),
    /// Keeps the name of a column whose text changes.
    Alias(Span),
    /// MySQL cannot open a temporary table twice, so each further use repeats the definition.
    CommonTable {
        name: Span,
        alias: Span,
        definition: Span,
        is_recursive: bool,
    },
}

pub struct Rewriter<'s, 'c> {
    analysis: &'s Analysis<'c>,
    pub text: Text,
    /// How often each reference has been written; `None` if it has no copy.
    pub uses: Vec<Option<usize>>,
    used_definitions: BTreeSet<Span>,
    repeat_count: usize,
}

impl<'s, 'c> Rewriter<'s, 'c> {
    pub fn new(analysis: &'s Analysis<'c>, is_copied: impl Iterator<Item = bool>) -> Self {
        let uses = is_copied.map(|is_copied| is_copied.then_some(0)).collect();
        Rewriter {
            analysis,
            text: Text::default(),
            uses,
            used_definitions: BTreeSet::new(),
            repeat_count: 0,
        }
    }

    pub fn write(&mut self, Span { mut start, end }: Span) -> Result<()> {
        let (analysis, sql) = (self.analysis, self.analysis.planner.sql);
        for (span, edit) in analysis
            .edits
            .range(Span::new(start, start + 1)..)
            .take_while(|(span, _)| span.end <= end)
        {
            self.text.append(&analysis.clauses(Span::new(start, span.start)));
            start = span.end;
            match *edit {
                Edit::Table { reference, alias } => match &mut self.uses[reference] {
                    Some(count) => {
                        let name = analysis.qualified(&copy_name(reference, *count));
                        self.text
                            .push(analysis.encode(&format!(" {name} AS ")))
                            .push(quoted(&alias.name(sql)))
                            .push(" ");
                        *count += 1;
                    }
                    None => start = span.start,
                },
                Edit::Match(reference) if self.uses[reference].is_some() => {
                    _ = self.text.push(" TRUE ")
                }
                Edit::Aggregate { reference, position } => {
                    let summary = analysis.references[reference].summary.as_ref();
                    let totals = &summary.expect("its edits are added with it").totals;
                    self.text.push(" (").append(&totals.replacements[position]).push(") ");
                }
                Edit::Order(reference) => _ = self.text.push(analysis.order_by_key(reference)),
                Edit::Alias(name) => {
                    let name = name.of(sql);
                    let length =
                        str::from_utf8(name).map_or(name.len().min(ALIAS_BYTES_MAX), |name| {
                            (0..=ALIAS_BYTES_MAX)
                                .rfind(|at| name.is_char_boundary(*at))
                                .unwrap_or(0)
                        });
                    // Servers show a question mark for a character that an identifier cannot have.
                    let name = str::from_utf8(&name[..length])
                        .map_or(name[..length].to_vec(), |name| {
                            name.replace(|letter| letter > '\u{ffff}', "?").into_bytes()
                        });
                    self.text.push(" AS ").push(quoted(&name)).push(" ");
                }
                Edit::CommonTable { name, alias, definition, is_recursive }
                    if !self.used_definitions.insert(definition) =>
                {
                    self.repeat_count += 1;
                    if self.repeat_count > TABLES_MAX {
                        return refuse("the tables of WITH are used too often");
                    }
                    self.text.push(if is_recursive { " (WITH RECURSIVE " } else { " (WITH " });
                    self.write(definition)?;
                    self.text
                        .push(" SELECT * FROM ")
                        .push(name.of(sql))
                        .push(") AS ")
                        .push(alias.of(sql))
                        .push(" ");
                }
                Edit::Match(_) | Edit::CommonTable { .. } => start = span.start,
            }
        }
        self.text.append(&analysis.clauses(Span::new(start, end)));
        Ok(())
    }
}

impl Text {
    pub fn new(sql: impl Into<Vec<u8>>) -> Text {
        Text { sql: sql.into(), parameters: Vec::new() }
    }

    pub fn push(&mut self, sql: impl AsRef<[u8]>) -> &mut Self {
        self.sql.extend_from_slice(sql.as_ref());
        self
    }

    pub fn append(&mut self, other: &Text) -> &mut Self {
        self.parameters.extend(&other.parameters);
        self.push(&other.sql)
    }

    /// Joins conditions, if there are any.
    pub fn combine(parts: impl IntoIterator<Item = Text>, operator: &str) -> Option<Text> {
        let mut all = Text::default();
        for part in parts {
            all.push(if all.sql.is_empty() { "" } else { operator })
                .push("(")
                .append(&part)
                .push(")");
        }
        (!all.sql.is_empty()).then_some(all)
    }

    pub fn on_primary(self) -> Query<'static> {
        Query { shard: ShardId::PRIMARY, sql: self.sql.into(), parameters: Some(self.parameters) }
    }
}

impl Analysis<'_> {
    pub fn original(&self, span: Span) -> Text {
        self.render(&Fragment::of(span))
    }

    fn clauses(&self, span: Span) -> Text {
        self.render(Fragment::default().clauses(span.start, span.end))
    }

    fn render(&self, fragment: &Fragment) -> Text {
        let Query { sql, parameters, .. } = self.planner.render(fragment, ShardId::PRIMARY);
        let all = || (0..self.planner.statement.parameter_count).collect();
        Text { sql: sql.into_owned(), parameters: parameters.unwrap_or_else(all) }
    }

    pub fn encode(&self, sql: &str) -> Vec<u8> {
        self.planner.statement.mode.encode(sql)
    }

    pub fn qualified(&self, table: &str) -> String {
        format!("{}.{}", quote_name(self.planner.catalog.database()), quote_name(table))
    }

    fn order_by_key(&self, reference: usize) -> Vec<u8> {
        let table = &self.references[reference];
        let alias = quote_name(&table.alias.map_or(table.table.into(), |alias| self.name(alias)));
        let columns = table.keys().take(1).flat_map(|(key, _)| &key.columns);
        let terms = Vec::from_iter(columns.map(|name| format!("{alias}.{}", quote_name(name))));
        self.encode(&format!(" ORDER BY {} ", terms.join(", ")))
    }

    /// The position of the first token from this byte on.
    pub fn token_at(&self, start: u32) -> usize {
        self.tokens.partition_point(|token| token.span.start < start)
    }

    pub fn tokens_in(&self, span: Span) -> &[Token] {
        self.tokens.get(self.token_at(span.start)..self.token_at(span.end)).unwrap_or_default()
    }

    /// `words` are separated by spaces.
    pub fn has_word(&self, span: Span, words: &str) -> bool {
        let tokens = self.tokens_in(span);
        words.split(' ').any(|word| tokens.iter().any(|token| token.is(self.planner.sql, word)))
    }

    /// The token that closes the first parenthesis from `first` on.
    pub fn closing(&self, first: usize) -> usize {
        let (sql, mut depth) = (self.planner.sql, 0);
        let length = self.tokens[first..].iter().position(|token| {
            depth += i32::from(token.is(sql, "(")) - i32::from(token.is(sql, ")"));
            depth == 0 && token.is(sql, ")")
        });
        first + length.expect("the parser has matched the parentheses")
    }

    /// A table with its partitions and alias, and the same with its index hints.
    pub fn extent(&self, name: TableName, alias: Span) -> (Span, Span) {
        let (start, mut last) =
            (name.database.unwrap_or(name.name).start, self.token_at(alias.start));
        if alias == name.name && self.tokens[last + 1].is(self.planner.sql, "partition") {
            last = self.closing(last + 1);
        }
        let source = Span::new(start, self.tokens[last].span.end);
        while self.has_word(self.tokens[last + 1].span, "use force ignore") {
            last = self.closing(last + 1);
        }
        (source, Span::new(start, self.tokens[last].span.end))
    }

    /// A locking clause without its `OF`, or nothing if that leaves the table out.
    pub fn locking(&self, clause: Span, alias: Span) -> String {
        let (tokens, sql) = (self.tokens_in(clause), self.planner.sql);
        let end = tokens
            .iter()
            .position(|token| self.has_word(token.span, "nowait wait skip"))
            .unwrap_or(tokens.len());
        let start = tokens[..end].iter().position(|token| token.is(sql, "of")).unwrap_or(end);
        if start < end
            && !tokens[start..end].iter().any(|token| self.planner.same_table(token.span, alias))
        {
            return String::new();
        }
        let words = tokens[..start]
            .iter()
            .chain(&tokens[end..])
            .map(|token| decode_name(token.span.of(sql)));
        Vec::from_iter(words).join(" ").to_ascii_uppercase()
    }
}

pub fn copy_name(reference: usize, repeat: usize) -> String {
    format!("{COPY_PREFIX}{reference}_{repeat}")
}

fn quoted(name: &[u8]) -> Vec<u8> {
    let escaped = Vec::from_iter(name.split(|byte| *byte == b'`')).join(&b"``"[..]);
    [b"`", &escaped[..], b"`"].concat()
}

pub const COPY_PREFIX: &str = "_synod_copy_";
const ALIAS_BYTES_MAX: usize = 255;
