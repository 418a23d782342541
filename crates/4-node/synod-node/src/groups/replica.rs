//! One replica of one group: its consensus, its machine, and who waits for them.
//!
//! Only a leader takes calls. A write waits for its entry even if leadership goes meanwhile: what is applied
//! in its place tells for certain whether it happened. So a planned change of leader leaves nothing unknown.

use std::collections::VecDeque;

use bytes::Bytes;
use synod_base::limits::{MAX_ENTRY_BYTES, MAX_WAITING_PROPOSALS};
use synod_base::{
    DecodeError, Decoder, Entry, EntryKind, GroupId, Instant, LogIndex, LogStart, NodeId,
    ProposalId, Term, Wire,
};
use synod_consensus::{Core, MembershipChange, MessageKind, Role};
use synod_keyspace::Cells;
use synod_request::groups::{CallError, Outcome, Report};
use synod_storage::engine::{Scope, WriteBatch};
use synod_storage::wal::LogRecord;

use super::keyspace::Keyspace;
use super::message::Message;
use super::peers::Peers;
use super::retention::Marks;
use super::stored::{Live, Record};
use super::thrift::Thrift;
use super::{Hosted, Outbox};
use crate::effects::StopReason;
use crate::full_peers::FullPeers;
use crate::reads::Barrier;

/// See the module's text.
pub(super) struct Replica<M: Hosted> {
    pub group: GroupId,
    pub me: NodeId,
    pub core: Box<dyn Core + Send>,
    pub machine: M,
    /// Of a partition of Redis's data, whose machine stays empty.
    pub keyspace: Option<Box<Keyspace>>,
    pub seed: u64,
    /// The engine has all entries up to here. Only a keyspace has applied more.
    pub stored: LogStart,
    pub scope: Scope,
    pub live: Live,
    /// The newest change of members that its log or its state has ever had.
    pub last_change: (Term, LogIndex),
    /// The last applied change of members, until the log durably calls it committed.
    pub unremembered: Option<LogIndex>,
    /// Ticks since it last had something to do.
    pub idle_ticks: u32,
    /// It is to be the first leader of a new group, or is its only voter.
    pub is_eager: bool,
    pub marks: Marks,
    pub thrift: Thrift,
    pub callers: Callers,
    pub reads: Barrier<(ProposalId, M::Query)>,
}

/// Writes under way.
#[derive(Default)]
pub(super) struct Callers {
    pub taken: u64,
    queued: VecDeque<(ProposalId, Bytes)>,
    queued_bytes: usize,
    /// For each entry that was proposed here, who waits for its commands.
    proposed: VecDeque<(LogStart, Vec<ProposalId>)>,
}

impl<M: Hosted> Replica<M> {
    pub fn leads(&self) -> bool {
        self.core.status().role == Role::Leader
    }

    /// Whether too many of the other voters have a full disk.
    pub fn lacks_space(&self, full: &FullPeers, peers: &Peers) -> bool {
        full.block(&self.live.membership.voters, |node| peers.is_alive(node))
    }

    pub fn has_callers(&self) -> bool {
        self.reads.len() + self.callers.queued.len() + self.callers.proposed.len() > 0
            || self.keyspace.as_ref().is_some_and(|keyspace| keyspace.has_callers())
    }

    pub fn write(&mut self, id: ProposalId, bytes: Bytes, is_full: bool) -> Result<(), CallError> {
        // What does not decode must never become an entry: every replica would stop on it.
        let command = M::Command::from_bytes(bytes.clone()).map_err(|_| CallError::Malformed)?;
        let callers = &mut self.callers;
        if bytes.len() > MAX_COMMAND_BYTES {
            return Err(CallError::Malformed);
        } else if is_full && M::needs_room(&command) {
            return Err(CallError::DiskFull);
        } else if callers.queued_bytes > MAX_QUEUED_BYTES {
            return Err(CallError::Overloaded);
        }
        callers.taken += 1;
        callers.queued_bytes += bytes.len();
        callers.queued.push_back((id, bytes));
        Ok(())
    }

    pub fn read(&mut self, id: ProposalId, bytes: Bytes) -> Result<(), CallError> {
        let query = M::Query::from_bytes(bytes).map_err(|_| CallError::Malformed)?;
        if self.reads.len() >= MAX_WAITING_PROPOSALS {
            return Err(CallError::Overloaded);
        }
        self.callers.taken += 1;
        // Its deadline is kept where the call began; here it waits as long as this replica leads.
        self.reads.push(Instant::ZERO, (id, query));
        Ok(())
    }

    /// Proposes what waits, and does all that consensus asks for.
    pub fn turn(&mut self, now: Instant, out: &mut Outbox) -> Result<(), StopReason> {
        if self.leads() {
            self.propose(out);
            self.reads.start_round(now, |context| self.core.read_index(context).is_ok());
        } else {
            self.send_elsewhere(out);
        }
        let (group, before) = (self.group, self.live.applied);
        let mut batch = WriteBatch::default();
        while let Some(output) = self.core.take_output() {
            if self.keyspace.is_some() && output.committed.len() + output.reads.len() > 0 {
                self.thrift.on_round(now, &*self.core, &self.live.membership);
            }
            for synod_consensus::Message { to, kind, body } in output.messages {
                match kind {
                    MessageKind::Ordinary => {
                        if let Some(body) = self.thrift.pass(to, body) {
                            out.send(to, Message::Consensus { group, body });
                        }
                    }
                    MessageKind::Snapshot { .. } => drop(out.wanted.insert((group, to))),
                }
            }
            for synod_consensus::Message { to, kind, body } in output.messages_after_write {
                match kind {
                    MessageKind::Ordinary => {
                        out.after_log.push((to, Message::Consensus { group, body }));
                    }
                    MessageKind::Snapshot { .. } => drop(out.wanted.insert((group, to))),
                }
            }
            self.log(output.write, out);
            for entry in &output.committed {
                self.apply(entry, &mut batch, out)?;
            }
            if let Some(last) = output.committed.last() {
                self.core.on_applied(last.index);
            }
            for (context, index) in output.reads {
                self.reads.on_answer(context, index);
                self.keyspace.iter_mut().for_each(|own| own.on_proof(context, index));
            }
        }
        if self.live.applied != before {
            self.idle_ticks = 0;
        }
        let stored = self.keyspace.as_mut().map_or(self.live.applied, |own| own.write(&mut batch));
        if std::mem::replace(&mut self.stored, stored) != stored {
            self.machine.before_write(&mut batch);
            Record::Live(Live { applied: stored, ..self.live.clone() }).save(group, &mut out.batch);
        }
        self.scope.translate(batch, &mut out.batch);
        Ok(())
    }

    /// The engine has what was applied: reads can be answered.
    pub fn on_written(&mut self, out: &mut Outbox) -> Result<(), StopReason> {
        self.machine.on_written();
        self.keyspace.iter_mut().for_each(|own| own.on_written(self.live.applied, out));
        for (id, query) in self.reads.take_ready(self.live.applied.index) {
            out.answers.push((id, Ok(Outcome::Answer(self.machine.query(&query)?.to_bytes()))));
        }
        Ok(())
    }

    /// It is given up, or replaced by a state that does not tell whose writes it has.
    pub fn end(mut self, out: &mut Outbox) {
        self.send_elsewhere(out);
        self.keyspace.iter_mut().for_each(|own| own.abdicate(NodeId::NONE, out));
        let ids = self.callers.proposed.into_iter().flat_map(|(_, ids)| ids);
        out.refuse(ids, CallError::Unknown);
    }

    pub fn report(&self, rests: bool) -> Report {
        Report {
            group: self.group,
            leads: self.leads(),
            rests,
            remembers: self.unremembered.is_none(),
            applied: self.live.applied,
            voters: self.live.membership.voters.clone(),
            learners: self.live.membership.learners.clone(),
            calls: self.callers.taken,
            summary: self.keyspace.as_ref().map_or_else(|| self.machine.summary(), |k| k.summary()),
        }
    }

    pub fn note_changes(&mut self, entries: &[Entry]) {
        for entry in entries.iter().filter(|entry| entry.kind == EntryKind::Membership) {
            self.last_change = self.last_change.max((entry.term, entry.index));
        }
    }

    fn send_elsewhere(&mut self, out: &mut Outbox) {
        let error = CallError::NotLeader(self.core.status().leader);
        self.callers.queued_bytes = 0;
        out.refuse(self.callers.queued.drain(..).map(|(id, _)| id), error);
        self.reads.on_term_change();
        out.refuse(self.reads.take_overdue(Instant::ZERO).into_iter().map(|(id, _)| id), error);
    }

    /// An entry's payload is its commands, one behind the other.
    fn propose(&mut self, out: &mut Outbox) {
        let callers = &mut self.callers;
        while !callers.queued.is_empty() && self.core.proposal_room() >= MAX_ENTRY_BYTES {
            let mut payload = Vec::with_capacity(callers.queued_bytes.min(MAX_ENTRY_BYTES));
            let mut ids = Vec::new();
            while let Some((id, command)) = callers.queued.front()
                && payload.len() + command.len() <= MAX_ENTRY_BYTES
            {
                payload.extend_from_slice(command);
                ids.push(*id);
                callers.queued.pop_front();
            }
            callers.queued_bytes -= payload.len();
            if self.core.propose(vec![payload.into()]).is_err() {
                return out.refuse(ids, CallError::Overloaded);
            }
            let status = self.core.status();
            let place = LogStart { index: status.last_index, term: status.term };
            callers.proposed.push_back((place, ids));
        }
    }

    fn log(&mut self, write: synod_consensus::Write, out: &mut Outbox) {
        if write.is_empty() {
            return;
        }
        let group = self.group;
        out.awaited.push((group, self.live.shelf, Durable::Write(write.number)));
        if let Some(state) = write.hard_state {
            self.live.vote = state;
            out.records.push(LogRecord::HardState { group, state });
        }
        if !write.entries.is_empty() {
            self.note_changes(&write.entries);
            out.records.push(LogRecord::Entries { group, entries: write.entries });
        }
    }

    fn apply(
        &mut self,
        entry: &Entry,
        batch: &mut WriteBatch,
        out: &mut Outbox,
    ) -> Result<(), StopReason> {
        let (group, index) = (self.group, entry.index);
        let damaged = |error: DecodeError| {
            StopReason::DamagedEntry(format!("entry {index} of group {group}: {error}"))
        };
        let is_patch = entry.kind != EntryKind::Membership && Cells::takes(&entry.payload);
        if is_patch {
            self.open_keyspace()?;
        }
        self.live.applied = LogStart { index, term: entry.term };
        if let Some(keyspace) = &mut self.keyspace {
            keyspace.apply(entry)?;
        }
        let mut waiting = self.waiting_for(self.live.applied, out).into_iter();
        let mut input = Decoder::new(entry.payload.clone());
        if entry.kind == EntryKind::Membership {
            let change = MembershipChange::decode(&mut input).map_err(damaged)?;
            self.live.membership = self.core.apply_change(&change);
            self.unremembered = Some(index);
            out.records.push(LogRecord::Committed { group, index });
            out.awaited.push((group, self.live.shelf, Durable::Change(index)));
            return Ok(());
        }
        while !is_patch && input.remaining() > 0 {
            let command = M::Command::take(&mut input).map_err(damaged)?;
            let outcome = self.machine.execute(&command, batch)?;
            if let Some(id) = waiting.next() {
                out.answers.push((id, Ok(Outcome::Answer(outcome.to_bytes()))));
            }
        }
        Ok(())
    }

    /// Who waits for this committed entry. Entries of earlier terms that have not come before it never will.
    fn waiting_for(&mut self, applied: LogStart, out: &mut Outbox) -> Vec<ProposalId> {
        while let Some((place, ids)) = self.callers.proposed.pop_front() {
            if place == applied {
                return ids;
            }
            if place.term >= applied.term {
                self.callers.proposed.push_front((place, ids));
                break;
            }
            out.refuse(ids, CallError::NotLeader(self.core.status().leader));
        }
        Vec::new()
    }

    pub fn on_durable(&mut self, what: Durable) {
        match what {
            Durable::Write(number) => self.core.on_persisted(number),
            Durable::Change(index) => drop(self.unremembered.take_if(|last| *last == index)),
        }
    }
}

/// What a replica waits to hear of from the log.
#[derive(Clone, Copy, Debug)]
pub(super) enum Durable {
    /// A write of its consensus.
    Write(u64),
    /// The note that this change of members is committed.
    Change(LogIndex),
}

/// Commands that wait for a place in one group's log, in bytes.
const MAX_QUEUED_BYTES: usize = 16 * 1024 * 1024;

/// Largest command of a group, in bytes: it must fit into one log entry with its proposal ID.
const MAX_COMMAND_BYTES: usize = MAX_ENTRY_BYTES - 64 * 1024;
