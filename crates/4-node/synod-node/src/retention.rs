//! Log truncation: when old entries are dropped, and for which followers they are retained.
//!
//! Invariant: no entry is truncated before the engine holds it durably.

use synod_base::{LogIndex, NodeId};
use synod_storage::wal::LogRecord;

use crate::effects::Effects;
use crate::frame::COORDINATION;
use crate::node::Node;

/// How far the log may grow for live followers that lag, as a multiple of its limit.
const LAGGING_LOG_LIMITS: usize = 4;

/// The same for followers that are catching up from a snapshot. Truncating sooner would force another
/// snapshot, and under load they would never catch up. It is bounded because the log is in memory.
const INSTALLING_LOG_LIMITS: usize = 16;

impl Node {
    /// The engine is durable as of the ticket's time.
    pub fn on_engine_persisted(&mut self, ticket: u64) {
        self.wake_coordination();
        let Some((expected, applied)) = self.state.persisting else { return };
        if expected != ticket {
            return;
        }
        self.state.persisting = None;
        self.groups.on_persisted();
        let upto = match std::mem::take(&mut self.state.is_marking) {
            true => Some(self.truncate_to_mark()),
            false => applied.and_then(|applied| self.truncation_index(applied)),
        };
        if let Some(upto) = upto
            && let Some(start) = self.consensus.core.compact(upto)
        {
            self.consensus.log_start = start.index;
            self.consensus.pending_truncation =
                Some(LogRecord::Start { group: COORDINATION, start });
        }
    }

    /// If partitions share the WAL, coordination truncates together with them (see `synod-groups`).
    pub(crate) fn mark_shared_log(&mut self, effects: &mut Effects) {
        let is_written = self.state.batch.is_empty() && self.state.engine_retry.is_none();
        if is_written && self.state.persisting.is_none() && self.groups.mark() {
            self.state.is_marking = true;
            self.consensus.marks.set(self.state.applied.position.index);
            self.persist_engine(None, effects);
        } else if self.state.persisting.is_none() && self.groups.needs_persist() {
            self.persist_engine(None, effects);
        }
    }

    /// Records that say how far each group has applied its log. The engine loses its newest state with the
    /// process, and they let a restart restore it without a leader. Append them after all earlier batches.
    /// They need no sync, and may be dropped.
    pub fn take_commit_records(&mut self) -> Vec<LogRecord> {
        let own = self.groups.logged.commit_record(COORDINATION, self.state.applied.position);
        let mut records = Vec::from_iter(own);
        self.groups.take_commit_records(&mut records);
        records
    }

    /// False if [`Node::take_commit_records`] would return none.
    #[must_use]
    pub fn may_have_commit_records(&self) -> bool {
        self.groups.may_have_commit_records()
            || self.groups.logged.lacks_commit_record(COORDINATION, self.state.applied.position)
    }

    /// The size of the entries that all groups keep in memory.
    #[must_use]
    pub fn retained_log_bytes(&self) -> u64 {
        (self.consensus.core.log_bytes() + self.groups.log_bytes()) as u64
    }

    fn truncate_to_mark(&mut self) -> LogIndex {
        self.groups.truncate_logs();
        let mut needed = self.needed_after_snapshot();
        let followers = self.consensus.core.progress().into_iter();
        needed.extend(followers.filter(|p| self.is_alive(p.node)).map(|p| p.matched));
        let index = self.consensus.marks.truncation_index(needed.into_iter());
        self.consensus.marks.keep_for_backup(index, self.groups.coordination_needed_after())
    }

    fn persist_engine(&mut self, truncate_at: Option<LogIndex>, effects: &mut Effects) {
        self.groups.on_persist_started();
        let state = &mut self.state;
        state.persist_tickets += 1;
        state.persisting = Some((state.persist_tickets, truncate_at));
        effects.persist_engine = Some(state.persist_tickets);
    }

    /// Requests an engine sync once the log is large enough to truncate.
    pub(crate) fn compact_log(&mut self, effects: &mut Effects) {
        self.remove_caught_up();
        let limit = self.config.log_retention.compact_above_bytes;
        if self.state.persisting.is_some()
            || !self.state.batch.is_empty()
            || self.consensus.core.log_bytes() <= limit
        {
            return;
        }
        let applied = self.state.applied.position.index;
        if self.truncation_index(applied).is_some() {
            self.persist_engine(Some(applied), effects);
        }
    }

    /// How far the log can be truncated once the engine is durable at `applied`: by three quarters,
    /// except for entries that a live follower or a backup needs, unless the log is far over its limit. That
    /// follower would need a snapshot, and under load lag again afterwards. `None` if the gain is not worth
    /// an engine sync.
    fn truncation_index(&self, applied: LogIndex) -> Option<LogIndex> {
        let first = self.consensus.log_start.0;
        let count = applied.0.saturating_sub(first);
        let mut upto = first + count * 3 / 4;
        let limit = self.config.log_retention.compact_above_bytes;
        let bytes = self.consensus.core.log_bytes();
        if bytes <= limit.saturating_mul(LAGGING_LOG_LIMITS) {
            let progress = self.consensus.core.progress();
            let alive = progress.iter().filter(|p| self.is_alive(p.node)).map(|p| p.matched);
            let readers = alive.chain(self.groups.coordination_needed_after());
            let reachable = readers.filter(|matched| *matched >= self.consensus.log_start);
            upto = reachable.map(|index| index.0).fold(upto, u64::min);
        }
        if bytes <= limit.saturating_mul(INSTALLING_LOG_LIMITS) {
            let sending = self.consensus.outgoing.values().map(|outgoing| outgoing.at.index);
            let needed = sending.chain(self.needed_after_snapshot());
            upto = needed.map(|index| index.0).fold(upto, u64::min);
        }
        let gain = upto.saturating_sub(first);
        (gain > 0 && gain * 8 >= count).then_some(LogIndex(upto))
    }

    /// The index from which each follower that was sent a snapshot needs the log, if it may still be
    /// installing, or has finished and is alive.
    fn needed_after_snapshot(&self) -> Vec<LogIndex> {
        if self.consensus.catching_up.is_empty() {
            return Vec::new();
        }
        let progress = self.consensus.core.progress();
        let needed = self.consensus.catching_up.iter().filter_map(|(node, (index, until))| {
            let matched = progress.iter().find(|p| p.node == *node).map(|p| p.matched);
            match matched.filter(|matched| matched >= index) {
                Some(matched) => self.is_alive(*node).then_some(matched),
                None => (self.io.now < *until).then_some(*index),
            }
        });
        needed.collect()
    }

    /// Stops tracking the followers that have reached the part of the log that is retained anyway.
    fn remove_caught_up(&mut self) {
        if self.consensus.catching_up.is_empty() {
            return;
        }
        let first = self.consensus.log_start.0;
        let recent = first + (self.state.applied.position.index.0.saturating_sub(first)) * 3 / 4;
        let progress = self.consensus.core.progress();
        let caught_up = |node: NodeId, index: LogIndex| {
            let matched = progress.iter().find(|p| p.node == node).map_or(0, |p| p.matched.0);
            matched >= index.0.max(recent)
        };
        self.consensus.catching_up.retain(|node, (index, _)| !caught_up(*node, *index));
    }

    /// Whether a member is this one, or was heard of lately.
    pub(crate) fn is_alive(&self, node: NodeId) -> bool {
        let timeout = self.contact_timeout(node);
        let last_contact = self.io.last_contact.get(&node);
        node == self.config.node || last_contact.is_some_and(|at| *at + timeout >= self.io.now)
    }
}
