//! Time passes only for groups that are awake.
//!
//! A leader that has nothing to do, and whose live followers have everything, tells them and stops ticking;
//! so do they. A call or a message wakes a replica, and so does news of a member's host. Nothing but liveness
//! depends on that: a read proves leadership anew. A follower that has missed the word calls for a pre-vote,
//! which wakes its leader.

use bytes::Bytes;
use synod_base::{GroupId, LogIndex, NodeId, Term};
use synod_consensus::raft::{self, Heartbeat};
use synod_consensus::{Role, StepError};

use super::lifecycle::FOUNDED;
use super::message::Message;
use super::peers::Peers;
use super::replica::Replica;
use super::{Groups, Hosted};
use crate::effects::StopReason;

impl<M: Hosted> Groups<M> {
    /// The replica has something to do.
    pub(super) fn wake(&mut self, group: GroupId) {
        if let Some(replica) = self.replicas.get_mut(&group) {
            replica.idle_ticks = 0;
            self.awake.insert(group);
            self.stirred.insert(group);
        }
    }

    pub(super) fn tick(&mut self) {
        let timing = self.config.timing;
        self.ticks = self.ticks.wrapping_add(1);
        for node in self.peers.tick(timing.election_ticks) {
            self.on_host_changed(node, timing.election_ticks - 1);
        }
        self.tick_keyspaces();
        self.awake.retain(|group| {
            let Some(replica) = self.replicas.get_mut(group) else { return false };
            replica.idle_ticks = replica.idle_ticks.saturating_add(1);
            let is_idle = replica.idle_ticks > IDLE_HEARTBEATS * timing.heartbeat_ticks;
            if is_idle && replica.could_rest(&self.peers) {
                let (group, status) = (*group, replica.core.status());
                let rest = Message::Rest { group, term: status.term, commit: status.commit_index };
                replica.core.progress().iter().for_each(|p| self.out.send(p.node, rest.clone()));
                return false;
            }
            replica.core.tick();
            if self.ticks.is_multiple_of(timing.heartbeat_ticks) {
                replica.campaign_if_eager();
            }
            self.stirred.insert(*group);
            true
        });
    }

    /// A host has been silent for so many ticks, or is back.
    pub(super) fn on_host_changed(&mut self, node: NodeId, silent_ticks: u32) {
        self.calls.give_up_on(node);
        for (group, replica) in &mut self.replicas {
            replica.keyspace.iter_mut().for_each(|keyspace| keyspace.on_node_lost(node));
            let follows = replica.core.status().leader == node;
            let leads = replica.leads() && replica.live.membership.contains(node);
            if (follows || leads) && self.awake.insert(*group) {
                replica.idle_ticks = 0;
                if follows {
                    (0..silent_ticks).for_each(|_| replica.core.tick());
                }
            }
        }
    }

    pub(super) fn on_consensus(
        &mut self,
        from: NodeId,
        group: GroupId,
        body: Bytes,
    ) -> Result<(), StopReason> {
        let Some(replica) = self.replicas.get_mut(&group) else {
            self.out.send(from, Message::Missing(group));
            return Ok(());
        };
        replica.thrift.on_heard(from);
        let is_echo = matches!(raft::heartbeat(&body), Some(Heartbeat::Answer));
        // Any other message that consensus does not take is as good as lost.
        if let Err(error @ StepError::LogLost { .. }) = replica.core.step(from, body) {
            return Err(StopReason::LogLost(format!("group {group}: {error}")));
        }
        if is_echo && replica.leads() {
            self.stirred.insert(group);
        } else {
            self.wake(group);
        }
        Ok(())
    }

    pub(super) fn on_rest(&mut self, from: NodeId, group: GroupId, term: Term, commit: LogIndex) {
        let status = self.replicas.get(&group).map(|replica| replica.core.status());
        if status.is_some_and(|s| (s.leader, s.term, s.commit_index) == (from, term, commit)) {
            self.awake.remove(&group);
        }
    }
}

impl<M: Hosted> Replica<M> {
    fn could_rest(&self, peers: &Peers) -> bool {
        let (last, voters) = (self.core.status().last_index, &self.live.membership.voters);
        let alive = voters.iter().filter(|voter| peers.is_alive(**voter)).count();
        // Without room for proposals it does not lead, or is handing over.
        self.core.proposal_room() > 0
            && !self.has_callers()
            && self.live.applied.index == last
            && alive * 2 > voters.len()
            && self.core.progress().iter().all(|p| p.matched == last || !peers.is_alive(p.node))
    }

    /// Nobody waits for an election timeout where it is clear who is to lead.
    pub(super) fn campaign_if_eager(&mut self) {
        let status = self.core.status();
        let is_first = self.is_eager && status.term == FOUNDED.term;
        if status.role != Role::Leader && (is_first || self.live.membership.voters == [self.me]) {
            self.core.campaign();
        }
    }
}

/// A leader rests after so many heartbeats with nothing else to do.
/// They bring a keyspace's followers its last commit, without which those do not rest.
const IDLE_HEARTBEATS: u32 = 3;
