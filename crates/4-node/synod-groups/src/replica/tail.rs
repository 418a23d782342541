//! [`Tail`]: the changes that a leader has executed and not committed. With asynchronous commit it has
//! acknowledged them, so a failure loses them. This bounds that loss, and prevents it in a planned change.

use std::collections::VecDeque;
use std::time::Duration;

use synod_base::{Instant, LogIndex};

#[derive(Default)]
pub(super) struct Tail {
    /// When the first change that is not yet in the log was made.
    unlogged_since: Option<Instant>,
    /// An early reply depends on such a change.
    pub has_unlogged_replies: bool,
    /// The last entry of each uncommitted batch, with the time of its first change.
    logged: VecDeque<(LogIndex, Instant)>,
    /// Replies wait for the commit during this many further ticks.
    suspended_ticks: u32,
}

impl Tail {
    pub fn on_change(&mut self, at: Instant) {
        self.unlogged_since.get_or_insert(at);
    }

    pub fn on_early_reply(&mut self) {
        self.has_unlogged_replies = self.unlogged_since.is_some();
    }

    /// All changes so far are in the log, which ends here.
    pub fn on_logged(&mut self, last: LogIndex) {
        self.logged.extend(self.unlogged_since.take().map(|since| (last, since)));
        self.has_unlogged_replies = false;
    }

    pub fn on_committed(&mut self, committed: LogIndex) {
        while self.logged.front().is_some_and(|(last, _)| *last <= committed) {
            self.logged.pop_front();
        }
    }

    pub fn is_empty(&self) -> bool {
        self.unlogged_since.is_none() && self.logged.is_empty()
    }

    /// Whether a reply may leave before its commit until this time.
    pub fn allows_early_replies(&self, until: Instant) -> bool {
        let oldest = self.logged.front().map(|(_, since)| *since).or(self.unlogged_since);
        self.suspended_ticks == 0 && oldest.is_none_or(|since| until < since + MAX_AGE)
    }

    /// Makes replies wait for a while. Returns whether every acknowledged change is in the log.
    pub fn suspend(&mut self) -> bool {
        self.suspended_ticks = SUSPENSION_TICKS;
        !self.has_unlogged_replies
    }

    pub fn tick(&mut self) {
        self.suspended_ticks = self.suspended_ticks.saturating_sub(1);
    }
}

/// A failure loses the writes of at most this period.
const MAX_AGE: Duration = Duration::from_secs(1);

/// Five seconds by default, which outlasts the pause before a backup or the reconciler asks again.
const SUSPENSION_TICKS: u32 = 250;

#[cfg(test)]
mod tests {
    use super::*;

    const START: Instant = Instant::ZERO;

    #[test]
    fn replies_wait_while_the_oldest_uncommitted_change_is_too_old() {
        let (mut tail, later) = (Tail::default(), START + MAX_AGE / 2);
        for (at, last) in [(START, 1), (later, 2)] {
            tail.on_change(at);
            tail.on_logged(LogIndex(last));
        }
        assert!(tail.allows_early_replies(later) && !tail.allows_early_replies(START + MAX_AGE));
        tail.on_committed(LogIndex(1));
        assert!(tail.allows_early_replies(START + MAX_AGE));
        assert!(!tail.allows_early_replies(later + MAX_AGE));
        tail.on_committed(LogIndex(2));
        assert!(tail.is_empty() && tail.allows_early_replies(later + MAX_AGE));
    }

    #[test]
    fn a_suspension_reports_acknowledged_changes_until_they_are_logged() {
        let mut tail = Tail::default();
        tail.on_change(START);
        tail.on_early_reply();
        assert!(!tail.suspend() && !tail.allows_early_replies(START));
        tail.on_logged(LogIndex(1));
        assert!(tail.suspend());
        (0..SUSPENSION_TICKS).for_each(|_| tail.tick());
        assert!(tail.allows_early_replies(START));
    }
}
