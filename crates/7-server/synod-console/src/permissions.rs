//! Which parts of a range a visitor may read, so that a list shows those instead of being refused.

use synod_state::kv::KeyRange;

use super::error::PageError;

/// The ranges that a visitor may read: sorted, apart from each other, each with an end.
pub(super) struct Permissions(pub Vec<KeyRange>);

impl Permissions {
    /// The parts of a prefix, in order; refused if there are none.
    pub(super) fn within(&self, range: KeyRange) -> Result<Vec<KeyRange>, PageError> {
        let parts: Vec<_> = self.0.iter().filter_map(|own| overlap(own, &range)).collect();
        if parts.is_empty() { Err(PageError::denied()) } else { Ok(parts) }
    }

    /// Whether all of a prefix may be read.
    pub(super) fn cover(&self, range: KeyRange) -> bool {
        self.within(range.clone()).is_ok_and(|parts| parts == [range])
    }
}

fn overlap(a: &KeyRange, b: &KeyRange) -> Option<KeyRange> {
    let range_end = if end(a) < end(b) { a.range_end.clone() } else { b.range_end.clone() };
    let both = KeyRange { key: a.key.clone().max(b.key.clone()), range_end };
    both.contains(&both.key).then_some(both)
}

/// Orders ranges by how far they reach.
fn end(range: &KeyRange) -> (bool, &[u8]) {
    (range.range_end[..] == [0], &range.range_end)
}
