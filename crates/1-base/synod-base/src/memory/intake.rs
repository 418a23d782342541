//! [`Intake`]: counts a message as it arrives, so that a slow sender costs only what it has sent.
//!
//! Incomplete messages that each waited for their next bytes could fill the share and wait for each other. So
//! they grow without waiting, but only within an allowance of half the share. A message that finds the
//! allowance used up waits once, for all that it still needs. The pool serves its queue even if the allowance
//! is never returned, so a task may wait while it holds a part of it.

use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use super::{MemoryBudget, MemoryExhausted, Reservation, Reserve, SMALL_BYTES};

impl MemoryBudget {
    /// The count of a message of which nothing has arrived.
    pub fn intake(&self) -> Intake {
        let mut reservation = self.charge(0);
        reservation.set_waits_for_client(false);
        Intake { reservation, allowance_bytes: 0, arrived_bytes: 0, waits_for_client: false }
    }
}

/// The memory of a message that is being received. It is returned when this is dropped.
#[derive(Debug)]
#[must_use = "dropping an intake returns its memory"]
pub struct Intake {
    /// It is not in the account, because it may cover bytes that have not arrived.
    reservation: Reservation,
    /// The part of `reservation` that is from the allowance.
    allowance_bytes: usize,
    /// What the account holds while `waits_for_client` is set.
    arrived_bytes: usize,
    waits_for_client: bool,
}

impl Intake {
    /// The reserved size, which is at least what has arrived.
    pub fn bytes(&self) -> usize {
        self.reservation.bytes()
    }

    /// The budget or account that it counts in.
    pub fn budget(&self) -> &MemoryBudget {
        self.reservation.budget()
    }

    /// Whether it holds only memory from the allowance, so that its task may wait for more.
    pub fn may_wait(&self) -> bool {
        self.bytes() == self.allowance_bytes
    }

    /// Records that `bytes` have arrived in all. Fails if that needs more than is left of the allowance.
    pub fn try_grow(&mut self, bytes: usize) -> Result<(), MemoryExhausted> {
        let more = bytes.saturating_sub(self.bytes());
        if more > 0 {
            if !self.budget().pool().try_add_to_allowance(more as u64, bytes <= SMALL_BYTES) {
                return Err(MemoryExhausted);
            }
            self.allowance_bytes += more;
            self.reservation.resize(bytes);
        }
        self.update_account(bytes, self.waits_for_client);
        Ok(())
    }

    /// Like [`try_grow`](Self::try_grow), but goes beyond the limit instead of failing.
    pub fn grow_regardless(&mut self, bytes: usize) {
        if self.try_grow(bytes).is_err() {
            self.reservation.resize(bytes);
            self.update_account(bytes, self.waits_for_client);
        }
    }

    /// Like [`try_grow`](Self::try_grow), but waits for all `total_bytes` of the message instead of failing.
    pub async fn grow(&mut self, bytes: usize, total_bytes: usize) {
        let mut waiting = None;
        poll_fn(|context| self.poll_grow(context, bytes, total_bytes, &mut waiting)).await;
    }

    /// As [`grow`](Self::grow). `waiting` keeps the place in the queue. Afterwards it waits for its client.
    pub fn poll_grow(
        &mut self,
        context: &mut Context<'_>,
        bytes: usize,
        total_bytes: usize,
        waiting: &mut Option<Reserve>,
    ) -> Poll<()> {
        if self.may_wait() && (waiting.is_some() || self.try_grow(bytes).is_err()) {
            self.set_waits_for_client(false);
            let missing_bytes = total_bytes.max(bytes) - self.bytes();
            let reserve = waiting.get_or_insert_with(|| self.budget().reserve(missing_bytes));
            self.reservation.merge(ready!(Pin::new(reserve).poll(context)));
        }
        *waiting = None;
        self.grow_regardless(bytes);
        self.set_waits_for_client(true);
        Poll::Ready(())
    }

    /// Returns what it holds beyond `bytes`.
    #[inline]
    pub fn shrink_to(&mut self, bytes: usize) {
        if bytes < self.bytes() {
            let returned = self.allowance_bytes.saturating_sub(bytes);
            self.allowance_bytes -= returned;
            self.budget().pool().remove_from_allowance(returned as u64);
            self.reservation.resize(bytes);
            self.update_account(self.arrived_bytes.min(bytes), self.waits_for_client);
        }
    }

    /// While this is true, a client that hardly moves can be evicted for the bytes that have arrived.
    #[inline]
    pub fn set_waits_for_client(&mut self, waits: bool) {
        self.update_account(self.arrived_bytes, waits);
    }

    #[inline]
    fn update_account(&mut self, arrived_bytes: usize, waits_for_client: bool) {
        let from = if self.waits_for_client { self.arrived_bytes } else { 0 };
        let to = if waits_for_client { arrived_bytes } else { 0 };
        if from != to {
            self.budget().on_held_changed(from, to);
        }
        (self.arrived_bytes, self.waits_for_client) = (arrived_bytes, waits_for_client);
    }
}

impl Drop for Intake {
    fn drop(&mut self) {
        self.shrink_to(0);
    }
}
