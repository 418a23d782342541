//! A leader moves its group by single membership changes: add a learner, wait until it has caught up,
//! promote it, remove an old voter. A change of the consensus protocol is a membership change too.
//!
//! Each step depends only on the current state, so the target may change between steps.

use synod_base::NodeId;
use synod_consensus::{MemberChange, MembershipChange};
use synod_request::groups::{CallError, ConsensusProtocol, Outcome};

use super::Replica;
use crate::peers::Peers;

impl Replica {
    /// One step towards these voters, with the first as the leader.
    pub fn reconfigure(&mut self, wanted: &[NodeId], peers: &Peers) -> Outcome {
        if !self.may_propose_change() {
            return Outcome::InProgress;
        }
        let members = self.membership.clone();
        let is_unwanted = |node: &&NodeId| !wanted.contains(node);
        let unwanted_voters = members.voters.iter().filter(is_unwanted);
        let change = if let Some(learner) = members.learners.iter().find(is_unwanted) {
            Some(MemberChange::Remove(*learner))
        } else if let Some(new) = wanted.iter().find(|node| !members.contains(**node)) {
            let can_host = members.epoch.is_original() || peers.knows_paxos(*new);
            can_host.then_some(MemberChange::AddLearner(*new))
        } else if !members.learners.is_empty() {
            let ready = members.learners.iter().find(|node| self.is_caught_up(**node, peers));
            ready.map(|learner| MemberChange::AddVoter(*learner))
        } else if !wanted.contains(&self.me) {
            self.transfer_leadership(wanted, peers);
            None
        } else if let Some(old) = unwanted_voters.min_by_key(|node| peers.is_alive(**node)) {
            let staying = members.voters.iter().filter(|voter| *voter != old);
            let fit = staying.filter(|voter| self.is_caught_up(**voter, peers)).count();
            (fit * 2 >= members.voters.len()).then_some(MemberChange::Remove(*old))
        } else if wanted[0] != self.me {
            self.transfer_leadership(&wanted[..1], peers);
            None
        } else {
            return Outcome::Done;
        };
        if let Some(change) = change {
            // Refused while leadership is handed over: the next leader is asked again.
            let _accepted = self.core.propose_change(&MembershipChange::of(vec![change]));
        }
        Outcome::InProgress
    }

    /// Like `reconfigure`, on a leader with damaged files. It hands over first. It removes no voter that is
    /// alive, because that one may have the last intact copy.
    pub fn reconfigure_quarantined(&mut self, wanted: &[NodeId], peers: &Peers) -> Outcome {
        let mut kept = self.membership.voters.clone();
        if kept.contains(&wanted[0]) && self.transfer_leadership(&wanted[..1], peers) {
            return Outcome::InProgress;
        }
        kept.retain(|voter| !wanted.contains(voter) && peers.is_alive(*voter));
        let outcome = self.reconfigure(&[wanted, &kept[..]].concat(), peers);
        if kept.is_empty() { outcome } else { Outcome::InProgress }
    }

    /// One step towards this protocol. A member of an older version would stop at the change's entry.
    pub fn set_protocol(
        &mut self,
        protocol: ConsensusProtocol,
        peers: &Peers,
    ) -> Result<Outcome, CallError> {
        if !self.may_propose_change() {
            return Ok(Outcome::InProgress);
        }
        if self.membership.epoch.protocol == protocol && self.core.protocol() == protocol {
            return Ok(Outcome::Done);
        }
        match self.membership.all().into_iter().find(|node| !peers.knows_paxos(*node)) {
            Some(node) if peers.is_alive(node) => Err(CallError::OutdatedNode(node)),
            Some(_) => Err(CallError::Unreachable),
            None if !self.end_early_replies() => Ok(Outcome::InProgress),
            None => {
                let change = MembershipChange::of(vec![MemberChange::SetProtocol(protocol)]);
                let _accepted = self.core.propose_change(&change);
                Ok(Outcome::InProgress)
            }
        }
    }

    /// Whether the applied membership is the latest, and an entry would neither split a batch nor spoil a
    /// backup.
    fn may_propose_change(&self) -> bool {
        let applied = (self.applied.term, self.applied.index);
        applied.0 == self.core.status().term
            && applied >= self.last_change
            && !self.is_proposing_batch()
            && self.pause.is_none()
    }

    /// Transfers to the first of these voters that has caught up. Returns whether there is one. The caller
    /// repeats this for as long as the replica leads.
    pub fn transfer_leadership(&mut self, candidates: &[NodeId], peers: &Peers) -> bool {
        let target = candidates
            .iter()
            .find(|target| **target != self.me && self.is_caught_up(**target, peers));
        if let Some(target) = target
            && self.end_early_replies()
        {
            self.core.transfer_leader(*target);
        }
        target.is_some()
    }

    /// Whether it is reachable, has the last membership change, and lacks few entries.
    fn is_caught_up(&self, node: NodeId, peers: &Peers) -> bool {
        let commit = self.core.status().commit_index.0;
        let least = commit.saturating_sub(MAX_LAG).max(self.last_change.1.0.min(commit));
        let has_enough =
            || self.core.progress().iter().any(|p| p.node == node && p.matched.0 >= least);
        node == self.me || (peers.callable(node).is_some() && has_enough())
    }
}

/// Entries by which a replica may be behind and still count as caught up.
const MAX_LAG: u64 = 128;
