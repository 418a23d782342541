//! The leader's cell cache: all unflushed cells, and recently used ones.
//!
//! It is sharded so that neither resizing nor eviction causes a long pause. A cell is either in a slot, where
//! it can change, or packed (`packed.rs`). A shard with many keys packs the small ones that are flushed.

use std::sync::Arc;

use hashbrown::HashTable;
use synod_storage::engine::{Engine, EngineError};

use super::filter::Filter;
use super::packed::PackedCells;
use crate::cell::{Cell, prefetch};
use crate::cells;
use crate::hashing::Seed;
use crate::header::{KEY, owner_of};

pub(crate) struct Cache {
    pub(super) engine: Arc<dyn Engine>,
    seed: Seed,
    shards: Vec<Shard>,
    pub(super) filter: Filter,
    stored_patches: u64,
    /// The IDs from here on were allocated by the current command, so the engine has no cell of theirs.
    pub(super) first_new_id: u64,
    /// The sum of the shards' loads, which the host asks for after every task.
    load: usize,
    /// For all shards together.
    pub budget_bytes: usize,
}

#[derive(Default)]
struct Shard {
    /// Index 1 holds key cells, index 0 all others. Pages are fewer and hotter, and stay cached when kept
    /// apart.
    slots: [HashTable<Slot>; 2],
    packed: PackedCells,
    /// The key cells that the last packing left in slots.
    unpacked_count: usize,
    /// An upper bound on the shard's size in bytes.
    load: usize,
    /// The bytes that the last eviction could not free.
    pinned: usize,
    /// Which of the two maps and the packed cells to evict from first; rotates.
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

/// The byte counts of a slot's shard and of the whole cache.
type Loads<'a> = [&'a mut usize; 2];

const _: () = assert!(size_of::<Slot>() == 64);

impl Cache {
    pub(super) fn new(engine: Arc<dyn Engine>, seed: u64) -> Self {
        let (seed, shards) = (Seed(seed), (0..SHARDS).map(|_| Shard::default()).collect());
        let filter = Filter::new(seed);
        Cache {
            engine,
            seed,
            shards,
            filter,
            stored_patches: 0,
            first_new_id: u64::MAX,
            load: 0,
            budget_bytes: 1024 * 1024,
        }
    }

    /// The cell's value, from the engine if need be.
    #[inline]
    pub(super) fn value(&mut self, key: &[u8]) -> Result<Option<&[u8]>, EngineError> {
        let hash = self.make_room(key);
        if key[0] == KEY
            && let Some(at) = self.shards[shard_of(hash)].packed.find(hash, key)
        {
            return Ok(Some(self.shards[shard_of(hash)].packed.read(at)));
        }
        Ok(self.slot_at(hash, key)?.0.cell.value())
    }

    /// Also returns the byte counts, to which the caller adds any growth.
    #[inline(always)]
    pub(super) fn slot(&mut self, key: &[u8]) -> Result<(&mut Slot, Loads<'_>), EngineError> {
        let hash = self.make_room(key);
        self.slot_at(hash, key)
    }

    /// Packs and evicts in the key's shard if that is due, and returns the key's hash.
    #[inline(always)]
    fn make_room(&mut self, key: &[u8]) -> u64 {
        let (hash, budget) = (self.seed.hash(key), self.budget_bytes / SHARDS);
        let shard = &mut self.shards[shard_of(hash)];
        let (key_count, before) = (shard.slots[1].len(), shard.load);
        // Pages and receipts are never packed, and are most of the lookups.
        if key[0] == KEY
            && (key_count > MAX_KEY_SLOTS || 2 * key_count * SLOT_BYTES > budget)
            && key_count > shard.unpacked_count * 5 / 4
        {
            shard.pack(self.seed, self.stored_patches);
        }
        if shard.load > budget && shard.load > shard.pinned * 3 / 2 {
            shard.evict(self.seed, budget * 3 / 4, self.stored_patches, &mut self.filter);
        }
        self.load = self.load + shard.load - before;
        hash
    }

    #[inline(always)]
    fn slot_at(&mut self, hash: u64, key: &[u8]) -> Result<(&mut Slot, Loads<'_>), EngineError> {
        let (seed, shard) = (self.seed, &mut self.shards[shard_of(hash)]);
        let is_it = |slot: &Slot| slot.cell.has_key(key);
        let slots = &mut shard.slots[usize::from(key[0] == KEY)];
        let slot = match slots.find_entry(hash, is_it) {
            Ok(mut found) => {
                found.get_mut().is_used = true;
                found
            }
            Err(absent) => {
                let (cell, is_used) = match shard.packed.remove(hash, key) {
                    Some(cell) => (cell, true),
                    None if is_new(key, self.first_new_id) => (Cell::new(key, None), false),
                    None => (fetch(key, &*self.engine, &mut self.filter)?, false),
                };
                let slot = Slot { cell, patch: 0, is_used };
                shard.load += slot.bytes();
                self.load += slot.bytes();
                absent.into_table().insert_unique(hash, slot, |slot| seed.hash(slot.cell.key()))
            }
        };
        Ok((slot.into_mut(), [&mut shard.load, &mut self.load]))
    }

    /// The cell's value, if that is known without the engine. It neither adds nor evicts a slot.
    pub(super) fn cached(&mut self, key: &[u8]) -> Option<Option<&[u8]>> {
        let hash = self.seed.hash(key);
        let Shard { slots, packed, .. } = &mut self.shards[shard_of(hash)];
        let slots = &mut slots[usize::from(key[0] == KEY)];
        let Some(slot) = slots.find_mut(hash, |slot| slot.cell.has_key(key)) else {
            return match packed.find(hash, key) {
                Some(at) => Some(Some(packed.read(at))),
                None if is_new(key, self.first_new_id) => Some(None),
                None => self.filter.rules_out(key).then_some(None),
            };
        };
        slot.is_used = true;
        Some(slot.cell.value())
    }

    /// Whether the cache knows that there is no such cell.
    pub(super) fn is_absent(&self, key: &[u8]) -> bool {
        let hash = self.seed.hash(key);
        let slots = &self.shards[shard_of(hash)].slots[usize::from(key[0] == KEY)];
        let slot = slots.find(hash, |slot| slot.cell.has_key(key));
        slot.is_some_and(|slot| slot.cell.value().is_none())
    }

    pub fn hash(&self, key: &[u8]) -> u64 {
        self.seed.hash(key)
    }

    /// Has the processor fetch the slots and values of the keys of these hashes.
    pub fn prefetch_keys(&self, hashes: &[u64]) {
        let find = |hash: &u64| self.shards[shard_of(*hash)].slots[1].find(*hash, |_| true);
        let firsts = hashes.iter().filter_map(|hash| match find(hash) {
            Some(slot) => slot.cell.key().first(),
            None => self.shards[shard_of(*hash)].packed.first_byte(*hash),
        });
        std::hint::black_box(firsts.fold(0, |sum, byte| sum ^ byte));
        hashes.iter().filter_map(|hash| find(hash)?.cell.value()).for_each(prefetch);
    }

    pub(super) fn on_stored(&mut self, patches: u64) {
        if std::mem::replace(&mut self.stored_patches, patches) != patches {
            self.shards.iter_mut().for_each(|shard| shard.pinned = 0);
        }
    }

    pub fn bytes(&self) -> usize {
        self.load
    }
}

fn is_new(key: &[u8], first_new_id: u64) -> bool {
    owner_of(key).is_some_and(|id| id >= first_new_id)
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
    #[cold]
    fn pack(&mut self, seed: Seed, stored_patches: u64) {
        let (packed, slots) = (&mut self.packed, &mut self.slots[1]);
        let (before, count, mut freed) = (packed.bytes(), slots.len(), 0);
        slots.retain(|slot| {
            let moves =
                slot.patch <= stored_patches && packed.insert(seed, &slot.cell, slot.is_used);
            freed += if moves { slot.bytes() } else { 0 };
            !moves
        });
        slots.shrink_to(count, |slot| seed.hash(slot.cell.key()));
        packed.compact(seed, packed.bytes() - before);
        self.unpacked_count = slots.len();
        // A rollback can grow a cell without adding to the load.
        self.load = (self.load + packed.bytes()).saturating_sub(before + freed);
    }

    /// Evicts down to `target` bytes, starting with cells unused since the last eviction.
    #[cold]
    fn evict(&mut self, seed: Seed, target: usize, stored_patches: u64, filter: &mut Filter) {
        self.load =
            self.packed.bytes() + self.slots.iter().flatten().map(Slot::bytes).sum::<usize>();
        self.first = (self.first + 1) % 3;
        for kind in (0..6).map(|step| (self.first + step) % 3) {
            if kind == self.slots.len() {
                let in_slots = self.load - self.packed.bytes();
                self.packed.evict(seed, target.saturating_sub(in_slots), |key| filter.add(key));
                self.load = in_slots + self.packed.bytes();
                continue;
            }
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
        self.unpacked_count = self.unpacked_count.min(self.slots[1].len());
        self.pinned = if self.load > target { self.load } else { 0 };
    }
}

impl Slot {
    fn bytes(&self) -> usize {
        SLOT_BYTES + self.cell.heap_bytes()
    }
}

const SHARDS: usize = 64;

/// A shard packs its keys above this count, or when their slots take half of its budget. All shards together
/// have room for the cells that await a flush.
const MAX_KEY_SLOTS: usize = 3000;

/// What a slot takes in a map that is partly empty.
const SLOT_BYTES: usize = 150;
