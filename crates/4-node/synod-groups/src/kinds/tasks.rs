//! A partition of a task queue: commands are replicated, and then executed on every replica.
//!
//! Most records live for milliseconds. So changes stay in memory until the next tick, by when many have
//! undone each other. After a crash, the log has them.

use std::sync::Arc;

use bytes::Bytes;
use synod_base::{Decoder, LogStart, Wire};
use synod_request::groups::{CallError, PartitionKind};
use synod_request::rows::Summary;
use synod_request::tasks::{Command, Query};
use synod_state::Machine;
use synod_state::tasks::QueuePartition;
use synod_storage::engine::{Engine, EngineError, WriteBatch};

use crate::partition::{ApplyError, Kind, OpenContext, Partition, PartitionStatus};

pub(super) const KIND: Kind = Kind::new::<TasksPartition>(PartitionKind::TASKS);

struct TasksPartition {
    queue: QueuePartition,
    applied: LogStart,
    flushed: LogStart,
    /// A tick has found unwritten changes.
    is_due: bool,
}

impl Partition for TasksPartition {
    fn open(OpenContext { engine, applied, .. }: OpenContext) -> Result<Self, EngineError> {
        let queue = QueuePartition::load(engine)?;
        Ok(TasksPartition { queue, applied, flushed: applied, is_due: false })
    }

    fn check_command(command: &Bytes, is_disk_full: bool) -> Result<(), CallError> {
        match Command::from_bytes(command.clone()) {
            Err(_) => Err(CallError::Malformed),
            Ok(command) if !command.is_within_limits() => Err(CallError::Malformed),
            Ok(command) if is_disk_full && QueuePartition::needs_room(&command) => {
                Err(CallError::DiskFull)
            }
            Ok(_) => Ok(()),
        }
    }

    fn apply(
        &mut self,
        position: LogStart,
        payload: &Bytes,
        batch: &mut WriteBatch,
        mut results: Option<&mut Vec<Bytes>>,
    ) -> Result<(), ApplyError> {
        self.applied = position;
        let mut input = Decoder::new(payload.clone());
        while input.remaining() > 0 {
            let result = self.queue.execute(&Command::take(&mut input)?, batch)?;
            if let Some(results) = &mut results {
                results.push(result.to_bytes());
            }
        }
        Ok(())
    }

    fn flush(&mut self, all: bool, batch: &mut WriteBatch) -> LogStart {
        let is_due = std::mem::take(&mut self.is_due)
            || all
            || self.queue.unwritten_bytes() >= MAX_UNWRITTEN_BYTES;
        if is_due && std::mem::replace(&mut self.flushed, self.applied) != self.applied {
            self.queue.before_write(batch);
        }
        self.flushed
    }

    fn on_written(&mut self) {
        if self.flushed == self.applied {
            self.queue.on_written();
        }
    }

    fn tick(&mut self, _wall_clock_ms: u64) -> bool {
        self.is_due = self.flushed != self.applied;
        self.is_due
    }

    fn query(&mut self, query: Bytes) -> Result<Option<Bytes>, EngineError> {
        answer(&mut self.queue, query)
    }

    fn export(view: Arc<dyn Engine>, request: Bytes) -> Result<Option<Bytes>, EngineError> {
        answer(&mut QueuePartition::load(view)?, request)
    }

    fn status(&self) -> PartitionStatus {
        let summary = self.queue.summary();
        let stored_bytes = Summary::from_bytes(summary.clone()).map_or(0, |own| own.bytes);
        // An entry may change only the header.
        let unwritten_bytes =
            self.queue.unwritten_bytes() as u64 + u64::from(self.flushed != self.applied);
        PartitionStatus { summary, stored_bytes, unwritten_bytes, ..PartitionStatus::default() }
    }
}

/// `None` if the query is malformed.
fn answer(queue: &mut QueuePartition, query: Bytes) -> Result<Option<Bytes>, EngineError> {
    let query = Query::from_bytes(query).ok().filter(Query::is_within_limits);
    query.map(|query| Ok(queue.query(&query)?.to_bytes())).transpose()
}

const MAX_UNWRITTEN_BYTES: usize = 256 * 1024;
