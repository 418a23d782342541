//! When a tombstone can be dropped, and how a dropped one is recreated.
//!
//! The version vector stands in for dropped tombstones: a share that it covers but the site lacks was
//! deleted. It cannot tell the sum of deleted increments, which is needed if their site extends the share.
//! Such a tombstone is *open*, and stays until its site has it too. A neighbor of that site then *closes* it.

use synod_resp::sites::LinkId;

use super::element::{Element, Share};
use super::{Amount, Site, WriteId};
use crate::kind::Kind;

/// What happens to an open tombstone that only other sites can close.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum OpenTombstones {
    Keep,
    /// As release 0.3.0 does, which closes none.
    Drop,
}

impl Element {
    /// Closes the open tombstones of the linked sites, which must all have acknowledged this element. If
    /// there were any, returns the link that need not get the result, or 0.
    pub fn close_tombstones(&mut self, site: &Site) -> Option<LinkId> {
        let open = self.0.iter_mut().filter(|own| own.is_open_tombstone() && own.is_covered(site));
        let mut source = None;
        for share in open {
            if let Some(link) = site.link_to(share.site) {
                share.close();
                source = Some(if source.is_none() { link } else { 0 });
            }
        }
        source
    }

    /// Drops the tombstones that the version vector covers. Returns whether there were any.
    pub fn drop_tombstones(&mut self, site: &Site, open: OpenTombstones) -> bool {
        let is_open = |share: &Share| share.is_open_tombstone() && share.site != site.config.id;
        let is_kept = |share: &Share| open == OpenTombstones::Keep && is_open(share);
        let count = self.0.len();
        self.0.retain(|share| share.is_live() || !share.is_covered(site) || is_kept(share));
        self.0.len() < count
    }

    /// The part of a merge that only recreates dropped tombstones, and leaves all uncancelled writes as
    /// they are. Returns whether anything changed.
    pub fn recreate_tombstones(&mut self, other: &Element, kind: Kind, site: &Site) -> bool {
        let mut has_changed = false;
        for theirs in other.0.iter().filter(|theirs| theirs.is_live()) {
            let ours = self.share_of(theirs.site);
            if ours.is_none_or(|ours| !ours.is_live() && ours.first <= theirs.first)
                && let Some(tombstone) = theirs.dropped_tombstone(ours, kind, site)
            {
                self.put(tombstone);
                has_changed = true;
            }
        }
        has_changed
    }
}

impl Share {
    /// The tombstone that this site must have had for a share from elsewhere, if `ours` does not include it.
    pub fn dropped_tombstone(
        &self,
        ours: Option<&Share>,
        kind: Kind,
        site: &Site,
    ) -> Option<Share> {
        // An unconfirmed vector is not relayed, so it cannot stand in for a tombstone that arrives.
        let seen = if self.is_live() { site.received(self.site) } else { site.seen(self.site) };
        let (last, sum) = match &self.value {
            _ if self.last <= seen => (self.last, self.sum),
            // Format 5 keeps the tombstone if increments were deleted too.
            Some(value) if self.first <= seen => (self.first, Amount::of_assignment(value, kind)),
            _ => return None,
        };
        let (site, first) = (self.site, self.first);
        let tombstone =
            Share { site, first, last, sum, cut: last, cut_sum: sum, ..Share::default() };
        ours.is_none_or(|ours| ours.last < last).then_some(tombstone)
    }

    pub fn is_open_tombstone(&self) -> bool {
        !self.is_live() && (self.last > self.first || self.sum != Amount::ZERO)
    }

    fn is_covered(&self, site: &Site) -> bool {
        self.last <= site.seen(self.site)
    }

    /// Replaces it with an empty, cancelled share, which wins every merge with it. No later share of that
    /// site has this number, because the row of the last write has taken one in between.
    fn close(&mut self) {
        *self = Share::new(WriteId { site: self.site, number: self.last + 1 });
        self.cancel_all();
    }
}
