//! The calls with which a continuous backup reads the consensus logs, and fixes one moment in all of them.
//! They treat the coordination group like any other. Since format 6.

use bytes::Bytes;
use synod_base::{GroupId, LogIndex, LogStart, NodeId, Term, wire};

use crate::groups::PartitionKind;

/// The group that holds the coordination state. All partitions have higher IDs.
pub const COORDINATION: GroupId = GroupId(1);

/// The log of a new partition starts after this position.
pub const INITIAL_POSITION: LogStart = LogStart { index: LogIndex(1), term: Term(1) };

/// A request to one node. It wakes no idle group. Each one makes the node keep the entries that the backup
/// has not stored, for a minute and within a limit.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum LogCall {
    /// Answers with a [`LogReport`].
    Report,
    /// The node's leaders propose nothing for at most this long. Answers with a [`LogReport`].
    Pause { id: u64, max_ms: u32 },
    /// Ends the pause with this ID. Answers with a [`LogReport`] from before that.
    Resume { id: u64 },
    /// Answers with a `Vec<Option<LogPage>>` for the first of these ranges. `None` means that the log will
    /// never continue from that position.
    Read(Vec<LogRange>),
    /// The backup has stored these logs up to here, and can restore the moment with this time. An empty list
    /// changes no position. Answers with the latest such time that the node knows, as a `u64`.
    Stored { positions: Vec<(GroupId, LogIndex)>, moment_ms: u64 },
}

/// The logs on one node.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct LogReport {
    /// The term of each replica, sorted by group.
    pub terms: Vec<(GroupId, Term)>,
    pub leaders: Vec<LeaderLog>,
}

/// A log as its leader has it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LeaderLog {
    pub group: GroupId,
    pub term: Term,
    pub committed: LogStart,
    pub last: LogStart,
    pub voters: Vec<NodeId>,
    /// Empty unless the configuration is joint.
    pub voters_outgoing: Vec<NodeId>,
}

/// The committed entries after one position, up to and including an index.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LogRange {
    pub group: GroupId,
    pub after: LogStart,
    pub last: LogIndex,
}

/// Consecutive committed entries of one group.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LogPage {
    pub group: GroupId,
    pub after: LogStart,
    /// Each with its term. A membership change is empty, because a restored group has other members.
    pub entries: Vec<(Term, Bytes)>,
    /// The payloads of the coordination group's membership changes. A restored cluster looks for its original
    /// at the addresses in them.
    pub member_changes: Vec<(LogIndex, Bytes)>,
}

/// How far a backup has the log or the state of a partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct PartitionPosition {
    pub group: GroupId,
    pub kind: PartitionKind,
    pub position: LogStart,
}

impl LogPage {
    /// The payloads with their positions.
    pub fn positioned(&self) -> impl Iterator<Item = (LogStart, &Bytes)> {
        let indexes = (self.after.index.0 + 1..).map(LogIndex);
        indexes
            .zip(&self.entries)
            .map(|(index, (term, payload))| (LogStart { index, term: *term }, payload))
    }

    /// The position of its last entry.
    #[must_use]
    pub fn end(&self) -> LogStart {
        let index = LogIndex(self.after.index.0 + self.entries.len() as u64);
        LogStart { index, term: self.entries.last().map_or(self.after.term, |entry| entry.0) }
    }

    /// About the memory that it takes.
    #[must_use]
    pub fn size_bytes(&self) -> usize {
        self.entries.iter().map(|(_, payload)| ENTRY_OVERHEAD_BYTES + payload.len()).sum()
    }

    /// Whether a state at this position can go on with it. The state may have some or all of its entries.
    #[must_use]
    pub fn continues(&self, applied: LogStart) -> bool {
        match applied.index.0.checked_sub(self.after.index.0) {
            None => false,
            Some(0) => applied == self.after,
            Some(count) => {
                self.entries.get(count as usize - 1).is_none_or(|entry| entry.0 == applied.term)
            }
        }
    }
}

/// What [`LogPage::size_bytes`] counts for an entry without a payload.
pub const ENTRY_OVERHEAD_BYTES: usize = 40;

wire!(enum LogCall {
    0 => Report, 1 => Pause { id, max_ms }, 2 => Resume { id }, 3 => Read(ranges),
    4 => Stored { positions, moment_ms },
});
wire!(struct LogReport { terms, leaders });
wire!(struct LeaderLog { group, term, committed, last, voters, voters_outgoing });
wire!(struct LogRange { group, after, last });
wire!(struct LogPage { group, after, entries, member_changes });
wire!(struct PartitionPosition { group, kind, position });
