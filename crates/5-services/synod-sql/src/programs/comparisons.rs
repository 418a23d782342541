//! Finds the conditions `column = parameter` in a routine, so that a call needs only the rows of its key.
//!
//! A condition that it misses only widens the copy. One that it finds must hold for every row that matters.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use super::references::Reference;
use super::{Access, Program, Text};
use crate::{Catalog, ColumnSchema, quote_name};

/// A term of a `WHERE` clause.
#[derive(Debug)]
pub(super) struct Comparison {
    pub column: String,
    /// The parameter's position among the routine's arguments.
    pub position: usize,
    kind: ParameterKind,
}

/// Which arguments a parameter's type keeps unchanged.
#[derive(Clone, Copy, Debug)]
enum ParameterKind {
    Integer { max: u64 },
    Text { max_length: usize },
}

impl Comparison {
    /// Returns the condition with an argument in place of the parameter, if it surely selects the same rows.
    pub fn with_value(&self, column: &ColumnSchema, value: &str) -> Option<String> {
        let name = quote_name(&column.name);
        match self.kind {
            ParameterKind::Integer { max } => {
                let number =
                    value.parse::<u64>().ok().filter(|it| *it <= max && column.is_integer())?;
                Some(format!("{name} = {number}"))
            }
            ParameterKind::Text { max_length } => {
                let is_plain =
                    value.bytes().all(|it| it.is_ascii_alphanumeric() || b"-_.@:".contains(&it));
                // In a smaller character set, the parameter's collation would replace the column's.
                let is_exact = matches!(&*column.data_type, "char" | "varchar")
                    && column.collation.as_ref().is_some_and(|it| it.starts_with("utf8mb4"));
                let fits = (1..=max_length).contains(&value.len());
                (is_plain && is_exact && fits).then(|| format!("{name} = '{value}'"))
            }
        }
    }
}

/// The names within a routine, in lower case.
pub(super) struct Parameters {
    /// The input parameters that keep their values.
    constant: BTreeMap<String, (usize, ParameterKind)>,
    /// All parameters and variables. They hide columns, and a row variable hides a table.
    locals: BTreeSet<String>,
}

impl Parameters {
    /// Reads a routine's names. Its list of parameters starts at `first`, if the text has one.
    pub fn of(text: &Text<'_>, first: usize, catalog: &Catalog) -> Self {
        let (mut constant, mut locals) = (BTreeMap::new(), text.local_names(first));
        let items = if text.is(first, "(") { text.list_items(first + 1) } else { Vec::new() };
        for (position, at) in
            items.iter().enumerate().filter(|(_, at)| !text.is_any(**at, "out inout"))
        {
            let name = at + usize::from(text.is(*at, "in"));
            if let Some(kind) = text.parameter_kind(name + 1) {
                constant.insert(text.name(name).to_lowercase(), (position, kind));
            }
        }
        let mut is_in_call = false;
        for at in first..text.tokens.len() {
            // A procedure can assign its argument, and on MariaDB so can a function.
            let starts_call = text.is(at, "call")
                || catalog.is_mariadb()
                    && text.is(at + 1, "(")
                    && catalog
                        .programs
                        .named(text.name(at).as_bytes())
                        .iter()
                        .any(Program::is_routine);
            is_in_call = !text.ends_statement(at) && (is_in_call || starts_call);
            let is_argument =
                is_in_call && text.is_any(at.wrapping_sub(1), "( ,") && text.is_any(at + 1, ") ,");
            if text.is(at, "cursor") && text.is(at + 1, "(") {
                // A cursor's parameters hide the routine's.
                constant.clear();
            } else if text.token(at).is_name() && (is_argument || text.may_assign(at)) {
                constant.remove(&text.name(at).to_lowercase());
                locals.extend(
                    text.is(at.wrapping_sub(1), "for").then(|| text.name(at).to_lowercase()),
                );
            }
        }
        Parameters { constant, locals }
    }

    /// Returns the comparisons in the `WHERE` clause of the query that names this table.
    pub fn comparisons(&self, text: &Text<'_>, table: &Reference) -> Vec<Comparison> {
        if table.access != Access::Read || self.constant.is_empty() {
            return Vec::new();
        }
        let mut outer = text.positions_at_depth(table.end);
        let Some(clause) = outer.find(|at| text.is_any(*at, "where select union")) else {
            return Vec::new();
        };
        let alias = table.end + usize::from(text.is(table.end, "as"));
        let has_alias = text.token(alias).is_name() && !text.is_any(alias, AFTER_TABLE);
        let name = text.name(if has_alias { alias } else { table.end - 1 });
        let is_alone = text.is(table.first - 1, "from") && clause == alias + usize::from(has_alias);
        let column = |range: Range<usize>| {
            let (last, column) = (range.end - 1, text.name(range.end - 1));
            let is_own = match range.len() {
                1 => is_alone && !self.locals.contains(&column.to_lowercase()),
                3 => {
                    text.name(range.start) == name
                        && text.is(range.start + 1, ".")
                        && !self.locals.contains(&name.to_lowercase())
                }
                _ => false,
            };
            (is_own && text.token(last).is_name()).then_some(column)
        };
        let comparison = |columns: Range<usize>, equals: usize, parameter: usize| {
            (text.is(equals, "=") && text.token(parameter).is_name()).then_some(())?;
            let (position, kind) = *self.constant.get(&text.name(parameter).to_lowercase())?;
            Some(Comparison { column: column(columns)?, position, kind })
        };
        let terms = if text.is(clause, "where") { text.conjuncts(clause + 1) } else { Vec::new() };
        let found =
            terms.into_iter().filter(|term| term.len() >= 3).filter_map(|Range { start, end }| {
                comparison(start..end - 2, end - 2, end - 1)
                    .or_else(|| comparison(start + 2..end, start + 1, start))
            });
        found.collect()
    }
}

impl Text<'_> {
    fn parameter_kind(&self, at: usize) -> Option<ParameterKind> {
        let integer = |bits: u32| ParameterKind::Integer { max: (1 << (bits - 1)) - 1 };
        Some(match &*self.word(at) {
            b"tinyint" => integer(8),
            b"smallint" => integer(16),
            b"mediumint" => integer(24),
            b"int" | b"integer" => integer(32),
            b"bigint" => integer(64),
            b"char" | b"varchar" if self.is(at + 1, "(") => {
                ParameterKind::Text { max_length: self.name(at + 2).parse().ok()? }
            }
            _ => return None,
        })
    }

    /// Whether the name may be assigned or declared here.
    fn may_assign(&self, mut at: usize) -> bool {
        if self.is(at + 1, ":=")
            || self.is(at + 1, "=") && !self.is_any(at.wrapping_sub(1), BEFORE_COMPARISON)
        {
            return true;
        }
        while at > 2 && self.is(at - 1, ",") {
            at -= 2;
            while at > 2 && self.is_any(at - 1, "@ .") {
                at -= if self.is(at - 1, "@") { 1 } else { 2 };
            }
        }
        self.is_any(at.wrapping_sub(1), "into declare for")
    }

    /// The positions from `first` to the end of its parentheses or statement, without nested parentheses.
    /// The last one is that end.
    fn positions_at_depth(&self, first: usize) -> impl Iterator<Item = usize> {
        let (mut depth, mut is_done) = (0, false);
        let all = (first..).map_while(move |at| {
            (!is_done).then_some(())?;
            is_done = self.ends_statement(at) || depth == 0 && self.is(at, ")");
            depth += i32::from(self.is(at, "(")) - i32::from(self.is(at, ")"));
            Some((depth <= 0 && !self.is(at, ")") || is_done).then_some(at))
        });
        all.flatten()
    }

    /// The operands of `AND` in the condition that starts here. It is empty if `AND` is not the outermost.
    fn conjuncts(&self, first: usize) -> Vec<Range<usize>> {
        let (mut terms, mut start, mut between_count) = (Vec::new(), first, 0);
        for at in self.positions_at_depth(first) {
            if self.ends_statement(at) || self.is_any(at, AFTER_CONDITION) {
                terms.push(start..at);
                return terms;
            }
            match &*self.word(at) {
                b"or" | b"xor" | b"||" | b"case" | b":=" | b"{" => break,
                b"between" => between_count += 1,
                b"and" if between_count > 0 => between_count -= 1,
                b"and" => {
                    terms.push(start..at);
                    start = at + 1;
                }
                _ => {}
            }
        }
        Vec::new()
    }
}

/// The reserved words that can follow a table without an alias.
const AFTER_TABLE: &str = "where join inner cross left right natural straight_join on \
    using use force ignore partition for";
const AFTER_CONDITION: &str = ") group order having limit into union select lock on";
const BEFORE_COMPARISON: &str = "where and or not if elseif when while on ( .";

#[cfg(test)]
mod tests {
    use crate::{Catalog, RoutineReads};

    #[test]
    fn a_comparison_counts_only_if_every_row_must_pass_it() {
        for (body, is_found) in [
            ("SELECT SUM(n) INTO v FROM u WHERE k = p", true),
            ("SET v = (SELECT n FROM u WHERE (n OR m) AND p = u.k ORDER BY n LIMIT 1)", true),
            ("SELECT 1 FROM w LEFT JOIN u AS a ON 1 WHERE n BETWEEN 1 AND 2 AND a.k = P", true),
            ("IF p = 1 THEN SELECT n FROM u WHERE k = p; END IF", true),
            ("SELECT n FROM u WHERE k = p AND n OR m", false),
            ("SELECT n FROM u WHERE k = p AND @limit || m", false),
            ("SELECT n FROM u WHERE k = p AND NEXT VALUE FOR s OR m", false),
            ("SELECT n FROM u WHERE k = p + 1", false),
            ("SELECT n FROM u WHERE k = p (1)", false),
            ("SELECT n FROM u WHERE NOT k = p", false),
            ("SELECT n FROM u WHERE n BETWEEN 1 AND k = p", false),
            ("SELECT n FROM u WHERE CASE WHEN n AND k = p AND m THEN 1 END", false),
            ("SELECT n FROM u, w WHERE k = p", false),
            ("SELECT n FROM u a, w u WHERE u.k = p", false),
            ("SELECT n FROM w LEFT JOIN u ON u.k = p", false),
            ("SELECT n FROM (SELECT * FROM u LIMIT 1) u WHERE u.k = p", false),
            ("SELECT n FROM u UNION SELECT n FROM w u WHERE u.k = p", false),
            ("DECLARE k INT; SELECT n FROM u WHERE k = p", false),
            ("FOR a IN c DO SELECT n FROM u a WHERE a.k = p; END FOR", false),
            ("SELECT n FROM w JOIN x ON n < @limit JOIN u ON 1 WHERE u.k = p", true),
            ("SELECT n FROM u WHERE k = q", false),
            ("SELECT n FROM u WHERE k = p; SET v = 1, p = 2", false),
            ("SELECT 1, 2, 3 INTO v, @a, p; SELECT n FROM u WHERE k = p", false),
            ("BEGIN DECLARE v, p INT; SELECT n FROM u WHERE k = p; END", false),
            ("CALL other(1, p); SELECT n FROM u WHERE k = p", false),
            ("GET DIAGNOSTICS p = NUMBER; SELECT n FROM u WHERE k = p", false),
            ("FOR p IN 1..2 DO SELECT n FROM u WHERE k = p; END FOR", false),
        ] {
            let sql = format!("CREATE PROCEDURE r(INOUT q INT, IN p INT) BEGIN {body}; END");
            let reads = RoutineReads::of(sql.as_bytes(), "", &Catalog::default()).unwrap();
            let table = reads.uses.iter().find(|it| it.name.name == "u").unwrap();
            let found =
                Vec::from_iter(table.comparisons.iter().map(|it| (&*it.column, it.position)));
            assert_eq!(found, Vec::from_iter(is_found.then_some(("k", 1))), "{body}");
        }
    }
}
