//! [`ClusterClock`]: the cluster time for the services around a node.
//!
//! The node's loop sets it, and it advances by the monotonic clock in between. So a jump of the machine's
//! wall clock never shows here before the members have compared their clocks.

use std::time::{Duration, UNIX_EPOCH};

use synod_request::RequestError;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use crate::error::ClientError;

/// The time since 1970 on which the members agree. The default belongs to no node, and is the system clock.
#[derive(Clone, Debug, Default)]
pub struct ClusterClock(Option<watch::Sender<Option<(Instant, Duration)>>>);

impl ClusterClock {
    /// A clock that waits for [`ClusterClock::set`]. Clones share it.
    #[must_use]
    pub fn unset() -> Self {
        ClusterClock(Some(watch::Sender::new(None)))
    }

    /// For the loop that drives the node. It has no effect on the default clock.
    pub fn set(&self, time: Duration) {
        if let Some(shared) = &self.0 {
            shared.send_if_modified(|last| last.replace((Instant::now(), time)).is_none());
        }
    }

    /// `None` from the node's start until it has compared its clock.
    #[must_use]
    pub fn get(&self) -> Option<Duration> {
        match &self.0 {
            Some(shared) => shared.borrow().map(|(at, time)| time + at.elapsed()),
            None => Some(system_time()),
        }
    }

    /// The time for whatever expires or stamps data. Fails if a node that has just started reaches no
    /// majority within five seconds.
    pub async fn wait(&self) -> Result<Duration, ClientError> {
        // The channel would wake its waiters in a random order, which a simulation cannot replay.
        let mut waited = Duration::ZERO;
        while self.0.as_ref().is_some_and(|shared| shared.borrow().is_none()) && waited < MAX_WAIT {
            Box::pin(sleep(POLL_INTERVAL)).await;
            waited += POLL_INTERVAL;
        }
        Ok(self.get().ok_or(RequestError::NoLeader)?)
    }

    /// Milliseconds since 1970, by the system clock while [`ClusterClock::get`] has none.
    #[must_use]
    pub fn now_ms(&self) -> u64 {
        self.get().unwrap_or_else(system_time).as_millis() as u64
    }
}

/// The time since 1970 by this machine's clock. Within a node, use the cluster time instead.
pub fn system_time() -> Duration {
    UNIX_EPOCH.elapsed().unwrap_or_default()
}

/// [`system_time`] in milliseconds.
pub fn system_time_ms() -> u64 {
    system_time().as_millis() as u64
}

const POLL_INTERVAL: Duration = Duration::from_millis(20);
const MAX_WAIT: Duration = Duration::from_secs(5);
