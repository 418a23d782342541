//! [`ExtractedQueue`]: the tasks and settings of one queue in a backup, from its keys, its partitions and
//! the outboxes of tables.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use bytes::Bytes;
use serde_json::json;
use synod_archive::{BackupError, Part, Reader};
use synod_base::GroupId;
use synod_feeds::task_of;
use synod_request::rows::{Body, Destination};
use synod_request::tasks::{Answer, Command, Query};
use synod_state::Machine;
use synod_state::kv::FrozenKv;
use synod_state::tasks::QueuePartition;
use synod_storage::engine::{EngineError, WriteBatch};
use synod_tables::{CATALOG_PREFIX, QUEUE_PREFIX};
use synod_tasks::{QueueItem, TASK_CURSOR_PREFIX, TASKS_PREFIX};

use super::outboxes::{Outboxes, read_outboxes};
use super::{ExtractError, ExtractedKeys, Scratch};
use crate::backup::catalog::catalog_records;

/// It reads from the scratch directory.
pub struct ExtractedQueue {
    prefix: String,
    keys: ExtractedKeys,
    partitions: Vec<QueuePartition>,
    cursor: Cursor,
    /// Of the backup.
    time_ms: u64,
    /// The tasks of committed transactions that had not reached the queue.
    undelivered: Vec<QueueItem>,
    /// The results of the tasks that such transactions have finished, by ID and instance.
    finished: BTreeMap<(String, u64), String>,
}

/// How far the items after those in keys have been read.
#[derive(Default)]
struct Cursor {
    partition: usize,
    last_key: Bytes,
    has_ended: bool,
}

impl ExtractedQueue {
    /// `open` must return the same backup each time.
    pub fn load(
        open: &dyn Fn() -> Result<Reader, BackupError>,
        name: &str,
        mut scratch: Scratch<'_>,
    ) -> Result<Self, ExtractError> {
        let prefix = format!("{TASKS_PREFIX}{name}/");
        let keys = ExtractedKeys::load(open()?, prefix.as_bytes(), &scratch)?;
        let mut backup = open()?;
        let table_name = format!("{QUEUE_PREFIX}{name}");
        let table = backup.manifest.capture.catalog.table(&table_name).ok();
        let groups = table.into_iter().flat_map(|table| &table.partitions).map(|one| one.group);
        // Without this key, the table is that of a deleted queue.
        let is_in_use = keys.get(format!("{prefix}partitions").as_bytes())?.is_some();
        // The file of a moment has only the kinds of tables that were asked for. A queue that has lost its
        // table is missing in the store's catalog too.
        if is_in_use && table.is_none() {
            let key = format!("{CATALOG_PREFIX}{table_name}");
            if catalog_records(&*scratch.engine)?.iter().any(|record| record.key == key) {
                return Err(ExtractError::NotFound(format!("partitions of queue {name}")));
            }
        }
        let groups = Vec::from_iter(groups.filter(|_| is_in_use));
        if !groups.is_empty() {
            let is_wanted = |part| matches!(part, Part::Keys(group) if groups.contains(&group));
            scratch.load(&mut backup, &is_wanted, &|_, _, _| Ok(()))?;
        }
        let (mut undelivered, mut finished) = (Vec::new(), BTreeMap::new());
        let is_own = |to: &Destination| matches!(to, Destination::Queue(queue) if queue == name);
        let Outboxes { messages, committed } = read_outboxes(open()?, &is_own)?;
        let (time_ms, mut partitions) = (backup.manifest.time_ms, Vec::new());
        let commit = Command::Decide { ids: committed, commit: true, now_ms: time_ms };
        for group in groups {
            // A partition keeps the changes in memory.
            let mut partition = QueuePartition::load(scratch.state(group))?;
            partition.execute(&commit, &mut WriteBatch::default())?;
            partitions.push(partition);
        }
        let cursors = if messages.is_empty() { BTreeMap::new() } else { cursors(&scratch, name)? };
        for (group, sequence, body) in messages {
            if let Body::Finish { id, instance, result } = body {
                finished.insert((id, instance), result);
            } else if cursors.get(&group) < Some(&sequence) {
                let task = task_of(group, sequence, body, time_ms).map(Box::new);
                undelivered.extend(task.map(|task| QueueItem::Task { task, is_dead: false }));
            }
        }
        let cursor = Cursor::default();
        Ok(ExtractedQueue { prefix, keys, partitions, cursor, time_ms, undelivered, finished })
    }

    /// The next page is the first again.
    pub fn rewind(&mut self) {
        self.keys.rewind();
        self.cursor = Cursor::default();
    }

    /// The next items, which may be none. `None` at the end.
    pub fn next_page(&mut self) -> Result<Option<Vec<QueueItem>>, ExtractError> {
        let Some(items) = self.next_in_queue()? else {
            let has_ended = std::mem::replace(&mut self.cursor.has_ended, true);
            return Ok((!has_ended).then(|| self.undelivered.clone()));
        };
        Ok(Some(items.into_iter().filter_map(|item| self.apply_finish(item)).collect()))
    }

    /// Only a task with an explicit ID leaves a trace when it succeeds.
    fn apply_finish(&self, item: QueueItem) -> Option<QueueItem> {
        let QueueItem::Task { task, .. } = &item else { return Some(item) };
        let Some(result) = self.finished.get(&(task.id.clone(), task.instance)) else {
            return Some(item);
        };
        let result = (!result.is_empty()).then(|| json!(result).to_string().into());
        task.is_named.then(|| QueueItem::Success { id: task.id.clone(), result })
    }

    fn next_in_queue(&mut self) -> Result<Option<Vec<QueueItem>>, ExtractError> {
        let Some(keys) = self.keys.next_page()? else { return self.next_in_partitions() };
        let mut items = Vec::new();
        for key in keys {
            items.extend(QueueItem::in_key(&key.name[self.prefix.len()..], key.value));
        }
        for item in &mut items {
            if let QueueItem::Success { id, result } = item {
                *result = self.keys.get(format!("{}result/{id}", self.prefix).as_bytes())?;
            }
        }
        Ok(Some(items))
    }

    fn next_in_partitions(&mut self) -> Result<Option<Vec<QueueItem>>, ExtractError> {
        let cursor = &mut self.cursor;
        let Some(partition) = self.partitions.get_mut(cursor.partition) else { return Ok(None) };
        let items = match partition.query(&Query::Export { after: cursor.last_key.clone() })? {
            Answer::Items(items) => items,
            _ => Vec::new(),
        };
        match items.last() {
            Some((key, _)) => cursor.last_key.clone_from(key),
            None => (cursor.partition, cursor.last_key) = (cursor.partition + 1, Bytes::new()),
        }
        let convert = |(_, item): (Bytes, Option<_>)| QueueItem::in_partition(item?, self.time_ms);
        Ok(Some(items.into_iter().filter_map(convert).collect()))
    }
}

/// The last sequence number that the queue has from each partition. The scratch engine must have the store.
fn cursors(scratch: &Scratch<'_>, queue: &str) -> Result<BTreeMap<GroupId, u64>, EngineError> {
    let (prefix, mut cursors) = (format!("{TASK_CURSOR_PREFIX}{queue}/"), BTreeMap::new());
    let store = FrozenKv::open(&*scratch.engine);
    store.map_err(|error| EngineError::Damaged(error.to_string()))?.events(&mut |_, event| {
        if let Some(group) = event.kv.key.strip_prefix(prefix.as_bytes())
            && let Ok(group) = String::from_utf8_lossy(group).parse()
            && let Ok(last) = serde_json::from_slice(&event.kv.value)
        {
            cursors.insert(GroupId(group), last);
        }
        ControlFlow::Continue(())
    })?;
    Ok(cursors)
}
