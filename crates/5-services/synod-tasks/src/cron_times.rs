//! [`CronTimes`]: when a cron pattern is due in a time zone.
//!
//! When the clocks change, it follows Vixie cron. A pattern whose minute or hour starts with `*` follows the
//! local clock. Any other names times of day: a skipped one is due when the clocks jump, and a repeated one
//! only the first time.

use chrono::DateTime;
use croner::Cron;
use croner::errors::CronError;
use jiff::Timestamp;
use jiff::tz::{AmbiguousOffset, Offset, TimeZone, TimeZoneDatabase};

pub(crate) struct CronTimes {
    cron: Cron,
    zone: TimeZone,
    follows_clock: bool,
}

/// One time at which a pattern is due.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Occurrence {
    pub unix_ms: u64,
    /// The local time that has matched, counted as if it were UTC.
    pub local_ms: i64,
}

impl CronTimes {
    /// The error is the reason why the pattern or the zone is invalid.
    pub fn new(pattern: &str, time_zone: Option<&str>) -> Result<Self, String> {
        let cron = pattern.parse().map_err(|error: CronError| error.to_string())?;
        let zone = time_zone.map_or(Ok(TimeZone::UTC), zone_named)?;
        let follows_clock = match Vec::from_iter(pattern.split_whitespace())[..] {
            [minute, hour, _, _, _] | [_, minute, hour, _, _, _, ..] => {
                minute.starts_with('*') || hour.starts_with('*')
            }
            _ => pattern.trim().eq_ignore_ascii_case("@hourly"),
        };
        Ok(CronTimes { cron, zone, follows_clock })
    }

    /// The first time after `now_ms`; `None` if the last one has passed. The previous run may have been
    /// computed with other rules for the zone. With its local time, it is not due a second time.
    pub fn next(
        &self,
        now_ms: u64,
        previous_local_ms: Option<i64>,
    ) -> Result<Option<Occurrence>, String> {
        let now_ms = i64::try_from(now_ms).map_err(|_| OUT_OF_RANGE)?;
        let offset_at = |ms| timestamp(ms).map(|time| offset_ms(self.zone.to_offset(time)));
        // If the clocks go back soon, local times that have passed come again.
        let mut local_ms = now_ms + offset_at(now_ms)?.min(offset_at(now_ms + MAX_CHANGE_MS)?);
        if !self.follows_clock {
            local_ms = previous_local_ms.map_or(local_ms, |previous| previous.max(local_ms));
        }
        let mut earliest: Option<Occurrence> = None;
        while let Some(next_ms) = self.next_match(local_ms)? {
            local_ms = next_ms;
            let times = self.times_of(local_ms)?;
            if times.is_empty()
                && let Some(jump) = self.jump_over(local_ms)?
            {
                // A pattern may match every second of the gap, and nothing else.
                local_ms = jump.local_ms - 1_000;
            }
            let time = times.iter().find(|time| **time > now_ms);
            let found = time.map(|time| Occurrence { unix_ms: time.unsigned_abs(), local_ms });
            earliest = earliest.into_iter().chain(found).min_by_key(|run| run.unix_ms);
            if times.first().is_some_and(|time| *time > now_ms) {
                break;
            }
        }
        Ok(earliest)
    }

    fn next_match(&self, after_local_ms: i64) -> Result<Option<i64>, String> {
        let after = DateTime::from_timestamp(after_local_ms.div_euclid(1_000), 0);
        match self.cron.find_next_occurrence(&after.ok_or(OUT_OF_RANGE)?, false) {
            Ok(next) => Ok(Some(next.timestamp_millis())),
            Err(CronError::TimeSearchLimitExceeded) => Ok(None),
            Err(error) => Err(error.to_string()),
        }
    }

    /// When a local time that matches is due, in ascending order.
    fn times_of(&self, local_ms: i64) -> Result<Vec<i64>, String> {
        let local = Offset::UTC.to_datetime(timestamp(local_ms)?);
        let with = |offset| local_ms - offset_ms(offset);
        Ok(match (self.zone.to_ambiguous_timestamp(local).offset(), self.follows_clock) {
            (AmbiguousOffset::Unambiguous { offset }, _) => vec![with(offset)],
            (AmbiguousOffset::Fold { before, after }, true) => vec![with(before), with(after)],
            (AmbiguousOffset::Fold { before, .. }, false) => vec![with(before)],
            (AmbiguousOffset::Gap { .. }, true) => Vec::new(),
            (AmbiguousOffset::Gap { .. }, false) => {
                Vec::from_iter(self.jump_over(local_ms)?.map(|jump| jump.unix_ms.cast_signed()))
            }
        })
    }

    /// If the clocks skip this local time, when they do so and where they land.
    fn jump_over(&self, local_ms: i64) -> Result<Option<Occurrence>, String> {
        let local = Offset::UTC.to_datetime(timestamp(local_ms)?);
        let AmbiguousOffset::Gap { after, .. } = self.zone.to_ambiguous_timestamp(local).offset()
        else {
            return Ok(None);
        };
        let jump = self.zone.following(timestamp(local_ms - offset_ms(after))?).next();
        Ok(jump.map(|jump| {
            let at_ms = jump.timestamp().as_millisecond();
            Occurrence { unix_ms: at_ms.unsigned_abs(), local_ms: at_ms + offset_ms(after) }
        }))
    }
}

/// The rules are those in `TZDIR` or `/usr/share/zoneinfo`, if they are there. The name must be built in,
/// with the same case, so that every worker can evaluate the entry.
fn zone_named(name: &str) -> Result<TimeZone, String> {
    let built_in = TimeZoneDatabase::bundled().get(name).ok();
    let built_in = built_in
        .filter(|zone| zone.iana_name() == Some(name))
        .ok_or_else(|| format!("unknown time zone `{name}`; use a name like Europe/Berlin"))?;
    Ok(jiff::tz::db().get(name).unwrap_or(built_in))
}

fn timestamp(unix_ms: i64) -> Result<Timestamp, &'static str> {
    Timestamp::from_millisecond(unix_ms).map_err(|_| OUT_OF_RANGE)
}

fn offset_ms(offset: Offset) -> i64 {
    i64::from(offset.seconds()) * 1_000
}

/// No zone sets its clocks back by more.
const MAX_CHANGE_MS: i64 = 3 * 3_600_000;
const OUT_OF_RANGE: &str = "the system clock is out of range";

#[cfg(test)]
mod tests {
    use super::*;

    /// Midnight UTC on March 28 and October 31, 2027. An hour later, Berlin changes its clocks.
    const SPRING_MS: u64 = 1_806_192_000_000;
    const AUTUMN_MS: u64 = 1_824_940_800_000;

    /// The minutes after `start_ms` of the first runs, if each is enqueued half a second late.
    fn runs<const N: usize>(pattern: &str, zone: &str, start_ms: u64) -> [u64; N] {
        let times = CronTimes::new(pattern, Some(zone)).unwrap();
        let (mut now_ms, mut previous) = (start_ms, None);
        [(); N].map(|()| {
            let next = times.next(now_ms + 500, previous).unwrap().unwrap();
            (now_ms, previous) = (next.unix_ms, Some(next.local_ms));
            (now_ms - start_ms) / 60_000
        })
    }

    #[test]
    fn each_time_of_day_occurs_once_when_the_clocks_change() {
        assert_eq!(runs("30 2 * * *", "Europe/Berlin", SPRING_MS), [60, 1_470]);
        assert_eq!(runs("30 2,14 * * *", "Europe/Berlin", SPRING_MS), [60, 750, 1_470]);
        assert_eq!(runs("0 0,30 2-3 * * *", "Europe/Berlin", SPRING_MS), [60, 90, 1_440]);
        assert_eq!(runs("30 2 * * *", "Europe/Berlin", AUTUMN_MS), [30, 1_530]);
        assert_eq!(runs("30 2,14 * * *", "Europe/Berlin", AUTUMN_MS), [30, 810, 1_530]);
        assert_eq!(runs("30 2 * * *", "Europe/Berlin", AUTUMN_MS + 3_600_000), [1_470]);
    }

    #[test]
    fn an_interval_keeps_its_pace_when_the_clocks_change() {
        for start_ms in [SPRING_MS, AUTUMN_MS] {
            assert_eq!(runs("*/30 * * * *", "Europe/Berlin", start_ms), [30, 60, 90, 120, 150]);
            assert_eq!(runs("@hourly", "Europe/Berlin", start_ms), [60, 120, 180]);
        }
        assert_eq!(runs("*/30 2 * * *", "Europe/Berlin", SPRING_MS), [1_440]);
        assert_eq!(runs("*/30 2 * * *", "Europe/Berlin", AUTUMN_MS), [30, 60, 90, 1_500]);
    }

    #[test]
    fn a_pattern_within_the_skipped_hour_is_never_due() {
        let times = CronTimes::new("* * 2 * 3 0#2", Some("America/New_York")).unwrap();
        assert_eq!(times.next(SPRING_MS, None), Ok(None));
        assert_eq!(runs("* 2,3 * * *", "Europe/Berlin", SPRING_MS), [60, 61]);
    }

    /// The reference looks at the local clock once a minute, as cron does.
    #[test]
    fn every_pattern_agrees_with_a_walk_through_the_minutes() {
        let zones =
            ["Europe/Berlin", "America/Santiago", "Australia/Lord_Howe", "Antarctica/Troll"];
        let patterns =
            ["0 0 * * *", "15 2 * * *", "0,45 0-3,23 * * *", "*/20 1,2,23 * * *", "7 * * * *"];
        for (name, pattern) in zones.iter().flat_map(|zone| patterns.map(|pattern| (zone, pattern)))
        {
            let times = CronTimes::new(pattern, Some(name)).unwrap();
            let local = |ms: i64| ms + offset_ms(times.zone.to_offset(timestamp(ms).unwrap()));
            let matches = |ms| {
                times.cron.is_time_matching(&DateTime::from_timestamp_millis(ms).unwrap()).unwrap()
            };
            for change in times.zone.following(timestamp(SPRING_MS as i64).unwrap()).take(2) {
                let start_ms = change.timestamp().as_millisecond() - 5 * 3_600_000;
                let mut reached_ms = local(start_ms);
                let mut next = times.next(start_ms as u64, None).unwrap().unwrap();
                for now_ms in (1..600).map(|minute| start_ms + minute * 60_000) {
                    let is_due = match times.follows_clock {
                        true => matches(local(now_ms)),
                        false => (reached_ms + 60_000..=local(now_ms)).step_by(60_000).any(matches),
                    };
                    reached_ms = reached_ms.max(local(now_ms));
                    assert_eq!(next.unix_ms == now_ms as u64, is_due, "{pattern} {name} {now_ms}");
                    if is_due {
                        next = times.next(next.unix_ms, Some(next.local_ms)).unwrap().unwrap();
                    }
                }
            }
        }
    }

    #[test]
    fn a_run_is_not_repeated_by_a_worker_with_other_rules_for_the_zone() {
        let in_zone = |name| CronTimes::new("0 9 * * *", Some(name)).unwrap();
        let first = in_zone("Etc/GMT+7").next(SPRING_MS, None).unwrap().unwrap();
        let second = in_zone("Etc/GMT+8").next(first.unix_ms, Some(first.local_ms));
        assert_eq!((second.unwrap().unwrap().unix_ms - first.unix_ms) / 3_600_000, 25);
    }

    #[test]
    fn patterns_say_when() {
        // 2026-12-24 19:52:00 UTC, a Thursday.
        let now = 1_798_141_920_000;
        let next = |pattern| CronTimes::new(pattern, None)?.next(now, None);
        let minutes = |pattern| (next(pattern).unwrap().unwrap().unix_ms - now) / 60_000;
        assert_eq!((minutes("*/5 * * * *"), minutes("@hourly")), (3, 8));
        assert_eq!(minutes("0 8 * * MON"), (3 * 24 + 12) * 60 + 8);
        for wrong in ["", "61 * * * *", "* * *"] {
            assert!(next(wrong).is_err(), "{wrong}");
        }
        for over in ["30 2 30 2 *", "0 52 19 24 12 * 2026", "* * * * * * 2025"] {
            assert_eq!(next(over), Ok(None), "{over}");
        }
        for unknown in ["Berlin", "europe/berlin", "../zoneinfo/Europe/Berlin", ""] {
            assert!(CronTimes::new("@daily", Some(unknown)).is_err(), "{unknown}");
        }
    }
}
