//! Builds branch pages, which hold the first key and page ID of each child.
//!
//! bbolt needs at least two children per branch, or later deletions fail. A full branch is therefore
//! written without its last entry, which starts the next one.

use std::io::{self, Write};

use super::PAGE_BYTES;
use super::page::{ELEMENT_BYTES, HEADER_BYTES, PageId, PageKind, PageWriter};

/// A reference to a child page.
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
    /// Adds a child. If that flushes a full page, returns its entry for the parent level.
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

    /// Returns the last entry for the parent level: this level's page, or its only child. Must not be
    /// empty.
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
        let mut headers = Vec::with_capacity(count * ELEMENT_BYTES);
        let mut keys = Vec::with_capacity(self.key_bytes);
        for (number, entry) in self.entries.iter().enumerate() {
            let at = (count - number) * ELEMENT_BYTES + keys.len();
            // The casts cannot overflow: a branch's keys are few and short.
            headers.extend_from_slice(&(at as u32).to_le_bytes());
            headers.extend_from_slice(&(entry.first_key.len() as u32).to_le_bytes());
            headers.extend_from_slice(&entry.page.0.to_le_bytes());
            keys.extend_from_slice(&entry.first_key);
        }
        let page = pages.write(PageKind::Branch, count, &[&headers, &keys])?;
        self.has_siblings = true;
        self.key_bytes = 0;
        let first_key = self.entries.drain(..).next().map(|entry| entry.first_key);
        Ok(Entry { first_key: first_key.unwrap_or_default(), page })
    }
}
