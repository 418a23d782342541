//! [`Log`]: applies the commands of one partition. It is the only writer of its files and records.

mod prediction;
mod salvage;

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use synod_base::{LogStart, Wire, wire};
use synod_kafka_wire::ErrorCode;
use synod_kafka_wire::batch::{Batch, BatchEncoder, Producer};
use synod_request::groups::DeletionMark;
use synod_storage::engine::{Engine, EngineError, Space, WriteBatch, WriteOp};
use synod_storage::files::FileSet;

use crate::command::{Append, CleanerState, Command, CommandResult, Query};
use crate::cursors::Cursors;
use crate::index::{ABORTED, AbortedTxn, Index};
use crate::producers::Producers;
use crate::reader::{Bounds, LogReader};
use crate::records::Section;
use crate::segment::Segment;

/// One replica of a partition. Its methods correspond to those of a `Partition`.
pub struct Log {
    header: Header,
    /// In the order of their offsets.
    segments: Vec<Segment>,
    /// A segment's file, and the largest timestamp in the first of its batches that has one.
    first_timestamp: Option<(u64, i64)>,
    producers: Producers,
    cursors: Cursors,
    mark: DeletionMark,
    files: FileSet,
    reader: Arc<LogReader>,
    /// The reader's list differs in more than the last segment's contents.
    has_new_segments: bool,
    /// Since the last checkpoint. `None` is a deleted segment.
    changed_segments: BTreeMap<u64, Option<Segment>>,
    index_changes: WriteBatch,
    /// The index entries in the batch that is being written.
    flushed_keys: Vec<Bytes>,
    /// `stored <= checkpointed <= applied`.
    applied: LogStart,
    checkpointed: LogStart,
    stored: LogStart,
}

#[derive(Default)]
struct Header {
    start_offset: i64,
    end_offset: i64,
    size_bytes: u64,
    last_file: u64,
    /// The numbers in the list of aborted transactions.
    aborted_start: u64,
    aborted_end: u64,
    /// When idle producers were last removed.
    expired_ms: i64,
    cleaner: CleanerState,
    /// The segment that compaction is writing.
    rewrite: Option<Segment>,
}

wire!(struct Header {
    start_offset, end_offset, size_bytes, last_file, aborted_start, aborted_end, expired_ms,
    cleaner, rewrite,
});

impl Log {
    /// Loads the list of segments and the producers. It reads no file.
    pub fn open(
        engine: Arc<dyn Engine>,
        files: FileSet,
        applied: LogStart,
    ) -> Result<Self, EngineError> {
        let mut segments: Vec<Segment> = Section::Segments.load(&*engine)?;
        synod_base::sort::by_key(&mut segments, |segment| segment.end_offset);
        let mut log = Log {
            header: Section::Header.load(&*engine)?.pop().unwrap_or_default(),
            segments,
            first_timestamp: Section::FirstTimestamp.load(&*engine)?.pop(),
            producers: Producers::load(&*engine)?,
            cursors: Cursors::load(&*engine)?,
            mark: Section::DeletionMark.load(&*engine)?.pop().unwrap_or_default(),
            reader: Arc::new(LogReader::new(Index::new(engine), &files)),
            files,
            has_new_segments: true,
            changed_segments: BTreeMap::new(),
            index_changes: WriteBatch::default(),
            flushed_keys: Vec::new(),
            applied,
            checkpointed: applied,
            stored: applied,
        };
        log.publish();
        Ok(log)
    }

    /// Call it for each log entry, before its commands.
    pub fn start_entry(&mut self, position: LogStart) {
        self.checkpoint_if_possible();
        self.applied = position;
    }

    /// A command that returns an error code changes nothing.
    pub fn apply(&mut self, command: Command) -> Result<CommandResult, EngineError> {
        match command {
            Command::Noop => {}
            Command::Mark(mark) => {
                self.mark = self.mark.max(mark);
                Section::DeletionMark.save(0, Some(&self.mark), &mut self.index_changes);
            }
            Command::ForgetSequences if self.is_deleted() => self.producers.forget_sequences(),
            Command::ForgetSequences => {}
            // Transactions still end, so that an undeleted topic has the records of those that committed.
            _ if self.is_deleted()
                && !matches!(
                    command,
                    Command::EndTxn { .. } | Command::DeliverToReplaced { .. }
                ) =>
            {
                return Ok(Err(DELETED));
            }
            Command::Append(append) => return Ok(self.append(&append, PRODUCER_EXPIRY_MS, false)),
            Command::AppendV2 { append, producer_expiry_ms } => {
                return Ok(self.append(&append, producer_expiry_ms, true));
            }
            Command::Deliver { ranges, append, producer_expiry_ms }
            | Command::DeliverToReplaced { ranges, append, producer_expiry_ms } => {
                if !self.cursors.are_new(&ranges) {
                    return Ok(Err(ErrorCode::DUPLICATE_SEQUENCE_NUMBER));
                }
                let appended = self.append(&append, producer_expiry_ms, true);
                return Ok(appended.inspect(|_| self.cursors.advance(&ranges)));
            }
            Command::BeginTxn { producer, txn, now_ms } => {
                self.abort_txn_before(producer, txn, now_ms);
                self.producers.begin_txn(producer, txn, now_ms);
            }
            Command::EndTxn { producer, txn, commit, now_ms } => {
                self.abort_txn_before(producer, txn, now_ms);
                self.end_txn(producer, txn, commit, now_ms);
            }
            Command::DeleteBefore(offset) => return self.delete_before(offset),
            Command::Roll(file) => self.close_segment_if(|last| last.file == file),
            Command::StartRewrite => {
                self.header.last_file += 1;
                let unfinished =
                    self.header.rewrite.replace(Segment::new(self.header.last_file, 0));
                unfinished.into_iter().for_each(|segment| self.delete_segment(segment));
                return Ok(Ok(self.header.last_file as i64));
            }
            Command::AddRewritten { file, position, batches } => {
                return Ok(self.add_rewritten(file, position, &batches).ok_or(OUTDATED_REWRITE));
            }
            Command::FinishRewrite { file, replaced } => {
                return Ok(self.finish_rewrite(file, &replaced).ok_or(OUTDATED_REWRITE));
            }
            Command::SetCleanerState(state) => self.header.cleaner = state,
            Command::ForgetAborted(offset) => self.forget_aborted(offset)?,
        }
        Ok(Ok(0))
    }

    fn append(
        &mut self,
        append: &Append,
        producer_expiry_ms: i64,
        rolls_by_timestamp: bool,
    ) -> CommandResult {
        let now_ms = append.now_ms;
        let mut batch = Batch::parse(&append.batch).map_err(|_| ErrorCode::CORRUPT_MESSAGE)?;
        batch.header.base_offset = self.header.end_offset;
        if batch.header.producer.id != Producer::NONE.id {
            if let Some(offset) = self.producers.check(&batch.header, append.follows_first_batch)? {
                return Ok(offset);
            }
            self.producers.on_appended(&batch.header, now_ms);
        }
        if now_ms.abs_diff(self.header.expired_ms) > EXPIRY_INTERVAL_MS {
            self.header.expired_ms = now_ms;
            self.producers.expire(now_ms, producer_expiry_ms);
        }
        self.close_segment_if(|last| last.is_full_for(append));
        if rolls_by_timestamp && batch.header.max_timestamp >= 0 {
            self.roll_by_timestamp(batch.header.max_timestamp, append.segment_ms);
        }
        Ok(self.append_at_end(batch, now_ms))
    }

    /// Retention deletes whole segments, so a month of records that arrives in a minute must not share one.
    fn roll_by_timestamp(&mut self, timestamp: i64, segment_ms: i64) {
        let (known_file, first) = self.first_timestamp.unwrap_or_default();
        self.close_segment_if(|last| last.file == known_file && timestamp - first > segment_ms);
        let open = self.segments.last().filter(|last| !last.is_closed);
        let file = open.map_or(self.header.last_file + 1, |open| open.file);
        if file != known_file {
            self.first_timestamp = Some((file, timestamp));
            Section::FirstTimestamp.save(0, self.first_timestamp.as_ref(), &mut self.index_changes);
        }
    }

    fn append_at_end(&mut self, mut batch: Batch<'_>, now_ms: i64) -> i64 {
        let mut segment = self.segments.pop_if(|last| !last.is_closed).unwrap_or_else(|| {
            (self.header.last_file, self.has_new_segments) = (self.header.last_file + 1, true);
            Segment::new(self.header.last_file, now_ms)
        });
        (batch.header.base_offset, segment.modified_ms) = (self.header.end_offset, now_ms);
        self.append_to(&mut segment, batch);
        assert!(segment.end_offset > self.header.end_offset, "no offset is assigned twice");
        self.header.end_offset = segment.end_offset;
        self.segments.push(segment);
        self.changed_segments.insert(segment.file, Some(segment));
        batch.header.base_offset
    }

    fn append_to(&mut self, segment: &mut Segment, batch: Batch<'_>) {
        let (file, number) = (segment.file, segment.index_length);
        self.header.size_bytes += batch.bytes.len() as u64;
        if let Some(entry) = segment.append(batch, self.files.buffer(file)) {
            self.reader.index.put(file, number, &entry, &mut self.index_changes);
        }
    }

    fn close_segment_if(&mut self, is_due: impl FnOnce(&Segment) -> bool) {
        if let Some(last) = self.segments.last_mut().filter(|last| is_due(last)) {
            last.is_closed = true;
            self.changed_segments.insert(last.file, Some(*last));
        }
    }

    fn abort_txn_before(&mut self, producer: Producer, txn: u64, now_ms: i64) {
        if let Some(earlier) = self.producers.open_txn_before(producer, txn) {
            self.end_txn(producer, earlier, false, now_ms);
        }
    }

    fn end_txn(&mut self, producer: Producer, txn: u64, commit: bool, now_ms: i64) {
        let Some(first_offset) = self.producers.end_txn(producer, txn, now_ms) else { return };
        let marker = BatchEncoder::marker(producer, commit, now_ms);
        let marker = Batch::parse(&marker).expect("it has just been encoded");
        let marker_offset = self.append_at_end(marker, now_ms);
        assert!(first_offset < marker_offset, "a marker follows the records of its transaction");
        if !commit {
            let (producer_id, stable_offset) = (producer.id, self.bounds().stable);
            let entry = AbortedTxn { producer_id, first_offset, marker_offset, stable_offset };
            self.reader.index.put(
                ABORTED,
                self.header.aborted_end,
                &entry,
                &mut self.index_changes,
            );
            self.header.aborted_end += 1;
        }
    }

    fn delete_before(&mut self, offset: i64) -> Result<CommandResult, EngineError> {
        let Header { start_offset, end_offset, .. } = self.header;
        let start = match offset {
            -1 => end_offset,
            _ if (0..=end_offset).contains(&offset) => offset.max(start_offset),
            _ => return Ok(Err(ErrorCode::OFFSET_OUT_OF_RANGE)),
        };
        self.replace_segments(0..self.segments.partition_point(|s| s.end_offset <= start), None);
        self.forget_aborted(start)?;
        self.header.start_offset = start;
        Ok(Ok(start))
    }

    fn forget_aborted(&mut self, before_offset: i64) -> Result<(), EngineError> {
        let Header { aborted_start, aborted_end, .. } = self.header;
        let is_deleted = |txn: &AbortedTxn| txn.marker_offset < before_offset;
        let index = &self.reader.index;
        let first_kept = index.partition_point(ABORTED, aborted_start..aborted_end, is_deleted)?;
        Index::delete(ABORTED, aborted_start..first_kept, &mut self.index_changes);
        self.header.aborted_start = first_kept;
        // A fetch that misses one of these entries must start again.
        self.has_new_segments = true;
        Ok(())
    }

    fn add_rewritten(&mut self, file: u64, position: u64, batches: &[u8]) -> Option<i64> {
        let mut segment =
            self.header.rewrite.filter(|s| (s.file, s.size_bytes) == (file, position))?;
        for batch in Batch::all(batches).collect::<Result<Vec<_>, _>>().ok()? {
            self.append_to(&mut segment, batch);
        }
        self.header.rewrite = Some(segment);
        Some(0)
    }

    fn finish_rewrite(&mut self, file: u64, replaced: &[u64]) -> Option<i64> {
        let start = self.segments.iter().position(|old| Some(&old.file) == replaced.first())?;
        let range = start..start + replaced.len();
        let old = self.segments.get(range.clone())?;
        let (first, last) = (old.first()?, old.last()?);
        let is_same = old.iter().map(|old| &old.file).eq(replaced) && last.is_closed;
        let fits = |new: &mut Segment| (new.file, new.end_offset) == (file, last.end_offset);
        let mut new = self.header.rewrite.take_if(|new| is_same && fits(new))?;
        (new.created_ms, new.modified_ms) = (first.created_ms, last.modified_ms);
        new.is_closed = true;
        self.changed_segments.insert(file, Some(new));
        self.replace_segments(range, Some(new));
        Some(0)
    }

    fn replace_segments(&mut self, range: Range<usize>, new: Option<Segment>) {
        self.has_new_segments = true;
        for old in Vec::from_iter(self.segments.splice(range, new)) {
            self.delete_segment(old);
        }
    }

    fn delete_segment(&mut self, segment: Segment) {
        self.header.size_bytes -= segment.size_bytes;
        self.files.remove(segment.file);
        self.changed_segments.insert(segment.file, None);
        Index::delete(segment.file, 0..segment.index_length, &mut self.index_changes);
    }

    /// Writes the applied batches to their files, and makes them readable.
    pub fn write_files(&mut self, must_sync: bool) -> Result<(), EngineError> {
        self.files.write(must_sync)?;
        self.files.set_predictor(self.applied.index, self.predictor());
        self.publish();
        Ok(())
    }

    fn publish(&mut self) {
        let (bounds, has_new_segments) =
            (self.bounds(), std::mem::take(&mut self.has_new_segments));
        self.reader.publish(|published| {
            (published.bounds, published.cleaner) = (bounds, self.header.cleaner);
            published.is_closed = self.mark.is_deleted;
            published.aborted = self.header.aborted_start..self.header.aborted_end;
            let unchanged = if has_new_segments { 0 } else { self.segments.len().max(1) - 1 };
            published.segments.truncate(unchanged);
            published.segments.extend_from_slice(&self.segments[unchanged..]);
            published.layout_version += u64::from(has_new_segments);
        });
    }

    fn checkpoint_if_possible(&mut self) {
        if self.checkpointed == self.applied || !self.files.can_checkpoint() {
            return;
        }
        let mut changes = std::mem::take(&mut self.index_changes);
        self.cursors.save(&mut changes);
        Section::Header.save(0, Some(&self.header), &mut changes);
        for (file, segment) in std::mem::take(&mut self.changed_segments) {
            Section::Segments.save(file, segment.as_ref(), &mut changes);
        }
        self.producers.save(&mut changes);
        self.files.checkpoint(self.applied, changes);
        self.checkpointed = self.applied;
    }

    /// Whether `flush` would advance the stored position.
    #[must_use]
    pub fn can_flush(&self) -> bool {
        self.stored != self.applied && self.files.can_flush()
    }

    /// Adds the changes whose files are durable, and returns the position that they reach.
    pub fn flush(&mut self, batch: &mut WriteBatch) -> LogStart {
        self.checkpoint_if_possible();
        self.stored = self.files.flush(batch).unwrap_or(self.stored);
        for op in &batch.ops {
            if let WriteOp::Put(Space::Data, key, _) = op {
                self.flushed_keys.push(key.clone());
            }
        }
        self.stored
    }

    /// The engine has the batch.
    pub fn on_written(&mut self) {
        self.files.on_written();
        for key in std::mem::take(&mut self.flushed_keys) {
            self.reader.index.on_stored(&key);
        }
    }

    /// Returns the encoded result.
    #[must_use]
    pub fn query(&self, query: Query) -> Bytes {
        match query {
            // A replaced topic still takes deliveries.
            Query::Cursor(source) => Ok::<_, ErrorCode>(self.cursors.get(source)).to_bytes(),
            _ if self.is_deleted() => Err::<bool, _>(DELETED).to_bytes(),
            Query::Fetch(fetch) => self.reader.fetch(fetch).to_bytes(),
            Query::ListOffset { timestamp, read_committed } => {
                self.reader.list_offset(timestamp, read_committed).to_bytes()
            }
            Query::OldestTxn => Ok::<_, ErrorCode>(self.producers.oldest_txn()).to_bytes(),
            Query::Producers => self.producers.describe().to_bytes(),
            Query::OpenTxn(id) => Ok::<_, ErrorCode>(self.producers.open_txn(id)).to_bytes(),
        }
    }

    /// It stays valid until the log is dropped.
    #[must_use]
    pub fn reader(&self) -> Arc<LogReader> {
        self.reader.clone()
    }

    /// As of the last applied command.
    #[must_use]
    pub fn bounds(&self) -> Bounds {
        let (start, end) = (self.header.start_offset, self.header.end_offset);
        let stable = self.producers.first_unstable_offset().unwrap_or(end).max(start);
        assert!(stable <= end, "the start and the last stable offset are within the log");
        Bounds { start, stable, end }
    }

    /// Whether its topic is deleted but kept.
    #[must_use]
    pub fn is_deleted(&self) -> bool {
        self.mark.is_deleted
    }

    /// The size of its files.
    #[must_use]
    pub fn size_bytes(&self) -> u64 {
        self.header.size_bytes
    }
}

impl Drop for Log {
    fn drop(&mut self) {
        self.reader.publish(|published| published.is_closed = true);
    }
}

/// As from a node without a replica: the client asks for metadata, since the name may have a new topic.
const DELETED: ErrorCode = ErrorCode::NOT_LEADER_OR_FOLLOWER;
/// Retention or another compaction has changed the segments.
const OUTDATED_REWRITE: ErrorCode = ErrorCode::INVALID_REQUEST;
/// For `Command::Append`.
const PRODUCER_EXPIRY_MS: i64 = 24 * 60 * 60 * 1000;
const EXPIRY_INTERVAL_MS: u64 = 10 * 60 * 1000;
