//! [`Throttle`]: limits the entries that a node's partitions propose. Their callers wait meanwhile.
//!
//! - Little bulk data is on its way to the WAL at a time, because the coordination group's entries share
//!   its syncs.
//! - While the engine is behind, only a trickle of small entries passes.
//! - Groups whose followers are catching up share a limited rate, and that trickle.
//!
//! Groups that had to wait go first, in order.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use synod_base::{GroupId, Instant};

#[derive(Default)]
pub(crate) struct Throttle {
    /// By the number of the WAL write, ascending.
    unsynced: VecDeque<(u64, usize)>,
    /// Includes `unlogged_bytes`.
    unsynced_bytes: usize,
    /// Admitted in this turn.
    unlogged_bytes: usize,
    /// The storage engine lags, so followers accept no large entries either.
    pub is_storage_behind: bool,
    /// A backup is taking a cut, so nothing passes.
    pub is_closed: bool,
    /// The bytes per second at which a follower can still catch up.
    pub max_rates: BTreeMap<GroupId, u64>,
    /// When everything so far would have passed at those rates.
    paced_until: Instant,
    now: Instant,
    /// Until then the coordination group counts as writing.
    shared_until: Instant,
    /// Paused until the next tick, which gives them a turn.
    paused: BTreeSet<GroupId>,
    /// Admitted since the last tick, although it was paused.
    trickle_bytes: usize,
    waiting: Vec<GroupId>,
}

impl Throttle {
    pub fn tick(&mut self) {
        self.trickle_bytes = 0;
        self.paused.clear();
    }

    /// Returns the groups that should propose before all others.
    pub fn start_turn(&mut self, now: Instant) -> Vec<GroupId> {
        self.now = now;
        if self.is_open() { std::mem::take(&mut self.waiting) } else { Vec::new() }
    }

    /// The coordination group is writing to the WAL, and is likely to do so again.
    pub fn on_coordination_write(&mut self, now: Instant) {
        self.shared_until = now + SHARED_TIME;
    }

    fn is_open(&self) -> bool {
        let limit =
            if self.now < self.shared_until { MAX_SHARED_BYTES } else { MAX_UNSYNCED_BYTES };
        !self.is_closed && !self.is_storage_behind && self.unsynced_bytes < limit
    }

    /// Whether a group may propose an entry of this size now.
    pub fn admit(&mut self, group: GroupId, bytes: usize) -> bool {
        let rate = self.max_rates.get(&group).copied();
        let is_too_fast = rate.is_some() && self.paced_until > self.now + BURST;
        let may_trickle = !self.is_closed && self.trickle_bytes + bytes <= SMALL_BYTES;
        if (is_too_fast || !self.is_open()) && !may_trickle {
            if is_too_fast {
                self.paused.insert(group);
            } else if !self.waiting.contains(&group) {
                self.waiting.push(group);
            }
            return false;
        }
        if is_too_fast || self.is_storage_behind {
            self.trickle_bytes += bytes;
        } else if let Some(rate) = rate {
            let time = Duration::from_micros(bytes as u64 * 1_000_000 / rate);
            self.paced_until = self.paced_until.max(self.now) + time.min(MAX_PAUSE);
        }
        self.unsynced_bytes += bytes;
        self.unlogged_bytes += bytes;
        true
    }

    pub fn is_waiting(&self, group: GroupId) -> bool {
        self.waiting.contains(&group) || self.paused.contains(&group)
    }

    /// Whether a group that waits could propose now.
    pub fn has_ready_groups(&self) -> bool {
        !self.waiting.is_empty() && self.is_open()
    }

    /// The entries of this turn are in the WAL write with this number, if there is one.
    pub fn end_turn(&mut self, write: Option<u64>) {
        let bytes @ 1.. = std::mem::take(&mut self.unlogged_bytes) else { return };
        match write {
            Some(number) => self.unsynced.push_back((number, bytes)),
            None => self.unsynced_bytes -= bytes,
        }
    }

    pub fn on_log_durable(&mut self, number: u64) {
        let durable = self.unsynced.partition_point(|(write, _)| *write <= number);
        self.unsynced_bytes -= self.unsynced.drain(..durable).map(|own| own.1).sum::<usize>();
    }
}

const MAX_UNSYNCED_BYTES: usize = 4 * 1024 * 1024;

/// The limit for this long after a write of the coordination group.
const MAX_SHARED_BYTES: usize = 512 * 1024;
const SHARED_TIME: Duration = Duration::from_millis(200);

/// The largest entry that need not wait for the WAL, and the trickle of one tick.
pub(crate) const SMALL_BYTES: usize = 16 * 1024;

const BURST: Duration = Duration::from_millis(50);

/// Well below the timeout of a call.
const MAX_PAUSE: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Instant = Instant::ZERO;

    #[test]
    fn large_entries_wait_for_the_wal_in_order_and_small_ones_pass() {
        let mut throttle = Throttle::default();
        assert!(throttle.admit(GroupId(2), MAX_UNSYNCED_BYTES));
        assert!([9, 3, 9].iter().all(|id| !throttle.admit(GroupId(*id), SMALL_BYTES + 1)));
        assert!((0..10).all(|_| throttle.admit(GroupId(4), SMALL_BYTES)));
        throttle.end_turn(Some(1));
        assert_eq!(throttle.start_turn(NOW), []);
        throttle.on_log_durable(1);
        assert_eq!(throttle.start_turn(NOW), [GroupId(9), GroupId(3)]);
    }

    #[test]
    fn less_bulk_data_shares_a_sync_while_the_coordination_group_writes() {
        let mut throttle = Throttle::default();
        throttle.on_coordination_write(NOW);
        assert_eq!([(); 2].map(|()| throttle.admit(GroupId(2), MAX_SHARED_BYTES)), [true, false]);
        assert_eq!(throttle.start_turn(NOW + SHARED_TIME), [GroupId(2)]);
    }

    #[test]
    fn only_a_trickle_passes_while_the_engine_is_behind() {
        let mut throttle = Throttle { is_storage_behind: true, ..Throttle::default() };
        for _ in 0..2 {
            throttle.tick();
            throttle.start_turn(NOW);
            assert_eq!((0..100).filter(|_| throttle.admit(GroupId(2), 1024)).count(), 16);
        }
    }

    #[test]
    fn the_rate_for_a_follower_applies_only_to_its_group() {
        let mut throttle =
            Throttle { max_rates: [(GroupId(2), 1_000_000)].into(), ..Throttle::default() };
        let admitted = (0..1000).filter(|step| {
            let now = NOW + Duration::from_millis(10 * step);
            throttle.start_turn(now);
            let is_admitted = throttle.admit(GroupId(2), 100_000);
            assert!(throttle.admit(GroupId(3), 100_000));
            throttle.end_turn(None);
            is_admitted
        });
        assert!((100..=101).contains(&admitted.count()));
    }
}
