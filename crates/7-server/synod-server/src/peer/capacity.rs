//! [`Capacity`]: the threads, the memory and the number of connections that a node has for its peers.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use synod_base::MemoryBudget;
use synod_net::threads::Dispatcher;
use tokio::sync::Semaphore;

/// Shared by the peer port and the outgoing links.
#[derive(Clone, Debug)]
pub(crate) struct Capacity {
    /// Without threads, the event loop serves the connections.
    pub(super) threads: Dispatcher,
    pub(super) memory: MemoryBudget,
    /// One for each accepted connection.
    pub(super) slots: Arc<Semaphore>,
    /// The largest so far.
    member_count: Arc<AtomicUsize>,
}

impl Capacity {
    pub(crate) fn new(threads: Dispatcher, memory: MemoryBudget) -> Self {
        let slots = Arc::new(Semaphore::new(MIN_CONNECTIONS));
        Capacity { threads, memory, slots, member_count: Arc::default() }
    }

    /// Raises the connection limit to what a cluster of this size needs.
    pub(super) fn fit_members(&self, count: usize) {
        let before = self.member_count.fetch_max(count, Ordering::Relaxed);
        self.slots.add_permits(count.saturating_sub(before) * CONNECTIONS_PER_MEMBER);
    }
}

impl Default for Capacity {
    fn default() -> Self {
        Self::new(Dispatcher::default(), MemoryBudget::default())
    }
}

/// For nodes that join, and for members that this node does not know yet.
const MIN_CONNECTIONS: usize = 128;

/// Frames, transfers, direct reads, three topics of gossip, and short requests.
const CONNECTIONS_PER_MEMBER: usize = 8;
