//! How much of the shared log is kept.
//!
//! One old entry of any group keeps its file and all later ones, so groups forget together. Each time the log
//! has grown by its limit, every replica marks what it has applied and the engine is made durable; then each
//! forgets up to the mark before.

use synod_base::LogIndex;
use synod_storage::wal::LogRecord;

use super::{Groups, Hosted};

/// What one replica had applied at the last two marks.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Marks {
    before: LogIndex,
    last: LogIndex,
    /// For so many marks in a row entries were kept for a follower.
    held: u32,
}

impl Marks {
    pub fn set(&mut self, applied: LogIndex) {
        (self.before, self.last) = (self.last, applied);
    }

    /// Up to where the log may go, if live followers have come only so far.
    pub fn forgettable(&mut self, followers: impl Iterator<Item = LogIndex>) -> LogIndex {
        match followers.min().filter(|least| *least < self.before && self.held < MAX_HELD) {
            Some(least) => {
                self.held += 1;
                least
            }
            None => {
                self.held = 0;
                self.before
            }
        }
    }
}

impl<M: Hosted> Groups<M> {
    /// These went to the log, whoever's they are.
    pub fn count_logged(&mut self, records: &[LogRecord]) {
        for record in records {
            self.logged_bytes += RECORD_BYTES;
            if let LogRecord::Entries { entries, .. } = record {
                self.logged_bytes += entries.iter().map(|e| e.payload.len()).sum::<usize>();
            }
        }
    }

    /// Sets a mark if one is due; the engine is then to be made durable.
    pub fn mark(&mut self) -> bool {
        let limit = self.config.log_retention.compact_above_bytes;
        if self.logged_bytes <= limit || self.stuck_until.is_some() {
            return false;
        }
        self.logged_bytes = 0;
        self.replicas.values_mut().for_each(|one| one.marks.set(one.stored.index));
        true
    }

    /// The engine is durable as of the last mark.
    pub fn forget_marked(&mut self) {
        for (group, replica) in &mut self.replicas {
            let followers = replica.core.progress().into_iter();
            let alive = followers.filter(|p| self.peers.is_alive(p.node)).map(|p| p.matched);
            if let Some(start) = replica.core.compact(replica.marks.forgettable(alive)) {
                self.out.records.push(LogRecord::Start { group: *group, start });
            }
        }
    }
}

/// For so many marks a follower that is alive but behind, or is being sent the state, is waited for.
const MAX_HELD: u32 = 14;

/// What a record costs beside its payloads, roughly.
const RECORD_BYTES: usize = 64;
