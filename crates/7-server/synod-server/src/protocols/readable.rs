//! [`Readable`]: the part of a list that a user may see.
//!
//! A list is refused only if the user may see no part of it, so that a missing grant is still reported.

use synod_net::auth::AuthSnapshot;
use synod_node::Identity;
use synod_state::auth::{Access, Permission, RangePermissions};
use synod_state::kv::KeyRange;

/// The keys that one user may read.
#[derive(Clone)]
pub(super) struct Readable(RangePermissions);

impl Readable {
    /// `None` if the user may read no key of the list, which is a prefix.
    pub fn part_of(list: &KeyRange, users: &AuthSnapshot, who: &Identity) -> Option<Readable> {
        let ranges = users.readable(who);
        let overlaps = |range: &KeyRange| list.contains(&range.key) || range.contains(&list.key);
        let has_part = ranges.iter().any(overlaps);
        let granted = ranges.into_iter().map(|range| Permission { access: Access::Read, range });
        has_part.then(|| Readable(RangePermissions::merged(Vec::from_iter(granted).iter())))
    }

    pub fn covers(&self, range: &KeyRange) -> bool {
        self.0.allow(Access::Read, range)
    }

    pub fn has(&self, key: &[u8]) -> bool {
        self.covers(&KeyRange::one(key.to_vec()))
    }
}
