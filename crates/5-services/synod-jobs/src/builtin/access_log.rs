//! One line of an access log in the common or combined format, and its time.
//!
//! `addr ident user [10/Oct/2000:13:55:36 -0700] "GET /path HTTP/1.0" 200 2326 "referer" "agent"`
//!
//! Extra fields such as the virtual host may precede the time (`client.rs`). Everything after the byte
//! count is ignored. Quotes in the request are escaped with a backslash. A byte count of `-` means 0.

use crate::builtin::client::client;
use chrono::{DateTime, Datelike, NaiveDate, Timelike};

/// The fields that the analysis needs, as they are in the line.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct LogLine<'l> {
    pub address: &'l [u8],
    pub time: LogTime,
    /// The request's second word, or the whole request if it is not of three words.
    pub url: &'l [u8],
    pub bytes: u64,
}

/// A timestamp with its UTC offset. Ordered by instant, then by offset.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct LogTime {
    /// Seconds since 1970 in UTC.
    pub seconds: i64,
    /// Minutes that the writer's clock was ahead of UTC.
    pub zone_minutes: i16,
}

const MONTHS: [&[u8; 3]; 12] = [
    b"Jan", b"Feb", b"Mar", b"Apr", b"May", b"Jun", b"Jul", b"Aug", b"Sep", b"Oct", b"Nov", b"Dec",
];
/// Length of `10/Oct/2000:13:55:36 -0700`.
const TIME_BYTES: usize = 26;

impl<'l> LogLine<'l> {
    /// Finds the fields, or `None` if the line is not one of a log.
    pub(crate) fn parse(line: &'l [u8]) -> Option<LogLine<'l>> {
        let first_end = memchr::memchr(b' ', line).filter(|end| *end > 0)?;
        // The user's name may hold spaces, so the time is found by its bracket and its length.
        let before_time = first_end + memchr::memmem::find(&line[first_end..], b" [")?;
        let is_usual = &line[first_end..before_time] == b" - -"
            && memchr::memchr(b':', &line[..first_end]).is_none();
        let address = if is_usual { &line[..first_end] } else { client(&line[..before_time])? };
        // A NUL would end the address too early where keys are grouped.
        if memchr::memchr(0, address).is_some() {
            return None;
        }
        let bracket = before_time + 2;
        let time = LogTime::parse(line.get(bracket..bracket + TIME_BYTES)?)?;
        let rest = line[bracket + TIME_BYTES..].strip_prefix(b"] \"")?;
        let request_end = closing_quote(rest)?;
        let rest_after = rest[request_end + 1..].strip_prefix(b" ")?;
        let mut fields = rest_after.split(|&byte| byte == b' ' || byte == b'\r');
        let status = fields.next()?;
        if status.len() != 3 || !status.iter().all(u8::is_ascii_digit) {
            return None;
        }
        let bytes = match fields.next()? {
            b"-" => 0,
            digits => decimal(digits)?,
        };
        Some(LogLine { address, time, url: url_of(&rest[..request_end]), bytes })
    }
}

fn closing_quote(text: &[u8]) -> Option<usize> {
    let mut from = 0;
    loop {
        let at = from + memchr::memchr2(b'"', b'\\', &text[from..])?;
        if text[at] == b'"' {
            return Some(at);
        }
        from = at + 2;
        if from > text.len() {
            return None;
        }
    }
}

fn url_of(request: &[u8]) -> &[u8] {
    let mut words = request.split(|&byte| byte == b' ');
    match (words.next(), words.next(), words.next(), words.next()) {
        (Some(_), Some(url), Some(_), None) if !url.is_empty() => url,
        _ => request,
    }
}

fn decimal(digits: &[u8]) -> Option<u64> {
    if digits.is_empty() {
        return None;
    }
    digits.iter().try_fold(0_u64, |number, byte| {
        let digit = byte.is_ascii_digit().then(|| u64::from(byte - b'0'))?;
        number.checked_mul(10)?.checked_add(digit)
    })
}

impl LogTime {
    /// Reads `10/Oct/2000:13:55:36 -0700`.
    pub(crate) fn parse(text: &[u8]) -> Option<LogTime> {
        let text: &[u8; TIME_BYTES] = text.try_into().ok()?;
        for (at, byte) in [(2, b'/'), (6, b'/'), (11, b':'), (14, b':'), (17, b':'), (20, b' ')] {
            if text[at] != byte {
                return None;
            }
        }
        let number = |from: usize, to: usize| decimal(&text[from..to]).map(|n| n as i64);
        let month = MONTHS.iter().position(|name| text[3..6] == name[..])? as u32 + 1;
        let (day, year) = (number(0, 2)?, number(7, 11)?);
        let (hour, minute, second) = (number(12, 14)?, number(15, 17)?, number(18, 20)?);
        let sign = match text[21] {
            b'+' => 1,
            b'-' => -1,
            _ => return None,
        };
        let (zone_hours, zone_rest) = (number(22, 24)?, number(24, 26)?);
        let date = NaiveDate::from_ymd_opt(year as i32, month, day as u32)?;
        // A leap second is accepted, and counts as the first second of the next minute.
        if year == 0 || hour > 23 || minute > 59 || second > 60 || zone_hours > 23 || zone_rest > 59
        {
            return None;
        }
        let zone = sign * (zone_hours * 60 + zone_rest);
        let local = date.and_hms_opt(hour as u32, minute as u32, 0)?.and_utc().timestamp() + second;
        Some(LogTime { seconds: local - zone * 60, zone_minutes: zone as i16 })
    }

    /// Writes the form that [`LogTime::parse`] reads.
    pub(crate) fn write(self, out: &mut impl FnMut(&[u8])) {
        let zone = i64::from(self.zone_minutes);
        let local = DateTime::from_timestamp(self.seconds + zone * 60, 0)
            .expect("the time was parsed from a four-digit year");
        let mut text = *b"00/Jan/0000:00:00:00 +0000";
        put(&mut text[0..2], local.day().into());
        text[3..6].copy_from_slice(MONTHS[local.month0() as usize]);
        put(&mut text[7..11], local.year().into());
        put(&mut text[12..14], local.hour().into());
        put(&mut text[15..17], local.minute().into());
        put(&mut text[18..20], local.second().into());
        text[21] = if zone < 0 { b'-' } else { b'+' };
        put(&mut text[22..24], zone.abs() / 60);
        put(&mut text[24..26], zone.abs() % 60);
        out(&text);
    }
}

fn put(field: &mut [u8], mut number: i64) {
    for digit in field.iter_mut().rev() {
        *digit = b'0' + (number % 10) as u8;
        number /= 10;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn time(text: &str) -> Option<LogTime> {
        LogTime::parse(text.as_bytes())
    }

    #[test]
    fn times_of_different_zones_are_ordered_by_the_moment() {
        let epoch = time("01/Jan/1970:00:00:00 +0000").unwrap();
        assert_eq!(epoch, LogTime { seconds: 0, zone_minutes: 0 });
        let west = time("10/Oct/2000:13:55:36 -0700").unwrap();
        assert_eq!(west.seconds, 971_211_336);
        let east = time("10/Oct/2000:22:55:35 +0200").unwrap();
        assert!(east < west);
    }

    #[test]
    fn every_day_of_eight_centuries_comes_back_as_it_was_written() {
        for days in -150_000..150_000_i64 {
            let original = LogTime { seconds: days * 86_400, zone_minutes: 0 };
            original.write(&mut |bytes| assert_eq!(LogTime::parse(bytes), Some(original)));
        }
        for text in ["29/Feb/2000:23:59:59 +0530", "31/Dec/1999:00:00:01 -1130"] {
            let mut written = Vec::new();
            time(text).unwrap().write(&mut |bytes| written.extend_from_slice(bytes));
            assert_eq!(written, text.as_bytes());
        }
    }

    #[test]
    fn a_leap_second_is_the_first_second_of_the_next_minute() {
        assert_eq!(time("31/Dec/1969:23:59:60 +0000").unwrap().seconds, 0);
    }

    #[test]
    fn dates_that_do_not_exist_are_refused() {
        for text in [
            "01/Jan/0000:00:00:00 +0000",
            "29/Feb/1900:00:00:00 +0000",
            "31/Apr/2020:00:00:00 +0000",
            "00/Jan/2020:00:00:00 +0000",
            "01/Foo/2020:00:00:00 +0000",
            "01/Jan/2020:24:00:00 +0000",
            "01/Jan/2020:00:60:00 +0000",
            "01/Jan/2020:00:00:00 0000 ",
            "1/Jan/2020:00:00:00 +00000",
        ] {
            assert_eq!(time(text), None, "{text}");
        }
    }

    #[test]
    fn requests_with_quotes_users_with_spaces_and_odd_requests_are_read() {
        let line = br#"::1 - a b [01/Jan/2020:00:00:00 +0000] "GET /\"x\" HTTP/1.1" 200 17 "-" "u"#;
        let read = LogLine::parse(line).unwrap();
        assert_eq!((read.address, read.url, read.bytes), (&b"::1"[..], &br#"/\"x\""#[..], 17));
        let line = br#"h - - [01/Jan/2020:00:00:00 +0000] "-" 408 -"#;
        let read = LogLine::parse(line).unwrap();
        assert_eq!((read.url, read.bytes), (&b"-"[..], 0));
        for bad in [
            &b""[..],
            b"word",
            br#" - - [01/Jan/2020:00:00:00 +0000] "GET / HTTP/1.1" 200 1"#,
            br#"h - - [01/Jan/2020:00:00:00 +0000] "GET / HTTP/1.1 200 1"#,
            br#"h - - [01/Jan/2020:00:00:00 +0000] "GET / HTTP/1.1" 20x 1"#,
            br#"h - - [01/Jan/2020:00:00:00 +0000] "GET / HTTP/1.1" 200"#,
            br#"h - - [01/Jan/2020:00:00:00 +0000] "GET / HTTP/1.1" 200 18446744073709551616"#,
            b"h - - [01/Jan/2020:00:00:00 +0000] \"\\",
        ] {
            assert_eq!(LogLine::parse(bad), None);
        }
    }
}
