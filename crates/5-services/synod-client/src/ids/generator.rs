//! Generates IDs for one machine number within its reserved time range. The caller supplies the time, which
//! may jump.

use super::layout::{Layout, Parts};

/// A machine number and its reserved timestamps.
#[derive(Clone, Debug)]
pub(super) struct Generator {
    layout: Layout,
    machine: u32,
    /// The timestamp of the last ID. Initially, the last one that previous owners may have used.
    time: u64,
    /// The next sequence number for that timestamp.
    sequence: u32,
    /// The last reserved timestamp.
    until: u64,
}

/// The result of a request for an ID.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Generated {
    Id(i64),
    /// Retry in the next time unit.
    SequenceExhausted,
    /// Extend the reservation, then retry.
    ReservationExpired,
}

impl Generator {
    /// Uses the timestamps after `last_used`, up to and including `until`.
    pub(super) fn new(layout: Layout, machine: u32, last_used: u64, until: u64) -> Self {
        let full = 1 << layout.sequence_bits;
        Generator { layout, machine, time: last_used, sequence: full, until }
    }

    /// Generates an ID with the timestamp `now`, or with the previous one if the clock went back.
    pub(super) fn next(&mut self, now: u64) -> Generated {
        if now <= self.time && self.sequence == 1 << self.layout.sequence_bits {
            return Generated::SequenceExhausted;
        }
        if now > self.until {
            return Generated::ReservationExpired;
        }
        if now > self.time {
            (self.time, self.sequence) = (now, 0);
        }
        let parts = Parts { time: self.time, machine: self.machine, sequence: self.sequence };
        self.sequence += 1;
        Generated::Id(self.layout.encode(parts))
    }

    pub(super) fn machine(&self) -> u32 {
        self.machine
    }

    /// The highest timestamp that may have been used.
    pub(super) fn time(&self) -> u64 {
        self.time
    }

    pub(super) fn until(&self) -> u64 {
        self.until
    }

    /// Records an extension of the reservation.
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
        let mut generator = Generator::new(Layout::SONYFLAKE, 7, 100, 1_000);
        let mut given = BTreeSet::new();
        for step in 0..100_000 {
            let now = step / 100 + random.u64(0..100);
            let time = generator.time();
            match generator.next(now) {
                Generated::Id(id) => {
                    assert!(given.insert(id), "{id} was given twice");
                    assert!(given.last() == Some(&id), "ids ascend");
                    let parts = Layout::SONYFLAKE.decode(id).unwrap();
                    assert!((101..=1_000).contains(&parts.time) && parts.machine == 7);
                }
                Generated::SequenceExhausted => assert!(now <= time),
                Generated::ReservationExpired => assert!(now > 1_000),
            }
        }
        assert!(given.len() > 1_000);
    }
}
