//! Phase 1: how any voter becomes the leader, however far its log is behind.
//!
//! 1. *Probe.* It asks who would promise, so that a replica without a majority raises no ballot.
//! 2. *Prepare.* It collects promises for a new ballot. Each names the acceptor's last entry.
//! 3. *Adopt.* It fetches the best promised log, by ballot and then by index. Entries keep their ballots.
//!
//! It leads once a quorum has promised whose logs are no better than its own, which therefore contains
//! every decided entry. Adopted entries may change the membership, so that quorum is counted only after all
//! decided changes are applied.

use std::collections::{BTreeMap, BTreeSet};

use synod_base::{HardState, LogIndex, NodeId, Term};

use super::accepted::AcceptedLog;
use super::core::{PaxosCore, State};
use super::message::{Body, EntryId, LogSummary, Segment};
use crate::core::StepError;

pub(super) struct Probing {
    /// The promise when the probe was sent. Responses repeat it.
    probe: Term,
    granted: BTreeSet<NodeId>,
}

#[derive(Default)]
pub(super) struct Preparing {
    is_transfer: bool,
    /// From other voters. The proposer's own promise is durable before its prepare leaves.
    promises: BTreeMap<NodeId, LogSummary>,
    fetch: Option<Fetch>,
    /// Replaces the timeout after a split vote.
    retry_ticks: Option<u32>,
}

/// The one segment that is being fetched.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Fetch {
    source: NodeId,
    after: EntryId,
}

impl PaxosCore {
    pub(super) fn may_campaign(&self) -> bool {
        self.membership.is_voter(self.node)
            && self.log.durable() >= self.log.start().index
            && !self.log.has_decided_change_after(self.applied)
    }

    pub(super) fn probe(&mut self) {
        let granted = BTreeSet::from([self.node]);
        self.enter(State::Probing(Probing { probe: self.promise.term, granted }));
        for voter in self.other_voters() {
            self.send(voter, Body::Probe);
        }
        self.advance_election();
    }

    pub(super) fn on_probe_response(
        &mut self,
        from: NodeId,
        ballot: Term,
        granted_probe: Option<Term>,
        log: LogSummary,
    ) {
        let State::Probing(probing) = &mut self.state else { return };
        if ballot > self.promise.term {
            self.promise = HardState { term: ballot, voted_for: NodeId::NONE };
        }
        learn_from(&mut self.log, log);
        if granted_probe == Some(probing.probe) && can_adopt(&self.log, log) {
            probing.granted.insert(from);
        }
        self.advance_election();
    }

    fn prepare(&mut self, is_transfer: bool) {
        self.promise = HardState { term: self.promise.term.next(), voted_for: self.node };
        self.enter(State::Preparing(Preparing { is_transfer, ..Preparing::default() }));
        self.send_unanswered_requests();
        self.advance_election();
    }

    pub(super) fn send_unanswered_requests(&mut self) {
        let State::Preparing(preparing) = &self.state else { return };
        let Preparing { is_transfer, fetch, .. } = *preparing;
        let mut voters = self.other_voters();
        voters.retain(|voter| !preparing.promises.contains_key(voter));
        for voter in voters {
            self.send(voter, Body::Prepare { is_transfer });
        }
        // A response is a whole segment, so frequent repeats would congest a slow link.
        if let Some(Fetch { source, after }) = fetch
            && self.elapsed_ticks.is_multiple_of(self.fetch_retry_ticks())
        {
            self.send(source, Body::Fetch { after });
        }
    }

    /// Two proposers of one ballot refuse each other, so neither wins if the third voter is down. The one
    /// with the higher ID tries again without waiting for a whole timeout, unless it gets a quorum.
    pub(super) fn shorten_after_split_vote(&mut self, rival: NodeId) {
        if let State::Preparing(preparing) = &mut self.state
            && rival < self.node
        {
            // On a slow network, the other promises get as much time again.
            preparing.retry_ticks.get_or_insert(2 * self.elapsed_ticks + self.ticks.heartbeat);
        }
    }

    pub(super) fn is_early_retry_due(&self) -> bool {
        let State::Preparing(Preparing { retry_ticks, promises, .. }) = &self.state else {
            return false;
        };
        let has_promised = |voter| voter == self.node || promises.contains_key(&voter);
        retry_ticks.is_some_and(|ticks| ticks <= self.elapsed_ticks)
            && !self.membership.has_quorum(has_promised)
    }

    pub(super) fn on_promise(&mut self, from: NodeId, log: LogSummary) {
        let State::Preparing(preparing) = &mut self.state else { return };
        learn_from(&mut self.log, log);
        preparing.promises.insert(from, log);
        self.advance_election();
    }

    pub(super) fn on_fetch_response(
        &mut self,
        source: NodeId,
        segment: Segment,
        decided: LogIndex,
    ) -> Result<(), StepError> {
        let State::Preparing(preparing) = &self.state else { return Ok(()) };
        let (after, last) = (segment.after, segment.last());
        let is_expected =
            preparing.fetch == Some(Fetch { source, after }) && self.log.contains(after);
        if !is_expected || segment.entries.is_empty() || self.outbox.is_disk_backlogged() {
            return Ok(());
        }
        if last.term >= self.promise.term {
            // A proposer with a newer membership has won this ballot. Its entries could lead to a membership
            // in which the promises to this replica are a quorum too.
            self.follow(NodeId::NONE);
            return Ok(());
        }
        self.log.merge(segment)?;
        self.log.decide(decided.min(last.index));
        self.elapsed_ticks = 0;
        self.adopt(Some(Fetch { source, after: last }));
        Ok(())
    }

    /// Takes the next step that responses, applied changes or completed writes have made possible.
    pub(super) fn advance_election(&mut self) {
        match &self.state {
            State::Following { must_take_over: true, .. } if self.may_campaign() => {
                self.prepare(true)
            }
            State::Probing(Probing { granted, .. })
                if self.may_campaign() && self.membership.has_quorum(|v| granted.contains(&v)) =>
            {
                self.prepare(false);
            }
            State::Preparing(preparing) => self.adopt(preparing.fetch),
            _ => {}
        }
    }

    /// Leads, or fetches more of the best log. `next` continues the segments that have arrived so far.
    fn adopt(&mut self, next: Option<Fetch>) {
        let may_lead = self.may_campaign();
        let State::Preparing(Preparing { promises, fetch, .. }) = &mut self.state else { return };
        let has_quorum = |counts: &dyn Fn(&LogSummary) -> bool| {
            let agrees = |voter| voter == self.node || promises.get(&voter).is_some_and(counts);
            self.membership.has_quorum(agrees)
        };
        let own = self.log.summary();
        let is_adopted = |log: &LogSummary| rank(log.last) <= rank(own.last);
        if has_quorum(&is_adopted) {
            *fetch = None;
            if may_lead {
                self.lead_new_ballot();
            }
            return;
        }
        let is_usable = |log: &LogSummary| can_adopt(&self.log, *log);
        let usable = promises.iter().filter(|(_, log)| is_usable(log));
        let best = usable.max_by_key(|(_, log)| rank(log.last)).filter(|_| has_quorum(&is_usable));
        let wanted = best.map(|(&source, _)| {
            next.filter(|next| next.source == source && next.after.index >= own.decided.index)
                .unwrap_or(Fetch { source, after: own.decided })
        });
        if std::mem::replace(fetch, wanted) != wanted
            && let Some(Fetch { source, after }) = wanted
        {
            self.send(source, Body::Fetch { after });
        }
    }

    /// About half an election timeout, in whole heartbeat intervals.
    fn fetch_retry_ticks(&self) -> u32 {
        (self.ticks.election / 2).max(1).next_multiple_of(self.ticks.heartbeat)
    }

    fn other_voters(&self) -> Vec<NodeId> {
        let mut voters = self.membership.all();
        voters.retain(|node| *node != self.node && self.membership.is_voter(*node));
        voters
    }
}

/// Orders logs by their last entry.
fn rank(last: EntryId) -> (Term, LogIndex) {
    (last.term, last.index)
}

fn learn_from(own: &mut AcceptedLog, other: LogSummary) {
    own.learn(other.start);
    own.learn(other.decided);
}

/// Only leaders send snapshots, so an acceptor that has compacted what the proposer lacks does not count.
fn can_adopt(own: &AcceptedLog, other: LogSummary) -> bool {
    other.start.index <= own.decided()
}
