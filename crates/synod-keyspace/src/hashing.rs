//! Maps over bytes that users choose: quick, and seeded, so that nobody can make them collide.

use std::collections::HashMap;
use std::hash::{BuildHasher, Hasher};

use xxhash_rust::xxh3::xxh3_64_with_seed;

pub(crate) type CellMap<V> = HashMap<Box<[u8]>, V, Seeded>;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Seeded(pub u64);

impl BuildHasher for Seeded {
    type Hasher = Seeded;

    fn build_hasher(&self) -> Seeded {
        *self
    }
}

impl Hasher for Seeded {
    fn write(&mut self, bytes: &[u8]) {
        self.0 = xxh3_64_with_seed(bytes, self.0);
    }

    /// A length, which the bytes behind it tell anyway.
    fn write_usize(&mut self, _: usize) {}

    fn finish(&self) -> u64 {
        self.0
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
