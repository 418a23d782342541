//! Keeps the calls and replies that a leader holds in parts within the connections' share of memory.

use bytes::Bytes;
use synod_base::{MemoryBudget, MemoryUse, Wire};
use synod_resp::partition::{Call, Request};

use super::Leader;

/// What the leader has added to the connections' gauge.
#[derive(Default)]
pub(super) struct Buffers {
    memory: MemoryBudget,
    reported_bytes: u64,
}

impl Buffers {
    pub fn report(&mut self, bytes: usize) {
        if bytes as u64 != self.reported_bytes {
            let gauge = self.memory.gauge(MemoryUse::Connections);
            gauge.add(bytes as u64);
            gauge.sub(std::mem::replace(&mut self.reported_bytes, bytes as u64));
        }
    }
}

impl Drop for Buffers {
    fn drop(&mut self) {
        self.report(0);
    }
}

impl Leader {
    /// Limits long calls and replies by this budget instead of the default one.
    #[must_use]
    pub fn with_buffer_memory(mut self, memory: MemoryBudget) -> Self {
        self.buffers = Buffers { memory, reported_bytes: 0 };
        self
    }

    /// The callers hold copies, so all partitions together get a quarter of the share.
    pub(super) fn buffer_limit_bytes(&self) -> usize {
        let share_bytes = self.buffers.memory.limit_bytes(MemoryUse::Connections);
        (share_bytes / 4 / u64::from(self.db.partitions.max(1))) as usize
    }

    /// Whether the call fetches a part of a long reply. Such calls free memory, so they go first.
    pub(super) fn is_fetch(&self, call: &Bytes) -> bool {
        !self.long_replies.is_empty()
            && call.len() <= MAX_FETCH_BYTES
            && matches!(
                Call::from_bytes(call.clone()),
                Ok(Call { request: Request::More { .. }, .. })
            )
    }

    pub(super) fn has_memory_for(&self, call: &Bytes) -> bool {
        self.long_replies.is_empty()
            || self.long_replies.backlog_bytes(self.poll_clock.now_ms) <= self.buffer_limit_bytes()
            || self.is_fetch(call)
    }
}

/// A tag and five numbers.
const MAX_FETCH_BYTES: usize = 64;
