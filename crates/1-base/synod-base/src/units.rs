//! Parsers for sizes and durations, shared by flags, settings, alert rules and the Consul API.
//!
//! Both are decimal numbers with units. Integer results are computed without floating point, so
//! they are exact. Formatting is in `readable.rs`.

use std::time::Duration;

/// Text that is not a size, or one that does not fit into 64 bits.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("invalid size `{0}`; expected a value such as 4096, 512KiB, 64M or 1.5GB")]
pub struct InvalidSize(String);

/// Text that is not a duration, or one that is too long.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("invalid duration `{0}`; expected a value such as 250ms, 10s, 1.5h, 1h30m or 7d")]
pub struct InvalidDuration(String);

/// Parses a size in bytes. `K`, `M`, `G` and `T`, alone or followed by `i` or `iB`, are powers of
/// 1024. `kB`, `MB`, `GB` and `TB` are powers of 1000. Units are case-insensitive.
pub fn size(text: &str) -> Result<u64, InvalidSize> {
    let term = size_term(text, 1000).filter(|term| term.unit > 1 || !term.number.contains('.'));
    term.and_then(Term::exact).ok_or_else(|| InvalidSize(text.to_owned()))
}

/// Parses a size as [`size`] does, except that `kB`, `MB`, `GB` and `TB` are powers of 1024 too,
/// and that the unit is required. Stored alert rules depend on this meaning.
pub fn binary_size_f64(text: &str) -> Option<f64> {
    size_term(text, 1024).filter(|_| text.ends_with(char::is_alphabetic))?.approximate()
}

/// Parses a duration: one or more numbers, each with one of the units `ns`, `us`, `ms`, `s`, `m`,
/// `h`, `d` and `w`. A number alone is in seconds.
pub fn duration(text: &str) -> Result<Duration, InvalidDuration> {
    duration_with_default_unit(text, "s")
}

/// Parses a duration as [`duration`] does, except that a number alone is in `unit`.
pub fn duration_with_default_unit(text: &str, unit: &str) -> Result<Duration, InvalidDuration> {
    let unit = if is_number(text) { unit } else { "" };
    let total = duration_terms(&format!("{text}{unit}")).and_then(sum);
    total.ok_or_else(|| InvalidDuration(text.to_owned()))
}

/// Parses a duration into seconds, for comparison with a metric. The unit is required.
pub fn seconds_f64(text: &str) -> Option<f64> {
    let terms = duration_terms(text)?.into_iter();
    terms.map(|term| Some(term.approximate()? / 1e9)).sum()
}

/// Parses only the non-negative durations that Go's `time.ParseDuration` accepts: hours are the
/// largest unit, only `0` needs no unit, and the nanoseconds must fit into an `i64`.
pub fn go_duration(text: &str) -> Option<Duration> {
    if text == "0" {
        return Some(Duration::ZERO);
    }
    let terms = duration_terms(text).filter(|terms| terms.iter().all(|term| term.unit <= HOUR_NS));
    terms.and_then(sum).filter(|total| i64::try_from(total.as_nanos()).is_ok())
}

/// A number and its unit.
#[derive(Clone, Copy)]
struct Term<'t> {
    /// Digits with at most one decimal point.
    number: &'t str,
    /// In bytes or nanoseconds.
    unit: u64,
}

impl Term<'_> {
    /// The product, rounded to the nearest integer; `None` if it overflows.
    fn exact(self) -> Option<u64> {
        let (whole, fraction) = self.number.split_once('.').unwrap_or((self.number, ""));
        let fraction = &fraction[..fraction.len().min(MAX_FRACTION_DIGITS)];
        let value = |digits: &str| if digits.is_empty() { Some(0) } else { digits.parse().ok() };
        let (whole, numerator): (u64, u64) = (value(whole)?, value(fraction)?);
        let denominator = 10_u128.pow(fraction.len() as u32);
        let part = (u128::from(numerator) * u128::from(self.unit) + denominator / 2) / denominator;
        whole.checked_mul(self.unit)?.checked_add(u64::try_from(part).ok()?)
    }

    fn approximate(self) -> Option<f64> {
        let number = self.number.parse::<f64>().ok().filter(|number| number.is_finite())?;
        Some(number * self.unit as f64)
    }
}

/// `kb` is the number of bytes in a `kB`.
fn size_term(text: &str, kb: u64) -> Option<Term<'_>> {
    let (number, unit) = split_number(unsigned(text))?;
    let unit = unit.trim().to_ascii_lowercase();
    let power = ['k', 'm', 'g', 't'].iter().position(|prefix| unit.starts_with(*prefix));
    let base = match (power, &unit[usize::from(power.is_some())..]) {
        (_, "b") => kb,
        (_, "" | "ib") | (Some(_), "i") => 1024,
        _ => return None,
    };
    Some(Term { number, unit: base.pow(power.map_or(0, |index| index as u32 + 1)) })
}

fn duration_terms(text: &str) -> Option<Vec<Term<'_>>> {
    let (mut rest, mut terms) = (unsigned(text), Vec::new());
    while !rest.is_empty() || terms.is_empty() {
        let (number, after) = split_number(rest)?;
        let (unit, after) = after.split_at(after.find(is_in_number).unwrap_or(after.len()));
        let unit = match unit {
            "ns" => 1,
            // The micro sign and the Greek letter.
            "us" | "\u{b5}s" | "\u{3bc}s" => 1_000,
            "ms" => 1_000_000,
            "s" => 1_000_000_000,
            "m" => HOUR_NS / 60,
            "h" => HOUR_NS,
            "d" => 24 * HOUR_NS,
            "w" => 7 * 24 * HOUR_NS,
            _ => return None,
        };
        terms.push(Term { number, unit });
        rest = after;
    }
    Some(terms)
}

fn sum(terms: Vec<Term<'_>>) -> Option<Duration> {
    let add =
        |total: Duration, term: Term<'_>| total.checked_add(Duration::from_nanos(term.exact()?));
    terms.into_iter().try_fold(Duration::ZERO, add)
}

/// Splits off the number that `text` starts with.
fn split_number(text: &str) -> Option<(&str, &str)> {
    let (number, rest) = text.split_at(text.find(|c| !is_in_number(c)).unwrap_or(text.len()));
    let points = number.matches('.').count();
    (points <= 1 && number.len() > points).then_some((number, rest))
}

fn is_number(text: &str) -> bool {
    split_number(unsigned(text)).is_some_and(|(_, rest)| rest.is_empty())
}

fn is_in_number(c: char) -> bool {
    c.is_ascii_digit() || c == '.'
}

fn unsigned(text: &str) -> &str {
    text.strip_prefix('+').unwrap_or(text)
}

const HOUR_NS: u64 = 3_600_000_000_000;
/// Further digits are worth less than a thousandth of a byte or nanosecond in every unit.
const MAX_FRACTION_DIGITS: usize = 18;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_exact_in_decimal_and_binary_units() {
        for (text, bytes) in [
            ("7", 7),
            ("+7B", 7),
            ("500kB", 500_000),
            ("1GB", 1_000_000_000),
            ("2tb", 2_000_000_000_000),
            ("1G", 1 << 30),
            ("1Gi", 1 << 30),
            ("64 MiB", 64 << 20),
            ("1.5k", 1536),
            (".5T", 1 << 39),
            ("18446744073709551615", u64::MAX),
        ] {
            assert_eq!(size(text), Ok(bytes), "{text}");
        }
        for text in
            ["", "M", ".M", "-1", "1X", "1.5", "1,5G", "1.2.3G", "1G1M", "1é", "1e3", "16777216T"]
        {
            assert!(size(text).unwrap_err().to_string().starts_with("invalid size"), "{text}");
        }
    }

    #[test]
    fn durations_have_units_or_are_in_the_default_unit() {
        for (text, millis) in [
            ("250ms", 250),
            ("5000000000ns", 5_000),
            ("2000µs", 2),
            ("3", 3_000),
            ("0.5", 500),
            ("1h30m5s", 5_405_000),
            ("1.5h", 5_400_000),
            ("7d", 604_800_000),
            ("1w", 604_800_000),
            ("0.1000000000000000000000000001s", 100),
        ] {
            assert_eq!(duration(text), Ok(Duration::from_millis(millis)), "{text}");
        }
        for text in ["", "s", ".", "1h30", "-1s", "1M", "1y", "1 s", "18446744073709551615m"] {
            assert!(duration(text).is_err(), "{text}");
        }
        assert_eq!(duration_with_default_unit("100", "ms"), duration("0.1s"));
        assert_eq!(duration_with_default_unit("1s", "ms"), duration("1"));
    }

    #[test]
    fn thresholds_need_a_unit_and_all_their_sizes_are_binary() {
        for text in ["5G", "5GB", "5GiB"] {
            assert_eq!(binary_size_f64(text), Some(5.0 * 1024.0 * 1024.0 * 1024.0), "{text}");
        }
        assert_eq!(binary_size_f64("16777216T"), Some(2_f64.powi(64)));
        assert_eq!([seconds_f64("50ms"), seconds_f64("1d1.5s")], [Some(0.05), Some(86_401.5)]);
        assert_eq!([binary_size_f64("5"), seconds_f64("5"), seconds_f64("5M")], [None; 3]);
    }

    #[test]
    fn go_durations_have_no_days_and_no_default_unit() {
        assert_eq!(go_duration("0"), Some(Duration::ZERO));
        assert_eq!(go_duration("1m.5s"), Some(Duration::from_millis(60_500)));
        for text in ["", "10", "7d", "2562048h"] {
            assert_eq!(go_duration(text), None, "{text}");
        }
    }
}
