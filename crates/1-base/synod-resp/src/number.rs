//! Numbers as Redis reads and prints them.

use bytes::Bytes;

/// An invalid timeout argument. It displays as the error reply of Redis.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum TimeoutError {
    #[error("ERR timeout is not a float or out of range")]
    NotFloat,
    #[error("ERR timeout is negative")]
    Negative,
    #[error("ERR timeout is out of range")]
    OutOfRange,
}

/// Parses a canonical integer: no `+`, leading zeros or spaces.
#[must_use]
pub fn int(text: &[u8]) -> Option<i64> {
    let (sign, digits) = match text {
        b"0" => return Some(0),
        [b'-', b'1'..=b'9', ..] => (-1, &text[1..]),
        [b'1'..=b'9', ..] => (1, text),
        _ => return None,
    };
    digits.iter().try_fold(0_i64, |sum, digit| {
        sum.checked_mul(10)?.checked_add(sign * i64::from(char::from(*digit).to_digit(10)?))
    })
}

/// Parses a float. Accepts `inf`, and rejects `nan` and overflow.
#[must_use]
pub fn float(text: &[u8]) -> Option<f64> {
    let number: f64 = std::str::from_utf8(text).ok()?.parse().ok()?;
    let overflows = number.is_infinite() && text.iter().any(u8::is_ascii_digit);
    (!number.is_nan() && !overflows).then_some(number)
}

/// Parses a timeout in fractional seconds into milliseconds.
pub fn timeout(text: &[u8]) -> Result<u64, TimeoutError> {
    match float(text).ok_or(TimeoutError::NotFloat)? * 1000.0 {
        ..0.0 => Err(TimeoutError::Negative),
        millis @ ..9e18 => Ok(millis.ceil() as u64),
        _ => Err(TimeoutError::OutOfRange),
    }
}

/// Formats an integer in decimal.
#[must_use]
pub fn int_text(number: i64) -> Bytes {
    Bytes::copy_from_slice(itoa::Buffer::new().format(number).as_bytes())
}

/// The shortest text that reads back as this number, with an exponent where Valkey uses one.
#[must_use]
pub fn float_text(number: f64) -> String {
    if !number.is_finite() || number == 0.0 {
        return number.to_string().to_lowercase();
    } else if number.fract() == 0.0 && number.abs() <= (1_u64 << 62) as f64 {
        return (number as i64).to_string();
    }
    let scientific = format!("{number:e}");
    let (mantissa, exponent) = scientific.split_once('e').expect("it was asked for");
    let exponent: i32 = exponent.parse().expect("it is a number");
    let decimals = mantissa.bytes().filter(u8::is_ascii_digit).count() as i32 - 1 - exponent;
    match (-7..7).contains(&decimals) || exponent.abs() < 4 {
        true => number.to_string(),
        false => format!("{mantissa}e{exponent:+}"),
    }
}

/// As C's `%.{digits}g`.
#[must_use]
pub fn format_g(number: f64, digits: usize) -> String {
    if !number.is_finite() {
        return number.to_string().to_lowercase();
    }
    if number.fract() == 0.0 && number.abs() < 10_f64.powi(digits.min(15) as i32) {
        return number.to_string();
    }
    let scientific = format!("{:.*e}", digits - 1, number);
    let (mantissa, exponent) = scientific.split_once('e').expect("it was asked for");
    let exponent: i32 = exponent.parse().expect("it is a number");
    if (-4..digits as i32).contains(&exponent) {
        trimmed(&format!("{:.*}", (digits as i32 - 1 - exponent) as usize, number)).to_owned()
    } else {
        format!("{}e{exponent:+03}", trimmed(mantissa))
    }
}

/// What `INCRBYFLOAT` stores: the sum of two numbers as they were written, to 17 decimals. `None` if it is
/// not finite.
#[must_use]
pub fn decimal_sum(a: &[u8], b: &[u8]) -> Option<String> {
    let rough = Some(float(a)? + float(b)?).filter(|sum| sum.is_finite())?;
    let exact = fixed(a).zip(fixed(b)).and_then(|(a, b)| a.checked_add(b));
    Some(exact.map_or_else(|| rough.to_string(), fixed_text))
}

/// Formats a number in the units of [`fixed`].
#[must_use]
pub fn fixed_text(number: i128) -> String {
    let (sign, size) = (if number < 0 { "-" } else { "" }, number.unsigned_abs());
    let one = FIXED_ONE.unsigned_abs();
    trimmed(&format!("{sign}{}.{:0DECIMALS$}", size / one, size % one)).to_owned()
}

/// The number 1 in the units of [`fixed`].
pub const FIXED_ONE: i128 = 10_i128.pow(DECIMALS as u32);

/// Parses a float into units of its 17th decimal, if that fits.
#[must_use]
pub fn fixed(text: &[u8]) -> Option<i128> {
    let rough = float(text)?;
    let written = match text.iter().any(|byte| b"eE".contains(byte)) {
        true => rough.to_string(),
        false => String::from_utf8_lossy(text).into_owned(),
    };
    let (whole, part) = written.split_once('.').unwrap_or((&written, ""));
    let width = DECIMALS + 1;
    let tenths: i128 = format!("{whole}{part:0<width$.width$}").parse().ok()?;
    Some(tenths.checked_add(5 * tenths.signum())? / 10)
}

fn trimmed(text: &str) -> &str {
    if text.contains('.') { text.trim_end_matches('0').trim_end_matches('.') } else { text }
}

const DECIMALS: usize = 17;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_read_and_printed_as_by_redis() {
        for bad in ["", "01", " 1", "+1", "1.0", "-0", "-", "9223372036854775808"] {
            assert_eq!(int(bad.as_bytes()), None, "{bad}");
        }
        assert_eq!(int(b"-9223372036854775808"), Some(i64::MIN));
        let printed =
            [0.1, 1e20, f64::INFINITY, 3.0, 1.5e-7, 1e16].map(|score| format_g(score, 17));
        let small = "1.4999999999999999e-07";
        assert_eq!(
            printed,
            ["0.10000000000000001", "1e+20", "inf", "3", small, "10000000000000000"]
        );
        for text in
            "0.1 -0 -inf 3 10000000000000000 1e+20 1.5e-7 0.000001 1.23451234567e+4".split(' ')
        {
            assert_eq!(float_text(text.parse().unwrap()), text);
        }
        for [a, b, sum] in [["0.1", "0.2", "0.3"], ["5.0e3", "-.5", "4999.5"], ["-1", "1", "0"]] {
            assert_eq!(decimal_sum(a.as_bytes(), b.as_bytes()).unwrap(), sum);
        }
        assert_eq!(decimal_sum(b"inf", b"1"), None);
    }
}
