//! The element that holds a key's deadline, and its provisional form (`docs/formats/sites.md`).
//!
//! A value is Unix milliseconds in eight bytes, big-endian, or empty for "never". A provisional share repeats
//! its value in `sum`, which a tombstone keeps.
//!
//! Every write to a key leaves an uncancelled share here, and the real share travels after that write. So if
//! a key has contents but no such share, some site has cancelled a provisional one, or they were deleted.

use bytes::Bytes;
use synod_resp::sites::SiteId;

use super::element::Share;
use super::{Amount, Element, WriteId};

/// With this bit, a value is the time of a write to the key while it had no deadline.
pub(crate) const WRITTEN_AT: u64 = 1 << 63;

/// The `time_ms` of a provisional deadline that was cancelled, and applies because the key has no other.
const IS_FALLBACK: u64 = 3;

/// Set in the `sum` of a provisional share, above its value.
const PROVISIONAL_SUM: i128 = 1 << 64;

impl Element {
    pub fn assign_deadline(&mut self, id: WriteId, at: Option<u64>) {
        let value = at.map_or_else(Bytes::new, |at| Bytes::copy_from_slice(&at.to_be_bytes()));
        self.assign(id, 0, value, Amount::ZERO);
    }

    /// Each share ends one number earlier, so that the real one replaces it even after a site has cancelled
    /// it. No earlier share ends there, because its row has taken the next number.
    pub fn into_provisional_deadline(mut self) -> Element {
        // Only version 0.3.0 gives a write the number 1.
        let is_real = |own: &&mut Share| own.is_live() && !own.is_provisional() && own.last > 1;
        for share in self.0.iter_mut().filter(is_real) {
            let value = share.value.as_deref().filter(|_| share.first == share.last);
            share.sum = Amount(PROVISIONAL_SUM | i128::from(value.map_or(u64::MAX, deadline_in)));
            share.last -= 1;
            share.first = share.first.min(share.last);
        }
        self
    }

    /// Like [`Element::merge`]. A fallback merges as a tombstone, because each site derives its own.
    pub fn merge_deadline(&mut self, other: &Element, seen: impl Fn(SiteId) -> u64) {
        let old = self.clone();
        self.merge(other, |site| other.covered(site, seen(site)));
        for share in &mut self.0 {
            let id = (share.site, share.first);
            let is_same = |any: &&Share| (any.site, any.first) == id;
            let [ours, theirs] = [&old, other].map(|element| element.0.iter().find(is_same));
            if ours.into_iter().chain(theirs).any(|any| any.time_ms == IS_FALLBACK) {
                share.cancel_all();
            }
            // Below the vector, this site has had the real share, and has dropped its tombstone.
            let seen = seen(share.site);
            if share.is_provisional() && !share.is_live() && share.last < seen {
                share.first += u64::from(share.first == share.last);
                (share.last, share.sum) = (share.last + 1, Amount::ZERO);
                share.cancel_all();
            } else if ours.is_none() && share.value.is_some() && share.first < seen {
                share.cancel(share.first, Amount::ZERO);
            }
        }
    }

    /// For a key that has contents but no deadline: a site that lacked some of the members has cancelled it.
    /// Does nothing if one of the unfinished transfers had no TTL.
    pub fn apply_fallback_deadlines(&mut self) {
        let at = |share: &Share| share.sum.0 as u64;
        if self.0.iter().all(|share| at(share) < WRITTEN_AT) {
            for share in self.0.iter_mut().filter(|own| own.is_provisional()) {
                share.value = Some(Bytes::copy_from_slice(&at(share).to_be_bytes()));
                (share.time_ms, share.cut, share.cut_sum) = (IS_FALLBACK, 0, Amount::ZERO);
            }
        }
    }

    pub fn is_fallback_deadline(&self) -> bool {
        self.0.iter().any(|own| own.time_ms == IS_FALLBACK)
    }

    /// For each site, a write up to which all its writes to the key have been deleted. That is known if only
    /// tombstones of real shares are left: the last was cancelled by a deletion that had those writes.
    pub fn deleted_writes(&self) -> Vec<WriteId> {
        if self.0.iter().any(|own| own.is_live() || own.is_provisional()) {
            return Vec::new();
        }
        self.0.iter().map(|own| WriteId { site: own.site, number: own.last }).collect()
    }

    /// Like [`Element::drop_tombstones`].
    pub fn drop_deadline_tombstones(&mut self, seen: impl Fn(SiteId) -> u64) -> bool {
        let before = self.clone();
        self.drop_tombstones(|site| before.covered(site, seen(site)))
    }

    /// A version vector covers a provisional share only if it reaches the number of the real one.
    /// It can end between the two if version 0.3.0 has assigned the deadline.
    fn covered(&self, site: SiteId, seen: u64) -> u64 {
        let is_provisional = self.0.iter().any(|own| own.site == site && own.is_provisional());
        seen.saturating_sub(is_provisional.into())
    }
}

impl Share {
    fn is_provisional(&self) -> bool {
        self.sum.0 & PROVISIONAL_SUM != 0
    }
}

/// "Never" is the latest.
pub(crate) fn deadline_in(value: &[u8]) -> u64 {
    value.try_into().map_or(u64::MAX, u64::from_be_bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_vector_that_ends_just_before_a_deadline_does_not_cover_its_provisional_form() {
        let (mut sent, mut received) = (Element::default(), Element::default());
        sent.assign_deadline(WriteId { site: 1, number: 10 }, Some(5000));
        received.merge_deadline(&sent.into_provisional_deadline(), |_| 9);
        assert!(received.delete());
        assert!(!received.drop_deadline_tombstones(|_| 9));
        assert!(received.drop_deadline_tombstones(|_| 10));
    }

    #[test]
    fn a_write_at_a_removed_site_does_not_bring_back_a_cancelled_never() {
        let (mut sent, mut received) = (Element::default(), Element::default());
        sent.assign_deadline(WriteId { site: 1, number: 10 }, None);
        sent.increment(WriteId { site: 1, number: 20 }, |sum| sum);
        received.merge_deadline(&sent, |_| 11);
        assert!(received.is_live());
        assert_eq!(received.values().count(), 0);
    }
}
