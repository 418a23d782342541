//! Calls that find and repair damaged replicas, and give up data of which no copy is left.
//!
//! A partition host serves each call for its own replica. `synod-tables` decides which calls to make.

use bytes::Bytes;
use synod_base::{ConsensusProtocol, GroupId, LogIndex, LogStart, Term, Wire, wire};

use crate::groups::PartitionKind;

/// A step on one replica. What it returns is encoded in `Outcome::Answer`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum RepairCall {
    /// Returns `from`, extended by the next `length` bytes of the segment file.
    Checksum { file: u64, from: FilePrefix, length: u32 },
    /// Returns bytes of a segment file, unverified. As in `Checksum`, unreadable bytes count as zeros.
    Read { file: u64, position: u64, length: u32 },
    /// Writes the bytes after `from` into a damaged file if they lead to `to`. Without bytes it checks those
    /// in the file. Returns whether they matched. The calls must cover the file in order.
    Patch { file: u64, from: FilePrefix, to: FilePrefix, bytes: Bytes },
    /// Verifies the rest of a patched file. `Done` once it is durable and no longer counts as damaged.
    Finish { file: u64 },
    /// Returns an `Option` of the next [`SalvageStep`]: `None` if the partition no longer has the file.
    Salvage(SalvageCursor),
    /// Returns the replica's [`LogBounds`].
    Inspect,
    /// Applies the log up to its first lost entry. Only for a group that can never have a majority again.
    CommitLog,
    /// Restarts such a group with this node as its only voter.
    Reset(Reset),
}

/// How a group restarts.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Reset {
    pub kind: PartitionKind,
    pub protocol: ConsensusProtocol,
    /// Beyond every position of the old group. The new log starts after it.
    pub after: LogStart,
    /// The commands that start an empty partition. `None` keeps the state of this node's replica.
    pub first_commands: Option<Bytes>,
}

/// The length and the CRC32C of the first bytes of a file.
pub type FilePrefix = (u64, u32);

/// A replica with damaged data.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Quarantine {
    pub group: GroupId,
    pub reason: String,
    /// Its damaged segment files, and what each should contain. Empty if its state is unreadable.
    pub files: Vec<(u64, FilePrefix)>,
}

/// How much of its group's log a replica has.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LogBounds {
    pub term: Term,
    /// It has all entries after this one. The largest index if the replica was removed.
    pub start: LogIndex,
    pub last: LogStart,
    /// The last entry in its stored state. `None` if that is unreadable or removed. If its log has lost
    /// entries, this is the entry before the first of them, and so is less than `start`.
    pub stored: Option<LogIndex>,
}

impl LogBounds {
    /// Whether the replica takes part in its group.
    #[must_use]
    pub fn is_open(&self) -> bool {
        self.stored >= Some(self.start)
    }
}

/// The progress of replacing a damaged segment file with its intact parts. It starts with only `file` set.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct SalvageCursor {
    pub file: u64,
    pub new_file: u64,
    pub new_size_bytes: u64,
    /// The next offset of the topic.
    pub offset: i64,
}

/// What one replica can save at a cursor.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct SalvageStep {
    /// To be replicated in this order. Every version that has the partition's kind can apply them.
    pub commands: Vec<Bytes>,
    pub loss: Option<Loss>,
    pub next: Option<SalvageCursor>,
    /// The length and the CRC32C of each part of the file, if the partition stores them outside the file.
    pub parts: Vec<(u32, u32)>,
}

/// Data of a partition of which no copy is left.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
#[non_exhaustive]
pub enum Loss {
    /// The records of a topic from offset `first` to offset `last`.
    Records { first: i64, last: i64 },
    /// A block of the file with this content ID.
    File(u64),
    /// Any writes that did not reach the remaining replica, or that follow the damage in its log.
    RecentWrites,
    /// All data of the partition.
    Everything,
}

impl SalvageCursor {
    /// As a query of a partition.
    #[must_use]
    pub fn to_query(self) -> Bytes {
        [&[SALVAGE_QUERY_TAG][..], &self.to_bytes()].concat().into()
    }

    /// `None` for any other query.
    #[must_use]
    pub fn from_query(query: &Bytes) -> Option<Self> {
        Self::from_bytes(query.slice_ref(query.strip_prefix(&[SALVAGE_QUERY_TAG])?)).ok()
    }
}

/// The most bytes of a file that one call reads or writes. The event loop serves it, so it must be quick.
pub const REPAIR_CHUNK_BYTES: u32 = 256 * 1024;
/// No kind of partition has a query with this tag.
const SALVAGE_QUERY_TAG: u8 = 45;

wire!(enum RepairCall {
    0 => Checksum { file, from, length }, 1 => Read { file, position, length },
    2 => Patch { file, from, to, bytes }, 3 => Finish { file }, 4 => Salvage(cursor), 5 => Inspect,
    6 => CommitLog, 7 => Reset(reset),
});
wire!(struct Reset { kind, protocol, after, first_commands });
wire!(struct Quarantine { group, reason, files });
wire!(struct LogBounds { term, start, last, stored });
wire!(struct SalvageCursor { file, new_file, new_size_bytes, offset });
wire!(struct SalvageStep { commands, loss, next, parts });
wire!(enum Loss {
    0 => Records { first, last }, 1 => File(id), 2 => RecentWrites, 3 => Everything,
});
