//! The commands in a chunk partition's log entries, and its queries. Each returns an encoded
//! `Result<T, FileError>`.

use std::ops::RangeInclusive;

use synod_base::wire;
use synod_request::files::{Chunk, ContentId, Layout};

use crate::{Fence, IdRange};

/// A change to a partition. It may be repeated or delayed, and returns `true`.
#[derive(Clone, Debug)]
pub enum ChunkCommand {
    /// Shows that a new partition commits.
    Noop,
    /// The proposer has verified the checksum. A stored chunk never changes.
    Write { key: ChunkKey, chunk: Chunk },
    /// Deletes all chunks with these IDs, which the fence covers.
    Delete { ids: Vec<IdRange>, fence: Fence },
}

/// A linearizable read.
#[derive(Clone, Copy, Debug)]
pub enum ChunkQuery {
    /// Returns an `Option` of the chunk.
    Read(ChunkKey),
    /// Returns how many chunks of a file of this size are stored here with the right length.
    Count { id: ContentId, size_bytes: u64, layout: Layout },
}

/// One block of a file.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct BlockKey {
    pub id: ContentId,
    pub number: u64,
}

impl BlockKey {
    /// The index of its partition. Consecutive blocks, and consecutive files, get different ones.
    #[must_use]
    pub fn partition(self, partition_count: usize) -> usize {
        (self.id.0.wrapping_add(self.number) % partition_count as u64) as usize
    }

    pub(super) fn all_of(ids: IdRange) -> RangeInclusive<Self> {
        BlockKey { id: ids.first, number: 0 }..=BlockKey { id: ids.last, number: u64::MAX }
    }
}

/// One chunk of a file.
#[derive(Clone, Copy, Debug)]
pub struct ChunkKey {
    pub block: BlockKey,
    /// Counted from the start of the file.
    pub index: u64,
}

impl ChunkKey {
    /// Finds the chunk's block.
    #[must_use]
    pub fn new(id: ContentId, layout: Layout, index: u64) -> Self {
        ChunkKey { block: BlockKey { id, number: index / layout.chunks_per_block }, index }
    }
}

wire!(enum ChunkCommand { 0 => Noop, 1 => Write { key, chunk }, 2 => Delete { ids, fence } });
wire!(enum ChunkQuery { 0 => Read(key), 1 => Count { id, size_bytes, layout } });
wire!(struct BlockKey { id, number });
wire!(struct ChunkKey { block, index });
