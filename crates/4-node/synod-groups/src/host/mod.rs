//! [`PartitionHost`]: many replicas that share the node's WAL, engine and peer connections.
//!
//! A turn visits only the replicas that had input. Their output is one WAL write, shared with the
//! coordination group, and one frame for each peer. While the engine has no space for a write, the host
//! is *stalled*: it sends nothing, so that other nodes take over its leaderships.
//!
//! Which groups exist, and where, is decided in `synod-tables`.

mod backups;
mod calls;
mod handover;
mod invariants;
mod leader_calls;
mod lifecycle;
mod liveness;
mod log_calls;
mod memory;
mod one_way;
mod pending_records;
mod quarantine;
mod quiescence;
mod repairs;
mod retention;
mod secret_writes;
mod snapshots;
mod space;
mod tasks;
mod term_checks;
mod tuning;

pub(crate) use backups::read_chunk;
pub(crate) use lifecycle::INITIAL_POSITION;
pub use lifecycle::{OpenError, term_at};
pub use liveness::MEMBER_CHECK_INTERVAL;
use secret_writes::SecretWrites;
pub use space::BulkRoom;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;
use synod_base::{DecodeError, GroupId, Instant, MemoryBudget, NodeId, lock};
use synod_storage::engine::{EngineError, WriteBatch};

use crate::config::HostConfig;
use crate::duplicates::Duplicates;
use crate::effects::{LogBatch, StopReason};
use crate::full_peers::FullPeers;
use crate::leases::Promises;
use crate::logged::{Logged, group_of};
use crate::message::{self, Frame, Message};
use crate::outbox::{LogWaiter, Outbox};
use crate::partition::MemoryLimits;
use crate::peers::Peers;
use crate::readers::Readers;
use crate::record::{StatePrefix, Tombstone};
use crate::replica::Replica;
use crate::transfer_rate::TransferRate;
use crate::tuning::{FailureDetector, RoundTrips, Tuning};
use crate::view::Storage;
use backups::Backups;
use calls::Calls;
use lifecycle::Removal;
use liveness::Liveness;
use log_calls::LogReader;
use pending_records::PendingRecords;
use quarantine::Unreadable;
use snapshots::Transfers;
use space::Space;
use tasks::Tasks;

/// All partition replicas of one node. Pass it input, then call [`turn`](Self::turn), and then
/// [`take_tasks`](Self::take_tasks).
pub struct PartitionHost {
    config: HostConfig,
    pub storage: Storage,
    pub readers: Readers,
    /// The node passes it all WAL records, also while the host is not in use.
    pub logged: Logged,
    /// Until then it must get no turn, because the first release does not understand its frames.
    pub is_in_use: bool,
    /// Only the disk's reserve is left.
    pub is_full: bool,
    space: Space,
    pub full_peers: FullPeers,
    /// The node updates these two, also while the host is not in use.
    pub detector: FailureDetector,
    pub round_trips: RoundTrips,
    /// The peers that should take over what this node leads. Empty unless it is slow.
    pub successors: Vec<NodeId>,
    /// The node stores more than its quota, so its leaders reject commands that add data.
    pub is_over_quota: bool,
    pub secrets: SecretWrites,
    /// The data of all replicas, as of the last tick.
    pub stored_bytes: u64,
    /// The last known cluster time, since 1970.
    wall_clock_ms: u64,
    /// The node does not know the cluster time now, so its leaders execute no calls.
    awaits_time: bool,
    is_stopping: bool,

    replicas: BTreeMap<GroupId, Box<Replica>>,
    unreadable: BTreeMap<GroupId, Unreadable>,
    tombstones: BTreeMap<GroupId, Tombstone>,
    /// The replicas that tick. The others are quiesced.
    awake: BTreeSet<GroupId>,
    /// The replicas that the next turn visits.
    ready: BTreeSet<GroupId>,
    /// Empty between turns.
    visited: Vec<GroupId>,
    /// When replicas release the messages, or apply the entries, that they delay.
    timers: BTreeSet<(Instant, GroupId)>,
    tasks: Tasks,
    /// They wait for the tasks of their replicas.
    removals: Vec<Removal>,

    peers: Peers,
    /// The peers that have timed out, and sent no frame since.
    unheard: BTreeSet<NodeId>,
    /// Since the last frame of any host.
    ticks_without_frames: u32,
    liveness: Liveness,
    promises: Promises,
    calls: Calls,
    duplicates: Duplicates,
    transfers: Transfers,
    backups: Backups,
    log_reader: LogReader,
    /// States to delete, each starting at this key.
    garbage: VecDeque<(StatePrefix, Bytes)>,
    out: Outbox,
    pending_records: PendingRecords,
    memory: MemoryBudget,
    /// Of each replica, as of the last tick.
    memory_limits: MemoryLimits,
    /// What the replicas have added to the connections' gauge.
    transfer_bytes: u64,
    /// By the number of the WAL write, ascending.
    log_waiters: VecDeque<(u64, Vec<LogWaiter>)>,
    /// Since the last mark.
    logged_bytes: usize,
    /// When the host next checks whether it is idle, and what the WAL had taken at the last check.
    idle_check: (Instant, usize),
    ticks: u32,
    next_tick: Instant,
    last_number: u64,
}

impl PartitionHost {
    /// A host without replicas. [`recover`](Self::recover) opens the stored ones.
    #[must_use]
    pub fn new(config: HostConfig, storage: Storage) -> Self {
        PartitionHost {
            config,
            storage,
            readers: Readers::default(),
            logged: Logged::default(),
            is_in_use: false,
            is_full: false,
            space: Space::default(),
            full_peers: FullPeers::default(),
            detector: FailureDetector::new(config.node, config.timing, Tuning::NONE),
            round_trips: RoundTrips::default(),
            successors: Vec::new(),
            is_over_quota: false,
            secrets: SecretWrites::default(),
            stored_bytes: 0,
            wall_clock_ms: 0,
            awaits_time: false,
            is_stopping: false,
            replicas: BTreeMap::new(),
            unreadable: BTreeMap::new(),
            tombstones: BTreeMap::new(),
            awake: BTreeSet::new(),
            ready: BTreeSet::new(),
            visited: Vec::new(),
            timers: BTreeSet::new(),
            tasks: Tasks::default(),
            removals: Vec::new(),
            peers: Peers::new(config.node),
            unheard: BTreeSet::new(),
            ticks_without_frames: 0,
            liveness: Liveness::default(),
            promises: Promises::default(),
            calls: Calls::default(),
            duplicates: Duplicates::default(),
            transfers: Transfers::default(),
            backups: Backups::new(),
            log_reader: LogReader::default(),
            garbage: VecDeque::new(),
            out: Outbox::default(),
            pending_records: PendingRecords::default(),
            memory: MemoryBudget::default(),
            memory_limits: MemoryLimits::default(),
            transfer_bytes: 0,
            log_waiters: VecDeque::new(),
            logged_bytes: 0,
            idle_check: (Instant::ZERO, 0),
            ticks: 0,
            next_tick: Instant::ZERO,
            last_number: u64::from(config.start_number) << 32,
        }
    }

    /// The outer error is the frame's fault. The inner one stops the node.
    pub fn on_frame(
        &mut self,
        now: Instant,
        from: NodeId,
        frame: Bytes,
    ) -> Result<Result<(), StopReason>, DecodeError> {
        let Frame { header, version, is_receiver_unheard, mut messages } = message::decode(frame)?;
        self.end_silence(from, header, is_receiver_unheard, &messages);
        self.is_in_use = true;
        if self.is_stalled() {
            return Ok(Ok(()));
        }
        self.unheard.remove(&from);
        self.ticks_without_frames = 0;
        if is_receiver_unheard {
            self.check_quickly(from);
        } else if !self.is_unrelated_to_ping(from, header, &messages)
            && self.peers.on_frame(now, from, header, version)
        {
            self.on_peer_changed(from, 0);
        }
        if messages.is_empty() && self.peers.quiet_since(from).is_some() {
            self.out.send(from, Message::Pong);
        }
        if is_receiver_unheard {
            self.drop_heartbeats_if_lost(from, &mut messages);
        }
        Ok(messages.into_iter().try_for_each(|message| self.on_message(now, from, message)))
    }

    fn on_message(&mut self, now: Instant, from: NodeId, what: Message) -> Result<(), StopReason> {
        match what {
            Message::Consensus { group, body } => {
                if let Some(body) = self.promises.pass(now, group, from, body) {
                    self.on_consensus(from, group, body)?;
                }
            }
            Message::CheckTerm(check) => self.on_check_term(now, from, check),
            Message::TermChecked(answer) => self.on_term_checked(now, from, answer),
            Message::EndLease { group, term } => {
                self.promises.end(group, term);
                self.release_votes(now, group)?;
            }
            Message::Quiesce { group, term, commit } => self.on_quiesce(from, group, term, commit),
            Message::Room(bytes) => self.on_peer_room(now, from, bytes),
            Message::Pong => {}
            Message::SilentMembers(silent) => self.on_silent_members(from, silent),
            Message::SilentLeader(node) => self.on_silent_leader(node),
            Message::Delayed(group) => self.calls.on_delayed(now, from, group),
            Message::NeedsState(group) => {
                self.on_replica_missing(from, group);
                self.on_needs_state(from, group)?;
            }
            Message::NoReplica(group) => {
                self.on_replica_missing(from, group);
                self.out.snapshot_requests.insert((group, from));
            }
            Message::Call { id, start_number, call } => {
                if start_number == self.config.start_number && self.duplicates.first_time(id) {
                    self.serve(now, id, call)?;
                }
            }
            Message::Answer { id, result } => {
                if id.start_number == self.config.start_number {
                    self.report_named_leader(from, &result);
                    self.calls.finish(id.counter, result);
                }
            }
            Message::AnswerInTerm { id, .. } if id.start_number != self.config.start_number => {}
            Message::AnswerInTerm { id, group, term, outcome } => {
                match self.has_no_vote_after(group, term) {
                    true => self.calls.finish(id.counter, Ok(outcome)),
                    false => self.calls.reject_stale(id.counter),
                }
            }
            Message::Chunk(chunk) => self.on_chunk(now, from, None, chunk)?,
            Message::TypedChunk { kind, chunk } => {
                self.on_chunk(now, from, kind, chunk)?;
            }
            Message::HasFiles { transfer, files } => self.transfers.skip(transfer, files),
            Message::ChunkAck { transfer, next } => self.on_chunk_ack(transfer, next)?,
        }
        Ok(())
    }

    /// The WAL write with this number, and all before it, are durable.
    pub fn on_log_durable(&mut self, number: u64) {
        self.out.throttle.on_log_durable(number);
        let durable = self.log_waiters.partition_point(|(write, _)| *write <= number);
        for (group, prefix, what) in self.log_waiters.drain(..durable).flat_map(|(_, all)| all) {
            if let Some(replica) = self.replicas.get_mut(&group).filter(|r| r.prefix == prefix) {
                replica.on_durable(what);
                self.ready.insert(group);
            }
        }
    }

    /// Frames to this peer were dropped.
    pub fn on_peer_unreachable(&mut self, peer: NodeId) {
        if self.peers.callable(peer).is_some() {
            self.peers.on_unreachable(peer);
            self.calls.abandon_calls_to(peer);
            for replica in self.replicas.values_mut() {
                replica.core.report_unreachable(peer);
                replica.on_node_lost(peer, &mut self.out);
            }
        } else if self.is_in_use && self.peers.is_unknown(peer) {
            self.peers.on_unreachable(peer);
        }
    }

    /// Processes all input, unless it [is busy](Self::is_busy) afterwards. Frames go to `send`, and WAL
    /// records to `log`. `members` ascends.
    pub fn turn(
        &mut self,
        now: Instant,
        mut members: impl Iterator<Item = NodeId>,
        send: &mut Vec<(NodeId, Bytes)>,
        log: &mut LogBatch,
    ) -> Result<(), StopReason> {
        // Also while it is stalled, because the engine cannot be reopened under a view.
        self.expire_views(now);
        if self.is_stalled() || (log.records.is_empty() && self.schedule_calls_first(now)) {
            return Ok(());
        }
        self.resume_removals()?;
        self.out.throttle.is_storage_behind = self.is_storage_behind();
        if !log.records.is_empty() {
            self.out.throttle.on_coordination_write(now);
        }
        self.turn_replicas(now)?;
        self.turn_transfers(now)?;
        self.forward_large_calls(now)?;
        self.announce_delays(now);
        self.turn_space(now);
        let (first, first_after_log) = (send.len(), log.send_after.len());
        self.turn_liveness(now, &mut members, send);
        self.flush_outbox(now, send, log);
        self.mark_frames_to_unheard(&mut send[first..]);
        self.mark_frames_to_unheard(&mut log.send_after[first_after_log..]);
        Ok(())
    }

    fn turn_replicas(&mut self, now: Instant) -> Result<(), StopReason> {
        if self.next_tick <= now {
            // Missed ticks are skipped.
            self.next_tick = (self.next_tick + self.config.timing.tick).max(now);
            for group in self.promises.tick(now) {
                self.release_votes(now, group)?;
            }
            self.tick();
            self.hand_over_to_successors();
            self.tick_quarantine();
            self.divide_memory();
            self.out.throttle.tick();
            self.pace_for_followers(now);
            self.mark_if_idle(now);
            self.collect_garbage()?;
        }
        while self.timers.first().is_some_and(|(until, _)| *until <= now) {
            self.ready.extend(self.timers.pop_first().map(|(_, group)| group));
        }
        self.ready.extend(self.out.round.start_turn(now));
        // Unlike taking the set, this keeps its memory for the next turn.
        let mut visited = std::mem::take(&mut self.visited);
        visited.extend(self.out.throttle.start_turn(now));
        visited.extend(std::iter::from_fn(|| self.ready.pop_first()));
        for group in visited.drain(..) {
            if self.pending_records.contains(group) {
                continue;
            }
            let Some(replica) = self.replicas.get_mut(&group) else { continue };
            // A partition's timer can produce entries or replies while its group is quiesced.
            if replica.has_callers() && !self.awake.contains(&group) && replica.is_leader() {
                self.awake.insert(group);
            }
            let slot = replica.has_direct_writes().then(|| replica.slot.clone());
            let _turn = slot.as_ref().map(|slot| lock(&slot.turn));
            replica.end_direct_access();
            replica.turn(now, &mut self.out)?;
            replica.publish_term(&self.out);
            let outbox = replica.status.outbox.as_ref().filter(|_| replica.is_leader());
            let expiry_ms = replica.status.next_expiry_ms.filter(|_| replica.is_leader());
            let has_work = outbox.is_some() || expiry_ms.is_some();
            if std::mem::replace(&mut replica.has_published_work, has_work) || has_work {
                self.readers.outboxes().set(group, outbox);
                self.readers.set_next_expiry(group, expiry_ms);
            }
            self.timers.extend(replica.thrifty.deadline().map(|until| (until, group)));
            self.timers.extend(replica.deferred_until().map(|until| (until, group)));
            if replica.wants_turn(&self.out) {
                self.ready.insert(group);
            }
            if replica.wants_task() {
                self.tasks.runnable.insert(group);
            } else {
                self.allow_direct_access(now, group);
            }
        }
        self.visited = visited;
        if self.out.closed_bytes > 0 {
            self.space.on_executed(std::mem::take(&mut self.out.closed_bytes));
        }
        self.out.round.end_turn(now);
        Ok(())
    }

    fn flush_outbox(&mut self, now: Instant, send: &mut Vec<(NodeId, Bytes)>, log: &mut LogBatch) {
        let (me, header, out) = (self.config.node, self.frame_header(), &mut self.out);
        for (id, result) in out.answers.drain(..) {
            if id.node == me {
                self.calls.finish(id.counter, result);
                continue;
            }
            let message = match (out.conditions.remove(&id), result) {
                (Some((group, term)), Ok(outcome)) => {
                    Message::AnswerInTerm { id, group, term, outcome }
                }
                (_, result) => Message::Answer { id, result },
            };
            out.messages.push((id.node, message));
        }
        if !out.messages.is_empty() {
            send.extend(message::encode(header, &mut out.messages));
        }
        out.transfers.release(now, header, send);
        let is_pending = |group| self.pending_records.contains(group);
        if !out.records.is_empty() {
            log.records
                .extend(out.records.extract_if(.., |one| !group_of(one).is_some_and(is_pending)));
        }
        out.throttle.end_turn((!log.records.is_empty()).then_some(log.number));
        if !out.after_log.is_empty() {
            log.send_after.extend(message::encode(header, &mut out.after_log));
        }
        if !out.log_waiters.is_empty() {
            self.log_waiters.push_back((log.number, std::mem::take(&mut out.log_waiters)));
        }
    }

    /// Whether it needs another turn immediately. Its ticks coincide with the coordination group's.
    #[must_use]
    pub fn is_busy(&self) -> bool {
        let has_input = !self.ready.is_empty() || !self.log_reader.calls.is_empty();
        (has_input || self.tasks.are_waiting() || self.out.throttle.has_ready_groups())
            && !self.is_stalled()
    }

    /// Whether it has neither work that is due nor output for the next turn.
    #[must_use]
    pub fn is_idle(&self, now: Instant) -> bool {
        let out = &self.out;
        !self.is_busy()
            && out.messages.len() + out.answers.len() + out.records.len() == 0
            && self.next_deadline().is_none_or(|deadline| now < deadline)
    }

    /// When it needs a turn between two ticks.
    #[must_use]
    pub fn next_deadline(&self) -> Option<Instant> {
        let timer = self.timers.first().map(|(until, _)| *until);
        let pause = self.log_reader.pause.map(|(_, until)| until);
        let all = [timer, pause, self.out.round.deadline(), self.out.transfers.next_deadline()];
        all.into_iter().flatten().min().filter(|_| !self.is_stalled())
    }

    /// The coordination group's snapshots share it.
    pub fn transfer_rate(&mut self) -> &mut TransferRate {
        &mut self.out.transfers.rate
    }

    /// Whether this member is alive and has replicas.
    #[must_use]
    pub fn has_replicas_on(&self, node: NodeId) -> bool {
        self.peers.has_replicas(node) || (node == self.config.node && !self.replicas.is_empty())
    }

    /// The size of the applied changes that the engine does not have yet.
    #[must_use]
    pub fn unwritten_bytes(&self) -> u64 {
        self.replicas.values().map(|replica| replica.status.unwritten_bytes).sum()
    }

    /// Transfers all leaderships before the node stops. Returns whether it should be called again.
    pub fn prepare_stop(&mut self) -> bool {
        let mut waits = !std::mem::replace(&mut self.is_stopping, true);
        for (group, replica) in &mut self.replicas {
            if !replica.end_early_replies() {
                self.ready.insert(*group);
            }
            let voters = replica.membership.voters.clone();
            if replica.is_leader() && replica.transfer_leadership(&voters, &self.peers) {
                self.awake.insert(*group);
                self.ready.insert(*group);
                waits = true;
            }
            waits |= replica.has_callers()
                || (replica.has_partition_work() && replica.deferred_until().is_none());
        }
        waits
    }

    /// Whether a stop after [`prepare_stop`](Self::prepare_stop) would lose acknowledged writes.
    #[must_use]
    pub fn has_unlogged_replies(&self) -> bool {
        self.replicas.values().any(|replica| replica.has_unlogged_replies())
    }

    fn is_stalled(&self) -> bool {
        self.tasks.lack_space()
    }

    fn retry_time(&self, now: Instant) -> Instant {
        now + self.config.timing.tick * NO_SPACE_RETRY_TICKS
    }

    /// For a state prefix or a transfer. Unique across restarts, and never 0.
    fn next_number(&mut self) -> u64 {
        self.last_number += 1;
        self.last_number
    }

    fn discard(&mut self, prefix: StatePrefix) {
        self.storage.files.discard(prefix.0);
        self.garbage.push_back((prefix, prefix.start()));
    }

    fn collect_garbage(&mut self) -> Result<(), EngineError> {
        let first = self.garbage.front_mut().filter(|_| !self.out.throttle.is_storage_behind);
        let Some((prefix, from)) = first else { return Ok(()) };
        let mut batch = WriteBatch::default();
        let next = match prefix.delete_some(from, &*self.storage.engine, &mut batch) {
            // The keys behind a corrupt block stay until the node is rebuilt.
            Err(EngineError::Damaged(_)) => None,
            next => next?,
        };
        if had_space(self.storage.engine.write_without_waiting(batch))? {
            match next {
                Some(next) => *from = next,
                None => drop(self.garbage.pop_front()),
            }
        }
        Ok(())
    }
}

fn had_space(written: Result<(), EngineError>) -> Result<bool, EngineError> {
    match written {
        Err(EngineError::NoSpace(_)) => Ok(false),
        other => other.map(|()| true),
    }
}

const NO_SPACE_RETRY_TICKS: u32 = 5;
