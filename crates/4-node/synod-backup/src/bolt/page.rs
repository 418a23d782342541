//! The page layout: a 16-byte header, element headers, then their data. Content that does not fit continues
//! in overflow pages.

use std::io::{self, Write};

use super::PAGE_BYTES;

/// Number of a page in its file.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub(super) struct PageId(pub u64);

/// What a page holds.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum PageKind {
    /// Keys and child page IDs.
    Branch,
    /// Keys and values.
    Leaf,
    /// The root page ID and the page count.
    Meta,
    /// The IDs of reusable pages.
    FreeList,
}

impl PageKind {
    pub fn flags(self) -> u16 {
        match self {
            PageKind::Branch => 0x01,
            PageKind::Leaf => 0x02,
            PageKind::Meta => 0x04,
            PageKind::FreeList => 0x10,
        }
    }
}

/// The first bytes of a page.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct PageHeader {
    pub id: PageId,
    pub flags: u16,
    /// The number of elements.
    pub count: u16,
    /// The number of additional pages that follow this one.
    pub overflow: u32,
}

/// Length of a header, and of an element of a branch or a leaf.
pub(super) const HEADER_BYTES: usize = 16;
pub(super) const ELEMENT_BYTES: usize = 16;

impl PageHeader {
    pub fn encode(&self) -> [u8; HEADER_BYTES] {
        let mut bytes = [0; HEADER_BYTES];
        bytes[..8].copy_from_slice(&self.id.0.to_le_bytes());
        bytes[8..10].copy_from_slice(&self.flags.to_le_bytes());
        bytes[10..12].copy_from_slice(&self.count.to_le_bytes());
        bytes[12..].copy_from_slice(&self.overflow.to_le_bytes());
        bytes
    }

    /// `bytes` must have at least `HEADER_BYTES`.
    pub fn decode(bytes: &[u8]) -> Self {
        PageHeader {
            id: PageId(u64_at(bytes, 0)),
            flags: u16::from_le_bytes([bytes[8], bytes[9]]),
            count: u16::from_le_bytes([bytes[10], bytes[11]]),
            overflow: u32_at(bytes, 12),
        }
    }
}

/// Writes pages sequentially and assigns their IDs.
pub(super) struct PageWriter<W> {
    out: W,
    next: PageId,
}

impl<W: Write> PageWriter<W> {
    pub fn new(out: W) -> Self {
        PageWriter { out, next: PageId(0) }
    }

    /// The page that is written next.
    pub fn next(&self) -> PageId {
        self.next
    }

    /// Writes a page with `count` elements, padded with zeros.
    pub fn write(&mut self, kind: PageKind, count: usize, parts: &[&[u8]]) -> io::Result<PageId> {
        let id = self.next;
        let bytes = HEADER_BYTES + parts.iter().map(|part| part.len()).sum::<usize>();
        let pages = bytes.div_ceil(PAGE_BYTES);
        let (Ok(count), Ok(overflow)) = (u16::try_from(count), u32::try_from(pages - 1)) else {
            return Err(io::Error::other("the data exceeds the capacity of a bbolt page"));
        };
        let header = PageHeader { id, flags: kind.flags(), count, overflow };
        self.out.write_all(&header.encode())?;
        for part in parts {
            self.out.write_all(part)?;
        }
        self.out.write_all(&ZEROS[..pages * PAGE_BYTES - bytes])?;
        self.next = PageId(id.0 + pages as u64);
        Ok(id)
    }
}

static ZEROS: [u8; PAGE_BYTES] = [0; PAGE_BYTES];

/// Reads a little-endian integer. The caller must have checked the bounds.
pub(super) fn u32_at(bytes: &[u8], at: usize) -> u32 {
    let mut number = [0; 4];
    number.copy_from_slice(&bytes[at..at + 4]);
    u32::from_le_bytes(number)
}

/// Reads a little-endian integer. The caller must have checked the bounds.
pub(super) fn u64_at(bytes: &[u8], at: usize) -> u64 {
    let mut number = [0; 8];
    number.copy_from_slice(&bytes[at..at + 8]);
    u64::from_le_bytes(number)
}
