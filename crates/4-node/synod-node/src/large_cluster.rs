//! Keeps the idle nodes of a large cluster quiet.
//!
//! - The coordination leader sends a learner that has all entries one heartbeat per second. Learners neither
//!   vote nor confirm reads, so this delays only their noticing that the leader is gone.
//! - A node with nothing to do sleeps through its ticks. Voters wake in time for every heartbeat and timeout.
//!
//! The heartbeats of partitions are in `synod-groups/src/host/liveness.rs`.

use std::time::Duration;

use synod_base::{Instant, LogIndex, NodeId};
use synod_consensus::{Heartbeat, Message, Role, describe};
use synod_groups::MEMBER_CHECK_INTERVAL;
use synod_request::groups::NodeSummary;

use crate::frame::Frame;
use crate::node::Node;

/// When heartbeats are due.
#[derive(Default)]
pub(crate) struct Heartbeats {
    /// The tick at which the voters need the next one.
    next_to_voters: Instant,
    /// Each round of reads is a heartbeat too, so this limits the rate.
    next_to_lagging: Instant,
    next_to_all: Instant,
    /// As last sent to all.
    commit_index: LogIndex,
    /// A follower whose leader has stepped down takes every tick until then.
    election_until: Instant,
}

impl Node {
    /// What the executor publishes for background tasks.
    #[doc(hidden)]
    #[must_use]
    pub fn summary(&self) -> NodeSummary {
        NodeSummary {
            leads: self.state.leading.is_some(),
            is_learner: self.is_learner(self.config.node),
            is_handing_over: self.is_handing_over(),
            has_groups: self.groups.is_in_use,
            member_count: self.state.applied.members.len(),
            format: self.format(),
        }
    }

    pub(crate) fn is_in_large_cluster(&self) -> bool {
        self.state.applied.members.len() > self.tuner.rules.small_cluster_members
    }

    /// Whether heartbeats between this node and the peer may be a second apart.
    pub(crate) fn has_rare_heartbeats(&self, peer: NodeId) -> bool {
        self.is_in_large_cluster() && (self.is_learner(peer) || self.is_learner(self.config.node))
    }

    /// For how long a peer counts as alive after a frame of the coordination group.
    pub(crate) fn contact_timeout(&self, peer: NodeId) -> Duration {
        let missed_intervals = if self.has_rare_heartbeats(peer) { 2 } else { 0 };
        self.config.timing.election_timeout() + missed_intervals * MEMBER_CHECK_INTERVAL
    }

    /// Removes the heartbeats that learners do not need.
    pub(crate) fn thin_out_heartbeats(&mut self, now: Instant, messages: &mut Vec<Message>) {
        let is_beat =
            |one: &Message| synod_consensus::heartbeat(&one.body) == Some(Heartbeat::Beat);
        if !self.is_in_large_cluster() || !messages.iter().any(is_beat) {
            return;
        }
        let (status, timing) = (self.consensus.core.status(), self.config.timing);
        let own = &mut self.io.heartbeats;
        own.next_to_voters = self.io.next_tick + timing.tick * (timing.heartbeat_ticks - 1);
        if now < own.next_to_lagging {
            return messages.retain(|one| !is_beat(one) || !self.is_learner(one.to));
        }
        own.next_to_lagging = now + timing.heartbeat_interval() / 2;
        let has_news =
            std::mem::replace(&mut own.commit_index, status.commit_index) != status.commit_index;
        if own.next_to_all <= own.next_to_lagging {
            own.next_to_all = now + MEMBER_CHECK_INTERVAL;
            return self.groups.check_members();
        }
        let mut lagging = self.consensus.core.progress();
        lagging.retain(|follower| follower.matched < status.last_index);
        let needs_beat = |to: NodeId| {
            (has_news
                || lagging.iter().any(|follower| follower.node == to)
                || !self.versions.with_format_4.contains(&to))
                && self.is_alive(to)
        };
        messages.retain(|one| !is_beat(one) || !self.is_learner(one.to) || needs_beat(one.to));
    }

    /// Drops the ticks through which a follower has slept. They precede its leader's last frame, so they
    /// must not count as silence.
    pub(crate) fn skip_idle_ticks(&mut self, now: Instant) {
        if self.io.next_tick + self.config.timing.tick > now || !self.is_in_large_cluster() {
            return;
        }
        let skip_until = match self.is_learner(self.config.node) {
            true => Some(now),
            false => self.io.last_contact.get(&self.consensus.view.leader).copied(),
        };
        self.io.next_tick = self.io.next_tick.max(skip_until.unwrap_or(Instant::ZERO));
    }

    /// The voters campaign in turn after their leader's pre-vote. One that slept through its turn would
    /// campaign together with the next, and split the vote.
    pub(crate) fn wake_for_election(&mut self, from: NodeId, frame: &Frame) {
        if self.is_in_large_cluster()
            && from == self.consensus.view.leader
            && let Frame::Consensus(body) = frame
            && body.len() <= MAX_PRE_VOTE_BYTES
            && describe(body).is_ok_and(|what| matches!(what.name, "PreVote" | "Probe"))
        {
            self.io.heartbeats.election_until = self.io.now + self.config.timing.election_timeout();
        }
    }

    /// Until when the node needs no tick, unless it gets input.
    pub(crate) fn idle_until(&self) -> Option<Instant> {
        if !self.is_in_large_cluster() || self.has_timed_work() {
            return None;
        }
        let (view, timing) = (self.consensus.view, self.config.timing);
        let for_partitions = self.io.now + self.groups.idle_time();
        let for_consensus = match view.role {
            Role::Leader => self.io.heartbeats.next_to_voters,
            Role::Follower if self.is_learner(self.config.node) => for_partitions,
            Role::Follower if !self.groups.detector.suspects(view.leader) => {
                *self.io.last_contact.get(&view.leader)? + timing.heartbeat_interval() * 3 / 2
            }
            Role::Follower | Role::PreCandidate | Role::Candidate => return None,
        };
        // A voter must be able to replay all ticks.
        let for_replay = match self.is_learner(self.config.node) {
            true => for_partitions,
            false => self.io.next_tick + timing.tick * MAX_SKIPPED_TICKS,
        };
        Some(for_partitions.min(for_consensus).min(for_replay))
    }

    /// Whether something is in progress that is retried, or times out, on a tick.
    fn has_timed_work(&self) -> bool {
        let own = &self.consensus;
        !own.proposals.is_idle()
            || own.barrier.waiting_count() > 0
            || own.lease_queries.len() > 0
            || !own.leader_transfers.is_empty()
            || self.versions.poll.is_some()
            || own.held.is_some()
            || self.voters.pacing.is_pausing()
            || self.oldest_write().is_some()
            || self.io.now < self.io.heartbeats.election_until
            || self.is_full()
            || self.slowness.is_active()
            || self.is_installing()
            || self.io.clocks.is_undecided()
    }

    fn is_learner(&self, node: NodeId) -> bool {
        self.state.applied.membership.learners.binary_search(&node).is_ok()
    }
}

/// Saves decoding entries twice.
const MAX_PRE_VOTE_BYTES: usize = 256;

/// Below `MAX_TICKS_PER_TURN`.
const MAX_SKIPPED_TICKS: u32 = 7;
