//! The groups that hold data: many replicas on one host, which share its log, its engine and its connections.
//!
//! A turn visits only the replicas that something has happened to. What they want is one batch for the
//! engine, one write to the log (with that of coordination) and one frame for each peer. Nothing of it leaves
//! before the engine has its batch: while there is no room for that, the host is silent, and others lead.
//!
//! The host does as it is told. Which groups there are, and where, is decided in `synod-tables`.

mod calls;
mod keyspace;
mod lifecycle;
mod linger;
mod message;
mod peers;
mod replica;
mod resting;
mod retention;
mod steering;
mod stored;
mod thrift;
mod transfer;

pub(crate) use message::OF_ALL_GROUPS;
pub(crate) use retention::Marks;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use synod_base::{DecodeError, GroupId, Instant, NodeId, ProposalId, Wire};
use synod_request::groups::{CallError, CallResult};
use synod_state::Machine;
use synod_storage::engine::{Engine, EngineError, WriteBatch};
use synod_storage::wal::LogRecord;

use crate::boot::NodeConfig;
use crate::duplicates::Duplicates;
use crate::effects::{LogBatch, StopReason};
use crate::full_peers::FullPeers;
use crate::request::RequestToken;
use calls::Calls;
use message::{Beat, Message};
use peers::Peers;
use replica::{Durable, Replica};
use stored::{Shelf, Tombstone};
use transfer::Transfers;

/// A machine that can be spoken to from other nodes.
pub(crate) trait Hosted:
    Machine<Command: Wire, Outcome: Wire, Query: Wire, Answer: Wire>
{
}

impl<M: Machine<Command: Wire, Outcome: Wire, Query: Wire, Answer: Wire>> Hosted for M {}

/// See the module's text.
pub(crate) struct Groups<M: Hosted> {
    config: NodeConfig,
    start_number: u32,
    engine: Arc<dyn Engine>,
    /// Until then it sends nothing, which members of older versions would not understand.
    pub is_in_use: bool,
    /// The disk has no more than its reserve.
    pub is_full: bool,
    /// The other members whose disks are full.
    pub full_peers: FullPeers,
    /// Milliseconds since 1970, by this node's clock.
    pub wall: u64,
    is_leaving: bool,
    /// The engine has refused the batch, and is tried again then.
    stuck_until: Option<Instant>,

    replicas: BTreeMap<GroupId, Box<Replica<M>>>,
    tombstones: BTreeMap<GroupId, Tombstone>,
    /// Those that tick.
    awake: BTreeSet<GroupId>,
    /// Those that the next turn visits.
    stirred: BTreeSet<GroupId>,
    /// Those that hold messages back, and until when.
    holding: BTreeSet<(Instant, GroupId)>,

    peers: Peers,
    calls: Calls,
    duplicates: Duplicates,
    transfers: Transfers,
    /// Shelves to be emptied, each from this key on.
    litter: VecDeque<(Shelf, Bytes)>,
    out: Outbox,
    /// Who waits for which batch of the log.
    logging: VecDeque<(u64, Vec<Awaited>)>,
    /// Since the last mark.
    logged_bytes: usize,
    ticks: u32,
    next_tick: Instant,
    next_beat: Instant,
    numbers: u64,
}

/// The shelf tells a replica from the one that has taken its place.
type Awaited = (GroupId, Shelf, Durable);

/// What the replicas of a turn want done.
#[derive(Default)]
struct Outbox {
    batch: WriteBatch,
    must_persist: bool,
    messages: Vec<(NodeId, Message)>,
    answers: Vec<(ProposalId, CallResult)>,
    records: Vec<LogRecord>,
    after_log: Vec<(NodeId, Message)>,
    awaited: Vec<Awaited>,
    /// Members that need their group's state.
    wanted: BTreeSet<(GroupId, NodeId)>,
}

impl Outbox {
    fn send(&mut self, to: NodeId, message: Message) {
        self.messages.push((to, message));
    }

    fn refuse(&mut self, ids: impl IntoIterator<Item = ProposalId>, error: CallError) {
        self.answers.extend(ids.into_iter().map(|id| (id, Err(error))));
    }
}

impl<M: Hosted> Groups<M> {
    pub fn new(config: NodeConfig, start_number: u32, engine: Arc<dyn Engine>) -> Self {
        Groups {
            peers: Peers::new(config.node),
            config,
            start_number,
            engine,
            is_in_use: false,
            is_full: false,
            full_peers: FullPeers::default(),
            wall: 0,
            is_leaving: false,
            stuck_until: None,
            replicas: BTreeMap::new(),
            tombstones: BTreeMap::new(),
            awake: BTreeSet::new(),
            stirred: BTreeSet::new(),
            holding: BTreeSet::new(),
            calls: Calls::default(),
            duplicates: Duplicates::default(),
            transfers: Transfers::default(),
            litter: VecDeque::new(),
            out: Outbox::default(),
            logging: VecDeque::new(),
            logged_bytes: 0,
            ticks: 0,
            next_tick: Instant::ZERO,
            next_beat: Instant::ZERO,
            numbers: u64::from(start_number) << 32,
        }
    }

    /// The outer error is the frame's fault, the inner one stops the node.
    pub fn on_frame(
        &mut self,
        now: Instant,
        from: NodeId,
        frame: Bytes,
    ) -> Result<Result<(), StopReason>, DecodeError> {
        let (beat, messages) = message::unpack(frame)?;
        self.is_in_use = true;
        if self.stuck_until.is_some() {
            return Ok(Ok(()));
        }
        if self.peers.hear(from, beat) {
            self.on_host_changed(from, 0);
        }
        Ok(messages.into_iter().try_for_each(|message| self.on_message(now, from, message)))
    }

    fn on_message(&mut self, now: Instant, from: NodeId, what: Message) -> Result<(), StopReason> {
        match what {
            Message::Consensus { group, body } => self.on_consensus(from, group, body)?,
            Message::Rest { group, term, commit } => self.on_rest(from, group, term, commit),
            Message::Missing(group) => drop(self.out.wanted.insert((group, from))),
            Message::Call { id, start_number, call } => {
                if start_number == self.start_number && self.duplicates.first_time(id) {
                    self.serve(id, call)?;
                }
            }
            Message::Answer { id, result } => {
                if id.start_number == self.start_number {
                    self.calls.finish(id.counter, result);
                }
            }
            Message::Piece(piece) => self.on_piece(now, from, piece)?,
            Message::Ack { transfer, next } => self.on_ack(transfer, next)?,
        }
        Ok(())
    }

    pub fn on_log_durable(&mut self, number: u64) {
        let durable = self.logging.partition_point(|(ours, _)| *ours <= number);
        for (group, shelf, what) in self.logging.drain(..durable).flat_map(|(_, awaited)| awaited) {
            if let Some(replica) = self.replicas.get_mut(&group).filter(|r| r.live.shelf == shelf) {
                replica.on_durable(what);
                self.stirred.insert(group);
            }
        }
    }

    pub fn on_peer_unreachable(&mut self, peer: NodeId) {
        if self.peers.callable(peer).is_some() {
            self.peers.cut(peer);
            self.calls.give_up_on(peer);
            for replica in self.replicas.values_mut() {
                replica.core.report_unreachable(peer);
                replica.keyspace.iter_mut().for_each(|keyspace| keyspace.on_node_lost(peer));
            }
        }
    }

    /// Does all there is to do. Frames go to `send`, and what is for the log to `log`.
    pub fn turn(
        &mut self,
        now: Instant,
        members: impl Iterator<Item = NodeId>,
        send: &mut Vec<(NodeId, Bytes)>,
        log: &mut LogBatch,
    ) -> Result<(), StopReason> {
        match self.stuck_until {
            Some(until) if now < until => return Ok(()),
            Some(_) => {}
            None => self.turn_replicas(now)?,
        }
        if !self.write_engine()? {
            self.stuck_until = Some(now + self.config.timing.tick * STUCK_TICKS);
            return Ok(());
        }
        let was_stuck = self.stuck_until.take().is_some();
        for group in std::mem::take(&mut self.stirred) {
            let Some(replica) = self.replicas.get_mut(&group) else { continue };
            replica.on_written(&mut self.out)?;
            if was_stuck
                || replica.has_keyspace_work()
                || (replica.reads.wants_round() && replica.core.status().committed_in_term)
            {
                self.stirred.insert(group);
            }
        }
        self.tend_transfers(now)?;
        self.post(now, members, send, log);
        Ok(())
    }

    fn turn_replicas(&mut self, now: Instant) -> Result<(), StopReason> {
        if self.next_tick <= now {
            // Ticks that were missed are not made up for.
            self.next_tick = (self.next_tick + self.config.timing.tick).max(now);
            self.tick();
            self.sweep()?;
        }
        while self.holding.first().is_some_and(|(until, _)| *until <= now) {
            self.stirred.extend(self.holding.pop_first().map(|(_, group)| group));
        }
        for group in &self.stirred {
            if let Some(replica) = self.replicas.get_mut(group) {
                for (to, body) in replica.thrift.release(now) {
                    self.out.send(to, Message::Consensus { group: *group, body });
                }
                let is_full = self.is_full || replica.lacks_space(&self.full_peers, &self.peers);
                if replica.lead_keyspace(now, self.wall, is_full, &mut self.out)? {
                    self.awake.insert(*group);
                }
                replica.turn(now, &mut self.out)?;
                self.holding.extend(replica.thrift.deadline().map(|until| (until, *group)));
            }
        }
        Ok(())
    }

    /// Whether there was room.
    fn write_engine(&mut self) -> Result<bool, EngineError> {
        if !self.out.batch.is_empty() && !had_room(self.engine.write(self.out.batch.clone()))? {
            return Ok(false);
        }
        self.out.batch.ops.clear();
        self.out.must_persist = self.out.must_persist && !had_room(self.engine.persist())?;
        Ok(!self.out.must_persist)
    }

    fn post(
        &mut self,
        now: Instant,
        members: impl Iterator<Item = NodeId>,
        send: &mut Vec<(NodeId, Bytes)>,
        log: &mut LogBatch,
    ) {
        let (me, out) = (self.config.node, &mut self.out);
        for (id, result) in out.answers.drain(..) {
            match id.node == me {
                true => self.calls.finish(id.counter, result),
                false => out.messages.push((id.node, Message::Answer { id, result })),
            }
        }
        let (start_number, is_leaving) = (self.start_number, self.is_leaving);
        let beat = Beat { start_number, has_replicas: !self.replicas.is_empty(), is_leaving };
        let frames = message::pack(beat, &mut out.messages);
        if self.next_beat <= now {
            self.next_beat = now + self.config.timing.tick * self.config.timing.heartbeat_ticks;
            let unserved = members.filter(|id| *id != me && frames.iter().all(|(to, _)| to != id));
            send.extend(unserved.map(|to| (to, message::begin(beat).into_bytes())));
        }
        send.extend(frames);
        log.records.append(&mut out.records);
        log.send_after.extend(message::pack(beat, &mut out.after_log));
        if !out.awaited.is_empty() {
            self.logging.push_back((log.number, std::mem::take(&mut out.awaited)));
        }
    }

    /// The calls that have their answer, or whose time is over at `now`.
    pub fn finished(&mut self, now: Instant) -> impl Iterator<Item = (RequestToken, CallResult)> {
        self.calls.give_up_overdue(now);
        self.calls.finished.drain(..)
    }

    /// Whether it wants another turn at once. Its ticks come with those of coordination.
    pub fn is_busy(&self) -> bool {
        !self.stirred.is_empty() && self.stuck_until.is_none()
    }

    /// When it wants one between ticks.
    pub fn next_deadline(&self) -> Option<Instant> {
        self.holding.first().filter(|_| self.stuck_until.is_none()).map(|(until, _)| *until)
    }

    /// Whether this member is alive, and data would go with it.
    pub fn has_replicas_on(&self, node: NodeId) -> bool {
        self.peers.has_replicas(node) || (node == self.config.node && !self.replicas.is_empty())
    }

    /// The node is about to stop: others are to lead. Whether there is still something to wait for.
    pub fn leave(&mut self) -> bool {
        let mut waits = !std::mem::replace(&mut self.is_leaving, true);
        self.next_beat = Instant::ZERO;
        for (group, replica) in &mut self.replicas {
            let voters = replica.live.membership.voters.clone();
            if replica.leads() && replica.yield_to(&voters, &self.peers) {
                self.awake.insert(*group);
                self.stirred.insert(*group);
                waits = true;
            }
            waits |= replica.has_callers();
        }
        waits
    }

    pub fn check(&self) {
        self.replicas.values().for_each(|replica| replica.core.check());
    }

    /// For a shelf or a transfer.
    fn next_number(&mut self) -> u64 {
        self.numbers += 1;
        self.numbers
    }

    fn discard(&mut self, shelf: Shelf) {
        self.litter.push_back((shelf, shelf.prefix()));
    }

    fn sweep(&mut self) -> Result<(), EngineError> {
        if let Some((shelf, from)) = self.litter.pop_front()
            && let Some(next) = shelf.sweep(&from, &*self.engine, &mut self.out.batch)?
        {
            self.litter.push_front((shelf, next));
        }
        Ok(())
    }
}

fn had_room(written: Result<(), EngineError>) -> Result<bool, EngineError> {
    match written {
        Err(EngineError::NoSpace(_)) => Ok(false),
        other => other.map(|()| true),
    }
}

/// How long a full engine is left alone.
const STUCK_TICKS: u32 = 5;
