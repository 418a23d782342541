//! Reads one split of an input as blocks of whole records.
//!
//! A record belongs to the split in which its first byte lies, so every record is read by exactly one
//! split, whatever the split size. The input is a stream that begins just before the split; it is read
//! into one buffer that is reused, and the beginning of an unfinished record is carried over to the
//! next block. The buffer grows only for a record that does not fit, and never beyond the job's record
//! limit plus one chunk. What ends a record is in `framing.rs`; lines are found backwards from a
//! block's end, which is faster, other records one after the other. How stored bytes become content is in
//! `input/source.rs`.

use crate::error::JobError;
use crate::framing::{Found, Framing, InputFormat, LongRecords};
use crate::input::content::SNIFF_BYTES;
use crate::input::source::Source;
use crate::input::{InputFile, InputStore};
use crate::reserve::reserve;
use std::io::{self, Read};

/// Bytes asked for by one read.
pub const CHUNK_BYTES: usize = 1 << 20;
const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";

/// Reads the records of one split.
pub struct SplitReader<'a> {
    store: &'a dyn InputStore,
    input: &'a InputFile,
    format: &'a InputFormat,
    source: Source<'a>,
    /// The split covers `start..end` of the input; `end` is `u64::MAX` for one of unknown length.
    start: u64,
    end: u64,
    /// The end is not before this, whatever the boundary says.
    min_end: u64,
    max_record: usize,
    buffer: Vec<u8>,
    /// Bytes of the buffer that hold data.
    filled: usize,
    /// Bytes at the front that the last block handed out.
    consumed: usize,
    /// Bytes at the front that were searched for a carriage return and have none.
    without_returns: usize,
    /// Offset of the buffer's first byte in the input.
    base: u64,
    /// Whether the buffer's last byte is the input's.
    at_eof: bool,
    /// Where the split's last record ends, once it is known.
    limit: Option<u64>,
    started: bool,
    /// Whether the first bytes revealed compression or UTF-16.
    is_one_stream: bool,
    /// The rest of a long record is being passed over.
    discarding: bool,
    long_skipped: u64,
}

/// Whole records, one after the other, the last one perhaps without its terminator.
#[derive(Debug, Clone, Copy)]
pub struct Lines {
    /// Their length with their terminators; the bytes are what [`SplitReader::bytes`] gives.
    pub length: usize,
    /// Offset of the first byte.
    pub offset: u64,
    /// Whether one of them is longer than the limit, and the job wants to go on.
    pub has_long: bool,
    /// Whether each ends with a line feed and has none within: they can be read as [`Framing::Line`].
    pub are_lines: bool,
}

impl<'a> SplitReader<'a> {
    /// Opens the input and makes sure that it has not changed since it was frozen.
    pub fn open(
        store: &'a dyn InputStore,
        input: &'a InputFile,
        format: &'a InputFormat,
        split: (u64, u64),
        max_record: u64,
    ) -> Result<SplitReader<'a>, JobError> {
        let (start, mut end) = split;
        assert!(start <= end && end <= input.bytes, "a split lies within its file");
        let from = match format.framing {
            Framing::Fixed(length) => start.next_multiple_of(u64::from(length.max(1))),
            _ => start.saturating_sub(format.framing.look_back()),
        };
        let from = from.min(input.bytes);
        // If no record begins in the split, it ends before the first one does.
        let to = end.max(from);
        let source = Source::open(store, input, format, start..end, from..to)?;
        let mut chunk = usize::try_from(to - from).map_or(CHUNK_BYTES, |bytes| bytes + 1);
        let mut base = from;
        if !source.length_is_known() {
            (end, chunk) = (u64::MAX, CHUNK_BYTES);
            // Places in a packed file are counted from where its split begins.
            base = start;
        }
        Ok(SplitReader {
            store,
            input,
            format,
            source,
            start,
            end,
            min_end: 0,
            max_record: usize::try_from(max_record).unwrap_or(usize::MAX),
            buffer: vec![0; chunk.clamp(SNIFF_BYTES, CHUNK_BYTES)],
            filled: 0,
            consumed: 0,
            without_returns: 0,
            base,
            at_eof: false,
            limit: None,
            started: false,
            is_one_stream: false,
            discarding: false,
            long_skipped: 0,
        })
    }

    /// Bytes of the input, as stored, that were read since the last call for a block of this length.
    pub fn stored_bytes(&mut self, block: usize) -> u64 {
        self.source.stored_bytes(block)
    }

    /// Records that were left out because they were too long to be held; those that could be held are
    /// left out by whoever walks the block.
    pub fn long_skipped(&self) -> u64 {
        self.long_skipped
    }

    /// The next records, or `None` after the last one. The end also checks that the input is still
    /// the frozen one.
    pub fn next_block(&mut self) -> Result<Option<Lines>, JobError> {
        if !self.started {
            self.started = true;
            self.skip_foreign_record()?;
        }
        self.drop_consumed();
        let mut searched = 0;
        loop {
            if self.discarding {
                searched = 0;
                if !self.discard_rest()? {
                    continue;
                }
            }
            let are_lines = self.has_only_lines();
            if let Some((end, has_long)) = self.complete_records(searched, are_lines)? {
                self.consumed = end;
                return Ok(Some(Lines { length: end, offset: self.base, has_long, are_lines }));
            }
            if self.limit == Some(self.base) {
                self.store.check_unchanged(self.input)?;
                return Ok(None);
            }
            if self.filled > self.max_record {
                match self.format.long_records {
                    LongRecords::Truncate if self.is_delimited() => {
                        self.consumed = self.max_record;
                        self.discarding = true;
                        let (length, offset) = (self.max_record, self.base);
                        let are_lines = self.format.framing == Framing::Line;
                        return Ok(Some(Lines { length, offset, has_long: true, are_lines }));
                    }
                    LongRecords::Skip if self.is_delimited() => {
                        self.long_skipped += 1;
                        self.discarding = true;
                        continue;
                    }
                    _ => return Err(self.too_long(self.base)),
                }
            }
            searched = self.filled;
            self.make_room()?;
            self.fill()?;
        }
    }

    /// Whether the first block revealed that the input is unsplittable.
    pub(crate) fn is_one_stream(&self) -> bool {
        self.is_one_stream
    }

    /// The bytes of the last block.
    pub fn bytes(&self) -> &[u8] {
        &self.buffer[..self.consumed]
    }

    fn is_delimited(&self) -> bool {
        self.format.is_text()
    }

    fn next_record(&self, at: usize) -> Result<Option<Found>, JobError> {
        self.next_from(at, at)
    }

    /// The record at `at`, which does not end before `searched`.
    fn next_from(&self, at: usize, searched: usize) -> Result<Option<Found>, JobError> {
        let bytes = &self.buffer[..self.filled];
        let found = self.format.framing.next_from(bytes, at, searched, self.at_eof);
        found.map_err(|what| JobError::Malformed {
            path: self.input.path.clone(),
            offset: self.base + at as u64,
            what,
        })
    }

    /// Moves to the first record that starts in this split.
    fn skip_foreign_record(&mut self) -> Result<(), JobError> {
        if self.base >= self.end {
            self.limit = Some(self.base);
            return Ok(());
        }
        if self.start == 0 {
            return self.begin();
        }
        if !self.is_delimited() {
            return Ok(());
        }
        loop {
            self.fill()?;
            let found = if self.filled > 0 { self.next_record(0)? } else { None };
            let have = self.base + self.filled as u64;
            match found {
                Some(found) if self.base + (found.next as u64) < self.end && !self.ends(&found) => {
                    self.consumed = found.next;
                    return Ok(());
                }
                None if have < self.end && !self.at_eof => self.keep_tail()?,
                _ => {
                    self.base = have;
                    self.filled = 0;
                    self.limit = Some(self.base);
                    return Ok(());
                }
            }
        }
    }

    /// Reads the first bytes until they need no further unpacking or decoding.
    fn sniff(&mut self) -> Result<(), JobError> {
        loop {
            self.fill_to(SNIFF_BYTES)?;
            if !self.source.sniff(&self.buffer[..self.filled])? {
                return Ok(());
            }
            self.is_one_stream = true;
            (self.filled, self.at_eof, self.end) = (0, false, u64::MAX);
            self.buffer.resize(CHUNK_BYTES, 0);
        }
    }

    /// Detects the content's format and skips a byte order mark.
    fn begin(&mut self) -> Result<(), JobError> {
        self.fill()?;
        if self.format.is_text() || self.format.decodes() {
            self.sniff()?;
        }
        if self.format.strip_bom {
            self.fill_to(BYTE_ORDER_MARK.len())?;
            if self.buffer[..self.filled].starts_with(BYTE_ORDER_MARK) {
                self.consumed = BYTE_ORDER_MARK.len();
                // The first record belongs to this split even if the split ends inside the mark, because no
                // other split would find its start.
                self.min_end = BYTE_ORDER_MARK.len() as u64 + 1;
                self.end = self.end.max(self.min_end);
            }
        }
        Ok(())
    }

    /// Reads until this many bytes are buffered or the input ends. The count must fit in the smallest
    /// buffer.
    fn fill_to(&mut self, least: usize) -> Result<(), JobError> {
        while self.filled < least && !self.at_eof {
            self.fill()?;
        }
        Ok(())
    }

    /// Whether nothing follows this record, terminator or not.
    fn ends(&self, found: &Found) -> bool {
        self.at_eof && found.next == self.filled
    }

    /// Forgets all but the bytes that a terminator may have begun in.
    fn keep_tail(&mut self) -> Result<(), JobError> {
        let tail = self.format.framing.look_back() as usize;
        self.consumed = self.filled.saturating_sub(tail);
        self.drop_consumed();
        self.make_room()
    }

    /// Passes over the rest of a long record. Returns whether its end was found.
    fn discard_rest(&mut self) -> Result<bool, JobError> {
        if self.filled > 0
            && let Some(found) = self.next_record(0)?
        {
            self.consumed = found.next;
            self.drop_consumed();
            self.discarding = false;
            if self.base >= self.end || (self.at_eof && self.filled == 0) {
                self.limit = Some(self.base);
                self.filled = 0;
            }
            return Ok(true);
        }
        if self.at_eof {
            // It ended exactly where it was cut.
            self.discarding = false;
            self.limit = Some(self.base);
            return Ok(true);
        }
        self.keep_tail()?;
        self.fill()?;
        Ok(false)
    }

    /// The end of the last complete record in the buffer that belongs to this split, and whether one
    /// of them is too long; `from` is where bytes start that nobody has searched yet.
    fn complete_records(
        &mut self,
        from: usize,
        are_lines: bool,
    ) -> Result<Option<(usize, bool)>, JobError> {
        if let Some(limit) = self.limit
            && limit == self.base
        {
            return Ok(None);
        }
        if are_lines {
            return match self.complete_lines(from) {
                Some(end) => Ok(Some((end, self.has_long_lines(end)?))),
                None => Ok(None),
            };
        }
        if self.format.framing == Framing::AnyLine && self.filled <= self.max_record {
            return Ok(self.complete_any_lines(from).map(|end| (end, false)));
        }
        let mut at = 0;
        let mut has_long = false;
        while at < self.filled && self.base + (at as u64) < self.end {
            let Some(found) = self.next_from(at, from)? else { break };
            if found.content.len() > self.max_record {
                has_long = true;
                if self.format.long_records == LongRecords::Fail || !self.is_delimited() {
                    return Err(self.too_long(self.base + at as u64));
                }
            }
            at = found.next;
        }
        if self.base + at as u64 >= self.end || (self.at_eof && at == self.filled) {
            self.limit = Some(self.base + at as u64);
        }
        Ok((at > 0).then_some((at, has_long)))
    }

    /// Whether what the buffer holds is cut at line feeds alone: without a carriage return in it lines
    /// that may end with one are ordinary lines, and those are found, counted and walked much faster.
    fn has_only_lines(&mut self) -> bool {
        match self.format.framing {
            Framing::Line => true,
            Framing::AnyLine => {
                let rest = &self.buffer[self.without_returns..self.filled];
                let found = memchr::memchr(b'\r', rest);
                self.without_returns += found.unwrap_or(rest.len());
                found.is_none()
            }
            _ => false,
        }
    }

    fn complete_lines(&mut self, from: usize) -> Option<usize> {
        let have = self.base + self.filled as u64;
        if self.limit.is_none() && (have >= self.end || self.at_eof) {
            // The last line is the one that contains the split's last byte.
            let last = self.end.min(have.max(1)) - 1;
            let at = usize::try_from(last.saturating_sub(self.base))
                .expect("the split's end lies within the buffer")
                .max(from);
            let rest = self.buffer[..self.filled].get(at..).unwrap_or_default();
            if self.at_eof && have < self.end {
                self.limit = Some(have);
            } else if let Some(found) = memchr::memchr(b'\n', rest) {
                self.limit = Some(self.base + (at + found) as u64 + 1);
            } else if self.at_eof {
                self.limit = Some(have);
            }
        }
        if let Some(limit) = self.limit
            && limit <= have
        {
            let end = usize::try_from(limit - self.base).expect("the limit lies in the buffer");
            return (end > 0).then_some(end);
        }
        memchr::memrchr(b'\n', &self.buffer[from..self.filled]).map(|at| from + at + 1)
    }

    /// The same where a carriage return may end a line, too.
    fn complete_any_lines(&mut self, from: usize) -> Option<usize> {
        let bytes = &self.buffer[..self.filled];
        // A carriage return at the end of what was searched may be half of an end.
        let from = from.saturating_sub(1);
        let have = self.base + self.filled as u64;
        if have >= self.end || self.at_eof {
            let last = self.end.min(have.max(1)) - 1;
            let at = usize::try_from(last.saturating_sub(self.base))
                .expect("the split's end lies within the buffer")
                .max(from);
            let found = match at < self.filled {
                true => self.format.framing.next(bytes, at, self.at_eof),
                false => Ok(None),
            };
            let end = found.ok().flatten().map(|found| found.next);
            let end = end.or(self.at_eof.then_some(self.filled));
            if let Some(end) = end {
                self.limit = Some(self.base + end as u64);
                return (end > 0).then_some(end);
            }
        }
        let last = memchr::memrchr2(b'\n', b'\r', &bytes[from..]).map(|at| from + at)?;
        if last + 1 < self.filled || bytes[last] == b'\n' {
            return Some(last + 1);
        }
        // It is not yet known whether a line feed follows.
        memchr::memrchr2(b'\n', b'\r', &bytes[from..last]).map(|at| from + at + 1)
    }

    /// Enforces the record limit exactly; a block no longer than the limit needs no look.
    fn has_long_lines(&self, block_end: usize) -> Result<bool, JobError> {
        if block_end <= self.max_record {
            return Ok(false);
        }
        let mut start = 0;
        while start < block_end {
            let end = memchr::memchr(b'\n', &self.buffer[start..block_end])
                .map_or(block_end, |at| start + at);
            if end - start > self.max_record {
                if self.format.long_records != LongRecords::Fail {
                    return Ok(true);
                }
                return Err(self.too_long(self.base + start as u64));
            }
            start = end + 1;
        }
        Ok(false)
    }

    fn too_long(&self, offset: u64) -> JobError {
        JobError::RecordTooLong {
            path: self.input.path.clone(),
            offset,
            limit_bytes: self.max_record as u64,
        }
    }

    fn drop_consumed(&mut self) {
        if self.consumed > 0 {
            self.buffer.copy_within(self.consumed..self.filled, 0);
            self.filled -= self.consumed;
            self.base += self.consumed as u64;
            self.without_returns = self.without_returns.saturating_sub(self.consumed);
            self.consumed = 0;
        }
    }

    fn make_room(&mut self) -> Result<(), JobError> {
        if self.filled == self.buffer.len() {
            let larger = (self.buffer.len() * 2).min(self.max_record.saturating_add(CHUNK_BYTES));
            let larger = larger.max(self.filled + 512);
            reserve(&mut self.buffer, larger)?;
            self.buffer.resize(larger, 0);
        }
        Ok(())
    }

    /// Reads once, behind what the buffer holds.
    fn fill(&mut self) -> Result<(), JobError> {
        let at = self.base + self.filled as u64;
        let mut room = self.buffer.len() - self.filled;
        let length_known = self.source.length_is_known();
        if length_known {
            // A file that has grown is read no further than it was.
            room = room.min(usize::try_from(self.input.bytes - at).unwrap_or(room));
        }
        let space = &mut self.buffer[self.filled..self.filled + room];
        let read = loop {
            match self.source.read(space) {
                Ok(read) => break read,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(self.source.unreadable(at, error)),
            }
        };
        self.filled += read;
        if let Some(bytes) = self.source.bytes_of_split() {
            // The next split always skips its first, possibly partial, record, so a record that starts
            // exactly at the boundary belongs to this split.
            self.end = (self.start + bytes + 1).max(self.min_end);
        }
        if !length_known {
            self.at_eof = read == 0 && room > 0;
        } else if read == 0 && room > 0 {
            return Err(JobError::InputChanged {
                path: self.input.path.clone(),
                what: format!(
                    "it ends at offset {at} but previously had {} bytes",
                    self.input.bytes
                ),
            });
        } else {
            self.at_eof = at + read as u64 == self.input.bytes;
        }
        Ok(())
    }
}
