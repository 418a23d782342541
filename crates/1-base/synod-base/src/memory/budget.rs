//! [`MemoryBudget`]: divides a node's memory into fixed shares, and counts what each uses.
//!
//! The budget allocates nothing. Caches and buffers of storage size themselves from their limits and report
//! to their gauges. Connections share one limit, so they make reservations (`reservation.rs`).

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use super::account::{Account, Watched};
use super::pool::Pool;

/// The memory that one node may use. Clones share the counters.
#[derive(Clone, Debug)]
pub struct MemoryBudget {
    shared: Arc<Shared>,
    /// Set in the handles of one connection.
    pub(super) account: Option<Arc<Account>>,
}

#[derive(Debug)]
struct Shared {
    total_bytes: u64,
    gauges: [MemoryGauge; MemoryUse::ALL.len()],
    pool: Pool,
    watched: Mutex<Watched>,
}

impl MemoryBudget {
    /// The budget of an embedded node, and of a node that cannot tell how much memory it has.
    pub const DEFAULT_BYTES: u64 = 256 << 20;
    /// The smallest budget with which a server runs.
    pub const MIN_BYTES: u64 = 64 << 20;

    /// A budget of which nothing is used.
    pub fn new(total_bytes: u64) -> Self {
        let pool = Pool::new(MemoryUse::Connections.share_of(total_bytes));
        let shared = Arc::new(Shared {
            total_bytes,
            gauges: Default::default(),
            pool,
            watched: Mutex::default(),
        });
        MemoryBudget { shared, account: None }
    }

    /// All shares and the headroom.
    pub fn total_bytes(&self) -> u64 {
        self.shared.total_bytes
    }

    /// The share of one use.
    pub fn limit_bytes(&self, of: MemoryUse) -> u64 {
        of.share_of(self.total_bytes())
    }

    /// The value of the use's gauge. For connections, it includes the reservations.
    pub fn used_bytes(&self, of: MemoryUse) -> u64 {
        let reserved = if of == MemoryUse::Connections { self.pool().used_bytes() } else { 0 };
        self.gauge(of).get().saturating_add(reserved)
    }

    /// Where the owner of a share reports its size. A gauge never makes anybody wait.
    pub fn gauge(&self, of: MemoryUse) -> &MemoryGauge {
        &self.shared.gauges[of as usize]
    }

    /// A handle on the same budget that also counts its own reservations, for one connection.
    #[must_use]
    pub fn new_account(&self) -> Self {
        MemoryBudget { shared: self.shared.clone(), account: Some(Arc::default()) }
    }

    /// The reserved bytes that wait for this account's client; 0 if the handle is not one.
    pub fn account_bytes(&self) -> u64 {
        self.account.as_ref().map_or(0, |account| account.held_bytes.load(Relaxed))
    }

    pub(super) fn watched(&self) -> MutexGuard<'_, Watched> {
        self.shared.watched.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn pool(&self) -> &Pool {
        &self.shared.pool
    }
}

impl Default for MemoryBudget {
    fn default() -> Self {
        Self::new(Self::DEFAULT_BYTES)
    }
}

/// What has a share of the budget. The remaining 5 % are headroom for everything else.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MemoryUse {
    BlockCache,
    /// The Redis keyspace's decoded values.
    CellCache,
    /// Memtables, and writes on their way to them.
    WriteBuffers,
    /// Log entries that are kept for followers.
    RetainedLog,
    /// Requests that are being read, and responses that are not yet sent.
    Connections,
    /// Frames that wait for a peer's socket, or for the node's loop.
    Peers,
}

impl MemoryUse {
    /// In the order of declaration.
    pub const ALL: [Self; 6] = [
        Self::BlockCache,
        Self::CellCache,
        Self::WriteBuffers,
        Self::RetainedLog,
        Self::Connections,
        Self::Peers,
    ];

    /// The label in metrics.
    pub fn name(self) -> &'static str {
        match self {
            Self::BlockCache => "block_cache",
            Self::CellCache => "redis_cache",
            Self::WriteBuffers => "write_buffers",
            Self::RetainedLog => "retained_log",
            Self::Connections => "connections",
            Self::Peers => "peers",
        }
    }

    fn share_of(self, total_bytes: u64) -> u64 {
        let percent = match self {
            Self::BlockCache | Self::WriteBuffers => 15,
            Self::CellCache => 25,
            Self::RetainedLog | Self::Peers => 10,
            Self::Connections => 20,
        };
        total_bytes / 100 * percent
    }
}

/// A number of bytes in use. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct MemoryGauge(Arc<AtomicU64>);

impl MemoryGauge {
    /// For a use with a single owner.
    pub fn set(&self, bytes: u64) {
        self.0.store(bytes, Relaxed);
    }

    /// For a use with several owners.
    pub fn add(&self, bytes: u64) {
        self.0.fetch_add(bytes, Relaxed);
    }

    /// Takes back what was added.
    pub fn sub(&self, bytes: u64) {
        self.0.fetch_sub(bytes, Relaxed);
    }

    /// The bytes in use.
    pub fn get(&self) -> u64 {
        self.0.load(Relaxed)
    }
}
