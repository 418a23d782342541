//! Direct reads: an idle leader puts its partition into a [`ReadSlot`], where connections on any thread read
//! it without a turn or a task.
//!
//! The replica takes the partition back before each of its turns and tasks, and nothing else changes its
//! state or sends its messages. So while the partition is in the slot, it has every acknowledged write and no
//! uncommitted one, and the leader has done nothing that would let another one commit.

use std::any::Any;
use std::ops::Range;
use std::sync::Mutex;
use std::time::Duration;

use synod_base::{Instant, lock};

use super::Replica;
use crate::partition::Partition;

/// Empty unless the replica allows direct reads.
#[derive(Default)]
pub(crate) struct ReadSlot(Mutex<Option<Readable>>);

struct Readable {
    partition: Box<dyn Partition>,
    /// Consensus needs no round before this time.
    until: Instant,
    /// The same period in cluster time. A wall clock outside it is wrong or has jumped.
    cluster_time_ms: Range<u64>,
    read_count: u32,
}

impl ReadSlot {
    pub fn read(
        &self,
        request: &dyn Any,
        read_clocks: impl FnOnce() -> (Instant, Duration),
    ) -> Option<Vec<u8>> {
        // Under contention, batches serve the connections better than a queue at this lock.
        let mut slot = self.0.try_lock().ok()?;
        let readable = slot.as_mut()?;
        let (now, wall_clock) = read_clocks();
        let wall_clock_ms = wall_clock.as_millis() as u64;
        if now >= readable.until || !readable.cluster_time_ms.contains(&wall_clock_ms) {
            return None;
        }
        let answer = readable.partition.read_directly(request, wall_clock_ms)?;
        readable.read_count += 1;
        Some(answer)
    }
}

impl Replica {
    /// Called at the end of its turn. It does nothing unless the replica is idle and needs no read barrier.
    pub fn allow_direct_reads(&mut self, now: Instant, cluster_time_ms: u64) {
        if !self.kind.has_direct_reads || self.has_partition_work() || self.has_callers() {
            return;
        }
        let applied = self.applied.index;
        let needs_no_round =
            |period: &Duration| self.core.local_read_index(now + *period) == Some(applied);
        if let Some(period) = PERIODS.into_iter().find(needs_no_round)
            && applied == self.core.status().last_index
            && let Some(partition) = self.machine.as_mut().and_then(|own| own.partition.take())
        {
            *lock(&self.read_slot.0) = Some(Readable {
                partition,
                until: now + period,
                cluster_time_ms: cluster_time_ms..cluster_time_ms + period.as_millis() as u64,
                read_count: 0,
            });
        }
    }

    /// Takes the partition back. It waits for at most one read, which is short and uses only memory.
    pub fn end_direct_reads(&mut self) {
        let Some(machine) = self.machine.as_mut().filter(|own| own.partition.is_none()) else {
            return;
        };
        // Like a panic in a task, one in a read ends the node, because the state may be half updated.
        let readable = self.read_slot.0.lock().expect("no direct read has panicked").take();
        let Readable { partition, read_count, .. } =
            readable.expect("the partition is in the slot");
        machine.partition = Some(partition);
        if read_count > 0 {
            self.idle_ticks = 0;
            self.call_count += u64::from(read_count);
            self.placement.origins.count(self.me, read_count);
        }
    }
}

/// The first outlasts a tick, which renews it. The others use the end of a lease.
const PERIODS: [Duration; 3] =
    [Duration::from_millis(50), Duration::from_millis(10), Duration::from_millis(2)];
