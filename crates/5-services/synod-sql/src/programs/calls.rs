//! Combines the arguments of a statement's calls with the routines' conditions, to narrow their copies.

use std::collections::BTreeMap;
use std::ptr;

use synod_mysql_wire::{ColumnType, Parameter};

use super::{Program, Routines, Text};
use crate::syntax::TokenKind;
use crate::{Catalog, Statement};

/// A call in a statement's own text.
pub struct RoutineCall<'c> {
    pub routine: &'c Program,
    pub arguments: Vec<Argument>,
}

/// What is known of an argument before the statement runs.
pub enum Argument {
    Unknown,
    /// The value as a server would convert it to text.
    Value(String),
    /// The SQL for a user variable, whose value the caller may put in its place.
    Variable(Vec<u8>),
}

impl Statement {
    /// The calls of those routines that none of its programs calls as well.
    pub fn routine_calls<'c>(
        &self,
        catalog: &'c Catalog,
        parameters: &[Parameter<'_>],
    ) -> Vec<RoutineCall<'c>> {
        let Ok(text) = Text::of(self, catalog) else { return Vec::new() };
        let programs = self.reach(catalog).programs;
        let is_nested = |routine: &Program| {
            let mut uses = programs.iter().flat_map(|program| &program.effects.uses);
            uses.any(|(access, name)| {
                catalog.programs_for(*access, name).any(|it| ptr::eq(it, routine))
            })
        };
        let (references, mut calls) = (text.references(0, catalog.database()), Vec::new());
        // Anywhere else, a variable could change before the call.
        let has_constant_variables =
            text.is(0, "call") && references.len() == 1 && text.find(0, ":=").is_none();
        for one in references.iter().filter(|it| !it.access.is_to_rows()) {
            let items =
                if text.is(one.end, "(") { text.list_items(one.end + 1) } else { Vec::new() };
            for routine in catalog.programs_for(one.access, &one.name).filter(|it| !is_nested(it)) {
                let arguments = items.iter().map(|at| match text.argument(*at, parameters) {
                    Argument::Variable(_) if !has_constant_variables => Argument::Unknown,
                    argument => argument,
                });
                calls.push(RoutineCall { routine, arguments: arguments.collect() });
            }
        }
        calls
    }

    /// For each copied table whose needed rows are known, the condition that selects them.
    pub fn copy_filters(
        &self,
        catalog: &Catalog,
        routines: &Routines<'_>,
        calls: &[RoutineCall<'_>],
    ) -> BTreeMap<String, String> {
        let uses = self.reach(catalog).tables;
        let filter = |table: &str| {
            let mut conditions = Vec::new();
            for one in uses.iter().filter(|one| one.name == table) {
                let (routine, schema, count) =
                    (one.by?, one.table.schema.as_ref()?, conditions.len());
                let reads = routines.iter().find(|it| ptr::eq(it.0, routine))?.1.as_ref()?;
                for call in calls.iter().filter(|call| ptr::eq(call.routine, routine)) {
                    let references = reads.uses.iter().filter(|it| it.access.is_to_rows());
                    for reference in
                        references.filter(|it| catalog.table_named(&it.name) == Some(table))
                    {
                        let terms = Vec::from_iter(reference.comparisons.iter().filter_map(|it| {
                            let Argument::Value(value) = call.arguments.get(it.position)? else {
                                return None;
                            };
                            it.with_value(schema.column(&it.column)?, value)
                        }));
                        terms.first()?;
                        conditions.push(terms.join(" AND "));
                    }
                }
                (conditions.len() > count).then_some(())?;
            }
            conditions.sort();
            conditions.dedup();
            Some((table.to_owned(), format!("({})", conditions.join(" OR "))))
        };
        self.partial_tables(catalog).into_iter().filter_map(filter).collect()
    }
}

impl Text<'_> {
    fn argument(&self, at: usize, parameters: &[Parameter<'_>]) -> Argument {
        if self.is(at, "@") && self.token(at + 1).is_name() && self.is_any(at + 2, ", )") {
            return Argument::Variable(self.span(at, at + 2).of(self.sql).to_vec());
        }
        let text = str::from_utf8(self.token(at).span.of(self.sql)).unwrap_or_default();
        let value = match self.token(at).kind {
            _ if !self.is_any(at + 1, ", )") => None,
            TokenKind::Number => text.parse::<u64>().ok().map(|number| number.to_string()),
            TokenKind::Text => {
                text.strip_prefix('\'').and_then(|it| it.strip_suffix('\'')).map(String::from)
            }
            TokenKind::Parameter => {
                let earlier = self.tokens[..at].iter().filter(|it| it.kind == TokenKind::Parameter);
                parameters.get(earlier.count()).and_then(parameter_text)
            }
            _ => None,
        };
        value.map_or(Argument::Unknown, Argument::Value)
    }
}

fn parameter_text(parameter: &Parameter<'_>) -> Option<String> {
    let (declared, value) = (parameter.declared, parameter.value?);
    match declared.kind.fixed_size() {
        // JavaScript's drivers send every number in this type.
        _ if declared.kind == ColumnType::DOUBLE => {
            let number = f64::from_le_bytes(value.try_into().ok()?);
            (number.fract() == 0.0 && number.abs() < 1e15).then(|| number.to_string())
        }
        Some(_) => {
            declared.kind.binary_integer(value, declared.is_unsigned).map(|it| it.to_string())
        }
        None => str::from_utf8(value).ok().map(String::from),
    }
}
