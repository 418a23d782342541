//! [`Replay`]: brings the states of a base to a cut, in an engine that no node serves from.
//!
//! Every group skips the entries that it has, so a file may be applied again, or to a base that is ahead.

use bytes::Bytes;
use synod_base::{GroupId, LogStart};
use synod_groups::{PartitionReplay, Storage};
use synod_node::StoreReplay;
use synod_request::groups::PartitionKind;
use synod_request::logs::{COORDINATION, INITIAL_POSITION, PartitionPosition};
use synod_storage::engine::EngineError;
use thiserror::Error;

use crate::files::{BaseHeader, LogFile, LogHeader};

/// The key-value store and the partitions.
pub struct Replay {
    pub storage: Storage,
    pub store: StoreReplay,
    pub partitions: PartitionReplay,
    /// The kinds of partitions that are replayed. `None` for all.
    kinds: Option<Vec<PartitionKind>>,
    unflushed_bytes: usize,
}

/// Why a replay has not reached its cut.
#[derive(Debug, Error)]
pub enum ReplayError {
    #[error(transparent)]
    Engine(#[from] EngineError),
    #[error("the log files do not lead group {group} from its base to entry {}", wanted.index)]
    Mismatch { group: GroupId, wanted: LogStart },
}

impl Replay {
    /// Stores keys from a base file or its backup in an empty engine.
    pub fn receive(
        storage: &Storage,
        group: GroupId,
        pairs: Vec<(Bytes, Bytes)>,
    ) -> Result<(), EngineError> {
        match group {
            COORDINATION => StoreReplay::receive(&*storage.engine, pairs),
            _ => PartitionReplay::receive(storage, group, pairs),
        }
    }

    /// Opens the states that were received. Only partitions of these kinds need to be among them.
    pub fn start(
        storage: Storage,
        base: &BaseHeader,
        kinds: Option<Vec<PartitionKind>>,
    ) -> Result<Self, EngineError> {
        let mut replay = Replay { kinds, ..Replay::open(storage)? };
        for partition in &base.partitions {
            if replay.wants(partition.kind) {
                replay.partitions.start(*partition)?;
            }
        }
        Ok(replay)
    }

    /// Continues an earlier replay of all partitions.
    pub fn open(storage: Storage) -> Result<Self, EngineError> {
        let store = StoreReplay::open(storage.engine.clone())?;
        let partitions = PartitionReplay::open(storage.clone())?;
        Ok(Replay { storage, store, partitions, kinds: None, unflushed_bytes: 0 })
    }

    /// Whether partitions of this kind are replayed.
    #[must_use]
    pub fn wants(&self, kind: PartitionKind) -> bool {
        self.kinds.as_ref().is_none_or(|kinds| kinds.contains(&kind))
    }

    /// Applies the next file.
    pub fn apply(&mut self, LogFile { header, pages }: &LogFile) -> Result<(), EngineError> {
        for page in pages {
            match header.partition(page.group) {
                Some(partition) if self.wants(partition.kind) => {
                    self.partitions.apply(partition.kind, page)?;
                }
                None if page.group == COORDINATION => self.store.apply(page)?,
                _ => continue,
            }
            self.unflushed_bytes += page.size_bytes();
        }
        self.partitions
            .retain(|group| group > header.highest || header.partition(group).is_some())?;
        if self.unflushed_bytes >= FLUSH_BYTES {
            self.flush()?;
        }
        Ok(())
    }

    /// Writes all changes, and frees the files that are no longer in use.
    fn flush(&mut self) -> Result<(), EngineError> {
        self.unflushed_bytes = 0;
        self.partitions.flush()?;
        self.storage.files.sync(&*self.storage.engine)
    }

    /// Checks that every group is at the cut with this header, and makes the states durable. A partial cut
    /// may have partitions that are older than the base, or that were never read.
    pub fn finish(&mut self, cut: &LogHeader, is_partial: bool) -> Result<(), ReplayError> {
        if self.store.applied() != cut.store {
            return Err(ReplayError::Mismatch { group: COORDINATION, wanted: cut.store });
        }
        for &PartitionPosition { group, kind, position: wanted } in &cut.partitions {
            let is_reached = match self.partitions.applied(group) {
                _ if !self.wants(kind) => true,
                Some(applied) => applied == wanted || (is_partial && applied.index > wanted.index),
                None => is_partial && wanted == INITIAL_POSITION,
            };
            if !is_reached {
                return Err(ReplayError::Mismatch { group, wanted });
            }
        }
        self.flush()?;
        Ok(self.storage.engine.persist()?)
    }
}

/// It bounds the changes that partitions keep in memory.
const FLUSH_BYTES: usize = 32 * 1024 * 1024;
