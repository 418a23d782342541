//! Phase 2: the leader appends entries, sends accepts, decides, and confirms reads.
//!
//! Input only updates state. Messages are made when the host takes output, so one turn sends each follower
//! one accept for all proposals and decisions, and one heartbeat for all reads.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use synod_base::{Entry, EntryKind, LogIndex, NodeId, Wire};

use super::core::{PaxosCore, State};
use super::message::{Body, Packet};
use super::progress::Follower;
use crate::core::{MembershipChange, ProposeError, ReadContext};
use crate::limits::MAX_UNCOMMITTED_BYTES;

#[derive(Default)]
pub(super) struct Leading {
    /// All other members.
    pub followers: BTreeMap<NodeId, Follower>,
    pub transfer: Option<Transfer>,
    /// The payload size of this ballot's entries that have not been handed out as decided.
    pub pending_bytes: usize,
    /// Counts the heartbeat rounds that have been sent.
    round: u64,
    is_heartbeat_due: bool,
    /// Ordered by round.
    reads: VecDeque<PendingRead>,
}

pub(super) struct Transfer {
    pub to: NodeId,
    elapsed_ticks: u32,
    is_sent: bool,
}

struct PendingRead {
    context: ReadContext,
    index: LogIndex,
    /// The first round that was sent after the read arrived.
    round: u64,
}

impl PaxosCore {
    /// The empty entry decides the adopted entries before it.
    pub(super) fn lead_new_ballot(&mut self) {
        self.lead();
        self.append(EntryKind::Normal, Bytes::new());
    }

    pub(super) fn lead(&mut self) {
        self.enter(State::Leading(Leading::default()));
        self.update_followers(false);
    }

    /// Follows the membership. A new member counts as active until it has had time to respond.
    pub(super) fn update_followers(&mut self, are_new_members: bool) {
        let State::Leading(Leading { followers, transfer, .. }) = &mut self.state else { return };
        followers.retain(|node, _| self.membership.contains(*node));
        for node in self.membership.all().into_iter().filter(|node| *node != self.node) {
            followers.entry(node).or_insert(Follower::new(self.log.last().index, are_new_members));
        }
        transfer.take_if(|transfer| !self.membership.is_voter(transfer.to));
        self.decide_by_quorum();
    }

    pub(super) fn tick_leader(&mut self) {
        let State::Leading(leading) = &mut self.state else { return };
        leading.transfer.take_if(|transfer| {
            transfer.elapsed_ticks += 1;
            transfer.elapsed_ticks >= self.ticks.election
        });
        if self.elapsed_ticks >= self.ticks.election {
            let is_active = |voter| voter == self.node || leading.followers[&voter].is_active;
            if !self.membership.has_quorum(is_active) {
                return self.follow(NodeId::NONE);
            }
            leading.followers.values_mut().for_each(|follower| follower.is_active = false);
            self.elapsed_ticks = 0;
        }
        if self.elapsed_ticks.is_multiple_of(self.ticks.heartbeat) {
            leading.is_heartbeat_due = true;
            leading.followers.values_mut().for_each(Follower::on_heartbeat_interval);
        }
    }

    /// Handles a follower's message of the current ballot.
    pub(super) fn on_follower_message(&mut self, from: NodeId, body: &Body) {
        let State::Leading(leading) = &mut self.state else { return };
        let Some(follower) = leading.followers.get_mut(&from) else { return };
        // A read request does not show that the leader's messages arrive.
        follower.is_active |= !matches!(body, Body::ReadIndex(_));
        match *body {
            Body::Accepted(last)
                if self.log.contains(last) || last.index < self.log.start().index =>
            {
                follower.on_accepted(last.index, &self.log);
                self.decide_by_quorum();
            }
            Body::Mismatch { after, hint } => follower.on_mismatch(after, hint, &self.log),
            Body::HeartbeatResponse { round } if round <= leading.round => {
                follower.on_heartbeat_response(round, &self.log);
            }
            Body::ReadIndex(context) => self.start_read(context),
            _ => {}
        }
    }

    /// Counts only entries of this ballot. An adopted entry keeps its old ballot, so a later proposer could
    /// still prefer another log to it, even if a majority has it.
    pub(super) fn decide_by_quorum(&mut self) {
        let State::Leading(leading) = &mut self.state else { return };
        let index = self.membership.quorum_value(|voter| match voter == self.node {
            true => self.log.durable(),
            false => leading.followers[&voter].matched,
        });
        if self.log.entries().term_of(index) == Some(self.promise.term) {
            let before = self.log.decided();
            self.log.decide(index);
            // The responses show who knows of a membership change, which a removed leader waits for.
            leading.is_heartbeat_due |= self.log.has_decided_change_after(before);
        }
    }

    pub(super) fn has_decided_own_entry(&self) -> bool {
        self.leader() == self.node && self.log.id_at(self.log.decided()).term == self.promise.term
    }

    /// How many payload bytes may be proposed.
    pub(super) fn room(&self) -> Result<usize, ProposeError> {
        match &self.state {
            State::Leading(Leading { transfer: Some(_), .. }) => Err(ProposeError::Transferring),
            State::Leading(leading) => {
                Ok((MAX_UNCOMMITTED_BYTES as usize).saturating_sub(leading.pending_bytes))
            }
            _ => Err(ProposeError::NotLeader),
        }
    }

    pub(super) fn append(&mut self, kind: EntryKind, payload: Bytes) {
        let State::Leading(leading) = &mut self.state else { return };
        leading.pending_bytes += payload.len();
        let (index, term) = (self.log.last().index.next(), self.promise.term);
        self.log.push(Entry { index, term, kind, payload });
    }

    pub(super) fn append_change(&mut self, change: &MembershipChange) {
        match !self.has_pending_change() && self.membership.after(change).is_some() {
            true => self.append(EntryKind::Membership, change.to_bytes()),
            false => self.append(EntryKind::Normal, Bytes::new()),
        }
    }

    pub(super) fn leave_joint_if_due(&mut self) {
        if self.membership.auto_leave && self.room().is_ok() && !self.has_pending_change() {
            self.append_change(&MembershipChange::default());
        }
    }

    fn has_pending_change(&self) -> bool {
        self.log.last_change() > self.applied
    }

    /// A transfer to the leader itself cancels the current one.
    pub(super) fn start_transfer(&mut self, to: NodeId) {
        let State::Leading(Leading { transfer, .. }) = &mut self.state else { return };
        if self.membership.is_voter(to) && transfer.as_ref().is_none_or(|old| old.to != to) {
            *transfer =
                (to != self.node).then_some(Transfer { to, elapsed_ticks: 0, is_sent: false });
        }
    }

    pub(super) fn start_read(&mut self, context: ReadContext) {
        // Until an entry of this ballot is decided, any adopted entry may have been decided before.
        let index =
            if self.has_decided_own_entry() { self.log.decided() } else { self.log.last().index };
        let State::Leading(leading) = &mut self.state else { return };
        if leading.reads.len() < MAX_PENDING_READS {
            leading.reads.push_back(PendingRead { context, index, round: leading.round + 1 });
            leading.is_heartbeat_due |= !self.membership.has_quorum(|voter| voter == self.node);
        }
    }

    /// Answers the reads after whose arrival a quorum still held this ballot.
    pub(super) fn confirm_reads(&mut self) {
        let may_answer = self.has_decided_own_entry();
        let State::Leading(leading) = &mut self.state else { return };
        if leading.reads.is_empty() || !may_answer {
            return;
        }
        let round = self.membership.quorum_value(|voter| match voter == self.node {
            true => u64::MAX,
            false => leading.followers[&voter].round,
        });
        let count = leading.reads.partition_point(|read| read.round <= round);
        let confirmed: Vec<_> = leading.reads.drain(..count).collect();
        for PendingRead { context, index, .. } in confirmed {
            match context.node == self.node {
                true => self.outbox.reads.push((context, index)),
                false => self.send(context.node, Body::ReadIndexResponse { context, index }),
            }
        }
    }

    /// Sends each follower what is due.
    pub(super) fn replicate(&mut self) {
        let State::Leading(leading) = &mut self.state else { return };
        let (from, ballot, decided) = (self.node, self.promise.term, self.log.decided());
        let is_heartbeat_due = std::mem::take(&mut leading.is_heartbeat_due);
        leading.round += u64::from(is_heartbeat_due);
        for (&to, follower) in &mut leading.followers {
            let mut send =
                |body| self.outbox.immediate.push(Packet { body, to, from, ballot, decided });
            while let Some(accept) = follower.next_accept(&self.log) {
                send(accept);
            }
            if follower.start_snapshot(&self.log, self.applied) {
                let (at, membership) = (self.log.id_at(self.applied), self.membership.clone());
                send(Body::InstallSnapshot { at, membership });
            }
            if let Some(decide) = follower.next_decide(&self.log, self.has_lazy_commits) {
                send(decide);
            }
            if is_heartbeat_due {
                let decided = decided.min(follower.matched);
                send(Body::Heartbeat { round: leading.round, decided });
            }
            if let Some(transfer) = &mut leading.transfer
                && (transfer.to, follower.matched) == (to, self.log.last().index)
                && !std::mem::replace(&mut transfer.is_sent, true)
            {
                send(Body::TakeOver);
            }
        }
    }
}

/// Further reads count as lost. A host runs one round at a time, so this is reached only by a faulty peer.
const MAX_PENDING_READS: usize = 4096;
