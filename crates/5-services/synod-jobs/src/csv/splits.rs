//! Moves the start of each split to a line that is not inside a quoted field.
//!
//! A line can only be inside a quoted field if the next quote that is not doubled could close one. If it
//! could, the first line after that quote is tried instead. This needs no knowledge of what comes before,
//! so a plan reads only a little of each split.

use super::MAX_FIELD_BYTES;
use crate::error::JobError;
use crate::framing::{Framing, InputFormat};
use crate::input::InputFile;
use crate::job_plan::{Split, is_seekable};
use crate::progress::Progress;
use crate::stores::Stores;
use std::io::{self, BufRead, BufReader, Read};

/// The inputs of a job that is being planned.
pub(crate) struct Inputs<'a> {
    pub files: &'a [InputFile],
    pub format: &'a InputFormat,
    pub stores: &'a Stores,
    pub progress: &'a Progress,
}

impl Inputs<'_> {
    /// Returns splits that cover the same bytes and never divide a record. A split without a safe start
    /// becomes part of the one before it.
    pub(crate) fn align(
        &self,
        splits: Vec<Split>,
        separator: &[u8],
    ) -> Result<Vec<Split>, JobError> {
        let starts = self.safe_starts(&splits, separator)?;
        let mut aligned: Vec<Split> = Vec::with_capacity(splits.len());
        for (split, start) in splits.into_iter().zip(starts) {
            if let Some(previous) = aligned.last_mut().filter(|_| split.start > 0) {
                previous.end = start.unwrap_or(split.end);
            }
            aligned.extend(start.map(|start| Split { start, ..split }));
        }
        Ok(aligned)
    }

    /// Each split costs a request to an object store, so many splits are shared among threads.
    fn safe_starts(
        &self,
        splits: &[Split],
        separator: &[u8],
    ) -> Result<Vec<Option<u64>>, JobError> {
        let starts_of = |splits: &[Split]| -> Result<Vec<_>, JobError> {
            splits.iter().map(|split| self.safe_start(split, separator)).collect()
        };
        let per_thread = splits.len().div_ceil(MAX_THREADS).max(MIN_SPLITS_PER_THREAD);
        if splits.len() <= per_thread {
            return starts_of(splits);
        }
        std::thread::scope(|scope| {
            let spawn = |chunk| scope.spawn(move || starts_of(chunk));
            let threads: Vec<_> = splits.chunks(per_thread).map(spawn).collect();
            let mut starts = Vec::with_capacity(splits.len());
            for thread in threads {
                starts.extend(thread.join().unwrap_or_else(|p| std::panic::resume_unwind(p))?);
            }
            Ok(starts)
        })
    }

    fn safe_start(&self, split: &Split, separator: &[u8]) -> Result<Option<u64>, JobError> {
        let file = &self.files[split.input];
        if split.start == 0 {
            return Ok(Some(0));
        }
        // Offsets in a compressed file cannot be moved to a line.
        if !is_seekable(file, self.format) {
            return Ok(None);
        }
        self.progress.step()?;
        let from = split.start - 1;
        let to = file.bytes.min(split.start + MAX_FIELD_BYTES as u64);
        let stream = self.stores.of(&file.path)?.open(file, from..to)?;
        let reader = BufReader::with_capacity(64 << 10, stream.take(file.bytes - from));
        let cr_ends_line = self.format.framing == Framing::AnyLine;
        let found = Scanner { reader, offset: from, cr_ends_line }.safe_start(split, separator);
        found.map_err(|error| JobError::io("read", &file.path, error))
    }
}

struct Scanner<R> {
    reader: R,
    /// File offset of the next byte.
    offset: u64,
    cr_ends_line: bool,
}

impl<R: BufRead> Scanner<R> {
    /// The scanner must be at the byte before the split.
    fn safe_start(&mut self, split: &Split, separator: &[u8]) -> io::Result<Option<u64>> {
        let mut is_first_line = true;
        while self.next_line(split.end)? {
            // A split skips the partial line that it starts in, so it need not move for that.
            let start = if is_first_line { split.start } else { self.offset };
            if !self.finds_closing_quote(separator)? {
                return Ok(Some(start));
            }
            is_first_line = false;
        }
        Ok(None)
    }

    /// Moves to the next line. Returns whether it starts before `end`.
    fn next_line(&mut self, end: u64) -> io::Result<bool> {
        let other = if self.cr_ends_line { b'\r' } else { b'\n' };
        let Some(byte) = self.skip_past([b'\n', other], end)? else { return Ok(false) };
        if byte == b'\r' && self.peek()? == Some(b'\n') {
            self.advance(1);
        }
        Ok(self.offset < end)
    }

    /// Whether a quote follows that could close a field; if so, moves past it.
    fn finds_closing_quote(&mut self, separator: &[u8]) -> io::Result<bool> {
        let end = self.offset + MAX_FIELD_BYTES as u64;
        while self.skip_past([b'"'; 2], end)?.is_some() {
            match self.peek()? {
                Some(b'"') => self.advance(1),
                None | Some(b'\n' | b'\r') => return Ok(true),
                Some(byte) => return Ok(separator.first() == Some(&byte)),
            }
        }
        Ok(false)
    }

    /// Moves past the next of these bytes and returns it. Gives up once it is beyond `end`.
    fn skip_past(&mut self, [a, b]: [u8; 2], end: u64) -> io::Result<Option<u8>> {
        while self.offset < end && self.peek()?.is_some() {
            let buffer = self.reader.fill_buf()?;
            let found = memchr::memchr2(a, b, buffer);
            let (byte, length) = (found.map(|at| buffer[at]), buffer.len());
            self.advance(found.map_or(length, |at| at + 1));
            if byte.is_some() {
                return Ok(byte);
            }
        }
        Ok(None)
    }

    fn peek(&mut self) -> io::Result<Option<u8>> {
        loop {
            match self.reader.fill_buf() {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                result => return result.map(|buffer| buffer.first().copied()),
            }
        }
    }

    fn advance(&mut self, bytes: usize) {
        self.reader.consume(bytes);
        self.offset += bytes as u64;
    }
}

const MAX_THREADS: usize = 16;
const MIN_SPLITS_PER_THREAD: usize = 32;
