//! Writes a database sequentially.
//!
//! The meta pages come first but refer to the last page, so writing takes two passes. The first discards
//! its output and yields the [`Layout`], which also gives the file's length in advance.

use std::io::{self, Write};

use super::PAGE_BYTES;
use super::leaf::ValueKind;
use super::meta::Meta;
use super::page::{PageId, PageKind, PageWriter};
use super::tree::Tree;

/// A database's root page and page count. Use the default for the first pass.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Layout {
    root: PageId,
    end: PageId,
}

impl Layout {
    /// Length of the file.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.end.0 * PAGE_BYTES as u64
    }
}

/// Writes one database, bucket by bucket.
pub struct DatabaseWriter<W> {
    pages: PageWriter<W>,
    buckets: Tree,
}

impl<W: Write> DatabaseWriter<W> {
    /// Writes the meta pages for `layout`, and an empty free list.
    pub fn begin(out: W, layout: Layout) -> io::Result<Self> {
        let mut pages = PageWriter::new(out);
        // Readers use the meta page with the higher transaction ID.
        for transaction in [2, 1] {
            let meta = Meta {
                page_bytes: PAGE_BYTES as u32,
                root: layout.root,
                free_list: PageId(2),
                end: layout.end,
                transaction,
            };
            pages.write(PageKind::Meta, 0, &[&meta.encode()])?;
        }
        pages.write(PageKind::FreeList, 0, &[])?;
        Ok(DatabaseWriter { pages, buckets: Tree::default() })
    }

    /// Starts a bucket. Buckets must be written in name order.
    pub fn bucket<'a>(&'a mut self, name: &'a str) -> BucketWriter<'a, W> {
        BucketWriter { database: self, name, keys: Tree::default() }
    }

    /// Writes the root bucket and returns the actual layout.
    pub fn finish(mut self) -> io::Result<Layout> {
        let root = self.buckets.finish(&mut self.pages)?;
        Ok(Layout { root, end: self.pages.next() })
    }
}

/// Writes one bucket, which becomes part of the database when it is finished.
pub struct BucketWriter<'a, W> {
    database: &'a mut DatabaseWriter<W>,
    name: &'a str,
    keys: Tree,
}

impl<W: Write> BucketWriter<'_, W> {
    /// Appends a key, which must be greater than all previous ones.
    pub fn put(&mut self, key: &[u8], value: &[u8]) -> io::Result<()> {
        self.keys.put(&mut self.database.pages, ValueKind::Plain, key, value)
    }

    /// Writes the remaining pages and adds the bucket to the database.
    pub fn finish(self) -> io::Result<()> {
        let DatabaseWriter { pages, buckets } = self.database;
        let root = self.keys.finish(pages)?;
        // The root page, and a sequence number that etcd does not use.
        let mut value = [0; 16];
        value[..8].copy_from_slice(&root.0.to_le_bytes());
        buckets.put(pages, ValueKind::Bucket, self.name.as_bytes(), &value)
    }
}
