//! The checkers of counters, the queue and the lock. A command counts as perhaps done from before it is sent
//! until its reply says more, so that one whose node has crashed stays so.
//!
//! - `counter`: less than was told before, more than was added, or one number for two increments.
//! - `queue-lost`, `queue-doubled`, `queue-invented`: of an element. A pop without a reply excuses one loss.
//! - `lock`: two hold it, each within its time.
//! - `fence`: a token is not above all that were told before its lock was asked for.

use std::collections::{BTreeMap, BTreeSet};

use tokio::time::Instant;

use crate::run::tables::checker::TableChecker;

#[derive(Clone, Debug, Default)]
pub(in crate::run::tables) struct Observations {
    pub sites: super::sites::SiteHistory,
    pub(super) moving: super::moving::MoveHistory,
    pub(super) tail: super::tail::TailHistory,
    /// Open now.
    pub(super) connections: u64,
    pub(super) counters: BTreeMap<u64, Counter>,
    /// Elements that may have been pushed, and whether that was acknowledged.
    pub(super) pushed: BTreeMap<u64, bool>,
    pub(super) unanswered_pops: usize,
    popped: BTreeSet<u64>,
    /// Owners that have not begun to let go, and until when they can be sure.
    pub(super) holders: BTreeMap<u64, Instant>,
    pub(super) tokens: BTreeSet<u64>,
    /// Pairs whose `MSET` was acknowledged, or of which a key was listed.
    pub(super) decided_pairs: BTreeSet<u64>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Counter {
    /// The highest number that anybody was told.
    pub least: u64,
    /// Increments that may have happened.
    pub most: u64,
    given: BTreeSet<u64>,
}

impl Observations {
    pub fn forget_clients(&mut self) {
        self.connections = 0;
    }
}

impl TableChecker {
    pub(super) fn counter(&mut self, id: u64) -> &mut Counter {
        self.observations.counters.entry(id).or_default()
    }

    pub(super) fn see_count(&mut self, id: u64, least: u64, seen: u64) {
        let counter = self.counter(id);
        counter.least = counter.least.max(seen);
        let possible = least..=counter.most;
        self.require(possible.contains(&seen), "counter", || {
            format!("{id}: {seen}, not {possible:?}")
        });
    }

    pub(super) fn see_increment(&mut self, id: u64, before: u64, seen: u64) {
        self.see_count(id, before + 1, seen);
        let is_new = self.counter(id).given.insert(seen);
        self.require(is_new, "counter", || format!("{id}: {seen} twice"));
        self.count("increments");
    }

    pub(super) fn see_pop(&mut self, element: u64) {
        let is_new = self.observations.popped.insert(element);
        self.require(is_new, "queue-doubled", || element.to_string());
    }

    /// Nobody uses the queue any more, and these are in it.
    pub(super) fn close_queue(&mut self, left: impl IntoIterator<Item = u64>) {
        left.into_iter().for_each(|element| self.see_pop(element));
        let Observations { ref pushed, ref popped, unanswered_pops, .. } = self.observations;
        let invented = Vec::from_iter(popped.iter().copied().filter(|e| !pushed.contains_key(e)));
        let lost = pushed.keys().copied().filter(|e| pushed[e] && !popped.contains(e));
        let lost = Vec::from_iter(lost);
        self.require(invented.is_empty(), "queue-invented", || format!("{invented:?}"));
        self.require(lost.len() <= unanswered_pops, "queue-lost", || {
            format!("{lost:?}, by {unanswered_pops} pops without a reply")
        });
    }

    pub(super) fn see_lock(&mut self, owner: u64, now: Instant, until: Instant) {
        self.observations.holders.insert(owner, until);
        self.observations.holders.retain(|_, until| *until > now);
        let owners = Vec::from_iter(self.observations.holders.keys().copied());
        self.require(owners.len() <= 1, "lock", || format!("{owners:?} hold it"));
    }

    pub(super) fn see_token(&mut self, before: Option<u64>, token: u64) {
        let holds = self.observations.tokens.insert(token) && Some(token) > before;
        self.require(holds, "fence", || format!("{token} twice, or after {before:?}"));
        self.count("fences");
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn broken(checker: &mut TableChecker) -> Vec<&'static str> {
        checker.close().iter().map(|violation| violation.promise).collect()
    }

    #[test]
    fn a_counter_neither_repeats_nor_goes_back_nor_runs_ahead() {
        let mut checker = TableChecker::default();
        checker.counter(1).most = 3;
        checker.see_increment(1, 0, 2);
        assert!(broken(&mut checker).is_empty());
        for (before, seen) in [(0, 2), (2, 1), (2, 4)] {
            checker.see_increment(1, before, seen);
            assert_eq!(broken(&mut checker), ["counter"]);
        }
    }

    #[test]
    fn a_queue_neither_doubles_nor_invents_nor_loses() {
        let closed = |unanswered_pops, left: &[u64]| {
            let mut checker = TableChecker::default();
            checker.observations.pushed.extend([(1, true), (2, true), (3, false)]);
            checker.observations.unanswered_pops = unanswered_pops;
            checker.see_pop(1);
            checker.close_queue(left.to_vec());
            broken(&mut checker)
        };
        assert!(closed(0, &[2]).is_empty() && closed(1, &[3]).is_empty());
        assert_eq!(closed(0, &[1, 4]), ["queue-doubled", "queue-invented", "queue-lost"]);
    }

    #[test]
    fn a_lock_has_one_holder_and_ascending_tokens() {
        let (mut checker, start) = (TableChecker::default(), Instant::now());
        let at = |seconds| start + Duration::from_secs(seconds);
        checker.see_lock(1, at(0), at(2));
        checker.see_lock(2, at(3), at(5));
        checker.see_token(None, 7);
        assert!(broken(&mut checker).is_empty());
        checker.see_lock(3, at(4), at(6));
        checker.see_token(None, 7);
        checker.see_token(Some(7), 6);
        assert_eq!(broken(&mut checker), ["lock", "fence", "fence"]);
    }
}
