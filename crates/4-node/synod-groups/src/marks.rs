//! [`Marks`]: how far one group's log may be truncated. `host/retention.rs` decides when.

use synod_base::LogIndex;

/// The stored positions of one replica at the last two marks.
#[derive(Clone, Copy, Debug, Default)]
pub struct Marks {
    previous: LogIndex,
    last: LogIndex,
    /// The number of consecutive marks at which entries were kept for a follower.
    postponed: u32,
}

impl Marks {
    /// The engine is about to become durable with the entries up to `stored`.
    pub fn set(&mut self, stored: LogIndex) {
        (self.previous, self.last) = (self.last, stored);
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
