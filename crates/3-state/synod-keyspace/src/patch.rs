//! A patch is edits of cells, one behind the other: all that a leader has changed in one turn. In the log
//! it is one entry, or several if it is long (`docs/formats/redis.md`).

use std::ops::Range;

/// The first byte of an entry that ends a patch, and of one behind which it goes on. No command of another
/// machine begins so.
pub(crate) const LAST_PIECE: u8 = 0x80;
pub(crate) const EARLY_PIECE: u8 = 0x81;

/// What happens to one cell.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Edit<'a> {
    Put(&'a [u8]),
    Delete,
    /// These bytes take the place of those.
    Splice(Range<usize>, &'a [u8]),
}

impl<'a> Edit<'a> {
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
                put_number(out, span.start as u64);
                put_number(out, span.len() as u64);
                put_bytes(out, bytes);
            }
        }
    }

    /// With its cell's key.
    pub fn read(input: &mut &'a [u8]) -> Option<(&'a [u8], Self)> {
        let key = take_bytes(input)?;
        let edit = match input.split_off_first()? {
            0 => Edit::Delete,
            1 => Edit::Put(take_bytes(input)?),
            2 => {
                let start = take_number(input)? as usize;
                let end = start.checked_add(take_number(input)? as usize)?;
                Edit::Splice(start..end, take_bytes(input)?)
            }
            _ => return None,
        };
        Some((key, edit))
    }
}

/// A varint.
#[inline]
pub(crate) fn put_number(out: &mut Vec<u8>, mut number: u64) {
    while number >= 0x80 {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}

#[inline]
pub(crate) fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    put_number(out, bytes.len() as u64);
    out.extend_from_slice(bytes);
}

#[inline(always)]
pub(crate) fn take_number(input: &mut &[u8]) -> Option<u64> {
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
    let length = take_number(input)? as usize;
    input.split_off(..length)
}
