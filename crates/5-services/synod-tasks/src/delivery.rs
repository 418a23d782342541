//! Enqueues the tasks from the outboxes of table partitions, each once.
//!
//! One transaction writes the tasks and advances a cursor for each of their partitions. A cursor holds the
//! last sequence number, and never expires. A task whose explicit ID is taken is skipped.
//!
//! If the queue has been upgraded since the commit, its tasks go on to its partition (`partitions/fired.rs`).

use std::collections::BTreeMap;

use bytes::Bytes;
use synod_base::{GroupId, Revision};
use synod_client::{ClientError, Kv};
use synod_request::RequestError;
use synod_tables::{QueueLayout, TASK_CURSOR_PREFIX};

use crate::bundle::{self, MAX_BUNDLE_TASKS};
use crate::keys::{KeyKind, Keys};
use crate::names::{self, WRITES_PER_NAME};
use crate::queue::{Queue, TaskError, size_of};
use crate::record::TaskRecord;
use crate::txn::{Change, CommitOutcome, MAX_BATCH_BYTES, decode, read_each};

/// Delivers to one queue. Several of them may run at once.
pub struct TaskDelivery {
    queue: String,
    /// As last seen: the mod revision and the value.
    cursors: BTreeMap<GroupId, (Revision, Option<u64>)>,
    /// As last seen. Each transaction requires it to be unchanged.
    layout: Option<QueueLayout>,
    /// Of one transaction. It shrinks if the store has lower limits than the default.
    max_tasks: usize,
}

/// A task with its partition and its sequence number there.
pub type SequencedTask = (GroupId, u64, TaskRecord);

impl TaskDelivery {
    /// It accesses nothing yet.
    #[must_use]
    pub fn new(queue: &str) -> Self {
        let (cursors, max_tasks) = (BTreeMap::new(), usize::MAX);
        TaskDelivery { queue: queue.into(), cursors, layout: None, max_tasks }
    }

    /// The ID of an unnamed task. Tasks that are due at the same time run in the order of their IDs, and
    /// the time tells a lookup where the task's key is.
    #[must_use]
    pub fn generated_id(group: GroupId, sequence: u64, due_ms: u64) -> String {
        format!("{}-{sequence:016}@{due_ms}", group.0)
    }

    /// The tasks of a partition must be in order, and all its earlier ones must have been delivered.
    pub async fn deliver<K: Kv>(
        &mut self,
        kv: &K,
        mut tasks: Vec<SequencedTask>,
        now_ms: u64,
    ) -> Result<(), TaskError> {
        loop {
            self.read_cursors(kv, &tasks).await?;
            tasks.retain(|(group, sequence, _)| self.cursors[group].1 < Some(*sequence));
            if tasks.is_empty() {
                return Ok(());
            }
            let count = tasks.len().min(self.max_tasks);
            let layout = self.layout(kv).await?;
            let (change, is_upgraded) =
                (layout.if_storage_unchanged().into(), layout.partitioned().is_some());
            let (mut change, leases, lasts) = if is_upgraded {
                let (change, lasts) = Box::pin(self.put_fired(kv, change, &tasks[..count])).await?;
                (change, Vec::new(), lasts)
            } else {
                let (change, named, lasts) = self.first_change(change, &tasks[..count], now_ms);
                let queue_keys = Keys::of(&self.queue);
                let (change, leases) =
                    Box::pin(names::put_new(kv, &queue_keys, change, &named, now_ms)).await?;
                (change, leases, lasts)
            };
            let keys = Vec::from_iter(lasts.keys().map(|group| self.cursor_key(*group)));
            for (key, (group, last)) in keys.iter().zip(&lasts) {
                change = change.if_unchanged(key, self.cursors[group].0).put(key.clone(), last);
            }
            let outcome = change.commit_and_read(kv, keys[..1].iter()).await;
            if matches!(outcome, Ok((CommitOutcome::Conflict, _)) | Err(_)) {
                names::revoke(kv, &leases).await;
            }
            match outcome {
                Ok((CommitOutcome::Committed, written)) => {
                    let advanced = |(group, last)| (group, (written[0], Some(last)));
                    self.cursors.extend(lasts.into_iter().map(advanced));
                    if is_upgraded {
                        Box::pin(Queue::new(kv, &self.queue)?.import_all_fired()).await?;
                    }
                }
                Ok(_) => (self.cursors, self.layout) = Default::default(),
                Err(ClientError::Request(RequestError::TooLarge | RequestError::Refused(_)))
                    if count > 1 =>
                {
                    self.max_tasks = count / 2;
                }
                Err(error) => return Err(error.into()),
            }
        }
    }

    async fn layout<K: Kv>(&mut self, kv: &K) -> Result<QueueLayout, ClientError> {
        if let Some(known) = &self.layout {
            return Ok(known.clone());
        }
        let records = read_each(kv, &QueueLayout::keys(&self.queue)).await?;
        Ok(self.layout.insert(QueueLayout::decode(&self.queue, &records)).clone())
    }

    async fn read_cursors<K: Kv>(
        &mut self,
        kv: &K,
        tasks: &[SequencedTask],
    ) -> Result<(), TaskError> {
        let mut unknown = Vec::from_iter(tasks.iter().map(|(group, ..)| *group));
        unknown.dedup();
        unknown.retain(|group| !self.cursors.contains_key(group));
        let keys = Vec::from_iter(unknown.iter().map(|group| self.cursor_key(*group)));
        let stored = read_each(kv, &keys).await?;
        for (group, key) in unknown.into_iter().zip(keys) {
            let found = stored.iter().find(|found| found.key == key);
            let revision = found.map_or(Revision(0), |found| found.mod_revision);
            self.cursors.insert(group, (revision, found.map(decode).transpose()?));
        }
        Ok(())
    }

    /// Writes as many tasks as fit in a transaction. Returns the named ones, for which it leaves room, and
    /// the last sequence number of each partition.
    fn first_change(
        &self,
        change: Change,
        tasks: &[SequencedTask],
        now_ms: u64,
    ) -> (Change, Vec<TaskRecord>, BTreeMap<GroupId, u64>) {
        // The tasks of a bundle must sort together.
        let mut alike: BTreeMap<(u8, u64), Vec<TaskRecord>> = BTreeMap::new();
        let (mut named, mut lasts, mut bytes) = (Vec::new(), BTreeMap::new(), 0);
        for (count, (group, sequence, task)) in tasks.iter().enumerate() {
            bytes += size_of(task);
            let writes = lasts.len()
                + alike.len()
                + named.len() * WRITES_PER_NAME
                + count / MAX_BUNDLE_TASKS;
            if count > 0 && (bytes >= MAX_BATCH_BYTES || writes >= MAX_BUNDLE_TASKS) {
                break;
            }
            match task.is_named {
                true => named.push(task.clone()),
                false => alike.entry((task.priority, task.due_ms)).or_default().push(task.clone()),
            }
            lasts.insert(*group, *sequence);
        }
        let keys = Keys::of(&self.queue);
        let bundles = alike.values_mut().flat_map(|tasks| {
            synod_base::sort::by(tasks, |one, other| one.id.cmp(&other.id));
            tasks.chunks(MAX_BUNDLE_TASKS)
        });
        let change = bundles.fold(change, |all, some| bundle::put(all, &keys, some, now_ms));
        (change, named, lasts)
    }

    /// Like `first_change`, for an upgraded queue. Its partition skips the IDs that are taken there.
    async fn put_fired<K: Kv>(
        &self,
        kv: &K,
        mut change: Change,
        tasks: &[SequencedTask],
    ) -> Result<(Change, BTreeMap<GroupId, u64>), ClientError> {
        let (keys, mut bytes) = (Keys::of(&self.queue), 0);
        let fitting = tasks.iter().take(MAX_FIRED).take_while(|(.., task)| {
            bytes += size_of(task);
            bytes < MAX_BATCH_BYTES
        });
        let tasks = &tasks[..fitting.count().max(1)];
        let keys_of = |task: &TaskRecord| {
            [KeyKind::Fired, KeyKind::Name].map(|kind| keys.one(kind, &task.id))
        };
        let wanted = Vec::from_iter(tasks.iter().flat_map(|(.., task)| keys_of(task)));
        let found = read_each(kv, &wanted).await?;
        let mut taken = Vec::from_iter(found.into_iter().map(|found| found.key));
        for (.., task) in tasks {
            let [fired, name] = keys_of(task);
            if !taken.contains(&fired) && !taken.contains(&name) {
                change = change.put(fired.clone(), task);
                taken.push(fired);
            }
        }
        Ok((change, tasks.iter().map(|(group, sequence, _)| (*group, *sequence)).collect()))
    }

    fn cursor_key(&self, group: GroupId) -> Bytes {
        format!("{TASK_CURSOR_PREFIX}{}/{}", self.queue, group.0).into()
    }
}

/// With their cursors, they fit in a transaction's 128 operations.
const MAX_FIRED: usize = 32;
