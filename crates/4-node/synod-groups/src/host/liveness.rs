//! Sends heartbeats, and finds failed hosts in a large cluster, where idle hosts exchange none.
//!
//! Once a second, the coordination leader sends every member the list of those that do not answer it. The
//! list is only a hint: a host pings the peers about which it disagrees, and goes by the result. So a
//! quiesced group replaces a failed leader within seconds. While no list arrives, a host checks a few members
//! of its groups in each second. Groups that are in use depend on neither, because their hosts are watched.

use std::collections::BTreeSet;
use std::ops::Bound::{Excluded, Unbounded};
use std::time::Duration;

use bytes::Bytes;
use synod_base::{Instant, NodeId};

use super::PartitionHost;
use crate::message::{self, FrameHeader, Message};
use crate::replica::Replica;

/// How often an idle member of a large cluster hears from the coordination leader.
pub const MEMBER_CHECK_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(super) struct Liveness {
    next_heartbeat: Instant,
    must_send_list: bool,
    /// A list that has arrived in this turn.
    received: Option<Vec<NodeId>>,
    /// The last list that has arrived, ascending.
    pub listed: Vec<NodeId>,
    /// The sender of the last list.
    monitor: Option<NodeId>,
    /// When to check peers without a list.
    next_own_check: Instant,
    last_checked: NodeId,
    /// As of the last turn.
    header: FrameHeader,
}

impl PartitionHost {
    /// Switches between heartbeats to all and heartbeats on demand.
    pub fn set_large_cluster(&mut self, is_large: bool) {
        self.peers.set_on_demand(is_large);
    }

    /// Makes sure that the coordination leader of a large cluster knows that partitions are in use.
    pub fn meet_coordination_leader(&mut self, leader: NodeId) {
        self.peers.meet(leader);
    }

    /// The coordination leader of a large cluster calls it once in each [`MEMBER_CHECK_INTERVAL`].
    pub fn check_members(&mut self) {
        self.liveness.must_send_list = true;
    }

    /// Whether this peer should be heard from in every heartbeat interval.
    #[must_use]
    pub fn expects_heartbeats(&self, peer: NodeId) -> bool {
        self.is_in_use && (!self.peers.is_on_demand() || self.peers.is_watched(peer))
    }

    /// Whether this member is alive and has replicas. `None` if it has not been heard from lately.
    #[must_use]
    pub fn known_to_have_replicas(&self, now: Instant, node: NodeId) -> Option<bool> {
        let is_stale = self.peers.is_stale(node, now, 2 * MEMBER_CHECK_INTERVAL);
        (!is_stale).then(|| self.has_replicas_on(node))
    }

    /// For how long it needs no tick, unless it gets input.
    #[must_use]
    pub fn idle_time(&self) -> Duration {
        let is_idle = self.awake.is_empty()
            && self.peers.is_idle()
            && self.calls.targets().next().is_none()
            && self.transfers.receivers().next().is_none()
            && !self.promises.needs_ticks()
            && self.garbage.is_empty()
            && self.unreadable.is_empty()
            && self.tasks.blocked.is_empty()
            && !self.is_stalled();
        let needs_ticks = |one: &Replica| one.status.unwritten_bytes > 0 || one.is_held();
        if !is_idle || self.replicas.values().any(|one| needs_ticks(one)) {
            Duration::ZERO
        } else if self.replicas.values().any(|one| one.has_cache() && one.is_leader()) {
            // Keys and sessions expire.
            self.config.timing.heartbeat_interval()
        } else {
            MEMBER_CHECK_INTERVAL
        }
    }

    pub(super) fn on_silent_members(&mut self, from: NodeId, silent: Vec<NodeId>) {
        self.liveness.listed.clone_from(&silent);
        (self.liveness.monitor, self.liveness.received) = (Some(from), Some(silent));
        self.out.send(from, Message::Pong);
    }

    /// Watches the hosts on which awake groups, calls and transfers depend.
    pub(super) fn watch_needed_peers(&mut self) {
        if !self.peers.is_on_demand() {
            return;
        }
        let mut needed = BTreeSet::new();
        needed.extend(self.calls.targets().chain(self.transfers.receivers()));
        for replica in self.awake.iter().filter_map(|group| self.replicas.get(group)) {
            match replica.is_leader() {
                true => needed.extend(replica.members()),
                false => drop(needed.insert(replica.core.status().leader)),
            }
        }
        self.peers.watch(&needed, self.config.timing.heartbeat_ticks);
    }

    /// The other members of this host's groups.
    pub(super) fn group_peers(&self, only_awake: bool) -> BTreeSet<NodeId> {
        let mut peers = BTreeSet::new();
        for (group, replica) in &self.replicas {
            if !only_awake || self.awake.contains(group) {
                peers.extend(replica.members());
            }
        }
        peers.remove(&self.config.node);
        peers
    }

    pub(super) fn frame_header(&self) -> FrameHeader {
        FrameHeader {
            start_number: self.config.start_number,
            has_replicas: !self.replicas.is_empty(),
            is_stopping: self.is_stopping,
            is_on_demand: self.peers.is_on_demand(),
        }
    }

    /// Call it before the outbox is flushed.
    pub(super) fn turn_liveness(
        &mut self,
        now: Instant,
        members: &mut dyn Iterator<Item = NodeId>,
        send: &mut Vec<(NodeId, Bytes)>,
    ) {
        let (me, header) = (self.config.node, self.frame_header());
        let before = std::mem::replace(&mut self.liveness.header, header);
        let others = members.filter(|id| *id != me);
        let is_due = self.liveness.next_heartbeat <= now;
        if header.is_stopping != before.is_stopping || (is_due && !header.is_on_demand) {
            let gets_frame = |id: &NodeId| self.out.messages.iter().any(|(to, _)| to == id);
            self.peers.pings.extend(others.filter(|id| !gets_frame(id)));
        } else if header.is_on_demand {
            if header.has_replicas != before.has_replicas {
                // The leader must not remove a member that has replicas.
                self.peers.pings.extend(self.liveness.monitor);
            }
            if std::mem::take(&mut self.liveness.must_send_list) {
                self.send_list(now, &Vec::from_iter(others));
            } else if self.liveness.received.is_some() || self.liveness.next_own_check <= now {
                self.check_peers(now, &Vec::from_iter(others));
            }
            if is_due {
                self.peers.queue_heartbeats();
            }
        }
        if is_due {
            self.liveness.next_heartbeat = now + self.config.timing.heartbeat_interval();
        }
        while let Some(to) = self.peers.pings.pop_first() {
            send.push((to, message::start_frame(header, 0).into_bytes()));
        }
    }

    fn send_list(&mut self, now: Instant, others: &[NodeId]) {
        (self.liveness.monitor, self.liveness.next_own_check) = (None, now + LIST_TIMEOUT);
        self.check_removed(others);
        let mut silent = others.to_vec();
        silent.retain(|node| self.peers.callable(*node).is_none() && !self.peers.is_unknown(*node));
        for &node in others {
            if self.peers.quiet_since(node).is_some() && silent.binary_search(&node).is_err() {
                self.out.send(node, Message::SilentMembers(silent.clone()));
                self.peers.expect_answer(node);
            } else {
                // It may return with a version that does not know the list.
                self.peers.check(node);
            }
        }
    }

    fn check_peers(&mut self, now: Instant, others: &[NodeId]) {
        let list = self.liveness.received.take();
        for &node in others {
            let is_in_doubt = match &list {
                Some(silent) if silent.binary_search(&node).is_ok() => self.peers.is_alive(node),
                // Any member may lead the group of a replica that cannot be read.
                _ if self.peers.is_unknown(node) => !self.unreadable.is_empty(),
                _ => self.peers.callable(node).is_none(),
            };
            if is_in_doubt {
                self.peers.check(node);
            }
        }
        self.check_removed(others);
        let mut peers = self.group_peers(false);
        if list.is_some() {
            peers.retain(|node| self.peers.is_unknown(*node));
            peers.iter().take(OWN_CHECKS_PER_INTERVAL).for_each(|node| self.peers.meet(*node));
            self.liveness.next_own_check = now + LIST_TIMEOUT;
            return;
        }
        self.liveness.next_own_check = now + MEMBER_CHECK_INTERVAL;
        let next = peers.range((Excluded(self.liveness.last_checked), Unbounded)).chain(&peers);
        for &node in next.take(OWN_CHECKS_PER_INTERVAL) {
            self.peers.check(node);
            self.liveness.last_checked = node;
        }
    }

    /// A removed member is in no list. `others` ascends.
    fn check_removed(&mut self, others: &[NodeId]) {
        let removed = self.peers.alive_nodes().filter(|node| others.binary_search(node).is_err());
        Vec::from_iter(removed).into_iter().for_each(|node| self.peers.check(node));
    }
}

impl Replica {
    pub(super) fn members(&self) -> impl Iterator<Item = NodeId> {
        let all = &self.membership;
        all.voters.iter().chain(&all.voters_outgoing).chain(&all.learners).copied()
    }
}

const LIST_TIMEOUT: Duration = Duration::from_secs(3);
const OWN_CHECKS_PER_INTERVAL: usize = 4;
