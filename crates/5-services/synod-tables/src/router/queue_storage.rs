//! Decides where a queue stores its tasks.
//!
//! A queue that is new in a cluster of format 6 gets a partition for all of them. One whose keys are already
//! in use stays there until an operator upgrades it, because clients before 0.5.0 may depend on those keys.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use synod_base::{LeaseId, Wire};
use synod_client::{Consistency, Kv};
use synod_request::groups::LeaderCall;
use synod_request::kv::{Change, KeyRange, KeyValue, RangeRequest, TxnOp, TxnOpResult, TxnRequest};
use synod_request::tasks::Query;
use tokio::time::timeout;

use super::Router;
use crate::catalog::CATALOG_PREFIX;
use crate::error::{TableError, ensure};
use crate::queue_layout::{
    MoveToKeys, PartitionStorage, QueueLayout, QueueStorage, UNSETTLED_QUEUE_PREFIX, WAKE_KEY,
    queue_key,
};
use crate::table::queue_table;

type Result<T> = std::result::Result<T, TableError>;

/// A queue whose storage is decided.
pub(super) struct OpenQueue {
    pub layout: QueueLayout,
    /// Those of the wanted IDs that are reserved in its keys, and whether their tasks have succeeded.
    pub names_in_keys: BTreeMap<String, bool>,
    /// The wanted worker is no longer registered.
    pub is_worker_lost: bool,
}

impl Router {
    /// The cluster must have format 6. It waits while the queue's tasks are being copied.
    pub(super) async fn open_queue(
        &self,
        queue: &str,
        ids: &[&str],
        worker: Option<LeaseId>,
    ) -> Result<OpenQueue> {
        let table = queue_table(queue);
        let context = self.retry_context(&table);
        loop {
            let open = self.read_queue(queue, ids, worker).await?;
            if open.layout.is_being_copied() {
                context.backoff(BEING_MOVED).await?;
            } else if self.is_usable(&table, &open.layout).await? {
                return Ok(open);
            } else if !Box::pin(self.choose_storage(queue)).await? {
                context.backoff("it is being created").await?;
            }
        }
    }

    pub(super) async fn queue_layout(&self, queue: &str) -> Result<QueueLayout> {
        Ok(self.read_queue(queue, &[], None).await?.layout)
    }

    /// Whether a worker may claim from the partitions. The first current one settles the queue.
    pub(super) async fn admit_worker(
        &self,
        queue: &str,
        layout: &QueueLayout,
        storage: &PartitionStorage,
        is_current: bool,
    ) -> Result<bool> {
        if storage.is_settled || storage.moving.is_some() || !is_current {
            return Ok(storage.is_settled && storage.moving.is_none());
        }
        let settled = PartitionStorage { is_settled: true, ..storage.clone() };
        let change = layout.replace(&QueueStorage::Partitions(settled));
        match self.change_queue(change.delete(unsettled_key(queue))).await {
            // Workers must be able to empty a full disk. A later claim settles the queue.
            Err(TableError::NoRoom) => Ok(true),
            // Usually another worker has settled it.
            Ok(false) => {
                let layout = self.queue_layout(queue).await?;
                Ok(layout.partitioned().is_some_and(|now| now.is_settled && now.moving.is_none()))
            }
            result => result,
        }
    }

    /// Makes the partitions of a queue take all its new tasks. It calls off a move that has not closed them
    /// yet.
    pub(super) async fn upgrade_queue(&self, queue: &str) -> Result<()> {
        let layout = self.queue_layout(queue).await?;
        if layout.partitioned().is_some_and(|storage| storage.moving.is_none()) {
            return Ok(());
        }
        ensure(!layout.is_being_copied(), || BEING_MOVED.into())?;
        ensure(!self.has_released_worker(queue).await?, || {
            format!(
                "queue {queue} has workers before 0.5.0, or leases that older nodes have granted: stop those first"
            )
        })?;
        // Order, limits and dependencies would not hold between the keys and the partition.
        let kinds = if layout.partitioned().is_none() { &TASK_KINDS[..] } else { &[] };
        ensure(!self.has_tasks_in_keys(queue, kinds).await?, || {
            format!(
                "queue {queue} has tasks in the key-value store: repeat this when they have succeeded \
                 or were canceled, dead ones too"
            )
        })?;
        self.remove_abandoned_table(queue).await?;
        let storage = PartitionStorage { is_settled: true, ..PartitionStorage::default() };
        let change = self.start_queue(queue, &layout, storage).await?;
        let change =
            kinds.iter().fold(change, |all, kind| all.if_none_under(queue_key(queue, kind)));
        let is_done = self.change_queue(change.delete(unsettled_key(queue))).await?;
        is_done.then_some(()).ok_or_else(|| TableError::Unavailable(CHANGED.into()))
    }

    /// Whether the queue has any key of these kinds.
    async fn has_tasks_in_keys(&self, queue: &str, kinds: &[&str]) -> Result<bool> {
        let ranges = kinds.iter().map(|kind| KeyRange::prefix(queue_key(queue, kind)));
        Ok(!self.read_ranges(Vec::from_iter(ranges), 1).await?.is_empty())
    }

    /// Makes a queue use its keys. `synod-tasks` moves the tasks in the background, for which this waits
    /// briefly.
    pub(super) async fn leave_partitions(&self, queue: &str) -> Result<()> {
        let table = queue_table(queue);
        let context = self.retry_context(&table);
        loop {
            let layout = self.queue_layout(queue).await?;
            let change = match &layout.storage {
                Some(QueueStorage::Keys) => return Ok(()),
                None => {
                    self.remove_abandoned_table(queue).await?;
                    layout.replace(&QueueStorage::Keys)
                }
                Some(QueueStorage::Partitions(storage)) if storage.moving.is_none() => {
                    begin_move(queue, &layout, storage)
                }
                Some(QueueStorage::Partitions(_)) => {
                    ensure(context.backoff(BEING_MOVED).await.is_ok(), || {
                        format!(
                            "{BEING_MOVED}, once none of them is running. Until then no task starts: \
                             repeat this to wait, or call it off with `synod tasks upgrade`"
                        )
                    })?;
                    continue;
                }
            };
            self.change_queue(change).await?;
        }
    }

    /// A removal of partitions that has raced with an upgrade leaves one closed, although the queue is not
    /// being moved. It cannot be opened again, so the queue moves.
    pub(super) async fn on_closed_queue(&self, queue: &str) -> Result<()> {
        let layout = self.queue_layout(queue).await?;
        let Some(storage) = layout.partitioned().filter(|storage| storage.moving.is_none()) else {
            return Ok(());
        };
        match self.open_partition_count(&queue_table(queue)).await {
            Err(TableError::Invalid(_)) => {
                self.change_queue(begin_move(queue, &layout, storage)).await.map(drop)
            }
            Ok(_) | Err(TableError::NoSuchTable(_)) => Ok(()),
            Err(error) => Err(error.into_retryable()),
        }
    }

    /// Current workers store a value with their registration.
    #[doc(hidden)]
    pub async fn has_released_worker(&self, queue: &str) -> Result<bool> {
        let workers = self.read_ranges([KeyRange::prefix(queue_key(queue, "worker/"))], 0).await?;
        Ok(workers.iter().any(|worker| worker.value.is_empty()))
    }

    /// Returns whether its conditions held. All changes of a layout may be repeated.
    pub(super) async fn change_queue(&self, change: Change) -> Result<bool> {
        let result = Box::pin(self.kv.txn(change.into_txn())).await;
        Ok(result.map_err(|error| TableError::from(error).into_retryable())?.1.succeeded)
    }

    pub(super) async fn read_queue(
        &self,
        queue: &str,
        ids: &[&str],
        worker: Option<LeaseId>,
    ) -> Result<OpenQueue> {
        let prefix = queue_key(queue, "name/");
        let names = ids.iter().map(|id| Bytes::from([&prefix[..], id.as_bytes()].concat()));
        let worker = worker.map(|lease| queue_key(queue, &format!("worker/{lease}")));
        let keys = QueueLayout::keys(queue).into_iter().chain(names).chain(worker.clone());
        let records = self.read_ranges(Vec::from_iter(keys.map(KeyRange::one)), 0).await?;
        let name = |record: &KeyValue| {
            let id = String::from_utf8_lossy(record.key.strip_prefix(&prefix[..])?);
            Some((id.into_owned(), record.value == "true"))
        };
        let names_in_keys = records.iter().filter_map(name).collect();
        let is_worker_lost = worker.is_some_and(|key| records.iter().all(|found| found.key != key));
        Ok(OpenQueue {
            layout: QueueLayout::decode(queue, &records),
            names_in_keys,
            is_worker_lost,
        })
    }

    /// A restore of only the key-value store leaves a queue without its table.
    async fn is_usable(&self, table: &str, layout: &QueueLayout) -> Result<bool> {
        if layout.partitioned().is_none() {
            return Ok(layout.storage.is_some());
        }
        match self.retry_context(table).table().await {
            Err(TableError::NoSuchTable(_)) => Ok(false),
            found => found.map(|_| layout.partitions > 0),
        }
    }

    /// Returns false if another node has changed the queue meanwhile.
    async fn choose_storage(&self, queue: &str) -> Result<bool> {
        let busy = |_| TableError::Unavailable(format!("queue {queue} is being created"));
        let _creating =
            timeout(CREATION_TIMEOUT, self.queues.creating(queue)).await.map_err(busy)?;
        let layout = self.queue_layout(queue).await?;
        if self.is_usable(&queue_table(queue), &layout).await? {
            return Ok(true);
        }
        // The table of a deleted queue must not serve the next one with its name.
        self.remove_abandoned_table(queue).await.map_err(TableError::into_retryable)?;
        let change = if layout.storage.is_none() && self.uses_keys(queue).await? {
            layout.replace(&QueueStorage::Keys)
        } else {
            match self.start_new_queue(queue, &layout).await {
                Err(TableError::Invalid(why) | TableError::QuotaExceeded(why)) => {
                    tracing::warn!("queue {queue} stores its tasks in the key-value store: {why}");
                    layout.replace(&QueueStorage::Keys)
                }
                change => change?,
            }
        };
        self.change_queue(change).await
    }

    async fn uses_keys(&self, queue: &str) -> Result<bool> {
        let (key, range_end) = (queue_key(queue, ""), queue_key(queue, "storage"));
        let waiting = KeyRange::prefix(queue_key(queue, "wait/"));
        let found = self.read_ranges([KeyRange { key, range_end }, waiting], 2).await?;
        // This key may be written late, after a user has deleted the queue's keys.
        let wake_key = queue_key(queue, WAKE_KEY);
        Ok(found.iter().any(|record| record.key != wake_key)
            || self.has_released_worker(queue).await?)
    }

    async fn start_new_queue(&self, queue: &str, layout: &QueueLayout) -> Result<Change> {
        let fits = {
            // A team's queues count towards its own limit on partitions.
            let records = &self.catalog_copy(Consistency::Serializable).await?.records;
            let queues = records.catalog.tables.iter().filter(|table| table.is_queue());
            let shared = queues.filter(|table| records.team_of(&table.name).is_none());
            let name = queue_table(queue);
            records.team_of(&name).is_some()
                || records.catalog.table(&name).is_ok()
                || shared.count() < MAX_NEW_QUEUES
        };
        ensure(fits, || format!("{MAX_NEW_QUEUES} queues have partitions already"))?;
        self.start_queue(queue, layout, layout.partitioned().cloned().unwrap_or_default()).await
    }

    /// Creates the queue's table unless it has one, and returns the change that publishes it.
    async fn start_queue(
        &self,
        queue: &str,
        layout: &QueueLayout,
        storage: PartitionStorage,
    ) -> Result<Change> {
        let name = queue_table(queue);
        // The queue's users can write its layout, but only root may give it more partitions.
        let created = self.create_queue_table(&name, 1).await;
        created.map_err(TableError::into_retryable)?;
        let key = Bytes::from(format!("{CATALOG_PREFIX}{name}"));
        let record = self.read_ranges([KeyRange::one(key.clone())], 1).await?.pop();
        let record = record.ok_or_else(|| TableError::Unavailable(CHANGED.into()))?;
        let count = self.open_partition_count(&name).await?;
        let is_unsettled = !storage.is_settled || storage.moving.is_some();
        let change = layout.replace(&QueueStorage::Partitions(storage));
        let change = change.if_created_at(key, record.create_revision);
        let change = change.put(queue_key(queue, "partitions"), count.to_string());
        Ok(if is_unsettled { change.put(unsettled_key(queue), "") } else { change })
    }

    /// Removes the table of a queue whose tasks have been moved, or whose keys have been deleted. A table is
    /// used only after it was published, which is why the layout is read last.
    #[doc(hidden)]
    pub async fn remove_abandoned_table(&self, queue: &str) -> Result<()> {
        let name = queue_table(queue);
        let table = match self.refresh(&name).await {
            Err(TableError::NoSuchTable(_)) => return Ok(()),
            table => table?,
        };
        if !table.is_founded {
            return Ok(());
        }
        let all = self.queue_statuses(&table, LeaderCall::Read(Query::Status.to_bytes())).await?;
        let layout = self.queue_layout(queue).await?;
        let is_abandoned = match layout.storage {
            None => all.iter().any(|status| status.features.is_some()),
            Some(QueueStorage::Keys) => all.iter().any(|status| status.is_closed),
            Some(QueueStorage::Partitions(_)) => false,
        };
        if is_abandoned && layout.partitions == 0 {
            match self.remove_topic(&name, table.id()).await {
                Ok(()) | Err(TableError::NoSuchTable(_)) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Up to `limit` records of each range (0: all).
    pub(super) async fn read_ranges(
        &self,
        ranges: impl AsRef<[KeyRange]>,
        limit: i64,
    ) -> Result<Vec<KeyValue>> {
        let mut records = Vec::new();
        for some in ranges.as_ref().chunks(RANGES_PER_READ) {
            let read = |range: &KeyRange| {
                TxnOp::Range(RangeRequest { range: range.clone(), limit, ..Default::default() })
            };
            let request =
                TxnRequest { success: some.iter().map(read).collect(), ..TxnRequest::default() };
            let result = Box::pin(self.kv.txn(request)).await;
            let (_, result) = result.map_err(|error| TableError::from(error).into_retryable())?;
            for response in result.responses {
                if let TxnOpResult::Range(found) = response {
                    records.extend(found.kvs);
                }
            }
        }
        Ok(records)
    }
}

fn begin_move(queue: &str, layout: &QueueLayout, storage: &PartitionStorage) -> Change {
    let storage = PartitionStorage { moving: Some(MoveToKeys::default()), ..*storage };
    layout.replace(&QueueStorage::Partitions(storage)).put(unsettled_key(queue), "")
}

fn unsettled_key(queue: &str) -> String {
    format!("{UNSETTLED_QUEUE_PREFIX}{queue}")
}

/// The kinds of keys that hold tasks.
pub(super) const TASK_KINDS: [&str; 5] = ["wait/", "later/", "ready/", "run/", "dead/"];
pub(super) const BEING_MOVED: &str = "the queue's tasks are being moved to the key-value store";
pub(super) const CHANGED: &str = "the queue's settings were changed meanwhile";
/// A program with a queue for each customer must not use up the partitions of the cluster.
const MAX_NEW_QUEUES: usize = 1_000;
const CREATION_TIMEOUT: Duration = Duration::from_secs(4);
/// A transaction has 128 operations at most.
const RANGES_PER_READ: usize = 100;
