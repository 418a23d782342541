//! The keys that say whether a queue's partitions take all its tasks, and how many it has. Their number is
//! written after they are created, and deleted after they are removed. Nodes refuse submissions to them until
//! it is written, so it covers every partition that can hold a task.

use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use synod_base::{FormatVersion, Revision, lock};
use synod_client::{ClientError, Consistency, Happened, Kv};
use synod_request::kv::{KeyRange, KeyValue, RangeRequest};
use synod_request::tasks::QueueCall;
use synod_tables::{CATALOG_PREFIX, MAX_QUEUE_PARTITIONS, QUEUE_PREFIX, QueueLayout, Router};
use tokio::time::Instant;

use super::calls::{Partitions, refusal};
use crate::damaged::{quarantine, record_in};
use crate::limits::Limits;
use crate::queue::{Queue, TaskError};
use crate::txn::{Change, read_each};

pub(super) const COUNT_KEY: &str = "partitions";

impl<K: Kv> Queue<K> {
    /// Gives a queue that was in use before 0.5.0 a partition, like that of a new queue. It is then faster,
    /// and takes part in transactions. Upgrade its workers and submitters first.
    ///
    /// The call changes nothing while the queue has any task in the key-value store. It needs the role
    /// `root`, and may be repeated after any error.
    pub async fn upgrade(&self) -> Result<(), TaskError> {
        self.partitions.require_format(FormatVersion::V6, "`synod tasks upgrade`").await?;
        self.partitions.call(QueueCall::Upgrade).await?;
        self.partitions.forget_storage();
        Ok(())
    }

    /// Spreads new tasks over this many partitions, up to 64, so that the queue's capacity grows with the
    /// cluster. Order and priority then hold within each partition, and the queue cannot have limits. The
    /// first partition has all tasks with an explicit ID. Workers before 0.3.0 do not see the partitions.
    ///
    /// With 0, the queue uses the key-value store from now on, and the call fails until its partitions are
    /// empty and can be removed. It needs the role `root`, and may be repeated after any error.
    pub async fn set_partitions(&self, count: u32) -> Result<(), TaskError> {
        let key = self.keys.single(COUNT_KEY);
        let table = format!("{CATALOG_PREFIX}{QUEUE_PREFIX}{}", self.partitions.queue());
        let change = if count == 0 {
            self.partitions.call(QueueCall::Remove).await?;
            // Another client may have created new partitions, which rely on the key.
            Change::default().if_unchanged(&table.into(), Revision(0)).delete(key)
        } else {
            let limits = self.check_no_limits().await?;
            self.partitions.open().await?;
            let layout = self.read_layout().await?;
            self.partitions.call(QueueCall::Create(count)).await?;
            if layout.partitioned().is_some() && self.partition_count().await? == count {
                // The node has written their number.
                return Ok(());
            }
            let found = self.kv.get(table.clone()).await?.1;
            // Another client may have replaced the table before that read. This fails if its size differs.
            self.partitions.call(QueueCall::Create(count)).await?;
            let created = found.map_or(Revision(0), |own| own.create_revision);
            let change =
                Change::from(layout.if_storage_unchanged()).if_created_at(table.into(), created);
            change.if_unchanged(&self.keys.single("limits"), limits).put(key, &count)
        };
        let is_set = change.commit_known(&self.kv).await? || self.partition_count().await? == count;
        *lock(&self.partitions.recent_count) = None;
        self.partitions.forget_storage();
        let changed = || refusal("the queue's settings were changed meanwhile: try again").into();
        is_set.then_some(()).ok_or_else(changed)
    }

    /// The number of the queue's partitions. With 0, all its tasks are in the key-value store.
    pub async fn partition_count(&self) -> Result<u32, TaskError> {
        Ok(self.layout_with(&[]).await?.0.partitions)
    }

    /// Reads the layout together with other keys, and returns all that exist.
    pub(crate) async fn layout_with(
        &self,
        others: &[Bytes],
    ) -> Result<(QueueLayout, Vec<KeyValue>), ClientError> {
        let keys = [&QueueLayout::keys(self.partitions.queue())[..], others].concat();
        let records = read_each(&self.kv, &keys).await?;
        Ok((self.usable_layout(&records)?, records))
    }

    /// Fails while the queue's tasks are being copied, because some are then in two places.
    pub(crate) fn usable_layout(&self, records: &[KeyValue]) -> Result<QueueLayout, ClientError> {
        let layout = QueueLayout::decode(self.partitions.queue(), records);
        if layout.is_being_copied() {
            let message = "the queue's tasks are being moved to the key-value store".into();
            let (code, happened) = ("Unavailable".into(), Happened::No);
            return Err(ClientError::Status { code, message, happened });
        }
        Ok(layout)
    }

    pub(crate) async fn read_layout(&self) -> Result<QueueLayout, ClientError> {
        let queue = self.partitions.queue();
        Ok(QueueLayout::decode(queue, &read_each(&self.kv, &QueueLayout::keys(queue)).await?))
    }

    /// Uses the routes that a server has cached.
    #[doc(hidden)]
    #[must_use]
    pub fn with_router(mut self, router: &Router) -> Self {
        self.partitions = Partitions::new(self.partitions.queue(), self.kv.backend(), Some(router));
        self
    }

    /// The queue uses only its `Kv`, as on etcd.
    #[doc(hidden)]
    #[must_use]
    pub fn without_partitions(mut self) -> Self {
        self.partitions = Partitions::new(self.partitions.queue(), None, None);
        self
    }

    /// If set, a node reads the partitions from any replica, which needs no leader.
    #[doc(hidden)]
    #[must_use]
    pub fn with_stale_reads(self, is_stale: bool) -> Self {
        self.partitions.reads_stale.store(is_stale, Ordering::Relaxed);
        self
    }

    /// Fails if an older client has set limits, which the partitions would exceed.
    pub(crate) async fn layout_for_claims(&self) -> Result<QueueLayout, TaskError> {
        let (layout, records) = self.layout_with(&[]).await?;
        match records.iter().find(|record| record.key == self.keys.single(COUNT_KEY)) {
            Some(invalid) if layout.partitions == 0 => {
                quarantine(&self.kv, &self.keys, invalid).await?;
            }
            Some(_)
                if layout.partitioned().is_none() && Limits::of(&layout) != Limits::default() =>
            {
                return Err(limits_conflict());
            }
            _ => {}
        }
        Ok(layout)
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
    refusal(
        "a queue cannot have both limits and partitions that share its tasks: remove one of them",
    )
    .into()
}

fn count_in(found: &KeyValue) -> Option<u32> {
    record_in(found).filter(|count| (1..=MAX_QUEUE_PARTITIONS).contains(count))
}

const MAX_COUNT_AGE: Duration = Duration::from_secs(1);
