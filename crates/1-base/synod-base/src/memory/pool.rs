//! The connections' share of the budget: a count of bytes, and a queue of those who wait for some.
//!
//! Waiters are served in order of arrival. Whoever frees memory assigns it to them, so a waiter that is not
//! polled does not block the queue. While nobody waits, no lock is taken.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::SeqCst};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::task::Waker;

/// A reservation of up to this size never waits or fails, so that locks and leases work at the limit.
pub const SMALL_BYTES: usize = 16 * 1024;

/// Only a request or response above this size is refused for lack of memory.
pub const LARGE_BYTES: usize = 64 * 1024;

#[derive(Debug, Default)]
pub(super) struct Pool {
    pub limit_bytes: u64,
    used_bytes: AtomicU64,
    /// The part of `used_bytes` by which single reservations exceed half of the limit.
    excess_bytes: AtomicU64,
    /// The part of `used_bytes` that intakes have taken without waiting. Its holders may wait for more.
    allowance_bytes: AtomicU64,
    /// The length of `queue`.
    waiting: AtomicUsize,
    /// The wanted bytes by ticket. A ticket that is no longer here has its memory.
    queue: Mutex<Queue>,
    /// Also the next ticket.
    pub waits: AtomicU64,
    pub refusals: AtomicU64,
    pub evictions: AtomicU64,
}

type Queue = BTreeMap<u64, (u64, Waker)>;

impl Pool {
    pub fn new(limit_bytes: u64) -> Self {
        Pool { limit_bytes, ..Pool::default() }
    }

    /// Takes memory regardless of the limit.
    pub fn take(&self, bytes: u64) {
        self.used_bytes.fetch_add(bytes, SeqCst);
    }

    /// Takes memory if it is free and nobody waits.
    pub fn try_take(&self, bytes: u64) -> bool {
        self.waiting() == 0 && self.take_if_free(bytes)
    }

    /// Counts memory in the allowance if that has room, whether or not others wait. The caller then takes it.
    pub fn try_add_to_allowance(&self, bytes: u64, is_small: bool) -> bool {
        let is_open = self.capped_bytes() <= self.limit_bytes + self.limit_bytes / 4;
        let add = |own: u64| {
            Some(own + bytes).filter(|sum| is_small || (is_open && *sum <= self.limit_bytes / 2))
        };
        self.allowance_bytes.try_update(SeqCst, SeqCst, add).is_ok()
    }

    /// The caller then releases the memory.
    pub fn remove_from_allowance(&self, bytes: u64) {
        self.allowance_bytes.fetch_sub(bytes, SeqCst);
    }

    pub fn release(&self, bytes: u64) {
        self.used_bytes.fetch_sub(bytes, SeqCst);
        if self.waiting() > 0 {
            self.grant(self.queue());
        }
    }

    /// Joins the queue, and returns the ticket.
    pub fn enqueue(&self, bytes: u64, waker: &Waker) -> u64 {
        let mut queue = self.queue();
        let ticket = self.waits.fetch_add(1, SeqCst);
        queue.insert(ticket, (bytes, waker.clone()));
        // A concurrent release either sees this length, or is seen by `grant`.
        self.waiting.store(queue.len(), SeqCst);
        self.grant(queue);
        ticket
    }

    /// If not, `waker` is woken once it is.
    pub fn is_granted(&self, ticket: u64, waker: &Waker) -> bool {
        self.queue().get_mut(&ticket).map(|(_, stored)| stored.clone_from(waker)).is_none()
    }

    /// Leaves the queue, or returns the memory if it has been granted.
    pub fn cancel(&self, ticket: u64, bytes: u64) {
        let mut queue = self.queue();
        if queue.remove(&ticket).is_none() {
            self.used_bytes.fetch_sub(bytes, SeqCst);
        }
        self.grant(queue);
    }

    pub fn used_bytes(&self) -> u64 {
        self.used_bytes.load(SeqCst)
    }

    /// The use, with no reservation counted for more than half of the limit.
    pub fn capped_bytes(&self) -> u64 {
        self.used_bytes().saturating_sub(self.excess_bytes.load(SeqCst))
    }

    pub fn on_resized(&self, from_bytes: u64, to_bytes: u64) {
        let [from, to] = [from_bytes, to_bytes].map(|own| own.saturating_sub(self.limit_bytes / 2));
        if from != to {
            self.excess_bytes.fetch_add(to.wrapping_sub(from), SeqCst);
        }
    }

    pub fn waiting(&self) -> usize {
        self.waiting.load(SeqCst)
    }

    pub fn free_bytes(&self) -> u64 {
        if self.waiting() > 0 { 0 } else { self.limit_bytes.saturating_sub(self.used_bytes()) }
    }

    fn grant(&self, mut queue: MutexGuard<'_, Queue>) {
        let mut granted = Vec::new();
        while let Some(first) = queue.first_entry().filter(|first| self.take_if_free(first.get().0))
        {
            granted.push(first.remove().1);
        }
        self.waiting.store(queue.len(), SeqCst);
        drop(queue);
        granted.into_iter().for_each(Waker::wake);
    }

    /// Half of the limit is enough for any size. So every request can run, and only one exceeds the limit.
    fn take_if_free(&self, bytes: u64) -> bool {
        let most_used = match bytes < self.limit_bytes / 2 {
            // One large holder leaves the other half to smaller requests.
            true => self.limit_bytes - bytes + self.excess_bytes.load(SeqCst),
            false => self.limit_bytes - self.limit_bytes / 2,
        };
        // The allowance may all be held by waiters, so the queue must move without any of it being returned.
        let most_used = most_used.max(self.allowance_bytes.load(SeqCst) + self.limit_bytes / 4);
        let mut used = self.used_bytes();
        while used <= most_used {
            match self.used_bytes.compare_exchange_weak(used, used + bytes, SeqCst, SeqCst) {
                Ok(_) => return true,
                Err(current) => used = current,
            }
        }
        false
    }

    fn queue(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
