//! A patch is the sequence of cell edits that a leader made in one turn. It is one log entry, or several
//! fragments if it is long (`docs/formats/redis.md`).

use std::ops::Range;

/// The first byte of a fragment marks whether it ends its patch. No command of another state machine starts
/// with these values.
pub(crate) const LAST_FRAGMENT: u8 = 0x80;
pub(crate) const PARTIAL_FRAGMENT: u8 = 0x81;

/// What happens to one cell.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Edit<'a> {
    Put(&'a [u8]),
    Delete,
    /// Replaces a byte range.
    Splice(Range<usize>, &'a [u8]),
}

impl<'a> Edit<'a> {
    #[inline(always)]
    pub fn write(&self, key: &[u8], out: &mut Vec<u8>) {
        put_bytes(out, key);
        match self {
            Edit::Delete => out.push(0),
            Edit::Put(value) => {
                out.push(1);
                put_bytes(out, value);
            }
            Edit::Splice(span, bytes) => {
                out.push(2);
                put_varint(out, span.start as u64);
                put_varint(out, span.len() as u64);
                put_bytes(out, bytes);
            }
        }
    }

    /// Returns the cell key and the edit.
    #[inline(always)]
    pub fn read(input: &mut &'a [u8]) -> Option<(&'a [u8], Self)> {
        let key = take_bytes(input)?;
        let edit = match input.split_off_first()? {
            0 => Edit::Delete,
            1 => Edit::Put(take_bytes(input)?),
            2 => {
                let start = take_varint(input)? as usize;
                let end = start.checked_add(take_varint(input)? as usize)?;
                Edit::Splice(start..end, take_bytes(input)?)
            }
            _ => return None,
        };
        Some((key, edit))
    }
}

#[inline(always)]
pub(crate) fn put_varint(out: &mut Vec<u8>, mut number: u64) {
    while number >= 0x80 {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}

#[inline(always)]
pub(crate) fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    put_varint(out, bytes.len() as u64);
    out.extend_from_slice(bytes);
}

#[inline(always)]
pub(crate) fn take_varint(input: &mut &[u8]) -> Option<u64> {
    let first = u64::from(*input.split_off_first()?);
    if first < 0x80 {
        return Some(first);
    }
    let (mut number, mut shift) = (first & 0x7f, 7);
    loop {
        let byte = *input.split_off_first()?;
        number |= u64::from(byte & 0x7f).checked_shl(shift)?;
        if byte < 0x80 {
            return Some(number);
        }
        shift += 7;
    }
}

#[inline(always)]
pub(crate) fn take_bytes<'a>(input: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = take_varint(input)? as usize;
    input.split_off(..length)
}
