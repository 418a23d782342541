//! The page format: a level byte (0 for a leaf), then length-prefixed keys and values. In an inner page, a
//! value is a [`Child`] and its key is the child's lower bound; the first key is ignored.

use std::ops::Range;

use crate::header::PAGE;
use crate::patch::{put_bytes, take_bytes, take_varint};

/// The split threshold. It is small because a page is searched linearly and written whole.
pub(super) const PAGE_BYTES: usize = 1024;

pub(super) const EMPTY: &[u8] = &[0];

pub(super) struct Entry<'a> {
    pub span: Range<usize>,
    pub key: &'a [u8],
    pub value: &'a [u8],
    /// The rest of the page.
    pub from_key_on: &'a [u8],
}

#[derive(Clone, Copy)]
pub(super) struct Child {
    pub page: u64,
    /// In all leaves below it.
    pub items: u64,
}

/// The width of the item count that ends an encoded child.
pub(super) const COUNT_BYTES: usize = 5;

#[inline]
pub(super) fn cell_of(page: u64) -> [u8; 9] {
    let mut key = [PAGE; 9];
    key[1..].copy_from_slice(&page.to_be_bytes());
    key
}

pub(super) struct Entries<'a> {
    page_bytes: usize,
    rest: &'a [u8],
}

#[inline]
pub(super) fn entries(page: &[u8]) -> Entries<'_> {
    Entries { page_bytes: page.len(), rest: &page[1..] }
}

/// Starts a search: skips to the last entry that `is_before` the target, and returns that entry's rank too.
/// It may stop sooner. `is_before` gets an entry's rank, and eight bytes from the start of its key on.
///
/// This loop decodes only lengths of one byte, which makes it much shorter than that of [`Entries`].
#[inline(always)]
pub(super) fn skip_entries<const IS_LEAF: bool>(
    page: &[u8],
    mut rank: u64,
    is_before: impl Fn(u64, u64) -> bool,
) -> (Entries<'_>, u64) {
    let mut rest = &page[1..];
    while let Some(key_bytes @ 0..=0x7f) = rest.first().copied() {
        let value_start = usize::from(key_bytes) + 2;
        let (end, items) = if IS_LEAF {
            let Some(value_bytes @ 0..=0x7f) = rest.get(value_start - 1).copied() else { break };
            (value_start + usize::from(value_bytes), 1)
        } else {
            let end = value_start + size_of::<u64>() + COUNT_BYTES;
            let Some(word) = rest.get(..end).and_then(|own| own.last_chunk::<8>()) else { break };
            (end, u64::from_le_bytes(*word) >> (64 - 8 * COUNT_BYTES))
        };
        match rest.get(end..end + 9).and_then(|next| next.first_chunk::<9>()) {
            Some([0..=0x7f, key @ ..]) if is_before(rank + items, u64::from_be_bytes(*key)) => {
                (rest, rank) = (&rest[end..], rank + items);
            }
            _ => break,
        }
    }
    (Entries { page_bytes: page.len(), rest }, rank)
}

impl<'a> Iterator for Entries<'a> {
    type Item = Entry<'a>;

    #[inline(always)]
    fn next(&mut self) -> Option<Entry<'a>> {
        let start = self.page_bytes - self.rest.len();
        let length = take_varint(&mut self.rest)? as usize;
        let from_key_on = self.rest;
        let (key, value) = (self.rest.split_off(..length)?, take_bytes(&mut self.rest)?);
        Some(Entry { span: start..self.page_bytes - self.rest.len(), key, value, from_key_on })
    }
}

pub(super) fn entry(key: &[u8], value: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(key.len() + value.len() + 8);
    put_bytes(&mut bytes, key);
    put_bytes(&mut bytes, value);
    bytes
}

pub(super) fn items_in(page: &[u8]) -> u64 {
    match page[0] {
        0 => entries(page).count() as u64,
        _ => entries(page).map(|entry| entry.child().items).sum(),
    }
}

/// The length of a reference to chunks: 16, in a longer form than any value's length has.
pub(super) const REFERENCE_LENGTH: [u8; 2] = [0x90, 0];

impl Entry<'_> {
    #[inline]
    pub fn is_reference(&self) -> bool {
        self.value.len() == 16 && self.from_key_on[self.key.len()] == REFERENCE_LENGTH[0]
    }

    #[inline]
    pub fn child(&self) -> Child {
        let (page, items) =
            self.value.first_chunk().zip(self.value.last_chunk()).expect("it is one");
        let items = u64::from_le_bytes(*items) >> (64 - 8 * COUNT_BYTES);
        Child { page: u64::from_le_bytes(*page), items }
    }
}

impl Child {
    pub fn entry(self, key: &[u8]) -> Vec<u8> {
        entry(key, &[&self.page.to_le_bytes(), &self.items.to_le_bytes()[..COUNT_BYTES]].concat())
    }
}

/// Where an insert happened. A split at either end of the tree leaves the old page full.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Growth {
    Front,
    Inside,
    Back,
}

/// The offset at which to split an oversized page, and the separator key.
pub(super) fn split_point(page: &[u8], growth: Growth) -> Option<(usize, Vec<u8>)> {
    if page.len() <= PAGE_BYTES {
        return None;
    }
    // With two children in each, long keys cannot make a tree deep.
    let (all, lowest) = (Vec::from_iter(entries(page)), if page[0] == 0 { 1 } else { 2 });
    let highest = all.len().checked_sub(lowest).filter(|highest| *highest >= lowest)?;
    let at = match growth {
        Growth::Front => lowest,
        Growth::Back => highest,
        Growth::Inside => {
            all.partition_point(|e| e.span.start < page.len() / 2).clamp(lowest, highest)
        }
    };
    let (before, mut key) = (all[at - 1].key, all[at].key.to_vec());
    if page[0] == 0 {
        key.truncate(before.iter().zip(&key).take_while(|(a, b)| a == b).count() + 1);
    }
    Some((all[at].span.start, key))
}
