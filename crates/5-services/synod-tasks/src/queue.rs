//! Submits and retries tasks.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use serde::Serialize;
use synod_base::FormatVersion;
use synod_client::ids::Uuids;
use synod_client::{ClientError, Happened, Kv};
use synod_tables::QueueLayout;
use thiserror::Error;
use tokio::time::Instant;

use crate::bundle::{self, MAX_BUNDLE_TASKS};
use crate::completion::requeue;
use crate::damaged::decode_task;
use crate::ids;
use crate::keys::{KeyKind, Keys, is_name};
use crate::maintenance::fail_abandoned;
use crate::partitions::{Partitions, to_queued};
use crate::record::TaskRecord;
use crate::removal::keeps_moving;
use crate::task::{NewTask, Submission, TaskOptions};
use crate::txn::{Change, MAX_BATCH_BYTES, decode, read_each};

/// A queue operation failed.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub enum TaskError {
    #[error(transparent)]
    Client(#[from] ClientError),
    /// The name cannot be part of a key.
    #[error(
        "invalid queue or task name `{name}`: use 1 to 200 characters from a-z A-Z 0-9 - _ . : @"
    )]
    BadName { name: String },
    /// The task's JSON encoding exceeds 1 MiB.
    #[error(
        "the task is {bytes} bytes, which exceeds the limit of 1 MiB; store the data elsewhere \
         and pass a reference to it"
    )]
    TooLarge { bytes: usize },
    /// A dependency does not exist, so the task would wait forever.
    #[error(
        "task `{name}` not found; you can only wait for a task that was given this name within \
         the last 24 hours, and was not canceled"
    )]
    Unknown { name: String },
    #[error("invalid cron expression `{pattern}`: {reason}")]
    BadPattern { pattern: String, reason: String },
    /// The key was written by something other than a queue.
    #[error("the record `{key}` cannot be read: {reason}")]
    Damaged { key: String, reason: String },
}

impl TaskError {
    /// A step that had no effect does not undo the steps before it.
    pub(crate) fn after_changes(self, has_changed: bool) -> Self {
        if !has_changed {
            return self;
        }
        let message = format!("only a part of the batch was applied: {self}");
        ClientError::Status { code: "Unavailable".into(), message, happened: Happened::Unknown }
            .into()
    }
}

/// How many tasks a queue has.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize)]
pub struct TaskCounts {
    /// Due, but not claimed yet.
    pub ready: u64,
    /// Not due yet.
    pub later: u64,
    /// Waiting for other tasks.
    pub waiting: u64,
    /// Claimed by a worker.
    pub running: u64,
    /// In the dead-letter list.
    pub dead: u64,
    /// Workers with a live lease.
    pub workers: u64,
}

/// The states in which tasks can be listed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TaskState {
    /// Due, but not claimed yet.
    Ready,
    /// Not due yet.
    Later,
    /// Waiting for other tasks.
    Waiting,
    /// In the dead-letter list.
    Dead,
}

/// A task queue. It is created implicitly on first use.
#[derive(Clone)]
pub struct Queue<K: Kv> {
    pub(crate) kv: K,
    pub(crate) keys: Keys,
    pub(crate) partitions: Arc<Partitions>,
    pub(crate) clock: Clock,
    new_id: NewId,
    /// When a claim of a batch last ran the maintenance.
    pub(crate) maintained_at: Arc<Mutex<Option<Instant>>>,
}

/// Unix time in milliseconds.
pub(crate) type Clock = Arc<dyn Fn() -> u64 + Send + Sync>;
/// Generates a task's ID at this time.
type NewId = Arc<dyn Fn(u64) -> String + Send + Sync>;

impl<K: Kv> std::fmt::Debug for Queue<K> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Queue").field("keys", &self.keys).finish_non_exhaustive()
    }
}

impl<K: Kv> Queue<K> {
    /// The queue of this name.
    pub fn new(kv: &K, name: &str) -> Result<Self, TaskError> {
        let clock = kv.cluster_clock();
        Queue::with_clock(kv, name, Arc::new(move || clock.now_ms()))
    }

    /// Like [`Queue::new`], with a clock that returns Unix time in milliseconds.
    pub fn with_clock(
        kv: &K,
        name: &str,
        clock: Arc<dyn Fn() -> u64 + Send + Sync>,
    ) -> Result<Self, TaskError> {
        check_name(name)?;
        let (partitions, uuids) = (Partitions::new(name, kv.backend(), None), Uuids::default());
        let new_id = Arc::new(move |now| uuids.next_at(now).unwrap_or_else(|| now.to_string()));
        Ok(Queue {
            kv: kv.clone(),
            keys: Keys::of(name),
            partitions,
            clock,
            new_id,
            maintained_at: Arc::default(),
        })
    }

    /// Replaces the random IDs, so that a simulation can be repeated.
    #[doc(hidden)]
    #[must_use]
    pub fn with_ids(self, new_id: NewId) -> Self {
        Queue { new_id, ..self }
    }

    pub(crate) fn now(&self) -> u64 {
        (self.clock)()
    }

    /// Enqueues a task and returns its ID. A task with an explicit ID is deduplicated, so it is safe to
    /// submit again after an unknown outcome. [`Queue::submit_with`] tells whether it was.
    pub async fn submit(&self, task: NewTask) -> Result<String, TaskError> {
        Ok(self.submit_with(task, TaskOptions::default()).await?.id)
    }

    /// Like [`Queue::submit`], with further settings. It also returns whether the task was a duplicate.
    pub async fn submit_with(
        &self,
        task: NewTask,
        options: TaskOptions,
    ) -> Result<Submission, TaskError> {
        self.kv.cluster_clock().wait().await?;
        let task = self.build_task(task, options)?;
        self.check_format(std::slice::from_ref(&task)).await?;
        let id = task.id.clone();
        Ok(Submission { id, is_duplicate: !Box::pin(self.store(task)).await? })
    }

    pub(crate) async fn check_format(&self, tasks: &[TaskRecord]) -> Result<(), ClientError> {
        if tasks.iter().any(|task| task.timeout_ms > 0) {
            self.partitions.require_format(FormatVersion::V5, "time limits").await?;
        }
        Ok(())
    }

    /// Returns false if another task has its name.
    async fn store(&self, task: TaskRecord) -> Result<bool, TaskError> {
        for _ in 0..MAX_PASSES {
            if let Some(is_new) =
                self.partitions.add(vec![to_queued(task.clone())], self.now(), false).await?
            {
                return Ok(is_new);
            }
            if let Some(is_new) = self.store_in_keys(task.clone()).await? {
                return Ok(is_new);
            }
            self.partitions.forget_storage();
        }
        self.partitions.add(vec![to_queued(task)], self.now(), true).await?.ok_or_else(keeps_moving)
    }

    /// `None` if the task belongs in the partitions.
    async fn store_in_keys(&self, task: TaskRecord) -> Result<Option<bool>, TaskError> {
        let condition = if task.is_named || !task.after.is_empty() {
            let (queue, name) = (self.partitions.queue(), self.keys.one(KeyKind::Name, &task.id));
            let keys = [&QueueLayout::keys(queue)[..], std::slice::from_ref(&name)].concat();
            let found = read_each(&self.kv, &keys).await?;
            // A duplicate writes nothing, and does not need its dependencies to exist.
            if found.iter().any(|record| record.key == name) {
                return Ok(Some(false));
            }
            let layout = QueueLayout::decode(queue, &found);
            layout.partitioned().is_none().then(|| Change::from(layout.if_storage_unchanged()))
        } else {
            self.partitions.if_in_keys(&self.kv).await?
        };
        let Some(change) = condition else { return Ok(None) };
        let task = TaskRecord { after: self.unfinished(&task.after).await?, ..task };
        if self.submit_to_partition(std::slice::from_ref(&task)).await? {
            return Ok(Some(true));
        }
        let change = change.put(self.keys.stored(&task, false, self.now()), &task);
        let is_written = match task.is_named {
            true => self.commit_named(change, &task).await?,
            // Not retried: the error tells the caller whether the outcome is unknown.
            false => change.commit_known(&self.kv).await?,
        };
        // After a conflict, the next pass finds the name or the new layout.
        Ok(is_written.then_some(true))
    }

    /// For a queue that uses its keys, and has partitions for the tasks without features. False if the tasks
    /// must go to the keys.
    async fn submit_to_partition(&self, tasks: &[TaskRecord]) -> Result<bool, ClientError> {
        if tasks.iter().any(|task| task.is_named || !task.after.is_empty() || task.timeout_ms > 0) {
            return Ok(false);
        }
        self.partitions.submit(self.count_for_submissions().await?, tasks, self.now()).await
    }

    /// The dependencies that have not succeeded yet. Fails if one does not exist.
    async fn unfinished(&self, names: &[String]) -> Result<Vec<String>, TaskError> {
        let mut unfinished = Vec::new();
        for name in names {
            let found = self.kv.get(self.keys.one(KeyKind::Name, name)).await?.1;
            let found = found.ok_or_else(|| TaskError::Unknown { name: name.clone() })?;
            if !decode::<bool>(&found)? {
                unfinished.push(name.clone());
            }
        }
        Ok(unfinished)
    }

    /// Enqueues many tasks, up to 100 per write. Their `id` and `after` are ignored. After an error, the
    /// tasks that were already written stay in the queue.
    pub async fn submit_all(
        &self,
        tasks: impl IntoIterator<Item = NewTask>,
    ) -> Result<u64, TaskError> {
        self.kv.cluster_clock().wait().await?;
        let mut built = Vec::new();
        for task in tasks {
            built.push(self.build_task(
                NewTask { id: None, after: Vec::new(), ..task },
                TaskOptions::default(),
            )?);
        }
        let mut written = 0;
        self.write_all(built, &mut written).await.map(|()| written)
    }

    /// Like [`Queue::submit_all`], with options for each. Returns their IDs. If only some were
    /// written, the error has an unknown outcome.
    #[doc(hidden)]
    pub async fn submit_batch(
        &self,
        tasks: Vec<(NewTask, TaskOptions)>,
    ) -> Result<Vec<String>, TaskError> {
        self.kv.cluster_clock().wait().await?;
        let mut built = Vec::new();
        for (task, options) in tasks {
            built.push(self.build_task(
                NewTask { id: None, after: Vec::new(), ..task },
                options.keep_result(false),
            )?);
        }
        self.check_format(&built).await?;
        let (ids, mut written) = (built.iter().map(|task| task.id.clone()).collect(), 0);
        let result = self.write_all(built, &mut written).await;
        result.map(|()| ids).map_err(|error| error.after_changes(written > 0))
    }

    async fn write_all(
        &self,
        mut built: Vec<TaskRecord>,
        written: &mut u64,
    ) -> Result<(), TaskError> {
        let now = self.now();
        built.sort_by_cached_key(|task| self.keys.waiting(task, now));
        let is_due = |task: &TaskRecord| task.due_ms <= now;
        let mut rest = &built[..];
        while let Some(first) = rest.first() {
            let mut size = 0;
            let batch = rest.iter().take(MAX_BUNDLE_TASKS).take_while(|task| {
                size += size_of(task);
                size < MAX_BATCH_BYTES && is_due(task) == is_due(first)
            });
            let (now_written, later) = rest.split_at(batch.count().max(1));
            self.write_bundle(now_written, now).await?;
            *written += now_written.len() as u64;
            rest = later;
        }
        Ok(())
    }

    async fn write_bundle(&self, tasks: &[TaskRecord], now: u64) -> Result<(), TaskError> {
        for _ in 0..MAX_PASSES {
            let queued = tasks.iter().cloned().map(to_queued).collect();
            if self.partitions.add(queued, now, false).await?.is_some()
                || self.submit_to_partition(tasks).await?
            {
                return Ok(());
            }
            if let Some(change) = self.partitions.if_in_keys(&self.kv).await?
                && bundle::put(change, &self.keys, tasks, now).commit_known(&self.kv).await?
            {
                return Ok(());
            }
            self.partitions.forget_storage();
        }
        let queued = tasks.iter().cloned().map(to_queued).collect();
        self.partitions.add(queued, now, true).await?.map(drop).ok_or_else(keeps_moving)
    }

    pub(crate) fn build_task(
        &self,
        new: NewTask,
        options: TaskOptions,
    ) -> Result<TaskRecord, TaskError> {
        let is_named = new.id.is_some() || options.keeps_result;
        let (now, delay) = (self.now(), new.delay.min(MAX_DELAY).as_millis() as u64);
        let id = match new.id {
            Some(id) => id,
            // The UUIDs increase, so tasks with the same due time keep their order.
            None => ids::with_delay((self.new_id)(now), delay),
        };
        new.after.iter().chain([&id]).try_for_each(|name| check_name(name))?;
        let task = TaskRecord {
            id,
            is_named,
            payload: new.payload,
            priority: new.priority.min(9),
            due_ms: now + delay,
            attempts: new.attempts.max(1),
            backoff_ms: new.backoff.min(MAX_DELAY).as_millis() as u64,
            after: new.after,
            traceparent: options.traceparent,
            timeout_ms: options.timeout.min(MAX_DELAY).as_nanos().div_ceil(1_000_000) as u64,
            ..TaskRecord::default()
        };
        let bytes = size_of(&task);
        if bytes < MAX_BATCH_BYTES { Ok(task) } else { Err(TaskError::TooLarge { bytes }) }
    }

    /// Requeues a dead task with its attempts reset. Returns false if there is none with this ID.
    pub async fn retry(&self, id: &str) -> Result<bool, TaskError> {
        self.kv.cluster_clock().wait().await?;
        if self.retry_stored(id).await? {
            return Ok(true);
        }
        self.end_abandoned().await?;
        self.retry_stored(id).await
    }

    /// Stores what reports already show: that the tasks of dead workers no longer run.
    async fn end_abandoned(&self) -> Result<(), TaskError> {
        // The caller reports a partition that does not respond, if it needs it.
        drop(self.maintain_partitions(self.partition_count().await?).await);
        fail_abandoned(&self.kv, &self.keys, self.now()).await
    }

    async fn retry_stored(&self, id: &str) -> Result<bool, TaskError> {
        let Some(found) = self.kv.get(self.keys.one(KeyKind::Dead, id)).await?.1 else {
            return Ok(self
                .partitions
                .retry(self.partition_count().await?, id, self.now())
                .await?);
        };
        let now = self.now();
        let task = TaskRecord { begun: 0, due_ms: now, ..decode_task(&found)? };
        let change = requeue(Change::default().take(&found), &self.keys, &task, now);
        Ok(change.commit_known(&self.kv).await?)
    }
}

fn check_name(name: &str) -> Result<(), TaskError> {
    is_name(name).then_some(()).ok_or_else(|| TaskError::BadName { name: name.to_owned() })
}

/// The size of the stored JSON, in bytes.
pub(crate) fn size_of(task: &TaskRecord) -> usize {
    serde_json::to_vec(task).map_or(0, |text| text.len())
}

/// A submission starts again if the queue or its ID changes between its read and its write.
const MAX_PASSES: u32 = 8;

/// A hundred years.
pub(crate) const MAX_DELAY: Duration = Duration::from_secs(100 * 366 * 24 * 3_600);
