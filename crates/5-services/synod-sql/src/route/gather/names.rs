//! Traces a column's name to a table. A name that might mean two things is traced to nothing.

use super::analysis::Analysis;
use super::reference::{Link, Origin};
use crate::catalog::same_name;
use crate::syntax::{Expr, Item, Span};

#[derive(Clone, Copy)]
pub struct Field {
    pub origin: Origin,
    /// Whether a condition on it may be applied to the table, which it may not through `LIMIT`, say.
    pub is_restrictable: bool,
    /// Whether an outer join may make it NULL.
    pub is_optional: bool,
}

/// A relation's columns in order, unless they are unknown. A computed one has no `Field`.
pub type Fields = Option<Vec<(String, Option<Field>)>>;

pub struct Source {
    pub alias: Span,
    pub fields: Fields,
    /// `None` for a derived table.
    pub reference: Option<usize>,
    pub is_optional: bool,
}

/// The relations of a query block or a join.
#[derive(Default)]
pub struct Joined {
    pub sources: Vec<Source>,
    pub has_merged_columns: bool,
    /// A merged column may not be the leftmost known one of its name.
    pub is_ambiguous: bool,
    /// From the optional sides of outer joins. They hold if a later condition requires a row on that side.
    pub reverse_links: Vec<Link>,
}

#[derive(Clone, Copy)]
pub struct Names<'s> {
    pub joined: &'s Joined,
    /// A subquery may mean their aliases.
    pub items: &'s [Item],
    pub outer: Option<&'s Names<'s>>,
}

#[derive(Clone, Copy)]
pub struct Found {
    pub field: Field,
    /// The number of blocks between the name and its source.
    pub depth: usize,
    pub source: usize,
}

impl Joined {
    pub fn has_unknown(&self) -> bool {
        self.sources.iter().any(|source| source.fields.is_none())
    }

    /// The first source that has the column.
    pub fn find(&self, name: &str) -> Option<(usize, Option<Field>)> {
        self.sources.iter().enumerate().find_map(|(at, source)| Some((at, source.field(name)?)))
    }
}

impl Source {
    fn field(&self, name: &str) -> Option<Option<Field>> {
        let mut fields = self.fields.iter().flatten();
        fields.find(|(known, _)| same_name(known.as_bytes(), name.as_bytes())).map(|found| found.1)
    }

    pub fn make_optional(&mut self) {
        self.is_optional = true;
        for field in self.fields.iter_mut().flatten().filter_map(|(_, field)| field.as_mut()) {
            field.is_optional = true;
        }
    }
}

impl Analysis<'_> {
    pub fn name(&self, span: Span) -> String {
        self.planner.string(span)
    }

    pub fn resolve(&self, expr: &Expr, mut names: Names<'_>) -> Option<Found> {
        let (column, planner, mut depth) = (expr.column()?, self.planner, 0);
        let name = self.name(column.name);
        loop {
            let joined = names.joined;
            if let Some(table) = column.table {
                let sources = joined.sources.iter().enumerate();
                let mut named =
                    sources.filter(|(_, source)| planner.same_column(source.alias, table.name));
                if let Some((source, found)) = named.next() {
                    let is_certain = named.next().is_none()
                        && planner.same_table(found.alias, table.name)
                        && planner.catalog.is_local(planner.sql, table);
                    return is_certain.then_some(Found {
                        field: found.field(&name)??,
                        depth,
                        source,
                    });
                }
            } else if joined.is_ambiguous || depth > 0 && self.is_alias(column.name, names.items) {
                return None;
            } else if let Some((source, field)) = joined.find(&name) {
                return Some(Found { field: field?, depth, source });
            } else if joined.has_unknown() {
                return None;
            }
            (names, depth) = (*names.outer?, depth + 1);
        }
    }

    /// A column of the innermost block.
    pub fn own_field(&self, expr: &Expr, names: Names<'_>) -> Option<Field> {
        self.resolve(expr, Names { outer: None, ..names }).map(|found| found.field)
    }

    /// False for a bare name that several of the block's tables may have.
    pub fn is_unambiguous(&self, expr: &Expr, names: Names<'_>) -> bool {
        let Some(name) = expr.bare_name().map(|name| self.name(name)) else { return true };
        let owners = names.joined.sources.iter().filter(|source| source.field(&name).is_some());
        owners.count() == 1 && !names.joined.has_unknown()
    }

    pub fn is_alias(&self, name: Span, items: &[Item]) -> bool {
        items
            .iter()
            .filter_map(|item| item.alias)
            .any(|alias| self.planner.same_column(alias, name))
    }
}

/// The columns in an expression, in the order of the text, without those of subqueries.
pub fn columns_in(expr: &Expr) -> Vec<&Expr> {
    match expr.column() {
        Some(_) => vec![expr],
        None => expr.args.iter().flat_map(columns_in).collect(),
    }
}
