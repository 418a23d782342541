//! Reading a log back: what is in it, and whether its end is torn or its middle damaged.
//!
//! The rule (FAST'18, "Protocol-Aware Recovery for Consensus-Based Storage"): a frame that does not
//! check out is a torn tail only if nothing proves that it had been durable. Proofs are a later
//! segment, because a segment is made after everything before it was synced, and a later frame of the
//! same segment whose `synced_through` covers the bad one, and the watermark. With a proof it is
//! damage: an error, and not a byte is changed.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use synod_base::disk::{Disk, DiskFile};
use synod_base::{Entry, GroupId, HardState, LogIndex, LogStart};

use super::error::WalError;
use super::folder::{Folder, Listing, fill};
use super::frame::{ALIGNMENT, FRAME_HEADER_BYTES, FrameHeader};
use super::header::{FIRST_FRAME_AT, SegmentHeader, WalIdentity};
use super::log::{MIN_SEGMENT_BYTES, Segment, Wal, WalLimits};
use super::record::{self, StoredRecord};
use super::table::{GroupLog, GroupTable};
use super::watermark::Watermark;
use crate::files::ExtentTable;

/// What a log held when it was opened.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Recovered {
    /// Number of the node's last start; 0 if it never started.
    pub start_number: u32,
    /// Every group that has a record.
    pub groups: BTreeMap<GroupId, RecoveredGroup>,
    /// What their entries lack until `FileStore::read_extents` has read it.
    pub extents: ExtentTable,
    /// The unfinished end that was cut off, if there was one.
    pub torn_tail: Option<TornTail>,
}

/// One group's part of a log.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct RecoveredGroup {
    /// Term and vote.
    pub hard_state: HardState,
    /// Where its log begins.
    pub start: LogStart,
    /// All entries after `start`, without a gap.
    pub entries: Vec<Entry>,
    /// The last entry that is noted as committed ([`LogRecord::Committed`]), if it is after `start`.
    pub committed: Option<LogIndex>,
}

/// Where an unfinished end was cut off.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TornTail {
    pub segment: u64,
    /// The byte it now ends at.
    pub offset: u64,
    /// The first frame that is not there.
    pub frame: u64,
}

/// A log that has been read, and whose files are still unchanged. Its owner may yet refuse to start.
pub struct VerifiedWal {
    folder: Folder,
    listing: Listing,
    limits: WalLimits,
    replay: Replay,
    older: VecDeque<(u64, u64)>,
    /// With its bytes. `None` if there are no segments.
    newest: Option<(Box<dyn DiskFile>, Vec<u8>)>,
    is_torn: bool,
}

impl VerifiedWal {
    /// The first half of [`Wal::open`].
    pub fn read(
        disk: Arc<dyn Disk>,
        dir: &str,
        identity: WalIdentity,
        limits: WalLimits,
    ) -> Result<(Self, Recovered), WalError> {
        assert!(limits.segment_bytes.is_multiple_of(MIN_SEGMENT_BYTES), "whole blocks");
        let (folder, listing) = Folder::open(disk, dir, limits.segment_bytes, limits.max_spares)?;
        let (mut replay, mut older) = (Replay::new(identity), VecDeque::new());
        let (mut newest, mut is_torn) = (None, false);
        if let Some((&last, before)) = listing.segments.split_last() {
            for &segment in before {
                let (_, bytes) = folder.read_segment(segment)?;
                replay.segment(segment, &bytes)?;
                older.push_back((segment, bytes.len() as u64));
            }
            let (_, bytes) = newest.insert(folder.read_segment(last)?);
            replay.segment(last, bytes)?;
            is_torn = replay.check_tail(bytes)?;
            Watermark::read(&folder, identity).map_or(Ok(()), |mark| replay.check_end(mark))?;
            replay.check_entries(listing.segments[0])?;
        }
        let recovered = replay.take_recovered(is_torn);
        Ok((VerifiedWal { folder, listing, limits, replay, older, newest, is_torn }, recovered))
    }

    /// Cuts off a torn tail and makes the rest durable, or begins a log.
    pub fn open(self) -> Result<Wal, WalError> {
        let VerifiedWal { mut folder, listing, limits, replay, older, newest, is_torn } = self;
        let Some((mut file, bytes)) = newest else {
            folder.clean_up(&listing)?;
            return Wal::begin(folder, replay.identity, limits);
        };
        repair_tail(&mut *file, &bytes, &replay, is_torn)?;
        folder.clean_up(&listing)?;
        let Replay { identity, segment, at, checkpoint_end, table, next_frame, previous, .. } =
            replay;
        // Of the newest frame's padding a part may be missing: nobody reads it.
        let filled = at.max(bytes.len() as u64);
        Ok(Wal {
            folder,
            identity,
            limits,
            table,
            older,
            current: Segment { number: segment, file, checkpoint_end, tail: at, filled },
            next_frame,
            previous,
            synced_through: next_frame - 1,
            newest_is_witness: false,
            look_for_free_segments: true,
            poisoned: false,
            frame: Vec::new(),
            bypass: Default::default(),
            keeps_watermark: false,
            watermark: None,
        })
    }
}

/// Replays segments, oldest first.
struct Replay {
    seed: u32,
    identity: WalIdentity,
    table: GroupTable,
    /// Known entries of each group: without a gap, but after the oldest segment's checkpoint the first
    /// may lie behind the start until a later record moves that.
    entries: BTreeMap<GroupId, Vec<Entry>>,
    extents: ExtentTable,
    /// 0 before the first segment.
    segment: u64,
    /// Byte of the segment.
    at: u64,
    /// Where the segment's first frame, its checkpoint, ends.
    checkpoint_end: u64,
    next_frame: u64,
    previous: u32,
    /// The newest frame that a later one proves to have been durable.
    witnessed: u64,
    /// Where the segment's frames begin, by number from its first.
    frames_at: Vec<u64>,
    is_first_segment: bool,
}

impl Replay {
    fn new(identity: WalIdentity) -> Self {
        Replay {
            seed: identity.checksum_seed(),
            identity,
            table: GroupTable::default(),
            entries: BTreeMap::new(),
            extents: ExtentTable::new(),
            segment: 0,
            at: 0,
            checkpoint_end: 0,
            next_frame: 0,
            previous: 0,
            witnessed: 0,
            frames_at: Vec::new(),
            is_first_segment: true,
        }
    }

    fn take_recovered(&mut self, is_torn: bool) -> Recovered {
        let Replay { segment, at: offset, next_frame: frame, .. } = *self;
        let groups = self.table.groups().iter().map(|(group, log)| {
            let entries = self.entries.remove(group).unwrap_or_default();
            let GroupLog { hard_state, start, .. } = *log;
            let committed = log.committed_in_log();
            (*group, RecoveredGroup { hard_state, start, entries, committed })
        });
        Recovered {
            start_number: self.table.start_number,
            groups: groups.collect(),
            extents: std::mem::take(&mut self.extents),
            torn_tail: is_torn.then_some(TornTail { segment, offset, frame }),
        }
    }

    fn damaged(&self, reason: &'static str) -> WalError {
        let Replay { segment, at: offset, next_frame: frame, .. } = *self;
        WalError::Damaged { segment, offset, frame, reason }
    }

    /// Reads all frames of a segment; `at` is then where the first bad one begins.
    fn segment(&mut self, segment: u64, bytes: &[u8]) -> Result<(), WalError> {
        let header = SegmentHeader::decode(bytes, segment, self.identity)?;
        self.is_first_segment = self.segment == 0;
        if self.is_first_segment {
            (self.next_frame, self.previous) = (header.first_frame, header.previous);
        } else if (header.first_frame, header.previous) != (self.next_frame, self.previous) {
            // Reported where the frame should be: in the segment before.
            return Err(self.damaged("a frame before the end of the segment failed verification"));
        }
        (self.segment, self.at) = (segment, FIRST_FRAME_AT);
        if header.filled_bytes > bytes.len() as u64 {
            return Err(self.damaged("the file is truncated"));
        }
        self.frames_at.clear();
        while let Some((frame, payload)) = self.next_good_frame(bytes) {
            let records = record::decode_all(Bytes::copy_from_slice(payload))
                .map_err(|_| self.damaged("a frame with a valid checksum cannot be decoded"))?;
            let is_checkpoint = matches!(records.as_slice(), [StoredRecord::Checkpoint(_)]);
            if self.frames_at.is_empty() != is_checkpoint {
                return Err(self.damaged("a checkpoint is not the first record in its segment"));
            }
            for record in records {
                self.apply(record)?;
            }
            self.frames_at.push(self.at);
            self.at += frame.total_bytes();
            if is_checkpoint {
                self.checkpoint_end = self.at;
            }
            self.witnessed = frame.synced_through;
            self.next_frame += 1;
            self.previous = frame.crc;
        }
        if self.frames_at.is_empty() {
            return Err(self.damaged("the segment's checkpoint failed verification"));
        }
        Ok(())
    }

    fn next_good_frame<'a>(&self, bytes: &'a [u8]) -> Option<(FrameHeader, &'a [u8])> {
        let rest = bytes.get(self.at as usize..)?;
        let frame = FrameHeader::peek(rest)?;
        if (frame.number, frame.previous) != (self.next_frame, self.previous) {
            return None;
        }
        Some((frame, frame.verify(rest, self.seed)?))
    }

    fn apply(&mut self, record: StoredRecord) -> Result<(), WalError> {
        match record {
            StoredRecord::NodeStart(number) => self.table.start_number = number,
            StoredRecord::HardState(group, state) => self.table.group(group).hard_state = state,
            StoredRecord::Committed(group, index) => self.table.group(group).advance_commit(index),
            StoredRecord::Forget(group) => {
                self.table.forget(group);
                self.entries.remove(&group);
            }
            StoredRecord::Entries(group, new) => {
                let log = self.table.group(group);
                let follows =
                    |first: &Entry| first.index > log.start.index && first.index <= log.last.next();
                if !new.first().is_some_and(follows) {
                    return Err(self.damaged("there is a gap between entries"));
                }
                log.append(&new, self.segment);
                let entries = self.entries.entry(group).or_default();
                entries.truncate(entries.partition_point(|entry| entry.index < new[0].index));
                new.iter().for_each(|entry| drop(self.extents.remove(&(group, entry.index))));
                entries.extend(new);
            }
            StoredRecord::Extents(group, index, extents) => {
                drop(self.extents.insert((group, index), extents))
            }
            StoredRecord::Start(group, start, keeps_entries) => {
                self.table.group(group).set_start(start, keeps_entries);
                let entries = self.entries.entry(group).or_default();
                if keeps_entries {
                    entries.drain(..entries.partition_point(|entry| entry.index <= start.index));
                } else {
                    entries.clear();
                }
            }
            StoredRecord::Checkpoint(checkpoint) if self.is_first_segment => {
                self.table.start_number = checkpoint.start_number;
                for (group, state) in &checkpoint.groups {
                    self.table.group(*group).restore(state);
                }
            }
            StoredRecord::Checkpoint(checkpoint) => {
                if checkpoint != self.table.checkpoint() {
                    return Err(self.damaged("a checkpoint contradicts the records before it"));
                }
            }
        }
        Ok(())
    }

    /// Whether the newest segment has a torn tail after `at`. Fails if any later frame proves that the
    /// frame at `at` had been synced.
    fn check_tail(&self, bytes: &[u8]) -> Result<bool, WalError> {
        let mut torn = false;
        let mut at = self.at as usize;
        while at + FRAME_HEADER_BYTES <= bytes.len() {
            let later = FrameHeader::peek(&bytes[at..]).filter(|f| f.number >= self.next_frame);
            if let Some(frame) = later {
                torn = true;
                if frame.number > self.next_frame
                    && frame.synced_through >= self.next_frame
                    && frame.verify(&bytes[at..], self.seed).is_some()
                {
                    return Err(self.damaged("a frame that was synced to disk failed verification"));
                }
            }
            at += ALIGNMENT as usize;
        }
        Ok(torn)
    }

    fn check_end(&self, mark: Watermark) -> Result<(), WalError> {
        if mark.segment > self.segment {
            Err(missing(mark.segment))
        } else if mark.frame >= self.next_frame {
            Err(self.damaged("a frame that was synced to disk is missing or failed verification"))
        } else {
            Ok(())
        }
    }

    /// Every group has all entries from its start to its end.
    fn check_entries(&self, oldest_segment: u64) -> Result<(), WalError> {
        for (group, log) in self.table.groups() {
            let entries = self.entries.get(group).map_or(&[][..], Vec::as_slice);
            let first = entries.first().map_or(log.last.next(), |entry| entry.index);
            if first != log.start.index.next() {
                return Err(missing(oldest_segment.saturating_sub(1)));
            }
        }
        Ok(())
    }
}

/// Makes the newest segment ready to be continued: nothing behind the tail looks like a frame to come,
/// and everything before it is durable.
///
/// Frames that no later frame proves durable are written again before the sync: after a sync that failed
/// in an earlier life, the operating system may hold them in memory, marked as written, though they are
/// not on disk.
fn repair_tail(
    file: &mut dyn DiskFile,
    bytes: &[u8],
    replay: &Replay,
    torn: bool,
) -> Result<(), WalError> {
    let io = |error| WalError::Io { action: "recover the end of its last segment", error };
    if torn {
        fill(file, replay.at, bytes.len() as u64 - replay.at).map_err(io)?;
    }
    let first_frame = replay.next_frame - replay.frames_at.len() as u64;
    let unproven = (replay.witnessed + 1).saturating_sub(first_frame) as usize;
    if let Some(from) = replay.frames_at.get(unproven) {
        let unproven = &bytes[*from as usize..bytes.len().min(replay.at as usize)];
        file.write_at(*from, unproven).map_err(io)?;
    }
    file.sync_data().map_err(io)
}

fn missing(segment: u64) -> WalError {
    WalError::Damaged { segment, offset: 0, frame: 0, reason: "a required file is missing" }
}
