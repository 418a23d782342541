//! Finds an `:authority` that `h2` would reject in a block of header fields (HPACK, RFC 7541).
//!
//! A value that refers to the dynamic table needs no check: it was replaced when it was first sent.

use std::ops::Range;

use axum::http::uri::Authority;

/// Why there is nothing to replace.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum ScanError {
    /// The block goes on.
    Yet,
    /// The authority is valid, or the pseudo fields are over or make no sense.
    Ever,
}

/// The bytes of the block to replace, and their replacement, which is never longer.
pub(super) fn replacement(block: &[u8]) -> Result<(Range<usize>, &'static [u8]), ScanError> {
    let mut fields = Fields { block, at: 0 };
    let mut seen = 0;
    while seen < PSEUDO_FIELDS {
        let (start, first) = (fields.at, fields.peek()?);
        if first & 0x80 != 0 {
            // The static table's entry has an empty value. A request needs no authority.
            if fields.integer(7)? == AUTHORITY_INDEX {
                return Ok((start..fields.at, b""));
            }
        } else if first & 0xe0 == 0x20 {
            // The size of the table; it may come twice before the first field, and is none.
            fields.integer(5)?;
            if seen > 0 || fields.at > MAX_SIZE_UPDATE_BYTES {
                return Err(ScanError::Ever);
            }
            continue;
        } else {
            let is_added_to_table = first & 0x40 != 0;
            let index = fields.integer(if is_added_to_table { 6 } else { 4 })?;
            let is_authority = match index {
                0 => {
                    let name = fields.string()?;
                    AUTHORITY.contains(&&block[name])
                }
                _ => index == AUTHORITY_INDEX,
            };
            let value = fields.string()?;
            if is_authority {
                return match decode(&block[value.clone()]).as_deref() {
                    Some([]) if is_added_to_table => Ok((start..value.end, EMPTY_VIA)),
                    Some([]) => Ok((start..value.end, b"")),
                    Some(text) if Authority::try_from(text).is_ok() => Err(ScanError::Ever),
                    _ => Ok((value, PLACEHOLDER)),
                };
            }
        }
        seen += 1;
    }
    Err(ScanError::Ever)
}

/// The text of a string literal. `None` if it has a Huffman code that no valid authority contains.
fn decode(string: &[u8]) -> Option<Vec<u8>> {
    let mut fields = Fields { block: string, at: 0 };
    let is_huffman = fields.peek().ok()? & HUFFMAN != 0;
    fields.integer(7).ok()?;
    let encoded = &string[fields.at..];
    if !is_huffman {
        return Some(encoded.to_vec());
    }
    let (mut text, mut at) = (Vec::with_capacity(2 * encoded.len()), 0);
    while at < 8 * encoded.len() {
        let next = bits(encoded, at);
        if next == u32::MAX {
            // Padding.
            break;
        }
        let (character, length) = huffman_character(next)?;
        text.push(character);
        at += length;
    }
    Some(text)
}

/// The character whose code starts these bits, and the length of that code. The code is canonical:
/// each length continues with the numbers that the shorter ones have left.
fn huffman_character(bits: u32) -> Option<(u8, usize)> {
    let mut first_code = 0;
    for (length, characters) in (5..).zip(HUFFMAN_CHARACTERS) {
        let code = (bits >> (32 - length)) as usize;
        if let Some(&character) = characters.get(code - first_code) {
            return Some((character, length));
        }
        first_code = (first_code + characters.len()) << 1;
    }
    None
}

/// Reads a block from the front.
struct Fields<'a> {
    block: &'a [u8],
    at: usize,
}

impl Fields<'_> {
    fn peek(&self) -> Result<u8, ScanError> {
        self.block.get(self.at).copied().ok_or(ScanError::Yet)
    }

    /// An integer whose first byte has so many bits for it (section 5.1).
    fn integer(&mut self, prefix_bits: u32) -> Result<usize, ScanError> {
        let limit = (1 << prefix_bits) - 1;
        let mut value = usize::from(self.peek()?) & limit;
        self.at += 1;
        if value < limit {
            return Ok(value);
        }
        for shift in [0, 7, 14] {
            let byte = usize::from(self.peek()?);
            self.at += 1;
            value += (byte & 0x7f) << shift;
            if byte & 0x80 == 0 {
                return Ok(value);
            }
        }
        Err(ScanError::Ever)
    }

    /// Passes over a string, and says where it stands.
    fn string(&mut self) -> Result<Range<usize>, ScanError> {
        let start = self.at;
        let length = self.integer(7)?;
        self.at += length;
        if self.at > self.block.len() { Err(ScanError::Yet) } else { Ok(start..self.at) }
    }
}

/// 32 bits from bit `at` on; behind the end there are ones, as in the last byte of a packed string.
fn bits(text: &[u8], at: usize) -> u32 {
    let byte = |i: usize| u64::from(text.get(at / 8 + i).copied().unwrap_or(0xff));
    let window = (0..5).fold(0, |window, i| window << 8 | byte(i));
    (window >> (8 - at % 8)) as u32
}

/// `:method`, `:scheme`, `:authority`, `:path` and, in another use of HTTP/2, `:protocol`.
const PSEUDO_FIELDS: usize = 5;

/// Two updates of the table's size. A block is scanned again whenever it grows, so the scan must be short.
const MAX_SIZE_UPDATE_BYTES: usize = 8;

/// In HPACK's static table.
const AUTHORITY_INDEX: usize = 1;

/// The name spelt out, plain and packed.
const AUTHORITY: [&[u8]; 2] = [b"\x0a:authority", b"\x88\xb8\x3b\x53\x39\xec\x32\x7d\x7f"];

/// The string that replaces an invalid value. It is neither an address nor `localhost`, so it
/// passes none of the checks against cross-site requests.
const PLACEHOLDER: &[u8] = b"\x01-";

/// An empty `via` field that is added to the dynamic table. It takes the slot of an empty
/// authority, which the placeholder would make larger. Like every regular field, it is valid only
/// after the pseudo fields.
const EMPTY_VIA: &[u8] = b"\x7c\x00";

/// The bit before a string's length that marks Huffman coding.
const HUFFMAN: u8 = 0x80;

/// The characters with codes of 5 to 13 bits, in the order of their codes (RFC 7541, appendix B).
const HUFFMAN_CHARACTERS: [&[u8]; 9] = [
    b"012aceiost",
    b" %-./3456789=A_bdfghlmnpru",
    b":BCDEFGHIJKLMNOPQRSTUVWYjkqvwxyz",
    b"&*,;XZ",
    b"",
    b"!\"()?",
    b"'+|",
    b"#>",
    b"\0$@[]~",
];
