//! An import file as a stream of UTF-8 text in which every line ends with a line feed.
//!
//! It holds one row and a chunk at most. A read or decoding error is reported only when the text before it
//! has been used, so that it names the right line.

use std::io::Read;

use synod::tables::MAX_VALUE_BYTES;

use super::encoding::{Decoder, Encoding};

/// What a parser found at the start of some text, and its length; `None` if it needs more text.
pub type Parsed<T> = Result<Option<(T, usize)>, String>;

pub struct Text {
    input: Box<dyn Read>,
    decoder: Decoder,
    /// Read but not yet decoded.
    raw: Vec<u8>,
    /// Decoded; the part before `start` has been used.
    buffer: String,
    start: usize,
    /// Whether the last character was a carriage return, so that a line feed does not start another line.
    after_cr: bool,
    /// Set once nothing follows the buffer, because of the end of the input or an error.
    end: Option<Result<(), String>>,
    line: u64,
}

impl Text {
    /// Unless `may_guess`, text in no other known encoding must be UTF-8.
    pub fn new(
        mut input: Box<dyn Read>,
        encoding: Option<Encoding>,
        may_guess: bool,
    ) -> Result<Text, String> {
        let mut raw = Vec::new();
        input.by_ref().take(8).read_to_end(&mut raw).map_err(|error| error.to_string())?;
        let decoder = Decoder::new(&raw, encoding, may_guess)?;
        let buffer = String::new();
        Ok(Text { input, decoder, raw, buffer, start: 0, after_cr: false, end: None, line: 1 })
    }

    /// The number of the line that the unused text starts in.
    pub fn line(&self) -> u64 {
        self.line
    }

    /// Whether the text is being read as Windows-1252 only because it is not UTF-8.
    pub fn is_encoding_guessed(&self) -> bool {
        self.decoder == Decoder::Guessed
    }

    /// The read or decoding error that follows the buffered text, and its line.
    pub fn error_ahead(&self) -> Option<(u64, String)> {
        let error = self.end.clone()?.err()?;
        Some((self.line + self.buffer[self.start..].matches('\n').count() as u64, error))
    }

    /// At least `bytes` of the unused text, or all of it.
    pub fn peek(&mut self, bytes: usize) -> &str {
        while self.buffer.len() - self.start < bytes && self.end.is_none() {
            self.read_chunk();
        }
        &self.buffer[self.start..]
    }

    /// Marks text as used.
    pub fn consume(&mut self, bytes: usize) {
        self.line += self.buffer[self.start..][..bytes].matches('\n').count() as u64;
        self.start += bytes;
    }

    /// Gives `parser` more and more text until it succeeds, and consumes what it has used. Its second
    /// argument says that no text follows; it must then succeed or fail.
    pub fn parse<T>(&mut self, parser: impl Fn(&str, bool) -> Parsed<T>) -> Result<T, String> {
        loop {
            let rest = &self.buffer[self.start..];
            if let Some((value, bytes)) = parser(rest, matches!(self.end, Some(Ok(()))))? {
                self.consume(bytes);
                return Ok(value);
            }
            if rest.len() > MAX_ROW_BYTES {
                return Err(match rest[..rest.floor_char_boundary(MAX_ROW_BYTES)].contains('\n') {
                    false => format!("the line exceeds the limit of {MAX_ROW_BYTES} bytes"),
                    true => format!(
                        "the row exceeds the limit of {MAX_ROW_BYTES} bytes; a closing quote or \
                         bracket may be missing"
                    ),
                });
            }
            if let Some(end) = &self.end {
                return Err(end.clone().err().unwrap_or("the input ends unexpectedly".into()));
            }
            self.peek((2 * rest.len()).min(MAX_ROW_BYTES) + 1);
        }
    }

    /// Skips whitespace and byte order marks, of which joined files have several. Returns the next character.
    pub fn skip_blanks(&mut self) -> Result<Option<char>, String> {
        loop {
            let next = self.parse(|text, is_last| {
                Ok(match text.char_indices().find(|&(_, c)| c == '\n' || !is_blank(c)) {
                    Some((at, next)) => Some((Some(next), at + usize::from(next == '\n'))),
                    None => is_last.then_some((None, text.len())),
                })
            })?;
            if next != Some('\n') {
                return Ok(next);
            }
        }
    }

    fn read_chunk(&mut self) {
        self.buffer.drain(..self.start);
        self.start = 0;
        let read = self.input.by_ref().take(CHUNK_BYTES).read_to_end(&mut self.raw);
        let is_last = matches!(read, Ok(0));
        let mut text = String::new();
        let used = self.decoder.decode(&self.raw, is_last, &mut text);
        if !text.is_empty() {
            let new = text.strip_prefix('\n').filter(|_| self.after_cr).unwrap_or(&text);
            match new.contains('\r') {
                true => self.buffer.push_str(&new.replace("\r\n", "\n").replace('\r', "\n")),
                false => self.buffer.push_str(new),
            }
            self.after_cr = text.ends_with('\r');
        }
        match read.map_err(|error| error.to_string()).and(used) {
            Ok(_) if is_last => self.end = Some(Ok(())),
            Ok(used) => drop(self.raw.drain(..used)),
            Err(error) => self.end = Some(Err(error)),
        }
    }
}

/// Whether it is whitespace or a byte order mark.
pub fn is_blank(c: char) -> bool {
    c.is_whitespace() || c == '\u{feff}'
}

/// Room for the largest row with every byte escaped.
const MAX_ROW_BYTES: usize = 8 * MAX_VALUE_BYTES;
const CHUNK_BYTES: u64 = 64 * 1024;
