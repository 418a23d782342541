//! The puts that ranges have read from the engine.
//!
//! The history is ordered by revision, so every key of a range is a separate search of the engine. An event
//! never changes, and only the index decides which events are read, so nothing here is ever invalidated.

use std::collections::{HashMap, VecDeque};
use std::hash::{BuildHasherDefault, Hasher};
use std::hint::black_box;

use synod_base::{MemoryBudget, MemoryUse, lock};
use synod_storage::engine::EngineError;

use super::KeyValue;
use super::machine::Kv;
use super::record::EventId;
use super::selection::Selected;

/// Evicts in the order of insertion.
#[derive(Default)]
pub(super) struct ValueCache {
    /// Never iterated, so its order has no effect.
    puts: HashMap<EventId, KeyValue, BuildHasherDefault<IdHasher>>,
    order: VecDeque<EventId>,
    bytes: u64,
    max_bytes: u64,
}

#[doc(hidden)]
impl Kv {
    /// The part of the block cache's share that is set aside for values.
    #[must_use]
    pub fn cache_limit_bytes(memory: &MemoryBudget) -> u64 {
        (memory.limit_bytes(MemoryUse::BlockCache) / 8).min(MAX_BYTES)
    }

    /// Starts an empty cache of values. A store is opened without one.
    pub fn set_cache_limit(&mut self, max_bytes: u64) {
        *lock(&self.cache) = ValueCache { max_bytes, ..ValueCache::default() };
    }

    /// The memory that cached values use.
    #[must_use]
    pub fn cached_bytes(&self) -> u64 {
        lock(&self.cache).bytes
    }

    /// Brings the puts that are in memory into the CPU's cache. The cache misses of these loops overlap,
    /// while those of the loader cannot, because each clone is an atomic write.
    pub(super) fn prefetch(&self, puts: &[Selected]) {
        if puts.len() < 2 {
            return;
        }
        let cache = lock(&self.cache);
        let mut found: Vec<&KeyValue> = Vec::with_capacity(puts.len());
        for put in puts {
            if let Selected::Stored(id) = put {
                let recent = self.window.get(*id).map(|event| &event.kv);
                found.extend(recent.or_else(|| cache.puts.get(id)));
            }
        }
        for kv in found {
            // `is_unique` reads the record's reference count.
            black_box((kv.key.is_unique(), kv.key.first().copied(), kv.value.last().copied()));
            for byte in kv.value.iter().step_by(CACHE_LINE_BYTES).take(PREFETCHED_LINES) {
                black_box(*byte);
            }
        }
    }

    /// Returns a function that loads the puts of one range.
    pub(super) fn cached_loader(&self) -> impl FnMut(EventId) -> Result<KeyValue, EngineError> {
        let mut cache = lock(&self.cache);
        move |id: EventId| {
            if let Some(event) = self.window.get(id) {
                return Ok(event.kv.clone());
            }
            if let Some(kv) = cache.puts.get(&id) {
                return Ok(kv.clone());
            }
            let kv = self.load(id)?.kv;
            cache.insert(id, &kv);
            Ok(kv)
        }
    }
}

impl ValueCache {
    fn insert(&mut self, id: EventId, kv: &KeyValue) {
        if cost(kv) > self.max_bytes {
            return;
        }
        self.bytes += cost(kv);
        while self.bytes > self.max_bytes
            && let Some(oldest) = self.order.pop_front()
        {
            self.bytes -= self.puts.remove(&oldest).as_ref().map_or(0, cost);
        }
        self.order.push_back(id);
        self.puts.insert(id, kv.clone());
    }
}

/// One multiplication for each number. The store assigns the IDs, so they need no keyed hash.
#[derive(Default)]
struct IdHasher(u64);

impl Hasher for IdHasher {
    fn write(&mut self, bytes: &[u8]) {
        for byte in bytes {
            self.write_u64(u64::from(*byte));
        }
    }

    fn write_u32(&mut self, number: u32) {
        self.write_u64(u64::from(number));
    }

    fn write_u64(&mut self, number: u64) {
        let product = u128::from(self.0 ^ number) * 0x9e37_79b9_7f4a_7c15;
        self.0 = (product >> 64) as u64 ^ product as u64;
    }

    fn finish(&self) -> u64 {
        self.0
    }
}

fn cost(kv: &KeyValue) -> u64 {
    ENTRY_BYTES + (kv.key.len() + kv.value.len()) as u64
}

const CACHE_LINE_BYTES: usize = 64;

/// The CPU prefetches the rest of a longer value while it is copied.
const PREFETCHED_LINES: usize = 8;

/// A slot in a half-empty table, one in the queue, and the record's header.
const ENTRY_BYTES: u64 = 320;

/// Also bounds how long the table's growth holds up the event loop.
const MAX_BYTES: u64 = 64 * 1024 * 1024;
