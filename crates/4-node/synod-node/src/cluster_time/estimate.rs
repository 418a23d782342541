//! [`Estimate`]: a wall clock, expressed as its distance from this node's monotonic clock.
//!
//! That distance stays the same while both clocks run properly, so readings of different ages can be
//! compared. A peer reads its clock at some moment of a round trip, which gives an interval (Cristian, 1989).

use std::time::Duration;

/// Bounds on Unix time minus monotonic time, in microseconds. `low <= high`.
#[derive(Clone, Copy, Debug)]
pub(super) struct Estimate {
    pub low: i64,
    pub high: i64,
}

impl Estimate {
    pub fn exact(micros: i64) -> Self {
        Estimate { low: micros, high: micros }
    }

    pub fn middle(self) -> i64 {
        self.low.midpoint(self.high)
    }

    pub fn shifted(self, micros: i64) -> Self {
        Estimate { low: self.low + micros, high: self.high + micros }
    }

    /// False only if the clocks certainly differ by more than the tolerance, so delays make no outlier.
    pub fn agrees_with(self, other: Estimate) -> bool {
        (self.low - other.high).max(other.low - self.high) <= TOLERANCE_MICROS
    }

    pub fn is_precise(self) -> bool {
        self.high - self.low <= PRECISE_MICROS
    }

    /// Combines it with an estimate of the same clock from `age` ago, unless the clock was set in between.
    pub fn narrowed_by(self, earlier: Estimate, age: Duration) -> Self {
        let drift = micros(age) / MICROS_PER_DRIFT;
        let (low, high) = (self.low.max(earlier.low - drift), self.high.min(earlier.high + drift));
        if low <= high { Estimate { low, high } } else { self }
    }
}

/// Limited to 36,000 years, so that sums of a few cannot overflow.
pub(super) fn micros(time: Duration) -> i64 {
    time.as_micros().min(1 << 60) as i64
}

/// The difference at which etcd warns.
const TOLERANCE_MICROS: i64 = 1_000_000;
const PRECISE_MICROS: i64 = 50_000;

/// NTP slews each of two clocks by at most 500 ppm.
const MICROS_PER_DRIFT: i64 = 1000;
