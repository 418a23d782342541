//! The key that says how many partitions a queue has. It is written after they are created, and deleted
//! after they are removed. Nodes refuse submissions to them until it is written, so it covers every
//! partition that can hold a task.

use std::time::Duration;

use synod_base::{Revision, lock};
use synod_client::{ClientError, Consistency, Kv};
use synod_request::kv::{KeyRange, KeyValue, RangeRequest};
use synod_request::tasks::QueueCall;
use synod_tables::{CATALOG_PREFIX, MAX_QUEUE_PARTITIONS, QUEUE_PREFIX, Router};
use tokio::time::Instant;

use super::calls::{Partitions, refusal};
use crate::damaged::{quarantine, record_in};
use crate::limits::Limits;
use crate::queue::{Queue, TaskError};
use crate::txn::Change;

pub(crate) const COUNT_KEY: &str = "partitions";

impl<K: Kv> Queue<K> {
    /// Spreads new tasks over this many partitions, up to 64, so that the queue's capacity grows with the
    /// cluster. Order and priority then hold within each partition, and the queue cannot have limits.
    /// Upgrade its workers first: older ones do not see the partitions.
    ///
    /// With 0, the partitions take no more tasks, and the call fails until they are empty and can be removed.
    /// It needs the role `root`, and may be repeated after any error.
    pub async fn set_partitions(&self, count: u32) -> Result<(), TaskError> {
        let key = self.keys.single(COUNT_KEY);
        let table = format!("{CATALOG_PREFIX}{QUEUE_PREFIX}{}", self.partitions.queue());
        let change = if count == 0 {
            self.partitions.call(QueueCall::Remove).await?;
            // Another client may have created new partitions, which rely on the key.
            Change::default().if_unchanged(&table.into(), Revision(0)).delete(key)
        } else {
            let limits = self.check_no_limits().await?;
            self.partitions.call(QueueCall::Create(count)).await?;
            let found = self.kv.get(table.clone()).await?.1;
            // Another client may have replaced the table before that read. This fails if its size differs.
            self.partitions.call(QueueCall::Create(count)).await?;
            let created = found.map_or(Revision(0), |own| own.create_revision);
            let change = Change::default().if_created_at(table.into(), created);
            change.if_unchanged(&self.keys.single("limits"), limits).put(key, &count)
        };
        let is_set = change.commit_known(&self.kv).await? || self.partition_count().await? == count;
        *lock(&self.partitions.recent_count) = None;
        let changed = || refusal("the queue's settings were changed meanwhile: try again").into();
        is_set.then_some(()).ok_or_else(changed)
    }

    /// The number of the queue's partitions. With 0, all its tasks are in the key-value store.
    pub async fn partition_count(&self) -> Result<u32, TaskError> {
        let found = self.kv.get(self.keys.single(COUNT_KEY)).await?.1;
        Ok(found.as_ref().and_then(count_in).unwrap_or(0))
    }

    /// Uses the routes that a server has cached.
    #[doc(hidden)]
    #[must_use]
    pub fn with_router(mut self, router: &Router) -> Self {
        self.partitions = Partitions::new(self.partitions.queue(), self.kv.backend(), Some(router));
        self
    }

    /// Fails if an older client has set limits, which the partitions would exceed.
    pub(crate) async fn count_for_claims(&self) -> Result<u32, TaskError> {
        let Some(found) = self.kv.get(self.keys.single(COUNT_KEY)).await?.1 else { return Ok(0) };
        match count_in(&found) {
            Some(count) => self.check_no_limits().await.map(|_| count),
            None => quarantine(&self.kv, &self.keys, &found).await.map(|()| 0),
        }
    }

    /// It may be stale, and is 0 for a user who may only write.
    pub(crate) async fn count_for_submissions(&self) -> Result<u32, ClientError> {
        let recent = *lock(&self.partitions.recent_count);
        if let Some((_, count)) = recent.filter(|(read_at, _)| read_at.elapsed() < MAX_COUNT_AGE) {
            return Ok(count);
        }
        let range = KeyRange::one(self.keys.single(COUNT_KEY));
        let request = RangeRequest { range, ..RangeRequest::default() };
        let count = match self.kv.range(request, Consistency::Serializable).await {
            Ok((_, found)) => found.kvs.first().and_then(count_in).unwrap_or(0),
            Err(error @ ClientError::Unreachable { .. }) => return Err(error),
            Err(_) => 0,
        };
        *lock(&self.partitions.recent_count) = Some((Instant::now(), count));
        Ok(count)
    }

    /// Returns the revision of their key.
    async fn check_no_limits(&self) -> Result<Revision, TaskError> {
        match self.kv.get(self.keys.single("limits")).await?.1 {
            Some(found)
                if record_in(&found).is_some_and(|own: Limits| own != Limits::default()) =>
            {
                Err(limits_conflict())
            }
            found => Ok(found.map_or(Revision(0), |found| found.mod_revision)),
        }
    }
}

pub(crate) fn limits_conflict() -> TaskError {
    refusal("a queue cannot have both limits and partitions: remove one of them").into()
}

pub(crate) fn count_in(found: &KeyValue) -> Option<u32> {
    record_in(found).filter(|count| (1..=MAX_QUEUE_PARTITIONS).contains(count))
}

const MAX_COUNT_AGE: Duration = Duration::from_secs(1);
