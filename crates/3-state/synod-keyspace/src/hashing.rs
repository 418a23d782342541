//! Hashes of bytes that users choose: seeded for maps, so that nobody can make them collide; fixed for scans.

use xxhash_rust::xxh3::xxh3_64_with_seed;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Seed(pub u64);

impl Seed {
    #[inline]
    pub fn hash(self, key: &[u8]) -> u64 {
        xxh3_64_with_seed(key, self.0)
    }
}

/// Prefixes the names of keys and members, so that a numeric cursor can resume a scan. Together with a
/// partition index it fits in the 53 bits that JavaScript clients preserve.
pub(crate) type ScanHash = [u8; SCAN_HASH_BYTES];

pub(crate) const SCAN_HASH_BYTES: usize = 5;

pub(crate) fn scan_hash_of(name: &[u8]) -> ScanHash {
    scan_hash_at(xxh3_64_with_seed(name, 0))
}

pub(crate) fn scan_hash_at(cursor: u64) -> ScanHash {
    let [_, _, _, order @ ..] = cursor.to_be_bytes();
    order
}

/// Of bytes that begin with an [`ScanHash`].
pub(crate) fn cursor_of(ordered: &[u8]) -> u64 {
    ordered[..SCAN_HASH_BYTES].iter().fold(0, |sum, byte| sum << 8 | u64::from(*byte))
}
