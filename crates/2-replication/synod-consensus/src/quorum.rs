//! Majorities of a membership. A joint one needs a majority of both voter sets. Learners never count.

use synod_base::NodeId;

use crate::core::Membership;

impl Membership {
    pub(crate) fn is_voter(&self, node: NodeId) -> bool {
        self.voters.contains(&node) || self.voters_outgoing.contains(&node)
    }

    pub(crate) fn is_sole_voter(&self, node: NodeId) -> bool {
        self.voters == [node] && !self.is_joint()
    }

    /// When a voter campaigns after its leader has stepped down. They take turns to avoid a split vote.
    pub(crate) fn campaign_delay_ticks(&self, me: NodeId, leader: NodeId, heartbeat: u32) -> u32 {
        let earlier = self.voters.iter().filter(|voter| **voter < me && **voter != leader);
        // The first waits too, until the others know.
        heartbeat.div_ceil(2) + earlier.count() as u32 * heartbeat
    }

    pub(crate) fn has_quorum(&self, agrees: impl Fn(NodeId) -> bool) -> bool {
        self.quorum_value(agrees)
    }

    /// The highest value that a quorum has reached.
    pub(crate) fn quorum_value<T: Ord + Default>(&self, value: impl Fn(NodeId) -> T) -> T {
        let incoming = majority_value(&self.voters, &value);
        match self.is_joint() {
            true => incoming.min(majority_value(&self.voters_outgoing, &value)),
            false => incoming,
        }
    }
}

/// Quadratic, but groups are small and this runs for every acknowledgement, so it avoids allocating.
fn majority_value<T: Ord + Default>(voters: &[NodeId], value: impl Fn(NodeId) -> T) -> T {
    let values = || voters.iter().map(|voter| value(*voter));
    let has_majority = |least: &T| values().filter(|v| v >= least).count() > voters.len() / 2;
    values().filter(has_majority).max().unwrap_or_default()
}
