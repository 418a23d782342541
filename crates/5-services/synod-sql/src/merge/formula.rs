//! SQL's operators on numbers and NULL.

use std::cmp::Ordering;

use synod_mysql_wire::SqlError;

use super::Value;
use crate::limits::DECIMAL_DIGITS_MAX;
use crate::syntax::Operator::{self, *};

/// The most decimals that both kinds of server round to.
const SCALE_MAX: i128 = 30;

pub fn apply(operator: Operator, operands: &[Value]) -> Result<Value, SqlError> {
    let first = &operands[0];
    let test = |at: usize, holds: fn(Ordering) -> bool| {
        let other = &operands[at];
        (!first.is_null() && !other.is_null()).then(|| holds(first.compare(other)))
    };
    let not = |truth: Option<bool>| truth.map(|truth| !truth);
    let result = match operator {
        Add | Subtract | Multiply | Divide | Round => return arithmetic(operator, operands),
        Negate => return arithmetic(Multiply, &[first.clone(), Value::Integer(-1)]),
        Coalesce => {
            let value = operands.iter().find(|value| !value.is_null()).unwrap_or(first);
            let is_double =
                !value.is_null() && operands.iter().any(|value| matches!(value, Value::Double(_)));
            let mut value = if is_double { Value::Double(value.double()) } else { value.clone() };
            if let Value::Decimal(decimal) = &mut value {
                let scales = operands.iter().filter_map(Value::decimal).map(|it| it.declared_scale);
                decimal.declared_scale = scales.fold(0, usize::max);
            }
            return Ok(value);
        }
        Or => any(operands.iter().map(truth)),
        And => not(any(operands.iter().map(truth).map(not))),
        Not => not(truth(first)),
        IsNull => Some(first.is_null()),
        Equal | In => any((1..operands.len()).map(|at| test(at, Ordering::is_eq))),
        NotEqual => test(1, Ordering::is_ne),
        Less => test(1, Ordering::is_lt),
        LessOrEqual => test(1, Ordering::is_le),
        Greater => test(1, Ordering::is_gt),
        GreaterOrEqual => test(1, Ordering::is_ge),
        Between => not(any([test(1, Ordering::is_lt), test(2, Ordering::is_gt)].into_iter())),
    };
    Ok(result.map_or(Value::Null, |truth| Value::Integer(truth.into())))
}

pub fn truth(value: &Value) -> Option<bool> {
    (!value.is_null()).then(|| value.double() != 0.0)
}

/// `OR` with three values.
fn any(truths: impl Iterator<Item = Option<bool>>) -> Option<bool> {
    truths.max_by_key(|truth| (*truth == Some(true), truth.is_none())).flatten()
}

fn arithmetic(operator: Operator, operands: &[Value]) -> Result<Value, SqlError> {
    let (a, b) = (&operands[0], operands.get(1).unwrap_or(&Value::Integer(0)));
    if a.is_null() || b.is_null() || operator == Divide && b.double() == 0.0 {
        return Ok(Value::Null);
    }
    if let (Add, Value::Integer(a), Value::Integer(b)) = (operator, a, b) {
        return Ok(Value::Integer(a + b));
    }
    let scale = |value: &Value| {
        value.integer().filter(|scale| (0..=SCALE_MAX).contains(scale)).map(|scale| scale as usize)
    };
    let result = if let Some((x, y)) = a.decimal().zip(b.decimal()) {
        let result = match operator {
            Add => Some(x.plus(&y)),
            Subtract => Some(x.plus(&y.negated())),
            Multiply => Some(x.times(&y)),
            // The increment is unknown only if no shard had a row.
            Divide => x.divided(&y, scale(&operands[2]).unwrap_or(4)),
            _ => scale(b).map(|scale| x.rounded(scale)),
        };
        result.filter(|result| result.precision() <= DECIMAL_DIGITS_MAX).map(Value::Decimal)
    } else {
        let (x, y) = (a.double(), b.double());
        let result = match operator {
            Add => Some(x + y),
            Subtract => Some(x - y),
            Multiply => Some(x * y),
            Divide => Some(x / y),
            _ => scale(b)
                .map(|scale| 10u128.pow(scale as u32) as f64)
                .map(|unit| (x * unit).round_ties_even() / unit),
        };
        result.filter(|result| result.is_finite()).map(Value::Double)
    };
    result.ok_or_else(|| {
        SqlError::refused(
            "a value that is combined from several shards overflows, or ROUND does not have 0 to 30 \
             decimals; select the aggregates themselves",
        )
    })
}
