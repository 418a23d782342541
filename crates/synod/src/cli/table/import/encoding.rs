//! Detects the character encoding of an import file, and converts it to UTF-8 chunk by chunk.

use clap::ValueEnum;
use synod_base::utf16::{self, ByteOrder};

/// A supported encoding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Encoding {
    #[value(name = "utf-8", alias = "utf8")]
    Utf8,
    #[value(name = "utf-16le")]
    Utf16Le,
    #[value(name = "utf-16be")]
    Utf16Be,
    #[value(name = "utf-32le")]
    Utf32Le,
    #[value(name = "utf-32be")]
    Utf32Be,
    #[value(name = "windows-1252", aliases = ["cp1252", "latin1", "iso-8859-1"])]
    Windows1252,
}

/// The state of a conversion.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Decoder {
    Known(Encoding),
    /// Only ASCII so far; the first other character decides between UTF-8 and Windows-1252.
    Undecided,
    /// Not UTF-8. It is read as Windows-1252 for as long as it looks like Western European text.
    Guessed,
}

impl Decoder {
    /// Chooses by the first bytes of the file, unless the user has chosen. Fails if they are not text.
    pub fn new(first: &[u8], chosen: Option<Encoding>, may_guess: bool) -> Result<Self, String> {
        if let Some((_, advice)) = NOT_TEXT.iter().find(|(magic, _)| first.starts_with(magic)) {
            return Err(format!("the input is {advice}"));
        }
        let detected = match first {
            [0xff, 0xfe, 0, 0, ..] | [_, 0, 0, 0, ..] => Some(Encoding::Utf32Le),
            [0, 0, 0xfe, 0xff, ..] | [0, 0, 0, _, ..] => Some(Encoding::Utf32Be),
            [0xff, 0xfe, ..] | [_, 0, _, 0, ..] => Some(Encoding::Utf16Le),
            [0xfe, 0xff, ..] | [0, _, 0, _, ..] => Some(Encoding::Utf16Be),
            _ => (!may_guess).then_some(Encoding::Utf8),
        };
        if first.starts_with(&[0; 4]) {
            return Err("the input is not text: it starts with NUL bytes".into());
        }
        Ok(chosen.or(detected).map_or(Decoder::Undecided, Decoder::Known))
    }

    /// Appends the complete characters of `bytes` to `out` and returns the number of bytes used. On an error,
    /// `out` has everything before the invalid bytes.
    pub fn decode(
        &mut self,
        bytes: &[u8],
        is_last: bool,
        out: &mut String,
    ) -> Result<usize, String> {
        let used = match *self {
            Decoder::Undecided => {
                let ascii = bytes.iter().position(|byte| !byte.is_ascii()).unwrap_or(bytes.len());
                utf8(&bytes[..ascii], out)?;
                let rest = &bytes[ascii..];
                if rest.is_empty() || (rest.len() < 4 && !is_last) {
                    return Ok(ascii);
                }
                let is_utf8 = starts_with_utf8(rest);
                *self = if is_utf8 { Decoder::Known(Encoding::Utf8) } else { Decoder::Guessed };
                ascii + self.decode(rest, is_last, out)?
            }
            Decoder::Guessed => western(bytes, is_last, out)?,
            Decoder::Known(Encoding::Utf8) => utf8(bytes, out)?,
            Decoder::Known(Encoding::Utf16Le) => utf16(bytes, ByteOrder::Little, out)?,
            Decoder::Known(Encoding::Utf16Be) => utf16(bytes, ByteOrder::Big, out)?,
            Decoder::Known(Encoding::Utf32Le) => utf32(bytes, u32::from_le_bytes, out)?,
            Decoder::Known(Encoding::Utf32Be) => utf32(bytes, u32::from_be_bytes, out)?,
            Decoder::Known(Encoding::Windows1252) => {
                out.extend(bytes.iter().copied().map(windows_1252));
                bytes.len()
            }
        };
        if is_last && used < bytes.len() {
            return Err("the input ends in the middle of a character; it may be truncated".into());
        }
        Ok(used)
    }
}

fn utf8(bytes: &[u8], out: &mut String) -> Result<usize, String> {
    let Err(error) = std::str::from_utf8(bytes).map(|text| out.push_str(text)) else {
        return Ok(bytes.len());
    };
    let used = utf8(&bytes[..error.valid_up_to()], out)?;
    match error.error_len() {
        Some(_) => Err(format!("invalid UTF-8; {CONVERT}")),
        None => Ok(used),
    }
}

fn utf16(bytes: &[u8], order: ByteOrder, out: &mut String) -> Result<usize, String> {
    utf16::decode(bytes, order, out).map_err(|_| format!("invalid UTF-16; {CONVERT}"))
}

fn utf32(bytes: &[u8], unit: fn([u8; 4]) -> u32, out: &mut String) -> Result<usize, String> {
    let units = bytes.as_chunks::<4>().0;
    for code in units.iter().copied().map(unit) {
        out.push(char::from_u32(code).ok_or_else(|| format!("invalid UTF-32; {CONVERT}"))?);
    }
    Ok(units.len() * 4)
}

/// Decodes Windows-1252, but fails on what is more likely another encoding: Cyrillic, Greek and East Asian
/// text has long runs of non-ASCII bytes, or bytes that Western text hardly uses.
fn western(bytes: &[u8], is_last: bool, out: &mut String) -> Result<usize, String> {
    let mut used = 0;
    for run in bytes.chunk_by(|a, b| a.is_ascii() == b.is_ascii()) {
        if !run.is_ascii() {
            let is_rare = |byte: &u8| b"\x81\x83\x88\x8d\x8f\x90\x98\x9d".contains(byte);
            if run.len() > MAX_WESTERN_RUN || run.iter().any(is_rare) || starts_with_utf8(run) {
                return Err(format!("the encoding is unknown or mixed; {CONVERT}"));
            }
            if used + run.len() == bytes.len() && !is_last {
                break;
            }
        }
        out.extend(run.iter().copied().map(windows_1252));
        used += run.len();
    }
    Ok(used)
}

fn starts_with_utf8(bytes: &[u8]) -> bool {
    bytes[..bytes.len().min(4)].utf8_chunks().next().is_some_and(|chunk| !chunk.valid().is_empty())
}

/// Windows-1252 differs from the first 256 code points only from 0x80 to 0x9f.
fn windows_1252(byte: u8) -> char {
    const FROM_0X80: [char; 32] = [
        '€', '\u{81}', '‚', 'ƒ', '„', '…', '†', '‡', 'ˆ', '‰', 'Š', '‹', 'Œ', '\u{8d}', 'Ž',
        '\u{8f}', '\u{90}', '‘', '’', '“', '”', '•', '–', '—', '˜', '™', 'š', '›', 'œ', '\u{9d}',
        'ž', 'Ÿ',
    ];
    match byte {
        0x80..0xa0 => FROM_0X80[usize::from(byte - 0x80)],
        _ => char::from(byte),
    }
}

/// The most non-ASCII characters in a row that are taken for Western text, as in "Grüße" or "ação".
const MAX_WESTERN_RUN: usize = 2;
const CONVERT: &str = "set --encoding, or convert the file with `iconv -f ENCODING -t UTF-8`";
const NOT_TEXT: [(&[u8], &str); 7] = [
    (b"PK\x03\x04", "a zip archive or a spreadsheet; unzip it, or save it as CSV"),
    (b"\xd0\xcf\x11\xe0", "an Excel workbook; save it as CSV"),
    (b"\x1f\x8b", "compressed with gzip; pipe it through `gzip -dc`"),
    (b"\x28\xb5\x2f\xfd", "compressed with zstd; pipe it through `zstd -dc`"),
    (b"\xfd7zXZ", "compressed with xz; pipe it through `xz -dc`"),
    (b"BZh91AY", "compressed with bzip2; pipe it through `bzip2 -dc`"),
    (b"PAR1\x15", "a Parquet file; export it as CSV or JSON"),
];
