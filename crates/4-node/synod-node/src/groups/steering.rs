//! A leader moves its group, by single changes of members: learner, caught up, voter, old one out.
//!
//! Each step is judged by what is there now, so steps towards different goals may follow each other.

use synod_base::NodeId;
use synod_consensus::{MemberChange, MembershipChange};
use synod_request::groups::Outcome;

use super::Hosted;
use super::peers::Peers;
use super::replica::Replica;

impl<M: Hosted> Replica<M> {
    /// One step towards these voters, with the first as the leader.
    pub(super) fn steer(&mut self, wanted: &[NodeId], peers: &Peers) -> Outcome {
        let applied = (self.live.applied.term, self.live.applied.index);
        let is_in_a_patch = self.keyspace.as_ref().is_some_and(|own| own.is_in_a_patch());
        if applied.0 != self.core.status().term || applied < self.last_change || is_in_a_patch {
            return Outcome::Underway;
        }
        let members = self.live.membership.clone();
        let is_spare = |node: &&NodeId| !wanted.contains(node);
        let spare_voters = members.voters.iter().filter(is_spare);
        let change = if let Some(learner) = members.learners.iter().find(is_spare) {
            Some(MemberChange::Remove(*learner))
        } else if let Some(new) = wanted.iter().find(|node| !members.contains(**node)) {
            Some(MemberChange::AddLearner(*new))
        } else if !members.learners.is_empty() {
            let ready = members.learners.iter().find(|node| self.keeps_up(**node, peers));
            ready.map(|learner| MemberChange::AddVoter(*learner))
        } else if !wanted.contains(&self.me) {
            self.yield_to(wanted, peers);
            None
        } else if let Some(old) = spare_voters.min_by_key(|node| peers.is_alive(**node)) {
            let staying = members.voters.iter().filter(|voter| *voter != old);
            let fit = staying.filter(|voter| self.keeps_up(**voter, peers)).count();
            (fit * 2 >= members.voters.len()).then_some(MemberChange::Remove(*old))
        } else if wanted[0] != self.me {
            self.yield_to(&wanted[..1], peers);
            None
        } else {
            return Outcome::Done;
        };
        if let Some(change) = change {
            // Refused while leadership is handed over: the next leader is asked again.
            let _taken_or_not = self.core.propose_change(&MembershipChange::of(vec![change]));
        }
        Outcome::Underway
    }

    /// Hands leadership to the first of these voters that could take it at once. Whether there is one.
    pub(super) fn yield_to(&mut self, heirs: &[NodeId], peers: &Peers) -> bool {
        let heir = heirs.iter().find(|heir| **heir != self.me && self.keeps_up(**heir, peers));
        heir.inspect(|heir| self.core.transfer_leader(**heir)).is_some()
    }

    /// Whether it is there, has the last change of members, and lacks few entries.
    fn keeps_up(&self, node: NodeId, peers: &Peers) -> bool {
        let commit = self.core.status().commit_index.0;
        let least = commit.saturating_sub(MAX_LAG).max(self.last_change.1.0.min(commit));
        let has_enough =
            || self.core.progress().iter().any(|p| p.node == node && p.matched.0 >= least);
        node == self.me || (peers.callable(node).is_some() && has_enough())
    }
}

/// Entries by which a replica may be behind and still count as caught up.
const MAX_LAG: u64 = 128;
