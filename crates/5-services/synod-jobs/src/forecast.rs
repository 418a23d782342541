//! Estimates a job's throughput and the remaining time of its current phase from progress samples.
//!
//! The caller supplies the time. There is no rate until the samples span enough time, and no remaining time
//! until there is a rate or a finished task.

use crate::progress::{Phase, Snapshot};
use std::collections::VecDeque;
use std::time::Duration;

#[doc(hidden)]
pub use crate::deprecated::forecast::*;

/// The shortest interval over which a rate is computed.
const MIN_INTERVAL: Duration = Duration::from_secs(1);
/// More frequent samples are thinned out to stay within this number.
const MAX_SAMPLES: u32 = 64;

/// The estimated progress of a running job.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct Estimate {
    /// How much of the phase is done, 0 to 1.
    pub fraction: f64,
    /// Bytes per second over the last seconds: read while it maps, written while it reduces.
    pub rate: Option<f64>,
    /// Until the phase ends, if it goes on like this.
    pub left: Option<Duration>,
}

/// The recent progress samples of one job.
#[derive(Debug, Clone)]
pub struct Forecast {
    window: Duration,
    phase: Phase,
    /// When the phase was seen first.
    since: Duration,
    /// Moments and bytes, oldest first.
    samples: VecDeque<(Duration, u64)>,
    /// The number of finished tasks in this phase, and when it last changed.
    tasks: (u64, Duration),
}

impl Forecast {
    /// Computes rates over the last `window`, which must be longer than the interval between progress
    /// updates: a few seconds on a cluster.
    pub fn over(window: Duration) -> Forecast {
        Forecast {
            window,
            phase: Phase::Planning,
            since: Duration::ZERO,
            samples: VecDeque::new(),
            tasks: (0, Duration::ZERO),
        }
    }

    /// Adds a sample taken at the monotonic time `now`, and returns the new estimate.
    pub fn observe(&mut self, now: Duration, seen: &Snapshot) -> Estimate {
        if self.phase != seen.phase {
            *self = Forecast { phase: seen.phase, since: now, ..Forecast::over(self.window) };
        }
        let bytes = match seen.phase {
            Phase::Map => seen.bytes_read,
            _ => seen.bytes_written,
        };
        self.add_sample(now, bytes);
        let (done, total) = (seen.reduces_over(), seen.reduces_total);
        if self.phase == Phase::Reduce && self.tasks.0 != done {
            self.tasks = (done, now);
        }
        let rate = self.rate();
        let left = match seen.phase {
            Phase::Map => rate.and_then(|rate| time_for(seen.bytes_total, seen.bytes_read, rate)),
            Phase::Reduce => self.time_for_tasks(now, total),
            _ => None,
        };
        Estimate { fraction: fraction(seen), rate, left }
    }

    fn add_sample(&mut self, now: Duration, bytes: u64) {
        if self.samples.back().is_some_and(|(_, last)| *last > bytes) {
            // A failed attempt's progress was rolled back, which invalidates the earlier samples.
            self.samples.clear();
        }
        let pause = self.window / MAX_SAMPLES;
        match self.samples.iter().rev().nth(1) {
            // The second to last sample is recent enough, so replace the last one.
            Some((before, _)) if now.saturating_sub(*before) < pause => {
                self.samples.pop_back();
            }
            _ => {}
        }
        self.samples.push_back((now, bytes));
        // Keep one sample older than the window, so that the window is covered.
        while self.samples.get(1).is_some_and(|(at, _)| *at + self.window <= now) {
            self.samples.pop_front();
        }
    }

    fn rate(&self) -> Option<f64> {
        let (&(from, before), &(to, now)) = (self.samples.front()?, self.samples.back()?);
        let span = to.saturating_sub(from);
        // Report a rate of zero only after the stall has lasted a while.
        let known = if now == before { span >= self.window } else { span >= MIN_INTERVAL };
        known.then(|| now.saturating_sub(before) as f64 / span.as_secs_f64())
    }

    /// Extrapolates from the rate at which tasks have finished so far.
    fn time_for_tasks(&self, now: Duration, total: u64) -> Option<Duration> {
        let (done, at) = self.tasks;
        if done == 0 || total <= done {
            return None;
        }
        let all = at.saturating_sub(self.since).mul_f64(total as f64 / done as f64);
        // There is no estimate for a phase that is overdue.
        (self.since + all).checked_sub(now).filter(|left| !left.is_zero())
    }
}

fn time_for(total: u64, done: u64, rate: f64) -> Option<Duration> {
    // There is no estimate once all input is read.
    let left = total.checked_sub(done).filter(|left| *left > 0)?;
    Duration::try_from_secs_f64(left as f64 / rate).ok()
}

/// How far the present phase is.
fn fraction(seen: &Snapshot) -> f64 {
    let (done, total) = match seen.phase {
        Phase::Planning => (0, 1),
        Phase::Map => (seen.bytes_read, seen.bytes_total),
        Phase::Reduce => (seen.reduces_over(), seen.reduces_total),
        Phase::Commit | Phase::Done => (1, 1),
    };
    (done as f64 / total.max(1) as f64).min(1.0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::progress::Progress;

    fn mapping(bytes_read: u64) -> Snapshot {
        let planning = Progress::new().snapshot();
        Snapshot { phase: Phase::Map, bytes_total: 1_000, bytes_read, ..planning }
    }

    fn reducing(reduces_done: u64, bytes_written: u64) -> Snapshot {
        let seen = Snapshot { phase: Phase::Reduce, reduces_total: 4, ..mapping(1_000) };
        Snapshot { reduces_done, bytes_written, ..seen }
    }

    fn at(seconds: f64) -> Duration {
        Duration::from_secs_f64(seconds)
    }

    #[test]
    fn nothing_is_said_of_the_rate_before_a_second_has_passed() {
        let mut forecast = Forecast::over(at(5.0));
        for observe in 0..10 {
            let pace =
                forecast.observe(at(0.1 * f64::from(observe)), &mapping(10 * observe as u64));
            assert_eq!((pace.rate, pace.left), (None, None), "{observe}");
        }
        let pace = forecast.observe(at(1.0), &mapping(100));
        assert_eq!(pace, Estimate { fraction: 0.1, rate: Some(100.0), left: Some(at(9.0)) });
    }

    #[test]
    fn the_rate_is_that_of_the_last_seconds_and_not_of_the_whole_time() {
        let mut forecast = Forecast::over(at(5.0));
        let mut pace = Estimate::default();
        for tenth in 0..=200_u64 {
            // Fast for ten seconds, then at a tenth of that.
            let read = if tenth < 100 { tenth * 5 } else { 500 + (tenth - 100) / 2 };
            pace = forecast.observe(at(tenth as f64 / 10.0), &mapping(read));
        }
        let rate = pace.rate.unwrap();
        assert!((4.9..=5.2).contains(&rate), "{rate}");
        assert!(forecast.samples.len() <= MAX_SAMPLES as usize + 3, "{}", forecast.samples.len());
    }

    #[test]
    fn progress_that_comes_in_steps_is_no_standstill_until_the_window_is_over() {
        let mut forecast = Forecast::over(at(5.0));
        forecast.observe(at(0.0), &mapping(0));
        assert_eq!(forecast.observe(at(4.0), &mapping(0)).rate, None);
        let still = forecast.observe(at(5.0), &mapping(0));
        assert_eq!((still.rate, still.left), (Some(0.0), None));
        assert_eq!(forecast.observe(at(10.0), &mapping(300)).rate, Some(60.0));
        // A failed attempt is taken back.
        assert_eq!(forecast.observe(at(11.0), &mapping(0)).rate, None);
    }

    #[test]
    fn the_time_left_of_reduces_is_worked_out_from_those_that_are_done() {
        let mut forecast = Forecast::over(at(5.0));
        forecast.observe(at(10.0), &mapping(1_000));
        assert_eq!(forecast.observe(at(20.0), &reducing(0, 0)).left, None);
        assert_eq!(forecast.observe(at(30.0), &reducing(2, 50)).left, Some(at(10.0)));
        let later = forecast.observe(at(34.0), &reducing(2, 90));
        assert_eq!((later.fraction, later.left), (0.5, Some(at(6.0))));
        assert_eq!(forecast.observe(at(40.0), &reducing(2, 90)).left, None);
        assert_eq!(forecast.observe(at(41.0), &reducing(4, 90)).left, None);
    }

    #[test]
    fn more_read_than_there_was_is_no_more_than_all() {
        let mut forecast = Forecast::over(at(5.0));
        assert_eq!(forecast.observe(at(0.0), &mapping(3_000)).fraction, 1.0);
        let empty = Snapshot { bytes_total: 0, ..mapping(0) };
        assert_eq!(forecast.observe(at(0.0), &empty).fraction, 0.0);
    }
}
