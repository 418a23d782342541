//! [`ChunkStore`]: applies the commands of one partition. It is the only writer of its files and records.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use synod_base::{LogStart, Wire, wire};
use synod_request::files::{Chunk, FileError};
use synod_request::repair::{Loss, SalvageStep};
use synod_request::rows::Summary;
use synod_storage::engine::{Engine, EngineError, WriteBatch};
use synod_storage::files::FileSet;

use super::prediction::predict;
use super::reader::{Block, StoredChunk, size_of_chunks};
use super::{BlockKey, ChunkCommand, ChunkKey, ChunkQuery, ChunkReader};
use crate::records::{Records, Section};
use crate::{Fence, IdRange};

/// One replica of a chunk partition. Its methods correspond to those of a `Partition`.
pub struct ChunkStore {
    header: Header,
    files: FileSet,
    reader: Arc<ChunkReader>,
    /// Blocks with chunks that are not in their files yet. They supersede the reader's.
    unwritten: BTreeMap<BlockKey, Block>,
    /// Since the last checkpoint.
    changed: BTreeSet<BlockKey>,
    /// `stored <= checkpointed <= applied`.
    applied: LogStart,
    checkpointed: LogStart,
    stored: LogStart,
}

#[derive(Default)]
struct Header {
    last_file: u64,
    chunk_count: u64,
    size_bytes: u64,
    fence: Fence,
}

wire!(struct Header { last_file, chunk_count, size_bytes, fence });

impl ChunkStore {
    /// Loads the list of blocks. It reads no file.
    pub fn open(
        engine: Arc<dyn Engine>,
        files: FileSet,
        applied: LogStart,
    ) -> Result<Self, EngineError> {
        let records = Records::new(engine);
        Ok(ChunkStore {
            header: records.get(Section::Header, [])?.unwrap_or_default(),
            reader: Arc::new(ChunkReader::new(&files, records.load(Section::Blocks)?)),
            files,
            unwritten: BTreeMap::new(),
            changed: BTreeSet::new(),
            applied,
            checkpointed: applied,
            stored: applied,
        })
    }

    /// Call it for each log entry, before its commands.
    pub fn start_entry(&mut self, position: LogStart) {
        self.checkpoint_if_possible();
        self.applied = position;
    }

    /// A command that fails changes nothing.
    pub fn apply(&mut self, command: ChunkCommand) -> Result<bool, FileError> {
        match command {
            ChunkCommand::Noop => {}
            ChunkCommand::Write { key, chunk } => self.write(key, &chunk)?,
            ChunkCommand::Delete { ids, fence } => {
                self.header.fence.merge(&fence);
                ids.into_iter().for_each(|range| self.delete(range));
            }
        }
        Ok(true)
    }

    fn write(&mut self, key: ChunkKey, Chunk { checksum, bytes }: &Chunk) -> Result<(), FileError> {
        if self.header.fence.has_ended(key.block.id) {
            return Err(FileError::UploadClosed);
        } else if bytes.is_empty() {
            return Err(FileError::Invalid("a chunk must not be empty".into()));
        }
        let new = StoredChunk { index: key.index, length: bytes.len() as u32, checksum: *checksum };
        let mut block = self.block(key.block).unwrap_or_else(|| {
            self.header.last_file += 1;
            // Most blocks are small files, and all blocks stay in memory.
            Block { file: self.header.last_file, chunks: Vec::with_capacity(1) }
        });
        match block.chunks.iter().find(|old| old.index == key.index) {
            Some(old) if *old == new => return Ok(()),
            Some(_) => {
                return Err(FileError::Invalid("the chunk already has other contents".into()));
            }
            None => block.chunks.push(new),
        }
        self.files.buffer(block.file).extend_from_slice(bytes);
        self.header.chunk_count += 1;
        self.header.size_bytes += u64::from(new.length);
        self.unwritten.insert(key.block, block);
        self.changed.insert(key.block);
        Ok(())
    }

    fn delete(&mut self, ids: IdRange) {
        let mut blocks = BTreeMap::from_iter(
            self.reader.blocks().extract_if(BlockKey::all_of(ids), |_, _| true),
        );
        blocks.extend(self.unwritten.extract_if(BlockKey::all_of(ids), |_, _| true));
        for (key, block) in blocks {
            self.header.chunk_count -= block.chunks.len() as u64;
            self.header.size_bytes -= size_of_chunks(&block.chunks);
            self.files.remove(block.file);
            self.changed.insert(key);
        }
    }

    fn block(&self, key: BlockKey) -> Option<Block> {
        self.unwritten.get(&key).cloned().or_else(|| self.reader.blocks().get(&key).cloned())
    }

    /// Writes the applied chunks to their files, and makes them readable.
    pub fn write_files(&mut self, must_sync: bool) -> Result<(), EngineError> {
        self.files.write(must_sync)?;
        self.reader.blocks().extend(std::mem::take(&mut self.unwritten));
        let (reader, last_file) = (self.reader(), self.header.last_file);
        self.files.set_predictor(
            self.applied.index,
            Box::new(move |entries| predict(&reader, last_file, entries)),
        );
        Ok(())
    }

    fn checkpoint_if_possible(&mut self) {
        if self.checkpointed == self.applied || !self.files.can_checkpoint() {
            return;
        }
        let mut changes = WriteBatch::default();
        Section::Header.save([], Some(&self.header), &mut changes);
        for key in std::mem::take(&mut self.changed) {
            let record = self.block(key).map(|block| (key, block));
            Section::Blocks.save(key.to_bytes(), record.as_ref(), &mut changes);
        }
        self.files.checkpoint(self.applied, changes);
        self.checkpointed = self.applied;
    }

    /// Whether `flush` would advance the stored position.
    #[must_use]
    pub fn can_flush(&self) -> bool {
        self.stored != self.applied && self.files.can_flush()
    }

    /// Adds the changes whose files are durable, and returns the position that they reach.
    pub fn flush(&mut self, batch: &mut WriteBatch) -> LogStart {
        self.checkpoint_if_possible();
        self.stored = self.files.flush(batch).unwrap_or(self.stored);
        self.stored
    }

    /// The engine has the batch.
    pub fn on_written(&mut self) {
        self.files.on_written();
    }

    /// Returns the encoded result.
    #[must_use]
    pub fn query(&self, query: ChunkQuery) -> Bytes {
        match query {
            ChunkQuery::Read(key) => self.reader.read(key).to_bytes(),
            ChunkQuery::Count { id, size_bytes, layout } => {
                let fits = |chunk: &&StoredChunk| {
                    let start = chunk.index.saturating_mul(layout.chunk_bytes);
                    u64::from(chunk.length)
                        == size_bytes.saturating_sub(start).min(layout.chunk_bytes)
                };
                let blocks = self.reader.blocks();
                let chunks =
                    blocks.range(BlockKey::all_of(id.into())).flat_map(|(_, block)| &block.chunks);
                Ok::<_, FileError>(chunks.filter(fits).count() as u64).to_bytes()
            }
        }
    }

    /// The command that deletes the contents to which a damaged segment file belongs.
    #[must_use]
    pub fn salvage(&self, file: u64) -> Option<SalvageStep> {
        let blocks = self.reader.blocks();
        let (&BlockKey { id, .. }, block) = blocks.iter().find(|(_, block)| block.file == file)?;
        let command = ChunkCommand::Delete { ids: vec![id.into()], fence: Fence::default() };
        Some(SalvageStep {
            commands: vec![command.to_bytes()],
            loss: Some(Loss::File(id.0)),
            next: None,
            parts: block.chunks.iter().map(|chunk| (chunk.length, chunk.checksum)).collect(),
        })
    }

    /// It has no chunks once the store is dropped.
    #[must_use]
    pub fn reader(&self) -> Arc<ChunkReader> {
        self.reader.clone()
    }

    /// The number and the size of its chunks.
    #[must_use]
    pub fn summary(&self) -> Summary {
        Summary { rows: self.header.chunk_count, bytes: self.header.size_bytes, open: Vec::new() }
    }
}

impl Drop for ChunkStore {
    fn drop(&mut self) {
        self.reader.blocks().clear();
    }
}
