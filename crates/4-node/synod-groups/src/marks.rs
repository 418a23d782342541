//! [`Marks`]: how far one group's log may be truncated. `host/retention.rs` decides when.

use std::time::Duration;

use synod_base::{Instant, LogIndex};

/// The stored positions of one replica at the last two marks.
#[derive(Clone, Copy, Debug, Default)]
pub struct Marks {
    previous: LogIndex,
    last: LogIndex,
    /// The number of consecutive marks at which entries were kept for a follower.
    postponed: u32,
    /// The match index of the slowest follower, and when it last grew.
    slowest: (LogIndex, Instant),
}

impl Marks {
    /// The engine is about to become durable with the entries up to `stored`.
    pub fn set(&mut self, stored: LogIndex) {
        (self.previous, self.last) = (self.last, stored);
    }

    /// Whether entries have been kept for so long that [`Marks::max_rate`] may apply.
    pub(crate) fn are_overdue(&self) -> bool {
        self.postponed >= THROTTLE_AT_POSTPONED
    }

    /// The entries that are kept take only as much as this many marks.
    pub(crate) fn limit_postponed(&mut self, marks: u32) {
        self.postponed = self.postponed.min(marks.max(THROTTLE_AT_POSTPONED));
    }

    /// The rate of writes that lets the slowest follower catch up before its entries are dropped. It halves
    /// with every mark. A follower that makes no progress slows nobody.
    pub(crate) fn max_rate(
        &mut self,
        now: Instant,
        slowest: LogIndex,
        is_receiving_snapshot: bool,
    ) -> Option<u64> {
        if std::mem::replace(&mut self.slowest.0, slowest) < slowest || is_receiving_snapshot {
            self.slowest.1 = now;
        }
        let is_catching_up = slowest < self.previous && now < self.slowest.1 + PROGRESS_TIMEOUT;
        is_catching_up.then(|| FIRST_RATE >> (self.postponed - THROTTLE_AT_POSTPONED))
    }

    /// The engine is durable as of the last mark, and the group has no other member that could lag.
    pub(crate) fn release_last_interval(&mut self) {
        self.previous = self.last;
    }

    /// The last index that may be removed, given the match indexes of the live followers.
    pub fn truncation_index(&mut self, followers: impl Iterator<Item = LogIndex>) -> LogIndex {
        match followers
            .min()
            .filter(|least| *least < self.previous && self.postponed < MAX_POSTPONED)
        {
            Some(least) => {
                self.postponed += 1;
                least
            }
            None => {
                self.postponed = 0;
                self.previous
            }
        }
    }
}

/// For how many marks the log is kept for a follower that lags or is receiving a snapshot.
const MAX_POSTPONED: u32 = 14;

const THROTTLE_AT_POSTPONED: u32 = 2;

/// In bytes per second.
const FIRST_RATE: u64 = 128 * 1024 * 1024;

const PROGRESS_TIMEOUT: Duration = Duration::from_secs(3);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sole_member_truncates_to_its_last_mark_until_another_joins() {
        let mut marks = Marks::default();
        marks.set(LogIndex(100));
        marks.release_last_interval();
        assert_eq!(marks.truncation_index(std::iter::empty()), LogIndex(100));
        marks.set(LogIndex(200));
        assert_eq!(marks.truncation_index([LogIndex(200)].into_iter()), LogIndex(100));
    }

    #[test]
    fn writes_slow_down_with_every_mark_but_only_for_a_follower_that_is_catching_up() {
        let (mut marks, now, mut rates) = (Marks::default(), Instant::ZERO, Vec::new());
        for mark in 1..=5 {
            marks.set(LogIndex(100 * mark));
            marks.truncation_index([LogIndex(7)].into_iter());
            rates.extend(marks.are_overdue().then(|| marks.max_rate(now, LogIndex(7), true)));
        }
        assert_eq!(rates, [1, 2, 4].map(|divisor| Some(FIRST_RATE / divisor)));
        let later = now + PROGRESS_TIMEOUT;
        let is_slowed = [7, 8, 400].map(|at| marks.max_rate(later, LogIndex(at), false).is_some());
        assert_eq!(is_slowed, [false, true, false]);
    }
}
