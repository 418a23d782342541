//! [`Reservation`]: a part of the connections' share, which is returned when it is dropped.
//!
//! To avoid deadlock, a task must not wait for a reservation while it holds one that only its own progress
//! frees. Such a task uses `try_resize` or `resize` instead. A message that is still arriving is counted by
//! an `Intake` (`intake.rs`).

use std::pin::Pin;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll};

use bytes::Bytes;

use super::{LARGE_BYTES, MemoryBudget, SMALL_BYTES};

impl MemoryBudget {
    /// Waits until the connections' share has room. Any size is granted once half of the share is free.
    pub fn reserve(&self, bytes: usize) -> Reserve {
        Reserve { budget: self.clone(), bytes, ticket: None }
    }

    /// Fails where [`reserve`](Self::reserve) would wait.
    pub fn try_reserve(&self, bytes: usize) -> Result<Reservation, MemoryExhausted> {
        let mut reservation = self.charge(0);
        reservation.try_resize(bytes)?;
        Ok(reservation)
    }

    /// Counts memory that is already allocated, even beyond the limit.
    pub fn charge(&self, bytes: usize) -> Reservation {
        let mut reservation =
            Reservation { budget: self.clone(), bytes: 0, waits_for_client: true };
        reservation.resize(bytes);
        reservation
    }

    /// What is left of the connections' share; 0 while reservations wait.
    pub fn free_bytes(&self) -> usize {
        usize::try_from(self.pool().free_bytes()).unwrap_or(usize::MAX)
    }

    /// Whether the connections' share is used up, or reservations wait.
    pub fn is_exhausted(&self) -> bool {
        self.free_bytes() == 0
    }

    /// Whether connections use more than this percentage of their share. No reservation counts for more
    /// than 50, so that one very large request does not get all others refused.
    pub fn is_above_percent(&self, percent: u64) -> bool {
        self.pool().capped_bytes() > self.pool().limit_bytes / 100 * percent
    }

    /// Whether the buffers that cannot wait have taken connections far beyond their share.
    pub fn is_overdrawn(&self) -> bool {
        self.is_above_percent(OVERDRAWN_PERCENT)
    }

    /// For a buffer that cannot wait: refuses a large one while the share is overdrawn. It reserves nothing.
    pub fn admit(&self, bytes: impl FnOnce() -> usize) -> Result<(), MemoryExhausted> {
        if self.is_overdrawn() && bytes() > LARGE_BYTES {
            self.note_refusal();
            return Err(MemoryExhausted);
        }
        Ok(())
    }

    /// The reservations that wait now.
    pub fn waiting_count(&self) -> usize {
        self.pool().waiting()
    }

    /// The reservations that have had to wait since the start.
    pub fn wait_count(&self) -> u64 {
        self.pool().waits.load(Relaxed)
    }

    /// Records that a client got an error for lack of memory.
    pub fn note_refusal(&self) {
        self.pool().refusals.fetch_add(1, Relaxed);
    }

    /// The calls of [`note_refusal`](Self::note_refusal).
    pub fn refusal_count(&self) -> u64 {
        self.pool().refusals.load(Relaxed)
    }

    /// Records that a connection was closed to free its memory.
    pub fn note_eviction(&self) {
        self.pool().evictions.fetch_add(1, Relaxed);
    }

    /// The calls of [`note_eviction`](Self::note_eviction).
    pub fn eviction_count(&self) -> u64 {
        self.pool().evictions.load(Relaxed)
    }
}

/// Memory that a connection may use.
#[derive(Debug)]
#[must_use = "dropping a reservation returns its memory"]
pub struct Reservation {
    budget: MemoryBudget,
    bytes: usize,
    waits_for_client: bool,
}

impl Reservation {
    /// The reserved size.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// The budget or account that it was taken from.
    pub fn budget(&self) -> &MemoryBudget {
        &self.budget
    }

    /// Changes the size, even beyond the limit.
    #[inline]
    pub fn resize(&mut self, bytes: usize) {
        if bytes == self.bytes {
            return;
        }
        match bytes.checked_sub(self.bytes) {
            Some(more) => self.budget.pool().take(more as u64),
            None => self.budget.pool().release((self.bytes - bytes) as u64),
        }
        self.record(bytes);
    }

    /// Changes the size, unless it grows by more than is free.
    pub fn try_resize(&mut self, bytes: usize) -> Result<(), MemoryExhausted> {
        if bytes <= self.bytes.max(SMALL_BYTES) {
            self.resize(bytes);
        } else if self.budget.pool().try_take((bytes - self.bytes) as u64) {
            self.record(bytes);
        } else {
            return Err(MemoryExhausted);
        }
        Ok(())
    }

    /// Moves up to `bytes` into a new reservation.
    pub fn split(&mut self, bytes: usize) -> Reservation {
        let bytes = bytes.min(self.bytes);
        self.record(self.bytes - bytes);
        let mut part = Reservation { budget: self.budget.clone(), bytes: 0, ..*self };
        part.record(bytes);
        part
    }

    /// Takes over the memory of another reservation of the same budget.
    pub(super) fn merge(&mut self, mut other: Reservation) {
        let bytes = self.bytes + other.bytes;
        other.record(0);
        self.record(bytes);
    }

    /// False while the node works on the data: a client is not evicted for the node's slowness.
    #[inline]
    pub fn set_waits_for_client(&mut self, waits: bool) {
        if self.bytes > 0
            && waits != self.waits_for_client
            && let Some(account) = &self.budget.account
        {
            match waits {
                true => account.held_bytes.fetch_add(self.bytes as u64, Relaxed),
                false => account.held_bytes.fetch_sub(self.bytes as u64, Relaxed),
            };
        }
        self.waits_for_client = waits;
    }

    /// The same data, which keeps this reservation until its last slice is dropped.
    pub fn attach(self, data: Bytes) -> Bytes {
        Bytes::from_owner(Reserved { data, _reservation: self })
    }

    /// Notes a size that the pool has already counted.
    fn record(&mut self, bytes: usize) {
        self.budget.pool().on_resized(self.bytes as u64, bytes as u64);
        if self.waits_for_client {
            self.budget.on_held_changed(self.bytes, bytes);
        }
        self.bytes = bytes;
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.resize(0);
    }
}

struct Reserved {
    data: Bytes,
    _reservation: Reservation,
}

impl AsRef<[u8]> for Reserved {
    fn as_ref(&self) -> &[u8] {
        &self.data
    }
}

/// The future of [`MemoryBudget::reserve`]. Dropping it gives up its place in the queue.
#[derive(Debug)]
#[must_use = "nothing is reserved until it is awaited"]
pub struct Reserve {
    budget: MemoryBudget,
    bytes: usize,
    ticket: Option<u64>,
}

impl Future for Reserve {
    type Output = Reservation;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Reservation> {
        let Reserve { budget, bytes, ticket } = self.get_mut();
        if ticket.is_none()
            && let Ok(reservation) = budget.try_reserve(*bytes)
        {
            return Poll::Ready(reservation);
        }
        let (pool, waker) = (budget.pool(), context.waker());
        if !pool
            .is_granted(*ticket.get_or_insert_with(|| pool.enqueue(*bytes as u64, waker)), waker)
        {
            return Poll::Pending;
        }
        *ticket = None;
        let mut reservation = budget.charge(0);
        reservation.record(*bytes);
        Poll::Ready(reservation)
    }
}

impl Drop for Reserve {
    fn drop(&mut self) {
        if let Some(ticket) = self.ticket {
            self.budget.pool().cancel(ticket, self.bytes as u64);
        }
    }
}

/// The connections' share has no room.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("the node's memory for connections is used up; retry later, or raise --memory-budget")]
pub struct MemoryExhausted;

/// The excess is 10 % of the budget, which the headroom covers.
const OVERDRAWN_PERCENT: u64 = 150;
