//! [`RowCache`]: copies of rows for direct reads, which must not wait for the engine.
//!
//! A row is added only when a query follows a direct read that missed it. So a replica without direct reads
//! keeps nothing, and a batch of queries adds the rows of at most one.

use std::collections::BTreeMap;

use bytes::Bytes;
use synod_request::rows::{Answer, Key, Query};

use super::Rows;

#[derive(Default)]
pub(super) struct RowCache {
    /// `None` for a row that does not exist. A write removes its row.
    rows: BTreeMap<Key, Option<Bytes>>,
    /// The reads of the last direct read that missed.
    wanted: Vec<Key>,
    size_bytes: usize,
    limit_bytes: usize,
}

impl Rows {
    /// Answers a read of a few cached rows. `None` if it needs a query, which also reports any refusal.
    pub fn query_cached(&mut self, query: &Query) -> Option<Answer> {
        let Query::Txn(txn) = query else { return None };
        if txn.keys().count() > MAX_KEYS || self.deadlines.may_have_passed() {
            return None;
        }
        if !txn.keys().chain(&txn.reads).all(|key| self.cache.rows.contains_key(key)) {
            self.cache.wanted.clear();
            self.cache.wanted.extend(txn.reads.iter().map(|key| Key::from_stored(key.stored())));
            return None;
        }
        self.evaluate(txn).ok().filter(|answer| matches!(answer, Answer::Txn(_)))
    }

    /// Sets how much memory the cached rows may take.
    pub fn limit_cache(&mut self, bytes: usize) {
        self.cache.limit_bytes = bytes;
        self.cache.clear_if_full();
    }

    /// The memory that the cached rows take.
    #[must_use]
    pub fn cache_bytes(&self) -> usize {
        self.cache.size_bytes
    }
}

impl RowCache {
    pub fn get(&self, key: &Key) -> Option<&Option<Bytes>> {
        self.rows.get(key)
    }

    pub fn on_answered(&mut self, query: &Query, answer: &Answer) {
        let (Query::Txn(txn), Answer::Txn(result)) = (query, answer) else { return };
        if txn.reads != self.wanted || txn.reads.iter().any(Key::is_deadline) {
            return;
        }
        for (key, value) in self.wanted.drain(..).zip(&result.values) {
            let bytes = row_bytes(&key, value);
            // The value itself may keep a whole block of the engine in memory.
            let copy = || value.as_deref().map(Bytes::copy_from_slice);
            if bytes <= MAX_ROW_BYTES && self.rows.insert(key, copy()).is_none() {
                self.size_bytes += bytes;
            }
        }
        self.clear_if_full();
    }

    pub fn remove(&mut self, key: &Key) {
        if let Some(value) = self.rows.remove(key) {
            self.size_bytes -= row_bytes(key, &value);
        }
    }

    /// A miss costs only an ordinary query, so there is no order of eviction.
    fn clear_if_full(&mut self) {
        if self.size_bytes > self.limit_bytes.min(MAX_BYTES) {
            self.rows.clear();
            self.size_bytes = 0;
        }
    }
}

fn row_bytes(key: &Key, value: &Option<Bytes>) -> usize {
    ENTRY_BYTES + key.stored().len() + value.as_ref().map_or(0, Bytes::len)
}

const MAX_KEYS: usize = 8;
const MAX_ROW_BYTES: usize = 16 * 1024;

/// Freeing this much takes about a millisecond.
const MAX_BYTES: usize = 4 * 1024 * 1024;

/// What the map and the allocator add to a row.
const ENTRY_BYTES: usize = 160;
