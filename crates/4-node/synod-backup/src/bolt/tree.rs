//! Bulk-loads a B+tree bottom-up from sorted keys. Each page is written once, when it is full, so only one
//! page per level is in memory.

use std::io::{self, Write};

use super::branch::{Branch, Entry};
use super::leaf::{Leaf, ValueKind};
use super::page::{PageId, PageWriter};

/// A tree that is being written.
#[derive(Default, Debug)]
pub(super) struct Tree {
    leaf: Leaf,
    /// The lowest level first. Only the highest has no page that is written already.
    branches: Vec<Branch>,
    last_key: Option<Vec<u8>>,
}

impl Tree {
    /// Appends a key, which must be greater than all previous ones.
    pub fn put<W: Write>(
        &mut self,
        pages: &mut PageWriter<W>,
        kind: ValueKind,
        key: &[u8],
        value: &[u8],
    ) -> io::Result<()> {
        let last_key = self.last_key.get_or_insert_default();
        assert!(**last_key < *key, "keys of a bucket are not empty and come in their order");
        last_key.clear();
        last_key.extend_from_slice(key);
        if !self.leaf.has_room(key.len() + value.len()) {
            self.end_leaf(pages)?;
        }
        self.leaf.push(kind, key, value)
    }

    /// Writes the remaining pages and returns the root.
    pub fn finish<W: Write>(mut self, pages: &mut PageWriter<W>) -> io::Result<PageId> {
        if self.branches.is_empty() {
            // The only leaf, which may be empty.
            return self.leaf.write(pages);
        }
        if !self.leaf.is_empty() {
            self.end_leaf(pages)?;
        }
        let mut level = 0;
        loop {
            let entry = std::mem::take(&mut self.branches[level]).finish(pages)?;
            level += 1;
            if level == self.branches.len() {
                return Ok(entry.page);
            }
            self.push(pages, level, entry)?;
        }
    }

    fn end_leaf<W: Write>(&mut self, pages: &mut PageWriter<W>) -> io::Result<()> {
        let page = self.leaf.write(pages)?;
        self.push(pages, 0, Entry { first_key: self.leaf.first_key().to_vec(), page })
    }

    /// Adds a child at `level`, and propagates full pages upward.
    fn push<W: Write>(
        &mut self,
        pages: &mut PageWriter<W>,
        mut level: usize,
        mut entry: Entry,
    ) -> io::Result<()> {
        loop {
            if level == self.branches.len() {
                self.branches.push(Branch::default());
            }
            match self.branches[level].push(entry, pages)? {
                Some(full) => entry = full,
                None => return Ok(()),
            }
            level += 1;
        }
    }
}
