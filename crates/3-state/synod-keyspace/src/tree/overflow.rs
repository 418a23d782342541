//! Values that would make a page too large for a frame between nodes are stored in chunks. Their entry has a
//! reference instead: the ID of the chunks and the value's length, eight bytes each.

use std::ops::Range;

use bytes::Bytes;
use synod_resp::limits::MAX_CALL_BYTES;

use super::page::{REFERENCE_LENGTH, entries, entry};
use super::page_of;
use crate::error::{Result, corruption};
use crate::header::chunk_of;
use crate::inline_vec::InlineBytes;
use crate::patch::put_bytes;
use crate::store::Store;

const CHUNK_BYTES: usize = 256 * 1024;

/// Encodes an entry of a leaf, and stores the chunks if it needs any.
#[inline]
pub(super) fn leaf_entry(store: &mut Store, key: &[u8], value: &[u8]) -> Result<InlineBytes> {
    if key.len() < 0x80 && value.len() < 0x80 {
        // Each length is a varint of one byte.
        return Ok(InlineBytes::from_parts(&[
            &[key.len() as u8],
            key,
            &[value.len() as u8],
            value,
        ]));
    } else if key.len() + value.len() <= MAX_CALL_BYTES {
        return Ok(InlineBytes::Heap(entry(key, value)));
    }
    let (id, mut bytes) = (store.header.new_ids(1), Vec::new());
    for (chunk, number) in value.chunks(CHUNK_BYTES).zip(0..) {
        store.put_cell(&chunk_of(id, number), chunk)?;
    }
    put_bytes(&mut bytes, key);
    bytes.extend(REFERENCE_LENGTH);
    bytes.extend([id, value.len() as u64].into_iter().flat_map(u64::to_le_bytes));
    Ok(InlineBytes::Heap(bytes))
}

/// A value in chunks, or the end of one.
#[derive(Clone, Copy)]
pub(crate) struct LargeValue {
    id: u64,
    start: usize,
    pub length: usize,
}

impl LargeValue {
    pub(super) fn of(reference: &[u8]) -> Self {
        let (id, length) = decode(reference);
        LargeValue { id, start: 0, length }
    }

    pub fn skip(self, bytes: usize) -> Self {
        LargeValue { start: self.start + bytes, length: self.length - bytes, ..self }
    }

    /// Reads at most this many of its first bytes.
    pub fn read(self, store: &mut Store, max_bytes: usize) -> Result<Bytes> {
        let length = self.length.min(max_bytes);
        store.charge(length)?;
        let mut value = Vec::with_capacity(length);
        while value.len() < length {
            let at = self.start + value.len();
            let (from, missing) = (at % CHUNK_BYTES, length - value.len());
            let chunk = store.cell(&chunk_of(self.id, (at / CHUNK_BYTES) as u64))?;
            let part = chunk.and_then(|chunk| chunk.get(from..CHUNK_BYTES.min(from + missing)));
            value.extend_from_slice(
                part.ok_or_else(|| corruption("a large element lacks a chunk"))?,
            );
        }
        Ok(value.into())
    }
}

pub(super) fn read(store: &mut Store, reference: &[u8]) -> Result<Bytes> {
    LargeValue::of(reference).read(store, usize::MAX)
}

/// Deletes the chunks of the entries in this span of a leaf.
pub(super) fn delete_within(store: &mut Store, leaf: u64, span: Range<usize>) -> Result<()> {
    let all = entries(page_of(store, leaf)?);
    let large = all.filter(|entry| span.contains(&entry.span.start) && entry.is_reference());
    for (id, length) in Vec::from_iter(large.map(|entry| decode(entry.value))) {
        for number in 0..length.div_ceil(CHUNK_BYTES) {
            store.delete_cell(&chunk_of(id, number as u64))?;
        }
    }
    Ok(())
}

fn decode(reference: &[u8]) -> (u64, usize) {
    let both = reference.first_chunk().zip(reference.last_chunk());
    let (id, length) = both.expect("a reference has 16 bytes");
    (u64::from_le_bytes(*id), u64::from_le_bytes(*length) as usize)
}
