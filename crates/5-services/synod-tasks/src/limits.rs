//! The concurrency and rate limits of a queue.
//!
//! A queue whose partition takes all tasks has them in its layout, and the partition applies them. Any other
//! has them in the key `limits`. If any is set, every claim from the keys also updates the key `gate`, which
//! serializes claims. It counts the tasks started in the current second, by the last claimer's clock.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use synod_base::Revision;
use synod_client::Kv;
use synod_request::tasks::ClaimLimits;
use synod_tables::QueueLayout;

use crate::damaged::{quarantine, record_in};
use crate::keys::KeyKind;
use crate::partitions::limits_conflict;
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

impl Limits {
    pub(crate) fn of(layout: &QueueLayout) -> Self {
        Limits { running: layout.limits.running, per_second: layout.limits.per_second }
    }
}

impl<K: Kv> Queue<K> {
    /// Replaces both limits, for all workers of this queue. A queue with several partitions cannot have any.
    pub async fn set_limits(&self, limits: Limits) -> Result<(), TaskError> {
        self.update_limits(|_| limits).await.map(drop)
    }

    /// The stored limits.
    #[doc(hidden)]
    pub async fn limits(&self) -> Result<Limits, TaskError> {
        Ok(Limits::of(&self.read_layout().await?))
    }

    /// Changes the stored limits atomically, and returns what they were before.
    #[doc(hidden)]
    pub async fn update_limits(
        &self,
        update: impl Fn(Limits) -> Limits,
    ) -> Result<Limits, TaskError> {
        self.partitions.open().await?;
        loop {
            let layout = self.layout_with(&[]).await?.0;
            let old = Limits::of(&layout);
            let new @ Limits { running, per_second } = update(old);
            let most_partitions = u32::from(layout.partitioned().is_some());
            if new != Limits::default() && layout.partitions > most_partitions {
                return Err(limits_conflict());
            }
            let change: Change = match &layout.storage {
                Some(storage) => {
                    layout.replace_with(storage, ClaimLimits { running, per_second }).into()
                }
                None => Change::from(layout.if_unchanged()).put(self.keys.single("limits"), &new),
            };
            if change.commit_known(&self.kv).await? {
                return Ok(old);
            }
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
        queue: &Queue<K>,
        wanted: usize,
        now: u64,
    ) -> Result<Permit, TaskError> {
        let (Queue { kv, keys, .. }, key) = (queue, queue.keys.single("limits"));
        let (layout, records) = queue.layout_with(&[]).await?;
        if let Some(found) = records.iter().find(|record| record.key == key)
            && record_in::<Limits>(found).is_none()
        {
            quarantine(kv, keys, found).await?;
        }
        let limits = Limits::of(&layout);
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
