//! How a leader shows, for the reads at its barrier, that it has no successor. The first that applies:
//!
//! 1. It is the sole voter, or holds a lease (`leases.rs`).
//! 2. It forms a majority with the caller's node, which compares its term when the answer arrives.
//! 3. It asks the other voters for their term. Their hosts answer without a step of consensus.
//! 4. Consensus runs a round of heartbeats. This remains for older formats, changes of members and retries.
//!
//! All rest on the argument of ReadIndex: after the read index was chosen, a majority had not yet voted in a
//! later term. That holds for both protocols.

use std::time::Duration;

use synod_base::{FormatVersion, Instant, LogIndex, NodeId, ProposalId, Term};
use synod_consensus::ReadContext;

use super::{Replica, Unconfirmed};
use crate::leases::LEASE;
use crate::message::{Message, TermCheck};
use crate::outbox::Outbox;

#[derive(Default)]
pub(super) struct Confirmation {
    last_number: u64,
    pending: Option<PendingCheck>,
    /// The term in which this leader has asked for a lease.
    lease_term: Option<Term>,
}

struct PendingCheck {
    /// It loses `is_for_lease` if it can no longer give a lease.
    check: TermCheck,
    /// `None` if it only renews the lease.
    read: Option<(ReadContext, LogIndex)>,
    started_at: Instant,
    /// The voters that have not answered, and when each is asked next.
    silent: Vec<(NodeId, Instant)>,
    missing_answers: usize,
}

impl Replica {
    /// The leader's part of a turn for its reads.
    pub(super) fn confirm_reads(&mut self, now: Instant, out: &mut Outbox) {
        if self.reads.waiting_count() == 0 {
            return;
        }
        let status = self.core.status();
        let may_check = self.may_check_terms(status.term, out);
        let mut must_renew = false;
        if let Some(index) = self.core.local_read_index(now) {
            // A backup never depends on clocks.
            self.reads.confirm_queued(index, |read| !matches!(read, Unconfirmed::Position { .. }));
            must_renew = self.core.local_read_index(now + LEASE / 2).is_none();
        } else if may_check && self.membership.voters.len() <= 3 {
            self.leave_to_callers(status.term, status.commit_index, out);
        }
        let is_retry = self.confirmation.pending.as_ref().is_some_and(|own| own.read.is_some());
        let mut read = None;
        self.reads.start_round(now, |context| {
            self.confirmation.pending = None;
            read = (may_check && !is_retry).then_some((context, status.commit_index));
            read.is_some() || self.core.read_index(context).is_ok()
        });
        if read.is_some() || (must_renew && may_check && self.confirmation.pending.is_none()) {
            self.start_check(now, status.term, read, out.uses_leases);
        }
        self.send_checks(now, out);
    }

    /// Whether it has applied an entry of this term, and its voters are not changing.
    pub(super) fn may_check_terms(&self, term: Term, out: &Outbox) -> bool {
        out.format >= FormatVersion::V5
            && self.membership.voters.len() > 1
            && !self.membership.is_joint()
            && self.applied.term == term
            && (self.applied.term, self.applied.index) >= self.last_change
    }

    fn leave_to_callers(&mut self, term: Term, index: LogIndex, out: &mut Outbox) {
        let can_check = |id: ProposalId| {
            self.thrifty.has_heard(id.node) && self.membership.voters.contains(&id.node)
        };
        let condition = (self.group, term);
        self.reads.confirm_queued(index, |read| match read {
            Unconfirmed::Query(id, _) if can_check(*id) => {
                out.conditions.insert(*id, condition);
                true
            }
            Unconfirmed::Replies(_, replies) if replies.iter().all(|one| can_check(one.id)) => {
                out.conditions.extend(replies.iter().map(|one| (one.id, condition)));
                true
            }
            _ => false,
        });
    }

    fn start_check(
        &mut self,
        now: Instant,
        term: Term,
        read: Option<(ReadContext, LogIndex)>,
        is_for_lease: bool,
    ) {
        let (state, voters) = (&mut self.confirmation, &self.membership.voters);
        state.last_number += 1;
        state.lease_term = is_for_lease.then_some(term);
        let others = voters.iter().filter(|voter| **voter != self.me);
        state.pending = Some(PendingCheck {
            check: TermCheck { group: self.group, term, number: state.last_number, is_for_lease },
            read,
            started_at: now,
            silent: others.map(|voter| (*voter, now)).collect(),
            missing_answers: voters.len() / 2,
        });
    }

    /// A busy leader asks the voters beyond a majority only if its thrifty window ends without an answer.
    fn send_checks(&mut self, now: Instant, out: &mut Outbox) {
        let Some(pending) = &mut self.confirmation.pending else { return };
        for (voter, ask_at) in &mut pending.silent {
            if *ask_at <= now && !self.thrifty.delays(*voter) {
                *ask_at = now + RESEND_INTERVAL;
                out.send(*voter, Message::CheckTerm(pending.check));
            }
        }
    }

    /// Returns whether the answer completes a majority.
    pub fn on_term_checked(&mut self, now: Instant, from: NodeId, answer: TermCheck) -> bool {
        let Some(pending) = &mut self.confirmation.pending else { return false };
        let is_current = (pending.check.term, pending.check.number) == (answer.term, answer.number);
        let position = pending.silent.iter().position(|(voter, _)| *voter == from);
        let Some(position) = position.filter(|_| is_current) else { return false };
        pending.silent.swap_remove(position);
        pending.missing_answers -= 1;
        pending.check.is_for_lease &= answer.is_for_lease;
        self.thrifty.on_message(from);
        let Some(done) = self.confirmation.pending.take_if(|own| own.missing_answers == 0) else {
            return false;
        };
        if done.check.is_for_lease {
            // No promise began before the check did.
            self.core.set_lease(Some((answer.term, done.started_at + LEASE)));
        }
        if let Some((context, index)) = done.read {
            self.reads.on_answer(context, index);
            if self.leader.is_some() {
                self.thrifty.on_round(now, &*self.core, &self.membership);
            }
        }
        true
    }

    /// The promises of the old majority do not stop an election among other members.
    pub(super) fn end_lease_for_change(&mut self) {
        self.core.set_lease(None);
        if let Some(pending) = &mut self.confirmation.pending {
            pending.check.is_for_lease = false;
        }
    }

    /// The term as leader is over, so the election of a successor need not wait for the lease.
    pub(super) fn end_confirmations(&mut self, out: &mut Outbox) {
        self.confirmation.pending = None;
        if let Some(term) = self.confirmation.lease_term.take() {
            self.core.set_lease(None);
            for voter in self.membership.voters.iter().filter(|voter| **voter != self.me) {
                out.send(*voter, Message::EndLease { group: self.group, term });
            }
        }
    }
}

const RESEND_INTERVAL: Duration = Duration::from_millis(100);
