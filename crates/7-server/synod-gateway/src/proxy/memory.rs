//! Counts the buffers of large bodies in the node's memory budget.
//!
//! The buffers are inside hyper and h2, so a body is charged what they can hold. The charge ends while its
//! sender has nothing more, so idle streams cost nothing, and a slow upload only the bytes that the gateway
//! has kept of it. At the limit, new large bodies are refused.

use std::task::Poll;

use bytes::Bytes;
use http_body::Frame;
use hyper::Version;
use synod_base::memory::{MemoryBudget, MemoryUse, Reservation, SMALL_BYTES};
use synod_rpc::shared::MAX_BUFFERED_BYTES;

use super::limits::{MAX_BUFFER_BYTES, STREAM_WINDOW_BYTES};
use super::rejection::Rejection;

pub(super) struct BodyMemory {
    reservation: Reservation,
    max_bytes: usize,
}

impl BodyMemory {
    /// For an incomplete body that arrives over this version of HTTP. `None` if it is small, or without a
    /// budget.
    pub fn charge(
        budget: Option<&MemoryBudget>,
        length: Option<u64>,
        version: Version,
    ) -> Option<Self> {
        let window = if version == Version::HTTP_2 { STREAM_WINDOW_BYTES as usize } else { 0 };
        let capacity = MAX_BUFFERED_BYTES + MAX_BUFFER_BYTES + window;
        let max_bytes = length.unwrap_or(u64::MAX).min(capacity as u64) as usize;
        let reservation = budget.filter(|_| max_bytes > SMALL_BYTES)?.charge(max_bytes);
        Some(BodyMemory { reservation, max_bytes })
    }

    /// For the buffers of a body that the gateway generates.
    pub fn reserve(
        budget: Option<&MemoryBudget>,
        max_bytes: usize,
    ) -> Result<Option<Self>, Rejection> {
        let Some(budget) = budget.filter(|_| max_bytes > SMALL_BYTES) else { return Ok(None) };
        let memory = BodyMemory { reservation: budget.charge(max_bytes), max_bytes };
        memory.check_limit().map(|()| Some(memory))
    }

    /// The gateway's clients are often anonymous, so they get only half of the connections' share.
    pub fn check_limit(&self) -> Result<(), Rejection> {
        let budget = self.reservation.budget();
        let limit = budget.limit_bytes(MemoryUse::Connections);
        if budget.account_bytes() > limit / 2 || budget.used_bytes(MemoryUse::Connections) > limit {
            budget.note_refusal();
            return Err(Rejection::OutOfMemory);
        }
        Ok(())
    }

    /// For a body whose start is read ahead. It may still be refused, since no service has seen it.
    pub fn on_fill(&mut self, is_pending: bool, kept_bytes: usize) -> Result<(), Rejection> {
        self.reservation.resize(if is_pending { kept_bytes } else { self.max_bytes });
        self.check_limit()
    }

    /// After a frame, the next poll comes only when the receiver has room.
    pub fn on_poll<E>(&mut self, polled: &Poll<Option<Result<Frame<Bytes>, E>>>) {
        let has_frame = matches!(polled, Poll::Ready(Some(Ok(_))));
        self.reservation.resize(if has_frame { self.max_bytes } else { 0 });
    }
}
