//! Passive health checking of one instance. It is an outlier only if another one serves what it fails.

use std::time::Duration;

use crate::page::{FailedPages, Page};
use crate::route::OutlierOptions;

/// Times are relative to an arbitrary start.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Health {
    pub failures: Failures,
    ejected_until: Option<Duration>,
    /// Set from a failed connection until one succeeds.
    reconnect_at: Option<Duration>,
    /// An attempt has started since `reconnect_at` passed.
    is_reconnecting: bool,
}

/// An instance's failures since its last success.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Failures {
    count: u32,
    pub pages: FailedPages,
    /// Another instance has served one of the pages meanwhile.
    pub is_outlier: bool,
}

impl Failures {
    pub(crate) fn reach_limit(&self, options: &OutlierOptions) -> bool {
        (1..=self.count).contains(&options.failures)
    }
}

impl Health {
    /// An attempt that outlasts its connect timeout has connected, even if it has no response yet.
    pub(crate) fn on_start(&mut self, connect_timeout: Duration, now: Duration) {
        // It may have failed as the last resort during its ejection. That must not start the next one.
        if self.ejected_until.take_if(|until| *until <= now).is_some() {
            self.failures = Failures::default();
        }
        if self.reconnect_at.is_some_and(|at| at <= now) {
            let has_connected = std::mem::replace(&mut self.is_reconnecting, true);
            self.reconnect_at = (!has_connected).then(|| now + connect_timeout + RECONNECT_DELAY);
        }
    }

    pub(crate) fn on_canceled(&mut self) {
        self.is_reconnecting = false;
    }

    pub(crate) fn on_success(&mut self) {
        (self.failures, self.reconnect_at) = Default::default();
    }

    pub(crate) fn on_unreachable(&mut self, now: Duration) {
        (self.reconnect_at, self.is_reconnecting) = (Some(now + RECONNECT_DELAY), false);
    }

    pub(crate) fn on_failure(&mut self, page: Page) {
        self.reconnect_at = None;
        self.failures.count = self.failures.count.saturating_add(1);
        self.failures.pages.insert(page);
    }

    pub(crate) fn eject(&mut self, options: &OutlierOptions, now: Duration) {
        (self.ejected_until, self.failures) = (Some(now + options.duration), Failures::default());
    }

    pub(crate) fn is_ejected(&self, now: Duration) -> bool {
        self.ejected_until.is_some_and(|until| now < until)
    }

    pub(crate) fn has_failures(&self) -> bool {
        self.failures.count > 0
    }

    pub(crate) fn is_usable(&self, now: Duration) -> bool {
        !self.is_ejected(now) && self.reconnect_at.is_none_or(|at| now >= at)
    }
}

const RECONNECT_DELAY: Duration = Duration::from_secs(1);
