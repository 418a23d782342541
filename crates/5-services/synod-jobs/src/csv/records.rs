//! Maps a split of a CSV file, joining the lines of each record that has a line break inside quotes.
//!
//! Runs of single-line records stay blocks, so they keep the job's fast path. A record that may continue
//! in the next block is carried over to it.

use super::MAX_FIELD_BYTES;
use crate::emit::Emitter;
use crate::error::JobError;
use crate::framing::Framing;
use crate::job::{Job, map_one_block};
use crate::map_input::{MapInput, count_records};
use crate::record::{Block, Record};

/// Maps what is left of a split.
pub(crate) fn map_records<J: Job>(
    job: &J,
    separator: &[u8],
    input: &mut MapInput<'_>,
    out: &mut Emitter<'_, J>,
) -> Result<(), JobError> {
    let (file, max_record_bytes) = (input.range().file, input.max_record_bytes());
    let mut mapper = Mapper { job, separator, max_record_bytes, continuation_lines: 0 };
    // The bytes that are carried over, and the block that they stand for.
    let (mut carried, mut head) = (Vec::new(), Block::lines(&[], 0, file));
    let skips = input.skips();
    while let Some(block) = input.next_block()? {
        if !block.framing.is_by_lines() {
            map_one_block(job, block, out)?;
            continue;
        }
        // There is a gap where the reader has dropped a long line.
        if !carried.is_empty() && head.offset + carried.len() as u64 != block.offset {
            mapper.map(Block { bytes: &carried, ..head }, true, out)?;
            carried.clear();
        }
        if carried.is_empty() {
            let (offset, first_number) = (block.offset, block.first_number);
            head = Block { first_number, skips, ..Block::lines(&[], offset, file) };
        }
        head.long = head.long.or(block.long);
        if *block.framing == Framing::AnyLine {
            head.framing = &Framing::AnyLine;
        }
        let rest = if carried.is_empty() {
            let rest = mapper.map(block, false, out)?;
            carried.extend_from_slice(&block.bytes[rest.at..]);
            rest
        } else {
            carried.extend_from_slice(block.bytes);
            let rest = mapper.map(Block { bytes: &carried, ..head }, false, out)?;
            carried.drain(..rest.at);
            rest
        };
        (head.offset, head.first_number) = (head.offset + rest.at as u64, rest.line);
        mapper.check_length(Block { bytes: &carried, ..head }, MAX_FIELD_BYTES)?;
    }
    mapper.map(Block { bytes: &carried, ..head }, true, out)?;
    input.uncount_lines(mapper.continuation_lines);
    Ok(())
}

struct Mapper<'a, J> {
    job: &'a J,
    separator: &'a [u8],
    max_record_bytes: u64,
    /// Lines that did not start a record.
    continuation_lines: u64,
}

/// The start of a line.
#[derive(Clone, Copy)]
struct Position {
    /// Index into the block.
    at: usize,
    /// Line number within the split; not computed at the end of a block.
    line: u64,
}

impl<J: Job> Mapper<'_, J> {
    /// Maps the complete records of a block and returns where the rest starts. If `is_last`, there is none.
    fn map(
        &mut self,
        block: Block<'_>,
        is_last: bool,
        out: &mut Emitter<'_, J>,
    ) -> Result<Position, JobError> {
        let cr_ends_line = *block.framing == Framing::AnyLine;
        let lines = Lines { bytes: block.bytes, separator: self.separator, cr_ends_line, is_last };
        let mut next = Position { at: 0, line: block.first_number };
        loop {
            let (start, end) = lines.next_multiline_record(next.at);
            let single = part(block, next, start);
            if !single.bytes.is_empty() {
                map_one_block(self.job, single, out)?;
            }
            if start == block.bytes.len() {
                return Ok(Position { at: start, line: 0 });
            }
            next = Position { at: start, line: next.line + count_records(&single) };
            let Some(end) = end else { return Ok(next) };
            let record = part(block, next, end);
            let line_count = count_records(&record);
            self.continuation_lines += line_count - 1;
            self.map_multiline(record, out)?;
            next = Position { at: end, line: next.line + line_count };
        }
    }

    fn map_multiline(&self, lines: Block<'_>, out: &mut Emitter<'_, J>) -> Result<(), JobError> {
        if lines.skips.is_some_and(|skips| skips.contains_key(&lines.offset)) {
            return Ok(());
        }
        let each = Block { skips: None, long: None, ..lines }.records();
        let bytes = each.map(|line| line.bytes).collect::<Vec<_>>().join(&b'\n');
        self.check_length(Block { bytes: &bytes, ..lines }, 0)?;
        let (offset, number) = (lines.offset, lines.first_number);
        let record = Record { key: &[], bytes: &bytes, offset, number, file: lines.file };
        out.map_record((offset, number), |out| self.job.map(record, out));
        out.check()
    }

    /// Fails if a record, with up to `lookahead` bytes after it, exceeds the job's limit.
    fn check_length(&self, record: Block<'_>, lookahead: usize) -> Result<(), JobError> {
        let limit_bytes = self.max_record_bytes;
        if record.bytes.len().saturating_sub(lookahead) as u64 <= limit_bytes {
            return Ok(());
        }
        let (path, offset) = (record.file.to_owned(), record.offset);
        Err(JobError::RecordTooLong { path, offset, limit_bytes })
    }
}

fn part(block: Block<'_>, start: Position, end: usize) -> Block<'_> {
    let (bytes, offset) = (&block.bytes[start.at..end], block.offset + start.at as u64);
    Block { bytes, offset, first_number: start.line, ..block }
}

/// Whole lines of CSV.
struct Lines<'a> {
    bytes: &'a [u8],
    separator: &'a [u8],
    cr_ends_line: bool,
    /// Whether no lines follow.
    is_last: bool,
}

/// What a quote at the start of a field turns out to be.
enum Quote {
    Text,
    /// The field ends before this index.
    Closed {
        end: usize,
        has_line_break: bool,
    },
    /// It depends on lines that have not been read.
    Undecided,
}

impl Lines<'_> {
    /// The start of the next record that has several lines, or the end of the bytes; and the end of that
    /// record, unless it needs more lines.
    fn next_multiline_record(&self, from: usize) -> (usize, Option<usize>) {
        let Some(first_quote) = memchr::memchr(b'"', &self.bytes[from..]) else {
            return (self.bytes.len(), None);
        };
        let before = &self.bytes[from..from + first_quote];
        let mut start = from + memchr::memrchr2(b'\n', self.cr(), before).map_or(0, |at| at + 1);
        let (mut at, mut is_multiline) = (start, false);
        while let Some(found) = self.find_quote_or_line_break(at) {
            at = found + 1;
            if self.bytes[found] != b'"' {
                at += usize::from(self.bytes[found..].starts_with(b"\r\n"));
                if is_multiline {
                    return (start, Some(at));
                }
                start = at;
            } else if found == start || self.bytes[start..found].ends_with(self.separator) {
                match self.quote(found) {
                    Quote::Text => {}
                    Quote::Closed { end, has_line_break } => {
                        at = end;
                        is_multiline |= has_line_break;
                    }
                    Quote::Undecided => return (start, None),
                }
            }
        }
        if is_multiline { (start, Some(self.bytes.len())) } else { (self.bytes.len(), None) }
    }

    fn quote(&self, open: usize) -> Quote {
        let (mut at, mut has_line_break) = (open + 1, false);
        while let Some(found) = self.find_quote_or_line_break(at) {
            at = found + 1;
            has_line_break |= self.bytes[found] != b'"';
            if has_line_break && found - open > MAX_FIELD_BYTES {
                return Quote::Text;
            }
            let rest = &self.bytes[at..];
            match (self.bytes[found], rest.first()) {
                (b'"', Some(b'"')) => at += 1,
                (b'"', next) => {
                    let ends_line = next.is_none_or(|&byte| byte == b'\n' || byte == self.cr());
                    return match ends_line || rest.starts_with(self.separator) {
                        true => Quote::Closed { end: at, has_line_break },
                        false => Quote::Text,
                    };
                }
                _ => {}
            }
        }
        if self.is_last || !has_line_break { Quote::Text } else { Quote::Undecided }
    }

    fn find_quote_or_line_break(&self, from: usize) -> Option<usize> {
        memchr::memchr3(b'"', b'\n', self.cr(), &self.bytes[from..]).map(|at| from + at)
    }

    /// The byte that ends a line besides a line feed.
    fn cr(&self) -> u8 {
        if self.cr_ends_line { b'\r' } else { b'\n' }
    }
}
