//! The three trees of an engine, and which keys they hold for which space.

use std::borrow::Cow;
use std::ops::Bound;

use fjall::{AbstractTree, Keyspace};

use crate::engine::Space;

/// fjall's keyspaces; cheap handles.
#[derive(Clone)]
pub(super) struct Trees {
    pub(super) history: Keyspace,
    pub(super) data: Keyspace,
    pub(super) others: Keyspace,
}

impl Trees {
    /// One more than the newest batch's sequence number.
    pub(super) fn next_seqno(&self) -> u64 {
        self.all()
            .filter_map(|tree| tree.tree.get_highest_seqno())
            .max()
            .map_or(0, |newest| newest + 1)
    }

    /// The newest batch that has left the journals for a table.
    pub(super) fn newest_in_tables(&self) -> Option<u64> {
        self.all().filter_map(|tree| tree.tree.get_highest_persisted_seqno()).max()
    }

    pub(super) fn all(&self) -> impl Iterator<Item = &Keyspace> {
        [&self.history, &self.data, &self.others].into_iter()
    }

    /// The tree of a space.
    pub(super) fn of(&self, space: Space) -> &Keyspace {
        match space {
            Space::History => &self.history,
            Space::Data => &self.data,
            _ => &self.others,
        }
    }
}

/// Whether a space has a tree to itself.
pub(super) fn has_own_tree(space: Space) -> bool {
    matches!(space, Space::History | Space::Data)
}

/// A key as it stands in its tree.
pub(super) fn stored_key(space: Space, key: &[u8]) -> Cow<'_, [u8]> {
    if has_own_tree(space) {
        return Cow::Borrowed(key);
    }
    let mut stored = Vec::with_capacity(key.len() + 1);
    stored.push(space.number());
    stored.extend_from_slice(key);
    Cow::Owned(stored)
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
            None if has_own_tree(space) => None,
            None => Some(vec![space.number() + 1]),
        };
        Some(StoredRange { from: stored_key(space, from), to })
    }

    pub(super) fn bounds(&self) -> (Bound<&[u8]>, Bound<&[u8]>) {
        (lower_bound(&self.from), self.to.as_deref().map_or(Bound::Unbounded, upper_bound))
    }
}

/// Selects the stored keys from this one on. fjall panics on a bound that is too long for a key.
fn lower_bound(from: &[u8]) -> Bound<&[u8]> {
    match from.len() > MAX_STORED_KEY_BYTES {
        true => Bound::Excluded(&from[..MAX_STORED_KEY_BYTES]),
        false => Bound::Included(from),
    }
}

/// Selects the stored keys before this one, which may also be too long for a key.
fn upper_bound(to: &[u8]) -> Bound<&[u8]> {
    match to.len() > MAX_STORED_KEY_BYTES {
        true => Bound::Included(&to[..MAX_STORED_KEY_BYTES]),
        false => Bound::Excluded(to),
    }
}

/// This space has a tree to itself, so its keys are stored without a prefix.
const MAX_STORED_KEY_BYTES: usize = Space::Data.max_key_bytes();
