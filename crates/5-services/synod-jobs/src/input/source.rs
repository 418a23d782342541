//! The content of an input from a given offset: decompressed, and converted from UTF-16 to UTF-8.
//!
//! The plan knows only the codec that the name implies and whether the input is splittable. The rest is
//! detected when the reader passes the first bytes to [`Source::sniff`]; decompressed content is checked
//! again, because it may not be text either. `reader.rs` finds the records.

use super::blocks::{Boundary, SplitBlocks};
use super::codec::{self, Codec, Counted, unsupported_format};
use super::content::{Content, SNIFF_BYTES};
use super::utf16::FromUtf16;
use super::{InputFile, InputStore};
use crate::error::JobError;
use crate::framing::InputFormat;
use std::io::{self, Cursor, Read};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// An upper bound on the size of a bzip2 block.
const MAX_BLOCK_BYTES: u64 = 1 << 20;

/// A stream of content.
pub(crate) struct Source<'a> {
    input: &'a InputFile,
    format: &'a InputFormat,
    stream: Box<dyn Read + Send>,
    /// How the stream was packed.
    codec: Option<Codec>,
    /// For decoded content: the stored bytes read, and how many of them have been reported.
    taken: Option<(Arc<AtomicU64>, u64)>,
    /// Of a split of a bzip2 file: where its blocks end.
    boundary: Option<Boundary>,
    /// Whether the split is not all of the input.
    is_part: bool,
}

impl<'a> Source<'a> {
    /// Opens a split of an input, of which the bytes from `range` on are wanted.
    pub(crate) fn open(
        store: &dyn InputStore,
        input: &'a InputFile,
        format: &'a InputFormat,
        split: Range<u64>,
        range: Range<u64>,
    ) -> Result<Source<'a>, JobError> {
        let is_part = split.end - split.start < input.bytes;
        let of_blocks = is_part && input.codec == Some(Codec::Bz2);
        let range = match input.codec {
            None => range,
            Some(_) if of_blocks => SplitBlocks::reads_from(&split)..split.end,
            Some(_) => 0..range.end,
        };
        let stream = store.open(input, range)?;
        let mut source =
            Source { input, format, stream, codec: None, taken: None, boundary: None, is_part };
        if of_blocks {
            let taken = source.count();
            let (unpacked, boundary) = codec::unpack_split(source.take_stream(), split, taken);
            source.stream = unpacked;
            (source.boundary, source.codec) = (Some(boundary), input.codec);
        } else if let Some(codec) = input.codec {
            source.unpack(codec)?;
        }
        Ok(source)
    }

    /// Whether a bzip2 file holds UTF-16 text, which makes it unsplittable.
    pub(crate) fn contains_utf16(
        store: &dyn InputStore,
        input: &InputFile,
        format: &InputFormat,
    ) -> Result<bool, JobError> {
        let first = 0..input.bytes.min(MAX_BLOCK_BYTES);
        let source = Source::open(store, input, format, 0..input.bytes, first)?;
        let mut text = Vec::new();
        match source.take(SNIFF_BYTES as u64).read_to_end(&mut text) {
            Ok(_) => Ok(matches!(Content::of(&text), Content::Utf16(_))),
            // The task that reads it will say what is wrong.
            Err(_) => Ok(false),
        }
    }

    /// Whether the content has the same length as the stored input.
    pub(crate) fn length_is_known(&self) -> bool {
        self.taken.is_none() && !self.input.whole
    }

    /// How many bytes belong to the split, once that is known of one that is cut at blocks.
    pub(crate) fn bytes_of_split(&self) -> Option<u64> {
        self.boundary.as_ref().and_then(Boundary::known)
    }

    /// Bytes of the input, as stored, that were read since the last call for so many of its content.
    pub(crate) fn stored_bytes(&mut self, content: usize) -> u64 {
        match &mut self.taken {
            None => content as u64,
            Some((taken, reported)) => {
                let taken = taken.load(Relaxed);
                taken - std::mem::replace(reported, taken)
            }
        }
    }

    /// Detects the format from all the bytes read so far. If another decoder is needed, the stream restarts
    /// and the caller must call this again.
    pub(crate) fn sniff(&mut self, first: &[u8]) -> Result<bool, JobError> {
        let (format, path) = (self.format, &self.input.path);
        let is_text = format.is_text() && !format.keep_compressed;
        let malformed = |what| Err(JobError::Malformed { path: path.clone(), offset: 0, what });
        let content = Content::of(first);
        match content {
            Content::Packed(codec) if is_text && self.codec.is_some() => {
                let way = format!("{} inside a compressed file", codec.extension());
                return Err(unsupported_format(path, &way));
            }
            Content::Unsupported(way) if is_text => return Err(unsupported_format(path, way)),
            Content::Utf32 if format.decodes() => {
                return malformed(
                    "the byte order mark indicates UTF-32, which is not supported: save the file \
                     as UTF-8 or UTF-16",
                );
            }
            Content::UnmarkedUtf16 if format.decodes() && format.framing.is_by_lines() => {
                return malformed(
                    "the file appears to be UTF-16 without a byte order mark: save it with a byte \
                     order mark, or as UTF-8",
                );
            }
            Content::Packed(_) if is_text => {}
            Content::Utf16(_) if format.decodes() => {}
            _ => return Ok(false),
        }
        if self.is_part {
            return malformed(
                "the file is compressed or UTF-16, but was split across several tasks as plain \
                 text: decompress it, or save it as UTF-8",
            );
        }
        self.stream = Box::new(Cursor::new(first.to_vec()).chain(self.take_stream()));
        match content {
            Content::Packed(codec) => self.unpack(codec)?,
            Content::Utf16(order) => {
                if self.taken.is_none() {
                    let taken = self.count();
                    self.stream = Box::new(Counted { inner: self.take_stream(), taken });
                }
                self.stream = Box::new(FromUtf16::new(self.take_stream(), order, path.clone()));
            }
            _ => unreachable!("all others were told apart above"),
        }
        Ok(true)
    }

    /// Takes the stream in order to wrap it.
    fn take_stream(&mut self) -> Box<dyn Read + Send> {
        std::mem::replace(&mut self.stream, Box::new(io::empty()))
    }

    fn unpack(&mut self, codec: Codec) -> Result<(), JobError> {
        let taken = self.count();
        let unpacked = codec::unpack(codec, self.take_stream(), taken);
        self.stream =
            unpacked.map_err(|error| JobError::io("decompress", &self.input.path, error))?;
        self.codec = Some(codec);
        Ok(())
    }

    /// From now on stored bytes are counted where they are read.
    fn count(&mut self) -> Arc<AtomicU64> {
        let taken = Arc::new(AtomicU64::new(0));
        self.taken = Some((Arc::clone(&taken), 0));
        taken
    }

    /// The error for a read failure at this offset of the content.
    pub(crate) fn unreadable(&self, at: u64, error: io::Error) -> JobError {
        use io::ErrorKind::{InvalidData, InvalidInput, Other, UnexpectedEof};
        let of_store = error.get_ref().is_some_and(|inner| inner.is::<JobError>());
        if self.codec.is_some()
            && !of_store
            && matches!(error.kind(), InvalidData | InvalidInput | Other | UnexpectedEof)
        {
            let what = format!("after {at} decompressed bytes: {error}");
            return JobError::BadCompression { path: self.input.path.clone(), what };
        }
        JobError::io("read", &self.input.path, error)
    }
}

impl Read for Source<'_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        self.stream.read(into)
    }
}
