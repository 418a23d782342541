//! `?filter=`: an expression that selects rows of a response by their JSON fields.

mod parse;

use regex::Regex;
use serde::Serialize;
use serde_json::Value;

use super::ApiError;

/// `None` matches every row.
pub(super) struct Filter(Option<Expression>);

enum Expression {
    Any(Vec<Expression>),
    All(Vec<Expression>),
    Not(Box<Expression>),
    /// True if the operator returns `wanted` for any element of the lists along the selector's path.
    Match {
        selector: Vec<String>,
        operator: Operator,
        wanted: bool,
    },
}

enum Operator {
    Equals(String),
    Contains(String),
    Matches(Regex),
    IsEmpty,
}

impl Filter {
    /// Validates selectors against `sample`, so that an unknown one is an error even if there are no rows.
    pub(super) fn parse(text: &str, sample: &impl Serialize) -> Result<Filter, ApiError> {
        if text.trim().is_empty() {
            return Ok(Filter(None));
        }
        let parsed = parse::expression(text, &value_of(sample));
        parsed
            .map(Some)
            .map(Filter)
            .map_err(|why| ApiError::bad_request(format!("Invalid filter: {why}")))
    }

    pub(super) fn matches(&self, row: &impl Serialize) -> bool {
        self.0.as_ref().is_none_or(|expression| expression.matches(&value_of(row)))
    }
}

impl Expression {
    fn matches(&self, row: &Value) -> bool {
        match self {
            Expression::Any(parts) => parts.iter().any(|part| part.matches(row)),
            Expression::All(parts) => parts.iter().all(|part| part.matches(row)),
            Expression::Not(inner) => !inner.matches(row),
            Expression::Match { selector, operator, wanted } => {
                any_at(row, selector, &|value| operator.matches(value) == *wanted)
            }
        }
    }
}

impl Operator {
    fn matches(&self, value: &Value) -> bool {
        match (self, value) {
            (Operator::Equals(word), Value::String(text)) => word == text,
            (Operator::Equals(word), Value::Number(number)) => word.parse().ok() == number.as_f64(),
            (Operator::Equals(word), Value::Bool(flag)) => word.parse() == Ok(*flag),
            (Operator::Contains(word), Value::String(text)) => text.contains(word),
            (Operator::Contains(word), Value::Array(list)) => list.iter().any(|one| one == word),
            (Operator::Contains(word), Value::Object(map)) => map.contains_key(word),
            (Operator::Matches(pattern), Value::String(text)) => pattern.is_match(text),
            (Operator::IsEmpty, Value::String(text)) => text.is_empty(),
            (Operator::IsEmpty, Value::Array(list)) => list.is_empty(),
            (Operator::IsEmpty, Value::Object(map)) => map.is_empty(),
            (Operator::IsEmpty, Value::Null) => true,
            _ => false,
        }
    }

    /// Whether the selector exists in `sample`, and its type supports this operator.
    fn fits(&self, sample: &Value, selector: &[String]) -> bool {
        match (sample, selector) {
            (Value::Array(list), [_, ..]) => list.iter().any(|one| self.fits(one, selector)),
            // An empty map in the sample has user-defined keys.
            (Value::Object(map), [_, ..]) if map.is_empty() => true,
            (_, [name, rest @ ..]) => sample.get(name).is_some_and(|inner| self.fits(inner, rest)),
            (Value::String(_), []) => true,
            (Value::Array(_) | Value::Object(_), []) => {
                matches!(self, Operator::Contains(_) | Operator::IsEmpty)
            }
            (Value::Bool(_), []) => {
                matches!(self, Operator::Equals(w) if w.parse::<bool>().is_ok())
            }
            (_, []) => matches!(self, Operator::Equals(word) if word.parse::<f64>().is_ok()),
        }
    }
}

fn any_at(value: &Value, selector: &[String], matches: &impl Fn(&Value) -> bool) -> bool {
    match (value, selector) {
        (_, []) => matches(value),
        (Value::Array(list), _) => list.iter().any(|one| any_at(one, selector, matches)),
        (_, [name, rest @ ..]) => any_at(&value[name], rest, matches),
    }
}

fn value_of(row: &impl Serialize) -> Value {
    serde_json::to_value(row).expect("rows have names for keys")
}
