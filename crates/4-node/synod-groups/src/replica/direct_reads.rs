//! Direct reads: connections on any thread read an idle leader's partition in its [`Slot`].
//!
//! The partition then has every acknowledged write and no uncommitted one, unless the leader has a successor
//! without having voted for it. A sole voter or a lease rules that out. Otherwise a follower must confirm the
//! term (`peer_reads.rs`). After a direct write, the partition itself declines reads.

use std::any::Any;
use std::time::Duration;

use synod_base::{Instant, NodeId, Term, lock};
use synod_consensus::Role;

use super::Replica;
use super::slot::{Loan, Period, Slot};
use crate::outbox::Outbox;

/// Who shows that the leader has no successor.
#[derive(Clone, Copy)]
pub(crate) enum Access {
    Alone,
    /// This follower will confirm the term for a client of the leader's node.
    ConfirmedBy(NodeId),
    /// This follower will confirm the term for its own client.
    ForwardedBy(NodeId),
}

pub(super) struct ReadPermit {
    term: Term,
    /// The leader is not the sole voter and holds no lease.
    needs_follower: bool,
    /// Each forms a majority with the leader.
    followers: [Option<NodeId>; 2],
    period: Period,
    read_count: u32,
    /// In the order of `followers`.
    forwarded_counts: [u32; 2],
}

impl Slot {
    /// Returns the answer with the term in which it was read.
    pub fn read(
        &self,
        access: Access,
        request: &dyn Any,
        read_clocks: impl FnOnce() -> (Instant, Duration),
    ) -> Option<(Term, Vec<u8>)> {
        // Under contention, batches serve the connections better than a queue at this lock.
        let mut loan = self.loan.try_lock().ok()?;
        let Loan { partition, reads: Some(permit), .. } = loan.as_mut()? else { return None };
        let position = |node: NodeId| permit.followers.iter().position(|one| *one == Some(node));
        let count = match access {
            Access::Alone if permit.needs_follower => return None,
            Access::ConfirmedBy(node) if position(node).is_none() => return None,
            Access::Alone | Access::ConfirmedBy(_) => &mut permit.read_count,
            Access::ForwardedBy(node) => {
                let index = position(node)?;
                &mut permit.forwarded_counts[index]
            }
        };
        let (now, wall_clock) = read_clocks();
        let answer = partition.read_directly(request, permit.period.admit(now, wall_clock)?)?;
        *count += 1;
        Some((permit.term, answer))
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
        let mut published = lock(&self.slot.published);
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

    /// `None` unless the replica is an idle leader.
    pub(super) fn permit_reads(
        &self,
        now: Instant,
        cluster_time_ms: u64,
        out: &Outbox,
    ) -> Option<ReadPermit> {
        if self.has_callers() {
            return None;
        }
        let (applied, status) = (self.applied.index, self.core.status());
        if status.role != Role::Leader || applied != status.last_index {
            return None;
        }
        let followers = self.majority_partners(status.term, out);
        let needs_no_round =
            |period: &Duration| self.core.local_read_index(now + *period) == Some(applied);
        let period_alone = PERIODS.into_iter().find(needs_no_round);
        (period_alone.is_some() || followers != [None; 2]).then(|| ReadPermit {
            term: status.term,
            needs_follower: period_alone.is_none(),
            followers,
            period: Period::new(now, cluster_time_ms, period_alone.unwrap_or(Period::LONGEST)),
            read_count: 0,
            forwarded_counts: [0; 2],
        })
    }

    pub(super) fn on_direct_reads(&mut self, permit: &ReadPermit) {
        let forwarded = permit.followers.into_iter().flatten().zip(permit.forwarded_counts);
        for (origin, count) in forwarded.chain([(self.me, permit.read_count)]) {
            self.count_direct_requests(origin, count);
        }
    }
}

/// The shorter ones use the end of a lease.
const PERIODS: [Duration; 3] =
    [Period::LONGEST, Duration::from_millis(10), Duration::from_millis(2)];
