//! Giving ids under one machine number, within a span of time that belongs to whoever has it. No clock here:
//! the time comes with each call, and may jump.

use super::layout::{Layout, Parts};

/// A machine number and the times that are its owner's.
#[derive(Clone, Debug)]
pub(super) struct Mint {
    layout: Layout,
    machine: u32,
    /// The time of the last id. Earlier owners have used none behind the first.
    time: u64,
    /// The sequence that the next id of that time has.
    sequence: u32,
    /// The last time that is its owner's.
    until: u64,
}

/// What there is to give.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Minted {
    /// An id.
    Id(i64),
    /// All of this time are given: ask when it is over.
    Full,
    /// The span is over: it must become longer first.
    Over,
}

impl Mint {
    /// For the times behind `spent`, up to `until`.
    pub(super) fn new(layout: Layout, machine: u32, spent: u64, until: u64) -> Self {
        let full = 1 << layout.sequence_bits;
        Mint { layout, machine, time: spent, sequence: full, until }
    }

    /// The next id at this time, or at the last one's if the clock was set back.
    pub(super) fn next(&mut self, now: u64) -> Minted {
        if now <= self.time && self.sequence == 1 << self.layout.sequence_bits {
            return Minted::Full;
        }
        if now > self.until {
            return Minted::Over;
        }
        if now > self.time {
            (self.time, self.sequence) = (now, 0);
        }
        let parts = Parts { time: self.time, machine: self.machine, sequence: self.sequence };
        self.sequence += 1;
        Minted::Id(self.layout.encode(parts))
    }

    pub(super) fn machine(&self) -> u32 {
        self.machine
    }

    /// The last time that an id may have.
    pub(super) fn time(&self) -> u64 {
        self.time
    }

    pub(super) fn until(&self) -> u64 {
        self.until
    }

    /// The span has become longer.
    pub(super) fn extend(&mut self, until: u64) {
        self.until = self.until.max(until);
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn ids_differ_whatever_the_clock_does_and_keep_within_the_span() {
        let mut random = fastrand::Rng::with_seed(2);
        let mut mint = Mint::new(Layout::SONYFLAKE, 7, 100, 1_000);
        let mut given = BTreeSet::new();
        for step in 0..100_000 {
            let now = step / 100 + random.u64(0..100);
            let time = mint.time();
            match mint.next(now) {
                Minted::Id(id) => {
                    assert!(given.insert(id), "{id} was given twice");
                    assert!(given.last() == Some(&id), "ids ascend");
                    let parts = Layout::SONYFLAKE.decode(id).unwrap();
                    assert!((101..=1_000).contains(&parts.time) && parts.machine == 7);
                }
                Minted::Full => assert!(now <= time),
                Minted::Over => assert!(now > 1_000),
            }
        }
        assert!(given.len() > 1_000);
    }
}
