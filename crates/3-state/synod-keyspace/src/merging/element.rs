//! [`Element`]: the CRDT behind every value, field, member and deadline of a merging key.

use bytes::Bytes;
use synod_resp::number;
use synod_resp::sites::SiteId;

use super::{Amount, Site};
use crate::kind::Kind;

/// At most one share per site, in order of site.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct Element(pub(super) Vec<Share>);

/// Consecutive writes of one site: an optional assignment, and then increments.
#[derive(Clone, PartialEq, Debug, Default)]
pub(super) struct Share {
    pub site: SiteId,
    /// The change numbers of the first and the last write.
    pub first: u64,
    pub last: u64,
    /// `None` if the first write was an increment or has been cancelled.
    pub value: Option<Bytes>,
    pub time_ms: u64,
    pub sum: Amount,
    /// The writes up to this number are cancelled. It is 0, or between `first` and `last`.
    pub cut: u64,
    pub cut_sum: Amount,
}

/// Identifies a local write.
#[derive(Clone, Copy)]
pub(crate) struct WriteId {
    pub site: SiteId,
    pub number: u64,
}

impl Element {
    /// Cancels all writes. Returns whether there were any.
    pub fn delete(&mut self) -> bool {
        let was_live = self.is_live();
        self.0.iter_mut().for_each(Share::cancel_all);
        was_live
    }

    /// Cancels each share that is no newer than that of its site in `other`. Returns whether there were any.
    pub fn delete_up_to(&mut self, other: &Element) -> bool {
        let is_covered = |own: &&mut Share| {
            own.is_live() && other.0.iter().any(|end| end.site == own.site && own.last <= end.last)
        };
        self.0.iter_mut().filter(is_covered).map(Share::cancel_all).count() > 0
    }

    /// `sum` is the value for a score, and otherwise zero.
    pub fn assign(&mut self, id: WriteId, time_ms: u64, value: Bytes, sum: Amount) {
        self.delete();
        self.put(Share { value: Some(value), time_ms, sum, ..Share::new(id) });
    }

    pub fn increment(&mut self, id: WriteId, add: impl FnOnce(Amount) -> Amount) {
        match self.0.iter_mut().find(|share| share.site == id.site && share.is_live()) {
            Some(own) => (own.last, own.sum) = (id.number, add(own.sum)),
            None => self.put(Share { sum: add(Amount::ZERO), ..Share::new(id) }),
        }
    }

    /// Returns whether anything changed, or must be sent again.
    pub fn merge(&mut self, other: &Element, kind: Kind, site: &Site) -> bool {
        let mut has_changed = false;
        for theirs in &other.0 {
            let ours = self.share_of(theirs.site);
            let mut merged = ours.map_or_else(|| theirs.clone(), |ours| ours.merged(theirs));
            if let Some(tombstone) = theirs.dropped_tombstone(ours, kind, site) {
                // An open tombstone must be relayed to a site that can close it.
                if ours.is_none() && !theirs.is_live() && !theirs.is_open_tombstone() {
                    continue;
                }
                merged = merged.merged(&tombstone);
            }
            // The sender may have dropped our newer tombstone already, and would keep its open one forever.
            let is_needed_again =
                theirs.is_open_tombstone() && !merged.is_live() && !merged.is_open_tombstone();
            if ours != Some(&merged) || is_needed_again {
                self.put(merged);
                has_changed = true;
            }
        }
        if has_changed {
            self.limit_size();
        }
        has_changed
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn is_live(&self) -> bool {
        self.0.iter().any(Share::is_live)
    }

    pub fn has_tombstones(&self) -> bool {
        !self.0.iter().all(Share::is_live)
    }

    /// The uncancelled assignments.
    pub fn values(&self) -> impl Iterator<Item = (SiteId, &Bytes)> {
        self.0.iter().filter_map(|share| Some((share.site, share.value.as_ref()?)))
    }

    /// The value of the assignment that wins.
    pub fn winner_mut(&mut self) -> Option<&mut Bytes> {
        self.winner().and_then(|index| self.0[index].value.as_mut())
    }

    /// As a string or a hash field.
    pub fn text(&self) -> Option<Bytes> {
        let value = self.winner().and_then(|index| self.0[index].value.clone());
        if !self.0.iter().any(Share::has_increments) {
            return value;
        }
        let Some(base) = value.as_deref().map_or(Some(0), number::fixed) else { return value };
        let amounts = self.0.iter().map(|share| share.sum.0.wrapping_sub(share.cut_sum.0));
        Some(number::fixed_text(amounts.fold(base, i128::saturating_add)).into())
    }

    /// As a member of a sorted set. All sites add in the same order, so they round alike.
    pub fn score(&self) -> Option<f64> {
        let winner = self.winner();
        let parts = self.0.iter().enumerate().filter_map(|(index, share)| {
            let assigned = share.value.as_deref().map(Amount::of_score_bytes);
            let increments = share.sum.score() - assigned.unwrap_or(share.cut_sum).score();
            match winner == Some(index) {
                true => Some(share.sum.score()),
                false => share.has_increments().then_some(increments),
            }
        });
        // Only sums that have overflowed in both directions are not a number.
        parts.reduce(|a, b| a + b).map(|score| if score.is_nan() { 0.0 } else { score })
    }

    fn winner(&self) -> Option<usize> {
        let assigned = (0..self.0.len()).filter(|index| self.0[*index].value.is_some());
        assigned.max_by_key(|index| (self.0[*index].time_ms, self.0[*index].site))
    }

    pub(super) fn share_of(&self, site: SiteId) -> Option<&Share> {
        self.0.iter().find(|share| share.site == site)
    }

    pub(super) fn put(&mut self, share: Share) {
        match self.0.binary_search_by_key(&share.site, |own| own.site) {
            Ok(index) => self.0[index] = share,
            Err(index) => self.0.insert(index, share),
        }
    }

    /// An element must fit into one message, however many sites assign large values at once.
    fn limit_size(&mut self) {
        let winner = self.winner().map(|index| self.0[index].site);
        let losers = self.values().filter(|(site, _)| Some(*site) != winner);
        if losers.map(|(_, value)| value.len()).sum::<usize>() > MAX_LOSING_BYTES {
            let has_lost = |share: &&mut Share| share.value.is_some() && Some(share.site) != winner;
            self.0.iter_mut().filter(has_lost).for_each(|own| own.cancel(own.first, Amount::ZERO));
        }
    }
}

impl Share {
    pub fn new(WriteId { site, number }: WriteId) -> Share {
        Share { site, first: number, last: number, ..Share::default() }
    }

    pub fn is_live(&self) -> bool {
        self.cut < self.last
    }

    fn has_increments(&self) -> bool {
        self.is_live() && (self.value.is_none() || self.last > self.first)
    }

    fn cancel(&mut self, cut: u64, cut_sum: Amount) {
        (self.cut, self.cut_sum, self.value, self.time_ms) = (cut, cut_sum, None, 0);
    }

    pub fn cancel_all(&mut self) {
        self.cancel(self.last, self.sum);
    }

    /// A site starts a new share only after it has cancelled its previous one.
    fn merged(&self, other: &Share) -> Share {
        let is_newer = (other.first, other.last) > (self.first, self.last);
        let (mut newer, older) =
            if is_newer { (other.clone(), self) } else { (self.clone(), other) };
        if older.first == newer.first && older.cut > newer.cut {
            newer.cancel(older.cut, older.cut_sum);
        }
        newer
    }
}

const MAX_LOSING_BYTES: usize = 512 * 1024;
