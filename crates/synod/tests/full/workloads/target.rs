//! A client's name and node, and the keys and values of its writes.

use std::ops::Range;
use std::sync::LazyLock;

use serde_json::Value;

use super::{Address, Result};

#[derive(Clone, Debug)]
pub struct Target {
    pub name: String,
    pub address: Address,
    /// The bytes that follow the key in each value.
    pub padding: usize,
}

impl Target {
    /// Identifies one write among those of all clients.
    pub fn key(&self, number: usize) -> String {
        format!("{}-{number}", self.name)
    }

    /// The key, followed by text that does not compress.
    pub fn value(&self, number: usize) -> String {
        static TEXT: LazyLock<String> = LazyLock::new(|| {
            let mut random = fastrand::Rng::with_seed(1);
            (0..2_300_000).map(|_| random.alphanumeric()).collect()
        });
        match self.padding {
            0 => self.key(number),
            padding => format!("{}.{}", self.key(number), &TEXT[number % 1000..][..padding]),
        }
    }

    /// The number in a value, if this client has written it.
    pub fn number(&self, value: &str) -> Option<usize> {
        let rest = value.strip_prefix(&self.name)?.strip_prefix('-')?;
        let number = rest.split('.').next().unwrap().parse().unwrap();
        assert!(value == self.value(number), "wrong answer: the value of {}", self.key(number));
        Some(number)
    }

    /// The sorted numbers in those values that are this client's.
    pub fn numbers<'a>(&self, values: impl IntoIterator<Item = &'a str>) -> Vec<usize> {
        let mut numbers = Vec::from_iter(values.into_iter().filter_map(|one| self.number(one)));
        numbers.sort_unstable();
        numbers
    }

    /// The same for a field of JSON objects.
    pub fn numbers_in(&self, objects: &[Value], field: &str) -> Vec<usize> {
        self.numbers(objects.iter().map(|object| text(object, field)))
    }

    /// The objects in which this field has one of these writes.
    pub fn select(
        &self,
        mut objects: Vec<Value>,
        field: &str,
        numbers: &Range<usize>,
    ) -> Vec<Value> {
        objects.retain(|one| self.number(text(one, field)).is_some_and(|n| numbers.contains(&n)));
        objects
    }
}

pub fn text<'a>(object: &'a Value, field: &str) -> &'a str {
    object[field].as_str().unwrap_or_else(|| panic!("no {field} in {object}"))
}

pub fn array(value: Value) -> Vec<Value> {
    let Value::Array(items) = value else { panic!("expected an array: {value}") };
    items
}

/// The result of a read, from the number of times that each write was applied.
pub fn read_each(
    numbers: Range<usize>,
    mut times: impl FnMut(usize) -> Result<usize>,
) -> Result<Vec<usize>> {
    let repeated = numbers.map(|number| Ok(vec![number; times(number)?]));
    Ok(repeated.collect::<Result<Vec<_>>>()?.concat())
}
