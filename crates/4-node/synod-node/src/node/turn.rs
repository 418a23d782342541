//! One turn, step by step, in the only order that is right: time, what changed hands, what is to be
//! proposed, everything consensus asks for, the engine, and at last the answers.

use std::time::Duration;

use synod_base::{Instant, NodeId};
use synod_consensus::{MessageKind, Role};
use synod_state::auth::Identity;
use synod_state::kv::Command;
use synod_storage::engine::EngineError;
use synod_storage::wal::LogRecord;

use super::{Node, View};
use crate::effects::{Effects, LogBatch, StopReason};
use crate::frame::{COORDINATION, Frame};

/// Ticks made up for at most after a pause; more would only start needless elections.
const MAX_TICKS_PER_TURN: u32 = 10;

/// Keys looked at per turn while compacted history is being removed.
const SCRUB_KEYS_PER_TURN: usize = 512;

/// How long a full engine is left alone before it is tried again.
const ENGINE_RETRY_AFTER: Duration = Duration::from_millis(100);

/// How often a node looks whether the others know its name and addresses.
const PUBLICATION_INTERVAL: Duration = Duration::from_secs(1);

impl Node {
    pub(super) fn run(&mut self, now: Instant, effects: &mut Effects) {
        self.host.latest = now;
        self.tick(now);
        self.watch_view(now);
        self.watch_log(now);
        self.expire_leases(now);
        self.pursue_removal();
        self.judge_doubted_removal();
        self.report_disk(now);
        self.yield_when_full(now);
        self.propose(now);
        self.start_read_round(now);
        self.ask_about_leases(now);
        self.obey_consensus(now, effects);
        self.keep_what_is_read(now);
        self.write_engine(now);
        self.watch_view(now);
        self.step_ranges(now);
        self.finish_reads(now);
        self.step_hash();
        self.answer_overdue(now);
        self.resend_snapshots(now);
        self.compact_log(effects);
        let header = self.header();
        if let Err(error) =
            self.machine.hub.turn(now, header, &self.machine.kv, &mut self.host.deliveries)
        {
            self.stop_on(error);
        }
    }

    fn tick(&mut self, now: Instant) {
        let mut ticks = 0;
        while self.host.next_tick <= now {
            self.host.next_tick = self.host.next_tick + self.config.timing.tick;
            ticks += 1;
            if ticks <= MAX_TICKS_PER_TURN {
                self.replica.core.tick();
            } else if ticks > 10 * MAX_TICKS_PER_TURN {
                // A long pause: count from here.
                self.host.next_tick = now + self.config.timing.tick;
            }
        }
    }

    /// Notices a change of term, leader or role, and what is lost with the old one.
    fn watch_view(&mut self, now: Instant) {
        let status = self.replica.core.status();
        let view = View { term: status.term, leader: status.leader, role: status.role };
        if view != self.replica.view {
            let same_leadership =
                view.term == self.replica.view.term && view.leader == self.replica.view.leader;
            if !same_leadership {
                self.machine.lease_clock.forget_holds();
                self.replica.doubted_removal = None;
                for (token, error) in self.replica.proposals.on_leadership_change() {
                    self.reply(token, Err(error));
                }
                self.replica.barrier.on_term_change();
                self.replica.questions.on_leadership_change();
            }
            if view.role != Role::Leader {
                self.machine.leading = None;
                self.machine.lease_clock.clear();
                self.replica.outgoing.clear();
                self.replica.installing.clear();
            }
            if view.term != self.replica.view.term {
                self.replica.duplicates.clear();
                self.replica.change_in_progress = None;
            }
            self.replica.view = view;
        }
        self.finish_moves();
        let leads = view.role == Role::Leader && self.machine.applied.position.term == view.term;
        if leads && self.machine.leading != Some(view.term) {
            self.machine.leading = Some(view.term);
            let leases = self.machine.kv.leases().map(|(id, lease)| (id, lease.ttl_seconds));
            self.machine.lease_clock.restart(now, leases);
        }
        // A node that joins waits for nothing once it has been brought up to its own membership.
        let is_member = self.machine.applied.members.contains_key(&self.config.node);
        if is_member && view.leader != NodeId::NONE && self.host.next_publication <= now {
            self.host.next_publication = now + PUBLICATION_INTERVAL;
            self.publish_attributes();
        }
    }

    fn expire_leases(&mut self, now: Instant) {
        if self.machine.leading.is_some() && !self.host.log_stuck {
            for id in self.machine.lease_clock.expired(now) {
                let revoke = self.item_by(&Identity::Node, Command::LeaseRevoke { id });
                self.replica.proposals.push_expiry(revoke.encode());
            }
        }
    }

    fn start_read_round(&mut self, now: Instant) {
        let core = &mut self.replica.core;
        self.replica.barrier.start_round(now, |context| core.read_index(context).is_ok());
    }

    /// Takes what consensus wants done, until it wants nothing.
    fn obey_consensus(&mut self, now: Instant, effects: &mut Effects) {
        let mut records = Vec::new();
        let mut send_after = Vec::new();
        let mut last_write = None;
        records.extend(self.replica.forgotten.take());
        while let Some(output) = self.replica.core.take_output() {
            for message in output.messages {
                match message.kind {
                    MessageKind::Ordinary => {
                        let frame = Frame::Consensus(message.body);
                        self.send_frame(message.to, &frame);
                    }
                    MessageKind::Snapshot { .. } => self.start_snapshot(now, message.to),
                }
            }
            if let Some((start, _)) = output.write.snapshot {
                self.replica.log_start = start.index;
                records.push(LogRecord::Start { group: COORDINATION, start });
            }
            if let Some(state) = output.write.hard_state {
                records.push(LogRecord::HardState { group: COORDINATION, state });
            }
            if !output.write.entries.is_empty() {
                let entries = output.write.entries;
                records.push(LogRecord::Entries { group: COORDINATION, entries });
            }
            last_write = Some(output.write.number);
            send_after.extend(
                output
                    .messages_after_write
                    .into_iter()
                    .map(|message| (message.to, Frame::Consensus(message.body).encode())),
            );
            self.apply(now, output.committed);
            for (context, index) in output.reads {
                self.replica.barrier.on_answer(context, index);
            }
            if self.host.stopped.is_some() {
                return;
            }
        }
        // Frames that wait for an earlier batch wait behind it in order, also without a record of their own.
        if records.is_empty() && send_after.is_empty() {
            return;
        }
        let number = self.next_log_number();
        if let Some(core_number) = last_write {
            self.host.writes.push_back((number, core_number, now));
        }
        effects.log.push(LogBatch { number, records, send_after });
    }

    /// Writes what was applied to the engine, in one batch.
    fn write_engine(&mut self, now: Instant) {
        if self.host.stopped.as_ref().is_some_and(|reason| *reason != StopReason::Removed) {
            // The batch is half made, and its position that of what was not applied.
            return;
        }
        if self.machine.kv.needs_scrub()
            && self.machine.engine_retry.is_none()
            && let Err(error) = self.machine.kv.scrub(SCRUB_KEYS_PER_TURN, &mut self.machine.batch)
        {
            return self.stop_on(error);
        }
        if self.machine.engine_retry.is_some_and(|at| now < at) {
            return;
        }
        if std::mem::take(&mut self.machine.position_moved) {
            self.machine.applied.save_position(&mut self.machine.batch);
        }
        if self.machine.batch.is_empty() {
            self.machine.engine_retry = None;
            return self.persist_if_needed(now);
        }
        // A full engine leaves nothing of the batch behind, so it can be offered again.
        match self.machine.engine.write(self.machine.batch.clone()) {
            Ok(()) => {
                self.machine.batch.ops.clear();
                self.machine.engine_retry = None;
                self.machine.kv.on_committed();
                self.persist_if_needed(now);
            }
            Err(EngineError::NoSpace(_)) => {
                self.machine.engine_retry = Some(now + ENGINE_RETRY_AFTER)
            }
            Err(error) => self.stop_on(error),
        }
    }

    fn persist_if_needed(&mut self, now: Instant) {
        if !self.machine.persist_now {
            return;
        }
        match self.machine.engine.persist() {
            Ok(()) => self.machine.persist_now = false,
            Err(EngineError::NoSpace(_)) => {
                self.machine.engine_retry = Some(now + ENGINE_RETRY_AFTER)
            }
            Err(error) => self.stop_on(error),
        }
    }
}
