//! Idle groups quiesce: they neither tick nor send heartbeats.
//!
//! An idle leader whose live followers have all entries tells them, and all stop ticking. A call or a
//! message wakes a replica, and so does the failure or return of a member's host. Only liveness depends on
//! this, because reads and leases do not count ticks. A follower that misses the message starts a pre-vote,
//! which wakes its leader.

use bytes::Bytes;
use synod_base::{GroupId, LogIndex, NodeId, Term};
use synod_consensus::{Heartbeat, Role, StepError};

use super::PartitionHost;
use super::lifecycle::INITIAL_POSITION;
use crate::effects::StopReason;
use crate::message::Message;
use crate::peers::Peers;
use crate::replica::Replica;

impl PartitionHost {
    pub(super) fn wake(&mut self, group: GroupId) {
        if let Some(replica) = self.replicas.get_mut(&group) {
            replica.idle_ticks = 0;
            self.awake.insert(group);
            self.ready.insert(group);
        }
    }

    pub(super) fn tick(&mut self) {
        let timing = self.config.timing;
        self.ticks = self.ticks.wrapping_add(1);
        // A shorter timeout also ends the calls to a silent peer sooner, so that they reach its successor.
        let timeout_ticks = timing.election_ticks.min(self.detector.timeout().ticks());
        self.ticks_without_frames = self.ticks_without_frames.saturating_add(1);
        self.watch_needed_peers();
        for node in self.peers.tick(timeout_ticks) {
            let silent_ticks = match self.detector.pauses_followers_of(node) {
                true => self.detector.ticks_before_pause(),
                false => timeout_ticks - 1,
            };
            self.on_peer_changed(node, silent_ticks);
            self.unheard.insert(node);
            self.on_timeout(node, timeout_ticks);
        }
        self.stored_bytes = 0;
        // The timers of a partition also run while its group is quiesced.
        for (group, replica) in &mut self.replicas {
            self.stored_bytes += replica.status.stored_bytes;
            if replica.tick_partition(self.wall_clock_ms) {
                self.ready.insert(*group);
            }
        }
        self.awake.retain(|group| {
            let Some(replica) = self.replicas.get_mut(group) else { return false };
            if self.pending_records.contains(*group) {
                return true;
            }
            replica.idle_ticks = replica.idle_ticks.saturating_add(1);
            let is_idle = replica.idle_ticks > IDLE_HEARTBEATS * timing.heartbeat_ticks;
            if is_idle && replica.can_quiesce(&self.peers) {
                let (group, status) = (*group, replica.core.status());
                let quiesce =
                    Message::Quiesce { group, term: status.term, commit: status.commit_index };
                replica.core.progress().iter().for_each(|p| self.out.send(p.node, quiesce.clone()));
                return false;
            }
            if !self.detector.pauses_followers_of(replica.core.status().leader) {
                replica.core.tick();
            }
            if self.ticks.is_multiple_of(timing.heartbeat_ticks) {
                replica.campaign_if_designated();
                if replica.leads_topic() {
                    replica.measure_lags(timing.tick * timing.heartbeat_ticks, &self.peers);
                }
            }
            self.ready.insert(*group);
            true
        });
    }

    /// A peer has timed out after `silent_ticks`, or has returned.
    pub(super) fn on_peer_changed(&mut self, node: NodeId, silent_ticks: u32) {
        self.calls.abandon_calls_to(node);
        for (group, replica) in &mut self.replicas {
            replica.on_node_lost(node, &mut self.out);
            let follows = replica.core.status().leader == node;
            let leads = replica.is_leader() && replica.membership.contains(node);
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
        if !self.admit_message(from, group, &body) {
            return Ok(());
        }
        let Some(replica) = self.replicas.get_mut(&group) else {
            self.out.send(from, Message::NoReplica(group));
            return Ok(());
        };
        replica.thrifty.on_message(from);
        let heartbeat = synod_consensus::heartbeat(&body);
        let must_wait = replica.is_backlogged()
            || (self.out.throttle.is_storage_behind && body.len() > crate::throttle::SMALL_BYTES);
        if must_wait && heartbeat.is_none() && from == replica.core.status().leader {
            // Backpressure: the leader sends these entries again.
            return Ok(());
        }
        // Any other message that consensus rejects counts as lost.
        if let Err(error @ StepError::LogLost { .. }) = replica.core.step(from, body) {
            return Err(StopReason::LogLost(format!("group {group}: {error}")));
        }
        if matches!(heartbeat, Some(Heartbeat::Answer)) && replica.is_leader() {
            self.ready.insert(group);
        } else {
            self.wake(group);
        }
        Ok(())
    }

    pub(super) fn on_quiesce(
        &mut self,
        from: NodeId,
        group: GroupId,
        term: Term,
        commit: LogIndex,
    ) {
        let status = self.replicas.get(&group).map(|replica| replica.core.status());
        if status.is_some_and(|s| (s.leader, s.term, s.commit_index) == (from, term, commit)) {
            self.awake.remove(&group);
        }
    }
}

impl Replica {
    fn can_quiesce(&self, peers: &Peers) -> bool {
        let (last, voters) = (self.core.status().last_index, &self.membership.voters);
        let alive = voters.iter().filter(|voter| peers.is_alive(**voter)).count();
        // Without room for proposals it does not lead, or is handing over.
        self.core.proposal_room() > 0
            && !self.has_callers()
            && !self.has_partition_work()
            && self.applied.index == last
            && alive * 2 > voters.len()
            && self.core.progress().iter().all(|p| p.matched == last || !peers.is_alive(p.node))
    }

    /// Skips the election timeout if it is clear who should lead.
    pub(super) fn campaign_if_designated(&mut self) {
        let status = self.core.status();
        let is_first = self.is_first_leader && status.term == INITIAL_POSITION.term;
        if status.role != Role::Leader && (is_first || self.is_only_voter()) {
            self.core.campaign();
        }
    }
}

/// A leader quiesces after this many heartbeats without work.
/// They carry its last commit index to the followers, which need it to quiesce.
const IDLE_HEARTBEATS: u32 = 3;
