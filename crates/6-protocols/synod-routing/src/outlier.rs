//! Passive health checking of one instance.

use std::time::Duration;

use crate::route::OutlierOptions;

/// Times are relative to an arbitrary start.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Health {
    consecutive_failures: u32,
    /// Recent ejections; each lasts longer than the one before.
    ejections: u32,
    ejected_until: Duration,
    /// Set from a failed connection until the next response.
    reconnect_at: Option<Duration>,
}

impl Health {
    pub(crate) fn on_success(&mut self) {
        (self.consecutive_failures, self.reconnect_at) = (0, None);
    }

    pub(crate) fn on_unreachable(&mut self, now: Duration) {
        self.reconnect_at = Some(now + RECONNECT_DELAY);
    }

    /// Returns whether the instance should be ejected.
    pub(crate) fn on_failure(&mut self, options: &OutlierOptions, now: Duration) -> bool {
        self.reconnect_at = None;
        if !self.is_ejected(now) {
            self.consecutive_failures = self.consecutive_failures.saturating_add(1);
        }
        (1..=self.consecutive_failures).contains(&options.failures)
    }

    pub(crate) fn eject(&mut self, options: &OutlierOptions, now: Duration) {
        let is_repeated = now < self.ejected_until + options.duration * MAX_MULTIPLIER;
        self.ejections = if is_repeated { MAX_MULTIPLIER.min(self.ejections + 1) } else { 1 };
        self.ejected_until = now + options.duration * self.ejections;
        self.consecutive_failures = 0;
    }

    pub(crate) fn is_ejected(&self, now: Duration) -> bool {
        now < self.ejected_until
    }

    /// An instance that was unreachable gets one trial request at a time.
    pub(crate) fn is_usable(&self, pending: u32, now: Duration) -> bool {
        !self.is_ejected(now) && self.reconnect_at.is_none_or(|at| now >= at && pending == 0)
    }
}

const RECONNECT_DELAY: Duration = Duration::from_secs(1);
const MAX_MULTIPLIER: u32 = 10;
