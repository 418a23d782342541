//! The concurrency and rate limits of a queue.
//!
//! They are stored in the key `limits`. If any is set, every claim also updates the key `gate`, which
//! serializes claims. It counts the tasks started in the current second, by the last claimer's clock.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use synod_base::Revision;
use synod_client::Kv;

use crate::damaged::{quarantine, record_in};
use crate::keys::{KeyKind, Keys};
use crate::partitions::{COUNT_KEY, limits_conflict};
use crate::queue::{Queue, TaskError};
use crate::txn::{Change, count};

/// Limits that apply across all workers of a queue.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Limits {
    /// The maximum number of concurrently running tasks.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub running: Option<u32>,
    /// The maximum number of tasks started per second.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub per_second: Option<u32>,
}

impl<K: Kv> Queue<K> {
    /// Replaces both limits, for all workers of this queue. A queue with partitions cannot have any.
    pub async fn set_limits(&self, limits: Limits) -> Result<(), TaskError> {
        let is_written = self.limits_change(limits).commit_known(&self.kv).await?;
        is_written.then_some(()).ok_or_else(limits_conflict)
    }

    /// Changes the stored limits atomically, and returns what they were before.
    #[doc(hidden)]
    pub async fn update_limits(
        &self,
        update: impl Fn(Limits) -> Limits,
    ) -> Result<Limits, TaskError> {
        let key = self.keys.single("limits");
        loop {
            let found = self.kv.get(key.clone()).await?.1;
            let old = found.as_ref().and_then(record_in).unwrap_or_default();
            let seen = found.map_or(Revision(0), |record| record.mod_revision);
            let change = self.limits_change(update(old)).if_unchanged(&key, seen);
            if change.commit_known(&self.kv).await? {
                return Ok(old);
            } else if self.kv.get(self.keys.single(COUNT_KEY)).await?.1.is_some() {
                return Err(limits_conflict());
            }
        }
    }

    fn limits_change(&self, limits: Limits) -> Change {
        let change = Change::default().put(self.keys.single("limits"), &limits);
        match limits == Limits::default() {
            true => change,
            false => change.if_unchanged(&self.keys.single(COUNT_KEY), Revision(0)),
        }
    }
}

#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
struct RateWindow {
    second: u64,
    begun: u32,
}

const MAX_CLOCK_SKEW_SECONDS: u64 = 60;

/// Permission to start up to `limit` tasks.
#[derive(Debug)]
pub(crate) struct Permit {
    pub(crate) limit: usize,
    window: Option<(Bytes, Revision, RateWindow)>,
}

impl Permit {
    /// Determines how many of `wanted` tasks may start now.
    pub(crate) async fn request<K: Kv>(
        kv: &K,
        keys: &Keys,
        wanted: usize,
        now: u64,
    ) -> Result<Permit, TaskError> {
        let mut limits = Limits::default();
        if let Some(found) = kv.get(keys.single("limits")).await?.1 {
            match record_in(&found) {
                Some(stored) => limits = stored,
                None => quarantine(kv, keys, &found).await?,
            }
        }
        if limits == Limits::default() {
            return Ok(Permit { limit: wanted, window: None });
        }
        let key = keys.single("gate");
        let found = kv.get(key.clone()).await?.1;
        let seen = found.as_ref().map_or(Revision(0), |found| found.mod_revision);
        // An invalid one is overwritten by the next claim.
        let mut window: RateWindow = found.as_ref().and_then(record_in).unwrap_or_default();
        let second = now / 1_000;
        // Tolerate clock skew, but do not let a clock that was far ahead block all other workers.
        if second > window.second || second + MAX_CLOCK_SKEW_SECONDS < window.second {
            window = RateWindow { second, begun: 0 };
        }
        let mut limit = wanted;
        if let Some(per_second) = limits.per_second {
            limit = limit.min(per_second.saturating_sub(window.begun) as usize);
        }
        if let Some(running) = limits.running {
            // Read after the window: while that is unchanged, this count can only decrease.
            let (_, there) = count(kv, keys.range(KeyKind::Run), Revision(0)).await?;
            limit = limit.min(u64::from(running).saturating_sub(there) as usize);
        }
        Ok(Permit { limit, window: Some((key, seen, window)) })
    }

    /// Adds the update of the rate window to a change that claims `count` tasks.
    pub(crate) fn consume(self, count: usize, change: Change) -> Change {
        let Some((key, seen, window)) = self.window else { return change };
        let window = RateWindow { begun: window.begun.saturating_add(count as u32), ..window };
        change.if_unchanged(&key, seen).put(key, &window)
    }
}
