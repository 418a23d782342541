//! [`Index`]: the keys of a partition's ready and delayed tasks, by ID.
//!
//! A task's key ends with an increasing number, which tells without a read whether the task was stored
//! after the index was started. Earlier tasks are added in key order, or when they move.

use bytes::Bytes;
use synod_base::Wire;
use synod_request::tasks::QueuedTask;
use synod_storage::engine::EngineError;

use super::lists::{Lists, decode};

pub(super) struct Index {
    /// The last number without an entry; `None` until the index is started.
    started_after: Option<u64>,
    /// Earlier tasks have an entry too, up to this key.
    filled_to: Bytes,
}

impl Index {
    pub fn load(lists: &Lists) -> Result<Self, EngineError> {
        let stored = lists.get(&Bytes::from_static(START))?;
        let filled_to = lists.get(&Bytes::from_static(FILLED_TO))?.unwrap_or_default();
        Ok(Index { started_after: stored.map(decode).transpose()?, filled_to })
    }

    pub fn start(&mut self, lists: &mut Lists, last_number: u64) {
        if self.started_after.is_none() {
            self.started_after = Some(last_number);
            lists.insert(Bytes::from_static(START), last_number.to_bytes());
        }
    }

    pub fn filled_to(&self) -> &[u8] {
        &self.filled_to
    }

    /// Adds the tasks that directly follow `filled_to`.
    pub fn fill(
        &mut self,
        lists: &mut Lists,
        page: Vec<(Bytes, Bytes)>,
    ) -> Result<(), EngineError> {
        for (key, value) in page {
            if !self.covers(&key) {
                lists.insert(entry(&decode::<QueuedTask>(value)?.id, 0, &key), Bytes::new());
            }
            self.filled_to = key;
        }
        lists.take(&Bytes::from_static(FILLED_TO))?;
        lists.insert(Bytes::from_static(FILLED_TO), self.filled_to.clone());
        Ok(())
    }

    pub fn insert(&self, lists: &mut Lists, id: &str, key: &[u8]) {
        if self.covers(key) {
            lists.insert(entry(id, 0, key), Bytes::new());
        }
    }

    pub fn remove(&self, lists: &mut Lists, id: &str, key: &[u8]) {
        if self.covers(key) {
            lists.remove(entry(id, 0, key), 0);
        }
    }

    fn covers(&self, key: &[u8]) -> bool {
        let number = key.last_chunk().copied().map_or(0, u64::from_be_bytes);
        self.started_after.is_some_and(|last| number > last) || key <= self.filled_to()
    }
}

/// The key of an indexed task.
pub(super) fn key_of(lists: &Lists, id: &str) -> Result<Option<Bytes>, EngineError> {
    let from = entry(id, 0, &[]);
    let entries = lists.keys_between(from.clone(), entry(id, 1, &[]))?;
    Ok(entries.into_iter().min().map(|found| found.slice(from.len()..)))
}

/// An ID has at most 255 bytes.
fn entry(id: &str, separator: u8, key: &[u8]) -> Bytes {
    [&[ENTRIES, id.len() as u8][..], id.as_bytes(), &[separator], key].concat().into()
}

/// The list that follows those of the tasks.
pub(super) const ENTRIES: u8 = 13;
const START: &[u8] = &[14];
const FILLED_TO: &[u8] = &[14, 0];
