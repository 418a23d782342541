//! [`Parser`] turns a connection's bytes into commands. It allocates as bytes arrive, not as lengths are
//! announced.

use bytes::{Buf, Bytes, BytesMut};

use crate::limits::{MAX_COMMAND_BYTES, MAX_STRING_BYTES};
use crate::{Reply, number, reply};

/// An incremental parser of multibulk and inline commands.
#[derive(Debug, Default)]
pub struct Parser {
    words: Vec<Bytes>,
    missing: usize,
    bytes: usize,
    /// The remaining bytes of an argument of an oversized command.
    to_skip: usize,
    /// The length, with its header, of the argument that has not arrived completely.
    awaited_bytes: usize,
}

/// Why the input is not a valid command.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ProtocolError {
    /// The stream cannot be resynchronized: reply and close.
    Invalid(String),
    /// It was read and thrown away. The connection goes on, or clients would send it again.
    TooLarge,
}

impl From<ProtocolError> for Reply {
    fn from(error: ProtocolError) -> Self {
        Reply::error(match error {
            ProtocolError::Invalid(why) => format!("ERR Protocol error: {why}"),
            ProtocolError::TooLarge => {
                format!("ERR command or transaction exceeds the limit of {MAX_COMMAND_BYTES} bytes")
            }
        })
    }
}

impl Parser {
    /// The next command, if it is complete. Unauthenticated clients have lower size limits.
    pub fn next(
        &mut self,
        input: &mut BytesMut,
        is_unauthenticated: bool,
    ) -> Result<Option<Vec<Bytes>>, ProtocolError> {
        while self.missing == 0 && self.to_skip == 0 {
            if !is_unauthenticated && let Some(words) = short_command(input) {
                return Ok(Some(words));
            }
            if input.first() != Some(&b'*') {
                let Some(end) = line_end(input, "too big inline request")? else { return Ok(None) };
                let line = input.split_to(end);
                if is_http_request(&line) {
                    return Err(invalid("this port does not serve HTTP"));
                }
                match inline(&line) {
                    Some(words) if words.is_empty() => continue,
                    Some(words) => return Ok(Some(words)),
                    None => return Err(invalid("unbalanced quotes in request")),
                }
            }
            let Some(end) = line_end(input, "too big mbulk count string")? else { return Ok(None) };
            self.missing = match count(&input[..end]) {
                None | Some(0x8000_0000..) => return Err(invalid("invalid multibulk length")),
                Some(11..) if is_unauthenticated => {
                    return Err(invalid("unauthenticated multibulk length"));
                }
                Some(count) => count.max(0) as usize,
            };
            input.advance(end);
            (self.words, self.bytes) = (Vec::with_capacity(self.missing.min(1024)), 0);
        }
        while self.missing > 0 || self.to_skip > 0 {
            if !self.word(input, is_unauthenticated)? {
                return Ok(None);
            }
        }
        let words = std::mem::take(&mut self.words);
        if self.bytes > MAX_COMMAND_BYTES { Err(ProtocolError::TooLarge) } else { Ok(Some(words)) }
    }

    /// The size of the arguments that it keeps for an incomplete command.
    #[must_use]
    pub fn held_bytes(&self) -> usize {
        if self.words.is_empty() { 0 } else { self.bytes.min(MAX_COMMAND_BYTES) }
    }

    /// How much input the next argument needs; 0 if that is not known yet.
    #[must_use]
    pub fn awaited_bytes(&self) -> usize {
        self.awaited_bytes
    }

    /// Returns whether it made progress.
    fn word(
        &mut self,
        input: &mut BytesMut,
        is_unauthenticated: bool,
    ) -> Result<bool, ProtocolError> {
        if self.to_skip > 0 {
            let skipped = self.to_skip.min(input.len());
            input.advance(skipped);
            self.to_skip -= skipped;
            return Ok(skipped > 0);
        }
        let Some(end) = line_end(input, "too big bulk count string")? else { return Ok(false) };
        if input[0] != b'$' {
            return Err(invalid(&format!("expected '$', got '{}'", char::from(input[0]))));
        }
        let length = count(&input[..end]).and_then(|length| usize::try_from(length).ok());
        let length = match length.filter(|length| *length <= MAX_STRING_BYTES) {
            None => return Err(invalid("invalid bulk length")),
            Some(16_385..) if is_unauthenticated => {
                return Err(invalid("unauthenticated bulk length"));
            }
            Some(length) => length,
        };
        let whole = end + length + 2;
        if self.bytes + whole > MAX_COMMAND_BYTES {
            self.to_skip = whole;
        } else if input.len() < whole {
            self.awaited_bytes = whole;
            return Ok(false);
        } else {
            input.advance(end);
            self.words.push(input.split_to(length).freeze());
            input.advance(2);
        }
        self.awaited_bytes = 0;
        (self.bytes, self.missing) = (self.bytes + whole + size_of::<Bytes>(), self.missing - 1);
        Ok(true)
    }
}

/// Appends a command as clients send it.
pub fn encode_request(words: &[impl AsRef<[u8]>], out: &mut Vec<u8>) {
    Reply::begin_array(words.len(), out);
    words.iter().for_each(|word| reply::blob(b'$', word.as_ref(), out));
}

/// The fast path for a complete command with few short arguments. Consumes nothing otherwise.
fn short_command(input: &mut BytesMut) -> Option<Vec<Bytes>> {
    let (count, mut end) = short_count(input, b'*')?;
    let mut spans = [(0, 0); SHORT_WORDS];
    let spans = spans.get_mut(..count)?;
    for span in spans.iter_mut() {
        let (length, line) = short_count(input.get(end..)?, b'$')?;
        *span = (end + line, end + line + length);
        end = span.1 + 2;
    }
    let all = (end <= input.len()).then(|| input.split_to(end).freeze())?;
    Some(spans.iter().map(|span| all.slice(span.0..span.1)).collect())
}

/// From 1 to 99,999, with the length of its line.
fn short_count(input: &[u8], mark: u8) -> Option<(usize, usize)> {
    let (mut rest, mut count) = (input.strip_prefix(&[mark])?, 0);
    while let [digit @ b'0'..=b'9', behind @ ..] = rest {
        (rest, count) = (behind, count * 10 + usize::from(digit - b'0'));
        if count == 0 || count > 99_999 {
            return None;
        }
    }
    (count > 0 && rest.starts_with(b"\r\n")).then_some((count, input.len() - rest.len() + 2))
}

fn line_end(input: &[u8], too_long: &str) -> Result<Option<usize>, ProtocolError> {
    match input.iter().take(MAX_LINE_BYTES).position(|byte| *byte == b'\n') {
        None if input.len() >= MAX_LINE_BYTES => Err(invalid(too_long)),
        found => Ok(found.map(|at| at + 1)),
    }
}

fn count(line: &[u8]) -> Option<i64> {
    number::int(line[1..].strip_suffix(b"\r\n")?)
}

/// A web page can make a browser send `SET /key HTTP/1.1`, which would be a valid inline command.
fn is_http_request(line: &[u8]) -> bool {
    let mut words = line.trim_ascii_end().splitn(3, |byte| *byte == b' ').skip(1);
    matches!((words.next(), words.next()), (Some([b'/', ..]), Some(b"HTTP/1.1" | b"HTTP/1.0")))
}

/// Splits an inline command. `None` for unbalanced quotes.
fn inline(mut line: &[u8]) -> Option<Vec<Bytes>> {
    let mut words = Vec::new();
    loop {
        line = line.trim_ascii_start();
        if line.is_empty() {
            return Some(words);
        }
        let mut word = Vec::new();
        while let Some(byte) = line.split_off_first().filter(|byte| !byte.is_ascii_whitespace()) {
            match byte {
                b'"' | b'\'' => line = quoted(line, *byte, &mut word)?,
                _ => word.push(*byte),
            }
        }
        words.push(word.into());
    }
}

/// Reads up to the closing quote, and gives what is behind it.
fn quoted<'a>(mut line: &'a [u8], quote: u8, word: &mut Vec<u8>) -> Option<&'a [u8]> {
    let hex = |digit: u8| char::from(digit).to_digit(16).map(|value| value as u8);
    loop {
        let (byte, length) = match (quote, line) {
            (b'"', [b'\\', b'x', a, b, ..]) if hex(*a).and(hex(*b)).is_some() => {
                (hex(*a)? << 4 | hex(*b)?, 4)
            }
            (b'"', [b'\\', letter, ..]) => {
                (memchr::memchr(*letter, b"nrtba").map_or(*letter, |at| b"\n\r\t\x08\x07"[at]), 2)
            }
            (_, [b'\\', b'\'', ..]) => (b'\'', 2),
            (_, [end, rest @ ..]) if *end == quote => {
                return rest.first().is_none_or(u8::is_ascii_whitespace).then_some(rest);
            }
            _ => (*line.first()?, 1),
        };
        word.push(byte);
        line = &line[length..];
    }
}

fn invalid(why: &str) -> ProtocolError {
    ProtocolError::Invalid(why.into())
}

const SHORT_WORDS: usize = 8;
const MAX_LINE_BYTES: usize = 64 * 1024;

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(bytes: &[u8], piece: usize) -> Vec<Result<Vec<Bytes>, ProtocolError>> {
        let (mut parser, mut input, mut all) = (Parser::default(), BytesMut::new(), Vec::new());
        for piece in bytes.chunks(piece) {
            input.extend_from_slice(piece);
            while let Some(next) = parser.next(&mut input, false).transpose() {
                all.push(next);
                if matches!(all.last(), Some(Err(ProtocolError::Invalid(_)))) {
                    return all;
                }
            }
        }
        all
    }

    #[test]
    fn commands_are_the_same_however_their_bytes_are_cut() {
        let bytes = b"*2\r\n$1\r\nx\r\n$10\r\n0123456789\r\n\r\n*0\r\n\
            *2\r\n$1\r\na\r\n$0\r\n\r\nb \"\\x41\\n\" 'c\\''\n";
        let words = |words: &[&'static str]| Ok(words.iter().copied().map(Bytes::from).collect());
        assert_eq!(
            parse(bytes, 1),
            [words(&["x", "0123456789"]), words(&["a", ""]), words(&["b", "A\n", "c'"])]
        );
        let mut rng = fastrand::Rng::with_seed(1);
        for _ in 0..5000 {
            let mut changed = bytes.to_vec();
            changed[rng.usize(..bytes.len())] = bytes[rng.usize(..bytes.len())];
            assert_eq!(parse(&changed, rng.usize(1..5)), parse(&changed, 100));
        }
    }

    #[test]
    fn a_command_that_is_too_large_is_skipped_and_the_next_is_read() {
        let (start, end) = (format!("*2\r\n${MAX_COMMAND_BYTES}\r\n"), b"\r\n$1\r\nx\r\nping\r\n");
        let mut bytes = vec![0; start.len() + MAX_COMMAND_BYTES + end.len()];
        bytes[..start.len()].copy_from_slice(start.as_bytes());
        bytes[start.len() + MAX_COMMAND_BYTES..].copy_from_slice(end);
        assert_eq!(parse(&bytes, 4096), [Err(ProtocolError::TooLarge), Ok(vec!["ping".into()])]);
    }
}
