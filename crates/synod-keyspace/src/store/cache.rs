//! The cells in a leader's memory: all that the engine does not have yet, and those that were used of late.
//!
//! It is many small maps, so that neither growing nor clearing one holds up the node.

use std::sync::Arc;

use synod_storage::engine::{Engine, EngineError};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::cells;
use crate::hashing::{CellMap, Seeded};

pub(crate) struct Cache {
    pub(super) engine: Arc<dyn Engine>,
    seed: u64,
    shards: Vec<Shard>,
    stored_patches: u64,
    /// For all shards together.
    pub budget_bytes: usize,
}

struct Shard {
    slots: CellMap<Slot>,
    /// Its bytes, or more.
    load: usize,
    /// What had to stay when it was last cleared.
    pinned: usize,
}

pub(super) struct Slot {
    pub cell: Option<Vec<u8>>,
    /// The last one that has changed it.
    pub patch: u64,
    is_used: bool,
}

impl Cache {
    pub(super) fn new(engine: Arc<dyn Engine>, seed: u64) -> Self {
        let shard = |_| Shard { slots: CellMap::with_hasher(Seeded(!seed)), load: 0, pinned: 0 };
        let shards = (0..SHARDS).map(shard).collect();
        Cache { engine, seed, shards, stored_patches: 0, budget_bytes: 1024 * 1024 }
    }

    /// With the count of bytes to which its growth is to be added.
    pub(super) fn slot(&mut self, key: &[u8]) -> Result<(&mut Slot, &mut usize), EngineError> {
        let (place, budget) = (self.shard_of(key), self.budget_bytes / SHARDS);
        let shard = &mut self.shards[place];
        if shard.load > budget.max(shard.pinned * 3 / 2) {
            shard.clear(budget * 3 / 4, self.stored_patches);
        }
        if !shard.slots.contains_key(key) {
            let cell = cells::read(&*self.engine, key)?.map(|(cell, _)| cell.into());
            let slot = Slot { cell, patch: 0, is_used: false };
            shard.load += slot.bytes(key);
            return Ok((shard.slots.entry(key.into()).or_insert(slot), &mut shard.load));
        }
        let slot = shard.slots.get_mut(key).expect("it was just seen");
        slot.is_used = true;
        Ok((slot, &mut shard.load))
    }

    /// Whether there is such a cell, if that is known without the engine.
    pub(super) fn has(&self, key: &[u8]) -> Option<bool> {
        self.shards[self.shard_of(key)].slots.get(key).map(|slot| slot.cell.is_some())
    }

    pub(super) fn on_stored(&mut self, patches: u64) {
        if std::mem::replace(&mut self.stored_patches, patches) != patches {
            self.shards.iter_mut().for_each(|shard| shard.pinned = 0);
        }
    }

    pub fn bytes(&self) -> usize {
        self.shards.iter().map(|shard| shard.load).sum()
    }

    fn shard_of(&self, key: &[u8]) -> usize {
        xxh3_64_with_seed(key, self.seed) as usize % SHARDS
    }
}

impl Shard {
    /// Down to so many bytes; first go those that were not used since the last time.
    fn clear(&mut self, goal: usize, stored_patches: u64) {
        self.load = self.slots.iter().map(|(key, slot)| slot.bytes(key)).sum();
        for _round in 0..2 {
            self.slots.retain(|key, slot| {
                let stays = std::mem::take(&mut slot.is_used)
                    || slot.patch > stored_patches
                    || self.load <= goal;
                self.load -= if stays { 0 } else { slot.bytes(key) };
                stays
            });
        }
        self.pinned = if self.load > goal { self.load } else { 0 };
    }
}

impl Slot {
    fn bytes(&self, key: &[u8]) -> usize {
        SLOT_BYTES + key.len() + self.cell.as_ref().map_or(0, Vec::capacity)
    }
}

const SHARDS: usize = 64;

/// What a slot takes in its map, and the allocator for its parts.
const SLOT_BYTES: usize = 96;
