//! [`HashChains`] estimates the cost of interning long strings.
//!
//! Lua 5.1 hashes at most 31 bytes of a string and compares a new one with all others of the same hash.
//! Documents of equal length that differ only in a number therefore take quadratic time, which no hook
//! sees.

use std::collections::{BTreeMap, BTreeSet};

/// From this length on Lua skips bytes.
pub const LONG_BYTES: usize = 32;

/// So few strings cost little however they collide, and most runs make fewer.
pub const UNTRACKED_STRINGS: usize = 256;

/// The steps of keeping this record, and of one link of a chain.
const RECORD: usize = 200;
const LINK: usize = 30;

/// The long strings made since the last collection. Their addresses only tell them apart.
#[derive(Default)]
pub struct HashChains {
    seen: usize,
    addresses: BTreeSet<usize>,
    lengths: BTreeMap<usize, usize>,
}

impl HashChains {
    /// Records a string and returns the steps that interning it took.
    pub fn record(&mut self, text: &[u8]) -> usize {
        self.seen += 1;
        if self.seen <= UNTRACKED_STRINGS {
            return 0;
        }
        let sampled = text.rchunks_exact(text.len() / LONG_BYTES + 1).filter_map(<[u8]>::last);
        let hash =
            sampled.fold(text.len(), |hash, byte| hash.wrapping_mul(257) ^ usize::from(*byte));
        let length = self.lengths.entry(hash).or_default();
        *length += usize::from(self.addresses.insert(text.as_ptr().addr()));
        RECORD + *length * (LINK + text.len() / 16)
    }

    /// After a collection, when addresses may be used again.
    pub fn reset(&mut self) {
        *self = HashChains { seen: self.seen, ..HashChains::default() };
    }
}
