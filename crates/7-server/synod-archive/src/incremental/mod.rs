//! Incremental backups. The data is in *pieces*, which are files that never change and that backups share. A
//! backup file lists all its pieces, so it depends on no other backup file.
//!
//! The process that stores a backup decides what to read: `base` compares the cluster with the last backup,
//! `save` asks a node for the rest with a `request`, and `retention` deletes unused pieces.

mod base;
mod entry;
mod pieces;
mod reader;
mod request;
mod retention;
mod save;
#[cfg(test)]
mod tests;
mod writer;

pub(crate) use entry::Entry;
pub(crate) use pieces::{PieceSizes, Pieces};
pub(crate) use reader::PieceReader;
pub use request::{Source, VIEWS_PATH, ViewRead, ViewRequest};
pub use retention::Collected;
