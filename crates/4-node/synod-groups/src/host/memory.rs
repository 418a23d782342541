//! Divides the memory for the partitions' caches and buffers among the replicas, and adds up their use.

use synod_base::{MemoryBudget, MemoryUse};

use super::PartitionHost;
use crate::partition::MemoryLimits;

impl PartitionHost {
    /// Replaces the default budget.
    pub fn set_memory(&mut self, memory: MemoryBudget) {
        self.memory = memory;
    }

    pub(super) fn divide_memory(&mut self) {
        let (mut replicas, mut leaders, mut cached_bytes, mut transfer_bytes) = (0, 0, 0, 0);
        let mut row_bytes = 0;
        for replica in self.replicas.values() {
            if !replica.has_cache() {
                row_bytes += replica.status.cache_bytes;
                continue;
            }
            replicas += 1;
            leaders += u64::from(replica.is_leader());
            cached_bytes += replica.status.cache_bytes;
            transfer_bytes += replica.status.transfer_bytes;
        }
        self.space.executing_replicas = replicas;
        self.memory.gauge(MemoryUse::CellCache).set(cached_bytes + row_bytes);
        let connections = self.memory.gauge(MemoryUse::Connections);
        connections.add(transfer_bytes);
        connections.sub(std::mem::replace(&mut self.transfer_bytes, transfer_bytes));
        let part = |of, count: u64| (self.memory.limit_bytes(of) / count.max(1)) as usize;
        self.memory_limits = MemoryLimits {
            cache_bytes: part(MemoryUse::CellCache, leaders)
                .saturating_sub((row_bytes / leaders.max(1)) as usize),
            row_cache_bytes: part(MemoryUse::CellCache, self.replicas.len() as u64) / 8,
            // One buffer fills while another is flushed. The rest is for the engine's memtables.
            buffer_bytes: part(MemoryUse::WriteBuffers, replicas) / 6,
            // The connections hold copies of them.
            transfer_bytes: part(MemoryUse::Connections, leaders) / 4,
        };
    }

    /// The size of the entries that all replicas keep in memory.
    #[must_use]
    pub fn log_bytes(&self) -> usize {
        self.replicas.values().map(|replica| replica.core.log_bytes()).sum()
    }
}
