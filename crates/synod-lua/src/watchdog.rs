//! [`Watchdog`]: ends a run whose work the meter cannot see, such as sums of very long strings of digits.
//! Only a leader runs scripts, so replicas do not differ by its clock.

use std::time::{Duration, Instant};

/// Far more than any script takes for the work that it may do.
const PATIENCE: Duration = Duration::from_secs(10);

/// It counts from the first look, which most runs do not last for.
#[derive(Default)]
pub struct Watchdog(Option<Instant>);

impl Watchdog {
    pub fn is_overdue(&mut self) -> bool {
        self.0.get_or_insert_with(Instant::now).elapsed() > PATIENCE
    }
}
