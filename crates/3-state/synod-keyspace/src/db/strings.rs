//! String storage. A short string is inline in its key's cell. A long one is stored in chunks; missing
//! chunks and chunk tails read as zeros.

use std::ops::Range;

use bytes::Bytes;
use synod_resp::limits::MAX_STRING_BYTES;

use super::{Db, Object, decode};
use crate::error::{Result, ensure};
use crate::header::chunk_of;
use crate::kind::Kind;

pub(super) const CHUNK_BYTES: u64 = 16 * 1024;

impl Db {
    /// All of the string under this name, or `WRONGTYPE`.
    pub fn string(&mut self, name: &Bytes) -> Result<Option<Vec<u8>>> {
        // A short string that has not expired needs only one lookup.
        self.check_key_access(name)?;
        self.encode_key(name);
        let now = self.now();
        let Some(cell) = self.store.cell(&self.scratch)? else {
            self.counters.misses += u64::from(self.counts_lookups);
            return Ok(None);
        };
        let (object, short) = decode(cell)?;
        if object.kind == Kind::String
            && object.length <= CHUNK_BYTES
            && object.deadline().is_none_or(|at| at >= now)
        {
            let value = short[..object.length as usize].to_vec();
            self.counters.hits += u64::from(self.counts_lookups);
            self.charge(value.len())?;
            return Ok(Some(value));
        }
        let found = self.open(name, Kind::String)?;
        found.map(|object| self.read_string(name, object, 0..object.length)).transpose()
    }

    /// As much of this span as the string has.
    pub fn read_string(
        &mut self,
        name: &[u8],
        object: Object,
        span: Range<u64>,
    ) -> Result<Vec<u8>> {
        let end = span.end.min(object.length);
        let start = span.start.min(end);
        self.charge((end - start) as usize)?;
        if object.length <= CHUNK_BYTES {
            return Ok(self.short_string(name)?[start as usize..end as usize].to_vec());
        }
        let mut bytes = Vec::with_capacity((end - start) as usize);
        for (number, part) in chunks(start..end) {
            let length = bytes.len() + part.len();
            let chunk = self.cell(&chunk_of(object.id, number))?.unwrap_or_default();
            bytes.extend_from_slice(&chunk[part.start.min(chunk.len())..part.end.min(chunk.len())]);
            bytes.resize(length, 0);
        }
        Ok(bytes)
    }

    /// A new string without a TTL in the place of whatever was there.
    pub fn set_string(&mut self, name: &Bytes, value: &[u8]) -> Result<()> {
        let old = self.find(name)?;
        let new = Object { fence: old.map_or(0, |old| old.fence), ..self.new_object(Kind::String) };
        self.replace_string(name, old, new, value)
    }

    /// Another value for the string that was found, if one was; its TTL stays.
    pub fn update_string(&mut self, name: &Bytes, old: Option<Object>, value: &[u8]) -> Result<()> {
        let new_object = self.new_object(Kind::String);
        // The old chunks are deleted later by ID, so a long string needs a new ID.
        let kept = |old: Object| if old.length > CHUNK_BYTES { new_object.id } else { old.id };
        let new = old.map_or(new_object, |old| Object { id: kept(old), ..old });
        self.replace_string(name, old, new, value)
    }

    pub fn replace_string(
        &mut self,
        name: &Bytes,
        old: Option<Object>,
        new: Object,
        value: &[u8],
    ) -> Result<()> {
        let new = Object { length: value.len() as u64, ..new };
        if new.length <= CHUNK_BYTES {
            return self.install(name, old, new, value);
        }
        self.install(name, old, new, &[])?;
        self.write_chunks(new.id, 0, value)
    }

    /// Writes into the string under this name, which is made and grows as needed. Its new length.
    pub fn write_string(&mut self, name: &Bytes, offset: u64, bytes: &[u8]) -> Result<u64> {
        let object = self.open_or_create(name, Kind::String)?;
        let length = object.length.max(offset.saturating_add(bytes.len() as u64));
        let too_long = "ERR string exceeds maximum allowed size (proto-max-bulk-len)";
        ensure(length <= MAX_STRING_BYTES as u64, too_long)?;
        if object.length <= CHUNK_BYTES {
            self.encode_key(name);
            let key = self.scratch.clone();
            let end = self.cell(&key)?.map_or(0, <[u8]>::len);
            let start = end - object.length as usize;
            if length <= CHUNK_BYTES {
                self.overwrite(&key, start + offset as usize, bytes)?;
            } else {
                let short = self.short_string(name)?.to_vec();
                self.splice(&key, start..end, &[])?;
                self.write_chunks(object.id, 0, &short)?;
            }
        }
        if length > CHUNK_BYTES {
            self.write_chunks(object.id, offset, bytes)?;
        }
        self.update_object(name, |object| object.length = length)?;
        Ok(length)
    }

    pub(super) fn short_string(&mut self, name: &[u8]) -> Result<&[u8]> {
        self.encode_key(name);
        Ok(decode(self.store.cell(&self.scratch)?.unwrap_or_default())?.1)
    }

    fn write_chunks(&mut self, id: u64, offset: u64, mut bytes: &[u8]) -> Result<()> {
        for (number, part) in chunks(offset..offset + bytes.len() as u64) {
            self.overwrite(&chunk_of(id, number), part.start, &bytes[..part.len()])?;
            bytes = &bytes[part.len()..];
        }
        Ok(())
    }

    fn overwrite(&mut self, key: &[u8], offset: usize, bytes: &[u8]) -> Result<()> {
        let padded = |zeros: usize| [&vec![0; zeros], bytes].concat();
        match self.cell(key)?.map(<[u8]>::len) {
            None => self.put_cell(key, &padded(offset)),
            Some(end) if end < offset => self.splice(key, end..end, &padded(offset - end)),
            Some(end) => self.splice(key, offset..end.min(offset + bytes.len()), bytes),
        }
    }
}

/// The chunks in which this span lies, each with its part.
fn chunks(span: Range<u64>) -> impl Iterator<Item = (u64, Range<usize>)> {
    (span.start / CHUNK_BYTES..span.end.div_ceil(CHUNK_BYTES)).map(move |number| {
        let within = |at: u64| at.saturating_sub(number * CHUNK_BYTES).min(CHUNK_BYTES) as usize;
        (number, within(span.start)..within(span.end))
    })
}
