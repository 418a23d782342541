//! A replica's part of a turn: it proposes, processes the consensus output, and releases replies.

use bytes::Bytes;
use synod_base::{Decoder, Entry, EntryKind, Instant, LogStart, NodeId};
use synod_consensus::{MembershipChange, MessageKind, Output, Role};
use synod_request::groups::CallError;
use synod_storage::wal::LogRecord;

use super::apply_queue::Item;
use super::leader::LeaderState;
use super::{Replica, Unconfirmed};
use crate::effects::StopReason;
use crate::kinds::inference;
use crate::message::Message;
use crate::outbox::{Durable, Outbox};
use crate::task::CommittedEntry;

impl Replica {
    pub fn turn(&mut self, now: Instant, out: &mut Outbox) -> Result<(), StopReason> {
        for (to, body) in self.thrifty.release(now) {
            out.send(to, Message::Consensus { group: self.group, body });
        }
        self.end_overdue_pause(now, out);
        self.was_resumed = false;
        let is_leader = self.update_leadership(out);
        if is_leader {
            self.close_batch(now, out);
            self.propose(now, out);
        }
        let applied_before = self.applied;
        while let Some(output) = self.core.take_output() {
            self.process(now, output, out)?;
        }
        // An entry can remove this leader, or reveal the kind.
        if self.applied != applied_before {
            self.idle_ticks = 0;
            out.newly_applied.insert(self.group);
            out.round.on_commit(self.group);
            self.update_leadership(out);
        }
        for confirmed in self.reads.take_ready(self.applied.index) {
            match confirmed {
                Unconfirmed::Query(id, query) => self.apply_queue.push(Item::Query(id, query)),
                Unconfirmed::Position { id, backup, position } => {
                    self.on_confirmed(id, backup, position, out);
                }
                Unconfirmed::Replies(index, replies) => {
                    self.leader.as_mut().expect("replies end with their term").hold(index, replies);
                }
            }
        }
        if let Some(leader) = &mut self.leader {
            leader.release(self.applied.index, out);
        }
        let may_wait = !self.apply_queue.is_empty() && self.may_defer_entries(is_leader);
        self.apply_queue.defer(now, may_wait);
        Ok(())
    }

    /// Whether another turn would make progress without new input.
    pub fn wants_turn(&self, out: &Outbox) -> bool {
        self.was_resumed
            || self.can_close_batch()
            || (self.reads.wants_round() && self.core.status().committed_in_term)
            || self.leader.as_ref().is_some_and(|leader| {
                leader.can_propose(&*self.core) && !out.throttle.is_waiting(self.group)
            })
    }

    /// Follows the core's role and term. Returns whether it is the leader.
    pub(super) fn update_leadership(&mut self, out: &mut Outbox) -> bool {
        let status = self.core.status();
        let is_leader = status.role == Role::Leader;
        if !is_leader || self.leader.as_ref().is_some_and(|leader| leader.term != status.term) {
            self.step_down(status.leader, out);
        }
        if is_leader && self.kind.has_lazy_followers {
            self.core.send_commits_lazily();
        }
        if is_leader && self.kind.executes_on_leader && self.leader.is_none() {
            self.core.send_commits_lazily();
            self.leader = Some(LeaderState::new(status.term));
        }
        is_leader
    }

    pub(super) fn step_down(&mut self, new_leader: NodeId, out: &mut Outbox) {
        self.writes.redirect(new_leader, out);
        self.end_pause_if(|_| true, out);
        self.end_confirmations(out);
        self.reads.on_term_change();
        for unconfirmed in self.reads.take_overdue(Instant::ZERO) {
            match unconfirmed {
                Unconfirmed::Query(id, _) | Unconfirmed::Position { id, .. } => {
                    out.reject([id], CallError::NotLeader(new_leader));
                }
                Unconfirmed::Replies(_, replies) => {
                    out.reject(replies.into_iter().map(|reply| reply.id), CallError::Unknown);
                }
            }
        }
        if let Some(leader) = self.leader.take() {
            leader.end(new_leader, out);
            self.must_step_down = true;
        }
    }

    fn propose(&mut self, now: Instant, out: &mut Outbox) {
        if let Some(leader) = &mut self.leader {
            leader.reject_overdue(now, out);
            leader.refuse_if_busy(now, self.kind.busy_rules, out);
            if leader.can_propose(&*self.core)
                && out.throttle.admit(self.group, leader.next_entry_bytes())
            {
                leader.propose(now, &mut *self.core);
            }
        }
        if !self.is_proposing_batch()
            && !self.is_backlogged()
            && self.pause.is_none()
            && (!self.kind.has_lazy_followers
                || out.round.admit(self.group, self.writes.queued_bytes))
        {
            self.writes.propose(self.group, &mut *self.core, out);
        }
        self.confirm_reads(now, out);
    }

    pub(super) fn is_proposing_batch(&self) -> bool {
        self.leader.as_ref().is_some_and(LeaderState::is_proposing)
    }

    fn process(
        &mut self,
        now: Instant,
        output: Output,
        out: &mut Outbox,
    ) -> Result<(), StopReason> {
        let group = self.group;
        if self.leader.is_some() && output.committed.len() + output.reads.len() > 0 {
            self.thrifty.on_round(now, &*self.core, &self.membership);
        }
        for synod_consensus::Message { to, kind, body } in output.messages {
            if kind != MessageKind::Ordinary {
                out.snapshot_requests.insert((group, to));
            } else if let Some(body) = self.thrifty.pass(to, body) {
                out.send(to, Message::Consensus { group, body });
            }
        }
        for synod_consensus::Message { to, kind, body } in output.messages_after_write {
            if kind != MessageKind::Ordinary {
                out.snapshot_requests.insert((group, to));
            } else {
                out.after_log.push((to, Message::Consensus { group, body }));
            }
        }
        self.log(output.write, out);
        if !output.committed.is_empty() {
            output.committed.into_iter().try_for_each(|entry| self.on_committed(entry, out))?;
            self.core.on_applied(self.applied.index);
        }
        for (context, index) in output.reads {
            self.reads.on_answer(context, index);
        }
        Ok(())
    }

    fn log(&mut self, write: synod_consensus::Write, out: &mut Outbox) {
        if write.is_empty() {
            return;
        }
        let group = self.group;
        out.log_waiters.push((group, self.prefix, Durable::Write(write.number)));
        if let Some(state) = write.hard_state {
            assert!(state.term >= self.vote.term, "the term went back");
            self.vote = state;
            out.records.push(LogRecord::HardState { group, state });
        }
        if let Some(first) = write.entries.first() {
            assert!(first.index > self.applied.index, "an applied entry is overwritten");
            self.on_appended(&write.entries);
            out.records.push(LogRecord::Entries { group, entries: write.entries });
        }
    }

    fn on_committed(&mut self, entry: Entry, out: &mut Outbox) -> Result<(), StopReason> {
        let (group, index) = (self.group, entry.index);
        assert_eq!(index, self.applied.index.next(), "entries are applied in order");
        let position = LogStart { index, term: entry.term };
        self.applied = position;
        let callers = self.writes.waiting_for(position, self.core.status().leader, out);
        let (payload, membership) = if entry.kind == EntryKind::Membership {
            let change = MembershipChange::decode(&mut Decoder::new(entry.payload))
                .map_err(|error| StopReason::malformed_entry(group, index, &error))?;
            self.membership = self.core.apply_change(&change);
            self.unrecorded_change = Some(index);
            out.records.push(LogRecord::Committed { group, index });
            out.log_waiters.push((group, self.prefix, Durable::Change(index)));
            (Bytes::new(), Some(Box::new(self.membership.clone())))
        } else {
            self.infer_kind(|| inference::from_entry(&entry.payload));
            (entry.payload, None)
        };
        self.apply_queue.push(Item::Entry(CommittedEntry {
            position,
            payload,
            membership,
            callers,
        }));
        Ok(())
    }
}
