//! A database on its way out, bucket by bucket, key by key.
//!
//! The head pages come first and name the last page, so a database is written twice: once to nowhere, which
//! gives its [`Shape`], and once in earnest. That also tells how long it is before the first byte leaves.

use std::io::{self, Write};

use super::PAGE_BYTES;
use super::leaf::ValueKind;
use super::meta::Meta;
use super::page::{PageId, PageKind, PageWriter};
use super::tree::Tree;

/// How large a database is, and where its root is. The default is that of one that was not written yet.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Shape {
    root: PageId,
    end: PageId,
}

impl Shape {
    /// Length of the file.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.end.0 * PAGE_BYTES as u64
    }
}

/// A database on its way out.
pub struct DatabaseWriter<W> {
    pages: PageWriter<W>,
    buckets: Tree,
}

impl<W: Write> DatabaseWriter<W> {
    /// Begins one that will have this shape.
    pub fn begin(out: W, shape: Shape) -> io::Result<Self> {
        let mut pages = PageWriter::new(out);
        // The newer of the two heads is the valid one.
        for transaction in [2, 1] {
            let meta = Meta {
                page_bytes: PAGE_BYTES as u32,
                root: shape.root,
                free_list: PageId(2),
                end: shape.end,
                transaction,
            };
            pages.write(PageKind::Meta, 0, &[&meta.encode()])?;
        }
        pages.write(PageKind::FreeList, 0, &[])?;
        Ok(DatabaseWriter { pages, buckets: Tree::default() })
    }

    /// Begins a bucket. Buckets come in the order of their names.
    pub fn bucket<'a>(&'a mut self, name: &'a str) -> BucketWriter<'a, W> {
        BucketWriter { database: self, name, keys: Tree::default() }
    }

    /// Ends it: the shape that it has.
    pub fn finish(mut self) -> io::Result<Shape> {
        let root = self.buckets.finish(&mut self.pages)?;
        Ok(Shape { root, end: self.pages.next() })
    }
}

/// A bucket on its way out. It is part of the database once it is finished.
pub struct BucketWriter<'a, W> {
    database: &'a mut DatabaseWriter<W>,
    name: &'a str,
    keys: Tree,
}

impl<W: Write> BucketWriter<'_, W> {
    /// Adds a key. They come in their order.
    pub fn put(&mut self, key: &[u8], value: &[u8]) -> io::Result<()> {
        self.keys.put(&mut self.database.pages, ValueKind::Plain, key, value)
    }

    /// Ends it.
    pub fn finish(self) -> io::Result<()> {
        let DatabaseWriter { pages, buckets } = self.database;
        let root = self.keys.finish(pages)?;
        // Its root, and a counter that etcd does not use.
        let mut value = [0; 16];
        value[..8].copy_from_slice(&root.0.to_le_bytes());
        buckets.put(pages, ValueKind::Bucket, self.name.as_bytes(), &value)
    }
}
