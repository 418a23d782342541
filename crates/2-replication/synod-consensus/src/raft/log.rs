//! The replicated log in memory: every entry after its start, as the raft crate's `Storage`.
//!
//! Entries are added when they are handed out to be written. The raft crate tracks which are durable.
//! Invariants: entries are consecutive, the first follows `start`, and terms never decrease. A snapshot
//! has only a position and a membership, because the host transfers the state.

use raft::eraftpb::{self as pb, ConfState, Snapshot};
use raft::{Error, GetEntriesContext, RaftState, Storage, StorageError};
use synod_base::{LogIndex, LogStart};

use super::convert;
use crate::core::Membership;
use crate::log::Log;

/// The log of one replica, and where its engine stands.
pub(super) struct MemoryLog {
    pub(super) entries: Log,
    /// What the replica restarts from; read once by the raft crate.
    initial: (pb::HardState, ConfState),
    /// Where the engine stands: what a follower that is too far behind is sent. `None` while a
    /// membership change is applied but not its index: the two would not fit together.
    snapshot: Option<(LogStart, Membership)>,
}

impl MemoryLog {
    pub(super) fn new(start: LogStart, initial: (pb::HardState, ConfState)) -> Self {
        MemoryLog { entries: Log::new(start), initial, snapshot: None }
    }

    pub(super) fn set_snapshot(&mut self, snapshot: Option<(LogStart, Membership)>) {
        self.snapshot = snapshot;
    }

    pub(super) fn snapshot_is_withheld(&self) -> bool {
        self.snapshot.is_none()
    }

    /// Asserts what must always hold.
    pub(super) fn check(&self) {
        self.entries.check();
        if let Some((at, membership)) = &self.snapshot {
            assert!(at.index >= self.entries.start().index, "the engine is behind the log's start");
            assert!(membership.voters.is_empty() || membership.validate().is_ok());
        }
    }
}

impl Storage for MemoryLog {
    fn initial_state(&self) -> raft::Result<RaftState> {
        let (hard_state, conf_state) = self.initial.clone();
        Ok(RaftState::new(hard_state, conf_state))
    }

    fn entries(
        &self,
        low: u64,
        high: u64,
        max_size: impl Into<Option<u64>>,
        _context: GetEntriesContext,
    ) -> raft::Result<Vec<pb::Entry>> {
        if low <= self.entries.start().index.0 {
            return Err(Error::Store(StorageError::Compacted));
        }
        if high > self.entries.last().0 + 1 {
            return Err(Error::Store(StorageError::Unavailable));
        }
        let max_size = max_size.into().unwrap_or(u64::MAX);
        let entries = self.entries.limited_after(LogIndex(low - 1), max_size);
        Ok(entries.take_while(|entry| entry.index.0 < high).map(convert::entry_to_raft).collect())
    }

    fn term(&self, index: u64) -> raft::Result<u64> {
        match self.entries.term_of(LogIndex(index)) {
            Some(term) => Ok(term.0),
            None if index < self.entries.start().index.0 => {
                Err(Error::Store(StorageError::Compacted))
            }
            None => Err(Error::Store(StorageError::Unavailable)),
        }
    }

    fn first_index(&self) -> raft::Result<u64> {
        Ok(self.entries.start().index.0 + 1)
    }

    fn last_index(&self) -> raft::Result<u64> {
        Ok(self.entries.last().0)
    }

    fn snapshot(&self, request_index: u64, _to: u64) -> raft::Result<Snapshot> {
        match &self.snapshot {
            Some((at, membership)) if at.index.0 >= request_index && at.index.0 > 0 => {
                Ok(convert::snapshot_to_raft(*at, membership))
            }
            _ => Err(Error::Store(StorageError::SnapshotTemporarilyUnavailable)),
        }
    }
}
