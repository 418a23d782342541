//! The path from the root to a position in a leaf, and the page updates after a change there.

use std::cmp::Ordering;
use std::ops::Range;

use bytes::Bytes;

use super::page::{
    COUNT_BYTES, Child, EMPTY, Entry, Growth, PAGE_BYTES, cell_of, entries, items_in, skip_entries,
    split_point,
};
use super::{Tree, overflow, page_of};
use crate::cell::prefetch;
use crate::error::Result;
use crate::inline_vec::InlineVec;
use crate::store::Store;

#[derive(Clone, Copy)]
pub(super) enum Seek<'a> {
    Key(&'a [u8]),
    Rank(u64),
}

pub(super) struct Path {
    above: Steps,
    pub leaf: u64,
    leaf_bytes: usize,
    /// The bytes of the item; empty, where it would be, if there is none.
    pub span: Range<usize>,
    value_bytes: usize,
    /// An item in `span` has its value in chunks.
    pub has_reference: bool,
    /// Items before it in the tree, and in its leaf.
    pub rank: u64,
    pub in_leaf: u64,
    is_last: bool,
}

/// Four inner levels are enough for millions of short items.
type Steps = InlineVec<Step, 4>;

/// The entry of an inner page that the path follows.
#[derive(Clone, Copy, Default)]
struct Step {
    page: u64,
    start: usize,
    end: usize,
    items: u64,
}

impl Tree {
    pub(super) fn find(self, store: &mut Store, seek: Seek<'_>) -> Result<Path> {
        match seek {
            Seek::Key(key) => self.descend(store, Probe::new(key)),
            Seek::Rank(rank) => self.descend(store, rank),
        }
    }

    fn descend(self, store: &mut Store, target: impl SearchTarget) -> Result<Path> {
        let (mut at, mut rank, mut is_last) = (self.0, 0, true);
        let mut page = page_of(store, at)?;
        let mut above = Steps::empty();
        let is_before = |rank: u64, word: u64| target.is_surely_after(rank, word);
        while page[0] > 0 {
            let (mut all, first_rank) = skip_entries::<false>(page, rank, is_before);
            rank = first_rank;
            let mut chosen = all.next().expect("an empty page goes");
            for next in all {
                let behind = rank + chosen.child().items;
                if target.compare(&next, behind).is_lt() {
                    break;
                }
                (chosen, rank) = (next, behind);
            }
            let child = chosen.child();
            is_last &= chosen.span.end == page.len();
            let Range { start, end } = chosen.span;
            above.push(Step { page: at, start, end, items: child.items });
            at = child.page;
            page = page_of(store, at)?;
            prefetch(page);
        }
        let (rest, first_rank) = skip_entries::<true>(page, rank, is_before);
        let (mut span, mut value_bytes, mut in_leaf) =
            (page.len()..page.len(), 0, first_rank - rank);
        let mut has_reference = false;
        for entry in rest {
            (has_reference, span, value_bytes) = match target.compare(&entry, rank + in_leaf) {
                Ordering::Greater => {
                    in_leaf += 1;
                    continue;
                }
                Ordering::Equal => (entry.is_reference(), entry.span, entry.value.len()),
                Ordering::Less => (false, entry.span.start..entry.span.start, 0),
            };
            break;
        }
        is_last &= span.start == page.len();
        let (leaf, leaf_bytes, rank) = (at, page.len(), rank + in_leaf);
        Ok(Path {
            above,
            leaf,
            leaf_bytes,
            span,
            value_bytes,
            has_reference,
            rank,
            in_leaf,
            is_last,
        })
    }
}

/// What is searched for.
trait SearchTarget {
    /// Compares the target with the entry at `rank`.
    fn compare(&self, entry: &Entry<'_>, rank: u64) -> Ordering;

    /// Never true unless `compare` would give `Greater`. `word` has the first eight bytes of the entry's key;
    /// a shorter key is followed by arbitrary bytes.
    fn is_surely_after(&self, rank: u64, word: u64) -> bool;
}

impl SearchTarget for u64 {
    #[inline(always)]
    fn compare(&self, _: &Entry<'_>, rank: u64) -> Ordering {
        self.cmp(&rank)
    }

    #[inline(always)]
    fn is_surely_after(&self, rank: u64, _: u64) -> bool {
        *self > rank
    }
}

/// A key, with its [`key_prefix`]: most keys differ there, and need no call of `memcmp`.
struct Probe<'a>(u64, &'a [u8]);

impl<'a> Probe<'a> {
    fn new(key: &'a [u8]) -> Self {
        Probe(key_prefix(key, key.len()), key)
    }
}

impl SearchTarget for Probe<'_> {
    #[inline(always)]
    fn compare(&self, entry: &Entry<'_>, _: u64) -> Ordering {
        match key_prefix(entry.from_key_on, entry.key.len()) {
            other if other != self.0 => self.0.cmp(&other),
            _ => self.1.cmp(entry.key),
        }
    }

    #[inline(always)]
    fn is_surely_after(&self, _: u64, word: u64) -> bool {
        self.0 > word
    }
}

/// The first eight bytes of a key of `length` bytes, padded with zeros.
#[inline(always)]
fn key_prefix(bytes: &[u8], length: usize) -> u64 {
    match bytes.first_chunk() {
        Some(word) if length >= 8 => u64::from_be_bytes(*word),
        Some(word) => u64::from_be_bytes(*word) & !(u64::MAX >> (8 * length)),
        None => (0..length).fold(0, |word, at| word | u64::from(bytes[at]) << (56 - 8 * at)),
    }
}

impl Path {
    pub fn value(&self, store: &mut Store) -> Result<Option<Bytes>> {
        if self.span.is_empty() {
            return Ok(None);
        } else if self.value_bytes == 0 {
            return Ok(Some(Bytes::new()));
        }
        store.charge(self.value_bytes)?;
        let value = &page_of(store, self.leaf)?[self.span.end - self.value_bytes..self.span.end];
        let value = Bytes::copy_from_slice(value);
        Ok(Some(if self.has_reference { overflow::read(store, &value)? } else { value }))
    }

    /// Inserts the item or replaces its value. If the length stays, as a score's does, the key is not logged.
    pub fn put(self, store: &mut Store, key: &[u8], value: &[u8]) -> Result<()> {
        let is_new = self.span.is_empty();
        if !is_new && !self.has_reference && self.value_bytes == value.len() {
            let span = self.span.end - value.len()..self.span.end;
            return store.splice(&cell_of(self.leaf), span, value);
        }
        let entry = overflow::leaf_entry(store, key, value)?;
        self.replace(store, &entry, i64::from(is_new))
    }

    /// Replaces `span` with encoded entries. `more` is the change in the item count.
    pub fn replace(mut self, store: &mut Store, bytes: &[u8], more: i64) -> Result<()> {
        if self.has_reference {
            overflow::delete_within(store, self.leaf, self.span.clone())?;
        }
        let growth = match (self.rank, self.is_last) {
            (0, true) => return store.put_cell(&cell_of(self.leaf), &[EMPTY, bytes].concat()),
            (0, false) => Growth::Front,
            (_, true) => Growth::Back,
            (_, false) => Growth::Inside,
        };
        store.splice(&cell_of(self.leaf), self.span.clone(), bytes)?;
        for step in self.above.iter_mut().filter(|_| more != 0) {
            step.count(store, step.items.wrapping_add_signed(more))?;
        }
        match self.leaf_bytes + bytes.len() - self.span.len() {
            left if left == EMPTY.len() => self.prune(store),
            grown if grown > PAGE_BYTES && more >= 0 => self.split(store, growth),
            _ => Ok(()),
        }
    }

    fn split(mut self, store: &mut Store, growth: Growth) -> Result<()> {
        let mut at = self.leaf;
        loop {
            let page = page_of(store, at)?;
            let Some((cut, key)) = split_point(page, growth) else { return Ok(()) };
            let (second, length) = ([&page[..1], &page[cut..]].concat(), page.len());
            let Some(mut parent) = self.above.pop() else {
                let first = page[..cut].to_vec();
                let (a, b) = (new_page(store, &first)?, new_page(store, &second)?);
                let root = [vec![first[0] + 1], a.entry(&[]), b.entry(&key)].concat();
                return store.put_cell(&cell_of(at), &root);
            };
            store.splice(&cell_of(at), cut..length, &[])?;
            let child = new_page(store, &second)?;
            parent.count(store, parent.items - child.items)?;
            at = parent.page;
            store.splice(&cell_of(at), parent.end..parent.end, &child.entry(&key))?;
        }
    }

    fn prune(mut self, store: &mut Store) -> Result<()> {
        let mut at = self.leaf;
        while page_of(store, at)?.len() == 1 {
            store.delete_cell(&cell_of(at))?;
            let Some(parent) = self.above.pop() else { return Ok(()) };
            at = parent.page;
            store.splice(&cell_of(at), parent.start..parent.end, &[])?;
        }
        // A root with one child becomes that child.
        while self.above.is_empty() && at != self.leaf {
            let page = page_of(store, at)?;
            let only = entries(page).next().filter(|one| page[0] > 0 && one.span.end == page.len());
            let Some(child) = only.map(|entry| entry.child().page) else { break };
            let page = page_of(store, child)?.to_vec();
            store.put_cell(&cell_of(at), &page)?;
            store.delete_cell(&cell_of(child))?;
        }
        Ok(())
    }
}

impl Step {
    /// Writes the low bytes that change, usually one.
    fn count(&mut self, store: &mut Store, items: u64) -> Result<()> {
        let (mut old, mut new) = (std::mem::replace(&mut self.items, items), items);
        for at in self.end - COUNT_BYTES..self.end {
            if old == new {
                break;
            }
            store.set_page_byte(&cell_of(self.page), at, new as u8)?;
            (old, new) = (old >> 8, new >> 8);
        }
        Ok(())
    }
}

fn new_page(store: &mut Store, bytes: &[u8]) -> Result<Child> {
    let page = store.header.new_ids(1);
    store.put_cell(&cell_of(page), bytes)?;
    Ok(Child { page, items: items_in(bytes) })
}
