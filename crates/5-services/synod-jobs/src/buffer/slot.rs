//! A slot of the combine table, and sorting slots in place.
//!
//! Sorting needs only four more bytes per key, so a table can use nearly all of a task's memory. It
//! overwrites the heads of long keys, so sorted slots cannot be looked up.

use crate::error::JobError;
use crate::hash::{HEAD_BYTES, head_bytes, head_of};
use crate::reserve::reserve;
use std::ops::Range;

/// Values up to this length are stored in the slot.
pub(super) const INLINE_VALUE_BYTES: usize = 8;
/// Marks a slot without a key.
pub(super) const EMPTY: u32 = u32::MAX;
pub(super) const EMPTY_SLOT: Slot =
    Slot { head: [0; HEAD_BYTES], value: [0; INLINE_VALUE_BYTES], at: 0, len: EMPTY };
/// The memory that grouping by partition needs for each key.
pub(super) const SORT_BYTES_PER_KEY: usize = size_of::<u32>();

#[derive(Debug, Clone, Copy)]
#[repr(align(32))]
pub(super) struct Slot {
    pub head: [u8; HEAD_BYTES],
    pub value: [u8; INLINE_VALUE_BYTES],
    /// Arena position: a long value ends here, and a long key starts here.
    pub at: u32,
    /// Length of the key, or `EMPTY`.
    pub len: u32,
}

impl Slot {
    #[inline]
    pub fn key<'s>(&'s self, arena: &'s [u8]) -> &'s [u8] {
        let (at, len) = (self.at as usize, self.len as usize);
        if len <= HEAD_BYTES { &self.head[..len] } else { &arena[at..at + len] }
    }

    #[inline]
    pub fn value<'s>(&'s self, arena: &'s [u8], len: usize) -> &'s [u8] {
        let at = self.at as usize;
        if len <= INLINE_VALUE_BYTES { &self.value[..len] } else { &arena[at - len..at] }
    }
}

/// Moves the slots of each partition together, and returns their ranges.
pub(super) fn group_by_partition(
    slots: &mut [Slot],
    partitions: u32,
    partition_of: impl Fn(&Slot) -> u32,
) -> Result<Vec<Range<usize>>, JobError> {
    let mut targets: Vec<u32> = Vec::new();
    reserve(&mut targets, slots.len())?;
    targets.extend(slots.iter().map(partition_of));
    let mut counts = vec![0_usize; partitions as usize];
    for &target in &targets {
        counts[target as usize] += 1;
    }
    let (mut ranges, mut start) = (Vec::with_capacity(counts.len()), 0);
    for count in counts {
        ranges.push(start..start + count);
        start += count;
    }
    // For each partition, the first position that is not final. Every swap makes one final.
    let mut next: Vec<usize> = ranges.iter().map(|range| range.start).collect();
    for (partition, range) in ranges.iter().enumerate() {
        while next[partition] < range.end {
            let from = next[partition];
            let to = &mut next[targets[from] as usize];
            slots.swap(from, *to);
            targets.swap(from, *to);
            *to += 1;
        }
    }
    Ok(ranges)
}

/// Sorts slots by their heads, and those with equal heads by the following sixteen bytes, and so on.
pub(super) fn sort_slots(slots: &mut [Slot], arena: &[u8]) {
    let mut work = vec![(slots, HEAD_BYTES)];
    while let Some((slots, compared)) = work.pop() {
        slots.sort_unstable_by_key(|slot| u128::from_be_bytes(slot.head));
        for equal in slots.chunk_by_mut(|a, b| a.head == b.head).filter(|equal| equal.len() > 1) {
            // A key that ends within the compared bytes is a prefix of the longer ones.
            equal.sort_unstable_by_key(|slot| (slot.len as usize).min(compared + 1));
            let ended = equal.partition_point(|slot| slot.len as usize <= compared);
            let longer = &mut equal[ended..];
            if longer.len() > MAX_COMPARED_DIRECTLY {
                for slot in longer.iter_mut() {
                    slot.head = head_bytes(head_of(&slot.key(arena)[compared..]));
                }
                work.push((longer, compared + HEAD_BYTES));
            } else {
                longer.sort_unstable_by(|a, b| a.key(arena).cmp(b.key(arena)));
            }
        }
    }
}

/// Groups up to this size are sorted by comparing whole keys, which keeps the list of pending groups short.
const MAX_COMPARED_DIRECTLY: usize = 16;
