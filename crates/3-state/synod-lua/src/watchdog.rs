//! [`Watchdog`]: ends a run whose work the meter cannot see, such as sums of very long strings of digits.
//! Only a leader runs scripts, so replicas do not differ by its clock.

use std::time::{Duration, Instant};

/// Far longer than any script needs for its step budget.
const TIMEOUT: Duration = Duration::from_secs(10);

/// It counts from when it is made.
pub struct Watchdog(Instant);

impl Default for Watchdog {
    fn default() -> Self {
        Watchdog(Instant::now())
    }
}

impl Watchdog {
    pub fn is_overdue(&self) -> bool {
        self.0.elapsed() > TIMEOUT
    }
}
