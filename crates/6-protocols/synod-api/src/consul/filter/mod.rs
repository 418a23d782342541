//! `?filter=`: an expression that chooses among the rows of an answer, by the names that they have in JSON.

mod parse;

use regex::Regex;
use serde::Serialize;
use serde_json::Value;

use super::Failure;

/// `None` lets all through.
pub(super) struct Filter(Option<Expression>);

enum Expression {
    Any(Vec<Expression>),
    All(Vec<Expression>),
    Not(Box<Expression>),
    /// Holds if the test comes out as wanted, for any element of the lists on the way.
    Match {
        selector: Vec<String>,
        test: Test,
        wanted: bool,
    },
}

enum Test {
    Equals(String),
    Contains(String),
    Matches(Regex),
    IsEmpty,
}

impl Filter {
    /// For rows like this one: a selector that they do not have is an error, even if there are no rows.
    pub(super) fn parse(text: &str, sample: &impl Serialize) -> Result<Filter, Failure> {
        if text.trim().is_empty() {
            return Ok(Filter(None));
        }
        let parsed = parse::expression(text, &value_of(sample));
        parsed.map(Some).map(Filter).map_err(|why| Failure::bad(format!("Invalid filter: {why}")))
    }

    pub(super) fn admits(&self, row: &impl Serialize) -> bool {
        self.0.as_ref().is_none_or(|expression| expression.holds(&value_of(row)))
    }
}

impl Expression {
    fn holds(&self, row: &Value) -> bool {
        match self {
            Expression::Any(parts) => parts.iter().any(|part| part.holds(row)),
            Expression::All(parts) => parts.iter().all(|part| part.holds(row)),
            Expression::Not(inner) => !inner.holds(row),
            Expression::Match { selector, test, wanted } => {
                any_at(row, selector, &|value| test.holds(value) == *wanted)
            }
        }
    }
}

impl Test {
    fn holds(&self, value: &Value) -> bool {
        match (self, value) {
            (Test::Equals(word), Value::String(text)) => word == text,
            (Test::Equals(word), Value::Number(number)) => word.parse().ok() == number.as_f64(),
            (Test::Equals(word), Value::Bool(flag)) => word.parse() == Ok(*flag),
            (Test::Contains(word), Value::String(text)) => text.contains(word),
            (Test::Contains(word), Value::Array(list)) => list.iter().any(|one| one == word),
            (Test::Contains(word), Value::Object(map)) => map.contains_key(word),
            (Test::Matches(pattern), Value::String(text)) => pattern.is_match(text),
            (Test::IsEmpty, Value::String(text)) => text.is_empty(),
            (Test::IsEmpty, Value::Array(list)) => list.is_empty(),
            (Test::IsEmpty, Value::Object(map)) => map.is_empty(),
            (Test::IsEmpty, Value::Null) => true,
            _ => false,
        }
    }

    /// Whether it can be asked of what the selector names in such a row.
    fn fits(&self, sample: &Value, selector: &[String]) -> bool {
        match (sample, selector) {
            (Value::Array(list), [_, ..]) => list.iter().any(|one| self.fits(one, selector)),
            // What is empty in a sample has keys that users choose.
            (Value::Object(map), [_, ..]) if map.is_empty() => true,
            (_, [name, rest @ ..]) => sample.get(name).is_some_and(|inner| self.fits(inner, rest)),
            (Value::String(_), []) => true,
            (Value::Array(_) | Value::Object(_), []) => {
                matches!(self, Test::Contains(_) | Test::IsEmpty)
            }
            (Value::Bool(_), []) => matches!(self, Test::Equals(w) if w.parse::<bool>().is_ok()),
            (_, []) => matches!(self, Test::Equals(word) if word.parse::<f64>().is_ok()),
        }
    }
}

fn any_at(value: &Value, selector: &[String], holds: &impl Fn(&Value) -> bool) -> bool {
    match (value, selector) {
        (_, []) => holds(value),
        (Value::Array(list), _) => list.iter().any(|one| any_at(one, selector, holds)),
        (_, [name, rest @ ..]) => any_at(&value[name], rest, holds),
    }
}

fn value_of(row: &impl Serialize) -> Value {
    serde_json::to_value(row).expect("rows have names for keys")
}
