//! Builds leaf pages from sorted keys and values.

use std::io::{self, Write};

use super::PAGE_BYTES;
use super::page::{ELEMENT_BYTES, HEADER_BYTES, PageId, PageKind, PageWriter};

/// The type of a leaf element.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum ValueKind {
    Plain,
    /// A bucket header: root page and sequence number.
    Bucket,
}

impl ValueKind {
    pub fn flags(self) -> u32 {
        match self {
            ValueKind::Plain => 0,
            ValueKind::Bucket => 1,
        }
    }
}

/// Keys and values that will be one page.
#[derive(Default, Debug)]
pub(super) struct Leaf {
    elements: Vec<(u32, u32, u32)>,
    data: Vec<u8>,
    first_key: Vec<u8>,
}

impl Leaf {
    /// Whether an element of this size fits. An empty leaf accepts any size.
    pub fn has_room(&self, bytes: usize) -> bool {
        let used = HEADER_BYTES + self.elements.len() * ELEMENT_BYTES + self.data.len();
        self.elements.is_empty() || used + ELEMENT_BYTES + bytes <= PAGE_BYTES
    }

    pub fn push(&mut self, kind: ValueKind, key: &[u8], value: &[u8]) -> io::Result<()> {
        let length = |bytes: &[u8]| {
            u32::try_from(bytes.len())
                .map_err(|_| io::Error::other("the data exceeds the bbolt page limit of 4 GiB"))
        };
        if self.elements.is_empty() {
            self.first_key.clear();
            self.first_key.extend_from_slice(key);
        }
        self.elements.push((kind.flags(), length(key)?, length(value)?));
        self.data.extend_from_slice(key);
        self.data.extend_from_slice(value);
        Ok(())
    }

    /// Writes the page and resets the leaf. `first_key` stays valid until the next push.
    pub fn write<W: Write>(&mut self, pages: &mut PageWriter<W>) -> io::Result<PageId> {
        let count = self.elements.len();
        let mut headers = Vec::with_capacity(count * ELEMENT_BYTES);
        let mut data_at = 0;
        for (number, (flags, key, value)) in self.elements.drain(..).enumerate() {
            // The key's offset is relative to its element header.
            let at = (count - number) * ELEMENT_BYTES + data_at;
            let at = u32::try_from(at)
                .map_err(|_| io::Error::other("the data exceeds the bbolt page limit of 4 GiB"))?;
            for field in [flags, at, key, value] {
                headers.extend_from_slice(&field.to_le_bytes());
            }
            data_at += key as usize + value as usize;
        }
        let id = pages.write(PageKind::Leaf, count, &[&headers, &self.data])?;
        self.data.clear();
        Ok(id)
    }

    /// The first key of the current page, or of the one just written.
    pub fn first_key(&self) -> &[u8] {
        &self.first_key
    }

    pub fn is_empty(&self) -> bool {
        self.elements.is_empty()
    }
}
