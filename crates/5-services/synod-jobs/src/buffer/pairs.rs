//! The sort buffer: emitted pairs in emit order, one list of entries per partition.
//!
//! The arena holds the pairs exactly as a run stores them, so a sealed buffer is read, written and
//! handed over without being rewritten.

use crate::buffer::order::{Entry, Keys, sort_entries, word_at};
use crate::error::JobError;
use crate::reserve::reserve;
use crate::run::memory::MemoryRun;
use crate::run::record;

/// The arena's limit grows in steps, because the entries also use memory.
const STEP_BYTES: usize = 256 << 10;
/// Entries that a list begins with; then it doubles.
const MIN_ENTRIES: usize = 16;
/// A list of entries that is expected to take no more grows by itself.
const SMALL_LIST_BYTES: usize = 8 << 20;

/// Pairs that wait to be sorted.
pub(crate) struct Pairs {
    arena: Vec<u8>,
    /// The arena's current limit in bytes; its capacity may be larger.
    arena_limit: usize,
    /// The estimated total size of the pairs, in bytes.
    expected_bytes: usize,
    entries: Vec<Vec<Entry>>,
    count: usize,
}

impl Pairs {
    /// An empty buffer for this many partitions.
    pub(crate) fn new(partitions: u32) -> Pairs {
        let entries = vec![Vec::new(); partitions as usize];
        Pairs { arena: Vec::new(), arena_limit: 0, expected_bytes: 0, entries, count: 0 }
    }

    /// Sets the expected size of the pairs in bytes. Reserved memory is free until it is written, whereas a
    /// growing buffer is copied and zeroed twice by the OS.
    pub(crate) fn expect(&mut self, bytes: usize) {
        self.expected_bytes = bytes;
    }

    /// Appends a pair. Returns `false` and changes nothing if the buffer is full or allocation fails.
    #[inline]
    pub(crate) fn push(&mut self, partition: u32, key: &[u8], value: &[u8]) -> bool {
        if self.arena.len() + record::encoded_len(key.len(), value.len()) > self.arena_limit {
            return false;
        }
        let entries = &mut self.entries[partition as usize];
        if entries.len() == entries.capacity()
            && reserve(entries, (entries.len() * 2).max(MIN_ENTRIES)).is_err()
        {
            return false;
        }
        let at = self.arena.len() as u32;
        record::put(&mut self.arena, key, value);
        entries.push(Entry { word: word_at(key, 0), at, len: key.len() as u32 });
        self.count += 1;
        true
    }

    /// Number of pairs.
    pub(crate) fn count(&self) -> usize {
        self.count
    }

    /// Appends a pair that `push` rejected, if the buffer stays within `limit_bytes` or is empty.
    #[cold]
    pub(crate) fn push_beyond(
        &mut self,
        partition: u32,
        (key, value): (&[u8], &[u8]),
        limit_bytes: usize,
    ) -> bool {
        let need = record::encoded_len(key.len(), value.len());
        self.grow(need, limit_bytes) && self.push(partition, key, value)
    }

    /// Whether there is room for one more pair of `need` encoded bytes now.
    fn grow(&mut self, need: usize, limit_bytes: usize) -> bool {
        let step = STEP_BYTES.min(limit_bytes / 16);
        let arena = self.arena.len() + need.max(step);
        // Entry lists grow by doubling.
        let entries = self.count * size_of::<Entry>() * 3 / 2;
        if self.count > 0 && (arena + entries > limit_bytes || arena > u32::MAX as usize) {
            return false;
        }
        if arena > self.arena.capacity() {
            let ahead =
                if self.count == 0 { self.expected_bytes } else { self.arena.len() * 3 / 2 };
            let capacity = arena.max(ahead.min(limit_bytes).min(u32::MAX as usize));
            let mut set_aside = |bytes| reserve(&mut self.arena, bytes).is_ok();
            if !set_aside(capacity) && !set_aside(arena) {
                return false;
            }
            let entries = self.expected_bytes.min(limit_bytes) / self.entries.len();
            if self.count == 0 && entries > SMALL_LIST_BYTES {
                for list in &mut self.entries {
                    // If the reservation fails, the buffer grows on demand.
                    let _ = reserve(list, entries / size_of::<Entry>());
                }
            }
        }
        self.arena_limit = arena;
        true
    }

    /// Turns the content into a sorted, partitioned run and leaves the buffer empty.
    pub(crate) fn seal(&mut self) -> Result<MemoryRun, JobError> {
        let arena = std::mem::take(&mut self.arena);
        let lists: Vec<Vec<Entry>> = self.entries.iter_mut().map(std::mem::take).collect();
        (self.count, self.arena_limit) = (0, 0);
        let keys = Arena(&arena);
        let mut sealed = Vec::with_capacity(lists.len());
        for mut list in lists {
            sort_entries(&mut list, &keys);
            let mut positions = Vec::new();
            reserve(&mut positions, list.len())?;
            positions.extend(list.iter().map(|entry| entry.at));
            sealed.push(positions);
        }
        Ok(MemoryRun::by_position(arena, sealed))
    }
}

struct Arena<'a>(&'a [u8]);

impl Keys for Arena<'_> {
    #[inline]
    fn key(&self, at: u32) -> &[u8] {
        let pair = record::read(self.0, at as usize).expect("the arena holds what push wrote");
        &self.0[pair.key]
    }
}
