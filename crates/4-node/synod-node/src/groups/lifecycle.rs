//! Replicas come and go: founded, installed from a leader's state, dismissed, opened at a start.
//!
//! Each of these is one write of the group's record, durable before the log or a peer hears of it. So at a
//! start the record is right, and the log is brought in line with it.
//!
//! A node without a replica neither votes nor acknowledges. One that has given its replica up keeps its vote,
//! and takes only a state in which it is a member again: that holds all it ever helped to commit.

use std::collections::BTreeMap;
use std::sync::Arc;

use synod_base::{GroupId, HardState, LogIndex, LogStart, NodeId, Term};
use synod_consensus::{CoreStart, CoreTicks, Membership, RaftCore};
use synod_request::groups::{CallError, CallResult, Outcome};
use synod_storage::engine::{EngineError, Scope, WriteBatch};
use synod_storage::wal::{LogRecord, RecoveredGroup};

use super::replica::{Callers, Replica};
use super::retention::Marks;
use super::stored::{Live, Record, Shelf, Tombstone};
use super::{Groups, Hosted};
use crate::boot::{BootError, term_at};
use crate::effects::StopReason;
use crate::frame::COORDINATION;
use crate::reads::Barrier;

/// Where the log of a new group begins.
pub(super) const FOUNDED: LogStart = LogStart { index: LogIndex(1), term: Term(1) };

impl<M: Hosted> Groups<M> {
    /// Opens what engine and log hold. The records that come back must be durable before the first turn.
    pub fn recover(
        &mut self,
        mut logs: BTreeMap<GroupId, RecoveredGroup>,
    ) -> Result<Vec<LogRecord>, BootError> {
        logs.remove(&COORDINATION);
        let records = Record::load_all(&*self.engine)?;
        if !records.is_empty() {
            // A process that was killed leaves records that a loss of power could still take.
            self.engine.persist()?;
        }
        for (group, record) in records {
            match (record, logs.remove(&group)) {
                (Record::Live(live), log) => self.open(group, live, log)?,
                (Record::Gone(tombstone), log) => {
                    self.out.records.extend(log.map(|_| LogRecord::Forget { group }));
                    self.tombstones.insert(group, tombstone);
                }
            }
        }
        if let Some(group) = logs.keys().next() {
            let what = format!(
                "the write-ahead log contains group {group}, which is missing from the stored state"
            );
            return Err(EngineError::Damaged(what).into());
        }
        Shelf::load_marked(&*self.engine)?.into_iter().for_each(|shelf| self.discard(shelf));
        self.is_in_use = !self.replicas.is_empty() || !self.litter.is_empty();
        self.logged_bytes = self.replicas.values().map(|replica| replica.core.log_bytes()).sum();
        Ok(std::mem::take(&mut self.out.records))
    }

    pub(super) fn found(
        &mut self,
        groups: Vec<(GroupId, Vec<NodeId>)>,
    ) -> Result<CallResult, StopReason> {
        for (group, voters) in groups {
            let is_eager = voters.first() == Some(&self.config.node);
            let membership = Membership::of_voters(voters);
            if !self.fits(group, &membership) {
                return Ok(Err(CallError::Malformed));
            }
            if self.replicas.contains_key(&group) || self.tombstones.contains_key(&group) {
                continue;
            }
            let shelf = Shelf(self.next_number());
            if !self.install(group, shelf, FOUNDED.term, FOUNDED, membership)? {
                return Ok(Err(CallError::DiskFull));
            }
            if let Some(replica) = self.replicas.get_mut(&group) {
                replica.is_eager = is_eager;
                replica.campaign_if_eager();
            }
        }
        Ok(Ok(Outcome::Done))
    }

    /// Whether this node can have a replica of such a group.
    pub(super) fn fits(&self, group: GroupId, membership: &Membership) -> bool {
        group > COORDINATION
            && membership.validate().is_ok()
            && membership.contains(self.config.node)
    }

    /// Whether a state of this position may take the place of what is here. A log that has the position must
    /// stay: what follows there may have been acknowledged.
    pub(super) fn needs(&self, group: GroupId, at: LogStart) -> bool {
        match self.replicas.get(&group).map(|replica| &replica.core) {
            Some(core) => {
                at.index > core.status().commit_index && core.term_at(at.index) != Some(at.term)
            }
            None => self.tombstones.get(&group).is_none_or(|gone| at.index > gone.index),
        }
    }

    /// The state on this shelf becomes the replica. False if the engine has no room.
    pub(super) fn install(
        &mut self,
        group: GroupId,
        shelf: Shelf,
        term: Term,
        applied: LogStart,
        membership: Membership,
    ) -> Result<bool, StopReason> {
        let vote = later(self.vote_in(group), HardState { term, voted_for: NodeId::NONE });
        let live = Live { shelf, installed: applied, vote, applied, membership };
        let mut batch = WriteBatch::default();
        shelf.unmark(&mut batch);
        if !self.replace(group, Record::Live(live.clone()), batch)? {
            return Ok(false);
        }
        self.tombstones.remove(&group);
        self.open(group, live, None).map_err(|error| StopReason::Storage(error.to_string()))?;
        Ok(true)
    }

    pub(super) fn dismiss(
        &mut self,
        groups: Vec<(GroupId, Option<LogStart>)>,
    ) -> Result<CallResult, StopReason> {
        for (group, out_at) in groups {
            let index = match (out_at, self.replicas.get(&group)) {
                _ if group <= COORDINATION => return Ok(Err(CallError::Malformed)),
                (None, _) => LogIndex(u64::MAX),
                // With a later change in its log it may be a member again, and counted on.
                (Some(at), Some(replica)) if replica.last_change <= (at.term, at.index) => at.index,
                (Some(_), _) => continue,
            };
            if self.tombstones.get(&group).is_some_and(|gone| gone.index == index) {
                continue;
            }
            let tombstone = Tombstone { index, vote: self.vote_in(group) };
            if !self.replace(group, Record::Gone(tombstone), WriteBatch::default())? {
                return Ok(Err(CallError::DiskFull));
            }
            self.tombstones.insert(group, tombstone);
            self.out.records.push(LogRecord::Forget { group });
        }
        Ok(Ok(Outcome::Done))
    }

    /// Writes a group's record, and ends the replica that it had here.
    fn replace(
        &mut self,
        group: GroupId,
        record: Record,
        mut batch: WriteBatch,
    ) -> Result<bool, StopReason> {
        record.save(group, &mut batch);
        if let Some(old) = self.replicas.get(&group) {
            old.live.shelf.mark(&mut batch);
        }
        if !super::had_room(self.engine.write(batch))? {
            return Ok(false);
        }
        self.out.must_persist = true;
        if let Some(old) = self.replicas.remove(&group) {
            self.discard(old.live.shelf);
            old.end(&mut self.out);
        }
        Ok(true)
    }

    fn vote_in(&self, group: GroupId) -> HardState {
        let live = self.replicas.get(&group).map(|replica| replica.live.vote);
        live.or(self.tombstones.get(&group).map(|gone| gone.vote)).unwrap_or_default()
    }

    fn open(
        &mut self,
        group: GroupId,
        mut live: Live,
        log: Option<RecoveredGroup>,
    ) -> Result<(), BootError> {
        let (mut log, start) = (log.unwrap_or_default(), live.installed);
        live.vote = later(live.vote, log.hard_state);
        if log.start.index < start.index && term_at(&log, start.index) != Some(start.term) {
            log = RecoveredGroup { start, ..RecoveredGroup::default() };
            self.out.records.push(LogRecord::Forget { group });
            self.out.records.push(LogRecord::Start { group, start });
        }
        if log.hard_state != live.vote {
            self.out.records.push(LogRecord::HardState { group, state: live.vote });
        }
        let (me, timing) = (self.config.node, self.config.timing);
        let core = RaftCore::new(CoreStart {
            node: me,
            seed: self.config.seed ^ u64::from(group.0).rotate_left(24),
            hard_state: live.vote,
            start: log.start,
            entries: log.entries.clone(),
            committed: log.committed,
            membership: live.membership.clone(),
            applied: live.applied.index,
            ticks: CoreTicks { heartbeat: timing.heartbeat_ticks, election: timing.election_ticks },
        })?;
        let scope = Scope::new(self.engine.clone(), live.shelf.prefix());
        let mut replica = Replica {
            group,
            me,
            core: Box::new(core),
            machine: M::load(Arc::new(scope.clone()))?,
            keyspace: None,
            seed: self.config.seed ^ u64::from(group.0),
            stored: live.applied,
            scope,
            last_change: (live.applied.term, live.applied.index),
            live,
            unremembered: None,
            idle_ticks: 0,
            is_eager: false,
            thrift: Default::default(),
            marks: Marks::default(),
            callers: Callers::default(),
            reads: Barrier::new(me, self.start_number),
        };
        if synod_keyspace::Cells::are_in(&replica.scope)? {
            replica.open_keyspace()?;
        }
        replica.note_changes(&log.entries);
        replica.campaign_if_eager();
        self.replicas.insert(group, Box::new(replica));
        self.wake(group);
        Ok(())
    }
}

/// Within a term, the one that has voted.
fn later(a: HardState, b: HardState) -> HardState {
    std::cmp::max_by_key(a, b, |state| (state.term, state.voted_for))
}
