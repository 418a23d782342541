//! [`Watchdog`]: ends a run whose work the meter cannot see, such as sums of very long strings of digits.
//! Only a leader runs scripts, so replicas do not differ by its clock.

use std::time::{Duration, Instant};

const MIN_TIMEOUT: Duration = Duration::from_secs(10);

/// It counts from the first check, so a short script never reads the clock.
#[derive(Default)]
pub struct Watchdog(Option<Instant>);

impl Watchdog {
    /// It allows four times what the steps should take, for commands that read from disk.
    pub fn is_overdue(&mut self, max_steps: usize) -> bool {
        let timeout = MIN_TIMEOUT.max(4 * Duration::from_nanos(max_steps as u64));
        self.0.get_or_insert_with(Instant::now).elapsed() > timeout
    }
}
