//! [`SiteHistory`]: bounds on what each site may show, from the clients' replies alone.
//!
//! A key holds numbered items: the members of a set, or a counter's increments, which are powers of four so
//! that one that counts twice is no valid item. Each item is added once.
//!
//! - `site-lost`: a read lacks an item that was acknowledged or read at this site, or that `SYNOD.SYNC` or a
//!   token has promised here, and that nobody has tried to remove.
//! - `site-revived`: a read has an item whose removal was known in the same way, or that was never added.

use std::collections::BTreeMap;

use crate::history::Violation;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Side {
    Cluster,
    Peer,
}

/// One bit for each item.
#[derive(Clone, Copy, Default, Debug)]
pub struct Items {
    pub added: u64,
    pub removed: u64,
}

pub type ItemsByKey = BTreeMap<u64, Items>;

#[derive(Clone, Default, Debug)]
pub struct SiteHistory {
    /// The prefix is declared at both sites.
    pub(super) is_linked: bool,
    /// Why the final check has not yet passed.
    pub unfinished: Option<String>,
    /// What may have taken effect somewhere.
    pub(super) attempted: ItemsByKey,
    /// What has certainly taken effect, by side.
    known: [ItemsByKey; 2],
    items: u64,
}

impl SiteHistory {
    /// A new item, and a counter and a set that do not have it yet.
    pub(super) fn new_item(&mut self) -> (u64, [u64; 2]) {
        let (generation, index) = (self.items / ITEMS_PER_KEY, self.items % ITEMS_PER_KEY);
        self.items += 1;
        (1 << (2 * index), [2 * generation, 2 * generation + 1])
    }

    pub(super) fn attempted(&mut self, key: u64) -> &mut Items {
        self.attempted.entry(key).or_default()
    }

    pub(super) fn known(&mut self, side: Side, key: u64) -> &mut Items {
        self.known[side as usize].entry(key).or_default()
    }

    pub(super) fn all_known(&self, side: Side) -> ItemsByKey {
        self.known[side as usize].clone()
    }

    pub(super) fn learn(&mut self, side: Side, key: u64, items: Items) {
        self.known(side, key).added |= items.added;
        self.known(side, key).removed |= items.removed;
    }

    /// `before` is what was known at this side when the read began.
    pub(super) fn on_read(
        &mut self,
        side: Side,
        key: u64,
        before: Items,
        shown: u64,
    ) -> Option<Violation> {
        let (attempted, absent) = (*self.attempted(key), before.added & !shown);
        self.learn(side, key, Items { added: shown, removed: absent });
        let (lost, revived) =
            (absent & !attempted.removed, shown & (before.removed | !attempted.added));
        let (promise, items) =
            if lost != 0 { ("site-lost", lost) } else { ("site-revived", revived) };
        let what = || format!("{items:#x} of key {key}, which is {shown:#x} at {side:?}");
        (items != 0).then(|| Violation::new(promise, what()))
    }
}

const ITEMS_PER_KEY: u64 = 30;

#[cfg(test)]
mod tests {
    use super::*;

    /// Item 1 is acknowledged. The outcomes of adding item 4 and of removing it are unknown.
    fn violated_by(reads: &[u64]) -> Option<&'static str> {
        let mut history = SiteHistory::default();
        *history.attempted(0) = Items { added: 1 | 4, removed: 4 };
        history.known(Side::Peer, 0).added = 1;
        reads.iter().find_map(|shown| {
            let before = *history.known(Side::Peer, 0);
            Some(history.on_read(Side::Peer, 0, before, *shown)?.promise)
        })
    }

    #[test]
    fn lost_doubled_and_revived_items_are_found() {
        assert_eq!(violated_by(&[1, 5, 1]), None);
        assert_eq!(violated_by(&[4]), Some("site-lost"));
        assert_eq!(violated_by(&[1 + 4 + 4]), Some("site-revived"));
        assert_eq!(violated_by(&[5, 1, 5]), Some("site-revived"));
    }
}
