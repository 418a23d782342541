//! Explicit IDs, and what rests on them: duplicates, results and dependencies.
//!
//! A task's ID is reserved until a day after the task was first due, and for as long as it can still run. A
//! result is kept for a day. Later commands delete what has expired.

use std::collections::BTreeSet;

use bytes::Bytes;
use synod_base::{Wire, wire};
use synod_request::tasks::{Answer, Item, Place, QueuedTask};

use super::keys::{
    EXPIRIES, canceled_key, dead_key, dependent_key, expiry_key, name_key, no_import_key,
    waiting_key,
};
use super::lists::{PAGE, decode};
use super::partition::{QueuePartition, Result};

/// The reservation of an ID.
struct Name {
    /// It lets a submitter recognize its task after a lost response.
    due_ms: u64,
    until_ms: u64,
    /// `None` while the task is in the partition.
    result: Option<String>,
}

wire!(struct Name { due_ms, until_ms, result });

impl QueuePartition {
    pub(super) fn add_all(&mut self, tasks: &[QueuedTask], submitted_ms: u64) -> Result<Answer> {
        for task in tasks.iter().filter(|task| task.needs_first_partition()) {
            if let Some(holder) = self.prepared.holder_of(&task.id) {
                return Ok(Answer::Locked(holder));
            }
            if let Some(due_ms) = self.taken_by(&task.id)? {
                return Ok(Answer::Duplicate { due_ms });
            }
            for id in &task.features.after {
                if let Some(holder) = self.prepared.holder_of(id) {
                    return Ok(Answer::Locked(holder));
                }
                let is_known = |name: Name| name.result.is_none() || name.until_ms > self.now_ms();
                if !self.name(id)?.is_some_and(is_known) {
                    return Ok(Answer::UnknownDependency(id.clone()));
                }
            }
        }
        tasks.iter().try_for_each(|task| self.add(task, submitted_ms))?;
        Ok(Answer::Done)
    }

    /// The task's ID must not be taken.
    pub(super) fn add(&mut self, task: &QueuedTask, submitted_ms: u64) -> Result<()> {
        self.reserve(task)?;
        match task.features.after.is_empty() {
            true => self.enqueue_new(task, submitted_ms),
            false => self.wait_or_enqueue(task.clone())?,
        }
        Ok(())
    }

    pub(super) fn import(&mut self, item: &Item, replace: bool) -> Result<Answer> {
        if replace {
            let Some((key, task, Place::Listed(_))) = self.find(item.id())? else {
                return Ok(Answer::Nothing);
            };
            self.cancel(&key, &task)?;
            // A dead task can have the ID of one that is queued.
            self.lists.take(&dead_key(item.id()))?;
        } else if self.taken_by(item.id())?.is_some() || self.find(item.id())?.is_some() {
            return Ok(Answer::Nothing);
        }
        match item {
            // Another importer was faster, and the task has been canceled since.
            Item::Task { task, .. }
                if !replace
                    && task.features.is_scheduled
                    && self.lists.get(&no_import_key(&task.id, task.due_ms))?.is_some() =>
            {
                return Ok(Answer::Nothing);
            }
            Item::Task { task, is_dead } => {
                self.reserve(task)?;
                match is_dead {
                    true => self.lists.insert(dead_key(&task.id), task.to_bytes()),
                    false => self.wait_or_enqueue((**task).clone())?,
                }
            }
            Item::Success { id, result, until_ms } => {
                self.free(id)?;
                self.store_success(
                    id,
                    Name { due_ms: 0, until_ms: *until_ms, result: Some(result.clone()) },
                )?;
            }
        }
        Ok(Answer::Done)
    }

    /// Removes a task and frees its ID. Its dependents wait for the next task with that ID.
    pub(super) fn cancel(&mut self, key: &Bytes, task: &QueuedTask) -> Result<()> {
        self.remove(key, task)?;
        if task.reserves_id()
            && let Some(name) = self.free(&task.id)?
            && task.features.is_scheduled
        {
            self.mark_canceled_for(no_import_key(&task.id, name.due_ms), DAY_MS)?;
        }
        Ok(())
    }

    /// When the task that has taken this ID was first due. `None` if a new task can have it.
    pub(super) fn taken_by(&self, id: &str) -> Result<Option<u64>> {
        let Some(Name { due_ms, until_ms, result }) = self.name(id)? else { return Ok(None) };
        let is_taken = until_ms > self.now_ms()
            || result.is_none() && self.lists.get(&dead_key(id))?.is_none();
        Ok(is_taken.then_some(due_ms))
    }

    pub(super) fn result_of(&self, id: &str, now_ms: u64) -> Result<Option<String>> {
        Ok(self.name(id)?.filter(|name| name.until_ms > now_ms).and_then(|name| name.result))
    }

    pub(super) fn record_success(&mut self, id: &str, result: &str) -> Result<()> {
        let (reserved, now_ms) = (self.free(id)?, self.now_ms());
        let (due_ms, mut until_ms) = reserved.map_or((0, 0), |name| (name.due_ms, name.until_ms));
        if until_ms <= now_ms || !result.is_empty() {
            until_ms = now_ms.saturating_add(DAY_MS);
        }
        self.store_success(id, Name { due_ms, until_ms, result: Some(result.into()) })
    }

    /// Tells the worker of a running attempt that a transaction has canceled it.
    pub(super) fn mark_canceled(&mut self, task: &QueuedTask) -> Result<()> {
        self.mark_canceled_for(canceled_key(&task.id, task.due_ms), CANCELED_MS)
    }

    fn mark_canceled_for(&mut self, key: Bytes, duration_ms: u64) -> Result<()> {
        if self.lists.get(&key)?.is_none() {
            self.expire_at(self.now_ms().saturating_add(duration_ms), &key);
            self.lists.insert(key, Bytes::new());
        }
        Ok(())
    }

    pub(super) fn canceled_among(&self, attempts: &[(String, u64)]) -> Result<Vec<(String, u64)>> {
        let mut canceled = Vec::new();
        for (id, due_ms) in attempts {
            canceled
                .extend(self.lists.get(&canceled_key(id, *due_ms))?.map(|_| (id.clone(), *due_ms)));
        }
        Ok(canceled)
    }

    /// Deletes a page of the expired records. It lets them gather for a second, to save reads.
    pub(super) fn delete_expired(&mut self) -> Result<()> {
        let now_ms = self.now_ms();
        if self.features_mut().next_expiry_ms.saturating_add(1_000) > now_ms {
            return Ok(());
        }
        let mut next_ms = u64::MAX;
        for (entry, _) in self.lists.page(EXPIRIES, &[], &mut { PAGE })? {
            next_ms = entry[1..].first_chunk().copied().map_or(0, u64::from_be_bytes);
            if next_ms > now_ms {
                break;
            }
            self.lists.take(&entry.slice(9..))?;
            self.lists.remove(entry, 0);
        }
        self.features_mut().next_expiry_ms = next_ms;
        Ok(())
    }

    pub(super) fn remove_waiting(&mut self, task: &QueuedTask) -> Result<()> {
        for dependency in &task.features.after {
            self.lists.take(&dependent_key(dependency, &task.id))?;
        }
        self.lists.take(&waiting_key(&task.id)).map(drop)
    }

    fn name(&self, id: &str) -> Result<Option<Name>> {
        self.lists.get(&name_key(id))?.map(decode).transpose()
    }

    /// The task replaces an earlier one that is dead or has succeeded.
    fn reserve(&mut self, task: &QueuedTask) -> Result<()> {
        if task.reserves_id() {
            if self.free(&task.id)?.is_some() {
                self.lists.take(&dead_key(&task.id))?;
            }
            let until_ms = task.due_ms.max(self.now_ms()).saturating_add(DAY_MS);
            let name = Name { due_ms: task.due_ms, until_ms, result: None };
            self.lists.insert(name_key(&task.id), name.to_bytes());
        }
        Ok(())
    }

    fn free(&mut self, id: &str) -> Result<Option<Name>> {
        let key = name_key(id);
        let name: Option<Name> = self.lists.take(&key)?.map(decode).transpose()?;
        if let Some(Name { until_ms, result: Some(_), .. }) = &name {
            self.lists.remove(expiry_key(*until_ms, &key), 0);
        }
        Ok(name)
    }

    /// The ID must be free. The dependents that waited only for it are enqueued, and a claim finds them due.
    fn store_success(&mut self, id: &str, name: Name) -> Result<()> {
        let key = name_key(id);
        self.expire_at(name.until_ms, &key);
        self.lists.insert(key, name.to_bytes());
        let from = dependent_key(id, "");
        // No byte of a text is 0xff.
        let mut entries =
            self.lists.keys_between(from.clone(), [&from[..], &[0xff]].concat().into())?;
        entries.sort_unstable();
        for entry in entries {
            let key = waiting_key(&String::from_utf8_lossy(&entry[from.len()..]));
            self.lists.remove(entry, 0);
            let Some(waiting) = self.lists.take(&key)? else { continue };
            let mut task: QueuedTask = decode(waiting)?;
            task.features.after.retain(|dependency| dependency != id);
            match task.features.after.is_empty() {
                true => self.enqueue(&task, false),
                false => self.lists.insert(key, task.to_bytes()),
            }
        }
        Ok(())
    }

    fn wait_or_enqueue(&mut self, mut task: QueuedTask) -> Result<()> {
        let mut seen = BTreeSet::new();
        for id in std::mem::take(&mut task.features.after) {
            if seen.insert(id.clone()) && self.result_of(&id, self.now_ms())?.is_none() {
                self.lists.replace(dependent_key(&id, &task.id), Bytes::new())?;
                task.features.after.push(id);
            }
        }
        match task.features.after.is_empty() {
            true => self.enqueue(&task, false),
            false => self.lists.replace(waiting_key(&task.id), task.to_bytes())?,
        }
        Ok(())
    }

    fn expire_at(&mut self, at_ms: u64, key: &[u8]) {
        let next_ms = &mut self.features_mut().next_expiry_ms;
        *next_ms = at_ms.min(*next_ms);
        self.lists.insert(expiry_key(at_ms, key), Bytes::new());
    }
}

/// The item in a record of the list of names.
pub(super) fn success_in(key: &[u8], value: Bytes) -> Result<Option<Item>> {
    let (id, Name { until_ms, result, .. }) = (String::from_utf8_lossy(&key[1..]), decode(value)?);
    Ok(result.map(|result| Item::Success { id: id.into_owned(), result, until_ms }))
}

const DAY_MS: u64 = 24 * 3_600_000;
/// A worker has this long to learn that its attempt was canceled.
const CANCELED_MS: u64 = 600_000;
