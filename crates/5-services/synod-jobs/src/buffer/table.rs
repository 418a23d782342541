//! The combine table: open addressing over slots of 32 bytes.
//!
//! A slot holds the first sixteen bytes of its key and a value of up to eight bytes, so a hit on a
//! short key touches one cache line. Longer keys and values live in an arena beside the slots;
//! nothing is allocated per key. The table never decides to grow: it reports that it is full and
//! its owner either gives it room or sorts it into a run.
//!
//! A table doubles when 5/8 of its slots are used. After the first run it is allocated once at the
//! memory limit and filled to 7/8, because longer probes cost less than more runs.

use crate::buffer::slot::{
    EMPTY, EMPTY_SLOT, INLINE_VALUE_BYTES, SORT_BYTES_PER_KEY, Slot, group_by_partition, sort_slots,
};
use crate::error::JobError;
use crate::hash::{HEAD_BYTES, Head, TableHash, head_bytes, head_within, home, words};
use crate::reserve::reserve;
use crate::run::record;
use std::ops::Range;

const FIRST_SLOTS: usize = 1 << 12;
/// The pairs whose arena bytes are fetched at once when they are read in sorted order.
const PREFETCH_PAIRS: usize = 32;
/// A table with more slots is not expected to be in the CPU's caches.
const CACHED_SLOTS: usize = 1 << 19;

/// The number of keys that are looked up together: one for each bit of a mask.
const BATCH: usize = u64::BITS as usize;

/// A pending lookup: the key's head, its length and the first slot to probe.
#[derive(Clone, Copy)]
struct Lookup {
    head: Head,
    len: u32,
    home: u32,
}

impl Slot {
    /// Whether its key has this head and length, which identify a key that is no longer than a head.
    #[inline]
    fn is(&self, wanted: &Lookup) -> bool {
        let head = words(&self.head);
        // A single comparison, to reduce branch mispredictions.
        let differs = (head[0] ^ wanted.head[0]) | (head[1] ^ wanted.head[1]);
        differs | u64::from(self.len ^ wanted.len) == 0
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Upsert {
    /// Combined into the value that was there, or inserted as a new key.
    Done,
    /// The table is full and unchanged.
    Full,
}

/// Keys with one combined value each.
pub(crate) struct CombineTable {
    slots: Vec<Slot>,
    arena: Vec<u8>,
    keys: usize,
    /// Less than the number of slots, so that every probe ends.
    max_keys: usize,
    value_len: usize,
    hash: TableHash,
}

/// The size of a table that uses all of its memory.
#[derive(Debug, Clone, Copy)]
pub(crate) struct TableSize {
    pub keys: usize,
    arena_bytes: usize,
}

impl CombineTable {
    /// An empty table for values of exactly `value_len` bytes.
    pub(crate) fn new(value_len: usize, seed: u64) -> CombineTable {
        CombineTable {
            slots: vec![EMPTY_SLOT; FIRST_SLOTS],
            arena: Vec::new(),
            keys: 0,
            max_keys: FIRST_SLOTS / 8 * 5,
            value_len,
            hash: TableHash::new(seed),
        }
    }

    /// Combines a value into its key's.
    #[inline]
    pub(crate) fn upsert(
        &mut self,
        head: Head,
        key: &[u8],
        value: &[u8],
        combine: impl FnOnce(&mut [u8], &[u8]),
    ) -> Upsert {
        let home = home(self.hash.hash(head, key), self.slots.len());
        self.upsert_from(home, head, key, value, combine)
    }

    /// Combines one value into each key's, where the keys are ranges of a buffer. Returns how many keys
    /// it took: all, or those before the one that found it full.
    ///
    /// The slots of some keys are fetched before any is looked at: each is a cache miss, together they
    /// take hardly longer than one.
    #[inline]
    pub(crate) fn upsert_each(
        &mut self,
        buffer: &[u8],
        keys: &[[u32; 2]],
        value: &[u8],
        combine: impl Fn(&mut [u8], &[u8]),
    ) -> usize {
        let key_at = |&[start, end]: &[u32; 2]| (start as usize, end as usize);
        let mut batch = [Lookup { head: Head::default(), len: 0, home: 0 }; BATCH];
        for (number, keys) in keys.chunks(BATCH).enumerate() {
            for (wanted, key) in batch.iter_mut().zip(keys) {
                let (start, end) = key_at(key);
                let head = head_within(buffer, start, end);
                let hash = if end - start <= HEAD_BYTES {
                    self.hash.hash_head(head)
                } else {
                    self.hash.hash(head, &buffer[start..end])
                };
                let home = home(hash, self.slots.len()) as u32;
                *wanted = Lookup { head, len: (end - start) as u32, home };
            }
            let batch = &mut batch[..keys.len()];
            self.prefetch(batch);
            if self.slots.len() > CACHED_SLOTS {
                self.skip_other_keys(batch);
            }
            for (at, wanted) in batch.iter().enumerate() {
                if value.len() <= INLINE_VALUE_BYTES
                    && wanted.len as usize <= HEAD_BYTES
                    && let Some(slot) = self.find_short(wanted)
                {
                    combine(&mut slot.value[..value.len()], value);
                    continue;
                }
                let (start, end) = key_at(&keys[at]);
                let (home, key) = (wanted.home as usize, &buffer[start..end]);
                // Inserting a key never moves another.
                if self.upsert_from(home, wanted.head, key, value, &combine) == Upsert::Full {
                    return number * BATCH + at;
                }
            }
        }
        keys.len()
    }

    /// Loads the first slot of each probe.
    #[inline]
    fn prefetch(&self, batch: &[Lookup]) {
        let slots = batch.iter().filter_map(|key| self.slots.get(key.home as usize));
        std::hint::black_box(slots.fold(0, |sum, slot| sum ^ slot.len));
    }

    /// Advances each probe of a non-empty batch to the first slot that is empty or may hold its key. The
    /// probes take turns and no branch depends on a single slot, so their cache misses overlap.
    fn skip_other_keys(&self, batch: &mut [Lookup]) {
        let slots = self.slots.as_slice();
        let mut unfinished = u64::MAX >> (BATCH - batch.len());
        while unfinished != 0 {
            let mut round = std::mem::take(&mut unfinished);
            while round != 0 {
                let at = round.trailing_zeros();
                round &= round - 1;
                let wanted = &mut batch[at as usize];
                let slot = &slots[wanted.home as usize];
                let step = u32::from(!slot.is(wanted)) & u32::from(slot.len != EMPTY);
                let next = wanted.home + step;
                wanted.home = if next as usize == slots.len() { 0 } else { next };
                unfinished |= u64::from(step) << at;
            }
        }
    }

    /// The slot of a key that is no longer than a head, if it is there.
    #[inline]
    fn find_short(&mut self, wanted: &Lookup) -> Option<&mut Slot> {
        let slots = &mut self.slots[..];
        let mut index = wanted.home as usize;
        loop {
            let slot = &slots[index];
            if slot.is(wanted) {
                return Some(&mut slots[index]);
            }
            if slot.len == EMPTY {
                return None;
            }
            index = next_slot(index, slots.len());
        }
    }

    /// Looks for the key from this slot on.
    #[inline]
    fn upsert_from(
        &mut self,
        home: usize,
        head: Head,
        key: &[u8],
        value: &[u8],
        combine: impl FnOnce(&mut [u8], &[u8]),
    ) -> Upsert {
        assert!(value.len() == self.value_len, "all values are of one length");
        let mut index = home;
        loop {
            let slot = &mut self.slots[index];
            if slot.len as usize == key.len() && words(&slot.head) == head {
                let inline = value.len() <= INLINE_VALUE_BYTES;
                let key_at = slot.at as usize;
                if key.len() <= HEAD_BYTES || self.arena[key_at..key_at + key.len()] == *key {
                    let total = if inline {
                        &mut slot.value[..value.len()]
                    } else {
                        &mut self.arena[key_at - value.len()..key_at]
                    };
                    combine(total, value);
                    return Upsert::Done;
                }
            } else if slot.len == EMPTY {
                return self.insert(index, head, key, value);
            }
            index = next_slot(index, self.slots.len());
        }
    }

    #[inline(never)]
    fn insert(&mut self, index: usize, head: Head, key: &[u8], value: &[u8]) -> Upsert {
        let arena_need = self.arena_need(key.len());
        if self.keys == self.max_keys || self.arena.len() + arena_need > self.arena.capacity() {
            return Upsert::Full;
        }
        let mut slot = Slot { head: head_bytes(head), len: key.len() as u32, ..EMPTY_SLOT };
        if self.value_len <= INLINE_VALUE_BYTES {
            slot.value[..self.value_len].copy_from_slice(value);
        } else {
            self.arena.extend_from_slice(value);
        }
        slot.at = self.arena.len() as u32;
        if key.len() > HEAD_BYTES {
            self.arena.extend_from_slice(key);
        }
        self.slots[index] = slot;
        self.keys += 1;
        Upsert::Done
    }

    fn arena_need(&self, key_len: usize) -> usize {
        let value = if self.value_len > INLINE_VALUE_BYTES { self.value_len } else { 0 };
        value + if key_len > HEAD_BYTES { key_len } else { 0 }
    }

    /// Number of different keys.
    pub(crate) fn keys(&self) -> usize {
        self.keys
    }

    /// Makes room for one more key of `key_len` bytes if the table then stays within
    /// `limit_bytes`, or if it is empty. Returns whether it did; it does not if the system gives no more.
    pub(crate) fn grow(&mut self, key_len: usize, limit_bytes: usize) -> bool {
        let more_slots = self.keys == self.max_keys;
        let arena_want = self.arena.len() + self.arena_need(key_len);
        let more_arena = arena_want > self.arena.capacity();
        let slots = if more_slots { self.slots.len() * 2 } else { self.slots.len() };
        let arena = if more_arena {
            arena_want.max(self.arena.capacity() * 3 / 2).max(64 << 10)
        } else {
            self.arena.capacity()
        };
        let slot_bytes = size_of::<Slot>();
        // The peak includes the old allocation while it is copied, or the memory for sorting.
        let old_slots = if more_slots { self.slots.len() * slot_bytes } else { 0 };
        let old_arena = if more_arena { self.arena.len() } else { 0 };
        let beside = (old_slots + old_arena).max(slots * SORT_BYTES_PER_KEY);
        let within = slots * slot_bytes + arena + beside <= limit_bytes;
        if self.keys > 0 && (!within || arena > u32::MAX as usize || slots > u32::MAX as usize) {
            return false;
        }
        if more_arena && reserve(&mut self.arena, arena).is_err() {
            return false;
        }
        !more_slots || self.rehash(slots)
    }

    /// The largest table within `limit_bytes`, if further keys are as long as the present ones.
    pub(crate) fn largest_size(&self, limit_bytes: usize) -> TableSize {
        let arena_per_key = self.arena.len() / self.keys.max(1);
        let fixed_per_key = (size_of::<Slot>() * 8).div_ceil(7) + SORT_BYTES_PER_KEY;
        // One spare byte per key, so that a few long keys do not fill the arena.
        let arena_per_key = arena_per_key + 1;
        let keys = limit_bytes / (fixed_per_key + arena_per_key);
        // Arena positions and slot numbers have 32 bits.
        let keys = keys.min(u32::MAX as usize / arena_per_key.max(2));
        TableSize { keys, arena_bytes: keys * arena_per_key }
    }

    /// Gives an empty table this size. If the system refuses the memory, the table grows on demand.
    pub(crate) fn allocate(&mut self, size: TableSize) {
        let slots = size.keys + size.keys / 7;
        if slots > self.slots.len()
            && reserve(&mut self.arena, size.arena_bytes).is_ok()
            && self.rehash(slots)
        {
            self.max_keys = size.keys;
        }
    }

    /// Moves all keys into so many slots, if there is memory for them.
    fn rehash(&mut self, slots: usize) -> bool {
        let mut larger = Vec::new();
        if reserve(&mut larger, slots).is_err() {
            return false;
        }
        larger.resize(slots, EMPTY_SLOT);
        let old = std::mem::replace(&mut self.slots, larger);
        self.max_keys = slots / 8 * 5;
        for slot in old.iter().filter(|slot| slot.len != EMPTY) {
            let key = slot.key(&self.arena);
            let mut index = home(self.hash.hash(words(&slot.head), key), slots);
            while self.slots[index].len != EMPTY {
                index = next_slot(index, slots);
            }
            self.slots[index] = *slot;
        }
        true
    }

    /// Sorts the content by partition and key, and leaves the table empty and small.
    pub(crate) fn take_sorted(
        &mut self,
        partitions: u32,
        partition: &dyn Fn(&[u8]) -> u32,
    ) -> Result<SortedTable, JobError> {
        let empty = CombineTable { hash: self.hash, ..CombineTable::new(self.value_len, 0) };
        let CombineTable { mut slots, arena, value_len, .. } = std::mem::replace(self, empty);
        slots.retain(|slot| slot.len != EMPTY);
        let ranges =
            group_by_partition(&mut slots, partitions, |slot| partition(slot.key(&arena)))?;
        for range in &ranges {
            sort_slots(&mut slots[range.clone()], &arena);
        }
        Ok(SortedTable { slots, arena, value_len, ranges })
    }
}

/// The content of a table, sorted by partition and key.
pub(crate) struct SortedTable {
    slots: Vec<Slot>,
    arena: Vec<u8>,
    value_len: usize,
    /// The slots of each partition.
    ranges: Vec<Range<usize>>,
}

impl SortedTable {
    /// The size of all pairs in a run.
    pub(crate) fn encoded_bytes(&self) -> usize {
        self.slots.iter().map(|slot| record::encoded_len(slot.len as usize, self.value_len)).sum()
    }

    /// The keys and values of one partition.
    pub(crate) fn pairs(&self, partition: u32) -> impl Iterator<Item = (&[u8], &[u8])> {
        let (arena, value_len) = (self.arena.as_slice(), self.value_len);
        let slots = &self.slots[self.ranges[partition as usize].clone()];
        slots.chunks(PREFETCH_PAIRS).flat_map(move |some| {
            // Each is a cache miss; together they take hardly longer than one.
            let bytes = some.iter().filter_map(|slot| arena.get(slot.at as usize));
            std::hint::black_box(bytes.fold(0_u8, |sum, byte| sum ^ byte));
            some.iter().map(move |slot| (slot.key(arena), slot.value(arena, value_len)))
        })
    }
}

#[inline]
fn next_slot(index: usize, slots: usize) -> usize {
    if index + 1 < slots { index + 1 } else { 0 }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;

    fn add(total: &mut [u8], value: &[u8]) {
        total.iter_mut().zip(value).for_each(|(total, value)| *total = total.wrapping_add(*value));
    }

    /// What a table holds, by key.
    fn content(table: &CombineTable) -> BTreeMap<Vec<u8>, Vec<u8>> {
        let taken = table.slots.iter().filter(|slot| slot.len != EMPTY);
        let (arena, len) = (&table.arena, table.value_len);
        taken.map(|slot| (slot.key(arena).to_vec(), slot.value(arena, len).to_vec())).collect()
    }

    #[test]
    fn a_full_table_is_within_its_limit_and_sorts_by_partition_and_key() {
        const LIMIT_BYTES: usize = 1 << 20;
        let partition_of = |key: &[u8]| crate::hash::partition_of(key, 3) * 2;
        for value_len in [0, 8, 9] {
            let mut random = fastrand::Rng::with_seed(value_len as u64);
            let mut table = CombineTable::new(value_len, 7);
            let mut held = Vec::new();
            for _ in 0..2 {
                let mut naive = BTreeMap::new();
                loop {
                    // Keys with common prefixes, and keys that differ only in trailing zeros.
                    let mut key = vec![0_u8; random.usize(..40)];
                    key.extend((0..random.usize(..12)).map(|_| random.u8(..3)));
                    let value = vec![random.u8(..); value_len];
                    if table.upsert(crate::hash::head_of(&key), &key, &value, add) == Upsert::Done {
                        add(naive.entry(key).or_insert(vec![0; value_len]), &value);
                    } else if !table.grow(key.len(), LIMIT_BYTES) {
                        break;
                    }
                }
                let bytes = size_of_val(table.slots.as_slice()) + table.arena.capacity();
                assert!(bytes + table.keys() * SORT_BYTES_PER_KEY <= LIMIT_BYTES);
                held.push(table.keys());
                let size = table.largest_size(LIMIT_BYTES);
                let sorted = table.take_sorted(6, &partition_of).unwrap();
                for partition in 0..6 {
                    let all = naive.iter().map(|(key, value)| (key.as_slice(), value.as_slice()));
                    let expected = all.filter(|(key, _)| partition_of(key) == partition);
                    assert!(sorted.pairs(partition).eq(expected));
                }
                table.allocate(size);
            }
            assert!(held[1] > held[0], "{held:?}");
        }
    }

    #[test]
    fn probes_that_advance_together_stop_at_their_keys_or_at_an_empty_slot() {
        for seed in 0..8 {
            let mut table = CombineTable::new(0, seed);
            table.allocate(TableSize { keys: 4_000, arena_bytes: 0 });
            let mut lookups = Vec::new();
            for number in 0..4_100_u32 {
                let key = number.to_le_bytes();
                let head = crate::hash::head_of(&key);
                assert_eq!(table.upsert(head, &key, &[], add) == Upsert::Done, number < 4_000);
                let home = home(table.hash.hash_head(head), table.slots.len()) as u32;
                lookups.push(Lookup { head, len: 4, home });
            }
            for batch in lookups.chunks_mut(BATCH) {
                table.skip_other_keys(batch);
            }
            let (present, absent) = lookups.split_at(4_000);
            assert!(present.iter().all(|key| table.slots[key.home as usize].is(key)));
            assert!(absent.iter().all(|key| table.slots[key.home as usize].len == EMPTY));
        }
    }

    #[test]
    fn many_keys_at_once_are_what_they_are_one_by_one_however_full_the_table_gets() {
        for value_len in [0, 3, 8, 9, 24] {
            let mut random = fastrand::Rng::with_seed(value_len as u64);
            let buffer: Vec<u8> = (0..200_000).map(|_| random.u8(b'a'..b'd')).collect();
            let (mut table, mut naive) = (CombineTable::new(value_len, 7), BTreeMap::new());
            let (mut keys, mut start, mut filled) = (Vec::new(), 0, 0);
            while start < buffer.len() {
                // Most are short, some end where the buffer does.
                let longest = if random.u8(..4) == 0 { 40 } else { 9 };
                let end = (start + random.usize(..longest)).min(buffer.len());
                keys.push([start as u32, end as u32]);
                start = end.max(start + 1);
            }
            for some in keys.chunks(1000) {
                let value: Vec<u8> = (0..value_len).map(|_| random.u8(..)).collect();
                for &[start, end] in some {
                    let key = buffer[start as usize..end as usize].to_vec();
                    add(naive.entry(key).or_insert(vec![0; value_len]), &value);
                }
                let mut rest = some;
                loop {
                    rest = &rest[table.upsert_each(&buffer, rest, &value, add)..];
                    let Some(&[start, end]) = rest.first() else { break };
                    filled += 1;
                    assert!(table.grow((end - start) as usize, usize::MAX), "it may grow");
                }
            }
            assert!(filled > 1 && table.keys() > FIRST_SLOTS, "it was full before it was large");
            assert_eq!((table.keys(), content(&table)), (naive.len(), naive));
        }
    }
}
