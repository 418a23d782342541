//! A streaming converter from UTF-16 to UTF-8.
//!
//! The byte order mark is converted too, and the caller removes it. An incomplete character is an error, as
//! in `iconv`.

use crate::error::JobError;
use std::io::{self, Read};
use std::path::PathBuf;
use synod_base::utf16::{self, ByteOrder};

/// Bytes of UTF-16 that are read at once.
const CHUNK_BYTES: u64 = 64 << 10;

/// Reads UTF-16 and gives UTF-8.
pub(super) struct FromUtf16<R> {
    inner: R,
    order: ByteOrder,
    /// For error messages.
    path: PathBuf,
    /// Read and not decoded yet: half a unit or half a pair at most, once a chunk is done with.
    held: Vec<u8>,
    /// Where in the file `held` begins.
    offset: u64,
    text: String,
    /// Bytes of `text` that were given.
    given: usize,
}

impl<R: Read> FromUtf16<R> {
    pub(super) fn new(inner: R, order: ByteOrder, path: PathBuf) -> FromUtf16<R> {
        FromUtf16 { inner, order, path, held: Vec::new(), offset: 0, text: String::new(), given: 0 }
    }

    /// Decodes the next chunk. Returns `false` at the end.
    fn decode(&mut self) -> io::Result<bool> {
        let kept = self.held.len();
        let read = (&mut self.inner).take(CHUNK_BYTES).read_to_end(&mut self.held)?;
        if read == 0 {
            return if kept == 0 { Ok(false) } else { Err(self.half(0)) };
        }
        let used = utf16::decode(&self.held, self.order, &mut self.text);
        let used = used.map_err(|at| self.half(at))?;
        self.held.drain(..used);
        self.offset += used as u64;
        Ok(true)
    }

    /// The error for an incomplete character at this byte of `held`.
    fn half(&self, at: usize) -> io::Error {
        let offset = self.offset + at as u64;
        let what = "incomplete character in a file whose byte order mark indicates UTF-16";
        JobError::Malformed { path: self.path.clone(), offset, what }.into_io()
    }
}

impl<R: Read> Read for FromUtf16<R> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        while self.given == self.text.len() {
            self.text.clear();
            self.given = 0;
            if !self.decode()? {
                return Ok(0);
            }
        }
        let length = into.len().min(self.text.len() - self.given);
        into[..length].copy_from_slice(&self.text.as_bytes()[self.given..self.given + length]);
        self.given += length;
        Ok(length)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Gives one byte at a time, or all there is.
    struct Slow<'a>(&'a [u8], usize);

    impl Read for Slow<'_> {
        fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
            let length = into.len().min(self.1);
            self.0.read(&mut into[..length])
        }
    }

    fn decoded(bytes: &[u8], at_once: usize, order: ByteOrder) -> io::Result<String> {
        let mut text = String::new();
        FromUtf16::new(Slow(bytes, at_once), order, "in".into()).read_to_string(&mut text)?;
        Ok(text)
    }

    #[test]
    fn utf_16_in_both_orders_becomes_utf_8_however_it_is_cut() {
        let text = "\u{feff}naïve 读 𝄞🎻\r\n".repeat(9_000);
        let little: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let big: Vec<u8> = text.encode_utf16().flat_map(u16::to_be_bytes).collect();
        for at_once in [1, 3, 1 << 20] {
            assert!(decoded(&little, at_once, ByteOrder::Little).unwrap() == text, "{at_once}");
            assert!(decoded(&big, at_once, ByteOrder::Big).unwrap() == text, "{at_once}");
        }
    }

    #[test]
    fn half_a_character_is_an_error_that_names_the_file_and_the_place() {
        let of =
            |units: &[u16]| units.iter().flat_map(|unit| unit.to_le_bytes()).collect::<Vec<u8>>();
        let odd = [&of(&[0x61, 0x62])[..], b"c"].concat();
        for (bytes, offset) in [
            (odd, 4),
            (of(&[0x61, 0xd834]), 2),
            (of(&[0x61, 0xd834, 0x62]), 2),
            (of(&[0xdd1e, 0x61]), 0),
        ] {
            for at_once in [1, 100] {
                let error = decoded(&bytes, at_once, ByteOrder::Little).unwrap_err().to_string();
                assert!(
                    error.contains(&format!("input in at offset {offset}: incomplete character")),
                    "{error}"
                );
            }
        }
    }
}
