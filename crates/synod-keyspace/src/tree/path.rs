//! The way from a tree's root to one place in a leaf, and what a change there does to the pages on it.

use std::ops::Range;

use bytes::Bytes;

use super::page::{COUNT_BYTES, Child, EMPTY, Growth, cell_of, division, entries, items_in};
use super::{Tree, page_of};
use crate::fail::Result;
use crate::store::Store;

#[derive(Clone, Copy)]
pub(super) enum Seek<'a> {
    Key(&'a [u8]),
    Rank(u64),
}

pub(super) struct Path {
    above: Vec<Step>,
    pub leaf: u64,
    /// The bytes of the item; empty, where it would be, if there is none.
    pub span: Range<usize>,
    value_bytes: usize,
    /// Items before it in the tree, and in its leaf.
    pub rank: u64,
    pub in_leaf: u64,
    is_last: bool,
}

/// The entry of a page through which the way goes.
struct Step {
    page: u64,
    span: Range<usize>,
    items: u64,
}

impl Tree {
    pub(super) fn find(self, store: &mut Store, seek: Seek<'_>) -> Result<Path> {
        let (mut above, mut at, mut rank, mut is_last) = (Vec::new(), self.0, 0, true);
        let mut page = page_of(store, at)?;
        while page[0] > 0 {
            let mut all = entries(page);
            let mut chosen = all.next().expect("an empty page goes");
            for next in all {
                let behind = rank + chosen.child().items;
                match seek {
                    Seek::Key(key) if is_less(key, next.key) => break,
                    Seek::Rank(wanted) if wanted < behind => break,
                    _ => (chosen, rank) = (next, behind),
                }
            }
            let child = chosen.child();
            is_last &= chosen.span.end == page.len();
            above.push(Step { page: at, span: chosen.span, items: child.items });
            at = child.page;
            page = page_of(store, at)?;
        }
        let (mut span, mut value_bytes, mut in_leaf) = (page.len()..page.len(), 0, 0);
        for entry in entries(page) {
            match seek {
                Seek::Key(key) if is_less(entry.key, key) => in_leaf += 1,
                Seek::Rank(wanted) if rank + in_leaf < wanted => in_leaf += 1,
                Seek::Key(key) if entry.key != key => {
                    span = entry.span.start..entry.span.start;
                    break;
                }
                _ => {
                    (span, value_bytes) = (entry.span, entry.value.len());
                    break;
                }
            }
        }
        is_last &= span.start == page.len();
        Ok(Path { above, leaf: at, span, value_bytes, rank: rank + in_leaf, in_leaf, is_last })
    }
}

impl Path {
    pub fn value(&self, store: &mut Store) -> Result<Option<Bytes>> {
        if self.span.is_empty() {
            return Ok(None);
        }
        store.spend(self.value_bytes)?;
        let value = &page_of(store, self.leaf)?[self.span.end - self.value_bytes..self.span.end];
        Ok(Some(Bytes::copy_from_slice(value)))
    }

    /// These entries take the place of `span`, which makes so many items more.
    pub fn replace(mut self, store: &mut Store, bytes: &[u8], more: i64) -> Result<()> {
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
        if more < 0 { self.prune(store) } else { self.divide(store, growth) }
    }

    fn divide(mut self, store: &mut Store, growth: Growth) -> Result<()> {
        let mut at = self.leaf;
        loop {
            let page = page_of(store, at)?;
            let Some((cut, key)) = division(page, growth) else { return Ok(()) };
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
            store.splice(&cell_of(at), parent.span.end..parent.span.end, &child.entry(&key))?;
        }
    }

    fn prune(mut self, store: &mut Store) -> Result<()> {
        let mut at = self.leaf;
        while page_of(store, at)?.len() == 1 {
            store.delete_cell(&cell_of(at))?;
            let Some(parent) = self.above.pop() else { return Ok(()) };
            at = parent.page;
            store.splice(&cell_of(at), parent.span, &[])?;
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
    fn count(&mut self, store: &mut Store, items: u64) -> Result<()> {
        self.items = items;
        let span = self.span.end - COUNT_BYTES..self.span.end;
        store.splice(&cell_of(self.page), span, &items.to_le_bytes()[..COUNT_BYTES])
    }
}

fn new_page(store: &mut Store, bytes: &[u8]) -> Result<Child> {
    let page = store.head.new_ids(1);
    store.put_cell(&cell_of(page), bytes)?;
    Ok(Child { page, items: items_in(bytes) })
}

/// Most keys differ in their first bytes, and need no call of `memcmp`.
#[inline(always)]
fn is_less(mut a: &[u8], mut b: &[u8]) -> bool {
    for _ in 0..4 {
        match (a.split_first_chunk(), b.split_first_chunk()) {
            (Some((x, _)), Some((y, _))) if x != y => {
                return u64::from_be_bytes(*x) < u64::from_be_bytes(*y);
            }
            (Some((_, x)), Some((_, y))) => (a, b) = (x, y),
            _ => return a.iter().lt(b),
        }
    }
    a < b
}
