//! [`OutboxView`]: the queues of a partition after a task, to be read on any thread.

use std::collections::BTreeMap;
use std::sync::Arc;

use synod_request::rows::{Body, Destination, QueuePosition};
use synod_storage::engine::{Engine, EngineError, Space};

use super::queues::{Queue, chunk_key, decode_chunk};
use crate::rows::Rows;

/// The queues that have messages.
pub type OutboxView = BTreeMap<Destination, QueueView>;

/// The committed messages of one partition for one destination.
#[derive(Clone)]
pub struct QueueView {
    pub head: QueuePosition,
    pub tail: QueuePosition,
    /// It must not be delivered yet, because another partition has older messages about the same rows.
    pub is_held: bool,
    id: u64,
    engine: Arc<dyn Engine>,
}

impl Rows {
    /// `None` if the outbox is empty. The engine must have all batches.
    #[must_use]
    pub fn outbox_view(&self) -> Option<Arc<OutboxView>> {
        let view = |(destination, &Queue { id, head, tail, .. }): (&Destination, &Queue)| {
            let is_held = self.outbox.held.1.contains(destination);
            (
                destination.clone(),
                QueueView { head, tail, is_held, id, engine: self.engine.clone() },
            )
        };
        let queues = &self.outbox.queues.by_destination;
        (!queues.is_empty()).then(|| Arc::new(queues.iter().map(view).collect()))
    }
}

impl QueueView {
    /// Appends the chunk at `position` with its sequence numbers, and moves past it. Returns false at the
    /// end, and if the chunk or its replica has been deleted since the view was taken.
    pub fn read_chunk(
        &self,
        position: &mut QueuePosition,
        messages: &mut Vec<(u64, Body)>,
    ) -> Result<bool, EngineError> {
        if position.chunks >= self.tail.chunks {
            return Ok(false);
        }
        let key = chunk_key(self.id, position.chunks);
        let Some(chunk) = self.engine.get(Space::History, &key)? else { return Ok(false) };
        position.chunks += 1;
        position.bytes += chunk.len() as u64;
        let count_before = messages.len();
        decode_chunk(chunk, messages)?;
        position.messages += (messages.len() - count_before) as u64;
        Ok(true)
    }
}

impl std::fmt::Debug for QueueView {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        (self.head..self.tail).fmt(f)
    }
}
