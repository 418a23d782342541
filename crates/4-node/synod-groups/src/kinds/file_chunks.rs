//! Chunks of files: they are replicated, and then appended to segment files on every replica.

use bytes::Bytes;
use synod_base::{Decoder, LogStart, Wire};
use synod_file_store::{ChunkCommand, ChunkStore};
use synod_request::groups::{CallError, PartitionKind};
use synod_request::repair::SalvageCursor;
use synod_storage::engine::{EngineError, WriteBatch};

use crate::partition::{ApplyError, Kind, OpenContext, Partition, PartitionStatus};
use crate::readers::Reader;

pub(super) const KIND: Kind = Kind::new::<ChunkPartition>(PartitionKind::FILE_CHUNKS);

struct ChunkPartition(ChunkStore);

impl Partition for ChunkPartition {
    fn open(OpenContext { engine, files, applied, .. }: OpenContext) -> Result<Self, EngineError> {
        ChunkStore::open(engine, files, applied).map(ChunkPartition)
    }

    fn check_command(command: &Bytes, is_disk_full: bool) -> Result<(), CallError> {
        match ChunkCommand::from_bytes(command.clone()) {
            Err(_) => Err(CallError::Malformed),
            Ok(ChunkCommand::Write { .. }) if is_disk_full => Err(CallError::DiskFull),
            Ok(_) => Ok(()),
        }
    }

    fn apply(
        &mut self,
        position: LogStart,
        payload: &Bytes,
        _batch: &mut WriteBatch,
        mut results: Option<&mut Vec<Bytes>>,
    ) -> Result<(), ApplyError> {
        self.0.start_entry(position);
        let mut input = Decoder::new(payload.clone());
        while input.remaining() > 0 {
            let result = self.0.apply(ChunkCommand::take(&mut input)?);
            if let Some(results) = &mut results {
                results.push(result.to_bytes());
            }
        }
        Ok(())
    }

    fn write_files(&mut self, all: bool) -> Result<(), EngineError> {
        self.0.write_files(all)
    }

    fn flush(&mut self, _all: bool, batch: &mut WriteBatch) -> LogStart {
        self.0.flush(batch)
    }

    fn on_written(&mut self) {
        self.0.on_written();
    }

    fn query(&mut self, query: Bytes) -> Result<Option<Bytes>, EngineError> {
        if let Some(at) = SalvageCursor::from_query(&query) {
            return Ok(Some(self.0.salvage(at.file).to_bytes()));
        }
        Ok(Wire::from_bytes(query).ok().map(|query| self.0.query(query)))
    }

    fn reader(&self) -> Option<Reader> {
        Some(self.0.reader())
    }

    fn tick(&mut self, _wall_clock_ms: u64) -> bool {
        self.0.can_flush()
    }

    fn status(&self) -> PartitionStatus {
        let summary = self.0.summary();
        PartitionStatus {
            summary: summary.to_bytes(),
            stored_bytes: summary.bytes,
            ..Default::default()
        }
    }
}
