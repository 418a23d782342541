//! The host's part in confirming a leader's reads (`replica/confirmation.rs`): it compares terms and grants
//! leases. Neither gives the follower's replica a turn.

use synod_base::{FormatVersion, GroupId, Instant, NodeId, Term};

use super::PartitionHost;
use crate::effects::StopReason;
use crate::message::{Message, TermCheck};

impl PartitionHost {
    /// Tells it which messages all members understand.
    pub fn set_format(&mut self, format: FormatVersion) {
        self.out.format = format;
    }

    /// Lets its leaders answer reads under a lease. Its followers grant leases in any case.
    pub fn set_leader_leases(&mut self, is_on: bool) {
        self.out.uses_leases = is_on;
    }

    /// A replica in another term stays silent. The next heartbeat updates it or deposes the sender.
    pub(super) fn on_check_term(&mut self, now: Instant, from: NodeId, check: TermCheck) {
        let TermCheck { group, term, .. } = check;
        if self.replicas.get(&group).is_some_and(|own| own.core.status().term == term) {
            let is_for_lease = check.is_for_lease && self.promises.grant(now, group, term);
            self.out.send(from, Message::TermChecked(TermCheck { is_for_lease, ..check }));
        }
    }

    pub(super) fn on_term_checked(&mut self, now: Instant, from: NodeId, answer: TermCheck) {
        let replica = self.replicas.get_mut(&answer.group);
        if replica.is_some_and(|own| own.on_term_checked(now, from, answer)) {
            self.ready.insert(answer.group);
        }
    }

    /// Whether this node has a record of the group, and has not voted after this term.
    pub(super) fn has_no_vote_after(&self, group: GroupId, term: Term) -> bool {
        (Term(1)..=term).contains(&self.vote_in(group).term)
    }

    /// A peer without a working replica should not check the answers to its calls.
    pub(super) fn on_replica_missing(&mut self, peer: NodeId, group: GroupId) {
        if let Some(replica) = self.replicas.get_mut(&group) {
            replica.thrifty.forget(peer);
        }
    }

    pub(super) fn release_votes(&mut self, now: Instant, group: GroupId) -> Result<(), StopReason> {
        let held = self.promises.release(now, group);
        held.into_iter().try_for_each(|(from, body)| self.on_consensus(from, group, body))
    }
}
