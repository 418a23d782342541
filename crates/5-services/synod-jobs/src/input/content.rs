//! Detects a file's text encoding or compression format from its first bytes.
//!
//! File names are unreliable. Every magic number here contains bytes that text in UTF-8 or a code page
//! cannot have at that position.

use super::compression::Codec;
use synod_base::utf16::ByteOrder;

/// The number of leading bytes that detection needs.
pub(crate) const SNIFF_BYTES: usize = 512;
/// The minimum length for detecting UTF-16 without a byte order mark.
const MIN_UNMARKED_BYTES: usize = 8;

/// What a file holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Content {
    /// Text, or at least nothing that is known to be something else.
    Plain,
    /// Text in UTF-16, behind its byte order mark.
    Utf16(ByteOrder),
    /// Most likely text in UTF-16, without such a mark.
    UnmarkedUtf16,
    /// Text in UTF-32, behind its byte order mark.
    Utf32,
    /// A supported compression format.
    Packed(Codec),
    /// An unsupported compression or container format, with its common name.
    Unsupported(&'static str),
}

impl Content {
    /// Classifies the first [`SNIFF_BYTES`] of a file, or all of a shorter one.
    pub(crate) fn of(first: &[u8]) -> Content {
        let begins = |mark: &&(&[u8], Content)| first.starts_with(mark.0);
        match MAGIC_NUMBERS.iter().find(begins) {
            Some((_, content)) => *content,
            None if is_gzip(first) => Content::Packed(Codec::Gz),
            None if is_bzip2(first) => Content::Packed(Codec::Bz2),
            None if is_skippable_frame(first) => Content::Packed(Codec::Zst),
            None if is_lzma(first) => Content::Unsupported("lzma"),
            None if is_compress(first) => Content::Unsupported("Z"),
            None if is_tar(first) => Content::Unsupported("tar"),
            None if is_unmarked_utf16(first) => Content::UnmarkedUtf16,
            None => Content::Plain,
        }
    }
}

/// Magic numbers. One that is a prefix of another must come after it.
const MAGIC_NUMBERS: &[(&[u8], Content)] = &[
    (b"\xff\xfe\0\0", Content::Utf32),
    (b"\0\0\xfe\xff", Content::Utf32),
    (b"\xff\xfe", Content::Utf16(ByteOrder::Little)),
    (b"\xfe\xff", Content::Utf16(ByteOrder::Big)),
    (b"\x28\xb5\x2f\xfd", Content::Packed(Codec::Zst)),
    (b"PK\x03\x04", Content::Unsupported("zip")),
    (b"PK\x05\x06", Content::Unsupported("zip")),
    (b"PK\x07\x08", Content::Unsupported("zip")),
    (b"7z\xbc\xaf\x27\x1c", Content::Unsupported("7z")),
    (b"Rar!\x1a\x07", Content::Unsupported("rar")),
    (b"\xfd7zXZ\0", Content::Unsupported("xz")),
    (b"\x04\x22\x4d\x18", Content::Unsupported("lz4")),
    (b"\x02\x21\x4c\x18", Content::Unsupported("lz4")),
    (b"LZIP\x01", Content::Unsupported("lz")),
    (b"\x89LZO\0\r\n\x1a\n", Content::Unsupported("lzo")),
    (b"\xff\x06\0\0sNaPpY", Content::Unsupported("snappy")),
    (b"SEQ\x04", Content::Unsupported(SEQUENCE_FILE)),
    (b"SEQ\x05", Content::Unsupported(SEQUENCE_FILE)),
    (b"SEQ\x06", Content::Unsupported(SEQUENCE_FILE)),
    (b"Obj\x01", Content::Unsupported("Avro files")),
    (b"PAR1\x15", Content::Unsupported("Parquet files")),
];
const SEQUENCE_FILE: &str = "Hadoop sequence files";

/// RFC 1952: deflate is the only method, and three flag bits are reserved.
fn is_gzip(first: &[u8]) -> bool {
    first.starts_with(b"\x1f\x8b\x08") && first.get(3).is_some_and(|flags| flags & 0xe0 == 0)
}

/// A stream begins with a block, or with its end.
fn is_bzip2(first: &[u8]) -> bool {
    let behind = first.get(4..10).unwrap_or_default();
    first.starts_with(b"BZh")
        && first.get(3).is_some_and(|size| (b'1'..=b'9').contains(size))
        && (behind == b"\x31\x41\x59\x26\x53\x59" || behind == b"\x17\x72\x45\x38\x50\x90")
}

/// RFC 8878 allows frames that are to be skipped, also in front of all others.
pub(super) fn is_skippable_frame(first: &[u8]) -> bool {
    first.get(1..4) == Some(b"\x2a\x4d\x18") && first[0] & 0xf0 == 0x50
}

/// These files have no mark, only a header: the usual parameters, the dictionary's size and the
/// text's. Numbers of four bytes may begin alike, so both sizes must be such as `xz` accepts.
fn is_lzma(first: &[u8]) -> bool {
    let Some([0x5d, a, b, c, d, size @ ..]) = first.first_chunk::<13>() else { return false };
    let (dictionary, size) = (u32::from_le_bytes([*a, *b, *c, *d]), u64::from_le_bytes(*size));
    let is_usual = |n: u32| dictionary == 1_u32 << n || dictionary == 3_u32 << (n - 1);
    (16..=30).any(is_usual) && (size == u64::MAX || size < 1_u64 << 38)
}

/// `compress` says with how many bits at most it has packed, 9 to 16.
fn is_compress(first: &[u8]) -> bool {
    first.starts_with(b"\x1f\x9d")
        && first.get(2).is_some_and(|flags| (9..=16).contains(&(flags & 0x1f)))
}

/// An archive of any age begins with a file's header, which has its own checksum in octal digits.
fn is_tar(first: &[u8]) -> bool {
    let Some((header, stored_checksum)) = first.get(..512).zip(first.get(148..156)) else {
        return false;
    };
    let digits =
        stored_checksum.trim_ascii_start().split(|byte| !(b'0'..=b'7').contains(byte)).next();
    let stored_checksum = digits.and_then(|digits| std::str::from_utf8(digits).ok());
    let Some(Ok(stored_checksum)) = stored_checksum.map(|digits| u32::from_str_radix(digits, 8))
    else {
        return false;
    };
    // Counted as if blanks stood in its place.
    let within = |at: usize| (148..156).contains(&at);
    let bytes = header.iter().enumerate();
    let sum = bytes.map(|(at, byte)| if within(at) { 32 } else { u32::from(*byte) }).sum::<u32>();
    header[0] != 0 && sum == stored_checksum
}

/// Whether it is text in UTF-8 beyond doubt. Its last letter may be cut.
pub(super) fn is_utf8_text(first: &[u8]) -> bool {
    let error = std::str::from_utf8(first).err();
    let is_utf8 = error.is_none_or(|error| error.error_len().is_none());
    let is_text = |byte: &u8| !byte.is_ascii_control() || matches!(byte, b'\t' | b'\n' | b'\r');
    is_utf8 && first.iter().all(is_text)
}

/// Whether every other byte is zero, as in western text of two bytes for a letter.
fn is_unmarked_utf16(first: &[u8]) -> bool {
    let (pairs, _) = first.as_chunks::<2>();
    first.len() >= MIN_UNMARKED_BYTES
        && (pairs.iter().all(|[low, high]| *low != 0 && *high == 0)
            || pairs.iter().all(|[high, low]| *low != 0 && *high == 0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_taken_for_nothing_else_whatever_it_begins_with() {
        for text in [
            &b""[..],
            b"\n",
            b"BZhou wrote this, 12345 times",
            b"PK,name\n1,ann\n",
            b"PAR10,birdie\n",
            b"Rar! it said\n",
            b"7z,rar,zip\n",
            b"SEQUENCE\tACGT\n",
            b"Obj,1\n",
            b"LZIP codes\n",
            b"\xef\xbb\xbfa\n",
            b"(\xb5/x) in a code page\n",
            b"a\0b\0",
            b"one\0two\0three\0",
            b"P*M, Q*M\n",
            // Numbers of four bytes: 93, 1, 2, 3 and 93, 94, 0, 0.
            b"\x5d\0\0\0\x01\0\0\0\x02\0\0\0\x03\0\0\0",
            b"\x5d\0\0\0\x5e\0\0\0\0\0\0\0\0\0\0\0",
            b"\x5d\0\0\x80\0",
            &[b'0'; 600],
            &[0; 600],
        ] {
            assert_eq!(Content::of(text), Content::Plain, "{text:?}");
        }
    }

    #[test]
    fn lzma_is_told_by_its_header_and_zstandard_by_a_frame_to_skip() {
        for first in [
            b"\x5d\0\0\x80\0\xff\xff\xff\xff\xff\xff\xff\xff\0",
            b"\x5d\0\0\x01\0\x0c\0\0\0\0\0\0\0\0",
            b"\x5d\0\0\x18\0\x0c\0\0\0\0\0\0\0\0",
        ] {
            assert_eq!(Content::of(first), Content::Unsupported("lzma"), "{first:?}");
        }
        for first in [b"\x50\x2a\x4d\x18\0\0\0\0", b"\x5f\x2a\x4d\x18\0\0\0\0"] {
            assert_eq!(Content::of(first), Content::Packed(Codec::Zst), "{first:?}");
        }
    }

    #[test]
    fn text_of_two_and_four_bytes_a_letter_is_told_by_its_mark_or_its_zeros() {
        let utf16 = |text: &str| text.encode_utf16().collect::<Vec<u16>>();
        let little: Vec<u8> = utf16("\u{feff}a\n").into_iter().flat_map(u16::to_le_bytes).collect();
        let big: Vec<u8> = utf16("\u{feff}a\n").into_iter().flat_map(u16::to_be_bytes).collect();
        assert_eq!(Content::of(&little), Content::Utf16(ByteOrder::Little));
        assert_eq!(Content::of(&big), Content::Utf16(ByteOrder::Big));
        let unmarked: Vec<u8> = utf16("name\n").into_iter().flat_map(u16::to_le_bytes).collect();
        for first in [&unmarked[..], &unmarked[1..9]] {
            assert_eq!(Content::of(first), Content::UnmarkedUtf16, "{first:?}");
        }
        for first in [b"\xff\xfe\0\0a\0\0\0", b"\0\0\xfe\xff\0\0\0a"] {
            assert_eq!(Content::of(first), Content::Utf32, "{first:?}");
        }
    }
}
