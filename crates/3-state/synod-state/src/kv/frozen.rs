//! Streams the events of an engine snapshot without building an index, in the memory of one event.

use std::ops::ControlFlow;

use bytes::Bytes;
use synod_base::{LeaseId, Revision};
use synod_storage::engine::{EngineError, EngineRead, Space};

use super::record::{self, EventId};
use super::{Event, OpenError, lease, open};

/// A state in a view of an engine.
#[derive(Clone, Copy)]
pub struct FrozenKv<'a> {
    view: &'a dyn EngineRead,
    compacted: Revision,
    scrubbed: Revision,
}

impl<'a> FrozenKv<'a> {
    /// Refuses what a newer Synod wrote.
    pub fn open(view: &'a dyn EngineRead) -> Result<Self, OpenError> {
        open::known_format(view)?;
        let compacted = open::read_compacted(view)?;
        Ok(FrozenKv { view, compacted, scrubbed: open::read_scrubbed(view)? })
    }

    /// The lowest revision that can be read; 0 before the first compaction.
    #[must_use]
    pub fn compacted(&self) -> Revision {
        self.compacted
    }

    /// Compacted history is physically removed up to this revision. Some may remain above it.
    #[must_use]
    pub fn scrubbed(&self) -> Revision {
        self.scrubbed
    }

    /// As [`Kv::is_partial`](super::Kv::is_partial).
    #[doc(hidden)]
    pub fn is_partial(&self) -> Result<bool, EngineError> {
        Ok(super::following::read_position(self.view)?.is_some_and(|own| own.partial.is_some()))
    }

    /// Hands over every event with its number within its revision, oldest first, until told to stop.
    pub fn events(
        &self,
        visit: &mut dyn FnMut(u32, Event) -> ControlFlow<()>,
    ) -> Result<(), EngineError> {
        open::scan(self.view, Space::History, |key, value| {
            let id = EventId::from_key(key)?;
            Ok(visit(id.sub, record::decode(id, Bytes::copy_from_slice(value))?))
        })
    }

    /// Hands over every lease and its granted seconds, in the order of their stored keys.
    pub fn leases(
        &self,
        visit: &mut dyn FnMut(LeaseId, i64) -> ControlFlow<()>,
    ) -> Result<(), EngineError> {
        open::scan(self.view, Space::Lease, |key, value| {
            let (id, ttl_seconds) = lease::decode_record(key, value)?;
            Ok(visit(id, ttl_seconds))
        })
    }
}
