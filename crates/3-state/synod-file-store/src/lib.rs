//! The state machines of files.
//!
//! One [`Index`] maps paths to contents, and several [`ChunkStore`]s hold the contents. The index records an
//! ID before any chunk has it, and forgets the ID only after all stores have deleted its chunks and refuse
//! further ones. In between, the ID is exactly one of an open upload, a part, a file, or garbage.

mod chunks;
mod fence;
mod id_range;
mod index;
mod records;
#[cfg(test)]
mod tests;

pub use chunks::{
    BlockKey, ChunkCommand, ChunkKey, ChunkPlace, ChunkQuery, ChunkReader, ChunkStore,
};
pub use fence::Fence;
pub use id_range::IdRange;
pub use index::{
    Attempt, Backlog, BucketReport, Expiry, ExpiryPage, ExpiryStep, Index, IndexActivity,
    IndexCommand, IndexQuery, Piece, TEAM_ENTRY_BYTES, top_directory,
};
