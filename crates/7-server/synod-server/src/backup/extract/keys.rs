//! [`ExtractedKeys`]: the keys under one prefix of a backup's key-value store.
//!
//! A snapshot is a history in the order of revisions, which a node indexes in memory. Here it is replayed
//! into the scratch engine's data space instead, so that memory does not grow with the number of keys.

use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;
use ring::digest::{SHA256, digest};
use synod_archive::Reader;
use synod_backup::Bump;
use synod_base::{GroupId, LeaseId, Wire, wire};
use synod_state::kv::{Event, EventKind, FrozenKv};
use synod_storage::engine::{Engine, EngineError, Space, WriteBatch};

use super::{ExtractError, Scratch};
use crate::backup::archive_restore::import_snapshot;

/// It reads from the scratch directory.
pub struct ExtractedKeys {
    engine: Arc<dyn Engine>,
    /// The engine's key at which the next page starts.
    cursor: Vec<u8>,
}

/// A key as it was at the moment of the backup.
pub struct ExtractedKey {
    pub name: Bytes,
    pub value: Bytes,
    pub has_lease: bool,
}

wire!(struct ExtractedKey { name, value, has_lease });

impl ExtractedKeys {
    /// Reads and verifies only the backup's key-value store.
    pub fn load(
        mut backup: Reader,
        prefix: &[u8],
        scratch: &Scratch<'_>,
    ) -> Result<Self, ExtractError> {
        import_snapshot(&mut backup, &scratch.path, &*scratch.engine, Bump(0), true)?;
        let (view, mut written) = (scratch.engine.snapshot()?, Ok(()));
        // No partition has this ID.
        let engine = scratch.state(GroupId(0));
        let history = FrozenKv::open(&*view).map_err(|error| backup.damaged(error))?;
        history.events(&mut |_, event| {
            if event.kv.key.starts_with(prefix) {
                written = engine.write(write_of(event));
            }
            if written.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        })?;
        written?;
        Ok(ExtractedKeys { engine, cursor: Vec::new() })
    }

    /// The value of one of the keys.
    pub fn get(&self, name: &[u8]) -> Result<Option<Bytes>, ExtractError> {
        let record = self.engine.get(Space::Data, &engine_key(name))?;
        let key = record.map(ExtractedKey::from_bytes).transpose();
        Ok(key.map_err(|error| EngineError::Damaged(error.to_string()))?.map(|key| key.value))
    }

    pub(super) fn rewind(&mut self) {
        self.cursor.clear();
    }

    /// The next keys, few enough to write concurrently. `None` at the end.
    pub fn next_page(&mut self) -> Result<Option<Vec<ExtractedKey>>, ExtractError> {
        let (mut page, mut size_bytes) = (Vec::new(), 0);
        self.engine.scan(Space::Data, &self.cursor.clone(), None, &mut |key, record| {
            page.push(ExtractedKey::from_bytes(Bytes::copy_from_slice(record)));
            size_bytes += record.len();
            self.cursor = [key, &[0]].concat();
            let has_room = page.len() < PAGE_KEYS && size_bytes < PAGE_BYTES;
            if has_room { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        })?;
        let page: Result<Vec<_>, _> = page.into_iter().collect();
        let page = page.map_err(|error| EngineError::Damaged(error.to_string()))?;
        Ok(Some(page).filter(|page| !page.is_empty()))
    }
}

fn write_of(Event { kind, kv }: Event) -> WriteBatch {
    let (mut batch, engine_key) = (WriteBatch::default(), engine_key(&kv.key));
    let key = ExtractedKey { name: kv.key, value: kv.value, has_lease: kv.lease != LeaseId::NONE };
    match kind {
        EventKind::Put => batch.put(Space::Data, engine_key, key.to_bytes()),
        EventKind::Delete => batch.delete(Space::Data, engine_key),
    }
    batch
}

/// A name can be longer than the engine allows, so the end of a long one is hashed.
fn engine_key(name: &[u8]) -> Vec<u8> {
    match name.split_at_checked(UNHASHED_BYTES) {
        Some((start, end)) => [start, digest(&SHA256, end).as_ref()].concat(),
        None => name.to_vec(),
    }
}

const UNHASHED_BYTES: usize = 1024;
pub(super) const PAGE_KEYS: usize = 256;
pub(super) const PAGE_BYTES: usize = 1 << 20;
