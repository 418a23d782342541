//! A slow node transfers its leaderships itself, because the reconciler may not get its answers in time, or
//! may run on it. The reconciler only has to leave them where they are (`Call::SlowMembers`).
//!
//! A transfer is aborted after an election timeout, which a slow link can outlast. So it is renewed before
//! the leader proposes again, and the successor's log then has time to become complete.

use synod_base::NodeId;

use crate::node::Node;

impl Node {
    /// Call it after the ticks of a turn, and before its proposals.
    pub(crate) fn hand_over_if_slow(&mut self) {
        let successors =
            if self.is_handing_over() { self.slowness.successors() } else { Vec::new() };
        let core = &mut self.consensus.core;
        if !successors.is_empty() && core.proposal_room() > 0 {
            let committed = core.status().commit_index;
            let voters = &self.state.applied.membership.voters;
            let successor = core.progress().into_iter().find(|one| {
                one.matched >= committed
                    && voters.contains(&one.node)
                    && successors.contains(&one.node)
            });
            successor.inspect(|one| core.transfer_leader(one.node));
        }
        self.groups.successors = successors;
    }

    /// The members that must not be made leaders, as far as this node knows. All of them tell the voters.
    pub(crate) fn slow_members(&self) -> Vec<NodeId> {
        let me = self.is_handing_over().then_some(self.config.node);
        self.slowness.slow_peers().chain(me).collect()
    }
}
