//! [`Lists`]: ordered lists of records in an engine. A key's first byte names its list.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;
use synod_base::{Wire, wire};
use synod_request::tasks::MAX_TASKS;
use synod_storage::engine::{Engine, EngineError, Space, WriteBatch};

pub(super) struct Lists {
    engine: Arc<dyn Engine>,
    unwritten: BTreeMap<Bytes, Option<Bytes>>,
    /// The unwritten keys that the engine lacks. Their removal needs no tombstone.
    new_keys: BTreeSet<Bytes>,
    /// The size of all changes since the last write, including those that were undone.
    changed_bytes: usize,
    /// By list, a key with no record before it. A scan from the list's start would have to skip the
    /// tombstones of all tasks that have run since the engine's last compaction.
    starts: BTreeMap<u8, Bytes>,
    totals: Totals,
}

#[derive(Default)]
struct Totals {
    /// By list.
    counts: BTreeMap<u32, u64>,
    value_bytes: u64,
}

wire!(struct Totals { counts, value_bytes });

/// What one command or query may still read. The record that exceeds the bytes is the last.
#[derive(Clone, Copy)]
pub(super) struct Budget {
    pub records: usize,
    pub bytes: usize,
}

impl Lists {
    pub fn load(engine: Arc<dyn Engine>) -> Result<Self, EngineError> {
        let totals = engine.get(Space::Meta, TOTALS)?.map(decode).transpose()?.unwrap_or_default();
        let (unwritten, new_keys, changed_bytes, starts) = Default::default();
        Ok(Lists { engine, unwritten, new_keys, changed_bytes, starts, totals })
    }

    /// The key must be unused.
    pub fn insert(&mut self, key: Bytes, value: Bytes) {
        let count = self.totals.counts.entry(key[0].into()).or_default();
        if *count == 0 || self.starts.get(&key[0]).is_some_and(|start| key < *start) {
            self.starts.insert(key[0], key.clone());
        }
        *count += 1;
        self.totals.value_bytes += value.len() as u64;
        self.changed_bytes += key.len() + value.len();
        if self.unwritten.insert(key.clone(), Some(value)).is_none() {
            self.new_keys.insert(key);
        }
    }

    /// The key must have a value of this size.
    pub fn remove(&mut self, key: Bytes, value_bytes: usize) {
        *self.totals.counts.entry(key[0].into()).or_default() -= 1;
        self.totals.value_bytes -= value_bytes as u64;
        self.changed_bytes += key.len();
        if self.new_keys.remove(&key) {
            self.unwritten.remove(&key);
        } else {
            self.unwritten.insert(key, None);
        }
    }

    pub fn replace(&mut self, key: Bytes, value: Bytes) -> Result<(), EngineError> {
        self.take(&key)?;
        self.insert(key, value);
        Ok(())
    }

    /// Removes a record, if it exists, and returns its value.
    pub fn take(&mut self, key: &Bytes) -> Result<Option<Bytes>, EngineError> {
        Ok(self.get(key)?.inspect(|value| self.remove(key.clone(), value.len())))
    }

    pub fn get(&self, key: &Bytes) -> Result<Option<Bytes>, EngineError> {
        match self.unwritten.get(key) {
            Some(value) => Ok(value.clone()),
            None if self.count(key[0]) == 0 => Ok(None),
            None => self.engine.get(Space::Data, key),
        }
    }

    /// The first records of a list whose keys follow `after`.
    pub fn page(
        &mut self,
        list: u8,
        after: &[u8],
        budget: &mut Budget,
    ) -> Result<Vec<(Bytes, Bytes)>, EngineError> {
        let start = self.starts.get(&list).cloned().unwrap_or_else(|| vec![list].into());
        let from = start.clone().max([after, &[0]].concat().into());
        let (count, mut page) = (self.count(list), Vec::new());
        if count == 0 || from[0] != list || budget.is_spent() {
            return Ok(page);
        }
        let mut add = |key: &[u8], value: &[u8]| {
            if !budget.is_spent() {
                budget.spend(value.len());
                page.push((Bytes::copy_from_slice(key), Bytes::copy_from_slice(value)));
            }
            let is_complete = budget.is_spent() || page.len() as u64 == count;
            if is_complete { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        };
        let fresh = self.unwritten.range(from.clone()..).take_while(|(key, _)| key[0] == list);
        let mut fresh = fresh.filter_map(|(key, value)| Some((key, value.as_ref()?))).peekable();
        self.engine.scan(Space::Data, &from, Some(&[list + 1]), &mut |key, value| {
            while let Some((key, value)) = fresh.next_if(|(fresh, _)| fresh[..] <= *key) {
                add(key, value)?;
            }
            match self.unwritten.contains_key(key) {
                true => ControlFlow::Continue(()),
                false => add(key, value),
            }
        })?;
        let _complete_or_not = fresh.try_for_each(|(key, value)| add(key, value));
        if let Some((first, _)) = page.first().filter(|_| from == start) {
            self.starts.insert(list, first.clone());
        }
        Ok(page)
    }

    /// The keys in `from..to`, which must be in one list.
    pub fn keys_between(&self, from: Bytes, to: Bytes) -> Result<Vec<Bytes>, EngineError> {
        let mut keys = Vec::new();
        if self.count(from[0]) == 0 {
            return Ok(keys);
        }
        self.engine.scan(Space::Data, &from, Some(&to[..]), &mut |key, _| {
            if !self.unwritten.contains_key(key) {
                keys.push(Bytes::copy_from_slice(key));
            }
            ControlFlow::Continue(())
        })?;
        let fresh = self.unwritten.range(from..to).filter(|(_, value)| value.is_some());
        keys.extend(fresh.map(|(key, _)| key.clone()));
        Ok(keys)
    }

    pub fn flush(&self, batch: &mut WriteBatch) {
        for (key, value) in &self.unwritten {
            match value {
                Some(value) => batch.put(Space::Data, key.clone(), value.clone()),
                None => batch.delete(Space::Data, key.clone()),
            }
        }
        batch.put(Space::Meta, TOTALS, self.totals.to_bytes());
    }

    pub fn on_written(&mut self) {
        (self.unwritten, self.new_keys, self.changed_bytes) = Default::default();
    }

    pub fn changed_bytes(&self) -> usize {
        self.changed_bytes
    }

    pub fn count(&self, list: u8) -> u64 {
        self.totals.counts.get(&list.into()).copied().unwrap_or(0)
    }

    pub fn value_bytes(&self) -> u64 {
        self.totals.value_bytes
    }
}

impl Budget {
    pub fn spend(&mut self, value_bytes: usize) {
        (self.records, self.bytes) = (self.records - 1, self.bytes.saturating_sub(value_bytes));
    }

    pub fn is_spent(&self) -> bool {
        self.records == 0 || self.bytes == 0
    }
}

pub(super) fn decode<T: Wire>(bytes: Bytes) -> Result<T, EngineError> {
    T::from_bytes(bytes)
        .map_err(|error| EngineError::Damaged(format!("cannot decode a queue's record: {error}")))
}

pub(super) const PAGE: Budget = Budget { records: MAX_TASKS, bytes: 1024 * 1024 };

/// In `Space::Meta`.
const TOTALS: &[u8] = b"t";
