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

/// Stands before the names of keys and members, so that a number says where a scan goes on. With a
/// partition's place it fits into the 53 bits that JavaScript's clients keep.
pub(crate) type Order = [u8; ORDER_BYTES];

pub(crate) const ORDER_BYTES: usize = 5;

pub(crate) fn order_of(name: &[u8]) -> Order {
    order_at(xxh3_64_with_seed(name, 0))
}

pub(crate) fn order_at(cursor: u64) -> Order {
    let [_, _, _, order @ ..] = cursor.to_be_bytes();
    order
}

/// Of bytes that begin with an [`Order`].
pub(crate) fn cursor_of(ordered: &[u8]) -> u64 {
    ordered[..ORDER_BYTES].iter().fold(0, |sum, byte| sum << 8 | u64::from(*byte))
}
