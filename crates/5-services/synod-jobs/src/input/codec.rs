//! Detects and decompresses compressed inputs.
//!
//! If the extension names a codec, the magic number must agree. For text inputs the magic number alone is
//! enough, and a file whose name or content indicates an unsupported format is rejected, because its lines
//! would be garbage. Decompression is streamed in bounded memory, and decompression bombs are rejected.

use super::blocks::{Boundary, SplitBlocks};
use super::content::{Content, SNIFF_BYTES, is_skippable_frame, is_utf8_text};
use super::members::Members;
use crate::error::JobError;
use crate::framing::InputFormat;
use std::io::{self, Read};
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

pub use super::compression::Codec;

/// The maximum expansion ratio. gzip reaches at most 1,032, and real logs come close to that, so this limit
/// affects only zstd and bzip2.
const MAX_RATIO: u64 = 10_000;
/// The ratio is enforced only above this decompressed size.
const RATIO_FROM_BYTES: u64 = 256 << 20;
/// The absolute limit on the decompressed size.
const MAX_UNPACKED_BYTES: u64 = 1 << 44;
/// Packed bytes asked for at once.
const BUFFER_BYTES: usize = 256 << 10;

/// Extensions of unsupported compression formats. Reading such files raw would silently produce garbage.
const UNSUPPORTED_EXTENSIONS: &[&str] = &["deflate", "lz4", "lzo", "lzo_deflate", "snappy", "xz"];
/// The same for files that are to hold text. Jobs that read whole files may know what to do with these.
const BINARY_EXTENSIONS: &[&str] = &["7z", "Z", "lz", "lzma", "rar", "tar", "zip"];

/// How a file with this name should be compressed.
pub(crate) fn codec_named(path: &Path) -> Option<Codec> {
    let extension = path.extension()?.to_str()?;
    Codec::ALL.into_iter().find(|codec| codec.extension() == extension)
}

/// The codec for a file's name and first bytes. An empty file is treated as empty whatever its name, and
/// its task logs a warning.
pub fn codec_of(path: &Path, first: &[u8]) -> Result<Option<Codec>, JobError> {
    let extension = extension_of(path);
    if !first.is_empty() && UNSUPPORTED_EXTENSIONS.contains(&extension) {
        return Err(unsupported_format(path, extension));
    }
    let named = codec_named(path).filter(|_| !first.is_empty());
    let Some(codec) = named else { return Ok(None) };
    if first.starts_with(codec.magic()) || (codec == Codec::Zst && is_skippable_frame(first)) {
        return Ok(Some(codec));
    }
    let what =
        format!("the file extension is {extension}, but the first bytes do not match that format");
    Err(JobError::BadCompression { path: path.to_owned(), what })
}

/// How a file is compressed by its name, or by its content where that says nothing.
pub(crate) fn detect_codec(path: &Path, first: &[u8]) -> Result<Option<Codec>, JobError> {
    let by_content = match Content::of(first) {
        Content::Packed(codec) => Some(codec),
        _ => None,
    };
    Ok(codec_of(path, first)?.or(by_content))
}

/// How many leading bytes are needed to detect an input's format.
pub const FIRST_BYTES: usize = SNIFF_BYTES;

/// Detects, from an input's name and its [`FIRST_BYTES`], its codec and whether it is unsplittable despite
/// being uncompressed.
pub fn reading_of(
    format: &InputFormat,
    path: &Path,
    first: &[u8],
) -> Result<(Option<Codec>, bool), JobError> {
    let codec = if format.keep_compressed { None } else { codec_of(path, first)? };
    if codec.is_some() || first.is_empty() {
        return Ok((codec, false));
    }
    let content = Content::of(first);
    let is_utf16 = matches!(content, Content::Utf16(_)) && format.decodes();
    if format.keep_compressed || !format.is_text() {
        return Ok((None, is_utf16));
    }
    let extension = extension_of(path);
    match content {
        _ if BINARY_EXTENSIONS.contains(&extension) => Err(unsupported_format(path, extension)),
        // Brotli has no magic number, and a text file about Brazil may have the same extension.
        _ if extension == "br" && !is_utf8_text(first) => Err(unsupported_format(path, extension)),
        Content::Unsupported(what) => Err(unsupported_format(path, what)),
        Content::Packed(codec) => Ok((Some(codec), false)),
        _ => Ok((None, is_utf16)),
    }
}

fn extension_of(path: &Path) -> &str {
    path.extension().and_then(|extension| extension.to_str()).unwrap_or_default()
}

/// The error for an unsupported compression format.
pub(crate) fn unsupported_format(path: &Path, way: &str) -> JobError {
    let what = format!("Synod cannot decompress {way}; only gz, zst and bz2 are supported");
    JobError::BadCompression { path: path.to_owned(), what }
}

/// Unpacks a stream. `taken` counts the packed bytes that were read.
pub(crate) fn unpack(
    codec: Codec,
    packed: Box<dyn Read + Send>,
    taken: Arc<AtomicU64>,
) -> io::Result<Box<dyn Read + Send>> {
    let counted = Counted { inner: packed, taken: Arc::clone(&taken) };
    let buffered = io::BufReader::with_capacity(BUFFER_BYTES, counted);
    let inner = Box::new(Members::new(codec, buffered)?);
    Ok(Box::new(Capped { inner, taken, given: 0 }))
}

/// Unpacks what belongs to a split of a bzip2 file, and what follows it. `packed` begins at
/// [`SplitBlocks::reads_from`]; `taken` tells how much of the split was read.
pub(crate) fn unpack_split(
    packed: Box<dyn Read + Send>,
    split: Range<u64>,
    taken: Arc<AtomicU64>,
) -> (Box<dyn Read + Send>, Boundary) {
    let (blocks, boundary) = SplitBlocks::new(packed, split, Arc::clone(&taken));
    (Box::new(Capped { inner: Box::new(blocks), taken, given: 0 }), boundary)
}

/// Counts the bytes that are read.
pub(crate) struct Counted {
    pub inner: Box<dyn Read + Send>,
    pub taken: Arc<AtomicU64>,
}

impl Read for Counted {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let read = self.inner.read(into)?;
        self.taken.fetch_add(read as u64, Relaxed);
        Ok(read)
    }
}

/// A reader that rejects decompression bombs.
struct Capped {
    inner: Box<dyn Read + Send>,
    taken: Arc<AtomicU64>,
    given: u64,
}

impl Read for Capped {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let read = self.inner.read(into)?;
        self.given += read as u64;
        let ratio = self.given / self.taken.load(Relaxed).max(1);
        if self.given > MAX_UNPACKED_BYTES || (self.given > RATIO_FROM_BYTES && ratio > MAX_RATIO) {
            let what = format!("it expands to at least {ratio} times its compressed size");
            return Err(io::Error::new(io::ErrorKind::InvalidData, what));
        }
        Ok(read)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_that_ends_in_br_is_refused_only_where_no_text_is_behind_it() {
        let read = |first: &[u8]| reading_of(&InputFormat::text(), Path::new("brazil.br"), first);
        let cut = "S\u{e3}".as_bytes();
        for text in [&b"hello world"[..], "S\u{e3}o Paulo\t1\r\n".as_bytes(), &cut[..2]] {
            assert_eq!(read(text).unwrap(), (None, false), "{text:?}");
        }
        let packed = b"\x0b\x05\x80hello world\x03";
        assert!(matches!(read(packed), Err(JobError::BadCompression { .. })));
    }
}
