//! HyperLogLog, in strings as Redis lays them out: `HYLL`, a byte for the form, three unused, eight of the
//! last count (lowest first; the highest bit says that it is stale), and the registers.

mod math;
mod registers;

use bytes::Bytes;
use synod_resp::Reply;

use super::args::{Args, Family};
use crate::db::{Db, EventClass, Object};
use crate::error::{Result, ensure};
use crate::kind::Kind;
use math::REGISTERS;
use registers::{DENSE_BYTES, Registers};

pub(super) const COMMANDS: Family = &[("pfadd", add), ("pfcount", count), ("pfmerge", merge)];

const FORM_AT: usize = 4;
const COUNT_AT: usize = 8;
const HEADER_BYTES: usize = 16;
const DENSE: u8 = 0;
const SPARSE: u8 = 1;
/// In the header's last byte.
const STALE: u8 = 0x80;
const EMPTY: &[u8] = b"HYLL\x01\0\0\0\0\0\0\0\0\0\0\0\x7f\xff";

/// Enough to tell that a longer string is corrupt.
const MAX_BYTES: usize = HEADER_BYTES + 2 * REGISTERS + 1;

/// Changes within a stretch of so many bytes are written as one.
const STRETCH_BYTES: usize = 64;

/// A key's string with a valid header, or an empty sketch for a missing key.
struct Sketch<'a> {
    name: &'a Bytes,
    object: Option<Object>,
    bytes: Vec<u8>,
}

impl<'a> Sketch<'a> {
    fn open(db: &mut Db, name: &'a Bytes) -> Result<Self> {
        let object = db.open(name, Kind::String)?;
        let bytes = match object {
            Some(object) => db.read_string(name, object, 0..MAX_BYTES as u64)?,
            None => EMPTY.to_vec(),
        };
        let form = bytes.get(FORM_AT).zip(bytes.len().checked_sub(HEADER_BYTES));
        let is_valid = matches!(form, Some((&SPARSE, _) | (&DENSE, DENSE_BYTES)));
        let refusal = "WRONGTYPE Key is not a valid HyperLogLog string value.";
        ensure(is_valid && bytes.starts_with(&EMPTY[..FORM_AT]), refusal)?;
        Ok(Sketch { name, object, bytes })
    }

    fn registers(&self) -> Result<Registers> {
        let body = &self.bytes[HEADER_BYTES..];
        Ok(match self.bytes[FORM_AT] {
            DENSE => Registers::Dense(body.to_vec()),
            _ => Registers::of_sparse(body).ok_or("INVALIDOBJ Corrupted HLL object detected")?,
        })
    }

    fn known_count(&self) -> Option<i64> {
        Some(i64::from_le_bytes(*self.bytes[COUNT_AT..].first_chunk()?)).filter(|count| *count >= 0)
    }

    fn store(self, db: &mut Db, registers: Registers) -> Result<()> {
        let body = registers.into_bytes();
        let mut new = [&self.bytes[..HEADER_BYTES], &body].concat();
        new[FORM_AT] = if body.len() == DENSE_BYTES { DENSE } else { SPARSE };
        new[HEADER_BYTES - 1] |= STALE;
        if self.object.is_some() && new.len() == self.bytes.len() {
            self.write_changes(db, &new)?;
        } else {
            db.update_string(self.name, self.object, &new)?;
        }
        db.signal_modified(self.name, EventClass::String, "pfadd");
        Ok(())
    }

    fn write_changes(&self, db: &mut Db, new: &[u8]) -> Result<()> {
        let stretches = self.bytes.chunks(STRETCH_BYTES).zip(new.chunks(STRETCH_BYTES));
        for (number, (old, new)) in stretches.enumerate().filter(|(_, (old, new))| old != new) {
            let mut changed = (0..new.len()).filter(|at| old[*at] != new[*at]);
            let first = changed.next().unwrap_or(0);
            let bytes = &new[first..=changed.next_back().unwrap_or(first)];
            db.write_string(self.name, (number * STRETCH_BYTES + first) as u64, bytes)?;
        }
        Ok(())
    }
}

fn add(db: &mut Db, args: &mut Args<'_>) -> Result<Reply> {
    let sketch = Sketch::open(db, args.word()?)?;
    let (mut registers, mut is_changed) = (sketch.registers()?, sketch.object.is_none());
    for element in args.rest {
        let (index, value) = math::observe(element);
        is_changed |= registers.raise(index, value);
    }
    if is_changed {
        sketch.store(db, registers)?;
    }
    Ok(is_changed.into())
}

/// The highest value that each register has in these keys, and whether any of them is dense.
fn union(db: &mut Db, names: &[Bytes]) -> Result<(Vec<u8>, bool)> {
    db.charge(REGISTERS)?;
    let (mut values, mut is_dense) = (vec![0; REGISTERS], false);
    for name in names {
        let registers = Sketch::open(db, name)?.registers()?;
        is_dense |= matches!(registers, Registers::Dense(_));
        registers.merge_into(&mut values);
    }
    Ok((values, is_dense))
}

fn count(db: &mut Db, args: &mut Args<'_>) -> Result<Reply> {
    if let [name] = args.rest
        && let Some(count) = Sketch::open(db, name)?.known_count()
    {
        return Ok(count.into());
    }
    let count = math::estimate(&union(db, args.rest)?.0);
    if let [name] = args.rest
        && !db.is_full
        && !db.is_merging(name)
    {
        db.write_string(name, COUNT_AT as u64, &count.to_le_bytes())?;
        db.touch(name);
    }
    Ok(count.into())
}

fn merge(db: &mut Db, args: &mut Args<'_>) -> Result<Reply> {
    let (values, is_dense) = union(db, args.rest)?;
    let mut registers = match is_dense {
        true => Registers::Dense(vec![0; DENSE_BYTES]),
        false => Registers::Sparse(Vec::new()),
    };
    for (index, value) in (0..).zip(values).filter(|(_, value)| *value > 0) {
        registers.raise(index, value);
    }
    Sketch::open(db, args.word()?)?.store(db, registers).map(|()| Reply::OK)
}
