//! bbolt's file format, version 2: a B+tree in pages, with a tree of its own for each bucket.
//!
//! Files are written and read sequentially in key order, and never modified. `docs/formats/snapshot.md`
//! lists the parts of the format that Synod relies on.

mod branch;
mod database;
mod leaf;
mod meta;
mod page;
mod tree;
mod walk;
mod writer;

pub use database::{Bucket, Database, DatabaseError, ReadAt};
pub use walk::{Step, Visit};
pub use writer::{BucketWriter, DatabaseWriter, Layout};

#[cfg(test)]
mod tests;

/// Size of the pages that are written: that of etcd on most machines.
pub const PAGE_BYTES: usize = 4096;
