//! The learner: it hands decided entries to the host in order, and follows the host's snapshots.
//!
//! An entry is handed out only when it is durable here, so the applied state is never ahead of the log.

use synod_base::{Entry, EntryKind, NodeId};

use super::core::{PaxosCore, State};
use super::message::EntryId;
use crate::core::Membership;
use crate::limits::MAX_COMMITTED_BYTES_PER_OUTPUT;

impl PaxosCore {
    /// Stops after a membership change, because the next entries depend on it.
    pub(super) fn take_decided(&mut self) -> Vec<Entry> {
        let upto = self.log.decided().min(self.log.durable());
        let mut decided = Vec::new();
        let log = self.log.entries();
        for entry in log.limited_after(self.handed_out, MAX_COMMITTED_BYTES_PER_OUTPUT) {
            if entry.index > upto || self.peer_commits.must_delay(entry, &self.membership, log) {
                break;
            }
            if let State::Leading(leading) = &mut self.state
                && entry.term == self.promise.term
            {
                leading.pending_bytes = leading.pending_bytes.saturating_sub(entry.payload.len());
            }
            self.handed_out = entry.index;
            decided.push(entry.clone());
            if entry.kind == EntryKind::Membership {
                break;
            }
        }
        decided
    }

    /// The host has the state at `at`. A log that contains that entry stays, because the entries after it
    /// may have been acknowledged.
    pub(super) fn restore(&mut self, at: EntryId, membership: Membership) {
        if at.index <= self.handed_out {
            return;
        }
        self.log.learn(at);
        if at.index > self.log.decided() {
            if !matches!(self.state, State::Following { .. }) {
                self.follow(NodeId::NONE);
            }
            self.log.reset(at);
            self.outbox.snapshot = Some((at, membership.clone()));
        }
        (self.applied, self.handed_out) = (at.index, at.index);
        self.set_membership(membership);
    }

    pub(super) fn set_membership(&mut self, membership: Membership) {
        self.membership = membership;
        if !self.membership.is_voter(self.node) && !matches!(self.state, State::Following { .. }) {
            self.follow(NodeId::NONE);
        }
        self.update_followers(true);
        self.send_unanswered_requests();
    }
}
