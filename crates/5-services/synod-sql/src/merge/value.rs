//! The values that the router compares and computes with, and their two wire formats.

use std::cmp::Ordering;

use synod_mysql_wire::{Column, ColumnType, Format, Reader, SqlError};

use super::Decimal;
use super::layout::Class;
use crate::key::parse_integer;

/// A column with this many decimals or more has no fixed number of them.
const FLOATING_DECIMALS: u8 = 31;

#[derive(Clone, Debug)]
pub(crate) enum Value {
    Null,
    Integer(i128),
    Decimal(Decimal),
    Double(f64),
    /// A string's weight, and that of its padding.
    Weight(Vec<u8>, Vec<u8>),
}

impl Value {
    /// Reads a number. A date or time becomes a number that sorts in the same way.
    pub fn decode(bytes: &[u8], column: &Column, format: Format) -> Option<Value> {
        Some(match (Class::of(column.kind), format) {
            (Class::Integer, Format::Text) => Value::Integer(parse_integer(bytes)?),
            (Class::Integer, Format::Binary) => Value::Integer(
                column.kind.binary_integer(bytes, column.flags & Column::UNSIGNED != 0)?,
            ),
            (Class::Decimal, _) => Value::Decimal(Decimal::parse(bytes)?),
            (Class::Double, Format::Text) => {
                Value::Double(str::from_utf8(bytes).ok()?.parse().ok()?)
            }
            (Class::Double, Format::Binary) => {
                Value::Double(f64::from_le_bytes(bytes.try_into().ok()?))
            }
            (Class::Float, Format::Binary) => {
                Value::Double(f32::from_le_bytes(bytes.try_into().ok()?).into())
            }
            (Class::Date | Class::Time, Format::Text) => {
                let digits: Vec<u8> =
                    bytes.iter().copied().filter(|byte| !b"-: ".contains(byte)).collect();
                let value = Decimal::parse(&digits)?;
                Value::Decimal(if bytes[0] == b'-' { value.negated() } else { value })
            }
            (Class::Date, Format::Binary) => Value::Integer(pack(bytes, &[2, 1, 1, 1, 1, 1, 4])),
            (Class::Time, Format::Binary) => {
                let value = pack(bytes.get(1..).unwrap_or_default(), &[4, 1, 1, 1, 4]);
                Value::Integer(if bytes.first() == Some(&1) { -value } else { value })
            }
            _ => return None,
        })
    }

    /// Writes a number as the server would in this column.
    pub fn encode(&self, column: &Column, format: Format) -> Result<Option<Vec<u8>>, SqlError> {
        let bytes = match (self, Class::of(column.kind), format) {
            (Value::Null, ..) => return Ok(None),
            (_, Class::Integer, _) => self.encode_integer(column, format),
            (_, Class::Decimal, _) => {
                self.decimal().map(|value| value.rounded(column.decimals.into()).to_string().into())
            }
            (_, Class::Double, Format::Binary) => Some(self.double().to_le_bytes().into()),
            (_, Class::Double, Format::Text) => {
                Some(print_double(self.double(), column.decimals).into())
            }
            _ => None,
        };
        bytes.map(Some).ok_or_else(|| {
            SqlError::refused(format_args!(
                "the combined value of '{}' does not fit its type; select the aggregates themselves",
                String::from_utf8_lossy(&column.name)
            ))
        })
    }

    fn encode_integer(&self, column: &Column, format: Format) -> Option<Vec<u8>> {
        let value = self.integer()?;
        let bytes = &value.to_le_bytes()[..column.kind.fixed_size()?];
        let fits =
            column.kind.binary_integer(bytes, column.flags & Column::UNSIGNED != 0) == Some(value);
        fits.then(|| if format == Format::Text { value.to_string().into() } else { bytes.to_vec() })
    }

    pub fn is_null(&self) -> bool {
        matches!(self, Value::Null)
    }

    pub fn integer(&self) -> Option<i128> {
        match self {
            Value::Integer(value) => Some(*value),
            other => other.decimal()?.to_string().parse().ok(),
        }
    }

    /// `None` unless it is exact.
    pub fn decimal(&self) -> Option<Decimal> {
        match self {
            Value::Integer(value) => Some(Decimal::from_integer(*value)),
            Value::Decimal(value) => Some(value.clone()),
            _ => None,
        }
    }

    pub fn double(&self) -> f64 {
        match self {
            Value::Integer(value) => *value as f64,
            Value::Decimal(value) => value.to_string().parse().unwrap_or(f64::NAN),
            Value::Double(value) => *value,
            Value::Null | Value::Weight(..) => f64::NAN,
        }
    }

    /// Without the digits that its type does not have.
    pub fn declared(&self) -> Value {
        match self {
            Value::Decimal(value) => Value::Decimal(value.rounded(value.declared_scale)),
            other => other.clone(),
        }
    }

    pub fn size_bytes(&self) -> usize {
        size_of::<Value>()
            + match self {
                Value::Weight(weight, padding) => weight.len() + padding.len(),
                Value::Decimal(value) => value.precision(),
                _ => 0,
            }
    }

    /// The order of `ORDER BY`, in which NULL is first.
    pub fn compare(&self, other: &Value) -> Ordering {
        match (self, other) {
            (Value::Null, _) | (_, Value::Null) => other.is_null().cmp(&self.is_null()),
            (Value::Integer(a), Value::Integer(b)) => a.cmp(b),
            (Value::Decimal(a), Value::Decimal(b)) => a.compare(b),
            (Value::Weight(a, padding), Value::Weight(b, _)) => {
                let shared = a.len().min(b.len());
                let beyond = |rest: &[u8]| rest.iter().cmp(padding.iter().cycle().take(rest.len()));
                (a[..shared].cmp(&b[..shared]))
                    .then_with(|| beyond(&a[shared..]).then(beyond(&b[shared..]).reverse()))
            }
            _ => match self.decimal().zip(other.decimal()) {
                Some((a, b)) => a.compare(&b),
                // Adding zero makes a negative zero positive.
                None => (self.double() + 0.0).total_cmp(&(other.double() + 0.0)),
            },
        }
    }
}

/// Compares lists of values, of which those marked `true` are descending.
pub(super) fn compare_keys(
    a: &[Value],
    b: &[Value],
    descending: impl Iterator<Item = bool>,
) -> Ordering {
    let mut orders = (a.iter().zip(b).zip(descending))
        .map(|((a, b), is_descending)| if is_descending { b.compare(a) } else { a.compare(b) });
    orders.find(|order| order.is_ne()).unwrap_or(Ordering::Equal)
}

/// Joins fields of these sizes, the most significant first. Trailing fields are omitted if they are zero.
fn pack(bytes: &[u8], sizes: &[usize]) -> i128 {
    let mut reader = Reader(bytes);
    sizes
        .iter()
        .fold(0, |value, size| value << (8 * size) | i128::from(reader.fixed(*size).unwrap_or(0)))
}

fn print_double(value: f64, decimals: u8) -> String {
    if decimals < FLOATING_DECIMALS {
        format!("{value:.*}", decimals.into())
    } else if value != 0.0 && value.abs() < 1e-15 || value.abs() >= 1e15 && value.fract() == 0.0 {
        format!("{value:e}")
    } else {
        // Of two shortest texts that are equally near, the servers print the even one.
        let shortest = value.to_string();
        let digits = shortest.split_once('.').map_or(0, |(_, fraction)| fraction.len());
        let even = format!("{value:.digits$}");
        if even.parse() == Ok(value) { even } else { shortest }
    }
}

/// The column of a count that the router made.
pub(super) fn count_column(name: Vec<u8>) -> Column {
    const NOT_NULL_AND_BINARY: u16 = 1 | 128;
    let (kind, collation) = (ColumnType::LONGLONG, super::layout::BINARY_COLLATION);
    Column { name, kind, collation, length: 21, flags: NOT_NULL_AND_BINARY, ..Column::default() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_double_between_two_shortest_texts_gets_the_even_one() {
        let print = |part: f64| print_double(625_000_000_001.0 + part / 32.0, FLOATING_DECIMALS);
        assert_eq!(
            [1.0, 3.0, 0.0].map(print),
            ["625000000001.0312", "625000000001.0938", "625000000001"]
        );
    }
}
