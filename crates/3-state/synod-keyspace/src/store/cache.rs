//! The leader's cell cache: all unflushed cells, and recently used ones.
//!
//! It is sharded so that neither resizing nor eviction causes a long pause.

use std::sync::Arc;

use hashbrown::HashTable;
use hashbrown::hash_table::Entry;
use synod_storage::engine::{Engine, EngineError};

use super::filter::Filter;
use crate::cell::{Cell, prefetch};
use crate::cells;
use crate::hashing::Seed;
use crate::header::KEY;

pub(crate) struct Cache {
    pub(super) engine: Arc<dyn Engine>,
    seed: Seed,
    shards: Vec<Shard>,
    pub(super) filter: Filter,
    stored_patches: u64,
    /// For all shards together.
    pub budget_bytes: usize,
}

#[derive(Default)]
struct Shard {
    /// Index 1 holds key cells, index 0 all others. Pages are fewer and hotter, and stay cached when kept
    /// apart.
    slots: [HashTable<Slot>; 2],
    /// An upper bound on the shard's size in bytes.
    load: usize,
    /// The bytes that the last eviction could not free.
    pinned: usize,
    /// The map to evict from first; alternates.
    first: usize,
}

/// One line of the processor's cache.
#[repr(align(64))]
pub(super) struct Slot {
    pub cell: Cell,
    /// The number of the last patch that changed the cell.
    pub patch: u64,
    is_used: bool,
}

const _: () = assert!(size_of::<Slot>() == 64);

impl Cache {
    pub(super) fn new(engine: Arc<dyn Engine>, seed: u64) -> Self {
        let (seed, shards) = (Seed(seed), (0..SHARDS).map(|_| Shard::default()).collect());
        let filter = Filter::new(seed);
        Cache { engine, seed, shards, filter, stored_patches: 0, budget_bytes: 1024 * 1024 }
    }

    /// Also returns the shard's byte count, to which the caller adds any growth.
    pub(super) fn slot(&mut self, key: &[u8]) -> Result<(&mut Slot, &mut usize), EngineError> {
        let (seed, budget) = (self.seed, self.budget_bytes / SHARDS);
        let hash = seed.hash(key);
        let shard = &mut self.shards[shard_of(hash)];
        if shard.load > budget.max(shard.pinned * 3 / 2) {
            shard.evict(budget * 3 / 4, self.stored_patches, &mut self.filter);
        }
        let is_it = |slot: &Slot| slot.cell.has_key(key);
        let slots = &mut shard.slots[usize::from(key[0] == KEY)];
        let slot = match slots.entry(hash, is_it, |slot| seed.hash(slot.cell.key())) {
            Entry::Occupied(mut found) => {
                found.get_mut().is_used = true;
                found
            }
            Entry::Vacant(place) => {
                let cell = fetch(key, &*self.engine, &mut self.filter)?;
                let slot = Slot { cell, patch: 0, is_used: false };
                shard.load += slot.bytes();
                place.insert(slot)
            }
        };
        Ok((slot.into_mut(), &mut shard.load))
    }

    /// The cell's value, if that is known without the engine. It neither adds nor evicts a slot.
    pub(super) fn cached(&mut self, key: &[u8]) -> Option<Option<&[u8]>> {
        let hash = self.seed.hash(key);
        let slots = &mut self.shards[shard_of(hash)].slots[usize::from(key[0] == KEY)];
        let Some(slot) = slots.find_mut(hash, |slot| slot.cell.has_key(key)) else {
            return self.filter.rules_out(key).then_some(None);
        };
        slot.is_used = true;
        Some(slot.cell.value())
    }

    /// Whether there is such a cell, if that is known without the engine.
    pub(super) fn has(&self, key: &[u8]) -> Option<bool> {
        let hash = self.seed.hash(key);
        let slots = &self.shards[shard_of(hash)].slots[usize::from(key[0] == KEY)];
        let slot = slots.find(hash, |slot| slot.cell.has_key(key));
        slot.map(|slot| slot.cell.value().is_some())
    }

    pub fn hash(&self, key: &[u8]) -> u64 {
        self.seed.hash(key)
    }

    /// Has the processor fetch the slots and values of the keys of these hashes.
    pub fn prefetch_keys(&self, hashes: &[u64]) {
        let find = |hash: &u64| self.shards[shard_of(*hash)].slots[1].find(*hash, |_| true);
        let firsts = hashes.iter().filter_map(|hash| find(hash)?.cell.key().first());
        std::hint::black_box(firsts.fold(0, |sum, byte| sum ^ byte));
        hashes.iter().filter_map(|hash| find(hash)?.cell.value()).for_each(prefetch);
    }

    pub(super) fn on_stored(&mut self, patches: u64) {
        if std::mem::replace(&mut self.stored_patches, patches) != patches {
            self.shards.iter_mut().for_each(|shard| shard.pinned = 0);
        }
    }

    pub fn bytes(&self) -> usize {
        self.shards.iter().map(|shard| shard.load).sum()
    }
}

#[inline(never)]
fn fetch(key: &[u8], engine: &dyn Engine, filter: &mut Filter) -> Result<Cell, EngineError> {
    if filter.rules_out(key) {
        return Ok(Cell::new(key, None));
    }
    let stored = cells::read(engine, key)?.map(|(value, _)| value);
    if stored.is_none() {
        filter.on_missing(key);
    }
    Ok(Cell::new(key, stored.as_deref()))
}

/// Uses the middle bits, because the hash table uses the lowest and the highest.
fn shard_of(hash: u64) -> usize {
    (hash >> 40) as usize % SHARDS
}

impl Shard {
    /// Evicts down to `target` bytes, starting with cells unused since the last eviction.
    #[cold]
    fn evict(&mut self, target: usize, stored_patches: u64, filter: &mut Filter) {
        self.load = self.slots.iter().flatten().map(Slot::bytes).sum();
        self.first ^= 1;
        for kind in (0..4).map(|step| (self.first + step) % 2) {
            self.slots[kind].retain(|slot| {
                let stays = std::mem::take(&mut slot.is_used)
                    || slot.patch > stored_patches
                    || self.load <= target;
                self.load -= if stays { 0 } else { slot.bytes() };
                if !stays && slot.cell.value().is_some() {
                    filter.add(slot.cell.key());
                }
                stays
            });
        }
        self.pinned = if self.load > target { self.load } else { 0 };
    }
}

impl Slot {
    fn bytes(&self) -> usize {
        SLOT_BYTES + self.cell.heap_bytes()
    }
}

const SHARDS: usize = 64;

/// What a slot takes in a map that is partly empty.
const SLOT_BYTES: usize = 150;
