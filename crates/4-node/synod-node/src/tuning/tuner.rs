//! [`Tuner`]: a node's settings and timers of self-tuning, and the status that it reports.

use std::collections::BTreeMap;
use std::time::Duration;

use synod_base::{Instant, NodeId};
use synod_groups::tuning::{FailureDetector, PlacementReason, TimeoutReason, Tuning};
use synod_groups::{COORDINATION, Timing};

use super::placement::Placement;
use super::probing::Probing;
use crate::frame::Frame;
use crate::node::Node;
use crate::slowness::SlowPart;

pub(crate) struct Tuner {
    pub rules: Tuning,
    window_ends_at: Instant,
    pub(super) probing: Probing,
    pub placement: Placement,
}

/// The current value of each rule on one node, and its reason.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct TuningStatus {
    pub election_timeout: Duration,
    pub timeout_reason: TimeoutReason,
    pub longest_heartbeat_gap: Duration,
    pub fast_failover: bool,
    /// For the coordination group.
    pub placement: PlacementReason,
    /// The number of partitions that this node leads, by [`PlacementReason::name`].
    pub partitions: BTreeMap<&'static str, u32>,
    /// What makes this node much slower than its peers.
    #[doc(hidden)]
    pub slow_part: Option<SlowPart>,
    /// It leaves leadership to others, because it is or was slow.
    #[doc(hidden)]
    pub is_handing_over: bool,
}

impl Tuner {
    pub fn new(rules: Tuning, now: Instant) -> Self {
        Tuner {
            rules,
            window_ends_at: now + rules.window,
            probing: Probing::default(),
            placement: Placement::default(),
        }
    }
}

impl Node {
    /// Switches rules on. Call it before the first turn. Timing other than the default is never tuned.
    pub fn set_tuning(&mut self, mut rules: Tuning) {
        self.wake_coordination();
        if self.has_explicit_timing() {
            (rules.election_timeout, rules.fast_failover) = (false, false);
        }
        self.tuner = Tuner::new(rules, self.io.now);
        self.groups.detector = FailureDetector::new(self.config.node, self.config.timing, rules);
    }

    /// The connection to a peer has closed, and its address now refuses connections.
    pub fn on_peer_refused(&mut self, peer: NodeId) {
        self.wake_coordination();
        self.groups.detector.on_refused(peer);
    }

    /// What self-tuning has decided. It visits every replica.
    #[must_use]
    pub fn tuning_status(&self) -> TuningStatus {
        let (timeout, tick) = (self.groups.detector.timeout(), self.config.timing.tick);
        let mut partitions = BTreeMap::new();
        for reason in self.groups.placement_reasons() {
            *partitions.entry(reason.name()).or_default() += 1;
        }
        TuningStatus {
            election_timeout: tick * timeout.ticks(),
            timeout_reason: match self.tuner.rules.election_timeout {
                true => timeout.reason(),
                false if self.has_explicit_timing() => TimeoutReason::Explicit,
                false => TimeoutReason::Off,
            },
            longest_heartbeat_gap: tick * timeout.longest_gap_ticks(),
            fast_failover: self.tuner.rules.fast_failover,
            placement: self.placement_reason(),
            partitions,
            slow_part: self.slowness.slow_part(),
            is_handing_over: self.is_handing_over(),
        }
    }

    pub(crate) fn end_silence(&mut self, from: NodeId, frame: &Frame) {
        let detector = &mut self.groups.detector;
        match frame {
            Frame::Consensus(body) if detector.is_late_pre_vote(from, body) => {
                detector.on_frame_of_unreached(from);
            }
            _ => detector.on_frame(from),
        }
    }

    /// One tick of the failure detector and of the coordination group's core.
    pub(crate) fn tick_consensus(&mut self) {
        let leader = self.consensus.core.status().leader;
        let sends_heartbeats = |peer: NodeId| {
            self.groups.expects_heartbeats(peer)
                || ([peer, self.config.node].contains(&leader) && !self.has_rare_heartbeats(peer))
        };
        let quiet =
            Vec::from_iter(self.groups.detector.peers().filter(|peer| !sends_heartbeats(*peer)));
        let (core, groups) = (&mut *self.consensus.core, &mut self.groups);
        if groups.detector.tick(|peer| quiet.binary_search(&peer).is_err()) {
            groups.detector.hasten_election(
                COORDINATION,
                core,
                &self.state.applied.membership.voters,
            );
            groups.hasten_elections();
        }
        if !groups.detector.pauses_followers_of(leader) {
            core.tick();
        }
    }

    pub(crate) fn tune(&mut self, now: Instant) {
        let rules = self.tuner.rules;
        self.send_probes(now);
        if self.tuner.window_ends_at <= now {
            self.tuner.window_ends_at = now + rules.window;
            self.groups.detector.on_window_end();
            if rules.leader_placement {
                self.end_placement_window(now);
                self.groups.end_placement_window(now, rules);
            }
        }
    }

    fn has_explicit_timing(&self) -> bool {
        self.config.timing != Timing::default()
    }
}
