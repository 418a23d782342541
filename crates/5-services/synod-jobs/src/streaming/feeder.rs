//! Formats the records of a split as a mapper's standard input.

use super::child::pump::TakePair;
use super::child::{Command, FeedResult};
use super::classes::InputClass;
use super::settings::{Marks, Settings};
use super::wire::number_key;
use super::wire::writer::PairWriter;
use crate::error::JobError;
use crate::framing::Framing;
use crate::record::{Block, Record};

/// Formatted input is handed over in pieces of this size.
const CHUNK_BYTES: usize = 256 << 10;

/// Turns blocks of input into what a mapper reads.
pub struct Feeder<'s> {
    settings: &'s Settings,
    writer: PairWriter,
    chunk: Vec<u8>,
}

impl<'s> Feeder<'s> {
    /// For a mapper with these settings.
    pub fn new(settings: &'s Settings) -> Feeder<'s> {
        let pipes = &settings.map;
        let writer = PairWriter::new(
            pipes.input,
            settings.input_kinds(),
            &pipes.input_separator,
            settings.without_keys,
        );
        Feeder { settings, writer, chunk: Vec::new() }
    }

    /// Hands over the records of a block.
    pub fn feed(
        &mut self,
        block: Block<'_>,
        command: &mut Command<'_>,
        take: &mut TakePair<'_>,
    ) -> Result<FeedResult, JobError> {
        if self.is_as_read(&block) {
            let fed = command.feed(block.bytes, take)?;
            if fed == FeedResult::Closed || block.bytes.ends_with(b"\n") {
                return Ok(fed);
            }
            return command.feed(b"\n", take);
        }
        self.chunk.clear();
        for record in complete(self.settings, block) {
            self.put(record);
            if self.chunk.len() >= CHUNK_BYTES {
                if command.feed(&self.chunk, take)? == FeedResult::Closed {
                    return Ok(FeedResult::Closed);
                }
                self.chunk.clear();
            }
        }
        command.feed(&self.chunk, take)
    }

    /// Whether the command reads the very bytes of the file.
    fn is_as_read(&self, block: &Block<'_>) -> bool {
        self.writer.writes_plain_lines()
            && self.settings.input == InputClass::Text
            && block.skips.is_none()
            && block.long.is_none()
            && *block.framing == Framing::Line
    }

    /// Appends what the command reads of a record.
    fn put(&mut self, record: Record<'_>) {
        let Feeder { settings, writer, chunk } = self;
        with_pair(settings, record, &mut |key, value| writer.put(key, value, chunk));
    }

    /// What the command reads of one record.
    pub fn bytes_of(&mut self, record: Record<'_>, out: &mut Vec<u8>) {
        with_pair(self.settings, record, &mut |key, value| self.writer.put(key, value, out));
    }
}

/// The records of a block, without one that its end mark is missing from.
pub fn complete<'b>(
    settings: &'b Settings,
    block: Block<'b>,
) -> impl Iterator<Item = Record<'b>> + 'b {
    block.records().filter(move |record| match &settings.marks {
        Some(marks) => {
            let at = (record.offset - block.offset) as usize + record.bytes.len();
            block.bytes.get(at..).is_some_and(|rest| rest.starts_with(&marks.end))
        }
        None => true,
    })
}

/// Key and value of a record, as the input format has them.
pub fn with_pair(settings: &Settings, record: Record<'_>, take: &mut dyn FnMut(&[u8], &[u8])) {
    match settings.input {
        InputClass::Text | InputClass::NLine => {
            take(&number_key(record.offset as i64), record.bytes);
        }
        InputClass::KeyValue => match memchr::memchr(settings.input_key_separator, record.bytes) {
            Some(at) => take(&record.bytes[..at], &record.bytes[at + 1..]),
            None => take(record.bytes, b""),
        },
        InputClass::Pairs => take(record.key, record.bytes),
        InputClass::Marked => {
            let Some(Marks { begin, end }) = &settings.marks else { return };
            if let Some(at) = memchr::memmem::find(record.bytes, begin) {
                let mut key = record.bytes[at..].to_vec();
                key.extend_from_slice(end);
                take(&key, b"");
            }
        }
    }
}
