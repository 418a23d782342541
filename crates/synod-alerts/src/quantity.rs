//! Numbers with units, as rules have them.

/// `50ms`, `1.5s`, `1h30m`.
pub(crate) fn seconds(text: &str) -> Option<f64> {
    let (mut rest, mut sum) = (text, None);
    while !rest.is_empty() {
        let (digits, behind) = rest.split_at(rest.find(char::is_alphabetic)?);
        let end = behind.find(|c: char| !c.is_alphabetic()).unwrap_or(behind.len());
        let amount = number(digits).filter(|amount| *amount >= 0.0)?;
        *sum.get_or_insert(0.0) += match &behind[..end] {
            "us" | "µs" => amount / 1e6,
            "ms" => amount / 1e3,
            "s" => amount,
            "m" => amount * 60.0,
            "h" => amount * 3_600.0,
            "d" => amount * 86_400.0,
            _ => return None,
        };
        rest = &behind[end..];
    }
    sum
}

/// `5G`, `5GB`, `5GiB`: all are powers of 1024.
pub(crate) fn bytes(text: &str) -> Option<f64> {
    let (digits, unit) = text.split_at(text.find(char::is_alphabetic)?);
    let power = match unit {
        "B" => 0,
        "K" | "KB" | "KiB" => 1,
        "M" | "MB" | "MiB" => 2,
        "G" | "GB" | "GiB" => 3,
        "T" | "TB" | "TiB" => 4,
        _ => return None,
    };
    number(digits).filter(|amount| *amount >= 0.0).map(|amount| amount * 1024_f64.powi(power))
}

/// Without a unit.
pub(crate) fn number(text: &str) -> Option<f64> {
    text.parse().ok().filter(|number: &f64| number.is_finite())
}
