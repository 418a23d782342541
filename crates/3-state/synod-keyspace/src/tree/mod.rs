//! [`Tree`]: every collection is one or two counted B+trees whose pages are cells. An item is found by its
//! key or by its rank in logarithmic time, and only the pages on its way are in memory.
//!
//! Lists leave all keys empty and go by rank alone. Pages are not merged; an empty one goes.

mod overflow;
mod page;
mod path;

pub(crate) use overflow::LargeValue;

use std::ops::Range;

use bytes::Bytes;

use crate::error::{Result, ensure};
use crate::store::{ELEMENT_COST, Store};
use page::{EMPTY, cell_of, entries};
use path::Seek;

/// Identified by its root page number, which never changes. An empty tree has no page.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Tree(pub u64);

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Item {
    pub key: Bytes,
    pub value: Bytes,
}

/// Goes through a span of ranks, a leaf at a time. The tree must not change meanwhile.
pub(crate) struct Walk {
    tree: Tree,
    ranks: Range<u64>,
    is_backwards: bool,
    /// Each with whether its value is a reference to chunks.
    leaf: std::vec::IntoIter<(Item, bool)>,
}

impl Tree {
    pub fn len(self, store: &mut Store) -> Result<u64> {
        Ok(page::items_in(page_of(store, self.0)?))
    }

    pub fn is_empty(self, store: &mut Store) -> Result<bool> {
        Ok(page_of(store, self.0)? == EMPTY)
    }

    pub fn get(self, store: &mut Store, key: &[u8]) -> Result<Option<Bytes>> {
        self.find(store, Seek::Key(key))?.value(store)
    }

    /// How many items have a smaller key.
    pub fn rank(self, store: &mut Store, key: &[u8]) -> Result<u64> {
        Ok(self.find(store, Seek::Key(key))?.rank)
    }

    pub fn at(self, store: &mut Store, rank: u64) -> Result<Option<Item>> {
        self.walk(rank..rank.saturating_add(1), false).next(store)
    }

    /// Returns the previous value.
    pub fn put(self, store: &mut Store, key: &[u8], value: &[u8]) -> Result<Option<Bytes>> {
        ensure(key.len() <= MAX_KEY_BYTES, "ERR member or field name exceeds the limit of 1 MiB")?;
        let path = self.find(store, Seek::Key(key))?;
        let old = path.value(store)?;
        if old.as_deref() != Some(value) {
            path.put(store, key, value)?;
        }
        Ok(old)
    }

    /// Returns the removed value.
    pub fn remove(self, store: &mut Store, key: &[u8]) -> Result<Option<Bytes>> {
        let path = self.find(store, Seek::Key(key))?;
        let old = path.value(store)?;
        if old.is_some() {
            path.replace(store, &[], -1)?;
        }
        Ok(old)
    }

    /// Before the item of this rank, or at the end. The key must belong there.
    pub fn insert_at(self, store: &mut Store, rank: u64, key: &[u8], value: &[u8]) -> Result<()> {
        let mut path = self.find(store, Seek::Rank(rank))?;
        path.span.end = path.span.start;
        let entry = overflow::leaf_entry(store, key, value)?;
        path.replace(store, &entry, 1)
    }

    /// Ranks beyond the end are ignored, here and in the methods below.
    pub fn remove_ranks(self, store: &mut Store, mut ranks: Range<u64>) -> Result<()> {
        while !ranks.is_empty() {
            let mut path = self.find(store, Seek::Rank(ranks.start))?;
            let all = entries(page_of(store, path.leaf)?).skip(path.in_leaf as usize);
            let all = all.inspect(|entry| path.has_reference |= entry.is_reference());
            let Some((last, count)) = all.zip(1..=ranks.end - ranks.start).last() else { break };
            (path.span.end, ranks.end) = (last.span.end, ranks.end - count);
            path.replace(store, &[], -(count as i64))?;
        }
        Ok(())
    }

    pub fn walk(self, ranks: Range<u64>, is_backwards: bool) -> Walk {
        Walk { tree: self, ranks, is_backwards, leaf: Default::default() }
    }

    pub fn items(self, store: &mut Store, ranks: Range<u64>) -> Result<Vec<Item>> {
        let mut walk = self.walk(ranks, false);
        std::iter::from_fn(|| walk.next(store).transpose()).collect()
    }

    pub fn all(self, store: &mut Store) -> Result<Vec<Item>> {
        self.items(store, 0..u64::MAX)
    }

    /// Deletes its root, and gives the trees that were below.
    pub fn delete_root(self, store: &mut Store) -> Result<Vec<Tree>> {
        let page = page_of(store, self.0)?;
        let below = entries(page).take_while(|_| page[0] > 0).map(|entry| Tree(entry.child().page));
        let below = below.collect();
        if page[0] == 0 {
            overflow::delete_within(store, self.0, 0..usize::MAX)?;
        }
        store.delete_cell(&cell_of(self.0))?;
        Ok(below)
    }
}

impl Walk {
    pub fn next(&mut self, store: &mut Store) -> Result<Option<Item>> {
        Ok(match self.next_unread(store)? {
            Some((item, Some(large))) => {
                Some(Item { value: large.read(store, usize::MAX)?, ..item })
            }
            other => other.map(|(item, _)| item),
        })
    }

    /// Like `next`, but it does not read a large value. The item's own value is then meaningless.
    #[inline]
    pub fn next_unread(&mut self, store: &mut Store) -> Result<Option<(Item, Option<LargeValue>)>> {
        if self.leaf.len() == 0 && !self.ranks.is_empty() {
            self.read_leaf(store)?;
        }
        let next = if self.is_backwards { self.leaf.next_back() } else { self.leaf.next() };
        Ok(next.map(|(item, is_reference)| {
            let large = is_reference.then(|| LargeValue::of(&item.value));
            (item, large)
        }))
    }

    fn read_leaf(&mut self, store: &mut Store) -> Result<()> {
        let Range { start, end } = self.ranks;
        let path =
            self.tree.find(store, Seek::Rank(if self.is_backwards { end - 1 } else { start }))?;
        let (page, first) = (page_of(store, path.leaf)?, path.rank - path.in_leaf);
        let ranked = (first..end).zip(entries(page)).skip_while(|(rank, _)| *rank < start);
        let wanted: Vec<_> = ranked.map(|(_, entry)| entry).collect();
        let span =
            wanted.first().zip(wanted.last()).map_or(0..0, |(a, z)| a.span.start..z.span.end);
        let copy = Bytes::from([EMPTY, &page[span]].concat());
        let count = wanted.len();
        store.charge(copy.len() + count * ELEMENT_COST)?;
        let item = |key, value| Item { key: copy.slice_ref(key), value: copy.slice_ref(value) };
        self.leaf =
            Vec::from_iter(entries(&copy).map(|e| (item(e.key, e.value), e.is_reference())))
                .into_iter();
        self.ranks = if self.is_backwards { start..first } else { start + count as u64..end };
        Ok(())
    }
}

fn page_of(store: &mut Store, page: u64) -> Result<&[u8]> {
    Ok(store.page(&cell_of(page))?.unwrap_or(EMPTY))
}

/// A page has a few of them, and must fit into a frame between nodes.
const MAX_KEY_BYTES: usize = 1024 * 1024 + 64;

#[cfg(test)]
mod tests;
