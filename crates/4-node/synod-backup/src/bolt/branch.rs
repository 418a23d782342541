//! A branch page that is being filled: the first key of each page below, and that page.
//!
//! bbolt wants two pages at least below each branch, or it fails when it later takes keys out there. So a
//! full one is written without its last entry, which begins the next.

use std::io::{self, Write};

use super::PAGE_BYTES;
use super::page::{ELEMENT_BYTES, HEADER_BYTES, PageId, PageKind, PageWriter};

/// One page below.
#[derive(Clone, Debug)]
pub(super) struct Entry {
    pub first_key: Vec<u8>,
    pub page: PageId,
}

/// Entries that will be one page.
#[derive(Default, Debug)]
pub(super) struct Branch {
    entries: Vec<Entry>,
    key_bytes: usize,
    /// Whether a page of this level was written before.
    has_siblings: bool,
}

impl Branch {
    /// Adds a page below; what comes back is a page of this level that was full, for the level above.
    pub fn push<W: Write>(
        &mut self,
        entry: Entry,
        pages: &mut PageWriter<W>,
    ) -> io::Result<Option<Entry>> {
        let used = HEADER_BYTES + self.entries.len() * ELEMENT_BYTES + self.key_bytes;
        let is_full = used + ELEMENT_BYTES + entry.first_key.len() > PAGE_BYTES;
        let mut full = None;
        if is_full && self.entries.len() > 2 {
            let last = self.entries.pop();
            full = Some(self.write(pages)?);
            last.into_iter().for_each(|entry| self.add(entry));
        }
        self.add(entry);
        Ok(full)
    }

    /// What the level above is told at the end: the page of this level, or the only one below. There is an
    /// entry.
    pub fn finish<W: Write>(mut self, pages: &mut PageWriter<W>) -> io::Result<Entry> {
        match self.entries.pop() {
            Some(only) if self.entries.is_empty() && !self.has_siblings => Ok(only),
            last => {
                self.entries.extend(last);
                self.write(pages)
            }
        }
    }

    fn add(&mut self, entry: Entry) {
        self.key_bytes += entry.first_key.len();
        self.entries.push(entry);
    }

    fn write<W: Write>(&mut self, pages: &mut PageWriter<W>) -> io::Result<Entry> {
        let count = self.entries.len();
        let mut heads = Vec::with_capacity(count * ELEMENT_BYTES);
        let mut keys = Vec::with_capacity(self.key_bytes);
        for (number, entry) in self.entries.iter().enumerate() {
            let at = (count - number) * ELEMENT_BYTES + keys.len();
            // Keys of a branch are few and short.
            heads.extend_from_slice(&(at as u32).to_le_bytes());
            heads.extend_from_slice(&(entry.first_key.len() as u32).to_le_bytes());
            heads.extend_from_slice(&entry.page.0.to_le_bytes());
            keys.extend_from_slice(&entry.first_key);
        }
        let page = pages.write(PageKind::Branch, count, &[&heads, &keys])?;
        self.has_siblings = true;
        self.key_bytes = 0;
        let first_key = self.entries.drain(..).next().map(|entry| entry.first_key);
        Ok(Entry { first_key: first_key.unwrap_or_default(), page })
    }
}
