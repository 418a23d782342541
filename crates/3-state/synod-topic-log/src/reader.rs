//! [`LogReader`]: reads a replica's committed records on any thread, without its task.
//!
//! The log publishes its bounds and segments after it has written them. Written bytes never change, so a
//! read holds no lock. If a segment is deleted during a read, the read starts again.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::sync::{Arc, Mutex};
use std::task::Waker;

use bytes::Bytes;
use synod_base::{lock, wire};
use synod_kafka_wire::ErrorCode;
use synod_kafka_wire::batch::{Batch, HEADER_BYTES};
use synod_kafka_wire::messages::{
    AbortedTransaction, EARLIEST_TIMESTAMP, LATEST_TIMESTAMP, MAX_TIMESTAMP,
};
use synod_storage::engine::EngineError;
use synod_storage::files::{FileId, FileSet, FileStore};

use crate::command::{CleanerState, Fetch};
use crate::index::{ABORTED, AbortedTxn, Index, IndexEntry};
use crate::segment::{INDEX_INTERVAL_BYTES, Segment, clear_header_checksum, stored_header};

/// What it reads may lag behind the leader, but is never undone.
pub struct LogReader {
    pub(crate) index: Index,
    store: Arc<FileStore>,
    owner: u64,
    published: Mutex<Published>,
}

#[derive(Default)]
pub(crate) struct Published {
    pub bounds: Bounds,
    pub segments: Vec<Segment>,
    pub aborted: Range<u64>,
    pub cleaner: CleanerState,
    /// Changes whenever a segment or an index entry may have been deleted.
    pub layout_version: u64,
    /// The replica is removed, or its topic is deleted.
    pub is_closed: bool,
    watchers: BTreeMap<u64, Waker>,
    /// Where recent reads ended: the position of a file's offset. Consumers continue there.
    read_ends: VecDeque<((u64, i64), u64)>,
}

/// The offsets of a log: `start <= stable <= end`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Bounds {
    pub start: i64,
    /// The last stable offset: all transactions before it have ended.
    pub stable: i64,
    /// The high watermark.
    pub end: i64,
}

/// The result of a [`Fetch`].
#[derive(Clone, Debug, Default)]
pub struct Fetched {
    pub bounds: Bounds,
    pub batches: Bytes,
    /// The offset after the batches.
    pub next_offset: i64,
    /// For a read of committed records: the aborted transactions that overlap the batches.
    pub aborted: Vec<AbortedTransaction>,
}

wire!(struct Bounds { start, stable, end });
wire!(struct Fetched { bounds, batches, next_offset, aborted });

impl Bounds {
    /// The offset up to which a consumer may read.
    #[must_use]
    pub fn limit(self, read_committed: bool) -> i64 {
        if read_committed { self.stable } else { self.end }
    }
}

impl LogReader {
    pub(crate) fn new(index: Index, files: &FileSet) -> Self {
        let (store, owner) = files.location();
        LogReader { index, store, owner, published: Mutex::default() }
    }

    pub(crate) fn publish(&self, change: impl FnOnce(&mut Published)) {
        let mut published = lock(&self.published);
        let before = published.bounds;
        change(&mut published);
        if published.bounds != before || published.is_closed {
            published.watchers.values().for_each(Waker::wake_by_ref);
        }
    }

    /// Wakes `waker` at each change of the bounds. `None` ends the watch with this ID.
    pub fn watch(&self, id: u64, waker: Option<Waker>) {
        match waker {
            Some(waker) => lock(&self.published).watchers.insert(id, waker),
            None => lock(&self.published).watchers.remove(&id),
        };
    }

    /// The current offsets.
    pub fn bounds(&self) -> Bounds {
        lock(&self.published).bounds
    }

    /// The input for decisions about retention and compaction.
    pub fn segments(&self) -> (Bounds, Vec<Segment>, CleanerState) {
        let published = lock(&self.published);
        (published.bounds, published.segments.clone(), published.cleaner)
    }

    /// Whether a fetch continues a recent one near the end of the log, and so is unlikely to wait for a disk.
    pub fn is_near_end(&self, offset: i64) -> bool {
        let published = lock(&self.published);
        let is_near = |last: &Segment| {
            last.size_bytes - published.position(last, offset).unwrap_or(0) < NEAR_END_BYTES
        };
        offset >= published.bounds.end
            || published.segment_at(offset).filter(|one| !one.is_closed).is_some_and(is_near)
    }

    /// Verifies the checksums of the batches, and does not decode their records.
    /// Unlike [`LogReader::fetch`], it returns empty batches too.
    pub fn fetch_stored(&self, fetch: Fetch) -> Result<Fetched, ErrorCode> {
        self.retry(|| self.try_fetch(fetch))?.ok_or(ErrorCode::OFFSET_OUT_OF_RANGE)
    }

    /// Answers ListOffsets with an offset and its timestamp. Either is -1 if there is none.
    pub fn list_offset(
        &self,
        timestamp: i64,
        read_committed: bool,
    ) -> Result<(i64, i64), ErrorCode> {
        let bounds = self.bounds();
        let wanted = match timestamp {
            EARLIEST_TIMESTAMP => return Ok((bounds.start, -1)),
            LATEST_TIMESTAMP => return Ok((bounds.limit(read_committed), -1)),
            MAX_TIMESTAMP => {
                lock(&self.published).segments.iter().fold(0, |max, s| max.max(s.max_timestamp))
            }
            ..0 => return Err(ErrorCode::UNSUPPORTED_VERSION),
            _ => timestamp,
        };
        Ok(self.retry(|| self.find_time(wanted, read_committed))?.unwrap_or((-1, -1)))
    }

    fn retry<T>(&self, read: impl Fn() -> Result<T, EngineError>) -> Result<T, ErrorCode> {
        loop {
            let version = lock(&self.published).layout_version;
            let result = read();
            let published = lock(&self.published);
            let (is_closed, has_changed) =
                (published.is_closed, published.layout_version != version);
            drop(published);
            match result {
                _ if is_closed => return Err(ErrorCode::NOT_LEADER_OR_FOLLOWER),
                Ok(found) => return Ok(found),
                Err(_) if has_changed => {}
                // The replica was removed, and its last task has yet to run.
                Err(_) if !self.store.has_files(self.owner) => {
                    return Err(ErrorCode::NOT_LEADER_OR_FOLLOWER);
                }
                Err(error) => {
                    // An error in a segment file has marked that file.
                    if self.is_index_damaged() {
                        self.store.note_state_error(self.owner, error);
                    }
                    return Err(ErrorCode::KAFKA_STORAGE_ERROR);
                }
            }
        }
    }

    /// Whether the last index entry that could not be read is still in use, and still unreadable.
    fn is_index_damaged(&self) -> bool {
        let Some((list, number)) = self.index.take_failed() else { return false };
        let is_unreadable = match list {
            ABORTED => self.index.get::<AbortedTxn>(list, number).is_err(),
            _ => self.index.get::<IndexEntry>(list, number).is_err(),
        };
        let published = lock(&self.published);
        is_unreadable
            && match list {
                ABORTED => published.aborted.contains(&number),
                file => published.segments.iter().any(|segment| segment.file == file),
            }
    }

    /// `None` if the offset is out of range.
    fn try_fetch(&self, fetch: Fetch) -> Result<Option<Fetched>, EngineError> {
        let published = lock(&self.published);
        let (bounds, aborted) = (published.bounds, published.aborted.clone());
        let first = published.segments.partition_point(|one| one.end_offset <= fetch.offset);
        let segments =
            Vec::from_iter(published.segments[first..].iter().take(MAX_SEGMENTS).copied());
        drop(published);
        if !(bounds.start..=bounds.end).contains(&fetch.offset) {
            return Ok(None);
        }
        let (mut offsets, mut out) = (fetch.offset..bounds.limit(fetch.read_committed), Vec::new());
        for segment in segments {
            offsets.start = self.read_segment(&segment, offsets.clone(), fetch, &mut out)?;
            if offsets.start < segment.end_offset {
                break;
            }
        }
        let aborted = match fetch.read_committed && !out.is_empty() {
            true => self.aborted_in(aborted, fetch.offset..offsets.start)?,
            false => Vec::new(),
        };
        if out.capacity() > 2 * out.len() {
            out.shrink_to_fit();
        }
        Ok(Some(Fetched { bounds, batches: out.into(), next_offset: offsets.start, aborted }))
    }

    /// Appends the batches that fit, and returns the offset after them.
    pub(crate) fn read_segment(
        &self,
        segment: &Segment,
        mut offsets: Range<i64>,
        fetch: Fetch,
        out: &mut Vec<u8>,
    ) -> Result<i64, EngineError> {
        let (start, needs_one_batch) = (out.len(), fetch.needs_one_batch && out.is_empty());
        let room = (fetch.max_bytes as usize).saturating_sub(start);
        if offsets.is_empty() || (room < HEADER_BYTES && !needs_one_batch) {
            return Ok(offsets.start);
        }
        let position = self.position_of(segment, offsets.start)?;
        self.read(segment, position, room.max(HEADER_BYTES), out)?;
        let mut end = start;
        while out.len() - end >= HEADER_BYTES && !offsets.is_empty() {
            let header = stored_header(&out[end..]).ok_or_else(|| self.corrupt(segment))?;
            let missing = (end + header.size_bytes).saturating_sub(out.len());
            if missing > 0 && needs_one_batch && end == start {
                self.read(segment, position + out.len() as u64, missing, out)?;
            } else if missing > 0 {
                break;
            }
            let verified = Batch::parse(&out[end..]).and_then(|batch| batch.verify());
            verified.map_err(|_| self.corrupt(segment))?;
            clear_header_checksum(&mut out[end..]);
            (end, offsets.start) = (end + header.size_bytes, header.end_offset());
        }
        out.truncate(end);
        let read_ends = &mut lock(&self.published).read_ends;
        read_ends.truncate(MAX_READ_ENDS - 1);
        read_ends.push_front(((segment.file, offsets.start), position + (end - start) as u64));
        Ok(offsets.start)
    }

    /// The position of the first batch that ends after this offset.
    pub(crate) fn position_of(&self, segment: &Segment, offset: i64) -> Result<u64, EngineError> {
        if let Some(position) = lock(&self.published).position(segment, offset) {
            return Ok(position);
        }
        let entry = self.last_entry(segment, |entry| entry.end_offset <= offset)?;
        let (from, mut bytes, mut skipped) = (entry.map_or(0, |one| one.position), Vec::new(), 0);
        self.read(segment, from, INDEX_INTERVAL_BYTES as usize + HEADER_BYTES, &mut bytes)?;
        while let Some(header) = bytes.get(skipped..).and_then(stored_header) {
            if header.end_offset() > offset {
                return Ok(from + skipped as u64);
            }
            skipped += header.size_bytes;
        }
        Err(self.corrupt(segment))
    }

    fn last_entry(
        &self,
        segment: &Segment,
        matches: impl Fn(&IndexEntry) -> bool,
    ) -> Result<Option<IndexEntry>, EngineError> {
        let count = self.index.partition_point(segment.file, 0..segment.index_length, matches)?;
        count.checked_sub(1).map(|last| self.index.get(segment.file, last)).transpose()
    }

    fn aborted_in(
        &self,
        numbers: Range<u64>,
        offsets: Range<i64>,
    ) -> Result<Vec<AbortedTransaction>, EngineError> {
        let has_ended = |txn: &AbortedTxn| txn.marker_offset < offsets.start;
        let mut found = Vec::new();
        for number in self.index.partition_point(ABORTED, numbers.clone(), has_ended)?..numbers.end
        {
            let AbortedTxn { producer_id, first_offset, stable_offset, .. } =
                self.index.get(ABORTED, number)?;
            if first_offset < offsets.end {
                found.push(AbortedTransaction { producer_id, first_offset });
            }
            if stable_offset >= offsets.end {
                break;
            }
        }
        Ok(found)
    }

    /// The first record with at least this timestamp. Timestamps need not ascend.
    fn find_time(
        &self,
        time: i64,
        read_committed: bool,
    ) -> Result<Option<(i64, i64)>, EngineError> {
        let (bounds, segments, _) = self.segments();
        let max_bytes = 2 * INDEX_INTERVAL_BYTES as u32;
        let fetch = Fetch { offset: 0, max_bytes, needs_one_batch: true, read_committed };
        for segment in segments.iter().filter(|segment| segment.max_timestamp >= time) {
            let entry = self.last_entry(segment, |entry| entry.max_timestamp < time)?;
            let start = entry.map_or(0, |entry| entry.end_offset).max(bounds.start);
            let mut offsets = start..segment.end_offset.min(bounds.limit(read_committed));
            while !offsets.is_empty() {
                let mut bytes = Vec::new();
                offsets.start = self.read_segment(segment, offsets.clone(), fetch, &mut bytes)?;
                let batches = Batch::all(&bytes).flatten().filter(|one| !one.header.is_control());
                for batch in batches.filter(|one| one.header.max_timestamp >= time) {
                    let records = batch.decompress().map_err(|_| self.corrupt(segment))?;
                    let mut records = batch.header.records(&records).flatten();
                    if let Some(one) = records.find(|r| r.timestamp >= time && r.offset >= start) {
                        return Ok(Some((one.offset, one.timestamp)));
                    }
                }
            }
        }
        Ok(None)
    }

    /// Appends up to `max_bytes` of the segment.
    pub(crate) fn read(
        &self,
        segment: &Segment,
        position: u64,
        max_bytes: usize,
        out: &mut Vec<u8>,
    ) -> Result<(), EngineError> {
        let start = out.len();
        out.resize(start + max_bytes.min((segment.size_bytes - position) as usize), 0);
        let file = self.file(segment);
        self.store
            .read(file, position, &mut out[start..])
            .map_err(|error| self.store.note_error(file, error))
    }

    fn file(&self, segment: &Segment) -> FileId {
        FileId { owner: self.owner, number: segment.file }
    }

    fn corrupt(&self, segment: &Segment) -> EngineError {
        let file = self.file(segment);
        let what = format!("a batch in {} fails its checksum", file.path());
        self.store.note_error(file, EngineError::Damaged(what))
    }
}

impl Published {
    fn segment_at(&self, offset: i64) -> Option<&Segment> {
        self.segments.get(self.segments.partition_point(|one| one.end_offset <= offset))
    }

    fn position(&self, segment: &Segment, offset: i64) -> Option<u64> {
        let found = self.read_ends.iter().find(|(key, _)| *key == (segment.file, offset));
        found.map(|(_, position)| *position)
    }
}

const MAX_READ_ENDS: usize = 8;
/// In one fetch.
const MAX_SEGMENTS: usize = 16;
const NEAR_END_BYTES: u64 = 128 * 1024;
