//! Applies the rules of self-tuning to all replicas. The node drives them (`synod-node/src/tuning`).

use std::collections::BTreeSet;

use synod_base::{Instant, NodeId};
use synod_request::groups::{Call, LeaderCall, Outcome};

use super::PartitionHost;
use crate::tuning::{PlacementReason, Tuning};

impl PartitionHost {
    /// Wakes the replicas whose leader is suspected, and schedules their elections.
    pub fn hasten_elections(&mut self) {
        for (group, replica) in &mut self.replicas {
            if self.detector.hasten_election(*group, &mut *replica.core, &replica.membership.voters)
            {
                replica.idle_ticks = 0;
                self.awake.insert(*group);
            }
        }
    }

    /// Updates the preferred leaders from the calls of the last window.
    pub fn end_placement_window(&mut self, now: Instant, tuning: Tuning) {
        for replica in self.replicas.values_mut() {
            replica.end_placement_window(now, tuning, &self.round_trips);
        }
    }

    /// The nodes whose round-trip times may decide where the partitions that are in use are led.
    #[must_use]
    pub fn placement_peers(&self) -> BTreeSet<NodeId> {
        let awake = self.awake.iter().filter_map(|group| self.replicas.get(group));
        let mut peers = BTreeSet::new();
        for replica in awake.filter(|replica| replica.follows_clients()) {
            peers.extend(&replica.membership.voters);
            peers.extend(replica.placement.origins.if_uneven());
        }
        peers
    }

    /// The decisions for the partitions that this node led at the end of the last window.
    pub fn placement_reasons(&self) -> impl Iterator<Item = PlacementReason> {
        self.replicas.values().filter_map(|replica| replica.placement.reason)
    }

    pub(super) fn count_call(&mut self, origin: NodeId, call: &Call) {
        let Call::Leader { group, call } = call else { return };
        let count = match call {
            LeaderCall::Write(_) | LeaderCall::Read(_) | LeaderCall::Execute(_) => 1,
            LeaderCall::Writes(commands) => commands.len() as u32,
            _ => return,
        };
        if let Some(replica) = self.replicas.get_mut(group) {
            replica.placement.origins.count(origin, count);
        }
    }

    pub(super) fn preferred_leaders(&self) -> Outcome {
        let all = self.replicas.iter().filter_map(|(id, one)| Some((*id, one.preferred_leader()?)));
        Outcome::PreferredLeaders(all.collect())
    }
}
