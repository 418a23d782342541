//! A partition of a topic: batches are replicated, and then appended to segment files on every replica.

use bytes::Bytes;
use synod_base::{Decoder, LogStart, Wire};
use synod_request::groups::{CallError, PartitionKind};
use synod_request::repair::SalvageCursor;
use synod_request::rows::Summary;
use synod_storage::engine::{EngineError, WriteBatch};
use synod_topic_log::{Command, Log, MAX_COMMAND_BYTES};

use crate::partition::{ApplyError, Kind, OpenContext, Partition, PartitionStatus};
use crate::readers::Reader;

pub(super) const KIND: Kind = Kind {
    loss_command: Some(|now_ms| Command::skip_lost_offsets(now_ms as i64).to_bytes()),
    ..Kind::new::<TopicPartition>(PartitionKind::TOPIC).with_max_command_bytes(MAX_COMMAND_BYTES)
};

struct TopicPartition(Log);

impl Partition for TopicPartition {
    fn open(OpenContext { engine, files, applied, .. }: OpenContext) -> Result<Self, EngineError> {
        Log::open(engine, files, applied).map(TopicPartition)
    }

    fn check_command(command: &Bytes, is_disk_full: bool) -> Result<(), CallError> {
        match Command::from_bytes(command.clone()) {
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
        self.0.start_entry(position);
        let mut input = Decoder::new(payload.clone());
        while input.remaining() > 0 {
            let result = self.0.apply(Command::take(&mut input)?)?;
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
            // An error fails this step, and not the replica.
            return Ok(self.0.salvage(at).ok().map(|step| step.to_bytes()));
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
        let (bounds, bytes) = (self.0.bounds(), self.0.size_bytes());
        let summary = Summary { rows: bounds.end.abs_diff(bounds.start), bytes, open: Vec::new() };
        let stored_bytes = if self.0.is_deleted() { 0 } else { bytes };
        PartitionStatus { summary: summary.to_bytes(), stored_bytes, ..Default::default() }
    }
}
