//! [`Promises`]: the followers' side of leader leases (Raft dissertation, section 6.4.1).
//!
//! A follower that grants a lease neither gives nor counts a vote for [`PROMISE`]. Its host holds those
//! messages back, which to consensus is a slow network. So no timeout, suspicion or transfer can elect a
//! successor while a majority is bound. The leader relies on that for the shorter [`LEASE`].
//!
//! Both times belong to the format, so nodes cannot disagree on them. Promises are not stored: after a start,
//! a host acts as if it had just made one in each stored group, whatever its settings.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use synod_base::{GroupId, Instant, NodeId, Term};

/// Safe while no follower's clock runs more than a quarter faster than the leader's.
pub(crate) const LEASE: Duration = Duration::from_millis(200);
const PROMISE: Duration = Duration::from_millis(250);

/// The host keeps them, because they outlast a replica that is replaced or removed.
#[derive(Default)]
pub(crate) struct Promises {
    /// The highest group that was stored when the node started.
    pub last_recovered: Option<GroupId>,
    /// The first time that it was given.
    started_at: Option<Instant>,
    /// The leader's term, and the end of the promise.
    active: BTreeMap<GroupId, (Term, Instant)>,
    held: BTreeMap<GroupId, Vec<(NodeId, Bytes)>>,
}

impl Promises {
    /// Returns false if an election is waiting, which renewals would put off forever.
    pub fn grant(&mut self, now: Instant, group: GroupId, term: Term) -> bool {
        let is_granted = !self.held.contains_key(&group);
        if is_granted {
            self.active.insert(group, (term, now + PROMISE));
        }
        is_granted
    }

    /// The leader of this term has given up its lease.
    pub fn end(&mut self, group: GroupId, term: Term) {
        if self.active.get(&group).is_some_and(|(promised, _)| *promised == term) {
            self.active.remove(&group);
        }
    }

    /// Returns the consensus message unless it is held.
    pub fn pass(
        &mut self,
        now: Instant,
        group: GroupId,
        from: NodeId,
        body: Bytes,
    ) -> Option<Bytes> {
        if !synod_consensus::is_vote(&body) || !self.is_bound(now, group) {
            return Some(body);
        }
        let held = self.held.entry(group).or_default();
        if held.len() < MAX_HELD_MESSAGES {
            held.push((from, body));
        }
        None
    }

    /// The group's held messages, in their order, if its promise is over.
    pub fn release(&mut self, now: Instant, group: GroupId) -> Vec<(NodeId, Bytes)> {
        if self.is_bound(now, group) {
            return Vec::new();
        }
        self.held.remove(&group).unwrap_or_default()
    }

    /// Forgets expired promises, and returns the groups that have held messages.
    pub fn tick(&mut self, now: Instant) -> Vec<GroupId> {
        self.started_at.get_or_insert(now);
        self.active.retain(|_, (_, until)| now < *until);
        self.held.keys().copied().collect()
    }

    pub fn needs_ticks(&self) -> bool {
        !self.held.is_empty()
    }

    fn is_bound(&self, now: Instant, group: GroupId) -> bool {
        let has_just_started = self.started_at.is_none_or(|at| now < at + PROMISE);
        (has_just_started && Some(group) <= self.last_recovered)
            || self.active.get(&group).is_some_and(|(_, until)| now < *until)
    }
}

/// For one group. Further ones count as lost.
const MAX_HELD_MESSAGES: usize = 32;
