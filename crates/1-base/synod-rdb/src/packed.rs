//! Small collections inside one string: ziplists, zipmaps and intsets. Listpacks are in `listpack.rs`.
//!
//! The string has been charged for, so an element that is a part of it costs only its place.

use bytes::{Buf, Bytes};

use crate::error::{RdbError, Result, ensure};
use crate::input::Budget;

pub const END: u8 = 0xff;

/// In place of a count that two bytes do not hold.
pub const UNCOUNTED: usize = 0xffff;

pub const MALFORMED: &str = "a collection in a compact encoding is malformed";

/// What is left of a packed string.
pub struct Cursor(pub Bytes);

impl Cursor {
    pub fn take(&mut self, length: usize) -> Result<Bytes> {
        ensure(length <= self.0.len(), MALFORMED)?;
        Ok(self.0.split_to(length))
    }

    pub fn byte(&mut self) -> Result<u8> {
        self.unsigned(1).map(|byte| byte as u8)
    }

    /// Little-endian, of up to four bytes.
    pub fn unsigned(&mut self, width: usize) -> Result<usize> {
        ensure(width <= self.0.len(), MALFORMED)?;
        Ok(self.0.get_uint_le(width) as usize)
    }

    /// Little-endian, of one to eight bytes.
    pub fn signed(&mut self, width: usize) -> Result<i64> {
        ensure(width <= self.0.len(), MALFORMED)?;
        let unused = 64 - 8 * width;
        Ok((self.0.get_uint_le(width) << unused) as i64 >> unused)
    }

    pub fn is_at_end(&self) -> bool {
        self.0[..] == [END]
    }

    /// A length as ziplists and zipmaps have it.
    fn length(&mut self) -> Result<usize> {
        match self.byte()? {
            END => Err(RdbError::Corrupt(MALFORMED)),
            0xfe => self.unsigned(4),
            short => Ok(short.into()),
        }
    }
}

pub fn digits(number: i64) -> Bytes {
    number.to_string().into()
}

pub fn ziplist(bytes: Bytes, budget: &mut Budget) -> Result<Vec<Bytes>> {
    let (size, mut rest) = (bytes.len(), Cursor(bytes));
    let (stated_size, tail, count) = (rest.unsigned(4)?, rest.unsigned(4)?, rest.unsigned(2)?);
    let (mut items, mut previous) = (Vec::new(), 0);
    while !rest.is_at_end() {
        let before = rest.0.len();
        ensure(rest.length()? == previous, MALFORMED)?;
        budget.charge(0)?;
        items.push(ziplist_item(&mut rest)?);
        previous = before - rest.0.len();
    }
    ensure(stated_size == size && tail == size - 1 - previous, MALFORMED)?;
    ensure(count == items.len() || count == UNCOUNTED, MALFORMED)?;
    Ok(items)
}

fn ziplist_item(rest: &mut Cursor) -> Result<Bytes> {
    let length = match rest.byte()? {
        rdb_type @ 0x00..0x40 => rdb_type.into(),
        rdb_type @ 0x40..0x80 => u16::from_be_bytes([rdb_type & 0x3f, rest.byte()?]).into(),
        0x80..0xc0 => rest.take(4)?.get_u32() as usize,
        0xfe => return rest.signed(1).map(digits),
        0xc0 => return rest.signed(2).map(digits),
        0xf0 => return rest.signed(3).map(digits),
        0xd0 => return rest.signed(4).map(digits),
        0xe0 => return rest.signed(8).map(digits),
        rdb_type @ 0xf1..=0xfd => return Ok(digits((rdb_type - 0xf1).into())),
        _ => return Err(RdbError::Corrupt(MALFORMED)),
    };
    rest.take(length)
}

/// Names and values in turn.
pub fn zipmap(bytes: Bytes, budget: &mut Budget) -> Result<Vec<Bytes>> {
    let (mut rest, mut items) = (Cursor(bytes), Vec::new());
    let count = rest.unsigned(1)?;
    while !rest.is_at_end() {
        let length = rest.length()?;
        let padding = if items.len() % 2 == 1 { rest.unsigned(1)? } else { 0 };
        budget.charge(0)?;
        items.push(rest.take(length)?);
        rest.take(padding)?;
    }
    ensure(2 * count == items.len() || count >= 0xfe, MALFORMED)?;
    Ok(items)
}

pub fn intset(bytes: Bytes, budget: &mut Budget) -> Result<Vec<Bytes>> {
    let mut rest = Cursor(bytes);
    let (width, count) = (rest.unsigned(4)?, rest.unsigned(4)?);
    ensure(
        matches!(width, 2 | 4 | 8) && count.checked_mul(width) == Some(rest.0.len()),
        MALFORMED,
    )?;
    (0..count).map(|_| budget.admit(digits(rest.signed(width)?))).collect()
}
