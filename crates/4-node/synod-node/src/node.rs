//! The node: consensus, state, clocks and clients' requests brought together, one turn at a time.
//!
//! Inputs (`on_…`) only note what happened; [`Node::turn`] does the work: ticks, proposals, read rounds,
//! then everything consensus asks for, then answers. All commands that arrived since the last turn
//! become one log entry, one message per follower and one sync.
//!
//! Invariants: an answer to a write leaves only after its entry was applied here; nothing is applied
//! before consensus called it committed; what must be durable before a frame may leave travels in the
//! same [`LogBatch`](crate::LogBatch) as the frame; every request is answered exactly once, at the
//! latest at its deadline.
//!
//! The parts: `node/turn.rs` (the steps of a turn), `requests.rs` (what each request needs),
//! `proposals.rs` (writes under way), `apply.rs` (committed entries),
//! `membership.rs`, `showing.rs` (not before it is remembered), `lease_clock.rs`, `full.rs` (no room),
//! `ranges.rs`, `transfer.rs` (snapshots), `identities.rs` (who may ask what), `watch/`. All that is the
//! group of coordination; the others are in `synod-groups`, and join in `node/hosting.rs`.

mod hosting;
mod turn;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use synod_base::{DecodeError, Instant, LogIndex, NodeId, ProposalId, Term};
use synod_consensus::{Core, Role, StepError};
use synod_groups::{Barrier, Duplicates, HOST_FRAME_TAG, Marks, PartitionHost};
use synod_state::auth::Auth;
use synod_state::kv::{Command, Kv};
use synod_storage::engine::{Engine, EngineError, WriteBatch};
use synod_storage::wal::LogRecord;
use thiserror::Error;

use crate::boot::NodeConfig;
use crate::effects::{Effects, Reading, StopReason};
use crate::frame::Frame;
use crate::full::Yielding;
use crate::hashes::Hashing;
use crate::identities::Identities;
use crate::item::ChangeOp;
use crate::lease_clock::LeaseClock;
use crate::member::Member;
use crate::membership::Move;
use crate::meta::Applied;
use crate::moving_in::MovingIn;
use crate::proposals::Proposals;
use crate::questions::Questions;
use crate::ranges::Ranges;
use crate::request::{Header, NodeStatus, Reply, RequestError, RequestToken, Response};
use crate::requests::Read;
use crate::reserved;
use crate::showing::Note;
use crate::snapshot::{Incoming, Outgoing};
use crate::watch::{WatchDelivery, WatchHub, WatchRequest};

/// What a frame from a peer did wrong. The node is unharmed; the connection should be closed.
#[derive(Debug, Error)]
pub enum FrameError {
    /// It does not decode.
    #[error("malformed frame: {0}")]
    Malformed(#[from] DecodeError),
    /// Consensus does not take it.
    #[error(transparent)]
    Consensus(StepError),
}

/// What a node is made of at its start (`boot.rs`).
pub struct NodeParts {
    /// What it was told.
    pub config: NodeConfig,
    /// How often it has been started, this time included.
    pub start_number: u32,
    /// Its consensus.
    pub core: Box<dyn Core + Send>,
    /// Where its state lives.
    pub engine: Arc<dyn Engine>,
    /// Its state.
    pub kv: Kv,
    /// Its users and roles.
    pub auth: Auth,
    /// How far it has applied, and who takes part.
    pub applied: Applied,
    /// Where its log begins.
    pub log_start: LogIndex,
}

/// Who leads, as this replica saw it in its last turn.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct View {
    pub term: Term,
    pub leader: NodeId,
    pub role: Role,
}

/// One node. See the module's text.
pub struct Node {
    pub(crate) config: NodeConfig,
    pub(crate) host: Host,
    pub(crate) replica: Replica,
    pub(crate) machine: Machine,
    pub(crate) identities: Identities,
    /// The original commands of the pending writes that `reserved.rs` has rewritten.
    pub(crate) rewritten: BTreeMap<RequestToken, Command>,
    pub(crate) groups: PartitionHost,
}

/// What a node shares with the world around it: clocks, the log's writes, the disk, and what leaves with the
/// next turn.
pub(crate) struct Host {
    pub rng: fastrand::Rng,
    /// When the last input came.
    pub latest: Instant,
    /// When a frame of each peer last came.
    pub heard: BTreeMap<NodeId, Instant>,
    /// Since when there is a connection to each peer that has one, as far as the executor has told.
    pub connected: BTreeMap<NodeId, Instant>,
    next_tick: Instant,
    next_publication: Instant,

    /// Log batches on their way: our number, consensus' number, since when.
    writes: VecDeque<(u64, u64, Instant)>,
    log_numbers: u64,
    log_bytes: u64,
    /// Since too long a write to the log does not become durable.
    pub log_stuck: bool,
    pub disk_full: bool,
    /// When to repeat the report of a full disk. `None` while there is space.
    pub next_disk_report: Option<Instant>,
    pub room_bytes: Option<u64>,
    /// A write was refused for the quota, and neither has one fitted since, nor has the operator taken note.
    pub quota_alarm: bool,
    pub yielding: Yielding,

    pub send: Vec<(NodeId, Bytes)>,
    pub replies: Vec<(RequestToken, Reply)>,
    pub readings: Vec<Reading>,
    pub deliveries: Vec<WatchDelivery>,
    pub stopped: Option<StopReason>,
    stop_reported: bool,
}

/// This node's part in the group's agreement: consensus, members, and who has asked for what.
pub(crate) struct Replica {
    pub core: Box<dyn Core + Send>,
    pub view: View,
    pub proposals: Proposals,
    pub duplicates: Duplicates,
    pub barrier: Barrier<Read>,
    pub questions: Questions,
    /// Where this replica's log begins.
    pub log_start: LogIndex,
    pub marks: Marks,
    /// Says so in the log, with the next batch.
    pub forgotten: Option<LogRecord>,
    /// Where the log ended at the start, if the engine was not that far (see `requests.rs`).
    pub behind_itself: Option<LogIndex>,

    pub members_changed: bool,
    /// The last change of membership that was applied, and the last one that was noted in the log.
    pub members_changed_at: LogIndex,
    pub noted: LogIndex,
    pub note: Option<Note>,
    /// The change of membership that this leader has proposed and not yet seen applied.
    pub change_in_progress: Option<(LogIndex, Term, ProposalId)>,
    /// This leader's own removal, for the next leader, and when it is given up.
    pub parked_removal: Option<(ProposalId, ChangeOp, Instant)>,
    /// The removal of a member that this leader may not know enough for yet, and when it is refused.
    pub doubted_removal: Option<(ProposalId, NodeId, Instant)>,
    /// Clients that wait until another member leads.
    pub moves: Vec<Move>,

    /// States on their way to others and from them.
    pub outgoing: BTreeMap<NodeId, Outgoing>,
    pub incoming: Option<Incoming>,
    pub moving_in: Option<MovingIn>,
    pub transfers: u64,
    /// Followers that were sent the whole state: its position, and how long to keep the log for them.
    pub installing: BTreeMap<NodeId, (LogIndex, Instant)>,
}

/// What the group's entries are applied to, and what goes with it: leases' time, watches, hashes.
pub(crate) struct Machine {
    pub engine: Arc<dyn Engine>,
    pub kv: Kv,
    pub auth: Auth,
    /// Somebody may do something else than before: the executor is to hear of it.
    pub auth_changed: bool,
    pub applied: Applied,
    /// Applied in memory, not yet in the engine; longer than a turn only while the engine is full.
    pub batch: WriteBatch,
    pub position_moved: bool,
    pub engine_retry: Option<Instant>,
    /// The engine, or a note in the log, must be durable before anything more leaves this node.
    pub persist_now: bool,
    /// Engine made durable: the ticket and what was applied when it was asked for.
    pub persisting: Option<(u64, LogIndex)>,
    pub persist_tickets: u64,
    /// That ticket is for a mark of the log that all groups share.
    pub is_marking: bool,

    pub lease_clock: LeaseClock,
    /// The term in which this node counts leases: it leads and has applied an entry of that term.
    pub leading: Option<Term>,
    pub hub: WatchHub,
    pub hashes: VecDeque<Hashing>,
    pub ranges: Ranges,
}

impl Node {
    /// A node at the start of its life; a lone voter campaigns at once.
    #[must_use]
    pub(crate) fn new(parts: NodeParts, groups: PartitionHost, now: Instant) -> Self {
        let NodeParts { config, start_number, mut core, engine, kv, auth, applied, log_start } =
            parts;
        if applied.membership.voters == [config.node] {
            core.campaign();
        }
        let last_index = core.status().last_index;
        // Nobody talks to a removed member any more, so it must remember by itself. A member that joins
        // has applied nothing yet.
        let removed = applied.position.index.0 > 0
            && !applied.members.contains_key(&config.node)
            && !applied.membership.contains(config.node);
        let seed = config.seed ^ u64::from(start_number).rotate_left(32);
        let host = Host {
            rng: fastrand::Rng::with_seed(seed),
            latest: now,
            heard: BTreeMap::new(),
            connected: BTreeMap::new(),
            next_tick: now + config.timing.tick,
            next_publication: now,
            writes: VecDeque::new(),
            log_numbers: 0,
            log_bytes: 0,
            log_stuck: false,
            disk_full: false,
            next_disk_report: None,
            room_bytes: None,
            quota_alarm: false,
            yielding: Yielding::default(),
            send: Vec::new(),
            replies: Vec::new(),
            readings: Vec::new(),
            deliveries: Vec::new(),
            stopped: removed.then_some(StopReason::Removed),
            stop_reported: false,
        };
        let replica = Replica {
            core,
            view: View { term: Term(0), leader: NodeId::NONE, role: Role::Follower },
            proposals: Proposals::new(config.node, start_number),
            duplicates: Duplicates::default(),
            barrier: Barrier::new(config.node, start_number),
            questions: Questions::new(start_number),
            log_start,
            marks: Marks::default(),
            forgotten: None,
            behind_itself: Some(last_index).filter(|last| *last > applied.position.index),
            members_changed: true,
            members_changed_at: LogIndex(0),
            noted: LogIndex(0),
            note: None,
            change_in_progress: None,
            parked_removal: None,
            doubted_removal: None,
            moves: Vec::new(),
            outgoing: BTreeMap::new(),
            incoming: None,
            moving_in: None,
            transfers: u64::from(start_number) << 32,
            installing: BTreeMap::new(),
        };
        let machine = Machine {
            hub: WatchHub::new(kv.revision(), config.rules.progress_interval),
            engine,
            kv,
            auth,
            auth_changed: true,
            applied,
            batch: WriteBatch::default(),
            position_moved: false,
            engine_retry: None,
            persist_now: false,
            persisting: None,
            persist_tickets: 0,
            is_marking: false,
            lease_clock: LeaseClock::default(),
            leading: None,
            hashes: VecDeque::new(),
            ranges: Ranges::default(),
        };
        let (identities, rewritten) = (Identities::default(), BTreeMap::new());
        Node { config, host, replica, machine, identities, rewritten, groups }
    }

    /// A frame from a peer, whose identity the connection has established.
    pub fn on_frame(&mut self, now: Instant, from: NodeId, frame: Bytes) -> Result<(), FrameError> {
        if self.host.stopped.is_some() {
            return Ok(());
        }
        self.host.latest = now;
        if frame.first() == Some(&HOST_FRAME_TAG) {
            if let Err(reason) = self.groups.on_frame(now, from, frame)? {
                self.stop(reason);
            }
            return Ok(());
        }
        self.host.heard.insert(from, now);
        if self.is_moving_in() {
            return Ok(());
        }
        match Frame::decode(frame)? {
            Frame::Consensus(body) => self.step(from, body)?,
            Frame::Propose { term, items } => self.on_forwarded(from, term, items),
            Frame::Refuse { items } => {
                self.on_disk_report(from, &items);
                self.on_refused(items);
            }
            Frame::AskLease { question, ask } => self.on_lease_asked(now, from, question, ask),
            Frame::AnswerLease { question, answer } => self.on_lease_answered(question, answer),
            Frame::SnapshotChunk { transfer, sequence, body } => {
                self.on_snapshot_chunk(from, transfer, sequence, body);
            }
            Frame::SnapshotEnd { transfer, sequence, message } => {
                self.on_snapshot_end(from, transfer, sequence, message)?;
            }
            Frame::SnapshotAck { transfer, next } => {
                self.on_snapshot_ack(now, from, transfer, next);
            }
            Frame::SnapshotRefused { transfer } => self.on_snapshot_refused(from, transfer),
        }
        Ok(())
    }

    /// A watch stream asks.
    pub fn on_watch(&mut self, now: Instant, request: WatchRequest) {
        let header = self.header();
        let allowed = self.may_watch(&request);
        let out = &mut self.host.deliveries;
        match allowed {
            Ok(()) => self.machine.hub.on_request(now, header, request, out),
            Err(refusal) => self.machine.hub.refuse(header, &request, refusal, out),
        }
    }

    /// The log batch of this number, and all before it, are durable.
    pub fn on_log_durable(&mut self, number: u64) {
        while let Some(&(ours, core_number, _)) = self.host.writes.front() {
            if ours > number {
                break;
            }
            self.host.writes.pop_front();
            self.replica.core.on_persisted(core_number);
        }
        self.on_note_durable(number);
        self.groups.on_log_durable(number);
    }

    /// The disk has filled up (writes are refused from now on) or has room again.
    pub fn on_disk_full(&mut self, full: bool) {
        self.host.disk_full = full;
        self.groups.is_full = full;
    }

    /// The log's files have this size now: the executor owns them, the node only tells it on.
    pub fn on_log_bytes(&mut self, bytes: u64) {
        self.host.log_bytes = bytes;
    }

    /// All peers that there is a connection to, and since when. It matters to those who change members, so it
    /// is told before their requests.
    pub fn on_connections(&mut self, connected: BTreeMap<NodeId, Instant>) {
        self.host.connected = connected;
    }

    /// The connection to a peer broke, or frames to it were dropped.
    pub fn on_peer_unreachable(&mut self, peer: NodeId) {
        self.replica.core.report_unreachable(peer);
        self.groups.on_peer_unreachable(peer);
    }

    /// Does everything there is to do now; the executor does what `effects` says and calls again until
    /// there is nothing left.
    pub fn turn(&mut self, now: Instant, effects: &mut Effects) {
        let earlier_batches = effects.log.len();
        if self.host.stopped.is_none() && self.is_moving_in() {
            self.host.latest = now;
            self.go_on_moving_in(now);
            self.answer_overdue(now);
        }
        if self.host.stopped.is_none() && !self.is_moving_in() {
            self.run(now, effects);
            self.show_members_late(now, effects);
        }
        if self.groups.is_in_use {
            self.turn_groups(now, effects, earlier_batches);
        }
        if let Some(reason) = self.host.stopped.clone()
            && !self.host.stop_reported
        {
            if reason != StopReason::Removed && self.machine.persist_now {
                self.show_nothing();
            }
            self.host.stop_reported = true;
            self.refuse_everything();
            effects.stopped = Some(reason);
        }
        effects.send.append(&mut self.host.send);
        effects.replies.append(&mut self.host.replies);
        for reading in &self.host.readings {
            self.identities.forget(reading.token);
        }
        effects.readings.append(&mut self.host.readings);
        effects.watch.append(&mut self.host.deliveries);
        effects.members_changed |= std::mem::take(&mut self.replica.members_changed);
        effects.auth_changed |= std::mem::take(&mut self.machine.auth_changed);
    }

    /// When the node wants its next turn, if nothing happens before.
    #[must_use]
    pub fn next_deadline(&self) -> Instant {
        if let Some(next_try) = self.next_move_in() {
            return next_try;
        }
        let mut next = self.host.next_tick;
        let scrubs = self.machine.kv.needs_scrub() && self.machine.engine_retry.is_none();
        let reads = self.machine.ranges.is_busy() || !self.machine.hashes.is_empty();
        if self.machine.hub.is_busy() || scrubs || reads || self.groups.is_busy() {
            return Instant::ZERO;
        }
        let others = [
            self.machine
                .lease_clock
                .next_deadline()
                .filter(|_| self.machine.leading.is_some() && !self.host.log_stuck),
            self.replica.barrier.next_deadline(),
            self.machine.engine_retry,
            self.groups.next_deadline(),
        ];
        for deadline in others.into_iter().flatten() {
            next = next.min(deadline);
        }
        next
    }

    /// All members, by id.
    #[must_use]
    pub fn members(&self) -> Vec<Member> {
        self.machine.applied.members.values().cloned().collect()
    }

    /// The header an answer made now carries.
    #[must_use]
    pub fn header(&self) -> Header {
        Header {
            cluster: self.config.cluster,
            member: self.config.node,
            revision: self.machine.kv.revision(),
            term: self.replica.view.term,
        }
    }

    /// Whether the cluster has a leader, as far as can be told from here. One that has lost its majority
    /// stops leading by itself, and voters look for another when theirs is silent; a learner does not, so
    /// its leader counts only while it is heard.
    #[must_use]
    pub fn has_leader(&self) -> bool {
        let View { leader, .. } = self.replica.view;
        let votes = || !self.machine.applied.membership.learners.contains(&self.config.node);
        leader != NodeId::NONE && !self.is_moving_in() && (votes() || self.is_alive(leader))
    }

    /// What this node knows of itself.
    #[must_use]
    pub fn status(&self) -> NodeStatus {
        let status = self.replica.core.status();
        let state_bytes = self.machine.engine.disk_bytes();
        let (stored_bytes, quota) = (self.machine.kv.stored_bytes(), self.config.rules.quota_bytes);
        NodeStatus {
            leader: status.leader,
            term: status.term,
            commit_index: status.commit_index,
            applied_index: self.machine.applied.position.index,
            is_learner: self.machine.applied.membership.learners.contains(&self.config.node),
            disk_bytes: state_bytes + self.host.log_bytes,
            state_bytes,
            stored_bytes,
            quota_bytes: quota
                .unwrap_or(stored_bytes.saturating_add(self.host.room_bytes.unwrap_or(0))),
            quota_alarm: self.host.quota_alarm,
            key_count: self.machine.kv.key_count() as u64,
            compact_revision: self.machine.kv.compacted_revision(),
            disk_full: self.is_full(),
        }
    }

    /// The state, for checks and metrics.
    #[must_use]
    pub fn kv(&self) -> &Kv {
        &self.machine.kv
    }

    /// The users and roles, as far as this node knows.
    #[must_use]
    pub fn auth(&self) -> &Auth {
        &self.machine.auth
    }

    /// Asserts what must always hold.
    pub fn check(&self) {
        self.replica.core.check();
        self.groups.check();
        let status = self.replica.core.status();
        assert!(
            self.machine.applied.position.index <= status.commit_index,
            "applied beyond commit"
        );
        assert!(
            self.machine.applied.position.term <= status.term,
            "applied an entry of a later term"
        );
    }

    /// Since when the oldest write to the log that is not durable is under way.
    pub(crate) fn oldest_write(&self) -> Option<Instant> {
        self.host.writes.front().map(|(_, _, since)| *since)
    }

    /// Of the next batch to the log.
    pub(crate) fn next_log_number(&mut self) -> u64 {
        self.host.log_numbers += 1;
        self.host.log_numbers
    }

    pub(crate) fn stop(&mut self, reason: StopReason) {
        self.host.stopped.get_or_insert(reason);
    }

    pub(crate) fn stop_on(&mut self, error: EngineError) {
        self.stop(error.into());
    }

    pub(crate) fn step(&mut self, from: NodeId, body: Bytes) -> Result<(), FrameError> {
        match self.replica.core.step(from, body) {
            Ok(()) => Ok(()),
            Err(error @ StepError::LogLost { .. }) => {
                self.stop(StopReason::LogLost(error.to_string()));
                Ok(())
            }
            Err(error) => Err(FrameError::Consensus(error)),
        }
    }

    pub(crate) fn send_frame(&mut self, to: NodeId, frame: &Frame) {
        self.host.send.push((to, frame.encode()));
    }

    pub(crate) fn reply(&mut self, token: RequestToken, mut reply: Reply) {
        self.identities.forget(token);
        if let Some(original) = self.rewritten.remove(&token)
            && let Ok((_, Response::Write(result))) = &mut reply
        {
            reserved::merge_results(&original, result);
        }
        self.host.replies.push((token, reply));
    }

    fn refuse_everything(&mut self) {
        let end_of_time = Instant::from_nanos(u64::MAX);
        let tokens = self.replica.proposals.take_all().into_iter();
        let tokens = tokens.chain(self.replica.questions.take_all());
        let tokens = tokens.chain(self.take_overdue_hashes(end_of_time));
        let tokens = tokens.chain(self.take_overdue_ranges(end_of_time));
        let tokens = tokens.chain(self.take_noted());
        let tokens = tokens.chain(self.replica.moves.drain(..).map(|m| m.token));
        for token in tokens.collect::<Vec<_>>() {
            self.reply(token, Err(RequestError::Stopped));
        }
        for read in self.replica.barrier.take_overdue(end_of_time) {
            if let Some(token) = read.token() {
                self.reply(token, Err(RequestError::Stopped));
            }
        }
    }
}
