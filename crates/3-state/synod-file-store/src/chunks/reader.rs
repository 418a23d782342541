//! [`ChunkReader`]: reads and verifies a replica's chunks on any thread.
//!
//! A chunk never changes, so any replica that has it may serve it without asking the leader.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};

use synod_base::{lock, wire};
use synod_request::files::{Chunk, FileError};
use synod_storage::engine::EngineError;
use synod_storage::files::{FileId, FileSet, FileStore};

use super::{BlockKey, ChunkKey};

/// The chunks that one replica has written to its segment files.
pub struct ChunkReader {
    store: Arc<FileStore>,
    owner: u64,
    blocks: Mutex<BTreeMap<BlockKey, Block>>,
}

#[derive(Clone)]
pub(super) struct Block {
    pub file: u64,
    /// In the order of the segment file, which is that of their arrival.
    pub chunks: Vec<StoredChunk>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct StoredChunk {
    pub index: u64,
    pub length: u32,
    pub checksum: u32,
}

wire!(struct Block { file, chunks });
wire!(struct StoredChunk { index, length, checksum });

impl ChunkReader {
    pub(super) fn new(files: &FileSet, blocks: BTreeMap<BlockKey, Block>) -> Self {
        let (store, owner) = files.location();
        ChunkReader { store, owner, blocks: Mutex::new(blocks) }
    }

    pub(super) fn blocks(&self) -> MutexGuard<'_, BTreeMap<BlockKey, Block>> {
        lock(&self.blocks)
    }

    /// Whether this replica has the chunk.
    pub fn has(&self, key: ChunkKey) -> bool {
        self.locate(key).is_some()
    }

    /// Blocks on the disk. A damaged segment file is marked, which quarantines the replica.
    pub fn read(&self, key: ChunkKey) -> Result<Option<Chunk>, FileError> {
        let Some((file, position, stored)) = self.locate(key) else { return Ok(None) };
        let mut bytes = vec![0; stored.length as usize];
        let result = self.store.read(file, position, &mut bytes);
        let chunk = Chunk { checksum: stored.checksum, bytes: bytes.into() };
        let error = match result {
            Ok(()) if chunk.is_intact() => return Ok(Some(chunk)),
            Ok(()) => {
                EngineError::Damaged(format!("a chunk in {} fails its checksum", file.path()))
            }
            Err(error) => error,
        };
        // The block, or the whole replica, may have been deleted during the read.
        let is_in_use = self.has(key) && self.store.has_files(self.owner);
        let error = if is_in_use { self.store.note_error(file, error) } else { error };
        Err(FileError::Unavailable(error.to_string()))
    }

    fn locate(&self, key: ChunkKey) -> Option<(FileId, u64, StoredChunk)> {
        let blocks = self.blocks();
        let Block { file, chunks } = blocks.get(&key.block)?;
        let at = chunks.iter().position(|chunk| chunk.index == key.index)?;
        Some((
            FileId { owner: self.owner, number: *file },
            size_of_chunks(&chunks[..at]),
            chunks[at],
        ))
    }
}

pub(super) fn size_of_chunks(chunks: &[StoredChunk]) -> u64 {
    chunks.iter().map(|chunk| u64::from(chunk.length)).sum()
}
