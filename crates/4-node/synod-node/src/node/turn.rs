//! The steps of a turn. Their order matters: ticks, leadership changes, proposals, the output of
//! consensus, the engine write, and finally replies.

use std::time::Duration;

use synod_base::{Instant, NodeId, Wire};
use synod_consensus::{MessageKind, Role};
use synod_state::auth::Identity;
use synod_state::kv::Command;
use synod_storage::engine::EngineError;
use synod_storage::wal::LogRecord;

use super::{Node, View};
use crate::effects::{Effects, LogBatch, StopReason};
use crate::frame::{COORDINATION, Frame};

/// Limits the ticks replayed after a pause. More would only start needless elections.
const MAX_TICKS_PER_TURN: u32 = 10;

/// Keys looked at per turn while compacted history is being removed.
const SCRUB_KEYS_PER_TURN: usize = 512;

/// How long a full engine is left alone before it is tried again.
const ENGINE_RETRY_AFTER: Duration = Duration::from_millis(100);

/// How often a node looks whether the others know its name and addresses.
const PUBLICATION_INTERVAL: Duration = Duration::from_secs(1);

impl Node {
    pub(super) fn run(&mut self, now: Instant, effects: &mut Effects) {
        self.io.now = now;
        self.measure_stall(now);
        self.tick(now);
        self.update_view(now);
        self.detect_log_stall(now);
        self.expire_leases(now);
        self.advance_own_removal();
        self.advance_poll(now);
        self.resolve_deferred_removal();
        self.select_voters(now);
        self.pace_learners(now);
        self.report_disk(now);
        self.check_lag(now);
        self.transfer_leader_if_full(now);
        self.sample_speed(now);
        self.hand_over_if_slow();
        self.tune(now);
        self.propose(now);
        self.start_read_round(now);
        self.send_lease_queries(now);
        self.handle_consensus_output(now, effects);
        self.detect_format_4(now);
        self.pin_read_history(now);
        self.write_engine(now);
        self.update_view(now);
        self.step_ranges(now);
        self.finish_reads(now);
        self.step_hash();
        self.answer_overdue(now);
        self.resend_snapshots(now);
        self.compact_log(effects);
        self.state.txn_reads.end_turn();
        let header = self.header();
        // Watchers get only whole revisions.
        if !self.state.kv.is_partial()
            && let Err(error) =
                self.state.hub.turn(now, header, &self.state.kv, &mut self.io.deliveries)
        {
            self.stop_on(error);
        }
    }

    /// Consensus gets no ticks, but their times still wake the partitions and the installation's retries.
    pub(super) fn run_while_installing(&mut self, now: Instant) {
        self.io.now = now;
        if self.io.next_tick <= now {
            self.io.next_tick = now + self.config.timing.tick;
        }
        self.groups.detector.forget_peers();
        self.answer_overdue(now);
    }

    fn tick(&mut self, now: Instant) {
        self.skip_idle_ticks(now);
        let mut ticks = 0;
        while self.io.next_tick <= now {
            self.io.next_tick = self.io.next_tick + self.config.timing.tick;
            ticks += 1;
            if ticks <= MAX_TICKS_PER_TURN {
                self.tick_consensus();
            } else if ticks > 10 * MAX_TICKS_PER_TURN {
                // A long pause: count from here.
                self.io.next_tick = now + self.config.timing.tick;
            }
        }
    }

    /// Detects a change of term, leader or role, and fails or resets what depended on the old one.
    fn update_view(&mut self, now: Instant) {
        let status = self.consensus.core.status();
        let view = View { term: status.term, leader: status.leader, role: status.role };
        if view != self.consensus.view {
            let same_leadership =
                view.term == self.consensus.view.term && view.leader == self.consensus.view.leader;
            if !same_leadership {
                self.state.lease_clock.clear_holds();
                self.consensus.deferred_removal = None;
                self.voters.on_leadership_change();
                if self.consensus.view.role == Role::Leader {
                    self.groups.detector.on_leadership_lost();
                }
                for (token, error) in self.consensus.proposals.on_leadership_change() {
                    self.reply(token, Err(error));
                }
                self.consensus.barrier.on_term_change();
                self.consensus.lease_queries.on_leadership_change();
            }
            if view.role != Role::Leader {
                self.state.leading = None;
                self.state.lease_clock.clear();
                self.consensus.outgoing.clear();
                self.consensus.catching_up.clear();
            }
            if view.term != self.consensus.view.term {
                self.consensus.duplicates.clear();
                self.consensus.change_in_progress = None;
            }
            self.consensus.view = view;
        }
        self.finish_leader_transfers();
        let leads = view.role == Role::Leader && self.state.applied.position.term == view.term;
        if leads && self.state.leading != Some(view.term) {
            self.state.leading = Some(view.term);
            self.restart_lease_clock(now);
        }
        // A joining node publishes as soon as it has applied its own addition.
        let is_member = self.state.applied.members.contains_key(&self.config.node);
        if is_member && view.leader != NodeId::NONE && self.io.next_publication <= now {
            self.io.next_publication = now + PUBLICATION_INTERVAL;
            self.publish_attributes();
        }
    }

    fn expire_leases(&mut self, now: Instant) {
        if self.state.leading.is_some() && !self.io.log_stuck {
            for id in self.state.lease_clock.expired(now) {
                let revoke = self.item_by(&Identity::Node, Command::LeaseRevoke { id });
                self.consensus.proposals.push_expiry(revoke.to_bytes());
            }
        }
    }

    fn start_read_round(&mut self, now: Instant) {
        let core = &mut self.consensus.core;
        self.consensus.barrier.start_round(now, |context| core.read_index(context).is_ok());
    }

    /// Drains the core's output into frames, one WAL batch, applied entries and confirmed reads.
    fn handle_consensus_output(&mut self, now: Instant, effects: &mut Effects) {
        let mut records = Vec::new();
        let mut send_after = Vec::new();
        let mut last_write = None;
        records.extend(self.consensus.pending_truncation.take());
        while let Some(mut output) = self.consensus.core.take_output() {
            self.thin_out_heartbeats(now, &mut output.messages);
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
                self.consensus.log_start = start.index;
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
                self.consensus.barrier.on_answer(context, index);
            }
            if self.io.stopped.is_some() {
                return;
            }
        }
        // A batch without records is still needed for frames that must wait for an earlier batch.
        if records.is_empty() && send_after.is_empty() {
            return;
        }
        let number = self.next_log_number();
        if let Some(core_number) = last_write {
            self.io.writes.push_back((number, core_number, now));
        }
        effects.log.push(LogBatch { number, records, send_after });
    }

    /// Writes what was applied to the engine, in one batch.
    fn write_engine(&mut self, now: Instant) {
        if self.io.stopped.as_ref().is_some_and(|reason| *reason != StopReason::Removed) {
            // The batch is incomplete, and the position names an entry that was not applied.
            return;
        }
        if std::mem::take(&mut self.state.has_unsaved_members) {
            self.state.applied.save_members(&mut self.state.batch);
        }
        if self.state.kv.needs_scrub()
            && self.state.engine_retry.is_none()
            && let Err(error) = self.state.kv.scrub(SCRUB_KEYS_PER_TURN, &mut self.state.batch)
        {
            return self.stop_on(error);
        }
        if self.state.engine_retry.is_some_and(|at| now < at) {
            return;
        }
        if std::mem::take(&mut self.state.position_moved) {
            self.state.applied.save_position(&mut self.state.batch);
        }
        if self.state.batch.is_empty() {
            self.state.engine_retry = None;
            return self.persist_if_needed(now);
        }
        // A full engine leaves nothing of the batch behind, so it can be offered again.
        match self.state.engine.write_without_waiting(self.state.batch.clone()) {
            Ok(()) => {
                self.state.batch.ops.clear();
                self.state.engine_retry = None;
                self.state.kv.on_committed();
                self.persist_if_needed(now);
            }
            Err(EngineError::NoSpace(_)) => {
                self.state.engine_retry = Some(now + ENGINE_RETRY_AFTER)
            }
            Err(error) => self.stop_on(error),
        }
    }

    /// A removed member must find its removal in the engine if it is started again.
    fn persist_if_needed(&mut self, now: Instant) {
        if !self.state.persist_now || self.io.stopped != Some(StopReason::Removed) {
            return;
        }
        match self.state.engine.persist() {
            Ok(()) => self.state.persist_now = false,
            Err(EngineError::NoSpace(_)) => {
                self.state.engine_retry = Some(now + ENGINE_RETRY_AFTER)
            }
            Err(error) => self.stop_on(error),
        }
    }
}
