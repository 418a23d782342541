//! [`Fence`]: the uploads that have ended. It keeps a delayed write from storing a chunk after the deletion
//! of its upload, and its size depends only on the number of open uploads.

use std::collections::BTreeSet;

use synod_base::wire;
use synod_request::files::ContentId;

/// All uploads up to `last` have ended, except for those in `open`.
#[derive(Clone, Debug, Default)]
pub struct Fence {
    pub last: ContentId,
    pub open: BTreeSet<ContentId>,
}

wire!(struct Fence { last, open });

impl Fence {
    pub(crate) fn has_ended(&self, id: ContentId) -> bool {
        id <= self.last && !self.open.contains(&id)
    }

    /// Fences arrive in any order, and what one of them has ended stays so.
    pub(crate) fn merge(&mut self, other: &Fence) {
        let is_open = |id: &ContentId| !self.has_ended(*id) && !other.has_ended(*id);
        self.open = self.open.union(&other.open).copied().filter(is_open).collect();
        self.last = self.last.max(other.last);
    }
}
