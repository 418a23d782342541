//! [`Rows`]: what a rule has read and wants to change, which becomes one transaction.
//!
//! Every row that was read is a condition of that transaction. So a rule is right under any concurrency if it
//! is right for one snapshot.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;
use synod_tables::{Expect, TableError, Transaction, TxnTask};

use super::call::invalid;
use super::records::{RunRecord, TaskPurpose, run_key};

pub(super) struct Rows {
    pub now_ms: u64,
    found: BTreeMap<String, Option<Bytes>>,
    writes: BTreeMap<String, Option<Bytes>>,
    /// Each with its delay.
    new_tasks: Vec<(String, u64)>,
    canceled_tasks: Vec<String>,
}

/// Why a rule has not come to its end.
#[derive(Debug)]
pub(super) enum Halt {
    /// It must run again, on a snapshot that also has this key.
    Unread(String),
    Error(TableError),
}

impl From<TableError> for Halt {
    fn from(error: TableError) -> Self {
        Halt::Error(error)
    }
}

impl Rows {
    pub fn new(found: BTreeMap<String, Option<Bytes>>, now_ms: u64) -> Self {
        let (writes, new_tasks, canceled_tasks) = Default::default();
        Rows { now_ms, found, writes, new_tasks, canceled_tasks }
    }

    /// It does not see the rule's writes.
    pub fn get<T: DeserializeOwned>(&self, key: &str) -> Result<Option<T>, Halt> {
        let value = self.found.get(key).ok_or_else(|| Halt::Unread(key.into()))?;
        Ok(value.as_ref().map(|value| decode(key, value)).transpose()?)
    }

    pub fn run(&self, id: &str) -> Result<Option<RunRecord>, Halt> {
        self.get(&run_key(id))
    }

    /// Returns the size of the value.
    pub fn put(&mut self, key: String, value: &impl Serialize) -> u64 {
        let value = serde_json::to_vec(value).expect("records have only strings as keys");
        let size = value.len() as u64;
        self.writes.insert(key, Some(value.into()));
        size
    }

    pub fn delete(&mut self, key: String) {
        self.writes.insert(key, None);
    }

    /// Also moves the run to the list of its state.
    pub fn save(&mut self, run: &RunRecord) -> Result<(), Halt> {
        let old = self.run(&run.info.id)?.map(|old| (old.info.list_key(), old.concern()));
        if old != Some((run.info.list_key(), run.concern())) {
            self.writes.extend(old.map(|(key, _)| (key, None)));
            self.put(run.info.list_key(), &run.concern());
        }
        self.put(run_key(&run.info.id), run);
        Ok(())
    }

    pub fn enqueue(&mut self, task: String, delay_ms: u64) {
        self.new_tasks.push((task, delay_ms));
    }

    pub fn cancel(&mut self, task: String) {
        self.canceled_tasks.push(task);
    }

    pub fn has_changes(&self) -> bool {
        !(self.writes.is_empty() && self.new_tasks.is_empty() && self.canceled_tasks.is_empty())
    }

    /// Its steps come after those of `txn`.
    pub fn add_to(self, mut txn: Transaction, table: &str, queue: &str) -> Transaction {
        for (key, value) in self.found {
            txn = txn.when(table, key, value.map_or(Expect::Absent, Expect::Value));
        }
        for (key, value) in self.writes {
            txn = match value {
                Some(value) => txn.put(table, key, value),
                None => txn.delete(table, key),
            };
        }
        for (id, delay_ms) in self.new_tasks {
            let task = TxnTask::new(TaskPurpose::CONTINUE).id(id).require_new();
            txn = txn.enqueue(
                queue,
                task.attempts(TASK_ATTEMPTS).delay(Duration::from_millis(delay_ms)),
            );
        }
        self.canceled_tasks.iter().fold(txn, |txn, id| txn.cancel(queue, id))
    }

    /// Commits to a table in memory, and returns the IDs of the new and of the canceled tasks.
    #[cfg(test)]
    pub fn apply(self, table: &mut BTreeMap<String, Bytes>) -> (Vec<(String, u64)>, Vec<String>) {
        for (key, value) in self.writes {
            match value {
                Some(value) => table.insert(key, value),
                None => table.remove(&key),
            };
        }
        (self.new_tasks, self.canceled_tasks)
    }
}

pub(super) fn decode<T: DeserializeOwned>(key: &str, value: &[u8]) -> Result<T, TableError> {
    serde_json::from_slice(value)
        .map_err(|error| invalid(format!("the row {key:?} of a run cannot be read: {error}")))
}

/// A run's task has few attempts, so that its pauses stay short. The leader replaces it when it is dead.
pub const TASK_ATTEMPTS: u32 = 3;
