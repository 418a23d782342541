//! The circuit breaker of one target: a bound on pending requests, and a pause while all of them fail.
//!
//! After the pause one request probes the target. Each success then admits one more concurrent request.

use std::time::Duration;

use crate::route::BreakerOptions;

/// Times are relative to an arbitrary start.
#[derive(Debug, Default)]
pub(crate) struct Breaker {
    pending: u32,
    consecutive_failures: u32,
    first_failure_at: Duration,
    open_until: Duration,
    /// The bound on `pending` from opening until full recovery.
    recovery_limit: Option<u32>,
}

/// Why a target cannot take a request. Later variants are more informative.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Unavailable {
    NoInstance,
    Overloaded,
    CircuitOpen,
}

impl Breaker {
    pub(crate) fn check(&self, options: &BreakerOptions, now: Duration) -> Result<(), Unavailable> {
        if now < self.open_until || self.recovery_limit.is_some_and(|limit| self.pending >= limit) {
            return Err(Unavailable::CircuitOpen);
        }
        if self.pending < options.max_pending { Ok(()) } else { Err(Unavailable::Overloaded) }
    }

    pub(crate) fn on_start(&mut self) {
        self.pending += 1;
    }

    pub(crate) fn on_end(&mut self) {
        self.pending -= 1;
    }

    pub(crate) fn on_success(&mut self) {
        (self.consecutive_failures, self.open_until) = (0, Duration::ZERO);
        self.recovery_limit =
            self.recovery_limit.map(|limit| limit + 1).filter(|limit| *limit < RECOVERED_LIMIT);
    }

    pub(crate) fn on_failure(&mut self, options: &BreakerOptions, now: Duration) {
        if self.consecutive_failures == 0 {
            self.first_failure_at = now;
        }
        self.consecutive_failures = self.consecutive_failures.saturating_add(1);
        if (1..=self.consecutive_failures).contains(&options.failures)
            && now >= self.first_failure_at + MIN_FAILING_TIME
            && now >= self.open_until
        {
            (self.open_until, self.recovery_limit) = (now + options.duration, Some(1));
        }
    }

    /// Closes the breaker, because a new instance may work.
    pub(crate) fn reset(&mut self) {
        *self = Breaker { pending: self.pending, ..Breaker::default() };
    }
}

/// One crashed instance fails many requests at once, which says nothing about the others.
const MIN_FAILING_TIME: Duration = Duration::from_secs(1);
const RECOVERED_LIMIT: u32 = 16;
