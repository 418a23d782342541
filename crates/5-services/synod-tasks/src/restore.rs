//! [`QueueRestore`]: writes what a backup has of a queue into a queue that may be in use.
//!
//! A task is identified by its ID, because its key changes with its state. Each is written in one transaction
//! that overwrites nothing, and all go to the queue's keys, even if it has partitions.

use std::collections::BTreeSet;

use bytes::Bytes;
use synod_base::{LeaseId, Revision};
use synod_client::Kv;
use synod_request::kv::KeyValue;
use synod_request::tasks::QueuedTask;

use crate::claim::Running;
use crate::completion::requeue;
use crate::damaged::{has_valid_id, record_in, tasks_in};
use crate::inspection::TaskStatus;
use crate::keys::KeyKind;
use crate::limits::Limits;
use crate::names;
use crate::partitions::{COUNT_KEY, from_queued};
use crate::queue::{Queue, TaskError};
use crate::record::TaskRecord;
use crate::txn::Change;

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
            "ready" | "later" | "wait" | "dead" => {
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
            _ => Some(Vec::new()),
        };
        items.unwrap_or_else(|| vec![QueueItem::Invalid(name.clone())])
    }

    /// Takes a task of one of the queue's partitions.
    #[must_use]
    pub fn in_partition(task: QueuedTask, status: TaskStatus) -> QueueItem {
        let task = from_queued(task);
        let task = if status == TaskStatus::Running { without_attempt(task) } else { task };
        QueueItem::Task { task: Box::new(task), is_dead: status == TaskStatus::Dead }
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
    /// that are running or have succeeded.
    pub async fn begin(queue: Queue<K>, replace: bool) -> Result<Self, TaskError> {
        use TaskStatus::{Dead, Later, Ready, Running, Waiting};
        queue.kv.cluster_clock().wait().await?;
        let mut ids = BTreeSet::new();
        // Tasks advance in this order. One that goes back meanwhile may be missed, and then runs twice.
        for status in [Waiting, Later, Ready, Running, Dead] {
            ids.extend(queue.list_records(status, usize::MAX).await?.into_iter().map(|t| t.id));
        }
        let lease = names::grant(&queue.kv, 0).await?;
        let instance =
            queue.kv.get(queue.keys.single(COUNT_KEY)).await?.0.revision.0.unsigned_abs();
        Ok(QueueRestore { queue, replace, ids, lease, instance })
    }

    /// Several calls may run at once.
    pub async fn write(&self, item: QueueItem) -> Result<Restored, TaskError> {
        let Queue { kv, keys, .. } = &self.queue;
        let is_written = match item {
            QueueItem::Task { task, is_dead } => self.write_task(*task, is_dead).await?,
            QueueItem::Success { id, result } => {
                let name = keys.one(KeyKind::Name, &id);
                let mut change = Change::default().if_unchanged(&name, Revision(0));
                if let Some(value) = result {
                    let Some(text) = record_in::<String>(&KeyValue { value, ..Default::default() })
                    else {
                        return Ok(Restored::Refused("its result is not valid"));
                    };
                    change = change.put_leased(keys.one(KeyKind::Result, &id), &text, self.lease);
                }
                change.put_leased(name, &true, self.lease).commit_known(kv).await?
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

    async fn write_task(&self, task: TaskRecord, is_dead: bool) -> Result<bool, TaskError> {
        let queue @ Queue { kv, keys, .. } = &self.queue;
        queue.check_format(std::slice::from_ref(&task)).await?;
        if self.ids.contains(&task.id) && !(self.replace && queue.cancel(&task.id).await?) {
            return Ok(false);
        }
        let instance = if task.is_named { 0 } else { self.instance };
        let (task, now) = (TaskRecord { started_ms: 0, instance, ..task }, queue.now());
        let is_queued = !is_dead && task.after.is_empty();
        let key = match is_queued {
            true => keys.waiting(&task, now),
            false => keys.one(if is_dead { KeyKind::Dead } else { KeyKind::Wait }, &task.id),
        };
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
        let (key, mut change) = (keys.single(name), Change::default());
        let others = match name.split_once('/') {
            Some((_, id)) => crate::cron::keys_of(keys, id).into(),
            None => vec![key.clone()],
        };
        for other in others {
            if !self.replace {
                change = change.if_unchanged(&other, Revision(0));
            } else if other != key {
                change = change.delete(other);
            }
        }
        let record = KeyValue { value: value.clone(), ..KeyValue::default() };
        if name == "limits" && record_in(&record) != Some(Limits::default()) {
            if self.queue.partition_count().await? > 0 {
                return Ok(Restored::Refused("a queue with partitions cannot have limits"));
            }
            change = change.if_unchanged(&keys.single(COUNT_KEY), Revision(0));
        }
        let is_written = change.put_bytes(key, value).commit_known(kv).await?;
        Ok(if is_written { Restored::Written } else { Restored::Existed })
    }
}

fn without_attempt(task: TaskRecord) -> TaskRecord {
    TaskRecord { begun: task.begun.saturating_sub(1), ..task }
}
