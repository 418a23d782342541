//! Judges one node by its metrics. Rates and percentiles are of the last minute, so it remembers that much of
//! the series that rules name.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use synod_base::Instant;
use synod_base::readable::size;

use crate::page::{Buckets, Page, Selector};
use crate::rule::{Condition, Measure, NodeCondition};
use crate::settings::Settings;

/// What one node has measured lately.
#[derive(Debug, Default)]
pub struct Meter {
    /// By the text of the rule.
    windows: BTreeMap<String, Window>,
}

/// How a node is by one rule.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Reading {
    /// The condition does not hold.
    Fine,
    /// It holds; what was measured, for people.
    Holds(String),
    /// The node has no such series.
    NoMetric,
}

#[derive(Debug, Default)]
struct Window {
    counts: VecDeque<(Instant, f64)>,
    buckets: VecDeque<(Instant, Buckets)>,
}

impl Meter {
    /// By the text of each rule about nodes. One that has not been measured for long enough is left out.
    pub fn read(
        &mut self,
        now: Instant,
        settings: &Settings,
        page: &Page,
    ) -> BTreeMap<String, Reading> {
        self.windows.retain(|text, _| settings.rules().any(|(_, rule)| rule.text == *text));
        let read = settings.rules().filter_map(|(_, rule)| {
            let Condition::OfNode(condition) = &rule.condition else { return None };
            let window = self.windows.entry(rule.text.clone()).or_default();
            let reading = match condition {
                NodeCondition::DiskFull => disk_full(page),
                NodeCondition::DiskUnderPercent(least) => disk(page, |all| all * least / 100.0),
                NodeCondition::DiskUnderBytes(least) => disk(page, |_| *least),
                NodeCondition::Over(what, bound) => window.read(now, page, what, |n| n > *bound)?,
                NodeCondition::Under(what, bound) => {
                    window.read(now, page, what, |n| n < *bound)?
                }
            };
            Some((rule.text.clone(), reading))
        });
        read.collect()
    }
}

fn disk_full(page: &Page) -> Reading {
    if page.says("synod_disk_full") {
        Reading::Holds("the disk is full, and writes are rejected".into())
    } else if page.quota().is_some_and(|(stored, quota)| stored > quota) {
        Reading::Holds("the key-value store is over its quota, and writes are rejected".into())
    } else {
        Reading::Fine
    }
}

fn disk(page: &Page, least_of: impl Fn(f64) -> f64) -> Reading {
    match page.disk() {
        Some((free, all)) if free < least_of(all) => {
            Reading::Holds(format!("{} of {} free", size(free as u64), size(all as u64)))
        }
        Some(_) => Reading::Fine,
        None => Reading::NoMetric,
    }
}

impl Window {
    fn read(
        &mut self,
        now: Instant,
        page: &Page,
        measure: &Measure,
        holds: impl Fn(f64) -> bool,
    ) -> Option<Reading> {
        // A series that is not there counts as zero in the window: many begin with their first event.
        let value = match measure {
            Measure::Value(selector) => page.sum(selector),
            Measure::Rate(selector) => {
                let count = page.sum(selector);
                let oldest = slide(&mut self.counts, now, count.unwrap_or(0.0));
                let Some(count) = count else { return Some(Reading::NoMetric) };
                let (span, before) = oldest?;
                Some((count - before) / span.as_secs_f64())
            }
            Measure::Percentile(percent, selector) => {
                let buckets = page.buckets(&selector.clone().map_or_else(of_keys, |one| vec![one]));
                let oldest = slide(&mut self.buckets, now, buckets.clone().unwrap_or_default());
                let Some(buckets) = buckets else { return Some(Reading::NoMetric) };
                match buckets.since(oldest?.1).percentile(*percent) {
                    None => return Some(Reading::Fine),
                    value => value,
                }
            }
        };
        Some(match value {
            Some(value) if holds(value) => Reading::Holds(in_words(measure, value)),
            Some(_) => Reading::Fine,
            None => Reading::NoMetric,
        })
    }
}

/// Adds a sample; the oldest one that counts and its age, if that is enough to say anything.
fn slide<T>(samples: &mut VecDeque<(Instant, T)>, now: Instant, new: T) -> Option<(Duration, &T)> {
    samples.push_back((now, new));
    while samples.get(1).is_some_and(|(at, _)| now - *at >= WINDOW) {
        samples.pop_front();
    }
    samples.front().map(|(at, oldest)| (now - *at, oldest)).filter(|(age, _)| *age >= LEAST_WINDOW)
}

fn of_keys() -> Vec<Selector> {
    let of = |kind: &str| Selector {
        name: "synod_request_seconds".into(),
        labels: [("kind".into(), kind.into())].into(),
    };
    ["range", "put", "delete_range", "txn"].map(of).into()
}

fn in_words(measure: &Measure, value: f64) -> String {
    match measure {
        Measure::Value(selector) => format!("{selector} is {value}"),
        Measure::Rate(selector) => format!("{selector} is increasing by {value:.2} per second"),
        Measure::Percentile(percent, _) if value.is_infinite() => {
            format!("p{percent} exceeds the highest histogram bucket")
        }
        Measure::Percentile(percent, Some(of)) => format!("p{percent} of {of} is {value:.4}"),
        Measure::Percentile(percent, None) => {
            format!("p{percent} of reads and writes is {:.1} ms", value * 1e3)
        }
    }
}

const WINDOW: Duration = Duration::from_secs(60);
const LEAST_WINDOW: Duration = Duration::from_secs(3);
