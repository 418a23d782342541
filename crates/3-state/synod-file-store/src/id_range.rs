//! [`IdRange`]: the unit of garbage. Only a restore creates ranges with several IDs.

use synod_base::wire;
use synod_request::files::ContentId;

/// Consecutive IDs, including both ends.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct IdRange {
    pub first: ContentId,
    pub last: ContentId,
}

wire!(struct IdRange { first, last });

impl From<ContentId> for IdRange {
    fn from(id: ContentId) -> Self {
        IdRange { first: id, last: id }
    }
}

impl IdRange {
    /// The IDs from 1 to `last` that are in none of these disjoint ranges.
    pub(crate) fn gaps(mut ranges: Vec<IdRange>, last: ContentId) -> impl Iterator<Item = IdRange> {
        ranges.push(ContentId(last.0 + 1).into());
        ranges.sort_unstable();
        let mut next = ContentId(1);
        ranges.into_iter().filter_map(move |range| {
            let first = std::mem::replace(&mut next, ContentId(range.last.0 + 1));
            (first < range.first).then(|| IdRange { first, last: ContentId(range.first.0 - 1) })
        })
    }
}
