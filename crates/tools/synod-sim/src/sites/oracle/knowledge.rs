//! [`Knowledge`]: which writes to a key a site has seen, and which of them are cancelled.
//!
//! The specification leaves open when a tombstone is dropped, and therefore whether it crosses a link that is
//! created later. Its writes are then *uncertain* at the receiver, until a read or a new tombstone decides.
//! With links that precede all writes, nothing is ever uncertain.

use super::writes::Writes;

#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct Knowledge {
    /// The write or its cancellation has certainly arrived.
    pub seen: Writes,
    pub may_count: Writes,
    pub may_be_cancelled: Writes,
}

impl Knowledge {
    pub fn uncancelled(&self) -> Writes {
        self.may_count & !self.may_be_cancelled
    }

    pub fn cancelled(&self) -> Writes {
        self.seen & !self.may_count
    }

    pub fn uncertain(&self) -> Writes {
        self.may_count & self.may_be_cancelled
    }

    /// Each set of writes that may be the uncancelled ones. `None` if there are too many to try.
    pub fn candidates(&self) -> Option<impl Iterator<Item = Writes> + use<>> {
        let (certain, open) = (self.uncancelled(), self.uncertain());
        let subsets =
            std::iter::successors(Some(open), move |set| Some(set.checked_sub(1)? & open));
        (open.count_ones() <= MAX_UNCERTAIN_WRITES).then(|| subsets.map(move |set| certain | set))
    }

    /// Records that these writes certainly count.
    pub fn add(&mut self, writes: Writes) {
        self.seen |= writes;
        self.may_count |= writes;
        self.may_be_cancelled &= !writes;
    }

    pub fn cancel(&mut self, writes: Writes) {
        self.may_be_cancelled |= self.may_count & writes;
        self.may_count &= !writes;
    }

    pub fn merge(&mut self, other: Knowledge) {
        let cancelled = self.cancelled() | other.cancelled();
        self.may_count = (self.may_count | other.may_count) & !cancelled;
        self.seen |= other.seen;
        self.may_be_cancelled |= other.may_be_cancelled;
    }

    pub fn restricted_to(&self, writes: Writes) -> Knowledge {
        Knowledge {
            seen: self.seen & writes,
            may_count: self.may_count & writes,
            may_be_cancelled: self.may_be_cancelled & writes,
        }
    }
}

const MAX_UNCERTAIN_WRITES: u32 = 8;
