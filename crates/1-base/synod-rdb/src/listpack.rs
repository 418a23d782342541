//! Listpacks: strings and numbers inside one string, each followed by its size.

use bytes::Bytes;

use crate::error::{RdbError, Result, ensure};
use crate::input::Budget;
use crate::packed::{Cursor, END, MALFORMED, UNCOUNTED, digits};

const HEADER_BYTES: usize = 6;

/// Decodes all items of a listpack.
pub fn items(bytes: Bytes, budget: &mut Budget) -> Result<Vec<Bytes>> {
    let (mut pack, mut items) = (Listpack::open(bytes)?, Vec::new());
    while pack.has_more()? {
        items.push(pack.string(budget)?);
    }
    Ok(items)
}

/// A listpack reader.
pub struct Listpack {
    rest: Cursor,
    count: usize,
    /// Items so far.
    pub read: usize,
}

enum Item {
    Number(i64),
    String(Bytes),
}

impl Listpack {
    pub fn open(bytes: Bytes) -> Result<Self> {
        let (size, mut rest) = (bytes.len(), Cursor(bytes));
        ensure(rest.unsigned(4)? == size, MALFORMED)?;
        Ok(Listpack { count: rest.unsigned(2)?, rest, read: 0 })
    }

    pub fn has_more(&self) -> Result<bool> {
        let more = !self.rest.is_at_end();
        ensure(more || self.count == self.read || self.count == UNCOUNTED, MALFORMED)?;
        Ok(more)
    }

    pub fn string(&mut self, budget: &mut Budget) -> Result<Bytes> {
        match self.item()? {
            Item::Number(number) => budget.admit(digits(number)),
            Item::String(bytes) => budget.charge(0).map(|()| bytes),
        }
    }

    pub fn number(&mut self) -> Result<i64> {
        match self.item()? {
            Item::Number(number) => Ok(number),
            Item::String(_) => Err(RdbError::Corrupt(MALFORMED)),
        }
    }

    fn item(&mut self) -> Result<Item> {
        let rest = &mut self.rest;
        let (before, rdb_type) = (rest.0.len(), rest.byte()?);
        let item = match rdb_type {
            0x00..0x80 => Item::Number(rdb_type.into()),
            0x80..0xc0 => Item::String(rest.take((rdb_type & 0x3f).into())?),
            0xc0..0xe0 => {
                Item::Number((i16::from_be_bytes([rdb_type, rest.byte()?]) << 3 >> 3).into())
            }
            0xe0..0xf0 => {
                let length = u16::from_be_bytes([rdb_type & 0x0f, rest.byte()?]);
                Item::String(rest.take(length.into())?)
            }
            0xf0 => Item::String(rest.unsigned(4).and_then(|length| rest.take(length))?),
            0xf1..=0xf3 => Item::Number(rest.signed(usize::from(rdb_type - 0xf1) + 2)?),
            0xf4 => Item::Number(rest.signed(8)?),
            _ => return Err(RdbError::Corrupt(MALFORMED)),
        };
        let size = before - rest.0.len();
        // Servers differ in whether they write the leading zero that `backlen` speaks of.
        if rest.0.first() == Some(&0) {
            rest.byte()?;
        }
        let mut stated = 0;
        for _ in 0..=size.ilog2() / 7 {
            stated = stated << 7 | usize::from(rest.byte()? & 0x7f);
        }
        ensure(stated == size, MALFORMED)?;
        self.read += 1;
        Ok(item)
    }
}

/// A listpack writer.
#[derive(Default)]
pub struct Builder {
    body: Vec<u8>,
    /// Items so far.
    pub count: usize,
}

impl Builder {
    pub fn number(&mut self, number: i64) {
        match number {
            0..0x80 => self.push(&[number as u8], &[]),
            -0x8000..0x8000 => self.push(&[0xf1], &number.to_le_bytes()[..2]),
            _ => self.push(&[0xf4], &number.to_le_bytes()),
        }
    }

    pub fn string(&mut self, bytes: &[u8]) {
        let [a, b, c, d] = (bytes.len() as u32).to_le_bytes();
        match bytes.len() {
            0..0x40 => self.push(&[0x80 | a], bytes),
            0x40..0x1000 => self.push(&[0xe0 | b, a], bytes),
            _ => self.push(&[0xf0, a, b, c, d], bytes),
        }
    }

    fn push(&mut self, head: &[u8], bytes: &[u8]) {
        self.body.extend_from_slice(head);
        self.body.extend_from_slice(bytes);
        self.body.extend(backlen(head.len() + bytes.len()));
        self.count += 1;
    }

    pub fn finish(self) -> Vec<u8> {
        let size = (HEADER_BYTES + self.body.len() + 1) as u32;
        let count = self.count.min(UNCOUNTED) as u16;
        [&size.to_le_bytes()[..], &count.to_le_bytes(), &self.body, &[END]].concat()
    }
}

/// An item's size, seven bits a byte. Redis 7.0 expects a leading zero where two or more bytes are all
/// ones. Redis 8.8 refuses it, also from 7.0.
fn backlen(size: usize) -> impl Iterator<Item = u8> {
    let top = if size < 0x80 { 0 } else { (size + 1).ilog2() / 7 };
    (0..=top).rev().map(move |at| (size >> (7 * at)) as u8 & 0x7f | u8::from(at < top) << 7)
}
