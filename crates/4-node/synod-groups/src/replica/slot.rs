//! [`Slot`]: where a leader lends its partition to the connections of its node, which read or write it on
//! their own threads, without a task.
//!
//! The replica takes the partition back before each of its turns and tasks, and nothing else changes its
//! state or sends its messages. So what it has permitted holds for as long as the partition is in the slot.

use std::ops::Range;
use std::sync::Mutex;
use std::time::Duration;

use synod_base::{Instant, NodeId, lock};

use super::Replica;
use super::direct_reads::ReadPermit;
use super::direct_writes::WritePermit;
use crate::outbox::Outbox;
use crate::partition::Partition;
use crate::peer_reads::Published;

/// What a replica shares with the connections of its node.
#[derive(Default)]
pub(crate) struct Slot {
    /// Held during a turn of a leader with direct writes, which usually ends with a new loan.
    pub turn: Mutex<()>,
    pub(super) loan: Mutex<Option<Loan>>,
    pub published: Mutex<Published>,
}

pub(super) struct Loan {
    pub partition: Box<dyn Partition>,
    pub reads: Option<ReadPermit>,
    pub writes: Option<WritePermit>,
}

/// How long a permit holds. A node whose loop is stuck does not take the partition back.
pub(super) struct Period {
    pub until: Instant,
    /// The same period in cluster time. A wall clock outside it is wrong or has jumped.
    cluster_time_ms: Range<u64>,
}

impl Period {
    /// It outlasts a tick, which renews it.
    pub const LONGEST: Duration = Duration::from_millis(50);

    pub fn new(now: Instant, cluster_time_ms: u64, length: Duration) -> Self {
        let end_ms = cluster_time_ms + length.as_millis() as u64;
        Period { until: now + length, cluster_time_ms: cluster_time_ms..end_ms }
    }

    /// The wall clock in milliseconds, if both clocks are within the period.
    pub fn admit(&self, now: Instant, wall_clock: Duration) -> Option<u64> {
        let wall_clock_ms = wall_clock.as_millis() as u64;
        (now < self.until && self.cluster_time_ms.contains(&wall_clock_ms)).then_some(wall_clock_ms)
    }
}

impl Replica {
    /// Lends the partition if this is a leader between two tasks. `writer` is the start number of this node,
    /// if the host has no objection to direct writes.
    pub fn allow_direct_access(
        &mut self,
        now: Instant,
        cluster_time_ms: u64,
        writer: Option<u32>,
        out: &Outbox,
    ) {
        let is_current =
            !self.is_task_running() && !self.must_step_down && self.is_ahead_of_apply_queue();
        if !self.kind.has_direct_reads || !is_current {
            return;
        }
        let reads = self.permit_reads(now, cluster_time_ms, out);
        let writes = writer.and_then(|start| self.permit_writes(now, cluster_time_ms, start, out));
        if (reads.is_some() || writes.is_some())
            && let Some(partition) = self.machine.as_mut().and_then(|idle| idle.partition.take())
        {
            self.is_lent_idle = reads.is_some();
            *lock(&self.slot.loan) = Some(Loan { partition, reads, writes });
        }
    }

    /// Takes the partition back. It waits for at most one request, which is short and uses only memory.
    pub fn end_direct_access(&mut self) {
        let Some(machine) = self.machine.as_mut().filter(|idle| idle.partition.is_none()) else {
            return;
        };
        // Like a panic in a task, one in a request ends the node, because the state may be half updated.
        let loan = self.slot.loan.lock().expect("no direct request has panicked").take();
        let Loan { partition, reads, writes } = loan.expect("the partition is in the slot");
        (machine.partition, self.is_lent_idle) = (Some(partition), false);
        reads.into_iter().for_each(|permit| self.on_direct_reads(&permit));
        writes.into_iter().for_each(|permit| self.on_direct_writes(&permit));
    }

    /// Counts requests that the connections of `origin` have made without a call.
    pub(super) fn count_direct_requests(&mut self, origin: NodeId, count: u32) {
        if count > 0 {
            self.idle_ticks = 0;
            self.call_count += u64::from(count);
            self.placement.origins.count(origin, count);
        }
    }
}
