//! Writes replicas from a backup into the engine of a node that has not started.
//!
//! A restored replica looks as if it had received a snapshot. It keeps the group's ID and log position,
//! because a state may refer to both.

use std::sync::Arc;

use bytes::Bytes;
use synod_base::time::RESTORED_ID_EPOCH_SECONDS;
use synod_base::{ConsensusProtocol, GroupId, HardState, LogStart, NodeId};
use synod_consensus::Membership;
use synod_file_store::Index;
use synod_request::groups::PartitionKind;
use synod_storage::engine::{Engine, EngineError, WriteBatch};
use synod_storage::files::{FileSet, file_count};

use crate::host::INITIAL_POSITION;
use crate::kinds::{self, KINDS};
use crate::partition::{ApplyError, OpenContext};
use crate::record::{Record, ReplicaRecord, StatePrefix};
use crate::view::Storage;

/// A group of the new cluster. It must be the same on every node.
#[derive(Clone, Debug)]
pub struct RestoredGroup {
    pub group: GroupId,
    pub kind: PartitionKind,
    pub protocol: ConsensusProtocol,
    pub voters: Vec<NodeId>,
    /// The position of the state in the backup, or the command that starts an empty partition in its place.
    pub state: Result<LogStart, Bytes>,
}

/// Fills the engine of one node. Nothing is durable before [`Engine::persist`].
pub struct ReplicaRestore {
    pub storage: Storage,
    pub node: NodeId,
    /// See [`Partition::on_restored`](crate::Partition::on_restored).
    pub first_id: u64,
}

impl ReplicaRestore {
    /// Adds keys to a replica's state.
    pub fn add(&self, group: GroupId, pairs: Vec<(Bytes, Bytes)>) -> Result<(), EngineError> {
        self.storage.receive(prefix_of(group), pairs, WriteBatch::default())
    }

    /// Removes the records of a replay, or of an interrupted restore of its states. Call it before a node
    /// starts on the engine.
    pub fn forget_records(engine: &dyn Engine) -> Result<(), EngineError> {
        let mut batch = WriteBatch::default();
        for (group, _) in Record::load_all(engine)? {
            Record::delete(group, &mut batch);
        }
        engine.write(batch)
    }

    /// Takes a state that a replay has left, in place of [`ReplicaRestore::add`].
    pub fn adopt(&self, group: GroupId) -> Result<(), EngineError> {
        let prefix = prefix_of(group);
        FileSet::open(self.storage.files.clone(), prefix.0, &self.storage.scope(prefix))?;
        if self.storage.has_damaged_files(prefix) { Err(incomplete(group)) } else { Ok(()) }
    }

    /// Has the node delete a state that a replay has left, and that is placed on other members.
    pub fn abandon(&self, group: GroupId) -> Result<(), EngineError> {
        let mut batch = WriteBatch::default();
        prefix_of(group).mark_garbage(&mut batch);
        self.storage.engine.write(batch)
    }

    /// For a partition of chunks: drops its complete files from memory, and returns their number.
    pub fn forget_complete_files(&self, group: GroupId) -> Result<u64, EngineError> {
        let prefix = prefix_of(group);
        self.storage.files.forget_complete(prefix.0, &self.storage.scope(prefix))
    }

    /// Completes a partition of chunks without opening it, which would load a record for each file.
    /// `forgotten_count` is the sum of the results of [`ReplicaRestore::forget_complete_files`].
    pub fn finish_chunks(
        &self,
        restored: RestoredGroup,
        forgotten_count: u64,
    ) -> Result<(), ApplyError> {
        let Ok(position) = restored.state else { return self.finish(restored) };
        let (group, prefix) = (restored.group, prefix_of(restored.group));
        let complete_count = forgotten_count + self.forget_complete_files(group)?;
        if complete_count != file_count(&self.storage.scope(prefix))? {
            return Err(incomplete(group).into());
        }
        let mut batch = WriteBatch::default();
        restored.into_record(prefix, position).save(group, &mut batch);
        Ok(self.storage.engine.write(batch)?)
    }

    /// Completes a replica that has all its keys.
    pub fn finish(&self, restored: RestoredGroup) -> Result<(), ApplyError> {
        let (group, mut batch) = (restored.group, WriteBatch::default());
        if restored.kind == PartitionKind::FILE_INDEX {
            self.adapt_file_index(group)?;
        }
        self.adapt(prefix_of(group), INITIAL_POSITION, restored)?.save(group, &mut batch);
        Ok(self.storage.engine.write(batch)?)
    }

    /// Does the work of `adapt` beforehand in small batches, because it can write a record for each file.
    fn adapt_file_index(&self, group: GroupId) -> Result<(), EngineError> {
        let scope = Arc::new(self.storage.scope(prefix_of(group)));
        let (index, mut batch) = (Index::open(scope.clone())?, WriteBatch::default());
        index.on_restored_in_steps(self.first_id, &mut batch, &mut |batch| {
            if batch.ops.len() < BATCH_WRITES { Ok(()) } else { scope.write(std::mem::take(batch)) }
        })?;
        scope.write(batch)
    }

    /// Prepares the state under `prefix`, and returns its record. A command is applied after `initial`.
    pub(crate) fn adapt(
        &self,
        prefix: StatePrefix,
        initial: LogStart,
        restored: RestoredGroup,
    ) -> Result<ReplicaRecord, ApplyError> {
        let RestoredGroup { group, kind, state, .. } = restored.clone();
        let unknown = || EngineError::Io(format!("partitions of kind {} are unknown", kind.0));
        let open = kinds::find(KINDS, kind).ok_or_else(unknown)?.open;
        let applied = state.clone().unwrap_or(initial);
        if !self.storage.finish_receiving(prefix)? {
            return Err(incomplete(group).into());
        }
        let scope = Arc::new(self.storage.scope(prefix));
        let files = FileSet::open(self.storage.files.clone(), prefix.0, &*scope)?;
        let mut partition =
            open(OpenContext { engine: scope.clone(), files, applied, node: self.node, seed: 0 })?;
        let mut batch = WriteBatch::default();
        let applied = match state {
            Ok(position) => position,
            Err(command) => {
                let position = LogStart { index: applied.index.next(), ..applied };
                partition.apply(position, &command, &mut batch, None)?;
                partition.write_files(true)?;
                partition.flush(true, &mut batch)
            }
        };
        partition.on_restored(self.first_id, &mut batch)?;
        scope.write(batch)?;
        Ok(restored.into_record(prefix, applied))
    }
}

impl RestoredGroup {
    fn into_record(self, prefix: StatePrefix, applied: LogStart) -> ReplicaRecord {
        let RestoredGroup { kind, protocol, voters, .. } = self;
        ReplicaRecord {
            kind: Some(kind),
            prefix,
            installed: applied,
            vote: HardState { term: applied.term, voted_for: NodeId::NONE },
            applied,
            membership: Membership::of_voters(voters).with_protocol(protocol),
        }
    }
}

pub(crate) fn incomplete(group: GroupId) -> EngineError {
    EngineError::Damaged(format!("group {group} lacks a part of its files"))
}

/// Counts microseconds from 2026. No cluster issues a million revisions or tokens per second over its whole
/// life, so this is ahead of them even if the old cluster was itself restored. It stays exact in the doubles
/// of JavaScript and Lua.
#[must_use]
pub fn first_id_at(time_seconds: u64) -> u64 {
    (time_seconds + 1).saturating_sub(RESTORED_ID_EPOCH_SECONDS) * 1_000_000
}

/// A running host allocates only numbers above 2^32.
pub(crate) fn prefix_of(group: GroupId) -> StatePrefix {
    StatePrefix(u64::from(group.0))
}

const BATCH_WRITES: usize = 10_000;
