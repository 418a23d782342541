//! Formats timestamps in UTC.

use std::time::Duration;

use chrono::{DateTime, Datelike, Timelike};

/// A Unix time. It may come from a user or a stored record, so every value can be formatted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Date(Duration);

impl Date {
    pub fn of(since_1970: Duration) -> Date {
        Date(since_1970)
    }

    pub fn now() -> Date {
        Date::of(synod_client::system_time())
    }

    /// Whole seconds since 1970.
    pub fn seconds(self) -> u64 {
        self.0.as_secs()
    }

    /// `2026-11-21 07:04:34,629`, as in Hadoop's log.
    pub fn for_log(self) -> String {
        // chrono ends at the year 262,142, so it only gets the position within the calendar's cycle.
        let seconds = self.0.as_secs();
        let time = DateTime::UNIX_EPOCH + Duration::from_secs(seconds % SECONDS_PER_400_YEARS);
        let year = time.year() as u64 + seconds / SECONDS_PER_400_YEARS * 400;
        let (month, day, millis) = (time.month(), time.day(), self.0.subsec_millis());
        let (hour, minute, second) = (time.hour(), time.minute(), time.second());
        format!("{year:04}-{month:02}-{day:02} {hour:02}:{minute:02}:{second:02},{millis:03}")
    }

    /// `2026-11-21T07:04:34.629Z`, as in RFC 3339.
    pub fn for_programs(self) -> String {
        format!("{}Z", self.for_log().replacen(' ', "T", 1).replace(',', "."))
    }

    /// `2026-11-21 07:04`, as in a listing.
    pub fn for_listing(self) -> String {
        let mut text = self.for_log();
        text.truncate("2026-11-21 07:04".len());
        text
    }
}

/// The period of the Gregorian calendar.
const SECONDS_PER_400_YEARS: u64 = 146_097 * 86_400;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn moments_are_dates() {
        for (millis, text) in [
            (0, "1970-01-01 00:00:00,000"),
            (951_782_399_999, "2000-02-28 23:59:59,999"),
            (951_782_400_000, "2000-02-29 00:00:00,000"),
            (951_868_800_000, "2000-03-01 00:00:00,000"),
            (1_709_164_800_001, "2024-02-29 00:00:00,001"),
            (4_107_542_399_000, "2100-02-28 23:59:59,000"),
            (4_107_542_400_000, "2100-03-01 00:00:00,000"),
            (253_402_300_800_000, "10000-01-01 00:00:00,000"),
            (u64::MAX, "584556019-04-03 14:25:51,615"),
        ] {
            assert_eq!(Date::of(Duration::from_millis(millis)).for_log(), text);
        }
        assert_eq!(Date::of(Duration::from_secs(61)).for_listing(), "1970-01-01 00:01");
        assert_eq!(Date::of(Duration::from_secs(1)).for_programs(), "1970-01-01T00:00:01.000Z");
    }
}
