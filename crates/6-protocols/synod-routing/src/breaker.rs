//! The circuit breaker of one target: a bound on pending requests, and a pause while all of them fail.
//!
//! A pause covers only the pages that have failed. It waits for no probe, which might be slow by design.
//! Each pause needs a new failure of every instance, because those from before the last one may have ended.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::page::{FailedPages, Page};
use crate::route::BreakerOptions;

/// Times are relative to an arbitrary start.
#[derive(Debug, Default)]
pub(crate) struct Breaker {
    pending: u32,
    consecutive_failures: u32,
    first_failure_at: Duration,
    open_until: Option<Duration>,
    pages: FailedPages,
    /// The endpoints that have failed since the last success or pause.
    failed: BTreeSet<u64>,
}

/// Why a target cannot take a request. Later variants are more informative.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Unavailable {
    NoInstance,
    Overloaded,
    CircuitOpen,
}

impl Breaker {
    /// Without a `page`, no pause applies.
    pub(crate) fn check(
        &self,
        options: &BreakerOptions,
        page: Option<Page>,
        now: Duration,
    ) -> Result<(), Unavailable> {
        if self.open_until.is_some_and(|until| now < until)
            && page.is_some_and(|page| self.pages.covers(page))
        {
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

    pub(crate) fn on_failure(
        &mut self,
        options: &BreakerOptions,
        page: Page,
        endpoint: u64,
        mut all_endpoints: impl Iterator<Item = u64>,
        now: Duration,
    ) {
        if self.open_until.take_if(|until| *until <= now).is_some() {
            self.pages = FailedPages::default();
            self.failed.clear();
        }
        self.failed.insert(endpoint);
        self.pages.insert(page);
        if self.consecutive_failures == 0 {
            self.first_failure_at = now;
        }
        self.consecutive_failures = self.consecutive_failures.saturating_add(1);
        if (1..=self.consecutive_failures).contains(&options.failures)
            && now >= self.first_failure_at + MIN_FAILING_TIME
            && all_endpoints.all(|id| self.failed.contains(&id))
        {
            self.open_until.get_or_insert(now + options.duration);
        }
    }

    /// Closes the breaker after a success, or because a new instance may work.
    pub(crate) fn reset(&mut self) {
        *self = Breaker { pending: self.pending, ..Breaker::default() };
    }
}

/// One crashed instance fails many requests at once, which says nothing about the others.
const MIN_FAILING_TIME: Duration = Duration::from_secs(1);
