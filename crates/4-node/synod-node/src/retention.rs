//! How much log a node keeps: when older entries are forgotten, and for whom they are kept longer.
//!
//! Invariant: nothing is forgotten before the engine holds it durably.

use synod_base::{LogIndex, NodeId};
use synod_storage::wal::LogRecord;

use crate::effects::Effects;
use crate::frame::COORDINATION;
use crate::node::Node;

/// So many times its limit the log may grow for the sake of followers that are alive but behind.
const LAGGING_LOG_LIMITS: usize = 4;

/// So many times, for those that are sent the whole state, until they have caught up after it: forgotten
/// sooner, they would need it again, and under load never catch up. The log is in memory, so there is a
/// limit also for them.
const INSTALLING_LOG_LIMITS: usize = 16;

impl Node {
    /// The engine is durable as of the ticket's time.
    pub fn on_engine_persisted(&mut self, ticket: u64) {
        let Some((expected, applied)) = self.machine.persisting else { return };
        if expected != ticket {
            return;
        }
        self.machine.persisting = None;
        let upto = match std::mem::take(&mut self.machine.is_marking) {
            true => Some(self.forget_marked()),
            false => self.forgettable(applied),
        };
        if let Some(upto) = upto
            && let Some(start) = self.replica.core.compact(upto)
        {
            self.replica.log_start = start.index;
            self.replica.forgotten = Some(LogRecord::Start { group: COORDINATION, start });
        }
    }

    /// Where other groups share the log, coordination forgets with them (see `synod-groups`).
    pub(crate) fn mark_shared_log(&mut self, effects: &mut Effects) {
        let is_written = self.machine.batch.is_empty() && self.machine.engine_retry.is_none();
        if is_written && self.machine.persisting.is_none() && self.groups.mark() {
            self.machine.is_marking = true;
            self.replica.marks.set(self.machine.applied.position.index);
            self.persist_engine(effects);
        }
    }

    fn forget_marked(&mut self) -> LogIndex {
        self.groups.truncate_logs();
        let mut needed = self.needed_after_the_state();
        let followers = self.replica.core.progress().into_iter();
        needed.extend(followers.filter(|p| self.is_alive(p.node)).map(|p| p.matched));
        self.replica.marks.truncation_index(needed.into_iter())
    }

    fn persist_engine(&mut self, effects: &mut Effects) {
        let machine = &mut self.machine;
        machine.persist_tickets += 1;
        machine.persisting = Some((machine.persist_tickets, machine.applied.position.index));
        effects.persist_engine = Some(machine.persist_tickets);
    }

    /// Asks for a durable engine once the log has grown enough to forget a part of it.
    pub(crate) fn compact_log(&mut self, effects: &mut Effects) {
        self.forget_caught_up();
        let limit = self.config.log_retention.compact_above_bytes;
        if self.machine.persisting.is_some()
            || !self.machine.batch.is_empty()
            || self.replica.core.log_bytes() <= limit
        {
            return;
        }
        let applied = self.machine.applied.position.index;
        if self.forgettable(applied).is_some() {
            self.persist_engine(effects);
        }
    }

    /// Up to where the log may be forgotten once the engine is durable at `applied`: three quarters of
    /// it, but, while the log is not far over its limit, nothing that a live follower still needs: it
    /// would be sent the whole state instead, and under load be too late again when it has it. `None` if
    /// that is too little to be worth a durable engine.
    fn forgettable(&self, applied: LogIndex) -> Option<LogIndex> {
        let first = self.replica.log_start.0;
        let count = applied.0.saturating_sub(first);
        let mut upto = first + count * 3 / 4;
        let limit = self.config.log_retention.compact_above_bytes;
        let bytes = self.replica.core.log_bytes();
        if bytes <= limit.saturating_mul(LAGGING_LOG_LIMITS) {
            let progress = self.replica.core.progress();
            let alive = progress.iter().filter(|p| self.is_alive(p.node)).map(|p| p.matched);
            let reachable = alive.filter(|matched| *matched >= self.replica.log_start);
            upto = reachable.map(|index| index.0).fold(upto, u64::min);
        }
        if bytes <= limit.saturating_mul(INSTALLING_LOG_LIMITS) {
            let sending = self.replica.outgoing.values().map(|outgoing| outgoing.at.index);
            let needed = sending.chain(self.needed_after_the_state());
            upto = needed.map(|index| index.0).fold(upto, u64::min);
        }
        let gain = upto.saturating_sub(first);
        (gain > 0 && gain * 8 >= count).then_some(LogIndex(upto))
    }

    /// From where on each follower that was sent the state needs the log: it may still move in, or has
    /// done so and is alive.
    fn needed_after_the_state(&self) -> Vec<LogIndex> {
        if self.replica.installing.is_empty() {
            return Vec::new();
        }
        let progress = self.replica.core.progress();
        let needed = self.replica.installing.iter().filter_map(|(node, (index, until))| {
            let matched = progress.iter().find(|p| p.node == *node).map(|p| p.matched);
            match matched.filter(|matched| matched >= index) {
                Some(matched) => self.is_alive(*node).then_some(matched),
                None => (self.host.latest < *until).then_some(*index),
            }
        });
        needed.collect()
    }

    /// A follower that stands where nothing is forgotten anyway is like any other from then on.
    fn forget_caught_up(&mut self) {
        if self.replica.installing.is_empty() {
            return;
        }
        let first = self.replica.log_start.0;
        let recent = first + (self.machine.applied.position.index.0.saturating_sub(first)) * 3 / 4;
        let progress = self.replica.core.progress();
        let caught_up = |node: NodeId, index: LogIndex| {
            let matched = progress.iter().find(|p| p.node == node).map_or(0, |p| p.matched.0);
            matched >= index.0.max(recent)
        };
        self.replica.installing.retain(|node, (index, _)| !caught_up(*node, *index));
    }

    /// Whether a member is this one, or was heard of within an election timeout.
    pub(crate) fn is_alive(&self, node: NodeId) -> bool {
        let timeout = self.config.timing.election_timeout();
        let heard = self.host.heard.get(&node);
        node == self.config.node || heard.is_some_and(|at| *at + timeout >= self.host.latest)
    }
}
