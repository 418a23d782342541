//! The `grpc-timeout` header: up to eight digits and a unit.

use std::time::Duration;

/// Parses a header value; `None` if it is malformed.
#[must_use]
pub fn read(value: &[u8]) -> Option<Duration> {
    let (unit, digits) = value.split_last()?;
    if digits.len() > 8 || !digits.iter().all(u8::is_ascii_digit) {
        return None;
    }
    let amount: u32 = std::str::from_utf8(digits).ok()?.parse().ok()?;
    UNITS.iter().find(|(letter, _)| letter == unit).map(|(_, each)| *each * amount)
}

/// Formats a timeout in the finest unit that fits, rounded up.
#[must_use]
pub fn write(timeout: Duration) -> String {
    let amounts =
        UNITS.map(|(letter, each)| (timeout.as_nanos().div_ceil(each.as_nanos()), letter));
    let fits = amounts.into_iter().find(|(amount, _)| *amount <= MAX_AMOUNT);
    let (amount, letter) = fits.unwrap_or((MAX_AMOUNT, b'H'));
    format!("{amount}{}", char::from(letter))
}

const MAX_AMOUNT: u128 = 99_999_999;
const UNITS: [(u8, Duration); 6] = [
    (b'n', Duration::from_nanos(1)),
    (b'u', Duration::from_micros(1)),
    (b'm', Duration::from_millis(1)),
    (b'S', Duration::from_secs(1)),
    (b'M', Duration::from_secs(60)),
    (b'H', Duration::from_secs(3_600)),
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timeout_is_written_in_eight_digits_and_never_shorter() {
        let times = [Duration::ZERO, Duration::from_nanos(100_000_001), Duration::MAX];
        assert_eq!(times.map(write), ["0n", "100001u", "99999999H"]);
    }
}
