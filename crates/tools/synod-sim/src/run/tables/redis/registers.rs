//! Registers are linearizable. No value is written twice, so no search is needed: values that were swapped
//! for each other make a chain, and a register is through with one chain before it has the next.
//!
//! - `stale-register`: no order of the values fits the moments at which they were seen.
//! - `register-forked`: two swaps have replaced the same value.
//! - `refused-write`: a value is read that nobody wrote, or of which its writer was told so.
//!
//! Moments are the checker's numbers. A value is the moment at which its write began; 0 is none.

use std::collections::BTreeMap;

use crate::history::Violation;

/// A register, and a value of it.
type Held = (u64, u64);

#[derive(Clone, Debug, Default)]
pub(in crate::run::tables) struct Registers {
    /// Writes that may have happened; of a swap, what it expects.
    pub writes: BTreeMap<Held, Option<u64>>,
    seen: BTreeMap<Held, ValueInterval>,
}

/// Of the commands that have met a value: it came before the first end, and went after the last beginning.
#[derive(Clone, Copy, Debug)]
struct ValueInterval {
    first_end: u64,
    last_begin: u64,
}

impl ValueInterval {
    fn widen(&mut self, other: ValueInterval) {
        self.first_end = self.first_end.min(other.first_end);
        self.last_begin = self.last_begin.max(other.last_begin);
    }

    fn cannot_follow(self, other: ValueInterval) -> bool {
        self.first_end < other.last_begin
    }
}

impl Registers {
    /// The register had this value at some moment between the two.
    pub fn see(&mut self, held: Held, began: u64, ended: u64) {
        let stay =
            ValueInterval { first_end: if held.1 == 0 { 0 } else { ended }, last_begin: began };
        self.seen.entry(held).or_insert(stay).widen(stay);
    }

    pub fn check(&self) -> Vec<Violation> {
        let mut broken = Vec::new();
        // Each by its last value. What a swap expects was seen before, and so is less than what it writes.
        let mut chains: BTreeMap<Held, ValueInterval> = BTreeMap::new();
        for (&held @ (register, value), &own) in &self.seen {
            let mut blame = |promise| broken.push(Violation::new(promise, format!("{held:?}")));
            let mut chain = own;
            match self.writes.get(&held) {
                None if value > 0 => blame("refused-write"),
                Some(Some(old)) => match chains.remove(&(register, *old)) {
                    None => blame("register-forked"),
                    Some(before) if own.cannot_follow(before) => blame("stale-register"),
                    Some(before) => chain.widen(before),
                },
                _ => {}
            }
            chains.insert(held, chain);
        }
        for (held, one) in &chains {
            let mut earlier = chains.range((held.0, 0)..*held);
            let clash = earlier.find(|(_, e)| one.cannot_follow(**e) && e.cannot_follow(*one));
            let what = clash.map(|other| format!("{held:?}, {one:?} overlaps {other:?}"));
            broken.extend(what.map(|what| Violation::new("stale-register", what)));
        }
        broken
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each write is acknowledged, and each read answered, five moments after it began.
    fn broken(writes: &[(u64, Option<u64>)], reads: &[(u64, u64)]) -> Vec<&'static str> {
        let mut registers = Registers::default();
        for &(value, expected) in writes {
            registers.writes.insert((1, value), expected);
            registers.see((1, value), value, value + 5);
        }
        reads.iter().for_each(|&(value, at)| registers.see((1, value), at, at + 5));
        registers.check().iter().map(|violation| violation.promise).collect()
    }

    #[test]
    fn writes_at_the_same_time_have_either_order_but_only_one() {
        let writes = [(10, None), (11, None)];
        assert!(broken(&writes, &[(0, 12), (10, 20)]).is_empty());
        assert!(broken(&writes, &[(11, 20)]).is_empty());
        assert_eq!(broken(&writes, &[(11, 20), (10, 30)]), ["stale-register"]);
    }

    #[test]
    fn each_bad_history_breaks_its_promise() {
        assert_eq!(broken(&[(10, None)], &[(0, 20)]), ["stale-register"]);
        assert_eq!(broken(&[(10, None), (20, Some(10))], &[(10, 30)]), ["stale-register"]);
        assert_eq!(broken(&[(10, None), (20, None), (30, Some(10))], &[]), ["stale-register"]);
        assert_eq!(broken(&[(10, None), (20, Some(10)), (30, Some(10))], &[]), ["register-forked"]);
        assert_eq!(broken(&[], &[(10, 20)]), ["refused-write"]);
    }
}
