//! [`Timeline`]: when requests were due, and how long they took.
//!
//! A client that waits sends nothing, so a stall would be a single sample. It therefore also counts once for
//! each request that was due meanwhile.

use std::ops::Range;
use std::time::{Duration, Instant};

use super::clients::Client;

pub(super) struct Timeline(Vec<(Duration, Duration)>);

impl Timeline {
    /// Sends a request in each interval. One that fails is repeated, and that counts as waiting.
    pub fn record(mut client: Client, started_at: Instant, length: Duration) -> Timeline {
        let mut timeline = Timeline(Vec::new());
        // The clients must not all send at the same moment.
        std::thread::sleep(INTERVAL.mul_f64(fastrand::f64()));
        while started_at.elapsed() < length {
            let sent_at = started_at.elapsed();
            while client(timeline.0.len() as u64).is_err() && started_at.elapsed() < length {
                std::thread::sleep(RETRY_DELAY);
            }
            let took = started_at.elapsed() - sent_at;
            timeline.add(sent_at, took);
            std::thread::sleep(INTERVAL.saturating_sub(took));
        }
        timeline
    }

    fn add(&mut self, sent_at: Duration, took: Duration) {
        let waited = (0..).map(|count| INTERVAL * count).take_while(|late| *late <= took);
        self.0.extend(waited.map(|late| (sent_at + late, took - late)));
    }

    pub fn merge(all: &[Timeline]) -> Timeline {
        Timeline(all.iter().flat_map(|one| one.0.iter().copied()).collect())
    }

    /// Of the requests that were due in this span. It is zero if there is none.
    pub fn p99(&self, span: Range<Duration>) -> Duration {
        let mut times = Vec::from_iter(self.times(span));
        times.sort_unstable();
        times.get(times.len() * 99 / 100).copied().unwrap_or_default()
    }

    pub fn longest(&self, span: Range<Duration>) -> Duration {
        self.times(span).max().unwrap_or_default()
    }

    /// How long after the fault the p99 of all later requests is within the limit, in whole seconds.
    pub fn back_after(&self, fault_at: Duration, limit: Duration) -> Duration {
        let is_back = |after: &Duration| self.p99(fault_at + *after..Duration::MAX) <= limit;
        (0..).map(Duration::from_secs).find(is_back).expect("no request is due after the end")
    }

    fn times(&self, span: Range<Duration>) -> impl Iterator<Item = Duration> {
        self.0.iter().filter(move |(due_at, _)| span.contains(due_at)).map(|(_, took)| *took)
    }
}

const INTERVAL: Duration = Duration::from_millis(100);
const RETRY_DELAY: Duration = Duration::from_millis(20);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_single_long_wait_decides_when_clients_are_back() {
        let (mut timeline, fast) = (Timeline(Vec::new()), Duration::from_millis(1));
        timeline.add(Duration::ZERO, Duration::from_secs(6));
        (61..300).for_each(|count| timeline.add(INTERVAL * count, fast));
        assert_eq!(timeline.back_after(Duration::ZERO, 2 * fast), Duration::from_secs(6));
    }
}
