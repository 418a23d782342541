//! [`PartitionReplay`]: applies logged entries to the partitions of a backup, as a restart does.
//!
//! The states are where [`ReplicaRestore`] puts them. Each has a record with its position, which is written
//! with its changes, so a replay continues after a crash.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use synod_base::{GroupId, HardState, LogStart, NodeId, ProposalId};
use synod_consensus::Membership;
use synod_request::groups::{PartitionKind, StateChunk};
use synod_request::logs::{INITIAL_POSITION, LogPage, PartitionPosition};
use synod_storage::engine::{EngineError, WriteBatch};

use crate::config::{HostConfig, Timing};
use crate::host::read_chunk;
use crate::kinds::{self, KINDS};
use crate::record::{Record, ReplicaRecord};
use crate::restore::{incomplete, prefix_of};
use crate::task::{
    Capture, CommittedEntry, ReplicaTask, StateMachine, TaskError, run_replica_tasks,
};
use crate::view::Storage;

/// The partitions in an engine that no node serves from.
pub struct PartitionReplay {
    storage: Storage,
    partitions: BTreeMap<GroupId, Replayed>,
    /// They may have changes that the engine lacks.
    unflushed: BTreeSet<GroupId>,
}

struct Replayed {
    task: ReplicaTask,
    applied: LogStart,
}

impl PartitionReplay {
    /// Opens the partitions that an earlier replay has left.
    pub fn open(storage: Storage) -> Result<Self, EngineError> {
        let records = Record::load_all(&*storage.engine)?;
        let mut replay =
            PartitionReplay { storage, partitions: BTreeMap::new(), unflushed: BTreeSet::new() };
        for (group, record) in records {
            if let Record::Replica(record) = record {
                replay.open_partition(group, record)?;
            }
        }
        Ok(replay)
    }

    /// Adds keys to a state from a backup.
    pub fn receive(
        storage: &Storage,
        group: GroupId,
        pairs: Vec<(Bytes, Bytes)>,
    ) -> Result<(), EngineError> {
        storage.receive(prefix_of(group), pairs, WriteBatch::default())
    }

    /// Opens a state that has received all its keys.
    pub fn start(&mut self, partition: PartitionPosition) -> Result<(), EngineError> {
        let PartitionPosition { group, kind, position } = partition;
        if !self.storage.finish_receiving(prefix_of(group))? {
            return Err(incomplete(group));
        }
        let record = ReplicaRecord {
            kind: Some(kind),
            prefix: prefix_of(group),
            installed: position,
            vote: HardState::default(),
            applied: position,
            membership: Membership::default(),
        };
        let mut batch = WriteBatch::default();
        record.save(group, &mut batch);
        self.storage.engine.write(batch)?;
        self.open_partition(group, record)
    }

    fn open_partition(&mut self, group: GroupId, record: ReplicaRecord) -> Result<(), EngineError> {
        let unknown = || EngineError::Io(format!("group {group} needs a newer version of Synod"));
        let kind = record.kind.and_then(|id| kinds::find(KINDS, id)).ok_or_else(unknown)?;
        let config = HostConfig {
            node: NodeId::NONE,
            start_number: 0,
            seed: 0,
            timing: Timing::default(),
            mark_every_bytes: 0,
            snapshot_chunk_bytes: 0,
            kinds: KINDS,
        };
        let applied = record.applied;
        let machine = StateMachine::open(&config, self.storage.clone(), group, record, kind)?;
        self.partitions.insert(group, Replayed { task: ReplicaTask(machine), applied });
        Ok(())
    }

    /// Applies the entries that the partition lacks. If they do not continue its state, it stays behind.
    pub fn apply(&mut self, kind: PartitionKind, page: &LogPage) -> Result<(), EngineError> {
        let group = page.group;
        if page.after == INITIAL_POSITION && !self.partitions.contains_key(&group) {
            self.start(PartitionPosition { group, kind, position: INITIAL_POSITION })?;
        }
        let Some(Replayed { task, applied }) = self.partitions.get_mut(&group) else {
            return Ok(());
        };
        if !page.continues(*applied) || page.end().index <= applied.index {
            return Ok(());
        }
        let new = page.positioned().filter(|(position, _)| position.index > applied.index);
        task.0.input.entries.extend(new.map(|(position, payload)| CommittedEntry {
            position,
            payload: payload.clone(),
            membership: None,
            callers: Vec::new(),
        }));
        *applied = page.end();
        self.unflushed.insert(group);
        run(task)
    }

    /// Writes all changes to the engine, and syncs the files.
    pub fn flush(&mut self) -> Result<(), EngineError> {
        for group in std::mem::take(&mut self.unflushed) {
            let Some(Replayed { task, .. }) = self.partitions.get_mut(&group) else { continue };
            let id = ProposalId { node: NodeId::NONE, start_number: 0, counter: 0 };
            task.0.input.capture = Some(Capture { id, backup: 0 });
            run(task)?;
            task.0.input.capture = None;
        }
        Ok(())
    }

    /// The last entry that a partition was given.
    #[must_use]
    pub fn applied(&self, group: GroupId) -> Option<LogStart> {
        Some(self.partitions.get(&group)?.applied)
    }

    /// The position of each state in the engine. After a flush it is behind only if the last entries are an
    /// incomplete part of one change, which no client has seen.
    pub fn stored(&self) -> impl Iterator<Item = (GroupId, LogStart)> {
        self.partitions.iter().map(|(group, one)| (*group, one.task.0.record.applied))
    }

    /// Deletes the other partitions.
    pub fn retain(&mut self, is_kept: impl Fn(GroupId) -> bool) -> Result<(), EngineError> {
        let gone = self.partitions.extract_if(.., |group, _| !is_kept(*group));
        for group in Vec::from_iter(gone.map(|(group, _)| group)) {
            let mut batch = WriteBatch::default();
            Record::delete(group, &mut batch);
            self.storage.engine.write(batch)?;
            self.storage.delete_state(prefix_of(group))?;
        }
        Ok(())
    }

    /// Visits the keys of a flushed partition in this range, as a backup has them.
    pub fn read<E: From<EngineError>>(
        &self,
        group: GroupId,
        (from, to): (Bytes, Option<Bytes>),
        visit: &mut dyn FnMut(Bytes) -> Result<(), E>,
    ) -> Result<(), E> {
        let mut view = self.storage.view(prefix_of(group))?.ok_or_else(|| incomplete(group))?;
        let mut next = Some(from);
        while let Some(from) = next {
            let chunk = read_chunk(&mut view, (&from, to.as_deref()), CHUNK_BYTES, |value| value)?;
            let pairs;
            StateChunk { pairs, next } = chunk.map_err(|_| incomplete(group))?;
            visit(pairs)?;
        }
        Ok(())
    }
}

fn run(task: &mut ReplicaTask) -> Result<(), EngineError> {
    run_replica_tasks(&mut [task]);
    let group = task.0.group;
    match task.0.output.error.take() {
        None => Ok(()),
        Some(TaskError::NoSpace | TaskError::NoSpaceForFiles) => {
            Err(EngineError::NoSpace(format!("cannot write the state of group {group}")))
        }
        Some(TaskError::Unreadable(why)) => Err(EngineError::Damaged(why)),
        Some(TaskError::Fatal(reason)) => Err(EngineError::Io(reason.to_string())),
    }
}

const CHUNK_BYTES: usize = 128 * 1024;
