//! Requests, errors and latencies of a client API. All APIs use the same buckets, so they can be added up.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

/// The totals of one API, which any thread may update.
#[derive(Debug, Default)]
pub struct RequestCounters {
    untimed: AtomicU64,
    errors: AtomicU64,
    latency_sum_micros: AtomicU64,
    latencies: [AtomicU64; BUCKETS],
}

/// A reading of [`RequestCounters`], or the sum or difference of readings.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RequestStats {
    /// Includes those that have no latency.
    pub requests: u64,
    pub errors: u64,
    pub latency_sum_micros: u64,
    /// Requests by bucket; not cumulative.
    pub latencies: [u64; BUCKETS],
}

impl RequestCounters {
    /// Counts requests that each took `latency`. It is `None` for those that wait by design, such as a watch.
    pub fn add(&self, count: u64, latency: Option<Duration>) {
        let Some(latency) = latency else {
            self.untimed.fetch_add(count, Relaxed);
            return;
        };
        let micros = latency.as_micros() as u64;
        let bucket = micros.div_ceil(FIRST_BOUND_MICROS).next_power_of_two().ilog2() as usize;
        self.latencies[bucket.min(BUCKETS - 1)].fetch_add(count, Relaxed);
        self.latency_sum_micros.fetch_add(micros.saturating_mul(count), Relaxed);
    }

    /// Counts a request, and an error if it has failed.
    pub fn add_one(&self, latency: Option<Duration>, has_failed: bool) {
        self.add(1, latency);
        if has_failed {
            self.add_error();
        }
    }

    /// Counts the failure of a request that is counted separately.
    pub fn add_error(&self) {
        self.errors.fetch_add(1, Relaxed);
    }

    /// The totals since the counters were created.
    pub fn read(&self) -> RequestStats {
        let latencies = self.latencies.each_ref().map(|count| count.load(Relaxed));
        RequestStats {
            requests: self.untimed.load(Relaxed) + latencies.iter().sum::<u64>(),
            errors: self.errors.load(Relaxed),
            latency_sum_micros: self.latency_sum_micros.load(Relaxed),
            latencies,
        }
    }
}

impl RequestStats {
    /// The sum of both.
    #[must_use]
    pub fn plus(&self, other: &Self) -> Self {
        self.combine(other, u64::saturating_add)
    }

    /// What was counted after an earlier reading.
    #[must_use]
    pub fn since(&self, earlier: &Self) -> Self {
        self.combine(earlier, u64::saturating_sub)
    }

    /// Interpolated within its bucket, as Prometheus's `histogram_quantile` does. `None` without latencies.
    pub fn quantile_seconds(&self, quantile: f64) -> Option<f64> {
        // The last bucket has no upper bound, so it reports its lower one.
        let bounds = bounds_seconds().chain(bounds_seconds().last());
        let counts = (1..=BUCKETS).map(|end| self.latencies[..end].iter().map(|n| *n as f64).sum());
        crate::histogram::quantile(&Vec::from_iter(bounds.zip(counts)), quantile)
    }

    fn combine(&self, other: &Self, operation: fn(u64, u64) -> u64) -> Self {
        RequestStats {
            requests: operation(self.requests, other.requests),
            errors: operation(self.errors, other.errors),
            latency_sum_micros: operation(self.latency_sum_micros, other.latency_sum_micros),
            latencies: std::array::from_fn(|at| operation(self.latencies[at], other.latencies[at])),
        }
    }
}

/// The inclusive upper bounds of all buckets but the last, which has none. They double from 125 µs to 16 s.
pub fn bounds_seconds() -> impl Iterator<Item = f64> {
    (0..BUCKETS - 1).map(|bucket| (FIRST_BOUND_MICROS << bucket) as f64 / 1e6)
}

/// The number of latency buckets.
pub const BUCKETS: usize = 19;
const FIRST_BOUND_MICROS: u64 = 125;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quantiles_are_interpolated_and_ignore_untimed_requests() {
        let counters = RequestCounters::default();
        counters.add_one(None, true);
        assert_eq!(counters.read().quantile_seconds(0.5), None);
        for (count, micros) in [(1, 0), (2, 2_000), (1, 60_000_000)] {
            counters.add(count, Some(Duration::from_micros(micros)));
        }
        let stats = counters.read();
        assert_eq!((stats.requests, stats.errors, stats.latency_sum_micros), (5, 1, 60_004_000));
        let quantiles = [0.25, 0.5, 0.99].map(|quantile| stats.quantile_seconds(quantile));
        assert_eq!(quantiles, [0.000_125, 0.001_5, 16.384].map(Some));
    }
}
