//! Replicas are created, installed from a snapshot, removed, and opened at startup.
//!
//! Each change is one write of the group's record, which is durable before the WAL or a peer learns of
//! it. So at startup the record is right, and the WAL is updated to match. A task writes the record too,
//! so a replica is replaced or removed only between tasks.
//!
//! A node without a replica neither votes nor acknowledges. After a removal it keeps its vote, and accepts
//! only a snapshot in which it is a member again, since that contains all it ever helped to commit.

use std::collections::{BTreeMap, BTreeSet};

use synod_base::{GroupId, HardState, LogIndex, LogStart, NodeId, ProposalId, Term};
use synod_consensus::{CoreStart, CoreStartError, CoreTicks, Membership, new_core};
use synod_request::groups::{CallError, CallResult, ConsensusProtocol, Outcome, PartitionKind};
pub(crate) use synod_request::logs::INITIAL_POSITION;
use synod_storage::engine::{Engine, EngineError, WriteBatch};
use synod_storage::files::LostEntries;
use synod_storage::wal::{LogRecord, Recovered, RecoveredGroup};
use thiserror::Error;

use super::quarantine::Unreadable;
use super::{PartitionHost, had_space};
use crate::config::COORDINATION;
use crate::effects::StopReason;
use crate::kinds::{self, inference};
use crate::logged::Logged;
use crate::marks::Marks;
use crate::partition::Kind;
use crate::record::{Record, ReplicaRecord, StatePrefix, Tombstone};
use crate::replica::Replica;
use crate::task::StateMachine;

/// Why a stored replica cannot be opened.
#[derive(Debug, Error)]
pub enum OpenError {
    #[error(transparent)]
    Engine(#[from] EngineError),
    #[error(transparent)]
    Consensus(#[from] CoreStartError),
}

/// A `Call::Remove` with the groups that are still to be removed.
pub(super) type Removal = (ProposalId, Vec<(GroupId, Option<LogStart>)>);

impl PartitionHost {
    /// Fails unless each group's log continues its stored state. It changes nothing, whereas opening a
    /// replica deletes the files that its state does not list.
    pub fn check_logs(engine: &dyn Engine, recovered: &Recovered) -> Result<(), EngineError> {
        let records = BTreeMap::from_iter(Record::load_all(engine)?);
        for group in records.keys().chain(recovered.groups.keys()) {
            let is_state_older = match records.get(group) {
                Some(Record::Replica(ReplicaRecord { installed, applied, .. })) => {
                    let log = recovered.groups.get(group);
                    match log.filter(|log| continues_from(log, *installed)) {
                        Some(log) if term_at(log, applied.index).is_some() => continue,
                        Some(log) => applied.index < log.start.index,
                        None if applied.index == installed.index => continue,
                        None => false,
                    }
                }
                None if *group != COORDINATION => true,
                _ => continue,
            };
            let age = if is_state_older { "older" } else { "newer" };
            return Err(EngineError::Damaged(format!(
                "engine/partitions is {age} than the log of group {group} in wal/"
            )));
        }
        Ok(())
    }

    /// Opens the stored replicas, after `check_logs`. The returned records must be durable before the
    /// first turn.
    pub fn recover(&mut self, recovered: Recovered) -> Result<Vec<LogRecord>, OpenError> {
        let Recovered { groups: mut logs, extents, .. } = recovered;
        let records = Record::load_all(&*self.storage.engine)?;
        if !records.is_empty() {
            // A killed process leaves records that a power failure could still lose.
            self.storage.engine.persist()?;
        }
        self.promises.last_recovered = records.iter().map(|(group, _)| *group).max();
        let mut lost = BTreeMap::new();
        for &(group, ref record) in &records {
            if let (Record::Replica(record), Some(log)) = (record, logs.get_mut(&group))
                && continues_from(log, record.installed)
            {
                let (start, stored) = (log.start, record.applied.index);
                let found = self.storage.files.read_extents(group, log, &extents, stored)?;
                lost.extend(found.map(|entries| (group, entries)));
                if log.start != start {
                    self.out.records.push(LogRecord::Start { group, start: log.start });
                }
            }
        }
        self.storage.files.delete_unused_extents();
        self.logged = Logged::new(logs.clone());
        logs.remove(&COORDINATION);
        for (group, record) in records {
            match (record, logs.remove(&group)) {
                (Record::Replica(record), log) => {
                    self.open(group, record, log, lost.remove(&group))?
                }
                (Record::Tombstone(tombstone), log) => {
                    self.out.records.extend(log.map(|_| LogRecord::Forget { group }));
                    self.tombstones.insert(group, tombstone);
                }
            }
        }
        for prefix in StatePrefix::load_garbage(&*self.storage.engine)? {
            self.discard(prefix);
        }
        let groups = self.replicas.keys().chain(self.unreadable.keys());
        let live = BTreeSet::from_iter(groups.filter_map(|group| Some(self.prefix_of(*group)?.0)));
        self.storage.files.retain_owners(|owner| live.contains(&owner));
        self.is_in_use = !live.is_empty() || !self.garbage.is_empty();
        self.logged_bytes = self.replicas.values().map(|replica| replica.core.log_bytes()).sum();
        Ok(std::mem::take(&mut self.out.records))
    }

    pub(super) fn create(
        &mut self,
        kind: Option<PartitionKind>,
        protocol: ConsensusProtocol,
        groups: Vec<(GroupId, Vec<NodeId>)>,
    ) -> Result<CallResult, StopReason> {
        for (group, voters) in groups {
            let is_first_leader = voters.first() == Some(&self.config.node);
            let membership = Membership::of_voters(voters).with_protocol(protocol);
            if !self.can_host(group, kind, &membership) {
                return Ok(Err(CallError::Malformed));
            }
            if self.prefix_of(group).is_some() || self.tombstones.contains_key(&group) {
                continue;
            }
            let (prefix, applied) = (StatePrefix(self.next_number()), INITIAL_POSITION);
            let vote = HardState { term: applied.term, voted_for: NodeId::NONE };
            let record =
                ReplicaRecord { kind, prefix, installed: applied, vote, applied, membership };
            if !self.install(group, record)? {
                return Ok(Err(CallError::DiskFull));
            }
            if let Some(replica) = self.replicas.get_mut(&group) {
                replica.is_first_leader = is_first_leader;
                replica.campaign_if_designated();
            }
        }
        Ok(Ok(Outcome::Done))
    }

    pub(super) fn can_host(
        &self,
        group: GroupId,
        kind: Option<PartitionKind>,
        membership: &Membership,
    ) -> bool {
        group > COORDINATION
            && kind.is_none_or(|kind| kinds::find(self.config.kinds, kind).is_some())
            && membership.validate().is_ok()
            && membership.contains(self.config.node)
    }

    /// Whether a snapshot at this position may replace what is here. A log that contains the position
    /// must stay, because its later entries may have been acknowledged.
    pub(super) fn needs_snapshot(&self, group: GroupId, at: LogStart) -> bool {
        match self.replicas.get(&group).map(|replica| &replica.core) {
            Some(core) => {
                at.index > core.status().commit_index && core.term_at(at.index) != Some(at.term)
            }
            None if self.unreadable.contains_key(&group) => self.can_continue_from(group, at),
            None => self.tombstones.get(&group).is_none_or(|gone| at.index > gone.index),
        }
    }

    pub(super) fn is_task_running(&self, group: GroupId) -> bool {
        self.replicas.get(&group).is_some_and(|replica| replica.is_task_running())
    }

    /// Makes the state under the record's prefix the group's replica. False if the engine has no space.
    pub(super) fn install(
        &mut self,
        group: GroupId,
        mut record: ReplicaRecord,
    ) -> Result<bool, StopReason> {
        assert!(self.needs_snapshot(group, record.applied), "acknowledged entries would be lost");
        record.vote = later(self.vote_in(group), record.vote);
        let mut log = self.unreadable.contains_key(&group).then(|| self.log_of(group));
        let drops_lost_entries = self.lost_entries(group).is_some()
            && log.as_ref().is_some_and(|log| continues_from(log, record.installed));
        let mut batch = WriteBatch::default();
        record.prefix.unmark_garbage(&mut batch);
        record.save(group, &mut batch);
        if !self.replace(group, batch)? {
            return Ok(false);
        }
        self.tombstones.remove(&group);
        if drops_lost_entries {
            self.out.records.push(LogRecord::Start { group, start: record.installed });
            log = Some(self.log_of(group));
        }
        self.open(group, record, log, None)
            .map_err(|error| StopReason::Storage(error.to_string()))?;
        Ok(true)
    }

    pub(super) fn resume_removals(&mut self) -> Result<(), StopReason> {
        std::mem::take(&mut self.removals).into_iter().try_for_each(|call| self.remove(call))
    }

    /// Removes the replicas that are between tasks. Answers the call when none is left.
    pub(super) fn remove(&mut self, (id, groups): Removal) -> Result<(), StopReason> {
        let mut running = Vec::new();
        for (group, removed_at) in groups {
            if !self.can_replace(group) {
                running.push((group, removed_at));
            } else if let Err(error) = self.remove_one(group, removed_at)? {
                self.out.reject([id], error);
                return Ok(());
            }
        }
        match running.is_empty() {
            true => self.answer_when_durable(id, Ok(Outcome::Done)),
            false => self.removals.push((id, running)),
        }
        Ok(())
    }

    fn remove_one(
        &mut self,
        group: GroupId,
        removed_at: Option<LogStart>,
    ) -> Result<Result<(), CallError>, StopReason> {
        let index = match (removed_at, self.replicas.get(&group)) {
            _ if group <= COORDINATION => return Ok(Err(CallError::Malformed)),
            (None, _) => LogIndex(u64::MAX),
            (Some(at), Some(replica)) if replica.last_change <= (at.term, at.index) => at.index,
            (Some(at), None) if self.is_unreadable_before(group, at) => at.index,
            // With a later change in its log it may be a member again, and part of a quorum.
            (Some(_), _) => return Ok(Ok(())),
        };
        if self.tombstones.get(&group).is_some_and(|gone| gone.index == index) {
            return Ok(Ok(()));
        }
        let tombstone = Tombstone { index, vote: self.vote_in(group) };
        let mut batch = WriteBatch::default();
        tombstone.save(group, &mut batch);
        if !self.replace(group, batch)? {
            return Ok(Err(CallError::DiskFull));
        }
        self.tombstones.insert(group, tombstone);
        self.out.records.push(LogRecord::Forget { group });
        Ok(Ok(()))
    }

    fn can_replace(&self, group: GroupId) -> bool {
        !self.is_task_running(group) || self.tasks.awaits_retry(group)
    }

    /// Writes a batch with the group's new record, and closes its old replica.
    fn replace(&mut self, group: GroupId, mut batch: WriteBatch) -> Result<bool, StopReason> {
        assert!(self.can_replace(group), "a task could overwrite the record");
        if let Some(old) = self.prefix_of(group) {
            old.mark_garbage(&mut batch);
        }
        if !had_space(self.storage.engine.write(batch))? {
            return Ok(false);
        }
        self.pending_records.insert(group);
        if let Some(old) = self.unreadable.remove(&group) {
            self.discard(old.prefix);
        }
        if let Some(old) = self.replicas.remove(&group) {
            self.readers.set(group, None);
            self.discard(old.prefix);
            let blocked = self.tasks.blocked.remove(&group).flatten().map(|(_, task)| task);
            self.tasks.closing.push(old.close(blocked, &mut self.out));
        }
        Ok(true)
    }

    /// Whether the group has an unreadable replica here whose log ends no later than `at`.
    fn is_unreadable_before(&self, group: GroupId, at: LogStart) -> bool {
        let last = self.log_bounds(group).last;
        self.unreadable.contains_key(&group) && (last.term, last.index) <= (at.term, at.index)
    }

    pub(super) fn vote_in(&self, group: GroupId) -> HardState {
        if self.unreadable.contains_key(&group) {
            return self.log_of(group).hard_state;
        }
        let live = self.replicas.get(&group).map(|replica| replica.vote);
        live.or(self.tombstones.get(&group).map(|gone| gone.vote)).unwrap_or_default()
    }

    pub(super) fn open(
        &mut self,
        group: GroupId,
        mut record: ReplicaRecord,
        log: Option<RecoveredGroup>,
        lost: Option<LostEntries>,
    ) -> Result<(), OpenError> {
        let (mut log, start) = (log.unwrap_or_default(), record.installed);
        record.vote = later(record.vote, log.hard_state);
        if !continues_from(&log, start) {
            log = RecoveredGroup { start, ..RecoveredGroup::default() };
            self.out.records.push(LogRecord::Forget { group });
            self.out.records.push(LogRecord::Start { group, start });
        }
        if log.hard_state != record.vote {
            self.out.records.push(LogRecord::HardState { group, state: record.vote });
        }
        log.hard_state = record.vote;
        let (prefix, stored) = (record.prefix, record.applied.index);
        let has_peers = record.membership.voters != [self.config.node];
        let unreadable = |reason, lost| Unreadable {
            prefix,
            stored,
            marks: Marks::default(),
            has_peers,
            reason,
            lost,
        };
        if let Some(lost) = lost {
            self.unreadable.insert(group, unreadable(lost.reason.clone(), Some((lost, record))));
            return Ok(());
        }
        let (kind, machine) = match self.open_state(group, record) {
            Err(EngineError::Damaged(reason)) => {
                self.keep_unreadable(group, unreadable(reason, None));
                return Ok(());
            }
            opened => opened?,
        };
        // What a flush had reached was committed, so it is applied again even without a leader.
        let flushed = machine.output.status.consistent_from;
        let is_logged = flushed > log.start.index && term_at(&log, flushed).is_some();
        log.committed = log.committed.max(is_logged.then_some(flushed));
        let membership = machine.record.membership.clone();
        let core = new_core(self.core_start(group, &log, membership, stored))?;
        self.readers.set(group, machine.partition.as_ref().and_then(|own| own.reader()));
        let mut replica = Replica::new(&self.config, core, kind, machine);
        replica.on_appended(&log.entries);
        replica.campaign_if_designated();
        self.readers.set_slot(group, &replica.slot);
        self.replicas.insert(group, Box::new(replica));
        self.wake(group);
        Ok(())
    }

    fn open_state(
        &self,
        group: GroupId,
        mut record: ReplicaRecord,
    ) -> Result<(Kind, Box<StateMachine>), EngineError> {
        let kind = self.kind_of(group, &record)?;
        record.kind = kind.map(|kind| kind.id);
        let kind = kind.unwrap_or(inference::WHILE_UNKNOWN);
        Ok((kind, StateMachine::open(&self.config, self.storage.clone(), group, record, kind)?))
    }

    pub(super) fn core_start(
        &self,
        group: GroupId,
        log: &RecoveredGroup,
        membership: Membership,
        applied: LogIndex,
    ) -> CoreStart {
        let timing = self.config.timing;
        CoreStart {
            node: self.config.node,
            seed: self.config.seed ^ u64::from(group.0).rotate_left(24),
            hard_state: log.hard_state,
            start: log.start,
            entries: log.entries.clone(),
            committed: log.committed,
            membership,
            applied,
            ticks: CoreTicks { heartbeat: timing.heartbeat_ticks, election: timing.election_ticks },
        }
    }

    fn kind_of(&self, group: GroupId, record: &ReplicaRecord) -> Result<Option<Kind>, EngineError> {
        let Some(id) = record.kind else {
            return inference::from_state(&self.storage.scope(record.prefix));
        };
        kinds::find(self.config.kinds, id).map(Some).ok_or_else(|| {
            EngineError::Io(format!(
                "group {group} is a partition of kind {}, which needs a newer version of Synod",
                id.0
            ))
        })
    }
}

/// The term of an entry in a recovered log, or of the log's start.
#[must_use]
pub fn term_at(log: &RecoveredGroup, index: LogIndex) -> Option<Term> {
    if index == log.start.index {
        return Some(log.start.term);
    }
    let first = log.entries.first()?.index;
    let offset = usize::try_from(index.0.checked_sub(first.0)?).ok()?;
    log.entries.get(offset).map(|entry| entry.term)
}

/// Otherwise the log is from before the state that was installed at this position.
pub(super) fn continues_from(log: &RecoveredGroup, installed: LogStart) -> bool {
    log.start.index >= installed.index || term_at(log, installed.index) == Some(installed.term)
}

/// Within a term, the one that has voted.
fn later(a: HardState, b: HardState) -> HardState {
    std::cmp::max_by_key(a, b, |state| (state.term, state.voted_for))
}
