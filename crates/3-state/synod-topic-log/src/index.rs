//! [`Index`]: numbered lists that stay in the engine, so that memory and startup do not grow with the log.
//!
//! Each segment has a list of positions, named by its file. The log has a list of aborted transactions. An
//! entry never changes, and is read from memory until the engine has it.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use synod_base::{Wire, lock, wire};
use synod_storage::engine::{Engine, EngineError, Space, WriteBatch};

use crate::records::decode;

/// The list of [`AbortedTxn`]. Files are numbered from 1.
pub(crate) const ABORTED: u64 = 0;

pub(crate) struct Index {
    engine: Arc<dyn Engine>,
    recent: Mutex<BTreeMap<Bytes, Bytes>>,
    /// The list and number of the last entry that could not be read.
    failed: Mutex<Option<(u64, u64)>>,
}

/// The start of a batch, and what precedes it in its segment. All fields ascend.
pub(crate) struct IndexEntry {
    pub position: u64,
    pub end_offset: i64,
    pub max_timestamp: i64,
}

/// Listed in the order of their markers.
pub(crate) struct AbortedTxn {
    pub producer_id: i64,
    pub first_offset: i64,
    pub marker_offset: i64,
    /// The last stable offset after the marker. No later entry starts before it.
    pub stable_offset: i64,
}

wire!(struct IndexEntry { position, end_offset, max_timestamp });
wire!(struct AbortedTxn { producer_id, first_offset, marker_offset, stable_offset });

impl Index {
    pub fn new(engine: Arc<dyn Engine>) -> Self {
        Index { engine, recent: Mutex::default(), failed: Mutex::default() }
    }

    pub fn put(&self, list: u64, number: u64, entry: &impl Wire, changes: &mut WriteBatch) {
        let (key, value) = (key(list, number), entry.to_bytes());
        changes.put(Space::Data, key.clone(), value.clone());
        lock(&self.recent).insert(key, value);
    }

    pub fn delete(list: u64, numbers: Range<u64>, changes: &mut WriteBatch) {
        numbers.for_each(|number| changes.delete(Space::Data, key(list, number)));
    }

    pub fn on_stored(&self, key: &Bytes) {
        lock(&self.recent).remove(key);
    }

    pub fn get<T: Wire>(&self, list: u64, number: u64) -> Result<T, EngineError> {
        let key = key(list, number);
        let recent = lock(&self.recent).get(&key).cloned();
        let value = if recent.is_some() { Ok(recent) } else { self.engine.get(Space::Data, &key) };
        value.and_then(|value| decode(value.unwrap_or_default())).inspect_err(|_| {
            *lock(&self.failed) = Some((list, number));
        })
    }

    pub fn take_failed(&self) -> Option<(u64, u64)> {
        lock(&self.failed).take()
    }

    /// The first number whose entry fails `is_before`, by binary search.
    pub fn partition_point<T: Wire>(
        &self,
        list: u64,
        Range { mut start, mut end }: Range<u64>,
        is_before: impl Fn(&T) -> bool,
    ) -> Result<u64, EngineError> {
        // Most reads are at the end of the log, so the last entry is tried first.
        let mut probe = end.saturating_sub(1);
        while start < end {
            match is_before(&self.get(list, probe)?) {
                true => start = probe + 1,
                false => end = probe,
            }
            probe = start.midpoint(end);
        }
        Ok(start)
    }
}

fn key(list: u64, number: u64) -> Bytes {
    [list.to_be_bytes(), number.to_be_bytes()].concat().into()
}
