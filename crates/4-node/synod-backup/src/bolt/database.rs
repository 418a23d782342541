//! Reads a database. Meta pages, buckets and pages are untrusted, and validated before use.

use std::io;

use thiserror::Error;

use super::meta::{META_BYTES, Meta};
use super::page::{ELEMENT_BYTES, HEADER_BYTES, PageHeader, PageId, PageKind, u32_at, u64_at};

/// A source of bytes with random access.
pub trait ReadAt {
    /// The total length in bytes.
    fn length(&self) -> u64;

    /// Fills `into` from `offset`. A short read is an error.
    fn read_at(&self, offset: u64, into: &mut [u8]) -> io::Result<()>;
}

impl ReadAt for [u8] {
    fn length(&self) -> u64 {
        self.len() as u64
    }

    fn read_at(&self, offset: u64, into: &mut [u8]) -> io::Result<()> {
        let from = usize::try_from(offset).unwrap_or(usize::MAX);
        let part = from.checked_add(into.len()).and_then(|to| self.get(from..to));
        into.copy_from_slice(part.ok_or(io::ErrorKind::UnexpectedEof)?);
        Ok(())
    }
}

/// Why a database cannot be read.
#[derive(Debug, Error)]
pub enum DatabaseError {
    #[error("cannot be read: {0}")]
    Io(#[from] io::Error),
    /// Neither meta page is valid.
    #[error("is not a bbolt database: neither of its two meta pages is valid")]
    NoHead,
    /// The file is shorter than its meta page specifies.
    #[error("is truncated: it has {there} bytes, but its meta page specifies {expected}")]
    Short {
        /// The actual length in bytes.
        there: u64,
        /// The required length in bytes.
        expected: u64,
    },
    /// A page failed validation.
    #[error("is corrupt: page {page} {why}")]
    Page { page: u64, why: &'static str },
}

/// An open database.
pub struct Database<'a> {
    source: &'a dyn ReadAt,
    page_bytes: u64,
    root: PageId,
    end: PageId,
}

/// A bucket: the tree of its keys.
#[derive(Clone, Debug)]
pub struct Bucket(pub(super) Root);

#[derive(Clone, Debug)]
pub(super) enum Root {
    Page(PageId),
    /// A small bucket is stored inside its parent's value.
    Inline(Vec<u8>),
}

/// A page with its elements.
pub(super) struct Page {
    pub id: PageId,
    pub kind: PageKind,
    pub count: usize,
    bytes: Vec<u8>,
}

impl<'a> Database<'a> {
    /// Reads the meta pages. Bytes after the end of the database are ignored.
    pub fn open(source: &'a dyn ReadAt) -> Result<Self, DatabaseError> {
        let meta = read_meta(source)?.ok_or(DatabaseError::NoHead)?;
        let page_bytes = u64::from(meta.page_bytes);
        let (there, expected) = (source.length(), meta.end.0.saturating_mul(page_bytes));
        if there < expected {
            return Err(DatabaseError::Short { there, expected });
        }
        Ok(Database { source, page_bytes, root: meta.root, end: meta.end })
    }

    /// Length of the database, in bytes.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.end.0 * self.page_bytes
    }

    /// The tree that holds the buckets.
    pub(super) fn buckets_root(&self) -> Bucket {
        Bucket(Root::Page(self.root))
    }

    /// Includes the meta pages.
    pub(super) fn page_count(&self) -> u64 {
        self.end.0
    }

    /// Reads a page and its overflow pages.
    pub(super) fn page(&self, id: PageId) -> Result<Page, DatabaseError> {
        let corrupt = |why| DatabaseError::Page { page: id.0, why };
        if id.0 < 2 || id >= self.end {
            return Err(corrupt("is out of range"));
        }
        let offset = id.0 * self.page_bytes;
        let mut bytes = vec![0; self.page_bytes as usize];
        self.source.read_at(offset, &mut bytes)?;
        let header = PageHeader::decode(&bytes);
        if header.id != id {
            return Err(corrupt("has the wrong page number in its header"));
        }
        let run_bytes = (u64::from(header.overflow) + 1) * self.page_bytes;
        if run_bytes > MAX_RUN_BYTES || offset + run_bytes > self.bytes() {
            return Err(corrupt("has an invalid length"));
        }
        if header.overflow > 0 {
            bytes.resize(run_bytes as usize, 0);
            let read = self.page_bytes as usize;
            self.source.read_at(offset + self.page_bytes, &mut bytes[read..])?;
        }
        Page::new(id, bytes)
    }
}

impl Page {
    /// Accepts only branch and leaf pages.
    pub fn new(id: PageId, bytes: Vec<u8>) -> Result<Self, DatabaseError> {
        let corrupt = |why| DatabaseError::Page { page: id.0, why };
        if bytes.len() < HEADER_BYTES {
            return Err(corrupt("has a truncated header"));
        }
        let header = PageHeader::decode(&bytes);
        let kinds = [PageKind::Branch, PageKind::Leaf];
        let kind = kinds.into_iter().find(|kind| kind.flags() == header.flags);
        let kind = kind.ok_or_else(|| corrupt("is not a branch or leaf page"))?;
        let count = usize::from(header.count);
        if HEADER_BYTES + count * ELEMENT_BYTES > bytes.len() {
            return Err(corrupt("has more keys than fit in the page"));
        }
        Ok(Page { id, kind, count, bytes })
    }

    /// Returns a branch element's key and child page.
    pub fn branch(&self, number: usize) -> Result<(&[u8], PageId), DatabaseError> {
        let at = HEADER_BYTES + number * ELEMENT_BYTES;
        let key_at = at + u32_at(&self.bytes, at) as usize;
        let key = self.part(key_at, u32_at(&self.bytes, at + 4))?;
        Ok((key, PageId(u64_at(&self.bytes, at + 8))))
    }

    /// A key, whether its value is a bucket, and its value.
    pub fn leaf(&self, number: usize) -> Result<(&[u8], bool, &[u8]), DatabaseError> {
        let at = HEADER_BYTES + number * ELEMENT_BYTES;
        let key_at = at + u32_at(&self.bytes, at + 4) as usize;
        let key = self.part(key_at, u32_at(&self.bytes, at + 8))?;
        let value = self.part(key_at + key.len(), u32_at(&self.bytes, at + 12))?;
        Ok((key, u32_at(&self.bytes, at) & 1 == 1, value))
    }

    fn part(&self, from: usize, length: u32) -> Result<&[u8], DatabaseError> {
        let part = self.bytes.get(from..from + length as usize);
        part.ok_or(DatabaseError::Page {
            page: self.id.0,
            why: "has an element that extends past the end of the page",
        })
    }
}

/// The newest valid meta page. If the first is corrupt, the second is searched for at every page size.
fn read_meta(source: &dyn ReadAt) -> Result<Option<Meta>, DatabaseError> {
    let read = |offset: u64| -> Result<Option<Meta>, DatabaseError> {
        let mut bytes = [0; META_BYTES];
        if offset + META_BYTES as u64 > source.length() {
            return Ok(None);
        }
        source.read_at(offset, &mut bytes)?;
        Ok(Meta::decode(&bytes).filter(is_valid))
    };
    let first = read(0)?;
    let seconds = match first {
        Some(first) => vec![u64::from(first.page_bytes)],
        None => PAGE_SIZES.map(|shift| 1 << shift).collect(),
    };
    let mut newest = first;
    for offset in seconds {
        let second = read(offset)?.filter(|second| u64::from(second.page_bytes) == offset);
        if second.map(|meta| meta.transaction) > newest.map(|meta| meta.transaction) {
            newest = second;
        }
    }
    Ok(newest)
}

fn is_valid(meta: &Meta) -> bool {
    let has_known_size = PAGE_SIZES.contains(&meta.page_bytes.trailing_zeros());
    meta.page_bytes.is_power_of_two() && has_known_size && meta.end.0 < u64::MAX >> 24
}

/// Exponents of the page sizes that operating systems use: 512 bytes to 64 KiB.
const PAGE_SIZES: std::ops::RangeInclusive<u32> = 9..=16;

/// Bounds a page with its overflow. Only large values overflow, and such a page has at most four.
const MAX_RUN_BYTES: u64 = 64 * 1024 * 1024;
