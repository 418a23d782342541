//! Evaluates rules on one node's metrics. Rates and percentiles cover the last minute, so a minute of
//! samples is kept for each series that a rule selects.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use synod_base::Instant;
use synod_base::readable::size;

use crate::rule::{Condition, Expression, NodeCondition};
use crate::scrape::{Buckets, Scrape, Selector};
use crate::settings::Settings;

/// Evaluates node-level rules over a sliding window of scrapes.
#[derive(Debug, Default)]
pub struct MetricEvaluator {
    /// Keyed by rule text.
    windows: BTreeMap<String, Window>,
}

/// The result of one rule on one node.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Evaluation {
    /// The condition does not hold.
    Fine,
    /// The condition holds. The text describes the measured value.
    Holds(String),
    /// The node has no such series.
    NoMetric,
}

#[derive(Debug, Default)]
struct Window {
    counts: VecDeque<(Instant, f64)>,
    buckets: VecDeque<(Instant, Buckets)>,
}

impl MetricEvaluator {
    /// Adds a scrape and returns the results by rule text. Rules without enough samples are omitted.
    pub fn read(
        &mut self,
        now: Instant,
        settings: &Settings,
        scrape: &Scrape,
    ) -> BTreeMap<String, Evaluation> {
        self.windows.retain(|text, _| settings.rules().any(|(_, rule)| rule.text == *text));
        let read = settings.rules().filter_map(|(_, rule)| {
            let Condition::Node(condition) = &rule.condition else { return None };
            let window = self.windows.entry(rule.text.clone()).or_default();
            let reading = match condition {
                NodeCondition::DiskFull => disk_full(scrape),
                NodeCondition::DiskUnderPercent(min) => disk(scrape, |all| all * min / 100.0),
                NodeCondition::DiskUnderBytes(min) => disk(scrape, |_| *min),
                NodeCondition::Over(what, bound) => {
                    window.read(now, scrape, what, |n| n > *bound)?
                }
                NodeCondition::Under(what, bound) => {
                    window.read(now, scrape, what, |n| n < *bound)?
                }
            };
            Some((rule.text.clone(), reading))
        });
        read.collect()
    }
}

fn disk_full(scrape: &Scrape) -> Evaluation {
    if scrape.is_set("synod_disk_inodes_full") {
        Evaluation::Holds("the disk is out of inodes, and new data is rejected".into())
    } else if scrape.is_set("synod_disk_full") {
        Evaluation::Holds("the disk is full, and writes are rejected".into())
    } else if scrape.is_set("synod_disk_bulk_full") {
        Evaluation::Holds("the disk is full for topics, files, rows and Redis keys".into())
    } else if scrape.quota().is_some_and(|(stored, quota)| stored > quota) {
        Evaluation::Holds("the key-value store is over its quota, and writes are rejected".into())
    } else {
        Evaluation::Fine
    }
}

fn disk(scrape: &Scrape, min_free: impl Fn(f64) -> f64) -> Evaluation {
    match scrape.disk() {
        Some((free, all)) if free < min_free(all) => {
            Evaluation::Holds(format!("{} of {} free", size(free as u64), size(all as u64)))
        }
        Some(_) => Evaluation::Fine,
        None => Evaluation::NoMetric,
    }
}

impl Window {
    fn read(
        &mut self,
        now: Instant,
        scrape: &Scrape,
        expression: &Expression,
        holds: impl Fn(f64) -> bool,
    ) -> Option<Evaluation> {
        // A missing series counts as zero in the window: many appear only with their first event.
        let value = match expression {
            Expression::Value(selector) => scrape.sum(selector),
            Expression::Rate(selector) => {
                let count = scrape.sum(selector);
                let oldest = push_sample(&mut self.counts, now, count.unwrap_or(0.0));
                let Some(count) = count else { return Some(Evaluation::NoMetric) };
                let (span, before) = oldest?;
                Some((count - before) / span.as_secs_f64())
            }
            Expression::Percentile(percent, selector) => {
                let buckets = scrape
                    .buckets(&selector.clone().map_or_else(kv_latency_selectors, |one| vec![one]));
                let oldest =
                    push_sample(&mut self.buckets, now, buckets.clone().unwrap_or_default());
                let Some(buckets) = buckets else { return Some(Evaluation::NoMetric) };
                match buckets.since(oldest?.1).percentile(*percent) {
                    None => return Some(Evaluation::Fine),
                    value => value,
                }
            }
        };
        Some(match value {
            Some(value) if holds(value) => Evaluation::Holds(describe(expression, value)),
            Some(_) => Evaluation::Fine,
            None => Evaluation::NoMetric,
        })
    }
}

/// Adds a sample. Returns the oldest one in the window with its age, if that is at least `MIN_WINDOW`.
fn push_sample<T>(
    samples: &mut VecDeque<(Instant, T)>,
    now: Instant,
    new: T,
) -> Option<(Duration, &T)> {
    samples.push_back((now, new));
    while samples.get(1).is_some_and(|(at, _)| now - *at >= WINDOW) {
        samples.pop_front();
    }
    samples.front().map(|(at, oldest)| (now - *at, oldest)).filter(|(age, _)| *age >= MIN_WINDOW)
}

fn kv_latency_selectors() -> Vec<Selector> {
    let of = |kind: &str| Selector {
        name: "synod_request_seconds".into(),
        labels: [("kind".into(), kind.into())].into(),
    };
    ["range", "put", "delete_range", "txn"].map(of).into()
}

fn describe(expression: &Expression, value: f64) -> String {
    match expression {
        Expression::Value(selector) => format!("{selector} is {value}"),
        Expression::Rate(selector) => format!("{selector} is increasing by {value:.2} per second"),
        Expression::Percentile(percent, _) if value.is_infinite() => {
            format!("p{percent} exceeds the highest histogram bucket")
        }
        Expression::Percentile(percent, Some(of)) => format!("p{percent} of {of} is {value:.4}"),
        Expression::Percentile(percent, None) => {
            format!("p{percent} of reads and writes is {:.1} ms", value * 1e3)
        }
    }
}

const WINDOW: Duration = Duration::from_secs(60);
const MIN_WINDOW: Duration = Duration::from_secs(3);
