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
    /// Where the last truncations would have ended without a backup, oldest first.
    without_backup: [LogIndex; MARKS_FOR_BACKUP],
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

    /// Lowers a truncation index for a continuous backup that needs the entries after `needed_after`. The
    /// backup slows no write, so it loses its entries after a few marks.
    pub fn keep_for_backup(&mut self, index: LogIndex, needed_after: Option<LogIndex>) -> LogIndex {
        let oldest = std::mem::replace(&mut self.without_backup[0], index);
        self.without_backup.rotate_left(1);
        needed_after.map_or(index, |needed| needed.max(oldest).min(index))
    }
}

/// For how many further marks the log is kept for a backup.
const MARKS_FOR_BACKUP: usize = 6;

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
    fn a_backup_keeps_its_entries_for_a_limited_number_of_marks() {
        let mut marks = Marks::default();
        let kept =
            (1..=8).map(|mark| marks.keep_for_backup(LogIndex(100 * mark), Some(LogIndex(7))));
        assert_eq!(Vec::from_iter(kept.map(|index| index.0)), [7, 7, 7, 7, 7, 7, 100, 200]);
        assert_eq!(marks.keep_for_backup(LogIndex(900), Some(LogIndex(950))), LogIndex(900));
        assert_eq!(marks.keep_for_backup(LogIndex(1000), None), LogIndex(1000));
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
