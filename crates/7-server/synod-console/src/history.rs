//! What a node has counted in the last hour and day, in a fixed number of intervals. It does no IO.
//!
//! An interval holds differences between readings, so the intervals add up to the counters in `/metrics`
//! until the oldest is dropped.

use std::collections::{BTreeMap, VecDeque};

use serde::{Deserialize, Serialize};
use synod_base::request_stats::{BUCKETS, RequestStats};

pub(crate) struct History {
    last: Reading,
    /// By [`Period`], oldest first.
    intervals: [VecDeque<Interval>; 2],
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Period {
    Hour,
    Day,
}

/// The node's metrics at one time.
#[derive(Default)]
pub(crate) struct Reading {
    /// Since 1970. It never goes back.
    pub time_ms: u64,
    pub apis: BTreeMap<&'static str, RequestStats>,
    pub leader_changes: u64,
    pub disk_bytes: Option<u64>,
}

/// One period of a history, as nodes send it to each other.
#[derive(Serialize, Deserialize)]
pub(crate) struct Report {
    now_ms: u64,
    intervals: VecDeque<Interval>,
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Interval {
    start_ms: u64,
    /// The time in which the counts arose. It is less than a step in the first and the current interval.
    pub length_ms: u64,
    /// Without idle APIs.
    apis: BTreeMap<String, ApiStats>,
    pub leader_changes: u64,
    /// The latest value.
    pub disk_bytes: Option<u64>,
}

#[derive(Clone, Default, Serialize, Deserialize)]
struct ApiStats(#[serde(with = "StatsFields")] RequestStats);

#[derive(Serialize, Deserialize)]
#[serde(remote = "RequestStats")]
struct StatsFields {
    requests: u64,
    errors: u64,
    latency_sum_micros: u64,
    latencies: [u64; BUCKETS],
}

impl History {
    /// For counters that are zero at this time.
    pub fn new(time_ms: u64) -> Self {
        History { last: Reading { time_ms, ..Reading::default() }, intervals: Default::default() }
    }

    /// Adds the change since the previous reading to that reading's interval.
    pub fn record(&mut self, reading: Reading) {
        for (period, intervals) in Period::ALL.into_iter().zip(&mut self.intervals) {
            let start_ms = period.start_ms(self.last.time_ms);
            if intervals.back().is_none_or(|newest| newest.start_ms != start_ms) {
                intervals.drain(..intervals.len().saturating_sub(period.steps() - 1));
                intervals.push_back(Interval { start_ms, ..Interval::default() });
            }
            intervals.back_mut().expect("one was just added").add(&self.last, &reading);
        }
        self.last = reading;
    }

    pub fn report(&self, period: Period) -> Report {
        Report { now_ms: self.last.time_ms, intervals: self.intervals[period as usize].clone() }
    }
}

impl Period {
    pub const ALL: [Period; 2] = [Period::Hour, Period::Day];

    pub fn name(self) -> &'static str {
        match self {
            Period::Hour => "hour",
            Period::Day => "day",
        }
    }

    pub fn step_ms(self) -> u64 {
        match self {
            Period::Hour => 30_000,
            Period::Day => 600_000,
        }
    }

    pub fn steps(self) -> usize {
        match self {
            Period::Hour => 120,
            Period::Day => 144,
        }
    }

    /// The start of the interval that contains this time.
    pub fn start_ms(self, time_ms: u64) -> u64 {
        time_ms - time_ms % self.step_ms()
    }
}

impl Report {
    /// One entry per step up to `now_ms`, oldest first. The sender's clock may differ from the caller's.
    pub fn aligned(self, period: Period, now_ms: u64) -> Vec<Option<Interval>> {
        let (step, last) = (i128::from(period.step_ms()), period.steps() as i128 - 1);
        let skew = (i128::from(now_ms) - i128::from(self.now_ms) + step / 2).div_euclid(step);
        let first = i128::from(now_ms) / step - last;
        let mut steps = vec![None; period.steps()];
        for interval in self.intervals {
            let index = usize::try_from(i128::from(interval.start_ms) / step + skew - first).ok();
            if let Some(place) = index.and_then(|index| steps.get_mut(index)) {
                *place = Some(interval);
            }
        }
        steps
    }
}

impl Interval {
    /// The requests of one API, or of all.
    pub fn stats(&self, api: Option<&str>) -> RequestStats {
        let wanted = self.apis.iter().filter(|(name, _)| api.is_none_or(|api| api == *name));
        wanted.fold(RequestStats::default(), |sum, (_, stats)| sum.plus(&stats.0))
    }

    pub fn active_apis(&self) -> impl Iterator<Item = &str> {
        self.apis.keys().map(String::as_str)
    }

    fn add(&mut self, from: &Reading, to: &Reading) {
        self.length_ms += to.time_ms - from.time_ms;
        self.leader_changes += to.leader_changes - from.leader_changes;
        self.disk_bytes = to.disk_bytes.or(self.disk_bytes);
        for (api, total) in &to.apis {
            let change = from.apis.get(api).map_or(*total, |earlier| total.since(earlier));
            if change != RequestStats::default() {
                let ApiStats(sum) = self.apis.entry((*api).to_owned()).or_default();
                *sum = sum.plus(&change);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// One request per second, read every ten seconds.
    fn steady_load(seconds: u64) -> History {
        let mut history = History::new(0);
        for requests in (0..=seconds).step_by(10) {
            let apis = [("etcd", RequestStats { requests, ..RequestStats::default() })].into();
            history.record(Reading { time_ms: requests * 1000, apis, ..Reading::default() });
        }
        history
    }

    #[test]
    fn after_a_week_it_holds_one_hour_and_one_day() {
        let history = steady_load(7 * 86_400);
        for (period, seconds) in [(Period::Hour, 3_600), (Period::Day, 86_400)] {
            let kept = history.report(period).intervals;
            assert_eq!(kept.len(), period.steps());
            assert_eq!(kept.iter().map(|own| own.stats(None).requests).sum::<u64>(), seconds);
            assert!(kept.iter().all(|own| own.length_ms == period.step_ms()));
        }
    }

    #[test]
    fn a_report_ends_now_whatever_the_clock_of_its_sender_says() {
        for now_ms in [70_000, 71_000, 10_000, 86_470_000] {
            let steps = steady_load(70).report(Period::Hour).aligned(Period::Hour, now_ms);
            let newest = steps[116..].iter().map(|own| Some(own.as_ref()?.stats(None).requests));
            assert_eq!(Vec::from_iter(newest), [None, Some(30), Some(30), Some(10)], "{now_ms}");
        }
    }
}
