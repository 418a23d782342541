//! A key as the index holds it. A short one lies in the tree's node itself: a search compares some dozens of
//! keys, and each that is elsewhere is a miss of the processor's cache.

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::ops::Deref;

use bytes::Bytes;

/// An own copy of a key, ordered as its bytes are.
#[derive(Clone, Debug)]
pub(crate) enum IndexKey {
    Short { length: u8, bytes: [u8; SHORT_BYTES] },
    Long(Bytes),
}

/// As many as fit without making it larger than `Bytes`.
const SHORT_BYTES: usize = 23;

impl IndexKey {
    pub fn new(key: &[u8]) -> Self {
        Self::short(key).unwrap_or_else(|| IndexKey::Long(Bytes::copy_from_slice(key)))
    }

    /// `None` if the key needs an allocation. A search by a short key is faster than one by a slice.
    pub fn short(key: &[u8]) -> Option<Self> {
        let mut bytes = [0; SHORT_BYTES];
        bytes.get_mut(..key.len())?.copy_from_slice(key);
        Some(IndexKey::Short { length: key.len() as u8, bytes })
    }

    /// For use outside of the index.
    pub fn to_bytes(&self) -> Bytes {
        match self {
            IndexKey::Short { .. } => Bytes::copy_from_slice(self),
            IndexKey::Long(bytes) => bytes.clone(),
        }
    }
}

impl Deref for IndexKey {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        match self {
            IndexKey::Short { length, bytes } => &bytes[..usize::from(*length)],
            IndexKey::Long(bytes) => bytes,
        }
    }
}

impl Borrow<[u8]> for IndexKey {
    fn borrow(&self) -> &[u8] {
        self
    }
}

impl Ord for IndexKey {
    #[inline]
    fn cmp(&self, other: &Self) -> Ordering {
        let (IndexKey::Short { bytes: a, .. }, IndexKey::Short { bytes: b, .. }) = (self, other)
        else {
            return self[..].cmp(&other[..]);
        };
        // Padding with zeros keeps the order, so most comparisons need no call of `memcmp`.
        let prefix = |bytes: &[u8]| bytes.first_chunk().copied().map(u128::from_be_bytes);
        prefix(a).cmp(&prefix(b)).then_with(|| self[..].cmp(&other[..]))
    }
}

impl PartialOrd for IndexKey {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for IndexKey {
    fn eq(&self, other: &Self) -> bool {
        self[..] == other[..]
    }
}

impl Eq for IndexKey {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_and_long_keys_are_ordered_as_their_bytes() {
        let lengths = [1, 2, 16, 17, SHORT_BYTES, SHORT_BYTES + 1];
        let ending_in_one = |length: usize| [vec![0u8; length - 1], vec![1]].concat();
        let keys = lengths.map(|n| [vec![0u8; n], vec![255; n], ending_in_one(n)]).concat();
        for a in &keys {
            assert_eq!(IndexKey::new(a).to_bytes(), a[..]);
            for b in &keys {
                assert_eq!(IndexKey::new(a).cmp(&IndexKey::new(b)), a.cmp(b));
            }
        }
    }
}
