//! Keeps the calls and replies that a leader holds in parts within the connections' share of memory.

use bytes::Bytes;
use synod_base::Wire;
use synod_resp::partition::{Call, Request};

use super::Leader;

/// Applies until the host sets a limit.
pub(super) const DEFAULT_TRANSFER_BYTES: usize = 16 * 1024 * 1024;

impl Leader {
    /// Sets the size of long replies, and of long calls, above which further ones wait.
    pub fn limit_transfers(&mut self, bytes: usize) {
        self.transfer_limit_bytes = bytes;
    }

    /// The memory of long calls and replies.
    #[must_use]
    pub fn transfer_bytes(&self) -> usize {
        self.long_replies.bytes() + self.transfers.bytes()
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
            || !self.long_replies.must_pause(self.poll_clock.now_ms, self.transfer_limit_bytes)
            || self.is_fetch(call)
    }
}

/// A tag and five numbers.
const MAX_FETCH_BYTES: usize = 64;
