//! The element that holds a key's deadline, and its provisional form (`docs/formats/sites.md`).
//!
//! A value is Unix milliseconds in eight bytes, big-endian, or empty for "never". A provisional share repeats
//! its value in `sum`, which a tombstone keeps.
//!
//! Every write leaves an uncancelled share of its site here. Unless the write is deleted, whoever cancels
//! that share leaves one that *stands for* it. So when the last such share goes, there has been a deletion.
//! If it cancelled a provisional share, it may have missed some writes. Otherwise it has had them all.

use bytes::Bytes;
use synod_resp::sites::SiteId;

use super::element::Share;
use super::{Amount, Element, WriteId};

/// With this bit, a value is the time of a write to the key while it had no deadline.
const WRITTEN_AT: u64 = 1 << 63;

/// The `time_ms` of a [`WRITTEN_AT`] that has replaced no other site's share, unlike those of version 0.3.0.
const REPLACES_NOTHING: u64 = 1;

/// The `time_ms` of a provisional deadline that was cancelled, and applies to what that deletion has missed.
const IS_FALLBACK: u64 = 3;

/// Set in the `sum` of a provisional share, above its value.
const PROVISIONAL_SUM: i128 = 1 << 64;

impl Element {
    pub fn assign_deadline(&mut self, id: WriteId, at: Option<u64>) {
        self.assign(id, 0, at.map_or_else(Bytes::new, value_of), Amount::ZERO);
    }

    /// Records a write to a key that has no deadline, or whose deadline an earlier write has overruled.
    pub fn assign_written_at(&mut self, id: WriteId, now: u64) {
        let mut time_ms = REPLACES_NOTHING;
        for share in self.0.iter_mut().filter(|own| own.stands_for_others()) {
            if share.site == id.site || share.deadline().is_some_and(|at| at < WRITTEN_AT) {
                share.cancel_all();
                time_ms = 0;
            }
        }
        self.put(Share { value: Some(value_of(WRITTEN_AT | now)), time_ms, ..Share::new(id) });
    }

    /// The latest deadline, unless a site that did not know it has written the key after it passed.
    pub fn expires_at(&self) -> Option<u64> {
        let times = self.0.iter().filter_map(Share::deadline);
        let latest = times.max_by_key(|at| (at & !WRITTEN_AT, *at < WRITTEN_AT));
        latest.filter(|at| *at < WRITTEN_AT && !self.is_persistent())
    }

    /// Whether "never" is assigned.
    pub fn is_persistent(&self) -> bool {
        self.values().any(|(_, value)| value.is_empty())
    }

    /// Each share ends one number earlier, so that the real one replaces it even after a site has cancelled
    /// it. No earlier share ends there, because its row has taken the next number.
    pub fn into_provisional_deadline(mut self) -> Element {
        // Only version 0.3.0 gives a write the number 1.
        let is_real = |own: &&mut Share| own.is_live() && !own.is_provisional() && own.last > 1;
        for share in self.0.iter_mut().filter(is_real) {
            let at = share.deadline().filter(|_| share.first == share.last);
            share.sum = Amount(PROVISIONAL_SUM | i128::from(at.unwrap_or(u64::MAX)));
            share.last -= 1;
            share.first = share.first.min(share.last);
        }
        self
    }

    /// Like [`Element::merge`]. A fallback merges as a tombstone, because each site derives its own.
    pub fn merge_deadline(&mut self, other: &Element, seen: impl Fn(SiteId) -> u64) {
        let (ours, theirs) = (self.without_fallbacks(), other.without_fallbacks());
        *self = ours.clone();
        self.merge(&theirs, |site| theirs.covered(site, seen(site)));
        for share in &mut self.0 {
            let is_new = ours.share_of(share.site).is_none_or(|own| own.first != share.first);
            share.cancel_dropped_writes(seen(share.site), is_new);
        }
    }

    /// Whether a share may have replaced those of other sites.
    pub fn stands_for_others(&self) -> bool {
        self.0.iter().any(Share::stands_for_others)
    }

    /// With the cancelled provisional deadlines in force again, if that gives the key a TTL.
    pub fn with_fallbacks(&self) -> Option<Element> {
        let mut revived = self.clone();
        for share in &mut revived.0 {
            match share.cancelled_provisional_value() {
                Some(u64::MAX) => return None,
                Some(at @ ..WRITTEN_AT) => {
                    (share.value, share.time_ms) = (Some(value_of(at)), IS_FALLBACK);
                    (share.cut, share.cut_sum) = (0, Amount::ZERO);
                }
                _ => {}
            }
        }
        revived.expires_at().map(|_| revived)
    }

    /// Whether `contents` has an uncancelled write whose site has no share here, and is not sending one that
    /// has no TTL.
    pub fn lacks_share_for(&self, contents: &Element) -> bool {
        let counts =
            |own: &Share| own.is_live() || own.cancelled_provisional_value() >= Some(WRITTEN_AT);
        let mut writes = contents.0.iter().filter(|write| write.is_live());
        writes.any(|write| !self.share_of(write.site).is_some_and(counts))
    }

    /// Whether some share has come with an incomplete batch, and is uncancelled.
    pub fn is_in_transfer(&self) -> bool {
        self.0.iter().any(|own| own.is_live() && own.is_provisional() && !own.is_fallback())
    }

    pub fn has_provisional_tombstone(&self) -> bool {
        self.0.iter().any(|own| own.cancelled_provisional_value().is_some())
    }

    /// The number up to which a site's writes are known to be deleted, or 0.
    pub fn deleted_up_to(&self, site: SiteId) -> u64 {
        let is_final = || !self.stands_for_others() && !self.has_provisional_tombstone();
        self.share_of(site).filter(|own| !own.is_live() && is_final()).map_or(0, |own| own.last)
    }

    /// For a key with a TTL, the number up to which a deadline stands for a site's writes. A share whose
    /// tombstone was dropped ended at or before `seen`.
    pub fn replaced_up_to(&self, site: SiteId, seen: u64) -> u64 {
        match self.share_of(site) {
            None => seen,
            Some(own) if own.stands_for_others() => own.first + u64::from(own.is_provisional()),
            Some(own) if own.is_live() || own.is_provisional() => 0,
            Some(tombstone) => tombstone.last,
        }
    }

    pub fn has_fallback(&self) -> bool {
        self.0.iter().any(Share::is_fallback)
    }

    fn without_fallbacks(&self) -> Element {
        let mut plain = self.clone();
        plain.0.iter_mut().filter(|own| own.is_fallback()).for_each(Share::cancel_all);
        plain
    }

    /// Like [`Element::drop_tombstones`].
    pub fn drop_deadline_tombstones(&mut self, seen: impl Fn(SiteId) -> u64) -> bool {
        let before = self.clone();
        self.drop_tombstones(|site| before.covered(site, seen(site)))
    }

    /// A version vector covers a provisional share only if it reaches the number of the real one.
    /// It can end between the two if version 0.3.0 has assigned the deadline.
    fn covered(&self, site: SiteId, seen: u64) -> u64 {
        seen.saturating_sub(self.share_of(site).is_some_and(Share::is_provisional).into())
    }

    fn share_of(&self, site: SiteId) -> Option<&Share> {
        self.0.iter().find(|own| own.site == site)
    }
}

impl Share {
    fn is_provisional(&self) -> bool {
        self.sum.0 & PROVISIONAL_SUM != 0
    }

    fn is_fallback(&self) -> bool {
        self.time_ms == IS_FALLBACK
    }

    fn cancelled_provisional_value(&self) -> Option<u64> {
        (self.is_provisional() && !self.is_live()).then_some(self.sum.0 as u64)
    }

    /// After increments, a provisional tombstone also cancels the real "never", but not what it stood for.
    fn stands_for_others(&self) -> bool {
        match self.value {
            Some(_) => self.time_ms != REPLACES_NOTHING,
            None => self.is_live() && self.cut_sum.0 & PROVISIONAL_SUM != 0,
        }
    }

    fn deadline(&self) -> Option<u64> {
        self.value.as_deref().map(deadline_in)
    }

    /// The version vector covers writes whose tombstones this site has dropped. They must not return as a
    /// provisional tombstone, or as the start of a share that was extended since.
    fn cancel_dropped_writes(&mut self, seen: u64, is_new: bool) {
        if self.is_provisional() && !self.is_live() && self.last < seen {
            // The tombstone of the real share.
            self.first += u64::from(self.first == self.last);
            (self.last, self.sum) = (self.last + 1, Amount::ZERO);
            self.cancel_all();
        } else if is_new && self.value.is_some() && self.first < seen {
            self.cancel(self.first, Amount::ZERO);
        }
    }
}

fn value_of(at: u64) -> Bytes {
    Bytes::copy_from_slice(&at.to_be_bytes())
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
