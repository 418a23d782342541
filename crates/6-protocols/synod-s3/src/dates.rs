//! The formats of times. Headers have whole seconds, so documents do too: clients compare the two.

use std::time::Duration;

use chrono::{DateTime, Datelike, NaiveDateTime};

/// As in `Last-Modified`.
pub fn http(unix_ms: u64) -> String {
    let at = to_date(unix_ms);
    let month = &MONTHS[at.month0() as usize * 3..][..3];
    format!("{}, {:02} {month} {} {} GMT", at.weekday(), at.day(), at.year(), at.time())
}

/// As in XML.
pub fn iso(unix_ms: u64) -> String {
    let at = to_date(unix_ms);
    format!("{}T{}.000Z", at.date(), at.time())
}

/// As in `x-amz-date`.
pub(crate) fn compact(unix_seconds: u64) -> String {
    let at = to_date(unix_seconds.saturating_mul(1000));
    format!("{}T{}Z", at.date(), at.time()).replace(['-', ':'], "")
}

/// Seconds since 1970, from the compact format or from HTTP's.
pub fn parse(text: &str) -> Option<u64> {
    let seconds = match NaiveDateTime::parse_from_str(text, "%Y%m%dT%H%M%SZ") {
        Ok(at) => at.and_utc().timestamp(),
        Err(_) => DateTime::parse_from_rfc2822(&text.replace("UTC", "GMT")).ok()?.timestamp(),
    };
    seconds.try_into().ok()
}

/// Milliseconds since 1970, from the format of XML and JSON.
pub(crate) fn parse_iso(text: &str) -> Option<u64> {
    let at = DateTime::parse_from_rfc3339(text).ok().filter(|_| text.contains('T'))?;
    at.timestamp_millis().try_into().ok()
}

fn to_date(unix_ms: u64) -> NaiveDateTime {
    (DateTime::UNIX_EPOCH + Duration::from_secs((unix_ms / 1000).min(LAST_SECOND))).naive_utc()
}

const MONTHS: &str = "JanFebMarAprMayJunJulAugSepOctNovDec";
/// Of the year 9999.
const LAST_SECOND: u64 = 253_402_300_799;
