//! The node's metadata in the engine: the applied position, the membership, and the markers that let an
//! interrupted bootstrap or snapshot installation resume.
//!
//! Everything in `Space::Meta` is written in the same batch as the data it describes, so that replay
//! after a crash starts exactly at the engine's position.

use std::collections::BTreeMap;

use bytes::Bytes;
use synod_base::{DecodeError, Decoder, FormatVersion, LogStart, NodeId, Wire};
use synod_consensus::Membership;
use synod_storage::engine::{EngineError, EngineRead, Space, WriteBatch};
use thiserror::Error;

use crate::member::Member;

/// Key of the applied position in `Space::Meta`.
pub const APPLIED: &[u8] = b"node/applied";
const MEMBERSHIP: &[u8] = b"node/membership";
const MEMBERS: &[u8] = b"node/members";
const DEMOTED: &[u8] = b"node/demoted";
pub(crate) const FORMAT: &[u8] = b"node/format";
const BOOTSTRAPPING: &[u8] = b"bootstrapping";
const INSTALLING: &[u8] = b"installing";
const INSTALLED: &[u8] = b"installed";

/// The engine's applied position, and the membership at that position.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Applied {
    /// Last applied entry: its index and term.
    pub position: LogStart,
    pub membership: Membership,
    /// The members' names and URLs.
    pub members: BTreeMap<NodeId, Member>,
    /// The learners that were voters before. The leader may promote them again (`voters/`).
    pub demoted: Vec<NodeId>,
    /// The cluster's format, from format 5 on (`version/`).
    pub format: Option<FormatVersion>,
}

/// Marks the multi-step operations that a crash may have interrupted.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct RecoveryMarkers {
    /// The first state was written, but perhaps not the log's start.
    pub bootstrapping: bool,
    /// A complete snapshot at this position is in `Space::Staging` and is being installed.
    pub installing: Option<LogStart>,
    /// The last installed snapshot. The log's start may not have been written.
    pub installed: Option<LogStart>,
}

/// Why the metadata cannot be read.
#[derive(Debug, Error)]
pub enum MetaError {
    #[error(transparent)]
    Engine(#[from] EngineError),
    #[error("the storage engine's record {record} is corrupt: {source}")]
    Damaged { record: &'static str, source: DecodeError },
}

impl Applied {
    /// Reads the record. An empty engine yields the default.
    pub fn load(engine: &dyn EngineRead) -> Result<Self, MetaError> {
        let position = load_position(engine, Space::Meta, APPLIED, "applied")?.unwrap_or_default();
        let membership = match engine.get(Space::Meta, MEMBERSHIP)? {
            None => Membership::default(),
            Some(bytes) => Membership::take(&mut Decoder::new(bytes))
                .map_err(|source| MetaError::Damaged { record: "membership", source })?,
        };
        let members = match engine.get(Space::Meta, MEMBERS)? {
            None => BTreeMap::new(),
            Some(bytes) => decode_members(bytes)
                .map_err(|source| MetaError::Damaged { record: "members", source })?,
        };
        let demoted = match engine.get(Space::Meta, DEMOTED)? {
            None => Vec::new(),
            Some(bytes) => Wire::from_bytes(bytes)
                .map_err(|source| MetaError::Damaged { record: "demoted", source })?,
        };
        let format = engine.get(Space::Meta, FORMAT)?.map(Wire::from_bytes).transpose();
        let format = format.map_err(|source| MetaError::Damaged { record: "format", source })?;
        let mut applied = Applied { position, members, demoted, format, ..Applied::default() };
        // An older version has applied demotions only to the membership.
        applied.set_membership(membership);
        Ok(applied)
    }

    /// Also records who is demoted.
    pub(crate) fn set_membership(&mut self, new: Membership) {
        let is_learner = |id: &NodeId| new.learners.contains(id) || new.learners_next.contains(id);
        self.demoted.retain(is_learner);
        for member in self.members.values_mut().filter(|m| !m.is_learner && is_learner(&m.id)) {
            member.is_learner = true;
            self.demoted.push(member.id);
        }
        self.membership = new;
    }

    /// Adds the position to a batch.
    pub fn save_position(&self, batch: &mut WriteBatch) {
        batch.put(Space::Meta, APPLIED, self.position.to_bytes());
    }

    /// Adds the membership, the member table and the format to a batch.
    pub fn save_members(&self, batch: &mut WriteBatch) {
        batch.put(Space::Meta, MEMBERSHIP, self.membership.to_bytes());
        if let Some(format) = self.format {
            batch.put(Space::Meta, FORMAT, format.to_bytes());
        }
        match self.demoted.is_empty() {
            true => batch.delete(Space::Meta, DEMOTED),
            false => batch.put(Space::Meta, DEMOTED, self.demoted.to_bytes()),
        }
        batch.put(Space::Meta, MEMBERS, Vec::from_iter(self.members.values().cloned()).to_bytes());
    }
}

impl RecoveryMarkers {
    /// Reads the markers from `Space::Local`.
    pub fn load(engine: &dyn EngineRead) -> Result<Self, MetaError> {
        Ok(RecoveryMarkers {
            bootstrapping: engine.get(Space::Local, BOOTSTRAPPING)?.is_some(),
            installing: load_position(engine, Space::Local, INSTALLING, "installing")?,
            installed: load_position(engine, Space::Local, INSTALLED, "installed")?,
        })
    }

    /// Adds all markers to a batch, deleting those that are not set.
    pub fn save(&self, batch: &mut WriteBatch) {
        let positions = [(INSTALLING, self.installing), (INSTALLED, self.installed)];
        for (key, position) in positions {
            match position {
                Some(position) => batch.put(Space::Local, key, position.to_bytes()),
                None => batch.delete(Space::Local, key),
            }
        }
        if self.bootstrapping {
            batch.put(Space::Local, BOOTSTRAPPING, Bytes::from_static(&[1]));
        } else {
            batch.delete(Space::Local, BOOTSTRAPPING);
        }
    }
}

/// Reads a position that [`Applied`] or [`RecoveryMarkers`] wrote.
pub fn load_position(
    engine: &dyn EngineRead,
    space: Space,
    key: &[u8],
    record: &'static str,
) -> Result<Option<LogStart>, MetaError> {
    let Some(bytes) = engine.get(space, key)? else { return Ok(None) };
    let mut input = Decoder::new(bytes);
    LogStart::take(&mut input).map(Some).map_err(|source| MetaError::Damaged { record, source })
}

fn decode_members(bytes: Bytes) -> Result<BTreeMap<NodeId, Member>, DecodeError> {
    let members = Vec::<Member>::from_bytes(bytes)?;
    Ok(members.into_iter().map(|member| (member.id, member)).collect())
}
