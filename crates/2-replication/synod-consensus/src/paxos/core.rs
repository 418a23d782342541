//! [`PaxosCore`]: the state of one replica, and the dispatch of its input to the roles.
//!
//! Ballots are compared here, once: a higher one raises the promise and ends any role in the old ballot,
//! and a lower one is rejected. Apart from probes, the roles see only messages of the promised ballot.

use bytes::Bytes;
use synod_base::{
    ConsensusProtocol, EntryKind, HardState, Instant, LogIndex, LogStart, NodeId, Term,
};

use super::accepted::AcceptedLog;
use super::leader::Leading;
use super::message::{Body, Packet};
use super::output::Outbox;
use super::progress::Follower;
use super::proposer::{Preparing, Probing};
use crate::core::{
    Core, CoreStart, CoreStartError, CoreStatus, CoreTicks, Membership, MembershipChange, Message,
    Output, Progress, ProposeError, ReadContext, ReadRefused, Role, StepError,
};
use crate::epoch::Epoch;
use crate::removal::PeerCommits;
use crate::switch::{Protocol, ProtocolState};

pub(crate) struct PaxosCore {
    pub(super) node: NodeId,
    pub(super) epoch: Epoch,
    pub(super) ticks: CoreTicks,
    pub(super) has_lazy_commits: bool,
    /// The highest ballot seen, and the proposer to which it is promised, if any.
    pub(super) promise: HardState,
    pub(super) state: State,
    pub(super) log: AcceptedLog,
    /// `log.start <= applied <= handed_out <= log.decided`.
    pub(super) applied: LogIndex,
    pub(super) handed_out: LogIndex,
    /// As of the last applied change or snapshot.
    pub(super) membership: Membership,
    pub(super) peer_commits: PeerCommits,
    pub(super) outbox: Outbox,
    /// Since the leader was heard or the election made progress. On a leader, since the last quorum check.
    pub(super) elapsed_ticks: u32,
    timeout_ticks: u32,
    rng: fastrand::Rng,
}

pub(super) enum State {
    /// `leader` is `NodeId::NONE` if unknown.
    Following {
        leader: NodeId,
        must_take_over: bool,
    },
    Probing(Probing),
    Preparing(Preparing),
    Leading(Leading),
}

impl PaxosCore {
    pub(crate) fn new(start: CoreStart, epoch: Epoch) -> Result<Self, CoreStartError> {
        let promise = crate::start::check(&start)?;
        let mut core = PaxosCore {
            node: start.node,
            epoch,
            ticks: start.ticks,
            has_lazy_commits: false,
            promise,
            state: State::Following { leader: NodeId::NONE, must_take_over: false },
            log: AcceptedLog::new(&start),
            applied: start.applied,
            handed_out: start.applied,
            membership: start.membership,
            peer_commits: PeerCommits::new(start.node),
            outbox: Outbox::new(promise),
            elapsed_ticks: 0,
            timeout_ticks: 0,
            rng: fastrand::Rng::with_seed(start.seed),
        };
        core.follow(NodeId::NONE);
        Ok(core)
    }

    /// Draws a new timeout, so that dueling proposers drift apart.
    pub(super) fn enter(&mut self, state: State) {
        (self.state, self.elapsed_ticks) = (state, 0);
        self.timeout_ticks =
            self.ticks.election.saturating_add(self.rng.u32(..self.ticks.election));
    }

    pub(super) fn follow(&mut self, leader: NodeId) {
        self.enter(State::Following { leader, must_take_over: false });
    }

    fn dispatch(&mut self, packet: Packet) -> Result<(), StepError> {
        let Packet { body, from, ballot, decided, .. } = packet;
        self.peer_commits.record(from, decided, &self.membership);
        if ballot > self.promise.term {
            match body {
                Body::Probe | Body::ProbeResponse { .. } => {}
                Body::Prepare { is_transfer: false } if self.has_live_leader() => return Ok(()),
                _ => {
                    self.promise = HardState { term: ballot, voted_for: NodeId::NONE };
                    self.follow(NodeId::NONE);
                }
            }
        }
        match body {
            Body::Probe => self.on_probe(from, ballot, decided),
            Body::ProbeResponse { probe, is_granted, log } => {
                self.on_probe_response(from, ballot, is_granted.then_some(probe), log);
            }
            _ if ballot < self.promise.term => self.on_stale_message(from, body),
            Body::Prepare { .. } => {
                self.shorten_after_split_vote(from);
                self.on_prepare(from);
            }
            Body::Promise(log) => self.on_promise(from, log),
            Body::Nack => {}
            Body::Fetch { after } => self.on_fetch(from, after),
            Body::FetchResponse(segment) => self.on_fetch_response(from, segment, decided)?,
            Body::Accepted(_)
            | Body::Mismatch { .. }
            | Body::HeartbeatResponse { .. }
            | Body::ReadIndex(_) => self.on_follower_message(from, &body),
            _ => self.on_leader_message(from, body, decided)?,
        }
        Ok(())
    }

    fn on_stale_message(&mut self, from: NodeId, body: Body) {
        match body {
            Body::Prepare { .. }
            | Body::Fetch { .. }
            | Body::Accept(_)
            | Body::Heartbeat { .. } => {
                self.send(from, Body::Nack);
            }
            // Its state is decided whatever the ballot, and the host has already installed it.
            Body::InstallSnapshot { at, membership } => self.restore(at, membership),
            _ => {}
        }
    }

    fn on_leader_message(
        &mut self,
        from: NodeId,
        body: Body,
        decided: LogIndex,
    ) -> Result<(), StepError> {
        match self.leader() {
            NodeId::NONE => self.follow(from),
            leader if leader == from => self.elapsed_ticks = 0,
            _ => return Err(StepError::Forbidden("the ballot already has another leader")),
        }
        match body {
            Body::Accept(segment) => self.on_accept(from, segment, decided)?,
            Body::Decide(last) => self.log.learn(last),
            Body::Heartbeat { round, decided } => self.on_heartbeat(from, round, decided)?,
            Body::ReadIndexResponse { context, index } => self.outbox.reads.push((context, index)),
            Body::InstallSnapshot { at, membership } => {
                self.restore(at, membership);
                self.acknowledge(from, self.log.summary().decided);
            }
            Body::TakeOver => self.state = State::Following { leader: from, must_take_over: true },
            _ => {}
        }
        Ok(())
    }

    pub(super) fn leader(&self) -> NodeId {
        match self.state {
            State::Following { leader, .. } => leader,
            State::Probing(_) | State::Preparing(_) => NodeId::NONE,
            State::Leading(_) => self.node,
        }
    }

    pub(super) fn has_live_leader(&self) -> bool {
        self.leader() != NodeId::NONE && self.elapsed_ticks < self.ticks.election
    }

    fn follower(&mut self, node: NodeId) -> Option<&mut Follower> {
        let State::Leading(leading) = &mut self.state else { return None };
        leading.followers.get_mut(&node)
    }
}

impl Core for PaxosCore {
    fn tick(&mut self) {
        self.elapsed_ticks = self.elapsed_ticks.saturating_add(1);
        if self.leader() == self.node {
            self.tick_leader();
        } else if self.elapsed_ticks >= self.timeout_ticks || self.is_early_retry_due() {
            self.campaign();
        } else if self.elapsed_ticks.is_multiple_of(self.ticks.heartbeat) {
            self.send_unanswered_requests();
        }
    }

    fn step(&mut self, from: NodeId, body: Bytes) -> Result<(), StepError> {
        let packet = Packet::decode(body)?;
        if (packet.from, packet.to) != (from, self.node) || from == self.node {
            return Err(StepError::Forbidden("the message names another sender or receiver"));
        }
        if matches!(packet.body, Body::Probe)
            && (from, packet.ballot) == (self.leader(), self.promise.term)
        {
            let delay = self.membership.campaign_delay_ticks(self.node, from, self.ticks.heartbeat);
            self.suspect_leader(delay);
        }
        self.dispatch(packet)
    }

    fn propose(&mut self, payloads: Vec<Bytes>) -> Result<(), ProposeError> {
        if payloads.iter().map(Bytes::len).sum::<usize>() > self.room()? {
            return Err(ProposeError::Overloaded);
        }
        payloads.into_iter().for_each(|payload| self.append(EntryKind::Normal, payload));
        Ok(())
    }

    fn proposal_room(&self) -> usize {
        self.room().unwrap_or(0)
    }

    fn propose_change(&mut self, change: &MembershipChange) -> Result<(), ProposeError> {
        self.room().map(|_| self.append_change(change))
    }

    fn read_index(&mut self, context: ReadContext) -> Result<(), ReadRefused> {
        match self.leader() {
            NodeId::NONE => return Err(ReadRefused::NoLeader),
            leader if leader != self.node => self.send(leader, Body::ReadIndex(context)),
            _ if self.has_decided_own_entry() => self.start_read(context),
            _ => return Err(ReadRefused::NotYet),
        }
        Ok(())
    }

    fn local_read_index(&self, _now: Instant) -> Option<LogIndex> {
        (self.membership.is_sole_voter(self.node) && self.has_decided_own_entry())
            .then(|| self.log.decided())
    }

    fn campaign(&mut self) {
        if self.leader() != self.node && self.may_campaign() {
            self.probe();
        }
    }

    fn suspect_leader(&mut self, delay_ticks: u32) {
        if matches!(self.state, State::Following { .. } | State::Probing(_)) {
            let remaining = self.timeout_ticks.saturating_sub(self.elapsed_ticks);
            self.elapsed_ticks = self.ticks.election;
            self.timeout_ticks =
                self.ticks.election + remaining.min(delay_ticks).min(self.ticks.election - 1);
        }
    }

    fn step_down(&mut self) {
        if self.leader() == self.node {
            self.follow(NodeId::NONE);
        }
        self.campaign();
    }

    fn transfer_leader(&mut self, to: NodeId) {
        self.start_transfer(to);
    }

    fn set_paused(&mut self, follower: NodeId, is_paused: bool) {
        if let Some(follower) = self.follower(follower) {
            follower.is_paused = is_paused;
        }
    }

    fn report_unreachable(&mut self, peer: NodeId) {
        if let Some(follower) = self.follower(peer) {
            follower.on_unreachable();
        }
    }

    fn report_snapshot(&mut self, peer: NodeId, delivered: bool) {
        if let Some(follower) = self.follower(peer) {
            follower.on_snapshot_ended(delivered);
        }
    }

    fn snapshot_message(&self, to: NodeId, at: LogStart, members: &Membership) -> Option<Message> {
        let body = Body::InstallSnapshot { at, membership: members.clone() };
        (self.leader() == self.node).then(|| self.packet(to, body).encode(self.epoch))
    }

    fn on_persisted(&mut self, number: u64) {
        self.outbox.writes.acknowledge(number);
        self.log.on_persisted(number);
        self.decide_by_quorum();
    }

    fn on_applied(&mut self, index: LogIndex) {
        assert!(index <= self.handed_out, "applied {index}, which was not handed out");
        self.applied = self.applied.max(index);
    }

    fn apply_change(&mut self, change: &MembershipChange) -> Membership {
        if let Some(membership) = self.membership.after(change) {
            self.set_membership(membership);
        }
        self.membership.clone()
    }

    fn take_output(&mut self) -> Option<Output> {
        self.advance_election();
        self.leave_joint_if_due();
        self.replicate();
        self.confirm_reads();
        Some(self.collect_output()).filter(|output| !output.is_empty())
    }

    fn compact(&mut self, upto: LogIndex) -> Option<LogStart> {
        let upto = upto.min(self.applied).min(self.log.durable());
        (upto > self.log.start().index).then(|| {
            self.log.compact(upto);
            self.log.start()
        })
    }

    fn send_commits_lazily(&mut self) {
        self.has_lazy_commits = true;
    }

    fn log_bytes(&self) -> usize {
        self.log.entries().payload_bytes()
    }

    fn term_at(&self, index: LogIndex) -> Option<Term> {
        self.log.entries().term_of(index)
    }

    fn protocol(&self) -> ConsensusProtocol {
        ConsensusProtocol::Paxos
    }

    fn status(&self) -> CoreStatus {
        CoreStatus {
            role: match self.state {
                State::Following { .. } => Role::Follower,
                State::Probing(_) => Role::PreCandidate,
                State::Preparing(_) => Role::Candidate,
                State::Leading(_) => Role::Leader,
            },
            term: self.promise.term,
            leader: self.leader(),
            commit_index: self.log.decided(),
            applied_index: self.applied,
            last_index: self.log.entries().last(),
            committed_in_term: self.has_decided_own_entry(),
        }
    }

    fn durable_index(&self) -> LogIndex {
        self.log.durable()
    }

    fn progress(&self) -> Vec<Progress> {
        let State::Leading(leading) = &self.state else { return Vec::new() };
        let progress = leading.followers.iter().map(|(&node, follower)| Progress {
            node,
            matched: follower.matched,
            recently_active: follower.is_active,
        });
        progress.collect()
    }

    fn check(&self) {
        self.log.check();
        self.outbox.writes.check();
        let positions = [self.log.start().index, self.applied, self.handed_out, self.log.decided()];
        assert!(positions.is_sorted(), "log positions are out of order: {positions:?}");
        assert!(self.log.last().term <= self.promise.term, "accepted above the promise");
        if matches!(self.state, State::Preparing(_) | State::Leading(_)) {
            assert_eq!(self.promise.voted_for, self.node, "proposing in another's ballot");
            assert!(self.membership.is_voter(self.node), "a proposer that is not a voter");
        }
    }
}

impl Protocol for PaxosCore {
    fn export(&self) -> Option<ProtocolState> {
        self.outbox.writes.is_empty().then(|| ProtocolState {
            hard_state: self.promise,
            start: self.log.start(),
            entries: self.log.entries().to_vec(),
            membership: self.membership.clone(),
            transferee: match &self.state {
                State::Leading(leading) => leading.transfer.as_ref().map(|transfer| transfer.to),
                _ => None,
            },
        })
    }

    fn resume(&mut self, leader: NodeId) {
        if leader == self.node { self.lead() } else { self.follow(leader) }
    }

    fn install_snapshot(&mut self, from: NodeId, term: Term, at: LogStart, membership: Membership) {
        let body = Body::InstallSnapshot { at, membership };
        // It fails only if two peers claim to lead one ballot.
        let _ =
            self.dispatch(Packet { body, to: self.node, from, ballot: term, decided: at.index });
    }
}
