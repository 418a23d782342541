//! [`PackedCells`]: small cells that the engine also has, stored back to back in a queue of blocks.
//!
//! A record has a state, the lengths of its key and value, and then both. Records are only appended. Space is
//! reclaimed by emptying the oldest block, so a cell costs about ten bytes beyond its own.

use std::collections::VecDeque;

use hashbrown::HashTable;

use crate::cell::Cell;
use crate::hashing::Seed;

#[derive(Default)]
pub(super) struct PackedCells {
    index: HashTable<Address>,
    blocks: Blocks,
    /// Of all records, including the removed ones.
    record_bytes: usize,
    removed_bytes: usize,
}

/// A record's offset in all blocks that there have ever been. It wraps around.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Address(u32);

#[derive(Default)]
struct Blocks {
    queue: VecDeque<Vec<u8>>,
    /// The address of the oldest block.
    start: u32,
}

impl PackedCells {
    #[inline]
    pub fn find(&self, hash: u64, key: &[u8]) -> Option<Address> {
        self.index.find(hash, |at| parts(self.blocks.tail(*at)).0 == key).copied()
    }

    /// Returns the value, and marks the cell as used.
    #[inline]
    pub fn read(&mut self, at: Address) -> &[u8] {
        let record = self.blocks.tail_mut(at);
        record[0] = USED;
        parts(record).1
    }

    /// The first byte of the record that probably has this hash, for prefetching.
    #[inline]
    pub fn first_byte(&self, hash: u64) -> Option<&u8> {
        self.blocks.tail(*self.index.find(hash, |_| true)?).first()
    }

    /// Returns false if the cell is absent or does not fit. Its key must not be here yet.
    pub fn insert(&mut self, seed: Seed, cell: &Cell, is_used: bool) -> bool {
        let (key, Some(value)) = (cell.key(), cell.value()) else { return false };
        if key.len() + value.len() > MAX_CELL_BYTES || self.blocks.queue.len() >= MAX_BLOCKS {
            return false;
        }
        let at = self.blocks.append(if is_used { USED } else { UNUSED }, key, value);
        let blocks = &self.blocks;
        self.index.insert_unique(seed.hash(key), at, |at| seed.hash(parts(blocks.tail(*at)).0));
        self.record_bytes += HEAD_BYTES + key.len() + value.len();
        true
    }

    pub fn remove(&mut self, hash: u64, key: &[u8]) -> Option<Cell> {
        let blocks = &self.blocks;
        let (at, _) =
            self.index.find_entry(hash, |at| parts(blocks.tail(*at)).0 == key).ok()?.remove();
        let record = self.blocks.tail_mut(at);
        record[0] = REMOVED;
        let value = parts(record).1;
        self.removed_bytes += HEAD_BYTES + key.len() + value.len();
        Some(Cell::new(key, Some(value)))
    }

    /// Frees the space of removed records, with work in proportion to the bytes that were just inserted.
    pub fn compact(&mut self, seed: Seed, inserted_bytes: usize) {
        for _ in 0..(REMOVED_SHARE * inserted_bytes).div_ceil(BLOCK_BYTES) {
            if REMOVED_SHARE * self.removed_bytes <= self.record_bytes {
                break;
            }
            self.empty_oldest_block(seed, &mut |_, state| state);
        }
    }

    /// Makes at most one pass to get down to `target_bytes`. Cells that were used since the last pass stay.
    pub fn evict(&mut self, seed: Seed, target_bytes: usize, mut on_evicted: impl FnMut(&[u8])) {
        for _ in 0..self.blocks.queue.len() {
            if self.bytes() <= target_bytes {
                break;
            }
            self.empty_oldest_block(seed, &mut |key, state| {
                if state == USED {
                    return UNUSED;
                }
                on_evicted(key);
                REMOVED
            });
        }
        let (blocks, count) = (&self.blocks, self.index.len());
        self.index.shrink_to(2 * count, |at| seed.hash(parts(blocks.tail(*at)).0));
    }

    pub fn bytes(&self) -> usize {
        self.record_bytes + INDEX_BYTES * self.index.len()
    }

    /// Appends each of its cells again, unless its new state is `REMOVED`.
    fn empty_oldest_block(&mut self, seed: Seed, new_state: &mut dyn FnMut(&[u8], u8) -> u8) {
        let Some(block) = self.blocks.queue.pop_front() else { return };
        let (start, mut offset) = (self.blocks.start, 0);
        self.blocks.start = start.wrapping_add(BLOCK_BYTES as u32);
        self.record_bytes -= block.len();
        while let Some(&state) = block.get(offset) {
            let (key, value) = parts(&block[offset..]);
            let (at, length) =
                (Address(start + offset as u32), HEAD_BYTES + key.len() + value.len());
            offset += length;
            if state == REMOVED {
                self.removed_bytes -= length;
                continue;
            }
            let Ok(mut entry) = self.index.find_entry(seed.hash(key), |own| *own == at) else {
                unreachable!("the index has every record that is not removed");
            };
            let state = new_state(key, state);
            if state == REMOVED {
                entry.remove();
            } else {
                *entry.get_mut() = self.blocks.append(state, key, value);
                self.record_bytes += length;
            }
        }
    }
}

impl Blocks {
    /// The bytes from this record to the end of its block.
    #[inline]
    fn tail(&self, at: Address) -> &[u8] {
        let offset = at.0.wrapping_sub(self.start) as usize;
        &self.queue[offset / BLOCK_BYTES][offset % BLOCK_BYTES..]
    }

    #[inline]
    fn tail_mut(&mut self, at: Address) -> &mut [u8] {
        let offset = at.0.wrapping_sub(self.start) as usize;
        &mut self.queue[offset / BLOCK_BYTES][offset % BLOCK_BYTES..]
    }

    fn append(&mut self, state: u8, key: &[u8], value: &[u8]) -> Address {
        let length = HEAD_BYTES + key.len() + value.len();
        if self.queue.back().is_none_or(|block| block.len() + length > BLOCK_BYTES) {
            self.queue.push_back(Vec::with_capacity(BLOCK_BYTES));
        }
        let last = self.queue.len() - 1;
        let block = &mut self.queue[last];
        let offset = last * BLOCK_BYTES + block.len();
        block.extend_from_slice(&[state, key.len() as u8, value.len() as u8]);
        block.extend_from_slice(key);
        block.extend_from_slice(value);
        Address(self.start.wrapping_add(offset as u32))
    }
}

/// The key and the value of the record with which these bytes begin.
#[inline]
fn parts(record: &[u8]) -> (&[u8], &[u8]) {
    let (key, rest) = record[HEAD_BYTES..].split_at(usize::from(record[1]));
    (key, &rest[..usize::from(record[2])])
}

/// The states of a record.
const REMOVED: u8 = 0;
const UNUSED: u8 = 1;
const USED: u8 = 2;

const HEAD_BYTES: usize = 3;
const MAX_CELL_BYTES: usize = u8::MAX as usize;

/// A power of two, so that addresses wrap around between two blocks.
const BLOCK_BYTES: usize = 8 * 1024;
/// Half of all addresses.
const MAX_BLOCKS: usize = (1 << 31) / BLOCK_BYTES;

/// What an address takes in an index that is partly empty.
const INDEX_BYTES: usize = 12;

/// Compaction starts when more than one byte in this many belongs to a removed record.
const REMOVED_SHARE: usize = 4;

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn it_agrees_with_a_map_and_reuses_space_while_addresses_wrap_around() {
        let (seed, mut rng) = (Seed(1), fastrand::Rng::with_seed(1));
        let (mut packed, mut model) = (PackedCells::default(), BTreeMap::<Vec<u8>, Vec<u8>>::new());
        packed.blocks.start = 0_u32.wrapping_sub(20 * BLOCK_BYTES as u32);
        for step in 1..=20_000 {
            let key = rng.u32(..1000).to_string().into_bytes();
            let (hash, old) = (seed.hash(&key), model.remove(&key));
            assert_eq!(packed.find(hash, &key).map(|at| packed.read(at).to_vec()), old);
            assert_eq!(packed.remove(hash, &key).as_ref().and_then(Cell::value), old.as_deref());
            let value = vec![rng.u8(..); rng.usize(..300)];
            let fits = packed.insert(seed, &Cell::new(&key, Some(&value[..])), rng.bool());
            assert_eq!(fits, key.len() + value.len() <= MAX_CELL_BYTES);
            packed.compact(seed, value.len());
            model.extend(fits.then_some((key, value)));
            assert!(packed.bytes() < 200_000);
            if step % 5000 == 0 {
                packed.evict(seed, 0, |key| assert!(model.remove(key).is_some()));
            }
        }
        assert!(!model.is_empty(), "used cells survive one pass");
        for _ in 0..2 {
            packed.evict(seed, 0, |key| assert!(model.remove(key).is_some()));
        }
        assert_eq!((model.len(), packed.bytes()), (0, 0));
    }
}
