//! The meta pages 0 and 1, which hold the root page and the page count. bbolt writes them alternately, and
//! uses the valid one with the higher transaction ID.

use super::page::{HEADER_BYTES, PageId, u32_at, u64_at};

/// The fields of a meta page.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Meta {
    pub page_bytes: u32,
    /// Root of the tree that holds the buckets.
    pub root: PageId,
    /// The page that lists the free pages.
    pub free_list: PageId,
    /// The high-water mark: all page IDs are lower.
    pub end: PageId,
    pub transaction: u64,
}

/// The used part of a meta page.
pub(super) const META_BYTES: usize = HEADER_BYTES + CONTENT_BYTES;

/// Includes the checksum.
const CONTENT_BYTES: usize = 64;
const CHECKED_BYTES: usize = 56;
const MAGIC: u32 = 0xED0C_DAED;
const VERSION: u32 = 2;

impl Meta {
    pub fn encode(&self) -> [u8; CONTENT_BYTES] {
        let mut bytes = [0; CONTENT_BYTES];
        let mut put = |at: usize, part: &[u8]| bytes[at..at + part.len()].copy_from_slice(part);
        put(0, &MAGIC.to_le_bytes());
        put(4, &VERSION.to_le_bytes());
        put(8, &self.page_bytes.to_le_bytes());
        put(16, &self.root.0.to_le_bytes());
        put(32, &self.free_list.0.to_le_bytes());
        put(40, &self.end.0.to_le_bytes());
        put(48, &self.transaction.to_le_bytes());
        let checksum = fnv(&bytes[..CHECKED_BYTES]);
        bytes[CHECKED_BYTES..].copy_from_slice(&checksum.to_le_bytes());
        bytes
    }

    /// Decodes a page's first [`META_BYTES`]; `None` if it is not a valid meta page.
    pub fn decode(page: &[u8]) -> Option<Self> {
        let bytes = page.get(HEADER_BYTES..META_BYTES)?;
        let is_valid = u32_at(bytes, 0) == MAGIC
            && u32_at(bytes, 4) == VERSION
            && u64_at(bytes, CHECKED_BYTES) == fnv(&bytes[..CHECKED_BYTES]);
        is_valid.then(|| Meta {
            page_bytes: u32_at(bytes, 8),
            root: PageId(u64_at(bytes, 16)),
            free_list: PageId(u64_at(bytes, 32)),
            end: PageId(u64_at(bytes, 40)),
            transaction: u64_at(bytes, 48),
        })
    }
}

/// FNV-1a of 64 bits.
fn fnv(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
        (hash ^ u64::from(*byte)).wrapping_mul(0x0000_0100_0000_01b3)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_head_comes_back_and_one_with_a_wrong_byte_does_not() {
        let meta = Meta {
            page_bytes: 4096,
            root: PageId(7),
            free_list: PageId(2),
            end: PageId(9),
            transaction: 3,
        };
        let page = [&[0; HEADER_BYTES][..], &meta.encode()].concat();
        assert_eq!(Meta::decode(&page), Some(meta));
        for at in [HEADER_BYTES, HEADER_BYTES + 40, META_BYTES - 1] {
            let mut page = page.clone();
            page[at] ^= 1;
            assert_eq!(Meta::decode(&page), None, "{at}");
        }
        assert_eq!(Meta::decode(&page[..META_BYTES - 1]), None);
    }
}
