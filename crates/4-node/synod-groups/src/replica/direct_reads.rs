//! Direct reads: an idle leader puts its partition into a [`ReadSlot`], where connections on any thread read
//! it without a turn or a task.
//!
//! The replica takes the partition back before each of its turns and tasks, and nothing else changes its
//! state or sends its messages. So while the partition is in the slot, it has every acknowledged write and no
//! uncommitted one, unless the leader has a successor without having voted for it. A sole voter or a lease
//! rules that out. Otherwise a follower must confirm the term (`peer_reads.rs`).

use std::any::Any;
use std::ops::Range;
use std::sync::Mutex;
use std::time::Duration;

use synod_base::{Instant, NodeId, Term, lock};
use synod_consensus::Role;

use super::Replica;
use crate::outbox::Outbox;
use crate::partition::Partition;
use crate::peer_reads::Published;

/// What a replica shares with the connections of its node.
#[derive(Default)]
pub(crate) struct ReadSlot {
    /// Empty unless the replica allows direct reads.
    readable: Mutex<Option<Readable>>,
    pub published: Mutex<Published>,
}

/// Who shows that the leader has no successor.
#[derive(Clone, Copy)]
pub(crate) enum Access {
    Alone,
    /// This follower will confirm the term for a client of the leader's node.
    ConfirmedBy(NodeId),
    /// This follower will confirm the term for its own client.
    ForwardedBy(NodeId),
}

struct Readable {
    partition: Box<dyn Partition>,
    term: Term,
    /// The leader is not the sole voter and holds no lease.
    needs_follower: bool,
    /// Each forms a majority with the leader.
    followers: [Option<NodeId>; 2],
    until: Instant,
    /// The same period in cluster time. A wall clock outside it is wrong or has jumped.
    cluster_time_ms: Range<u64>,
    read_count: u32,
    /// In the order of `followers`.
    forwarded_counts: [u32; 2],
}

impl ReadSlot {
    /// Returns the answer with the term in which it was read.
    pub fn read(
        &self,
        access: Access,
        request: &dyn Any,
        read_clocks: impl FnOnce() -> (Instant, Duration),
    ) -> Option<(Term, Vec<u8>)> {
        // Under contention, batches serve the connections better than a queue at this lock.
        let mut slot = self.readable.try_lock().ok()?;
        let readable = slot.as_mut()?;
        let position = |node: NodeId| readable.followers.iter().position(|own| *own == Some(node));
        let count = match access {
            Access::Alone if readable.needs_follower => return None,
            Access::ConfirmedBy(node) if position(node).is_none() => return None,
            Access::Alone | Access::ConfirmedBy(_) => &mut readable.read_count,
            Access::ForwardedBy(node) => {
                let index = position(node)?;
                &mut readable.forwarded_counts[index]
            }
        };
        let (now, wall_clock) = read_clocks();
        let wall_clock_ms = wall_clock.as_millis() as u64;
        if now >= readable.until || !readable.cluster_time_ms.contains(&wall_clock_ms) {
            return None;
        }
        let answer = readable.partition.read_directly(request, wall_clock_ms)?;
        *count += 1;
        Some((readable.term, answer))
    }
}

impl Replica {
    /// Must follow each of its turns before any message leaves, so that no vote precedes its published term.
    pub fn publish_term(&mut self, out: &Outbox) {
        if !self.kind.has_direct_reads {
            return;
        }
        let status = self.core.status();
        let (is_leader, partners) =
            (status.role == Role::Leader, self.majority_partners(status.term, out));
        let mut published = lock(&self.read_slot.published);
        (published.term, published.is_leader) = (Some(status.term), is_leader);
        published.peers = match is_leader {
            // Only an ordinary read obtains a lease.
            true if out.uses_leases => [None; 2],
            true => partners,
            false => partners.map(|node| node.filter(|node| *node == status.leader)),
        };
        if published.forwarded_count > 0 {
            self.placement.origins.count(self.me, std::mem::take(&mut published.forwarded_count));
        }
    }

    /// The voters that each form a majority with this one.
    fn majority_partners(&self, term: Term, out: &Outbox) -> [Option<NodeId>; 2] {
        let voters = &self.membership.voters;
        if voters.len() > 3 || !voters.contains(&self.me) || !self.may_check_terms(term, out) {
            return [None; 2];
        }
        let mut others = voters.iter().copied().filter(|voter| *voter != self.me);
        [others.next(), others.next()]
    }

    /// Called at the end of its turn. It does nothing unless the replica is an idle leader.
    pub fn allow_direct_reads(&mut self, now: Instant, cluster_time_ms: u64, out: &Outbox) {
        let is_current =
            !self.is_task_running() && !self.must_step_down && self.is_ahead_of_apply_queue();
        if !self.kind.has_direct_reads || !is_current || self.has_callers() {
            return;
        }
        let (applied, status) = (self.applied.index, self.core.status());
        if status.role != Role::Leader || applied != status.last_index {
            return;
        }
        let followers = self.majority_partners(status.term, out);
        let needs_no_round =
            |period: &Duration| self.core.local_read_index(now + *period) == Some(applied);
        let period_alone = PERIODS.into_iter().find(needs_no_round);
        let period = period_alone.unwrap_or(PERIODS[0]);
        if (period_alone.is_some() || followers != [None; 2])
            && let Some(partition) = self.machine.as_mut().and_then(|own| own.partition.take())
        {
            *lock(&self.read_slot.readable) = Some(Readable {
                partition,
                term: status.term,
                needs_follower: period_alone.is_none(),
                followers,
                until: now + period,
                cluster_time_ms: cluster_time_ms..cluster_time_ms + period.as_millis() as u64,
                read_count: 0,
                forwarded_counts: [0; 2],
            });
        }
    }

    /// Takes the partition back. It waits for at most one read, which is short and uses only memory.
    pub fn end_direct_reads(&mut self) {
        let Some(machine) = self.machine.as_mut().filter(|own| own.partition.is_none()) else {
            return;
        };
        // Like a panic in a task, one in a read ends the node, because the state may be half updated.
        let readable = self.read_slot.readable.lock().expect("no direct read has panicked").take();
        let Readable { partition, read_count, followers, forwarded_counts, .. } =
            readable.expect("the partition is in the slot");
        machine.partition = Some(partition);
        let forwarded = followers.into_iter().flatten().zip(forwarded_counts);
        for (origin, count) in forwarded.chain([(self.me, read_count)]).filter(|one| one.1 > 0) {
            self.idle_ticks = 0;
            self.call_count += u64::from(count);
            self.placement.origins.count(origin, count);
        }
    }
}

/// The first outlasts a tick, which renews it. The others use the end of a lease.
const PERIODS: [Duration; 3] =
    [Duration::from_millis(50), Duration::from_millis(10), Duration::from_millis(2)];
