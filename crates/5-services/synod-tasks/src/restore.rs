//! [`QueueRestore`]: writes what a backup has of a queue into a queue that may be in use.
//!
//! A task is identified by its ID, because its key changes with its state. Each is written in one step: to
//! the queue's first partition if its partitions take all tasks, and otherwise to its keys. A replacement is
//! one step too, so a refusal leaves the queue's own task.

use std::collections::BTreeSet;

use bytes::Bytes;
use serde_json::json;
use synod_base::{LeaseId, Revision};
use synod_client::Kv;
use synod_request::kv::KeyValue;
use synod_request::tasks::{Answer, Command, Item};
use synod_tables::{PartitionStorage, QueueStorage};

use crate::claim::Running;
use crate::completion::requeue;
use crate::cron::{self, Schedule};
use crate::damaged::{has_valid_id, record_in, tasks_in};
use crate::inspection::TaskStatus;
use crate::keys::KeyKind;
use crate::limits::Limits;
use crate::lookup::{Located, Location, Wanted};
use crate::names;
use crate::partitions::{from_queued, to_queued};
use crate::queue::{Queue, TaskError};
use crate::record::TaskRecord;
use crate::txn::{Change, read_each};

/// Something that a backup has of a queue.
#[derive(Clone, Debug)]
pub enum QueueItem {
    /// One that was running is ready again, and that attempt does not count.
    Task { task: Box<TaskRecord>, is_dead: bool },
    /// A named task has succeeded. The result is as the key `result/ID` stores it.
    Success { id: String, result: Option<Bytes> },
    /// A cron entry or the limits, by its key below the queue's prefix.
    Setting { key: String, value: Bytes },
    /// This key has no valid record.
    Invalid(String),
}

/// What became of an item.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Restored {
    Written,
    /// The queue has it, and keeps its own.
    Existed,
    /// The item cannot be written, for this reason.
    Refused(&'static str),
}

/// One restore. It can be repeated, and then adds only the tasks that are missing.
pub struct QueueRestore<K: Kv> {
    queue: Queue<K>,
    replace: bool,
    /// Whether the queue's partitions take all tasks.
    is_partitioned: bool,
    /// Of the tasks that the queue had at the start.
    ids: BTreeSet<String>,
    /// The lease of all restored successes.
    lease: LeaseId,
    /// The `instance` of the tasks without an explicit ID. A step may have finished their originals.
    instance: u64,
}

impl QueueItem {
    /// Takes a key without the queue's prefix. Those of workers and of lookups have no items.
    #[must_use]
    pub fn in_key(key: &[u8], value: Bytes) -> Vec<QueueItem> {
        let name = String::from_utf8_lossy(key).into_owned();
        let found = KeyValue { key: Bytes::copy_from_slice(key), value, ..KeyValue::default() };
        let (kind, id) = name.split_once('/').unwrap_or((&name, ""));
        let task = |task| QueueItem::Task { task: Box::new(task), is_dead: kind == "dead" };
        let items = match kind {
            "ready" | "later" | "wait" | "dead" | "fired" => {
                tasks_in(&found).map(|tasks| tasks.into_iter().map(task).collect())
            }
            "run" => record_in(&found)
                .filter(|running: &Running| has_valid_id(&running.task))
                .map(|running| vec![task(without_attempt(running.task))]),
            "name" => record_in(&found).map(|has_succeeded: bool| {
                let success = QueueItem::Success { id: id.into(), result: None };
                Vec::from_iter(has_succeeded.then_some(success))
            }),
            "cron" | "cron2" | "cron3" | "limits" => {
                Some(vec![QueueItem::Setting { key: name.clone(), value: found.value.clone() }])
            }
            "storage" => record_in(&found).map(|storage| match storage {
                QueueStorage::Partitions(PartitionStorage { running, per_second, .. })
                    if running.or(per_second).is_some() =>
                {
                    let value = json!(Limits { running, per_second }).to_string().into();
                    vec![QueueItem::Setting { key: "limits".into(), value }]
                }
                _ => Vec::new(),
            }),
            _ => Some(Vec::new()),
        };
        items.unwrap_or_else(|| vec![QueueItem::Invalid(name.clone())])
    }

    /// Takes an item of one of the queue's partitions. `None` for a success that had expired at this time.
    #[must_use]
    pub fn in_partition(item: Item, time_ms: u64) -> Option<QueueItem> {
        match item {
            Item::Task { task, is_dead } => {
                Some(QueueItem::Task { task: Box::new(from_queued(*task)), is_dead })
            }
            Item::Success { id, result, until_ms } => {
                let result = (!result.is_empty()).then(|| json!(result).to_string().into());
                (until_ms > time_ms).then_some(QueueItem::Success { id, result })
            }
        }
    }

    /// About what it adds to its team's usage.
    #[must_use]
    pub fn size_bytes(&self) -> u64 {
        let contents = match self {
            QueueItem::Task { task, .. } => {
                let texts =
                    task.after.iter().chain([&task.payload, &task.error, &task.traceparent]);
                texts.map(String::len).sum()
            }
            QueueItem::Success { result, .. } => result.as_ref().map_or(0, Bytes::len),
            QueueItem::Setting { value, .. } => value.len(),
            QueueItem::Invalid(_) => return 0,
        };
        (self.name().len() + contents) as u64 + RECORD_BYTES
    }

    /// A task's ID, or a key.
    #[must_use]
    pub fn name(&self) -> &str {
        match self {
            QueueItem::Task { task, .. } => &task.id,
            QueueItem::Success { id: name, .. }
            | QueueItem::Setting { key: name, .. }
            | QueueItem::Invalid(name) => name,
        }
    }
}

impl<K: Kv> QueueRestore<K> {
    /// With `replace`, the backup's settings and tasks take the place of the queue's, except for the tasks
    /// that are running, have succeeded, or are stored in keys.
    pub async fn begin(queue: Queue<K>, replace: bool) -> Result<Self, TaskError> {
        use TaskStatus::{Dead, Later, Ready, Running, Waiting};
        queue.kv.cluster_clock().wait().await?;
        queue.partitions.open().await?;
        let is_partitioned = queue.layout_with(&[]).await?.0.partitioned().is_some();
        let mut ids = BTreeSet::new();
        // Tasks advance in this order. One that goes back meanwhile may be missed, and then runs twice.
        for status in [Waiting, Later, Ready, Running, Dead] {
            ids.extend(queue.list_records(status, usize::MAX).await?.into_iter().map(|t| t.id));
        }
        let lease = names::grant(&queue.kv, 0).await?;
        let instance = queue.kv.get(queue.keys.single("limits")).await?.0.revision.0.unsigned_abs();
        Ok(QueueRestore { queue, replace, is_partitioned, ids, lease, instance })
    }

    /// Whether the item is a task that the queue has, and keeps.
    #[must_use]
    pub fn skips(&self, item: &QueueItem) -> bool {
        !self.replace && matches!(item, QueueItem::Task { task, .. } if self.ids.contains(&task.id))
    }

    /// Several calls may run at once.
    pub async fn write(&self, item: QueueItem) -> Result<Restored, TaskError> {
        let is_written = match item {
            QueueItem::Task { task, is_dead } if self.replace && self.ids.contains(&task.id) => {
                return self.replace_task(*task, is_dead).await;
            }
            QueueItem::Task { task, is_dead } => self.write_task(*task, is_dead).await?,
            QueueItem::Success { id, result } => {
                let text = |value| record_in::<String>(&KeyValue { value, ..Default::default() });
                let Some(result) = result.map_or(Some(String::new()), text) else {
                    return Ok(Restored::Refused("its result is not valid"));
                };
                self.write_success(id, result).await?
            }
            QueueItem::Setting { key, value } => return self.write_setting(&key, value).await,
            QueueItem::Invalid(_) => return Ok(Restored::Refused("it is not a valid record")),
        };
        Ok(if is_written { Restored::Written } else { Restored::Existed })
    }

    /// Revokes the lease of the successes if there were none.
    pub async fn finish(self) {
        names::revoke_if_unused(&self.queue.kv, self.lease).await;
    }

    async fn write_success(&self, id: String, result: String) -> Result<bool, TaskError> {
        let Queue { kv, keys, .. } = &self.queue;
        if self.is_partitioned {
            let until_ms = self.queue.now() + 1_000 * names::NAME_TTL_SECONDS as u64;
            return Ok(!self.ids.contains(&id)
                && self.import(Item::Success { id, result, until_ms }).await?);
        }
        let name = keys.one(KeyKind::Name, &id);
        let mut change = Change::default().if_unchanged(&name, Revision(0));
        if !result.is_empty() {
            change = change.put_leased(keys.one(KeyKind::Result, &id), &result, self.lease);
        }
        Ok(change.put_leased(name, &true, self.lease).commit_known(kv).await?)
    }

    /// The keys of an upgraded queue may still have the ID.
    async fn import(&self, item: Item) -> Result<bool, TaskError> {
        let Queue { kv, keys, partitions, .. } = &self.queue;
        if kv.get(keys.one(KeyKind::Name, item.id())).await?.1.is_some() {
            return Ok(false);
        }
        let command = Command::Import { item, replace: false, now_ms: self.queue.now() };
        Ok(partitions.write(0, command).await? == Answer::Done)
    }

    /// A worker stops an attempt whose ID and due time were canceled, so the task gets a time that was not.
    async fn renewed(&self, mut task: TaskRecord) -> Result<TaskRecord, TaskError> {
        loop {
            let attempt = vec![(task.id.clone(), task.due_ms)];
            if Box::pin(self.queue.canceled_among(attempt)).await?.is_empty() {
                break;
            }
            task.due_ms = task.due_ms.wrapping_add(1);
        }
        let instance = if task.is_named { 0 } else { self.instance };
        Ok(TaskRecord { started_ms: 0, instance, ..task })
    }

    /// Only the partition that has the current task can replace it in one step.
    async fn replace_task(&self, task: TaskRecord, is_dead: bool) -> Result<Restored, TaskError> {
        let queue = &self.queue;
        queue.check_format(std::slice::from_ref(&task)).await?;
        let task = Box::new(to_queued(self.renewed(task).await?));
        let partition = match Box::pin(queue.locate(&task.id, Wanted::Any)).await? {
            None | Some(Located { status: TaskStatus::Running, .. }) => {
                return Ok(Restored::Refused(HAS_BEGUN));
            }
            Some(Located { location: Location::Partition { partition, .. }, .. })
                if self.is_partitioned && (partition == 0 || !task.needs_first_partition()) =>
            {
                partition
            }
            Some(_) => return Ok(Restored::Refused(NOT_REPLACEABLE)),
        };
        let item = Item::Task { task, is_dead };
        let command = Command::Import { item, replace: true, now_ms: queue.now() };
        let is_written = queue.partitions.write(partition, command).await? == Answer::Done;
        Ok(if is_written { Restored::Written } else { Restored::Refused(HAS_BEGUN) })
    }

    async fn write_task(&self, task: TaskRecord, is_dead: bool) -> Result<bool, TaskError> {
        let queue @ Queue { kv, keys, .. } = &self.queue;
        queue.check_format(std::slice::from_ref(&task)).await?;
        if self.ids.contains(&task.id) {
            return Ok(false);
        }
        let (task, now) = (self.renewed(task).await?, queue.now());
        if self.is_partitioned {
            return self.import(Item::Task { task: Box::new(to_queued(task)), is_dead }).await;
        }
        let (is_queued, key) =
            (!is_dead && task.after.is_empty(), keys.stored(&task, is_dead, now));
        let change = Change::default().if_unchanged(&key, Revision(0));
        Ok(if task.is_named {
            queue.commit_named(change.put(key, &task), &task).await?
        } else if is_queued && task.begun > 0 {
            requeue(change, keys, &task, now).commit_known(kv).await?
        } else {
            change.put(key, &task).commit_known(kv).await?
        })
    }

    async fn write_setting(&self, name: &str, value: Bytes) -> Result<Restored, TaskError> {
        let Queue { kv, keys, .. } = &self.queue;
        let Some((_, id)) = name.split_once('/') else { return self.write_limits(value).await };
        let (key, entry_keys) = (keys.single(name), cron::keys_of(keys, id));
        let saved: Option<Schedule> =
            record_in(&KeyValue { value: value.clone(), ..KeyValue::default() });
        loop {
            let found = read_each(kv, &entry_keys).await?;
            if !self.replace && !found.is_empty() {
                return Ok(Restored::Existed);
            }
            let change = match found.first().and_then(record_in::<Schedule>) {
                None => Change::default().put_bytes(key.clone(), value.clone()),
                Some(stored) => {
                    let now = self.queue.now();
                    let restored = saved.clone().map(|entry| entry.restored_over(&stored, now));
                    let Some(Ok(schedule)) = restored else {
                        return Ok(Restored::Refused("it is not valid, or has no time to come"));
                    };
                    Change::default().put(key.clone(), &schedule)
                }
            };
            if cron::superseding(change, &key, &entry_keys, &found).commit_known(kv).await? {
                return Ok(Restored::Written);
            }
        }
    }

    async fn write_limits(&self, value: Bytes) -> Result<Restored, TaskError> {
        let Some(limits) = record_in::<Limits>(&KeyValue { value, ..KeyValue::default() }) else {
            return Ok(Restored::Refused("it is not a valid record"));
        };
        let is_shared = self.queue.partition_count().await? > u32::from(self.is_partitioned);
        if is_shared && limits != Limits::default() {
            return Ok(Restored::Refused("a queue with partitions cannot have limits"));
        }
        let is_kept = |old: Limits| old != Limits::default() && !self.replace;
        let old = self.queue.update_limits(|old| if is_kept(old) { old } else { limits }).await?;
        Ok(if is_kept(old) { Restored::Existed } else { Restored::Written })
    }
}

fn without_attempt(task: TaskRecord) -> TaskRecord {
    TaskRecord { begun: task.begun.saturating_sub(1), ..task }
}

const HAS_BEGUN: &str = "the queue's task with this ID is running or has ended";
const NOT_REPLACEABLE: &str = "the queue's task with this ID cannot be replaced; cancel it first";

/// An allowance for an item's numbers, its key and its index entries.
const RECORD_BYTES: u64 = 128;
