//! How the keys of each space are stored in its tree.

use std::borrow::Cow;
use std::ops::Bound;

use crate::engine::Space;

/// The byte before the keys of a space that shares its tree. The history comes first: its keys ascend, so a
/// new table then overlaps only the last of the older ones.
pub(super) fn prefix(space: Space) -> Option<u8> {
    match space {
        Space::Data => None,
        Space::History => Some(0),
        other => Some(other.number()),
    }
}

/// A key as it stands in its tree.
pub(super) fn stored_key(space: Space, key: &[u8]) -> Cow<'_, [u8]> {
    prefix(space).map_or(Cow::Borrowed(key), |prefix| Cow::Owned([&[prefix], key].concat()))
}

/// A range of a space's keys, as they stand in its tree.
pub(super) struct StoredRange<'a> {
    pub(super) from: Cow<'a, [u8]>,
    pub(super) to: Option<Vec<u8>>,
}

impl<'a> StoredRange<'a> {
    /// `None` if the range is empty.
    pub(super) fn new(space: Space, from: &'a [u8], to: Option<&[u8]>) -> Option<Self> {
        // No key lies between two bounds that differ only after the longest possible key.
        let limit = space.max_key_bytes();
        if to.is_some_and(|to| to <= from || from.len() > limit && to.starts_with(&from[..limit])) {
            return None;
        }
        let to = match to {
            Some(to) => Some(stored_key(space, to).into_owned()),
            None => prefix(space).map(|prefix| vec![prefix + 1]),
        };
        Some(StoredRange { from: stored_key(space, from), to })
    }

    pub(super) fn bounds(&self) -> (Bound<&[u8]>, Bound<&[u8]>) {
        (lower_bound(&self.from), self.to.as_deref().map_or(Bound::Unbounded, upper_bound))
    }
}

/// Selects the stored keys from this one on. fjall panics on a bound that is too long for a key.
pub(super) fn lower_bound(from: &[u8]) -> Bound<&[u8]> {
    match from.len() > MAX_STORED_KEY_BYTES {
        true => Bound::Excluded(&from[..MAX_STORED_KEY_BYTES]),
        false => Bound::Included(from),
    }
}

/// Selects the stored keys before this one, which may also be too long for a key.
pub(super) fn upper_bound(to: &[u8]) -> Bound<&[u8]> {
    match to.len() > MAX_STORED_KEY_BYTES {
        true => Bound::Included(&to[..MAX_STORED_KEY_BYTES]),
        false => Bound::Excluded(to),
    }
}

/// This space has a tree to itself, so its keys are stored without a prefix.
const MAX_STORED_KEY_BYTES: usize = Space::Data.max_key_bytes();
