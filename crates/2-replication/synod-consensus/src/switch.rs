//! The factory, and the core that it returns: it runs one protocol, and replaces it when the group does.
//!
//! Both protocols keep the guarantees listed in [`crate::core`], so a group is safe while its replicas run
//! different ones. For the same reason the leader of a term stays its leader: a change needs no election.
//!
//! 1. A replica learns of a later epoch by applying the change, or from any message of that epoch.
//! 2. It takes no proposals, and queues the new epoch's messages, until its writes are durable.
//! 3. It starts the other protocol with the same log, hard state, commit index and leader.
//!
//! A message of an earlier epoch is answered with an epoch notice. So a replica that missed the change, or
//! forgot it in a crash, catches up with its next message.

use std::collections::BTreeSet;

use bytes::Bytes;
use synod_base::{ConsensusProtocol, Entry, HardState, Instant, LogIndex, LogStart, NodeId, Term};

use crate::core::{
    Core, CoreStart, CoreStartError, CoreStatus, CoreTicks, Membership, MembershipChange, Message,
    MessageKind, Output, Progress, ProposeError, ReadContext, ReadRefused, Role, StepError, Write,
};
use crate::describe::{Description, describe};
use crate::epoch::Epoch;
use crate::paxos::PaxosCore;
use crate::raft::RaftCore;

/// Starts a replica from its stored log and state, with the protocol that `start.membership` names.
///
/// The initial members of a group start with the same membership, an empty log, and the same `start`
/// above 0. A member that joins later starts with everything at 0 and the default membership. It learns
/// the protocol from the first message, and the members from its first snapshot.
pub fn new_core(start: CoreStart) -> Result<Box<dyn Core + Send>, CoreStartError> {
    let epoch = start.membership.epoch;
    Ok(Box::new(SwitchingCore {
        node: start.node,
        seed: start.seed,
        ticks: start.ticks,
        active: start_protocol(start, epoch)?,
        epoch,
        pending: None,
        outdated_peers: BTreeSet::new(),
        write_offset: 0,
        last_write: 0,
        unanswered_read: None,
        has_lazy_commits: false,
        lease: None,
    }))
}

fn start_protocol(start: CoreStart, epoch: Epoch) -> Result<Box<dyn Protocol>, CoreStartError> {
    Ok(match epoch.protocol {
        ConsensusProtocol::Raft => Box::new(RaftCore::new(start, epoch)?),
        ConsensusProtocol::Paxos => Box::new(PaxosCore::new(start, epoch)?),
    })
}

/// A core that can replace another. It sends messages with the epoch prefix, and receives them without.
pub(crate) trait Protocol: Core + Send {
    /// Called when there is no output. `None` while writes are in flight.
    fn export(&self) -> Option<ProtocolState>;

    /// Continues the current term under this leader, which may be this replica. It appends no entry.
    fn resume(&mut self, leader: NodeId);

    /// Handles a snapshot message that was sent in another epoch.
    fn install_snapshot(&mut self, from: NodeId, term: Term, at: LogStart, membership: Membership);
}

/// What the next protocol takes over, in addition to the [`CoreStatus`].
pub(crate) struct ProtocolState {
    pub hard_state: HardState,
    pub start: LogStart,
    pub entries: Vec<Entry>,
    pub membership: Membership,
    pub transferee: Option<NodeId>,
}

struct SwitchingCore {
    node: NodeId,
    seed: u64,
    ticks: CoreTicks,
    active: Box<dyn Protocol>,
    /// That of `active`. It may be ahead of the applied membership's.
    epoch: Epoch,
    pending: Option<PendingSwitch>,
    /// They get an epoch notice with the next output.
    outdated_peers: BTreeSet<NodeId>,
    /// Each protocol numbers its writes from 1. The host sees them increased by this.
    write_offset: u64,
    last_write: u64,
    /// Restarted after a switch, so that it need not wait for the host's retry.
    unanswered_read: Option<ReadContext>,
    has_lazy_commits: bool,
    lease: Option<(Term, Instant)>,
}

#[derive(Default)]
struct PendingSwitch {
    epoch: Epoch,
    queued: Vec<(NodeId, Bytes)>,
    queued_bytes: usize,
}

impl SwitchingCore {
    fn latest_epoch(&self) -> Epoch {
        self.pending.as_ref().map_or(self.epoch, |pending| pending.epoch)
    }

    fn observe(&mut self, epoch: Epoch) {
        if epoch > self.latest_epoch() {
            self.pending = Some(PendingSwitch { epoch, ..PendingSwitch::default() });
        }
    }

    /// Handles a message that is not for the active protocol.
    fn step_other_epoch(&mut self, from: NodeId, message: Description, rest: Option<Bytes>) {
        self.observe(message.epoch);
        if let (Some(membership), Some(index), Some(term)) =
            (message.membership, message.index, message.log_term)
        {
            // The host has already installed the state, so the log must follow now.
            self.active.install_snapshot(from, message.term, LogStart { index, term }, membership);
        } else if message.epoch < self.latest_epoch() {
            self.outdated_peers.insert(from);
        } else if let (Some(pending), Some(rest)) = (&mut self.pending, rest)
            && pending.queued.len() < MAX_QUEUED_MESSAGES
            && pending.queued_bytes < MAX_QUEUED_BYTES
        {
            pending.queued_bytes += rest.len();
            pending.queued.push((from, rest));
        }
    }

    /// Replaces the active protocol if a switch is pending and possible.
    fn try_switch(&mut self) -> Option<()> {
        let state = self.pending.as_ref().and_then(|_| self.active.export())?;
        let (PendingSwitch { epoch, queued, .. }, status) = (self.pending.take()?, self.status());
        let start = CoreStart {
            node: self.node,
            seed: self.seed.wrapping_add(epoch.number.rotate_left(32)),
            hard_state: state.hard_state,
            start: state.start,
            entries: state.entries,
            committed: Some(status.commit_index),
            membership: state.membership,
            applied: status.applied_index,
            ticks: self.ticks,
        };
        // Only a faulty peer can cause an invalid state. The next restart reports it.
        self.active = start_protocol(start, epoch).ok()?;
        (self.epoch, self.write_offset) = (epoch, self.last_write);
        if self.has_lazy_commits {
            self.active.send_commits_lazily();
        }
        match status.role {
            Role::Leader | Role::Follower => self.active.resume(status.leader),
            Role::PreCandidate | Role::Candidate => self.active.campaign(),
        }
        if let Some(transferee) = state.transferee {
            self.active.transfer_leader(transferee);
        }
        // A rejected message or read counts as lost, and its sender repeats it.
        for (from, body) in queued {
            let _ = self.active.step(from, body);
        }
        if let Some(context) = self.unanswered_read {
            let _ = self.active.read_index(context);
        }
        Some(())
    }

    fn take_notices(&mut self) -> Option<Output> {
        if self.outdated_peers.is_empty() {
            return None;
        }
        let body = self.latest_epoch().start_message(0).into_bytes();
        let notice = |to| Message { to, kind: MessageKind::Ordinary, body: body.clone() };
        Some(Output {
            messages: std::mem::take(&mut self.outdated_peers).into_iter().map(notice).collect(),
            write: Write { number: self.last_write, ..Write::default() },
            ..Output::default()
        })
    }

    fn may_propose(&self) -> Result<(), ProposeError> {
        if self.pending.is_some() && self.status().role == Role::Leader {
            return Err(ProposeError::Transferring);
        }
        Ok(())
    }
}

impl Core for SwitchingCore {
    fn step(&mut self, from: NodeId, body: Bytes) -> Result<(), StepError> {
        match Epoch::split(body.clone())? {
            (epoch, Some(rest)) if epoch == self.epoch && self.pending.is_none() => {
                self.active.step(from, rest)
            }
            (_, rest) => {
                self.step_other_epoch(from, describe(&body)?, rest);
                Ok(())
            }
        }
    }

    fn propose(&mut self, payloads: Vec<Bytes>) -> Result<(), ProposeError> {
        self.may_propose()?;
        self.active.propose(payloads)
    }

    fn proposal_room(&self) -> usize {
        if self.pending.is_some() { 0 } else { self.active.proposal_room() }
    }

    fn propose_change(&mut self, change: &MembershipChange) -> Result<(), ProposeError> {
        self.may_propose()?;
        self.active.propose_change(change)
    }

    fn read_index(&mut self, context: ReadContext) -> Result<(), ReadRefused> {
        self.active.read_index(context).inspect(|()| self.unanswered_read = Some(context))
    }

    fn local_read_index(&self, now: Instant) -> Option<LogIndex> {
        let Some((term, _)) = self.lease.filter(|(_, until)| now < *until) else {
            return self.active.local_read_index(now);
        };
        let status = self.status();
        (status.committed_in_term && status.term == term).then_some(status.commit_index)
    }

    fn set_lease(&mut self, lease: Option<(Term, Instant)>) {
        self.lease = lease;
    }

    fn on_persisted(&mut self, number: u64) {
        if number > self.write_offset {
            self.active.on_persisted(number - self.write_offset);
        }
    }

    fn apply_change(&mut self, change: &MembershipChange) -> Membership {
        let membership = self.active.apply_change(change);
        self.observe(membership.epoch);
        membership
    }

    fn take_output(&mut self) -> Option<Output> {
        let output = self.active.take_output().or_else(|| {
            self.try_switch()?;
            self.active.take_output()
        });
        let Some(mut output) = output else { return self.take_notices() };
        output.write.number += self.write_offset;
        self.last_write = output.write.number;
        self.unanswered_read.take_if(|read| output.reads.iter().any(|(done, _)| done == read));
        Some(output)
    }

    fn send_commits_lazily(&mut self) {
        self.has_lazy_commits = true;
        self.active.send_commits_lazily();
    }

    fn check(&self) {
        self.active.check();
        assert_eq!(self.active.protocol(), self.epoch.protocol);
        assert!(self.pending.as_ref().is_none_or(|pending| pending.epoch > self.epoch));
    }

    fn tick(&mut self) {
        self.active.tick();
    }

    fn campaign(&mut self) {
        self.active.campaign();
    }

    fn suspect_leader(&mut self, delay_ticks: u32) {
        self.active.suspect_leader(delay_ticks);
    }

    fn step_down(&mut self) {
        self.active.step_down();
    }

    fn transfer_leader(&mut self, to: NodeId) {
        self.active.transfer_leader(to);
    }

    fn set_paused(&mut self, follower: NodeId, is_paused: bool) {
        self.active.set_paused(follower, is_paused);
    }

    fn report_unreachable(&mut self, peer: NodeId) {
        self.active.report_unreachable(peer);
    }

    fn report_snapshot(&mut self, peer: NodeId, delivered: bool) {
        self.active.report_snapshot(peer, delivered);
    }

    fn snapshot_message(&self, to: NodeId, at: LogStart, members: &Membership) -> Option<Message> {
        self.active.snapshot_message(to, at, members)
    }

    fn on_applied(&mut self, index: LogIndex) {
        self.active.on_applied(index);
    }

    fn compact(&mut self, upto: LogIndex) -> Option<LogStart> {
        self.active.compact(upto)
    }

    fn log_bytes(&self) -> usize {
        self.active.log_bytes()
    }

    fn term_at(&self, index: LogIndex) -> Option<Term> {
        self.active.term_at(index)
    }

    fn protocol(&self) -> ConsensusProtocol {
        self.active.protocol()
    }

    fn status(&self) -> CoreStatus {
        self.active.status()
    }

    fn durable_index(&self) -> LogIndex {
        self.active.durable_index()
    }

    fn progress(&self) -> Vec<Progress> {
        self.active.progress()
    }
}

/// Messages that wait for a switch. Further ones count as lost.
const MAX_QUEUED_MESSAGES: usize = 256;
const MAX_QUEUED_BYTES: usize = 4 * 1024 * 1024;
