//! Imports a state into an empty engine: leases first, then events in order with their revisions. The
//! result equals what a node would have written, so equal input gives equal replicas.
//!
//! Memory holds one batch, the lease IDs, and the keys attached to unknown leases.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

use bytes::Bytes;
use synod_base::checksum::crc32c_append;
use synod_base::{LeaseId, Revision};
use synod_storage::engine::{Engine, EngineError, Space, WriteBatch};
use thiserror::Error;

use super::lease::{self, MAX_TTL_SECONDS};
use super::record::{self, EventId};
use super::{Event, EventKind, FIRST_REVISION, open};

/// Why an event or a lease is not taken. Nothing that a store may hold is refused.
#[derive(Debug, Error)]
pub enum ImportError {
    #[error(transparent)]
    Engine(#[from] EngineError),
    /// There is a state already.
    #[error("the storage engine already contains data")]
    NotEmpty,
    /// It comes after one that is newer, or comes twice.
    #[error("event {revision}.{sub} is out of order")]
    OutOfOrder { revision: Revision, sub: u32 },
    /// No store gives an event such numbers.
    #[error("invalid event {revision}.{sub}: {why}")]
    NoEvent { revision: Revision, sub: u32, why: &'static str },
    /// No store grants such a lease.
    #[error("invalid lease {id} with a TTL of {ttl_seconds} seconds")]
    NoLease { id: LeaseId, ttl_seconds: i64 },
}

/// An import in progress.
pub struct KvImport<'a> {
    engine: &'a dyn Engine,
    batch: WriteBatch,
    batch_bytes: usize,
    newest: EventId,
    leases: BTreeSet<LeaseId>,
    /// Live keys whose lease is unknown, with the put that says so.
    unleased: BTreeMap<Bytes, EventId>,
    imported: Imported,
}

/// The summary of a finished import.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Imported {
    /// The revision that the state has now.
    pub revision: Revision,
    pub events: u64,
    pub leases: u64,
    /// Keys that were detached because their lease does not exist.
    pub unleased_keys: u64,
    /// CRC32C of all records, in their order: equal for equal states.
    pub checksum: u32,
}

impl<'a> KvImport<'a> {
    /// Refuses an engine that holds anything but partitions.
    pub fn begin(engine: &'a dyn Engine) -> Result<Self, ImportError> {
        let mut is_empty = true;
        for space in Space::ALL.into_iter().filter(|space| *space != Space::Data) {
            open::scan(engine, space, |_, _| {
                is_empty = false;
                Ok(ControlFlow::Break(()))
            })?;
        }
        if !is_empty {
            return Err(ImportError::NotEmpty);
        }
        let mut batch = WriteBatch::default();
        open::put_format(&mut batch);
        Ok(KvImport {
            engine,
            batch,
            batch_bytes: 0,
            newest: EventId { revision: FIRST_REVISION, sub: u32::MAX },
            leases: BTreeSet::new(),
            unleased: BTreeMap::new(),
            imported: Imported::default(),
        })
    }

    /// Takes a lease; all of them come before the first event.
    pub fn lease(&mut self, id: LeaseId, ttl_seconds: i64) -> Result<(), ImportError> {
        let is_granted = id != LeaseId::NONE && (1..=MAX_TTL_SECONDS).contains(&ttl_seconds);
        if !is_granted || !self.leases.insert(id) {
            return Err(ImportError::NoLease { id, ttl_seconds });
        }
        self.imported.leases += 1;
        self.put(Space::Lease, &lease::record_key(id), lease::record_value(ttl_seconds))
    }

    /// Takes an event, number `sub` of its revision.
    pub fn event(&mut self, sub: u32, event: &Event) -> Result<(), ImportError> {
        let kv = &event.kv;
        let id = EventId { revision: kv.mod_revision, sub };
        if let Some(why) = invalid_reason(event) {
            return Err(ImportError::NoEvent { revision: id.revision, sub, why });
        }
        if id <= self.newest {
            return Err(ImportError::OutOfOrder { revision: id.revision, sub });
        }
        self.newest = id;
        self.imported.events += 1;
        if kv.lease != LeaseId::NONE && !self.leases.contains(&kv.lease) {
            self.unleased.insert(Bytes::copy_from_slice(&kv.key), id);
        } else if !self.unleased.is_empty() {
            self.unleased.remove(&kv.key);
        }
        self.put(Space::History, &id.to_key(), record::encode(event.kind, kv))
    }

    /// Completes the import, which is durable only after [`Engine::persist`]. The compacted revision may
    /// exceed the newest event, because etcd can compact that event away.
    pub fn finish(mut self, compacted: Revision) -> Result<Imported, ImportError> {
        self.flush()?;
        self.detach_unknown_leases()?;
        let newest = if self.imported.events == 0 { FIRST_REVISION } else { self.newest.revision };
        self.imported.revision = newest.max(compacted);
        if compacted > Revision(0) {
            open::put_compacted(compacted, &mut self.batch);
        }
        if self.imported.revision > newest {
            open::put_reached(self.imported.revision, &mut self.batch);
        }
        self.flush()?;
        Ok(self.imported)
    }

    /// A key attached to a missing lease would never expire, and the state would fail to open.
    fn detach_unknown_leases(&mut self) -> Result<(), ImportError> {
        for (_, id) in std::mem::take(&mut self.unleased) {
            let Some(stored) = self.engine.get(Space::History, &id.to_key())? else {
                continue;
            };
            let mut event = record::decode(id, stored)?;
            event.kv.lease = LeaseId::NONE;
            self.imported.unleased_keys += 1;
            self.put(Space::History, &id.to_key(), record::encode(event.kind, &event.kv))?;
        }
        Ok(())
    }

    fn put(&mut self, space: Space, key: &[u8], value: Bytes) -> Result<(), ImportError> {
        self.imported.checksum = crc32c_append(crc32c_append(self.imported.checksum, key), &value);
        self.batch_bytes += key.len() + value.len();
        self.batch.put(space, Bytes::copy_from_slice(key), value);
        if self.batch_bytes >= BATCH_BYTES { self.flush() } else { Ok(()) }
    }

    fn flush(&mut self) -> Result<(), ImportError> {
        self.batch_bytes = 0;
        Ok(self.engine.write(std::mem::take(&mut self.batch))?)
    }
}

/// Why no valid store can contain this event, if so.
pub(super) fn invalid_reason(event: &Event) -> Option<&'static str> {
    let kv = &event.kv;
    if kv.key.is_empty() {
        return Some("the key is empty");
    }
    let is_put = event.kind == EventKind::Put;
    let is_created = (1..=kv.mod_revision.0).contains(&kv.create_revision.0) && kv.version > 0;
    (is_put && !is_created).then_some("the revisions are inconsistent")
}

/// The size of each engine write.
const BATCH_BYTES: usize = 1024 * 1024;
