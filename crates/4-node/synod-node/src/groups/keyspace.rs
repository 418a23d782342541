//! A replica of Redis's data. Its leader runs calls at once, proposes their effects, and holds the answers
//! back.
//!
//! The answers of a turn leave when its patch is applied. Without a patch they leave when a round that began
//! after them has proven leadership, and every patch that they may have seen is applied.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use synod_base::limits::MAX_ENTRY_BYTES;
use synod_base::{Entry, EntryKind, Instant, LogIndex, LogStart, NodeId, ProposalId, Term, Wire};
use synod_consensus::{Core, ReadContext};
use synod_keyspace::{Answered, Cells, Leader, Output};
use synod_request::groups::{CallError, Outcome};
use synod_request::rows::Summary;
use synod_storage::engine::{EngineError, WriteBatch};

use super::linger::Linger;
use super::replica::Replica;
use super::{Groups, Hosted, Outbox};
use crate::reads::Barrier;

/// See the module's text.
pub(super) struct Keyspace {
    cells: Cells,
    /// For a leader that is about to begin, and so that the stored position has the members of now.
    must_write_all: bool,
    reign: Option<Reign>,
    /// Answers without a patch, with the last entry that they may have seen.
    unproven: Barrier<(LogIndex, Answers)>,
}

type Answers = Vec<Answered>;

/// One term as the leader.
struct Reign {
    term: Term,
    leader: Leader,
    linger: Linger,
    /// Pieces of a patch for which the log had no room yet, and the answers that go with the last.
    unproposed: (VecDeque<Bytes>, Answers),
    /// Until this entry is applied.
    held: Vec<(LogIndex, Answers)>,
}

impl<M: Hosted> Groups<M> {
    /// The size of the changed cells that the engine does not have yet.
    pub fn unwritten_bytes(&self) -> u64 {
        let keyspaces = self.replicas.values().filter_map(|replica| replica.keyspace.as_ref());
        keyspaces.map(|own| own.cells.unwritten_bytes() as u64).sum()
    }

    /// Time passes for keyspaces also while their groups rest.
    pub(super) fn tick_keyspaces(&mut self) {
        for (group, replica) in &mut self.replicas {
            let Some(own) = &mut replica.keyspace else { continue };
            if own.cells.tick() || own.reign.as_ref().is_some_and(|r| r.leader.is_due(self.wall)) {
                self.stirred.insert(*group);
            }
        }
    }
}

impl<M: Hosted> Replica<M> {
    pub(super) fn open_keyspace(&mut self) -> Result<(), EngineError> {
        if self.keyspace.is_none() {
            let cells = Cells::load(Arc::new(self.scope.clone()), self.live.applied, self.seed)?;
            let unproven = self.reads.sibling();
            let keyspace = Keyspace { cells, must_write_all: false, reign: None, unproven };
            self.keyspace = Some(Box::new(keyspace));
        }
        Ok(())
    }

    /// A leader that has yet to apply what was before its term is asked again.
    pub(super) fn serve(&mut self, id: ProposalId, call: Bytes) -> Result<(), CallError> {
        self.callers.taken += 1;
        let reign = self.keyspace.as_mut().and_then(|own| own.reign.as_mut());
        let reign = reign.ok_or(CallError::Overloaded)?;
        reign.leader.take(id, call).then_some(()).ok_or(CallError::Overloaded)
    }

    /// Before [`Replica::turn`]. Whether consensus has something to do for it.
    pub(super) fn lead_keyspace(
        &mut self,
        now: Instant,
        wall: u64,
        is_full: bool,
        out: &mut Outbox,
    ) -> Result<bool, EngineError> {
        let gathers = self.gathers();
        let Some(own) = &mut self.keyspace else { return Ok(false) };
        let status = self.core.status();
        let (term, leads) = (status.term, status.role == synod_consensus::Role::Leader);
        if own.reign.as_ref().is_some_and(|reign| !leads || reign.term != term) {
            own.abdicate(status.leader, out);
        }
        if leads && own.reign.is_none() {
            own.must_write_all = self.stored.term != term;
            if !own.must_write_all {
                let (engine, seed) = (Arc::new(self.scope.clone()), self.seed ^ term.0 << 32);
                let leader = Leader::new(engine, self.me, term.0, seed, wall)?;
                let (linger, unproposed, held) = Default::default();
                self.core.tell_commits_lazily();
                own.reign = Some(Reign { term, leader, linger, unproposed, held });
            }
        }
        let Some(reign) = &mut own.reign else { return Ok(false) };
        reign.propose(&mut *self.core);
        let voters = self.live.membership.voters.len();
        let mut ends_patch = self.core.proposal_room() >= MAX_ENTRY_BYTES;
        if ends_patch {
            reign.leader.on_voters(voters);
            reign.linger.on_calls(reign.leader.work(wall, is_full)?);
            let is_costly = voters > 1 || reign.leader.has_changes();
            let is_answering = reign.held.iter().any(|(index, _)| *index <= status.commit_index);
            ends_patch = reign.leader.has_calls()
                || !(gathers || (is_costly && reign.linger.goes_on(now, is_answering)));
        }
        if ends_patch {
            reign.linger.on_patch_ended();
            let Output { patch, answers } = reign.leader.turn(wall, is_full, PIECE_BYTES)?;
            if !patch.is_empty() {
                reign.unproposed = (patch.into(), answers);
                reign.propose(&mut *self.core);
            } else if !answers.is_empty() {
                own.unproven.push(Instant::ZERO, (self.core.status().last_index, answers));
            }
        }
        own.unproven.start_round(now, |context| self.core.read_index(context).is_ok());
        Ok(own.has_callers())
    }

    /// While rounds are quick, calls wait for the one that is under way, and share the syncs of the next.
    fn gathers(&self) -> bool {
        let status = self.core.status();
        self.thrift.deadline().is_some() && status.commit_index < status.last_index
    }

    /// Whether it wants another turn at once.
    pub(super) fn has_keyspace_work(&self) -> bool {
        let Some(own) = &self.keyspace else { return false };
        let can_run = |reign: &Reign| {
            (reign.leader.has_calls()
                || (reign.linger.is_open && !self.gathers())
                || own.is_in_a_patch())
                && self.core.proposal_room() >= MAX_ENTRY_BYTES
        };
        let can_begin = || self.leads() && self.stored.term == self.core.status().term;
        own.cells.is_due()
            || own.unproven.wants_round()
            || own.reign.as_ref().map_or_else(can_begin, can_run)
    }
}

impl Keyspace {
    pub fn apply(&mut self, entry: &Entry) -> Result<(), EngineError> {
        let is_change = entry.kind == EntryKind::Membership;
        self.must_write_all |= is_change;
        let position = LogStart { index: entry.index, term: entry.term };
        self.cells.apply(position, if is_change { &[] } else { &entry.payload })
    }

    /// With this batch the engine has all entries up to the position that comes back.
    pub fn write(&mut self, batch: &mut WriteBatch) -> LogStart {
        self.cells.write(std::mem::take(&mut self.must_write_all), batch)
    }

    pub fn on_proof(&mut self, context: ReadContext, index: LogIndex) {
        self.unproven.on_answer(context, index);
    }

    pub fn on_written(&mut self, applied: LogStart, out: &mut Outbox) {
        let Some(reign) = self.reign.as_mut().filter(|own| own.term == applied.term) else {
            return;
        };
        reign.leader.on_stored(self.cells.stored_patches());
        reign.held.extend(self.unproven.take_ready(applied.index));
        for (_, answers) in reign.held.extract_if(.., |(index, _)| *index <= applied.index) {
            reign.linger.on_answers(answers.iter().map(|one| one.clients).sum());
            out.answers.extend(answers.into_iter().map(|a| (a.id, Ok(Outcome::Answer(a.bytes)))));
        }
    }

    /// What it has run may yet be committed; the next leader's receipts tell.
    pub fn abdicate(&mut self, successor: NodeId, out: &mut Outbox) {
        let Some(Reign { leader, unproposed, held, .. }) = self.reign.take() else { return };
        out.refuse(leader.end(), CallError::NotLeader(successor));
        self.unproven.on_term_change();
        let all = held.into_iter().chain(self.unproven.take_overdue(Instant::ZERO));
        let answers = all.flat_map(|(_, answers)| answers).chain(unproposed.1);
        out.refuse(answers.map(|one| one.id), CallError::Unknown);
    }

    pub fn on_node_lost(&mut self, node: NodeId) {
        self.reign.iter_mut().for_each(|reign| reign.leader.on_node_lost(node));
    }

    /// No other entry may be proposed.
    pub fn is_in_a_patch(&self) -> bool {
        self.reign.as_ref().is_some_and(|reign| !reign.unproposed.0.is_empty())
    }

    /// Those who wait for a key or a message do not count.
    pub fn has_callers(&self) -> bool {
        let is_busy = |reign: &Reign| {
            reign.leader.has_calls() || reign.linger.is_open || !reign.held.is_empty()
        };
        self.unproven.len() > 0 || self.is_in_a_patch() || self.reign.as_ref().is_some_and(is_busy)
    }

    pub fn summary(&self) -> Bytes {
        let (rows, bytes) = self.cells.size();
        Summary { rows, bytes, open: Vec::new() }.to_bytes()
    }
}

impl Reign {
    /// Until all is proposed, or the log has no room.
    fn propose(&mut self, core: &mut dyn Core) {
        let (pieces, answers) = &mut self.unproposed;
        while core.proposal_room() >= MAX_ENTRY_BYTES
            && let Some(piece) = pieces.pop_front()
        {
            core.propose(vec![piece]).expect("a leader with room takes it");
            if pieces.is_empty() {
                self.held.push((core.status().last_index, std::mem::take(answers)));
            }
        }
    }
}

const PIECE_BYTES: usize = 1024 * 1024;
