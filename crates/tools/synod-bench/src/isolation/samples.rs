//! The latencies and errors of one kind of request.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Result;
use serde_json::{Value, json};

use crate::table::milliseconds;

#[derive(Default)]
pub struct Samples {
    /// Includes failed requests: a timeout is a long wait too.
    latencies: Vec<Duration>,
    /// Occurrences of each message.
    pub errors: BTreeMap<String, u64>,
}

impl Samples {
    pub fn record(&mut self, latency: Duration, result: Result<()>) {
        self.latencies.push(latency);
        if let Err(error) = result {
            *self.errors.entry(format!("{error:#}")).or_default() += 1;
        }
    }

    pub fn merge(mut self, other: Samples) -> Samples {
        self.latencies.extend(other.latencies);
        for (message, count) in other.errors {
            *self.errors.entry(message).or_default() += count;
        }
        self
    }

    /// By nearest rank, so 100 gives the maximum. Zero without samples.
    pub fn percentile(&self, percent: usize) -> Duration {
        let mut sorted = self.latencies.clone();
        sorted.sort_unstable();
        let rank = (sorted.len() * percent).div_ceil(100);
        sorted[..rank].last().copied().unwrap_or_default()
    }

    pub fn error_count(&self) -> u64 {
        self.errors.values().sum()
    }

    /// Count, median, p99, maximum and errors.
    pub fn cells(&self) -> [String; 5] {
        let [median, p99, max] = [50, 99, 100].map(|rank| milliseconds(self.percentile(rank)));
        [self.latencies.len().to_string(), median, p99, max, self.error_count().to_string()]
    }

    pub fn json(&self) -> Value {
        let [median, p99, max] =
            [50, 99, 100].map(|rank| self.percentile(rank).as_secs_f64() * 1e3);
        json!({
            "count": self.latencies.len(), "p50_ms": median, "p99_ms": p99, "max_ms": max,
            "errors": self.errors,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_request_counts_toward_the_maximum() {
        let (mut fast, mut failed) = (Samples::default(), Samples::default());
        (1..100).for_each(|ms| fast.record(Duration::from_millis(ms), Ok(())));
        failed.record(Duration::from_secs(2), Err(anyhow::anyhow!("timeout")));
        assert_eq!(fast.merge(failed).cells(), ["100", "50.00 ms", "99.00 ms", "2000.00 ms", "1"]);
    }
}
