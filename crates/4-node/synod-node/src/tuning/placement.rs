//! Moves the coordination group's leader to the node at which most requests arrive.
//!
//! Each node counts its own requests and reports them in probes, because a follower's reads reach the leader
//! only as batches. Probes also spread an operator's choice of the leader, and the cooldown after a move.

use synod_base::{Instant, Term};
use synod_consensus::Role;
use synod_groups::tuning::{CallOrigins, PlacementReason};

use crate::node::Node;
use crate::request::Request;

#[derive(Default)]
pub(crate) struct Placement {
    /// Requests on this node that needed the leader, since its start.
    pub(super) requests: u64,
    pub(super) origins: CallOrigins,
    /// The latest term whose leader an operator has chosen.
    pub(super) explicit_term: Term,
    /// Set when this node hands over.
    pub(super) cooldown_until: Instant,
    /// The transfer before a shutdown is not an operator's choice.
    pub is_stopping: bool,
    decision: Option<PlacementReason>,
}

impl Node {
    pub(crate) fn count_request(&mut self, request: &Request) {
        if let Request::Write(_)
        | Request::LeaseKeepAlive { .. }
        | Request::Range { linearizable: true, .. }
        | Request::RangeInParts { linearizable: true, .. }
        | Request::ReadTxn { linearizable: true, .. } = request
        {
            self.tuner.placement.requests += 1;
            self.tuner.placement.origins.count(self.config.node, 1);
        }
    }

    /// A requested transfer has succeeded. The leader stays for its whole term.
    pub(crate) fn on_explicit_leader(&mut self) {
        if !self.tuner.placement.is_stopping {
            self.tuner.placement.explicit_term = self.consensus.view.term;
            self.tuner.probing.send_at = self.io.now;
            self.tuner.probing.active_until = self.io.now + self.tuner.rules.window;
        }
    }

    pub(super) fn end_placement_window(&mut self, now: Instant) {
        let is_blocked = self.reason_not_to_move().is_some();
        let (rules, own) = (self.tuner.rules, &mut self.tuner.placement);
        if is_blocked {
            (own.origins, own.decision) = (CallOrigins::default(), None);
            return;
        }
        let (me, voters) = (self.config.node, &self.state.applied.membership.voters);
        own.decision =
            Some(own.origins.end_window(rules.window, me, voters, &self.groups.round_trips));
        let core = &mut self.consensus.core;
        let least = core.status().commit_index.0.saturating_sub(MAX_LAG_ENTRIES);
        if let Some(PlacementReason::Moving(to)) = own.decision
            && core.proposal_room() > 0
            && self.slowness.slow_peers().all(|slow| slow != to)
            && core.progress().iter().any(|one| one.node == to && one.matched.0 >= least)
        {
            own.cooldown_until = now + rules.cooldown();
            core.transfer_leader(to);
        }
    }

    pub(super) fn placement_reason(&self) -> PlacementReason {
        self.reason_not_to_move()
            .or(self.tuner.placement.decision)
            .unwrap_or(PlacementReason::Unmeasured)
    }

    fn reason_not_to_move(&self) -> Option<PlacementReason> {
        let (own, view) = (&self.tuner.placement, self.consensus.view);
        if !self.tuner.rules.leader_placement {
            Some(PlacementReason::Off)
        } else if view.role != Role::Leader {
            Some(PlacementReason::Follower)
        } else if own.explicit_term == view.term || !self.consensus.leader_transfers.is_empty() {
            Some(PlacementReason::Explicit)
        } else if self.io.now < own.cooldown_until || self.tuner.probing.has_peer_in_cooldown() {
            Some(PlacementReason::Cooldown)
        } else {
            None
        }
    }
}

/// Writes wait while the transferee catches up.
const MAX_LAG_ENTRIES: u64 = 128;
