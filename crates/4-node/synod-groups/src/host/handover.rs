//! Transfers the leaderships of a slow node. The node decides that it is slow (`synod-node/src/slowness`).

use std::collections::BTreeSet;

use synod_base::NodeId;

use super::PartitionHost;

impl PartitionHost {
    /// Call it after a tick, which may have aborted a transfer, and before the replicas propose.
    pub(super) fn hand_over_to_successors(&mut self) {
        if self.successors.is_empty() {
            return;
        }
        for (group, replica) in &mut self.replicas {
            // Without room for proposals it does not lead, or is handing over.
            if replica.core.proposal_room() == 0 {
                continue;
            }
            let mut candidates = replica.membership.voters.clone();
            candidates.retain(|voter| self.successors.contains(voter));
            // The order depends on the group, to spread the new leaders.
            let first = (group.0 as usize).checked_rem(candidates.len());
            candidates.rotate_left(first.unwrap_or(0));
            if replica.transfer_leadership(&candidates, &self.peers) {
                self.awake.insert(*group);
                self.ready.insert(*group);
            }
        }
    }

    /// False if the reconciler would move leaders away from this node, or if its engine refuses entries.
    #[must_use]
    pub fn can_take_leaders(&self) -> bool {
        !self.lacks_room()
            && !self.is_stopping
            && !self.out.throttle.is_storage_behind
            && self.quarantines().is_empty()
    }

    /// The voters of the groups that this node leads.
    #[must_use]
    pub fn followers(&self) -> BTreeSet<NodeId> {
        let led = self.replicas.values().filter(|replica| replica.is_leader());
        led.flat_map(|replica| &replica.membership.voters).copied().collect()
    }

    /// Whether any group is in use.
    #[must_use]
    pub fn has_awake_groups(&self) -> bool {
        !self.awake.is_empty()
    }
}
