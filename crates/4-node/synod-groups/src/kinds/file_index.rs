//! The index of files: commands are replicated, and then applied to the engine on every replica.

use bytes::Bytes;
use synod_base::{Decoder, LogStart, Wire};
use synod_file_store::{Index, IndexCommand};
use synod_request::files::MAX_CALL_BYTES;
use synod_request::groups::{CallError, PartitionKind};
use synod_storage::engine::{EngineError, WriteBatch};

use crate::partition::{ApplyError, Kind, OpenContext, Partition, PartitionStatus};
use crate::readers::Reader;

pub(super) const KIND: Kind =
    Kind::new::<IndexPartition>(PartitionKind::FILE_INDEX).with_max_command_bytes(MAX_CALL_BYTES);

struct IndexPartition {
    index: Index,
    applied: LogStart,
}

impl Partition for IndexPartition {
    fn open(OpenContext { engine, applied, .. }: OpenContext) -> Result<Self, EngineError> {
        Ok(IndexPartition { index: Index::open(engine)?, applied })
    }

    fn check_command(command: &Bytes, is_disk_full: bool) -> Result<(), CallError> {
        match IndexCommand::from_bytes(command.clone()) {
            Err(_) => Err(CallError::Malformed),
            Ok(command) if is_disk_full && command.needs_space() => Err(CallError::DiskFull),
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
        self.applied = position;
        let mut input = Decoder::new(payload.clone());
        while input.remaining() > 0 {
            let result = self.index.apply(IndexCommand::take(&mut input)?)?;
            if let Some(results) = &mut results {
                results.push(result);
            }
        }
        Ok(())
    }

    fn flush(&mut self, _all: bool, batch: &mut WriteBatch) -> LogStart {
        self.index.flush(batch);
        self.applied
    }

    fn query(&mut self, query: Bytes) -> Result<Option<Bytes>, EngineError> {
        Wire::from_bytes(query).ok().map(|query| self.index.query(query)).transpose()
    }

    fn reader(&self) -> Option<Reader> {
        Some(self.index.activity())
    }

    fn on_restored(&self, first_id: u64, batch: &mut WriteBatch) -> Result<(), EngineError> {
        self.index.on_restored(first_id, batch)
    }

    fn status(&self) -> PartitionStatus {
        let summary = self.index.summary();
        PartitionStatus {
            summary: summary.to_bytes(),
            stored_bytes: summary.bytes,
            ..Default::default()
        }
    }
}
