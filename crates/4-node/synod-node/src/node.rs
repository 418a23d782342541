//! The node: combines consensus, the state machine, timers and client requests, one turn at a time.
//!
//! Inputs (`on_…`) only record what happened. [`Node::turn`] does the work: ticks, proposals, read
//! rounds, the output of consensus, then replies. All commands that arrived since the last turn become
//! one log entry, one message per follower and one sync.
//!
//! - A write is answered only after its entry was applied here, and only committed entries are applied.
//! - A frame that depends on a durable write is in the same [`LogBatch`](crate::LogBatch) as that write.
//! - Every request is answered exactly once, at the latest at its deadline.
//!
//! `node/turn.rs` lists the steps of a turn. A write passes through `requests.rs`, `proposals.rs` and
//! `apply.rs`. This crate implements the coordination group. All other groups are in `synod-groups`, and
//! are connected in `node/hosting.rs`.

mod hosting;
mod idle;
mod turn;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use synod_base::{DecodeError, GroupId, Instant, LogIndex, LogStart, NodeId, ProposalId, Term};
use synod_consensus::{Core, Role, StepError};
use synod_groups::tuning::Tuning;
use synod_groups::{Barrier, Duplicates, HOST_FRAME_TAG, Marks, PartitionHost};
use synod_state::auth::Auth;
use synod_state::kv::{Command, Kv};
use synod_storage::engine::{Engine, EngineError, WriteBatch};
use synod_storage::wal::LogRecord;
use thiserror::Error;

use crate::boot::NodeConfig;
use crate::cluster_time::Comparison;
use crate::control_writes::ControlWrites;
use crate::disk_full::FullDiskTransfer;
use crate::effects::{DeferredRead, Effects, StopReason};
use crate::frame::Frame;
use crate::hashes::PendingHash;
use crate::identities::Identities;
use crate::install::PendingInstall;
use crate::item::ChangeOp;
use crate::lag::Lag;
use crate::large_cluster::Heartbeats;
use crate::lease_clock::LeaseClock;
use crate::lease_queries::LeaseQueries;
use crate::member::Member;
use crate::membership::LeaderTransfer;
use crate::membership_gate::HeldOutput;
use crate::meta::Applied;
use crate::proposals::{BYTES_WHILE_BEHIND, Proposals};
use crate::ranges::Ranges;
use crate::request::{Header, NodeStatus, Reply, RequestError, RequestToken, Response};
use crate::requests::Read;
use crate::reserved;
use crate::slowness::Slowness;
use crate::snapshot::{Incoming, Outgoing};
use crate::tuning::{Probe, Tuner};
use crate::txn_reads::TxnReads;
use crate::version::Versions;
use crate::voters::VoterSelection;
use crate::watch::{WatchDelivery, WatchHub, WatchRequest};

/// Why a peer's frame was rejected. The node is unaffected, but the connection should be closed.
#[derive(Debug, Error)]
pub enum FrameError {
    #[error("malformed frame: {0}")]
    Malformed(#[from] DecodeError),
    #[error(transparent)]
    Consensus(StepError),
}

/// The recovered components from which `boot.rs` builds a node.
pub struct NodeParts {
    pub config: NodeConfig,
    /// How often it has been started, this time included.
    pub start_number: u32,
    pub core: Box<dyn Core + Send>,
    pub engine: Arc<dyn Engine>,
    pub kv: Kv,
    pub auth: Auth,
    pub applied: Applied,
    pub log_start: LogIndex,
}

/// Who leads, as this replica saw it in its last turn.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct View {
    pub term: Term,
    pub leader: NodeId,
    pub role: Role,
}

/// One cluster member as a deterministic state machine, driven by [`Node::turn`].
pub struct Node {
    pub(crate) config: NodeConfig,
    pub(crate) io: IoState,
    pub(crate) consensus: ConsensusState,
    pub(crate) state: StateMachine,
    pub(crate) identities: Identities,
    /// The original commands of the pending writes that `reserved.rs` has rewritten.
    pub(crate) rewritten: BTreeMap<RequestToken, Command>,
    pub(crate) groups: PartitionHost,
    pub(crate) tuner: Tuner,
    pub(crate) slowness: Slowness,
    pub(crate) voters: VoterSelection,
    pub(crate) versions: Versions,
}

/// The node's view of its executor: time, connections, WAL writes, disk space, and buffered output.
pub(crate) struct IoState {
    pub rng: fastrand::Rng,
    /// The time of the latest frame or turn.
    pub now: Instant,
    /// When a frame of each peer last came.
    pub last_contact: BTreeMap<NodeId, Instant>,
    /// When each current peer connection was established, as reported by the executor.
    pub connected: BTreeMap<NodeId, Instant>,
    pub heartbeats: Heartbeats,
    pub next_tick: Instant,
    next_publication: Instant,
    /// Until then, turns skip the coordination group (`node/idle.rs`).
    skip_until: Instant,

    /// The executor's reading since 1970, until the next turn takes it.
    pub wall_clock: Option<std::time::Duration>,
    pub clocks: Comparison,
    /// The members that wait for a reading, and the numbers of their rounds.
    pub clock_requests: BTreeMap<NodeId, u64>,

    /// WAL batches in flight: the batch number, the core's write number, and the start time.
    writes: VecDeque<(u64, u64, Instant)>,
    log_numbers: u64,
    log_bytes: u64,
    /// A WAL write has been in flight for an election timeout or longer.
    pub log_stuck: bool,
    pub disk_full: bool,
    pub is_disk_hung: bool,
    /// When to repeat the report of a full disk. `None` while there is space.
    pub next_disk_report: Option<Instant>,
    pub free_bytes: Option<u64>,
    /// Set when a write exceeds the quota. Cleared when one fits, or when the operator disarms it.
    pub quota_alarm: bool,
    /// As of the last turn with partitions.
    pub was_over_quota: bool,
    pub control_writes: ControlWrites,
    /// In bytes, for each team with a quota.
    pub team_key_limits: BTreeMap<String, u64>,
    /// For each team that is at its limit, the size at which its allowance beyond that is used up.
    pub team_key_ceilings: BTreeMap<String, u64>,
    pub lag: Lag,
    pub full_disk_transfer: FullDiskTransfer,

    pub send: Vec<(NodeId, Bytes)>,
    pub replies: Vec<(RequestToken, Reply)>,
    pub deferred_reads: Vec<DeferredRead>,
    pub deliveries: Vec<WatchDelivery>,
    pub stopped: Option<StopReason>,
    stop_reported: bool,
}

/// This node's replica of the coordination group: the core, and the operations that wait for it.
pub(crate) struct ConsensusState {
    pub core: Box<dyn Core + Send>,
    pub view: View,
    pub proposals: Proposals,
    pub duplicates: Duplicates,
    pub barrier: Barrier<Read>,
    pub lease_queries: LeaseQueries,
    /// Where this replica's log begins.
    pub log_start: LogIndex,
    pub marks: Marks,
    /// The record of a new log start, written with the next batch.
    pub pending_truncation: Option<LogRecord>,
    /// The log's last index at startup, until it is applied or a read barrier is passed (`requests.rs`).
    pub replay_until: Option<LogIndex>,

    pub members_changed: bool,
    /// The last applied membership change. `logged_change_at` is the last one that has a commit record.
    pub members_changed_at: LogIndex,
    pub logged_change_at: LogIndex,
    pub held: Option<HeldOutput>,
    /// The change of membership that this leader has proposed and not yet seen applied.
    pub change_in_progress: Option<(LogIndex, Term, ProposalId)>,
    /// This leader's own removal, to be forwarded to the next leader, and its deadline.
    pub own_removal: Option<(ProposalId, ChangeOp, Instant)>,
    /// This node's peer URLs, if an operator has moved it.
    pub moved_to: Option<Vec<String>>,
    /// A removal that waits for enough voters to respond to this leader, and its deadline.
    pub deferred_removal: Option<(ProposalId, NodeId, Instant)>,
    /// Clients that wait until another member leads.
    pub leader_transfers: Vec<LeaderTransfer>,

    /// Snapshots being sent, by follower.
    pub outgoing: BTreeMap<NodeId, Outgoing>,
    pub incoming: Option<Incoming>,
    pub pending_install: Option<PendingInstall>,
    pub last_snapshot_id: u64,
    /// Followers that were sent a snapshot: its index, and until when the log is retained for them.
    pub catching_up: BTreeMap<NodeId, (LogIndex, Instant)>,
}

/// The coordination group's applied state, and what derives from it: lease expiry, watches and reads.
pub(crate) struct StateMachine {
    pub engine: Arc<dyn Engine>,
    pub kv: Kv,
    pub auth: Auth,
    /// Users or roles have changed, and the executor has not been notified yet.
    pub auth_changed: bool,
    pub applied: Applied,
    /// Applied in memory, not yet in the engine; longer than a turn only while the engine is full.
    pub batch: WriteBatch,
    pub position_moved: bool,
    /// The member table is one record, so it is saved once for all entries of a turn.
    pub has_unsaved_members: bool,
    pub engine_retry: Option<Instant>,
    /// A membership change must be durable before any more output leaves.
    pub persist_now: bool,
    /// The engine sync in flight: its ticket, and the applied index if it is to truncate this log.
    pub persisting: Option<(u64, Option<LogIndex>)>,
    pub persist_tickets: u64,
    /// That ticket is for a mark of the log that all groups share.
    pub is_marking: bool,

    pub lease_clock: LeaseClock,
    /// The term in which this node expires leases: it leads and has applied an entry of that term.
    pub leading: Option<Term>,
    pub hub: WatchHub,
    pub txn_reads: TxnReads,
    pub hashes: VecDeque<PendingHash>,
    pub ranges: Ranges,
}

impl Node {
    /// A sole voter campaigns immediately.
    #[must_use]
    pub(crate) fn new(
        parts: NodeParts,
        groups: PartitionHost,
        versions: Versions,
        now: Instant,
    ) -> Self {
        let NodeParts { config, start_number, mut core, engine, kv, auth, applied, log_start } =
            parts;
        if applied.membership.voters == [config.node] {
            core.campaign();
        }
        let last_index = core.status().last_index;
        // Peers no longer contact a removed member, so it must detect the removal from its own state. A
        // joining member has applied nothing yet.
        let removed = applied.position.index.0 > 0
            && !applied.members.contains_key(&config.node)
            && !applied.membership.contains(config.node);
        let seed = config.seed ^ u64::from(start_number).rotate_left(32);
        let io = IoState {
            rng: fastrand::Rng::with_seed(seed),
            now,
            last_contact: BTreeMap::new(),
            connected: BTreeMap::new(),
            heartbeats: Heartbeats::default(),
            next_tick: now + config.timing.tick,
            next_publication: now,
            skip_until: Instant::ZERO,
            wall_clock: None,
            clocks: Comparison::new(config.node, start_number),
            clock_requests: BTreeMap::new(),
            writes: VecDeque::new(),
            log_numbers: 0,
            log_bytes: 0,
            log_stuck: false,
            disk_full: false,
            is_disk_hung: false,
            next_disk_report: None,
            free_bytes: None,
            quota_alarm: false,
            was_over_quota: false,
            control_writes: ControlWrites::default(),
            team_key_limits: BTreeMap::new(),
            team_key_ceilings: BTreeMap::new(),
            lag: Lag::default(),
            full_disk_transfer: FullDiskTransfer::default(),
            send: Vec::new(),
            replies: Vec::new(),
            deferred_reads: Vec::new(),
            deliveries: Vec::new(),
            stopped: removed.then_some(StopReason::Removed),
            stop_reported: false,
        };
        let consensus = ConsensusState {
            core,
            view: View { term: Term(0), leader: NodeId::NONE, role: Role::Follower },
            proposals: Proposals::new(config.node, start_number),
            duplicates: Duplicates::default(),
            barrier: Barrier::new(config.node, start_number),
            lease_queries: LeaseQueries::new(start_number),
            log_start,
            marks: Marks::default(),
            pending_truncation: None,
            replay_until: Some(last_index).filter(|last| *last > applied.position.index),
            members_changed: true,
            members_changed_at: LogIndex(0),
            logged_change_at: LogIndex(0),
            held: None,
            change_in_progress: None,
            own_removal: None,
            moved_to: None,
            deferred_removal: None,
            leader_transfers: Vec::new(),
            outgoing: BTreeMap::new(),
            incoming: None,
            pending_install: None,
            last_snapshot_id: u64::from(start_number) << 32,
            catching_up: BTreeMap::new(),
        };
        let state = StateMachine {
            txn_reads: TxnReads::default(),
            hub: WatchHub::new(kv.revision(), config.rules.progress_interval),
            engine,
            kv,
            auth,
            auth_changed: true,
            applied,
            batch: WriteBatch::default(),
            position_moved: false,
            has_unsaved_members: false,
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
        let tuner = Tuner::new(Tuning::NONE, now);
        let voters = VoterSelection::default();
        Node {
            config,
            io,
            consensus,
            state,
            identities,
            rewritten,
            groups,
            tuner,
            slowness: Slowness::default(),
            voters,
            versions,
        }
    }

    /// A frame from a peer, whose identity the connection has established.
    pub fn on_frame(&mut self, now: Instant, from: NodeId, frame: Bytes) -> Result<(), FrameError> {
        if self.io.stopped.is_some() || self.io.is_disk_hung {
            return Ok(());
        }
        self.io.now = now;
        if frame.first() == Some(&HOST_FRAME_TAG) {
            if let Err(reason) = self.groups.on_frame(now, from, frame)? {
                self.stop(reason);
            }
            return Ok(());
        }
        self.wake_coordination();
        let frame = Frame::decode(frame)?;
        if self.on_poll_frame(from, &frame) || self.on_clock_frame(now, from, &frame) {
            return Ok(());
        }
        // Neither of these shows that the peer takes part in consensus.
        if let Frame::Speed(report) = frame {
            self.on_speed_report(now, from, report);
            return Ok(());
        }
        if let Some(probe) = Probe::from_frame(&frame) {
            self.on_probe(now, from, probe);
            return Ok(());
        }
        self.end_silence(from, &frame);
        self.wake_for_election(from, &frame);
        self.io.last_contact.insert(from, now);
        if self.is_installing() && !matches!(frame, Frame::LeaseResponse { .. }) {
            return Ok(());
        }
        self.resume_learner(from, &frame);
        match frame {
            // The leader sends these again.
            Frame::SnapshotChunk { body, .. }
                if body.len() > BYTES_WHILE_BEHIND && self.is_engine_behind() => {}
            Frame::Consensus(body)
                if body.len() > BYTES_WHILE_BEHIND
                    && from == self.consensus.view.leader
                    && self.is_engine_behind() => {}
            Frame::Consensus(body) => self.step(from, body)?,
            Frame::Propose { term, items } => self.on_forwarded(from, term, items),
            Frame::Refuse { items } => {
                self.on_disk_report(from, &items);
                self.on_lag_notice(&items);
                self.on_refused(items);
            }
            Frame::LeaseRequest { query, op } => self.on_lease_request(now, from, query, op),
            Frame::LeaseResponse { query, answer } => self.on_lease_response(query, answer),
            Frame::SnapshotChunk { transfer, sequence, body } => {
                self.on_snapshot_chunk(from, transfer, sequence, body);
            }
            Frame::SnapshotEnd { transfer, sequence, message } => {
                self.on_snapshot_end(from, transfer, sequence, message);
            }
            Frame::SnapshotAck { transfer, next } => {
                self.on_snapshot_ack(now, from, transfer, next);
            }
            Frame::SnapshotRefused { transfer } => self.on_snapshot_refused(from, transfer),
            // They were handled above.
            Frame::Format { .. } | Frame::StoreFormat { .. } | Frame::Speed(_) => {}
        }
        Ok(())
    }

    /// Handles a request of a watch stream.
    pub fn on_watch(&mut self, now: Instant, mut request: WatchRequest) {
        self.wake_coordination();
        let header = self.header();
        let allowed = self.authorize_watch(&mut request);
        let out = &mut self.io.deliveries;
        match allowed {
            Ok(()) => self.state.hub.on_request(now, header, request, out),
            Err(refusal) => self.state.hub.refuse(header, &request, refusal, out),
        }
    }

    /// The log batch of this number, and all before it, are durable.
    pub fn on_log_durable(&mut self, number: u64) {
        while let Some(&(ours, core_number, _)) = self.io.writes.front() {
            if ours > number {
                break;
            }
            self.io.writes.pop_front();
            self.wake_coordination();
            self.consensus.core.on_persisted(core_number);
        }
        if self.consensus.held.is_some() {
            self.wake_coordination();
        }
        self.on_commit_record_durable(number);
        self.groups.on_log_durable(number);
        self.slowness.on_log_durable(self.io.now, number);
    }

    /// The disk has filled up (writes are refused from now on) or has room again.
    pub fn on_disk_full(&mut self, full: bool) {
        if std::mem::replace(&mut self.io.disk_full, full) != full {
            self.wake_coordination();
        }
        self.groups.is_full = full;
    }

    /// A write to the disk does not end, or has ended after all. Meanwhile the node exchanges no frames, so
    /// its leaders step down, other members take over, and no entries pile up.
    pub fn on_disk_hung(&mut self, is_hung: bool) {
        if std::mem::replace(&mut self.io.is_disk_hung, is_hung) != is_hung {
            self.wake_coordination();
        }
    }

    /// Reports the size of the WAL's files, which the executor owns, for [`Node::status`].
    pub fn on_log_bytes(&mut self, bytes: u64) {
        self.io.log_bytes = bytes;
    }

    /// Reports the connected peers, and since when. Call it before submitting a membership change.
    pub fn on_connections(&mut self, connected: BTreeMap<NodeId, Instant>) {
        self.wake_coordination();
        self.io.connected = connected;
    }

    /// The connection to a peer broke, or frames to it were dropped.
    pub fn on_peer_unreachable(&mut self, peer: NodeId) {
        self.wake_coordination();
        self.consensus.core.report_unreachable(peer);
        self.groups.on_peer_unreachable(peer);
        self.groups.detector.on_unreachable(peer);
        // It may return with an older version.
        self.groups.round_trips.0.remove(&peer);
    }

    /// Does all pending work. The executor carries out `effects`, and calls again until they are empty or the
    /// node [is idle](Node::is_idle).
    pub fn turn(&mut self, now: Instant, effects: &mut Effects) {
        let earlier_batches = effects.log.len();
        if self.io.stopped.is_none() {
            self.compare_clocks(now);
        }
        if self.groups.serve_log_calls(now, &*self.consensus.core, &self.state.applied.membership) {
            self.wake_coordination();
        }
        if self.io.stopped.is_none() {
            match self.is_installing() {
                true => self.run_while_installing(now),
                false => self.run_unless_idle(now, effects),
            }
            self.hold_until_membership_durable(now, effects);
        }
        // A joining node knows no members yet, and must not make all others send it heartbeats.
        let is_joining = !self.state.applied.members.contains_key(&self.config.node);
        self.groups.set_large_cluster(is_joining || self.is_in_large_cluster());
        if self.groups.is_in_use {
            self.turn_groups(now, effects, earlier_batches);
        }
        self.measure_writes(now, effects, earlier_batches);
        for batch in &mut effects.log[earlier_batches..] {
            self.groups.logged.on_write(&mut batch.records);
        }
        if let Some(reason) = self.io.stopped.clone()
            && !self.io.stop_reported
        {
            if reason != StopReason::Removed && self.state.persist_now {
                self.discard_held();
            }
            self.io.stop_reported = true;
            self.fail_pending_requests();
            effects.stopped = Some(reason);
        }
        effects.send.append(&mut self.io.send);
        if self.io.is_disk_hung {
            effects.send.clear();
        }
        effects.replies.append(&mut self.io.replies);
        for read in &self.io.deferred_reads {
            self.identities.remove(read.token);
        }
        effects.deferred_reads.append(&mut self.io.deferred_reads);
        effects.watch.append(&mut self.io.deliveries);
        effects.members_changed |= std::mem::take(&mut self.consensus.members_changed);
        effects.store_format = effects.store_format.max(self.versions.to_store.take());
        effects.auth_changed |= std::mem::take(&mut self.state.auth_changed);
    }

    /// When the node wants its next turn, if nothing happens before.
    #[must_use]
    pub fn next_deadline(&self) -> Instant {
        let next = self.io.next_tick.max(self.idle_until().unwrap_or(Instant::ZERO));
        if self.groups.is_busy() {
            return Instant::ZERO;
        }
        let next = self.groups.next_deadline().map_or(next, |deadline| deadline.min(next));
        if self.is_installing() { next } else { self.coordination_deadline(next) }
    }

    /// When the coordination group has work without new input, but at the latest `next`.
    fn coordination_deadline(&self, mut next: Instant) -> Instant {
        let scrubs = self.state.kv.needs_scrub() && self.state.engine_retry.is_none();
        let reads = self.state.ranges.is_busy() || !self.state.hashes.is_empty();
        if (self.state.hub.is_busy() && !self.state.kv.is_partial()) || scrubs || reads {
            return Instant::ZERO;
        }
        let others = [
            self.state
                .lease_clock
                .next_deadline()
                .filter(|_| self.state.leading.is_some() && !self.io.log_stuck),
            self.consensus.barrier.next_deadline(),
            self.state.engine_retry,
        ];
        for deadline in others.into_iter().flatten() {
            next = next.min(deadline);
        }
        next
    }

    /// All members, by id.
    #[must_use]
    pub fn members(&self) -> Vec<Member> {
        self.state.applied.members.values().cloned().collect()
    }

    /// The current response header.
    #[must_use]
    pub fn header(&self) -> Header {
        Header {
            cluster: self.config.cluster,
            member: self.config.node,
            revision: self.state.kv.revision(),
            term: self.consensus.view.term,
        }
    }

    /// Whether this node knows of a leader. A leader without a majority steps down, and voters campaign
    /// when their leader is silent. A learner does not, so its leader counts only while it is alive.
    /// A node that is behind has none, so that the watches which require a leader move to another node.
    #[must_use]
    pub fn has_leader(&self) -> bool {
        let View { leader, .. } = self.consensus.view;
        let votes = || !self.state.applied.membership.learners.contains(&self.config.node);
        leader != NodeId::NONE && !self.is_behind() && (votes() || self.is_alive(leader))
    }

    /// This node's local status.
    #[must_use]
    pub fn status(&self) -> NodeStatus {
        let status = self.consensus.core.status();
        let state_bytes = self.state.engine.disk_bytes() + self.groups.storage.files.disk_bytes();
        let (stored_bytes, quota) = (self.stored_bytes(), self.config.rules.quota_bytes);
        NodeStatus {
            leader: status.leader,
            term: status.term,
            commit_index: status.commit_index,
            applied_index: self.state.applied.position.index,
            is_learner: self.state.applied.membership.learners.contains(&self.config.node),
            disk_bytes: state_bytes + self.io.log_bytes,
            state_bytes,
            stored_bytes,
            quota_bytes: quota
                .unwrap_or(stored_bytes.saturating_add(self.io.free_bytes.unwrap_or(0))),
            quota_alarm: self.io.quota_alarm,
            key_count: self.state.kv.key_count() as u64,
            compact_revision: self.state.kv.compacted_revision(),
            disk_full: self.is_full(),
        }
    }

    /// The state, for checks and metrics.
    #[must_use]
    pub fn kv(&self) -> &Kv {
        &self.state.kv
    }

    /// The users and roles, as far as this node knows.
    #[must_use]
    pub fn auth(&self) -> &Auth {
        &self.state.auth
    }

    /// The commit index and the last position of each log on this node, for checks.
    #[doc(hidden)]
    #[must_use]
    pub fn log_ends(&self) -> Vec<(GroupId, LogIndex, LogStart)> {
        self.groups.log_ends(&*self.consensus.core)
    }

    /// Asserts the node's invariants.
    pub fn check(&self) {
        self.consensus.core.check();
        self.groups.check();
        let status = self.consensus.core.status();
        assert!(self.state.applied.position.index <= status.commit_index, "applied beyond commit");
        assert!(
            self.state.applied.position.term <= status.term,
            "applied an entry of a later term"
        );
    }

    /// The start time of the oldest WAL write in flight.
    pub(crate) fn oldest_write(&self) -> Option<Instant> {
        self.io.writes.front().map(|(_, _, since)| *since)
    }

    pub(crate) fn next_log_number(&mut self) -> u64 {
        self.io.log_numbers += 1;
        self.io.log_numbers
    }

    pub(crate) fn stop(&mut self, reason: StopReason) {
        self.io.stopped.get_or_insert(reason);
    }

    pub(crate) fn stop_on(&mut self, error: EngineError) {
        self.stop(error.into());
    }

    pub(crate) fn step(&mut self, from: NodeId, body: Bytes) -> Result<(), FrameError> {
        match self.consensus.core.step(from, body) {
            Ok(()) => Ok(()),
            Err(error @ StepError::LogLost { .. }) => {
                self.stop(StopReason::LogLost(error.to_string()));
                Ok(())
            }
            Err(error) => Err(FrameError::Consensus(error)),
        }
    }

    pub(crate) fn send_frame(&mut self, to: NodeId, frame: &Frame) {
        self.io.send.push((to, frame.encode()));
    }

    pub(crate) fn reply(&mut self, token: RequestToken, mut reply: Reply) {
        self.identities.remove(token);
        if let Some(original) = self.rewritten.remove(&token)
            && let Ok((_, Response::Write(result))) = &mut reply
        {
            reserved::merge_results(&original, result);
        }
        self.io.replies.push((token, reply));
    }

    fn fail_pending_requests(&mut self) {
        let end_of_time = Instant::from_nanos(u64::MAX);
        let tokens = self.consensus.proposals.take_all().into_iter();
        let tokens = tokens.chain(self.consensus.lease_queries.take_all());
        let tokens = tokens.chain(self.versions.poll.take().map(|poll| poll.token));
        let tokens = tokens.chain(self.take_overdue_hashes(end_of_time));
        let tokens = tokens.chain(self.take_overdue_ranges(end_of_time));
        let tokens = tokens.chain(self.take_held_tokens());
        let tokens = tokens.chain(self.take_overdue_install_waiters(end_of_time));
        let tokens = tokens.chain(self.consensus.leader_transfers.drain(..).map(|m| m.token));
        for token in tokens.collect::<Vec<_>>() {
            self.reply(token, Err(RequestError::Stopped));
        }
        for read in self.consensus.barrier.take_overdue(end_of_time) {
            if let Some(token) = read.token() {
                self.reply(token, Err(RequestError::Stopped));
            }
        }
    }
}
