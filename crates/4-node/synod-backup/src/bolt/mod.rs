//! bbolt's file format, version 2: a B+tree in pages, with a tree of its own for each bucket.
//!
//! Written here from the first key to the last in one go, read in the same order; there is no changing of a
//! file. `docs/formats/snapshot.md` says what of the format is relied on.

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
pub use writer::{BucketWriter, DatabaseWriter, Shape};

#[cfg(test)]
mod tests;

/// Size of the pages that are written: that of etcd on most machines.
pub const PAGE_BYTES: usize = 4096;
