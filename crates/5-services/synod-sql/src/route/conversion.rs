//! Finds the values that lose something as literals: a quotient has more digits than a query shows, and an
//! `ENUM` or `SET` is both a text and a number.

use super::Planner;
use super::extraction::any_part;
use super::planner::{Result, refuse};
use crate::rowwise::Parts;
use crate::syntax::{
    Aggregate, Body, Expr, Insert, Item, Op, Operator, Relation, Select, Span, TokenKind,
};
use crate::{ColumnSchema, Schema, Sql, quote_text};

impl<'a: 'c, 'c> Planner<'a, 'c> {
    /// The expressions of derived and common tables for which a column of this name may stand, at any depth.
    fn definitions(self, name: Span) -> Vec<&'a Expr> {
        let rows = match &self.statement.body {
            Body::Insert(insert) => insert.select.as_ref(),
            Body::Change(change) => Some(&change.rows),
            _ => None,
        };
        let mut unused = Vec::new();
        for query in rows.map(Parts::of).unwrap_or_default().queries.into_iter().skip(1) {
            for (at, item) in query.unwrapped().items.iter().enumerate() {
                unused.extend(
                    query
                        .column_names
                        .get(at)
                        .copied()
                        .or(item.alias)
                        .map(|name| (name, &item.expr)),
                );
            }
        }
        let (mut names, mut found) = (vec![name], Vec::new());
        while let Some(name) = names.pop() {
            for (_, expr) in unused.extract_if(.., |(alias, _)| self.same_column(*alias, name)) {
                names.extend(expr.column().map(|column| column.name));
                found.push(expr);
            }
        }
        found
    }

    /// The columns of `tables` that the expression may be, also under another name.
    pub(super) fn origins<'t>(self, expr: &Expr, tables: &[&'t Schema]) -> Vec<&'t ColumnSchema> {
        let Some(column) = expr.column() else { return Vec::new() };
        let renamed = self.definitions(column.name).into_iter().filter_map(Expr::column);
        let names = renamed.chain([column]).map(|column| self.string(column.name));
        names.flat_map(|name| tables.iter().filter_map(move |table| table.column(&name))).collect()
    }

    /// Whether its value may have digits that a query does not show.
    pub(super) fn hides_digits(self, expr: &Expr) -> bool {
        use Operator::{Add, Coalesce, Divide, Multiply, Negate, Subtract};
        let passes_digits = match &expr.op {
            Op::Scalar(Divide) | Op::Aggregate { function: Aggregate::Avg, .. } => return true,
            Op::Column(column) => {
                return self.definitions(column.name).iter().any(|it| self.is_quotient(it));
            }
            Op::Subquery(select) => {
                return select.items.iter().any(|item| self.hides_digits(&item.expr));
            }
            Op::Scalar(Add | Subtract | Multiply | Negate | Coalesce)
            | Op::Aggregate {
                function: Aggregate::Sum | Aggregate::Min | Aggregate::Max, ..
            } => true,
            _ => self.is_one_of(expr, "if ifnull nullif case abs greatest least % mod"),
        };
        passes_digits && expr.args.iter().any(|arg| self.hides_digits(arg))
    }

    /// The value as the text that a server stores. Only these functions convert a decimal without rounding.
    pub(super) fn unrounded_text(self, value: Span) -> Result<Sql> {
        let value = self.piece(value);
        if value.windows(2).any(|pair| pair == b":=") {
            return refuse(
                "a quotient that assigns a variable goes into a text column across shards; use ROUND",
            );
        }
        let template = match self.catalog.is_mariadb() {
            // A dynamic column drops the decimal places of a zero.
            true => {
                " IF(COLUMN_GET(COLUMN_CREATE(1, #), 1 AS BINARY) = '0', \
                 CONCAT('0', SUBSTR(COLUMN_GET(COLUMN_CREATE(1, (#) + 1), 1 AS CHAR), 2)), \
                 COLUMN_GET(COLUMN_CREATE(1, #), 1 AS CHAR)) "
            }
            false => {
                " IF(JSON_TYPE(JSON_EXTRACT(JSON_ARRAY(#), '$[0]')) = 'DECIMAL', \
                 JSON_UNQUOTE(JSON_EXTRACT(JSON_ARRAY(#), '$[0]')), CONVERT(# USING utf8mb4)) "
            }
        };
        Ok(Vec::from_iter(template.split('#').map(str::as_bytes)).join(&value[..]))
    }

    /// The quotients that a query puts into text columns: their positions, and what to select for them.
    pub(super) fn text_quotients(
        self,
        select: &Select,
        targets: &[&ColumnSchema],
    ) -> Result<Vec<(usize, Sql)>> {
        let pairs = select.unwrapped().items.iter().zip(targets).enumerate();
        pairs
            .filter(|(_, (item, target))| target.is_string() && self.hides_digits(&item.expr))
            .map(|(at, (item, _))| Ok((at, self.unrounded_text(item.expr.span)?)))
            .collect()
    }

    /// False if the query has no quotient, or a server stores them with all digits and the query can be made
    /// to return those. A plan with a temporary table rounds them.
    pub(super) fn has_unknown_digits(
        self,
        insert: &Insert,
        select: &Select,
        targets: &[&ColumnSchema],
    ) -> bool {
        let divides = |op: &Op| {
            matches!(
                op,
                Op::Scalar(Operator::Divide)
                    | Op::Window
                    | Op::Aggregate { function: Aggregate::Avg, .. }
            )
        };
        let (parts, block) = (Parts::of(select), select.unwrapped());
        if !parts
            .queries
            .iter()
            .flat_map(|query| &query.items)
            .any(|item| item.expr.contains(divides))
        {
            return false;
        }
        let is_tested = |alias: Span| {
            let is_alias =
                |expr: &Expr| expr.bare_name().is_some_and(|name| self.same_column(name, alias));
            block.having.iter().any(|having| any_part(having, &is_alias))
        };
        let is_known = |(item, target): (&Item, &&ColumnSchema)| match self.hides_digits(&item.expr)
        {
            true => {
                (target.is_string() || target.is_numeric())
                    && !item.alias.is_some_and(is_tested)
                    && (block.group.is_empty() || self.divides_after_grouping(&item.expr))
            }
            false => !item.is_star() && !self.is_quotient(&item.expr),
        };
        let is_single_table = matches!(block.from, Some(Relation::Table { .. }));
        parts.queries.len() > 1
            || block.is_distinct
            || block.has_window()
            || block.has_rollup
            || self.statement.features.is_volatile
            || !block.order.is_empty() && (!is_single_table || !block.group.is_empty())
            || self.reads_target(insert, select)
            || !block.items.iter().zip(targets).all(is_known)
    }

    fn divides_after_grouping(self, expr: &Expr) -> bool {
        let mut quotients = expr.args.iter().filter(|arg| self.is_quotient(arg));
        expr.has_aggregate() && quotients.all(|arg| self.divides_after_grouping(arg))
    }

    /// A server buffers the rows if it reads the table that it writes, unless that is for a derived table
    /// which it stores anyway.
    pub(super) fn reads_target(self, insert: &Insert, select: &Select) -> bool {
        let is_stored = |query: &&Select| {
            query.is_distinct
                || query.is_grouped()
                || query.has_window()
                || query.limit.is_some()
                || query.arms.len() > 1
        };
        let derived = Parts::of(select).derived;
        self.statement.tables.iter().any(|table| {
            let has_table =
                |query: &Select| (query.head.start..query.locking.end).contains(&table.name.start);
            table.name != insert.table.name
                && self.same_table(table.name, insert.table.name)
                && !derived.iter().copied().filter(is_stored).any(has_table)
        })
    }

    /// The operand that it compares with nothing but text literals, whose collation therefore decides.
    pub(super) fn compared_with_text(self, expr: &Expr) -> Option<&Expr> {
        let is_comparison = matches!(expr.op, Op::Scalar(it) if it != Operator::Coalesce)
            && !self.is_arithmetic(expr)
            || self.is_one_of(expr, "<=> like find_in_set");
        let mut others =
            expr.args.iter().filter(|arg| !matches!(arg.op, Op::Literal(TokenKind::Text, _)));
        others.next().filter(|_| is_comparison && expr.args.len() > 1 && others.next().is_none())
    }

    pub(super) fn is_arithmetic(self, expr: &Expr) -> bool {
        use Operator::{Add, And, Divide, Multiply, Negate, Not, Or, Round, Subtract};
        let casts_to_number = |value: &Expr| {
            let rest = Span::new(value.span.end, expr.span.end).string(self.sql).to_lowercase();
            ["signed", "int", "decimal", "double", "float"].iter().any(|name| rest.contains(name))
        };
        matches!(
            expr.op,
            Op::Scalar(Add | Subtract | Multiply | Divide | Negate | Round | And | Or | Not)
        ) || self.is_one_of(expr, ARITHMETIC)
            || self.is_one_of(expr, "cast convert")
                && expr.args.first().is_some_and(casts_to_number)
    }

    /// Whether its function or operator is among these words.
    pub(super) fn is_one_of(self, expr: &Expr, words: &str) -> bool {
        let is_listed = |span: Span| {
            let mut parts =
                span.of(self.sql).split(|byte| *byte == b'(' || byte.is_ascii_whitespace());
            parts.find(|part| !part.is_empty()).is_some_and(|first| {
                words.split(' ').any(|word| first.eq_ignore_ascii_case(word.as_bytes()))
            })
        };
        match (&expr.op, &expr.args[..]) {
            (Op::Call(name), _) => is_listed(*name),
            (Op::Other, [first, rest @ ..]) => {
                is_listed(Span::new(expr.span.start, first.span.start))
                    || rest.first().is_some_and(|second| {
                        is_listed(Span::new(first.span.end, second.span.start))
                    })
            }
            _ => false,
        }
    }
}

impl Select {
    /// The query inside its parentheses.
    pub(super) fn unwrapped(&self) -> &Select {
        if let [only] = &self.arms[..] { only.unwrapped() } else { self }
    }
}

impl ColumnSchema {
    /// Whether it stores bytes without a character set.
    pub fn is_binary(&self) -> bool {
        self.data_type.ends_with("binary") || self.data_type.ends_with("blob")
    }

    pub(crate) fn is_string(&self) -> bool {
        self.is_binary() || self.data_type.ends_with("char") || self.data_type.ends_with("text")
    }

    pub(crate) fn has_labels(&self) -> bool {
        matches!(&*self.data_type, "enum" | "set")
    }

    /// The texts between which a literal of this `ENUM` or `SET` must be repeated to give its number.
    pub(super) fn number_of_label(&self) -> Vec<String> {
        let mut labels = Vec::<String>::new();
        let pieces = Vec::from_iter(self.column_type.split('\''));
        for pair in pieces.as_chunks::<2>().0 {
            let text = Vec::from_iter(
                pair[1].split("\\\\").map(|part| part.replace("\\n", "\n").replace("\\r", "\r")),
            )
            .join("\\");
            match labels.last_mut().filter(|_| pair[0].is_empty()) {
                Some(label) => label.extend(["'", &text]),
                None => labels.push(text),
            }
        }
        let mut texts = vec![String::from("((0")];
        for (at, label) in labels.iter().map(|label| quote_text(label)).enumerate() {
            let (test, number) = match &*self.data_type {
                "set" => (format!("0 < FIND_IN_SET({label}, "), 1u64 << (at % 64)),
                _ => (format!("0 = STRCMP({label}, "), at as u64 + 1),
            };
            texts[at] += &format!(" | ({test}CAST(");
            texts.push(format!(" AS BINARY))) * {number}"));
        }
        // Servers compute with it as a `DOUBLE`, which cannot hold the bits of a large set.
        texts[labels.len()] +=
            if labels.len() > 53 && self.data_type == "set" { "))" } else { ") * 1e0)" };
        texts
    }
}

const ARITHMETIC: &str = "% div mod & | ^ ~ << >> xor abs sign floor ceil ceiling truncate pow power sqrt exp \
    ln log log2 log10 sin cos tan cot asin acos atan atan2 degrees radians bit_count";
