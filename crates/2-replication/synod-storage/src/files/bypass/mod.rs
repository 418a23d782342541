//! Large batches and chunks bypass the WAL, and so are written once.
//!
//! A partition predicts where its unapplied entries will put them. The WAL's thread writes and syncs them
//! there, beyond the file's recorded length, and logs an [`Extent`] in their place. Applying the entry then
//! skips those bytes.
//!
//! A prediction can be wrong: the entry may be replaced, or its batch rejected. Only speed depends on it.
//! Before an extent is overwritten or deleted, it is *displaced* to a file of its own. It is released when
//! the WAL has durably dropped its entry, or the engine durably has the entry's result.

mod extents;
mod recovery;
#[cfg(test)]
mod tests;
mod writer;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use synod_base::{Entry, GroupId, LogIndex, LogStart, wire};

use super::{Contents, DIRECTORY, FileId};

/// Bytes that a partition expects to append for a log entry.
pub struct Placement {
    pub index: LogIndex,
    pub file: u64,
    pub position: u64,
    /// A slice of the entry's payload.
    pub bytes: Bytes,
}

/// Gets the entries that follow the partition's applied position. Returns their placements in order.
pub type Predictor = Box<dyn Fn(&[Entry]) -> Vec<Placement> + Send>;

/// What is large enough to bypass the WAL.
#[derive(Clone, Copy, Debug)]
pub struct BypassLimits {
    pub min_extent_bytes: usize,
    /// Of the extents for one file, which share a sync.
    pub min_sync_bytes: usize,
}

/// Where a part of an entry's payload is stored.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Extent {
    /// In the payload.
    offset: u64,
    file: FileId,
    position: u64,
    contents: Contents,
}

wire!(struct FileId { owner, number });
wire!(struct Extent { offset, file, position, contents });

/// The extents that the payloads of entries lack, in the order of their offsets.
pub type ExtentTable = BTreeMap<(GroupId, LogIndex), Vec<Extent>>;

/// Entries that could not be completed, as they are in memory, with their extents.
pub(crate) type LostExtents = BTreeMap<(GroupId, LogIndex), (Entry, Vec<Extent>)>;

/// The part of a log in which entries have damaged extents. Their payloads must not be applied or sent.
#[derive(Clone, Debug)]
pub struct LostEntries {
    pub first: LogIndex,
    pub last: LogIndex,
    /// Names the file.
    pub reason: String,
}

/// A part of the store's state.
#[derive(Default)]
pub(super) struct Bypass {
    groups: BTreeMap<GroupId, SharedExtents>,
    /// The owners in whose files there may be extents.
    owners: BTreeMap<u64, SharedExtents>,
    /// These get no extents, because a snapshot may append to them under another name.
    pub linked: BTreeSet<FileId>,
    /// The paths of displaced extents that were found at startup, and that no entry has needed so far.
    pub leftovers: BTreeSet<String>,
    /// Until the WAL takes them.
    lost: LostExtents,
}

/// It is locked during each write to the group's files, and before the store's state.
pub(super) type SharedExtents = Arc<Mutex<GroupExtents>>;

#[derive(Default)]
pub(super) struct GroupExtents {
    /// The owner of the open replica, and the last entry whose result it has written to the engine.
    pub stored: Option<(u64, LogIndex)>,
    /// With the applied index at which it was made.
    predictor: Option<(LogIndex, Predictor)>,
    /// The last entries that were logged, without a gap.
    unapplied: Vec<Entry>,
    needed: Vec<NeededExtent>,
    has_had_any: bool,
}

/// An extent that a restart would read.
struct NeededExtent {
    group: GroupId,
    entry: LogStart,
    extent: Extent,
    /// Shared with the log in memory.
    bytes: Bytes,
    is_displaced: bool,
}

impl Extent {
    /// What the WAL stores of a payload.
    pub(crate) fn remove_all(extents: &[Extent], payload: &[u8]) -> Bytes {
        let (mut rest, mut start) = (Vec::new(), 0);
        for extent in extents {
            rest.extend_from_slice(&payload[start..extent.offset as usize]);
            start = (extent.offset + extent.contents.length) as usize;
        }
        rest.extend_from_slice(&payload[start..]);
        rest.into()
    }

    fn end(&self) -> u64 {
        self.position + self.contents.length
    }
}

impl NeededExtent {
    fn new(group: GroupId, entry: &Entry, extent: Extent, bytes: Bytes) -> Self {
        let entry = LogStart { index: entry.index, term: entry.term };
        NeededExtent { group, entry, extent, bytes, is_displaced: false }
    }

    fn overlaps(&self, file: FileId, start: u64, end: u64) -> bool {
        let own = &self.extent;
        !self.is_displaced && own.file == file && own.position < end && start < own.end()
    }

    fn displaced_path(&self) -> String {
        let (group, LogStart { index, term }) = (self.group.0, self.entry);
        format!(
            "{DIRECTORY}/{group}.{}.{}.{}{DISPLACED_SUFFIX}",
            index.0, term.0, self.extent.offset
        )
    }
}

pub(super) const DISPLACED_SUFFIX: &str = ".displaced";
