//! Imports a snapshot into the engine of a node that has not started, preserving events, leases and
//! revisions.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use synod_base::{LeaseId, Revision};
use synod_state::kv::{Event, ImportError, Imported, KvImport};
use synod_storage::engine::Engine;
use thiserror::Error;

use crate::bolt::{DatabaseError, Step};
use crate::records::{EventRecord, RecordError, bucket, read_event, read_lease};
use crate::snapshot::Snapshot;

/// A snapshot could not be restored.
#[derive(Debug, Error)]
pub enum RestoreError {
    #[error(transparent)]
    Database(#[from] DatabaseError),
    #[error(transparent)]
    Record(#[from] RecordError),
    #[error(transparent)]
    Import(#[from] ImportError),
    /// The bumped revision overflows.
    #[error("bumping the revision by {0} would exceed the maximum revision")]
    TooHigh(u64),
}

/// The amount to add to the revision, so that clients of the old cluster never see it decrease. All earlier
/// revisions are marked as compacted.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Bump(pub u64);

/// Fills an empty engine. Durable only after [`Engine::persist`].
pub fn restore_keys(
    snapshot: &Snapshot<'_>,
    engine: &dyn Engine,
    bump: Bump,
) -> Result<Imported, RestoreError> {
    let mut import = KvImport::begin(engine)?;
    snapshot.visit(bucket::LEASE.as_bytes(), &mut |_, value| -> Step<RestoreError> {
        let (id, ttl_seconds) = read_lease(value)?;
        import.lease(id, ttl_seconds)?;
        Ok(ControlFlow::Continue(()))
    })?;
    let mut newest = snapshot.compacted.max(Revision(1));
    let mut imported = Ok(());
    snapshot.events(&mut |sub, event| {
        newest = newest.max(event.kv.mod_revision);
        imported = import.event(sub, &event);
        if imported.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    })?;
    imported?;
    if bump == Bump(0) {
        return Ok(import.finish(snapshot.compacted)?);
    }
    let raised = i64::try_from(bump.0).ok().and_then(|by| newest.0.checked_add(by));
    Ok(import.finish(Revision(raised.ok_or(RestoreError::TooHigh(bump.0))?))?)
}

impl Snapshot<'_> {
    /// The leases, with their TTLs in seconds.
    pub fn leases(&self) -> Result<BTreeMap<LeaseId, i64>, RestoreError> {
        let mut leases = BTreeMap::new();
        self.visit(bucket::LEASE.as_bytes(), &mut |_, value| -> Step<RestoreError> {
            let (id, ttl_seconds) = read_lease(value)?;
            leases.insert(id, ttl_seconds);
            Ok(ControlFlow::Continue(()))
        })?;
        Ok(leases)
    }

    /// Visits the events in order, each with its sub revision.
    pub fn events(
        &self,
        visit: &mut dyn FnMut(u32, Event) -> ControlFlow<()>,
    ) -> Result<(), RestoreError> {
        self.visit(bucket::KEY.as_bytes(), &mut |key, value| -> Step<RestoreError> {
            match read_event(key, value)? {
                EventRecord::Event(sub, event) => Ok(visit(sub, event)),
                // The compacted revision already covers this record.
                EventRecord::Revision(revision) if revision <= self.compacted => {
                    Ok(ControlFlow::Continue(()))
                }
                EventRecord::Revision(revision) => {
                    let why = format!("revision {revision} has an empty record");
                    Err(RecordError { bucket: bucket::KEY, why }.into())
                }
            }
        })
    }
}
