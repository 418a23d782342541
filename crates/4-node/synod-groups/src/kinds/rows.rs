//! A table partition: commands are replicated, and then executed on every replica.

use std::any::Any;
use std::sync::Arc;

use bytes::Bytes;
use synod_base::{Decoder, LogStart, Wire};
use synod_request::groups::{CallError, PartitionKind};
use synod_request::rows::{Answer, Command, Query, Summary, Timed, ViewQuery};
use synod_state::Machine;
use synod_state::rows::{Rows, query_view};
use synod_storage::engine::{Engine, EngineError, WriteBatch};

use crate::partition::{ApplyError, Kind, MemoryLimits, OpenContext, Partition, PartitionStatus};

pub(super) const KIND: Kind = Kind {
    has_lazy_followers: true,
    ..Kind::new::<RowsPartition>(PartitionKind::ROWS).with_direct_reads()
};

struct RowsPartition {
    rows: Rows,
    applied: LogStart,
    flushed: LogStart,
}

impl Partition for RowsPartition {
    fn open(OpenContext { engine, applied, .. }: OpenContext) -> Result<Self, EngineError> {
        Ok(RowsPartition { rows: Rows::load(engine)?, applied, flushed: applied })
    }

    fn check_command(command: &Bytes, is_disk_full: bool) -> Result<(), CallError> {
        match Timed::<Command>::from_bytes(command.clone()).map(|timed| timed.request) {
            Err(_) => Err(CallError::Malformed),
            Ok(command) if is_disk_full && Rows::needs_room(&command) => Err(CallError::DiskFull),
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
            let Timed { time_ms, request } = Timed::<Command>::take(&mut input)?;
            self.rows.set_time(time_ms);
            let result = self.rows.execute(&request, batch)?;
            if let Some(results) = &mut results {
                results.push(result.to_bytes());
            }
        }
        self.rows.end_entry(batch);
        Ok(())
    }

    fn deferred_ticket(&self, result: &Bytes) -> Option<u64> {
        match (result.len() <= MAX_DEFERRED_BYTES).then(|| Answer::from_bytes(result.clone())) {
            Some(Ok(Answer::Deferred(ticket))) => Some(ticket),
            _ => None,
        }
    }

    fn take_deferred_results(&mut self) -> Vec<(u64, Bytes)> {
        let answers = self.rows.take_deferred_answers();
        answers.into_iter().map(|(ticket, answer)| (ticket, answer.to_bytes())).collect()
    }

    fn flush(&mut self, _all: bool, batch: &mut WriteBatch) -> LogStart {
        if std::mem::replace(&mut self.flushed, self.applied) != self.applied {
            self.rows.before_write(batch);
        }
        self.flushed
    }

    fn on_written(&mut self) {
        self.rows.on_written();
    }

    fn query(&mut self, query: Bytes) -> Result<Option<Bytes>, EngineError> {
        let Ok(query) = Timed::<Query>::from_bytes(query) else { return Ok(None) };
        self.rows.set_time(query.time_ms);
        Ok(Some(self.rows.query(&query.request)?.to_bytes()))
    }

    fn read_directly(&mut self, request: &dyn Any, wall_clock_ms: u64) -> Option<Vec<u8>> {
        self.rows.set_time(wall_clock_ms);
        Some(self.rows.query_cached(request.downcast_ref()?)?.to_bytes().into())
    }

    fn limit_memory(&mut self, limits: MemoryLimits) {
        self.rows.limit_cache(limits.row_cache_bytes);
    }

    fn export(view: Arc<dyn Engine>, request: Bytes) -> Result<Option<Bytes>, EngineError> {
        ViewQuery::from_bytes(request).ok().map(|query| query_view(&*view, query)).transpose()
    }

    fn on_restored(&self, first_id: u64, batch: &mut WriteBatch) -> Result<(), EngineError> {
        self.rows.on_restored(first_id, batch)
    }

    fn status(&self) -> PartitionStatus {
        let summary = self.rows.summary();
        let row_bytes = Summary::from_bytes(summary.clone()).map_or(0, |own| own.bytes);
        let outbox = self.rows.outbox_view();
        let queues = outbox.iter().flat_map(|view| view.values());
        let stored_bytes = queues.fold(row_bytes, |sum, own| sum + own.tail.bytes - own.head.bytes);
        let stored_bytes = if self.rows.is_deleted() { 0 } else { stored_bytes };
        let next_expiry_ms = self.rows.next_expiry_ms();
        PartitionStatus {
            summary,
            stored_bytes,
            cache_bytes: self.rows.cache_bytes() as u64,
            outbox,
            next_expiry_ms,
            ..PartitionStatus::default()
        }
    }
}

/// A tag and the longest encoding of a number.
const MAX_DEFERRED_BYTES: usize = 11;
