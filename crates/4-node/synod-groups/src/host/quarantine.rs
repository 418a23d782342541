//! Replicas with damaged data are *quarantined*, and the node keeps running.
//!
//! A replica with a damaged segment file still votes and applies entries, because its log and state are
//! intact. `repairs.rs` rewrites the file. A replica whose state is unreadable is closed. It keeps its vote,
//! its log and its files, and asks the other members for a snapshot from which that log continues.
//!
//! So does a replica whose log has *lost entries*, of which a part was only in a damaged segment file. It may
//! have acknowledged them, so the snapshot must contain or replace them.

use synod_base::{Entry, GroupId, LogIndex, LogStart, NodeId};
use synod_request::repair::Quarantine;
use synod_storage::engine::EngineError;
use synod_storage::files::{FileId, LostEntries};
use synod_storage::wal::{LogRecord, RecoveredGroup};

use super::lifecycle::{OpenError, continues_from};
use super::{PartitionHost, term_at};
use crate::file_lists::keep_first_damaged;
use crate::marks::Marks;
use crate::message::Message;
use crate::record::{ReplicaRecord, StatePrefix};

/// A replica whose state or log cannot be read.
pub(super) struct Unreadable {
    pub prefix: StatePrefix,
    /// The engine had the entries up to here.
    pub stored: LogIndex,
    pub marks: Marks,
    /// Whether the group has other voters.
    pub has_peers: bool,
    pub reason: String,
    /// With the record of its state, which is intact then.
    pub lost: Option<(LostEntries, ReplicaRecord)>,
}

impl PartitionHost {
    /// Closes a replica whose task has ended.
    pub(super) fn close_unreadable(&mut self, group: GroupId, reason: String) {
        let Some(replica) = self.replicas.remove(&group) else { return };
        self.readers.set(group, None);
        let (prefix, stored, marks) = (replica.prefix, replica.stored, replica.marks);
        let has_peers = replica.membership.voters != [self.config.node];
        replica.abandon(&mut self.out);
        self.keep_unreadable(
            group,
            Unreadable { prefix, stored, marks, has_peers, reason, lost: None },
        );
    }

    pub(super) fn keep_unreadable(&mut self, group: GroupId, replica: Unreadable) {
        // The node's scrub then checks whether the engine's own files are corrupt.
        let error = EngineError::Damaged(replica.reason.clone());
        self.storage.files.note_state_error(replica.prefix.0, error);
        // The next state may be older, and need entries whose extents in these files have been released.
        let RecoveredGroup { entries, committed, .. } = self.log_of(group);
        if !entries.is_empty() && self.storage.files.has_had_extents(group) {
            self.out.records.push(LogRecord::Entries { group, entries });
            self.out.records.extend(committed.map(|index| LogRecord::Committed { group, index }));
        }
        self.unreadable.insert(group, replica);
    }

    pub(super) fn lost_entries(&self, group: GroupId) -> Option<&LostEntries> {
        self.unreadable.get(&group)?.lost.as_ref().map(|(entries, _)| entries)
    }

    /// Whether an unreadable replica keeps all that it has acknowledged with the state at this position.
    pub(super) fn can_continue_from(&self, group: GroupId, at: LogStart) -> bool {
        let log = self.log_of(group);
        let needs_lost_entries = self.lost_entries(group).is_some_and(|lost| at.index < lost.last)
            && continues_from(&log, at);
        at.index >= log.start.index && !needs_lost_entries && self.is_log_durable(group)
    }

    /// Opens a replica with the entries before its first lost one and its kind's loss command, all as
    /// committed. Only an operator may decide this. Returns whether it had lost entries.
    pub(super) fn give_up_lost_entries(&mut self, group: GroupId) -> Result<bool, OpenError> {
        let lost = self.unreadable.get_mut(&group).and_then(|replica| replica.lost.take());
        let Some((lost, record)) = lost else { return Ok(false) };
        self.unreadable.remove(&group);
        let (RecoveredGroup { hard_state, mut entries, .. }, start) =
            (self.log_of(group), record.applied);
        entries.retain(|entry| start.index < entry.index && entry.index <= lost.first);
        if let Some(first_lost) = entries.pop()
            && let Some(payload) = record.kind.and_then(|kind| self.loss_command(kind))
        {
            entries.push(Entry { payload, ..first_lost });
        }
        // These go into one frame, so a crash keeps all of them or none.
        let records = &mut self.out.records;
        records.push(LogRecord::Forget { group });
        records.push(LogRecord::Start { group, start });
        records.push(LogRecord::HardState { group, state: hard_state });
        if let Some(index) = entries.last().map(|last| last.index) {
            records.push(LogRecord::Entries { group, entries });
            records.push(LogRecord::Committed { group, index });
        }
        self.open(group, record, Some(self.log_of(group)), None).map(|()| true)
    }

    /// Closes the replicas whose state a reader found damaged, and repeats the requests for snapshots.
    pub(super) fn tick_quarantine(&mut self) {
        let group_of = |host: &Self, owner: u64| {
            host.replicas.iter().find(|(_, one)| one.prefix.0 == owner).map(|(group, _)| *group)
        };
        let is_idle = |owner| group_of(self, owner).is_none_or(|own| !self.is_task_running(own));
        for (owner, reason) in self.storage.files.take_state_errors(is_idle) {
            if let Some(group) = group_of(self, owner) {
                self.close_unreadable(group, reason);
            }
        }
        if !self.ticks.is_multiple_of(self.config.timing.election_ticks) {
            return;
        }
        for &group in self.unreadable.keys() {
            for peer in self.peers.alive_nodes() {
                let knows = self.peers.knows_repairs(peer);
                self.out.send(
                    peer,
                    if knows { Message::NeedsState(group) } else { Message::NoReplica(group) },
                );
            }
        }
    }

    /// Without the sender's vote there may be no leader, so any replica that knows of none responds.
    pub(super) fn on_needs_state(
        &mut self,
        from: NodeId,
        group: GroupId,
    ) -> Result<(), EngineError> {
        self.wake(group);
        let Some(replica) = self.replicas.get(&group) else { return Ok(()) };
        if replica.core.status().leader != NodeId::NONE {
            self.out.snapshot_requests.insert((group, from));
            return Ok(());
        }
        // The sender refuses a state that is older than its log. The others must then elect a leader, but a
        // voter that has no replica yet cannot vote. So they get the offer too, and refuse it if they are
        // up to date.
        let mut others = replica.membership.voters.clone();
        others.retain(|&voter| {
            ![from, self.config.node].contains(&voter) && self.peers.is_alive(voter)
        });
        [from].into_iter().chain(others).try_for_each(|to| self.offer_snapshot(group, to))
    }

    /// Whether a received state lacks a segment file that may be intact in the unreadable one.
    pub(super) fn would_lose_files(&self, group: GroupId, received: StatePrefix) -> bool {
        let Some(old) = self.unreadable.get(&group) else { return false };
        let files = &self.storage.files;
        let (all, damaged) = (files.files_of(old.prefix.0), files.damaged_files(old.prefix.0));
        let is_intact = |number: &u64| all.contains_key(number) && !damaged.contains_key(number);
        files.damaged_files(received.0).keys().any(is_intact)
    }

    /// One with peers keeps its log. The only intact replica may lag, and cannot catch up alone.
    pub(super) fn truncate_unreadable_logs(&mut self) {
        for (&group, replica) in self.unreadable.iter_mut().filter(|(_, own)| !own.has_peers) {
            let index = replica.marks.truncation_index(std::iter::empty());
            let log = self.logged.of(group, &self.out.records);
            if let Some(term) = term_at(&log, index).filter(|_| index > log.start.index) {
                self.out.records.push(LogRecord::Start { group, start: LogStart { index, term } });
            }
        }
    }

    pub(super) fn log_of(&self, group: GroupId) -> RecoveredGroup {
        self.logged.of(group, &self.out.records)
    }

    /// Consensus may only start from entries that are durable.
    pub(super) fn is_log_durable(&self, group: GroupId) -> bool {
        let waiters = self.log_waiters.iter().flat_map(|(_, all)| all);
        waiters.chain(&self.out.log_waiters).all(|(waiting, ..)| *waiting != group)
    }

    pub(super) fn prefix_of(&self, group: GroupId) -> Option<StatePrefix> {
        let open = self.replicas.get(&group).map(|replica| replica.prefix);
        open.or_else(|| self.unreadable.get(&group).map(|replica| replica.prefix))
    }

    pub(super) fn quarantines(&self) -> Vec<Quarantine> {
        let unreadable = self.unreadable.iter().map(|(&group, replica)| {
            let part = if replica.lost.is_some() { "log" } else { "state" };
            let reason = format!("its {part} cannot be read: {}", replica.reason);
            Quarantine { group, reason, files: Vec::new() }
        });
        let with_files = self.replicas.iter().filter_map(|(&group, replica)| {
            let owner = replica.prefix.0;
            let damaged = self.storage.files.damaged_files(owner);
            let path =
                self.storage.files.real_path(FileId { owner, number: *damaged.keys().next()? });
            let reason = match damaged.len() - 1 {
                0 => format!("{path} is missing or corrupt"),
                more => format!("{path} and {more} more are missing or corrupt"),
            };
            let files = damaged.into_iter().map(|(file, own)| (file, (own.length, own.checksum)));
            Some(Quarantine { group, reason, files: files.collect() })
        });
        keep_first_damaged(unreadable.chain(with_files).collect())
    }
}
