//! [`FilteredMemtable`]: a memtable with a Bloom filter of its keys.
//!
//! Most lookups find nothing in a memtable, and a search of its skip list has dozens of cache misses.

use std::collections::VecDeque;
use std::ops::Bound::{self, Excluded, Included, Unbounded};
use std::ops::RangeBounds;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use lsm_tree::table::filter::standard_bloom::Builder as Filter;
use lsm_tree::{InternalValue, Memtable, SeqNo, UserKey};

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

    /// The newest entry before `seqno` of each key, which may be a tombstone.
    pub fn range(
        &self,
        (from, to): (Bound<UserKey>, Bound<UserKey>),
        seqno: SeqNo,
    ) -> NewestEntries {
        let from = Some(match from {
            Included(key) => (key, seqno),
            Excluded(key) => (key, 0),
            Unbounded => (UserKey::from(&b""[..]), seqno),
        });
        let (memtable, ready) = (self.entries.clone(), VecDeque::new());
        NewestEntries { memtable, from, to, seqno, ready, chunk_keys: MIN_CHUNK_KEYS }
    }

    /// The last key up to this bound that has any entry.
    pub fn last_key(&self, to: Bound<UserKey>) -> Option<UserKey> {
        // The entries of a key are ordered from the newest to the oldest.
        let seqno = if matches!(to, Included(_)) { 0 } else { SeqNo::MAX };
        let to = to.map(|key| {
            let mut end = InternalValue::new_tombstone("-", seqno).key;
            end.user_key = key;
            end
        });
        self.entries.items.range((Unbounded, to)).next_back().map(|own| own.key().user_key.clone())
    }

    fn bits_of(&self, hash: u64) -> (&AtomicU64, u64) {
        let bit = |shift: u32| 1 << ((hash >> shift) & 63);
        (&self.filter[(hash >> 32) as usize % self.filter.len()], bit(0) | bit(6) | bit(12))
    }
}

/// Reads in chunks, because the skip list's iterator borrows the list.
pub(super) struct NewestEntries {
    memtable: Arc<Memtable>,
    /// The next chunk starts with this key's entries before this batch. `None` at the end.
    from: Option<(UserKey, SeqNo)>,
    to: Bound<UserKey>,
    seqno: SeqNo,
    ready: VecDeque<InternalValue>,
    chunk_keys: usize,
}

impl NewestEntries {
    /// Returns where the next chunk starts.
    fn read_chunk(&mut self, from: (UserKey, SeqNo)) -> Option<(UserKey, SeqNo)> {
        // The type of the list's keys is private, and its constructor rejects an empty key.
        let mut start = InternalValue::new_tombstone("-", 0).key;
        (start.user_key, start.seqno) = from;
        let (wanted, mut skipped) = ((Unbounded, self.to.clone()), 0);
        for entry in self.memtable.items.range((Excluded(start), Unbounded)) {
            let key = entry.key();
            if !wanted.contains(&key.user_key) {
                break;
            }
            let is_replaced = self.ready.back().is_some_and(|own| own.key.user_key == key.user_key);
            if is_replaced || key.seqno >= self.seqno {
                skipped += 1;
                if skipped == STEPS_PER_SEEK {
                    return Some((key.user_key.clone(), if is_replaced { 0 } else { self.seqno }));
                }
                continue;
            }
            skipped = 0;
            self.ready.push_back(InternalValue { key: key.clone(), value: entry.value().clone() });
            if self.ready.len() == self.chunk_keys {
                self.chunk_keys = MAX_CHUNK_KEYS.min(2 * self.chunk_keys);
                return Some((key.user_key.clone(), 0));
            }
        }
        None
    }
}

impl Iterator for NewestEntries {
    type Item = InternalValue;

    fn next(&mut self) -> Option<InternalValue> {
        while self.ready.is_empty() {
            let from = self.from.take()?;
            self.from = self.read_chunk(from);
        }
        self.ready.pop_front()
    }
}

const MIN_CHUNK_KEYS: usize = 4;
const MAX_CHUNK_KEYS: usize = 128;

/// A memtable has every version of a key. After this many in a row, a search is faster than further steps.
const STEPS_PER_SEEK: usize = 16;

/// About five bits for each of the smallest entries.
const BYTES_PER_WORD: u64 = 1024;
