//! Opening: rebuilds the index and the leases from what the engine holds.
//!
//! `Space::Meta` holds up to four records under the prefix `kv/`: the format version, the compacted revision,
//! how far scrubbing has got (it tells of the history it lies beside and travels with it in a
//! snapshot, so it is not among the replica's local notes), and the revision that a restored state had
//! reached. The current revision needs none otherwise: the newest event's is it, since compaction never
//! takes the events at or above the compacted revision. (An etcd's may, so a restore or a move writes it.)
//! `following.rs` has one more record.

use std::ops::ControlFlow;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use synod_base::{LeaseId, Revision};
use synod_storage::engine::{Engine, EngineError, EngineRead, Space, WriteBatch};
use thiserror::Error;

use super::Event;
use super::index::{EventRef, KeyIndex, LiveKey};
use super::lease::{self, Leases};
use super::machine::{FIRST_REVISION, Kv};
use super::record::{self, EventId};
use super::scrub::ScrubState;
use super::window::Window;

/// The version of everything `kv` keeps in an engine.
pub const FORMAT_VERSION: u64 = 1;

const FORMAT_KEY: &[u8] = b"kv/format";
const COMPACTED_KEY: &[u8] = b"kv/compacted";
const SCRUBBED_KEY: &[u8] = b"kv/scrubbed";
const REACHED_KEY: &[u8] = b"kv/reached";

/// Why a state does not open.
#[derive(Debug, Error)]
pub enum OpenError {
    /// Written by a newer Synod: run that one.
    #[error(
        "the key-value store has format {found}, but this release supports only formats up to \
         {FORMAT_VERSION}; use a newer release"
    )]
    NewerFormat { found: u64 },
    /// The engine fails, or what it holds is damaged.
    #[error(transparent)]
    Engine(#[from] EngineError),
}

pub(super) fn open(engine: Arc<dyn Engine>, window_bytes: usize) -> Result<Kv, OpenError> {
    check_format(&*engine)?;
    let compacted = read_compacted(&*engine)?;
    let scrubbed = read_scrubbed(&*engine)?;
    let mut index = KeyIndex::default();
    let mut revision = FIRST_REVISION;
    scan(&*engine, Space::History, |key, value| {
        let id = EventId::from_key(key)?;
        let event = record::decode(id, Bytes::copy_from_slice(value))?;
        record_event(&mut index, id, &event);
        revision = id.revision;
        Ok(ControlFlow::Continue(()))
    })?;
    revision = revision.max(read_reached(&*engine)?);
    if compacted > revision {
        return Err(damaged(format!(
            "the compacted revision {compacted} is newer than the latest revision {revision}"
        ))
        .into());
    }
    let leases = read_leases(&*engine, &index)?;
    let position = super::following::read_position(&*engine)?;
    let mut kv = Kv {
        engine,
        index,
        leases,
        window: Window::after(revision, window_bytes),
        cache: Mutex::default(),
        revision,
        committed: revision,
        compacted,
        scrub: ScrubState::after_open(scrubbed),
        kept: None,
        feeds: Vec::new(),
        position,
    };
    kv.load_feeds()?;
    Ok(kv)
}

pub(super) fn put_compacted(revision: Revision, batch: &mut WriteBatch) {
    put_number(COMPACTED_KEY, revision.0 as u64, batch);
}

pub(super) fn put_scrubbed(revision: Revision, batch: &mut WriteBatch) {
    put_number(SCRUBBED_KEY, revision.0 as u64, batch);
}

/// The revision that a restored state has, if no event tells.
pub(super) fn put_reached(revision: Revision, batch: &mut WriteBatch) {
    put_number(REACHED_KEY, revision.0 as u64, batch);
}

pub(super) fn put_format(batch: &mut WriteBatch) {
    put_number(FORMAT_KEY, FORMAT_VERSION, batch);
}

pub(super) fn read_compacted(engine: &dyn EngineRead) -> Result<Revision, EngineError> {
    read_revision(engine, COMPACTED_KEY)
}

pub(super) fn read_scrubbed(engine: &dyn EngineRead) -> Result<Revision, EngineError> {
    read_revision(engine, SCRUBBED_KEY)
}

pub(super) fn read_reached(engine: &dyn EngineRead) -> Result<Revision, EngineError> {
    read_revision(engine, REACHED_KEY)
}

/// The format that the state has, if this program can read it; `None`: an empty store, or none of ours.
pub(super) fn known_format(engine: &dyn EngineRead) -> Result<Option<u64>, OpenError> {
    match read_number(engine, FORMAT_KEY)? {
        Some(found) if found > FORMAT_VERSION => Err(OpenError::NewerFormat { found }),
        known => Ok(known),
    }
}

/// An engine without a format is an empty store, or it is not ours.
fn check_format(engine: &dyn Engine) -> Result<(), OpenError> {
    if known_format(engine)?.is_some() {
        return Ok(());
    }
    for space in [Space::History, Space::Lease] {
        scan(engine, space, |_, _| {
            Err(damaged("records exist, but the format version is missing"))
        })?;
    }
    let mut batch = WriteBatch::default();
    put_format(&mut batch);
    Ok(engine.write(batch)?)
}

fn record_event(index: &mut KeyIndex, id: EventId, event: &Event) {
    let kv = &event.kv;
    let state =
        LiveKey { create_revision: kv.create_revision, version: kv.version, lease: kv.lease };
    index.record(&kv.key, EventRef::new(id, event.kind, kv), state);
}

fn read_leases(engine: &dyn Engine, index: &KeyIndex) -> Result<Leases, EngineError> {
    let mut leases = Leases::default();
    scan(engine, Space::Lease, |key, value| {
        let (id, ttl_seconds) = lease::decode_record(key, value)?;
        leases.grant(id, ttl_seconds);
        Ok(ControlFlow::Continue(()))
    })?;
    for (key, live) in index.live_entries() {
        if live.lease != LeaseId::NONE && !leases.attach(live.lease, key.to_bytes()) {
            return Err(damaged(format!(
                "a key is attached to lease {}, which does not exist",
                live.lease
            )));
        }
    }
    Ok(leases)
}

/// Hands over the records of a space until one is refused, or enough.
pub(super) fn scan(
    engine: &(impl EngineRead + ?Sized),
    space: Space,
    mut each: impl FnMut(&[u8], &[u8]) -> Result<ControlFlow<()>, EngineError>,
) -> Result<(), EngineError> {
    let mut outcome = Ok(());
    engine.scan(space, &[], None, &mut |key, value| match each(key, value) {
        Ok(flow) => flow,
        Err(error) => {
            outcome = Err(error);
            ControlFlow::Break(())
        }
    })?;
    outcome
}

fn read_revision(engine: &dyn EngineRead, key: &[u8]) -> Result<Revision, EngineError> {
    Ok(read_number(engine, key)?.map_or(Revision(0), to_revision))
}

fn read_number(engine: &dyn EngineRead, key: &[u8]) -> Result<Option<u64>, EngineError> {
    let Some(value) = engine.get(Space::Meta, key)? else { return Ok(None) };
    match value[..].try_into() {
        Ok(bytes) => Ok(Some(u64::from_be_bytes(bytes))),
        Err(_) => Err(damaged(format!(
            "record {} has an invalid length of {} bytes",
            key.escape_ascii(),
            value.len()
        ))),
    }
}

fn put_number(key: &'static [u8], value: u64, batch: &mut WriteBatch) {
    batch.put(Space::Meta, Bytes::from_static(key), Bytes::copy_from_slice(&value.to_be_bytes()));
}

fn to_revision(number: u64) -> Revision {
    Revision(i64::try_from(number).unwrap_or(i64::MAX))
}

fn damaged(what: impl Into<String>) -> EngineError {
    EngineError::Damaged(what.into())
}
