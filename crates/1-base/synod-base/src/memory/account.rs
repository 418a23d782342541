//! Evicts the connections that hold memory and hardly move, while others need it.
//!
//! A connection reserves through its own account, reports its traffic, and ends when `evicted` returns. The
//! server calls `evict_stalled` every second, so an idle connection needs no timer.

use std::collections::BTreeMap;
use std::future::{pending, poll_fn};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::task::{Poll, Waker};

use super::MemoryBudget;

#[derive(Debug, Default)]
pub(super) struct Account {
    pub held_bytes: AtomicU64,
    traffic_bytes: AtomicU64,
    is_evicted: AtomicBool,
}

/// The connections that can be evicted.
#[derive(Debug, Default)]
pub(super) struct Watched {
    connections: BTreeMap<u64, Connection>,
    last_id: u64,
    /// The count of refusals at the last check.
    refusals: u64,
}

#[derive(Debug)]
struct Connection {
    account: Arc<Account>,
    waker: Waker,
    /// Of the current window, in all of whose checks it has held memory.
    checks: u64,
    least_held_bytes: u64,
    /// The result of the last complete window.
    is_stalled: bool,
}

impl MemoryBudget {
    /// Records bytes that this account's client has sent or received.
    #[inline]
    pub fn note_traffic(&self, bytes: usize) {
        if let Some(account) = &self.account {
            account.traffic_bytes.fetch_add(bytes as u64, Relaxed);
        }
    }

    /// Records a change in the memory that waits for this account's client.
    pub(super) fn on_held_changed(&self, from_bytes: usize, to_bytes: usize) {
        if let Some(account) = &self.account {
            account
                .held_bytes
                .fetch_add((to_bytes as u64).wrapping_sub(from_bytes as u64), Relaxed);
        }
    }

    /// Returns when this account's connection must be closed; never for a handle that is not an account.
    pub async fn evicted(&self) {
        let Some(account) = &self.account else { return pending().await };
        let mut registration: Option<Registration<'_>> = None;
        poll_fn(|context| {
            if !registration.as_ref().is_some_and(|own| own.waker.will_wake(context.waker())) {
                let own = registration.get_or_insert_with(|| Registration::new(self, account));
                own.set_waker(context.waker());
            }
            if account.is_evicted.load(Relaxed) { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
        self.note_eviction();
    }

    /// Call it once a second. Returns how many connections it evicts.
    pub fn evict_stalled(&self) -> usize {
        let (mut watched, refusals) = (self.watched(), self.refusal_count());
        let has_refused = std::mem::replace(&mut watched.refusals, refusals) != refusals;
        let is_needed = has_refused || self.waiting_count() > 0 || self.is_overdrawn();
        let mut evicted = Vec::new();
        for connection in watched.connections.values_mut() {
            connection.check();
            if is_needed && connection.is_stalled {
                connection.account.is_evicted.store(true, Relaxed);
                evicted.push(connection.waker.clone());
            }
        }
        drop(watched);
        evicted.iter().for_each(Waker::wake_by_ref);
        evicted.len()
    }
}

impl Connection {
    fn check(&mut self) {
        let held_bytes = self.account.held_bytes.load(Relaxed);
        if held_bytes == 0 {
            (self.checks, self.is_stalled) = (0, false);
            return;
        }
        self.least_held_bytes = self.least_held_bytes.min(held_bytes);
        if self.checks == 0 || self.checks == WINDOW_SECONDS {
            let traffic_bytes = self.account.traffic_bytes.swap(0, Relaxed);
            self.is_stalled = self.checks > 0
                && traffic_bytes < self.least_held_bytes.div_ceil(DRAIN_SECONDS / WINDOW_SECONDS);
            (self.checks, self.least_held_bytes) = (0, held_bytes);
        }
        self.checks += 1;
    }
}

/// Keeps a connection in [`Watched`].
struct Registration<'a> {
    budget: &'a MemoryBudget,
    id: u64,
    waker: Waker,
}

impl<'a> Registration<'a> {
    fn new(budget: &'a MemoryBudget, account: &Arc<Account>) -> Self {
        let mut watched = budget.watched();
        watched.last_id += 1;
        let (id, account, waker) = (watched.last_id, account.clone(), Waker::noop().clone());
        let connection = Connection {
            account,
            waker: waker.clone(),
            checks: 0,
            least_held_bytes: 0,
            is_stalled: false,
        };
        watched.connections.insert(id, connection);
        Registration { budget, id, waker }
    }

    fn set_waker(&mut self, waker: &Waker) {
        self.waker.clone_from(waker);
        if let Some(connection) = self.budget.watched().connections.get_mut(&self.id) {
            connection.waker.clone_from(waker);
        }
    }
}

impl Drop for Registration<'_> {
    fn drop(&mut self) {
        self.budget.watched().connections.remove(&self.id);
    }
}

/// A client's rate is measured over this time.
const WINDOW_SECONDS: u64 = 3;
/// A client is stalled if, at that rate, it needs longer than this for what it holds.
const DRAIN_SECONDS: u64 = 30;
