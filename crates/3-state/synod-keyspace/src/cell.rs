//! [`Cell`] stores a key and its value contiguously. A short cell needs no allocation, so a map lookup
//! costs one cache miss instead of three.
//!
//! A long value with a short key, such as a tree page, is stored separately, so a lookup does not touch it.

use std::ops::Range;

use crate::patch::Edit;

/// A storage record in memory, or the knowledge that it is absent.
pub(crate) enum Cell {
    Short { key_bytes: u8, end: u8, exists: bool, bytes: [u8; SHORT_BYTES] },
    ShortKey { key_bytes: u8, key: [u8; SHORT_KEY_BYTES], value: Vec<u8> },
    Long { key_bytes: u32, exists: bool, bytes: Vec<u8> },
}

const SHORT_BYTES: usize = 44;
const SHORT_KEY_BYTES: usize = 22;

impl Cell {
    /// A value of `None` records that the cell does not exist.
    pub fn new(key: &[u8], value: Option<&[u8]>) -> Self {
        let (exists, value) = (value.is_some(), value.unwrap_or_default());
        let (mut bytes, end) = ([0; SHORT_BYTES], key.len() + value.len());
        if end > SHORT_BYTES && key.len() <= SHORT_KEY_BYTES {
            let mut own = [0; SHORT_KEY_BYTES];
            own[..key.len()].copy_from_slice(key);
            return Cell::ShortKey { key_bytes: key.len() as u8, key: own, value: value.to_vec() };
        } else if end > SHORT_BYTES {
            return Cell::Long {
                key_bytes: key.len() as u32,
                exists,
                bytes: [key, value].concat(),
            };
        }
        bytes[..key.len()].copy_from_slice(key);
        bytes[key.len()..end].copy_from_slice(value);
        Cell::Short { key_bytes: key.len() as u8, end: end as u8, exists, bytes }
    }

    #[inline]
    pub fn key(&self) -> &[u8] {
        match self {
            Cell::Short { key_bytes, bytes, .. } => &bytes[..usize::from(*key_bytes)],
            Cell::ShortKey { key_bytes, key, .. } => &key[..usize::from(*key_bytes)],
            Cell::Long { key_bytes, bytes, .. } => &bytes[..*key_bytes as usize],
        }
    }

    /// The keys of pages and receipts need no call of `memcmp`.
    #[inline(always)]
    pub fn has_key(&self, key: &[u8]) -> bool {
        let own = self.key();
        match key.len() {
            length if length != own.len() => false,
            8..=16 => {
                own.last_chunk::<8>() == key.last_chunk()
                    && own.first_chunk::<8>() == key.first_chunk()
            }
            _ => own == key,
        }
    }

    #[inline]
    pub fn value(&self) -> Option<&[u8]> {
        match self {
            Cell::Short { key_bytes, end, exists, bytes } => {
                exists.then(|| &bytes[usize::from(*key_bytes)..usize::from(*end)])
            }
            Cell::ShortKey { value, .. } => Some(value),
            Cell::Long { key_bytes, exists, bytes } => {
                exists.then(|| &bytes[*key_bytes as usize..])
            }
        }
    }

    /// A byte of the value.
    #[inline]
    pub fn byte_mut(&mut self, at: usize) -> Option<&mut u8> {
        match self {
            Cell::Short { key_bytes, end, bytes, .. } => {
                bytes[usize::from(*key_bytes)..usize::from(*end)].get_mut(at)
            }
            Cell::ShortKey { value, .. } => value.get_mut(at),
            Cell::Long { key_bytes, bytes, .. } => bytes[*key_bytes as usize..].get_mut(at),
        }
    }

    pub fn heap_bytes(&self) -> usize {
        match self {
            Cell::Short { .. } => 0,
            Cell::ShortKey { value: bytes, .. } | Cell::Long { bytes, .. } => bytes.capacity(),
        }
    }

    /// `None` if a splice is out of bounds or the cell is absent.
    #[inline]
    pub fn apply(&mut self, edit: &Edit<'_>) -> Option<()> {
        match (edit, self.value().map(<[u8]>::len)) {
            (Edit::Delete, _) => *self = Cell::new(self.key(), None),
            (Edit::Put(new), Some(length)) if length == new.len() => self.splice(0..length, new),
            (Edit::Put(new), _) => *self = Cell::new(self.key(), Some(new)),
            (Edit::Splice(span, [new]), _) if span.len() == 1 => *self.byte_mut(span.start)? = *new,
            (Edit::Splice(span, new), Some(length)) if span.end <= length => {
                self.splice(span.clone(), new);
            }
            (Edit::Splice(..), _) => return None,
        }
        Some(())
    }

    fn splice(&mut self, span: Range<usize>, new: &[u8]) {
        let key_bytes = if let Cell::ShortKey { .. } = self { 0 } else { self.key().len() };
        let (start, old_end) = (key_bytes + span.start, key_bytes + span.end);
        let new_end = start + new.len();
        match self {
            Cell::Short { bytes, .. } if new_end == old_end => {
                bytes[start..new_end].copy_from_slice(new);
            }
            Cell::Short { bytes, end, .. } => {
                let parts = [&bytes[key_bytes..start], new, &bytes[old_end..usize::from(*end)]];
                *self = Cell::new(&bytes[..key_bytes], Some(&parts.concat()));
            }
            Cell::ShortKey { value: bytes, .. } | Cell::Long { bytes, .. } => {
                let (before, after) = (bytes.len(), bytes.len() + new_end - old_end);
                if after > bytes.capacity() {
                    // Doubling would give a page twice the capacity that it can ever use.
                    bytes.reserve_exact(after - before + after / 4);
                }
                if before != after {
                    bytes.resize(before.max(after), 0);
                    bytes.copy_within(old_end..before, new_end);
                    bytes.truncate(after);
                }
                bytes[start..new_end].copy_from_slice(new);
            }
        }
    }
}

/// Makes the processor load the first cache lines of these bytes in parallel.
#[inline]
pub(crate) fn prefetch(bytes: &[u8]) {
    let lines = bytes.as_chunks::<64>().0.iter().take(PREFETCHED_LINES);
    let first = bytes.first().copied().unwrap_or(0);
    std::hint::black_box(lines.fold(first, |sum, line| sum ^ line[63]));
}

/// Covers one tree page.
const PREFETCHED_LINES: usize = 16;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_that_differs_in_one_byte_or_in_its_length_is_another() {
        for (length, value) in (1..60).flat_map(|length| [(length, 0), (length, 100)]) {
            let key = vec![7; length];
            let cell = Cell::new(&key, Some(&vec![7; value]));
            assert!(cell.has_key(&key));
            assert!(!cell.has_key(&key[1..]) && !cell.has_key(&vec![7; length + 1]));
            for at in 0..length {
                assert!(!cell.has_key(&[&key[..at], &[8], &key[at + 1..]].concat()));
            }
        }
    }

    #[test]
    fn edits_do_the_same_to_short_and_long_cells_as_to_a_vector() {
        let mut rng = fastrand::Rng::with_seed(1);
        for key in (1..60).map(|length| vec![7; length]) {
            let (mut cell, mut model) = (Cell::new(&key, None), None::<Vec<u8>>);
            for _ in 0..500 {
                let new = Vec::from_iter((0..rng.usize(..24)).map(|_| rng.u8(..)));
                let start = rng.usize(..20);
                let span = start..start + rng.usize(..20);
                let (edit, fits) = match (rng.u8(..10), &mut model) {
                    (0, model) => {
                        *model = None;
                        (Edit::Delete, true)
                    }
                    (1..3, model) => {
                        *model = Some(new.clone());
                        (Edit::Put(&new), true)
                    }
                    (_, Some(old)) if span.end <= old.len() => {
                        old.splice(span.clone(), new.clone());
                        (Edit::Splice(span, &new), true)
                    }
                    _ => (Edit::Splice(span, &new), false),
                };
                assert_eq!(cell.apply(&edit).is_some(), fits);
                assert_eq!((cell.key(), cell.value()), (&key[..], model.as_deref()));
            }
        }
    }
}
