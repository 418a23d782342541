//! [`FilteredMemtable`]: a memtable with a Bloom filter of its keys.
//!
//! Most lookups find nothing in a memtable, and a search of its skip list has dozens of cache misses.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use lsm_tree::table::filter::standard_bloom::Builder as Filter;
use lsm_tree::{InternalValue, Memtable, SeqNo};

#[derive(Clone)]
pub(super) struct FilteredMemtable {
    pub entries: Arc<Memtable>,
    /// A key sets three bits of one word. The lock that publishes a batch also makes these visible.
    filter: Arc<[AtomicU64]>,
}

impl FilteredMemtable {
    /// For an empty memtable that grows to about `max_bytes`.
    pub fn new(entries: Arc<Memtable>, max_bytes: u64) -> Self {
        assert!(entries.is_empty(), "the filter must see every key");
        let filter = (0..=max_bytes / BYTES_PER_WORD).map(|_| AtomicU64::new(0)).collect();
        FilteredMemtable { entries, filter }
    }

    pub fn insert(&self, entry: InternalValue) {
        let (word, bits) = self.bits_of(Filter::get_hash(&entry.key.user_key));
        word.fetch_or(bits, Relaxed);
        self.entries.insert(entry);
    }

    /// `hash` is the one that the tables' filters take.
    pub fn get(&self, key: &[u8], seqno: SeqNo, hash: u64) -> Option<InternalValue> {
        let (word, bits) = self.bits_of(hash);
        (word.load(Relaxed) & bits == bits).then(|| self.entries.get(key, seqno))?
    }

    fn bits_of(&self, hash: u64) -> (&AtomicU64, u64) {
        let bit = |shift: u32| 1 << ((hash >> shift) & 63);
        (&self.filter[(hash >> 32) as usize % self.filter.len()], bit(0) | bit(6) | bit(12))
    }
}

/// About five bits for each of the smallest entries.
const BYTES_PER_WORD: u64 = 1024;
