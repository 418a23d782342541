//! The history as the feed of a key prefix reads it.
//!
//! Compaction takes effect for clients as usual, but every replica keeps a prefix's history after the stored
//! cursor. Backups contain that history, so a feed also continues after a restore.

use std::ops::ControlFlow;

use bytes::Bytes;
use synod_base::{Revision, Wire};
use synod_request::key_feed::{KeyChange, KeyChanges, KeyCursor, ReadKeyChanges};
use synod_storage::engine::{EngineError, Space};

use super::machine::Kv;
use super::record::{self, EventId};
use super::{EventKind, KeyRange};

impl Kv {
    /// `None` if the feed has no stored cursor.
    #[doc(hidden)]
    pub fn key_changes(&self, read: &ReadKeyChanges) -> Result<Option<KeyChanges>, EngineError> {
        let Some(stored) = self.stored_cursor(KeyCursor::key(read.feed).as_bytes())? else {
            return Ok(None);
        };
        let next = stored.max(read.from.clone());
        let is_initial = next.scan_from.is_some();
        let mut page = KeyChanges { changes: Vec::new(), is_initial, next, is_last: false };
        match page.next.scan_from.take() {
            Some(from) => self.scan_keys(&read.prefix, from, &mut page)?,
            None => self.scan_events(&read.prefix, &mut page)?,
        }
        Ok(Some(page))
    }

    pub(super) fn stored_cursor(&self, key: &[u8]) -> Result<Option<KeyCursor>, EngineError> {
        let Some(record) = self.newest_value(key)? else { return Ok(None) };
        let start =
            KeyCursor { revision: record.mod_revision, index: 0, scan_from: Some("".into()) };
        let cursor = KeyCursor::from_bytes(record.value).ok();
        Ok(cursor.map(|cursor| if cursor.revision > Revision(0) { cursor } else { start }))
    }

    fn scan_keys(
        &self,
        prefix: &Bytes,
        from: Bytes,
        page: &mut KeyChanges,
    ) -> Result<(), EngineError> {
        let all = KeyRange::prefix(prefix.clone());
        let (range, revision) = (KeyRange { key: from.max(all.key), ..all }, page.next.revision);
        let mut bytes = 0;
        for (key, _) in self.index.range(&range, revision) {
            if bytes >= STEP_BYTES {
                page.next.scan_from = Some(key.to_bytes());
                return Ok(());
            }
            bytes += VISIT_BYTES + key.len();
            if !key.starts_with(RESERVED_PREFIX)
                && let Some(value) = self.value_at(key, revision)?
            {
                bytes += value.len();
                let (index, key, after) = (page.next.index, key.to_bytes(), Some(value));
                page.changes.push(KeyChange { revision, index, key, before: None, after });
                page.next.index += 1;
            }
        }
        page.next = KeyCursor { revision: revision.next(), ..KeyCursor::default() };
        Ok(())
    }

    fn scan_events(&self, prefix: &[u8], page: &mut KeyChanges) -> Result<(), EngineError> {
        let first = EventId { revision: page.next.revision, sub: page.next.index as u32 };
        let (mut stored, mut bytes) = (Vec::new(), 0);
        self.engine.scan(Space::History, &first.to_key(), None, &mut |key, value| {
            bytes += VISIT_BYTES + value.len();
            stored.push((EventId::from_key(key), Bytes::copy_from_slice(value)));
            if bytes < STEP_BYTES { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        })?;
        let mut old_bytes = 0;
        for (id, value) in stored {
            let id = id?;
            let (revision, index, event) =
                (id.revision, u64::from(id.sub), record::decode(id, value)?);
            page.next = KeyCursor { revision, index: index + 1, scan_from: None };
            let key = event.kv.key;
            if key.starts_with(prefix) && !key.starts_with(RESERVED_PREFIX) {
                let put = self.index.get(&key).and_then(|history| history.put_before(id));
                let before = put.map(|put| self.load(put.id)).transpose()?.map(|old| old.kv.value);
                old_bytes += before.as_ref().map_or(0, Bytes::len);
                let after = (event.kind == EventKind::Put).then_some(event.kv.value);
                page.changes.push(KeyChange { revision, index, key, before, after });
                if old_bytes >= STEP_BYTES {
                    return Ok(());
                }
            }
        }
        page.is_last = bytes < STEP_BYTES;
        if page.is_last && page.next.revision <= self.committed {
            page.next = KeyCursor { revision: self.committed.next(), ..KeyCursor::default() };
        }
        Ok(())
    }

    fn value_at(&self, key: &[u8], revision: Revision) -> Result<Option<Bytes>, EngineError> {
        let put = self.index.get(key).and_then(|history| history.put_at(revision));
        put.map(|put| Ok(self.load(put.id)?.kv.value)).transpose()
    }
}

/// Synod's own records, among them the feed's cursor.
pub(super) const RESERVED_PREFIX: &[u8] = b"synod/";
/// A step runs on the event loop, so it visits at most about a thousand keys.
const STEP_BYTES: usize = 512 * 1024;
const VISIT_BYTES: usize = 512;

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use synod_request::kv::{Change, Command, TxnOp};
    use synod_storage::engine::{Engine, MemoryEngine, WriteBatch};

    use super::*;

    #[test]
    fn a_deletion_follows_the_put_of_its_own_revision() {
        let engine = Arc::new(MemoryEngine::default());
        let mut kv = Kv::open(engine.clone()).unwrap();
        let from = KeyCursor { revision: Revision(1), ..KeyCursor::default() };
        let mut txn = Change::new().put(KeyCursor::key(7), from.to_bytes()).into_txn();
        for nested in [Change::new().put("k", "1"), Change::new().delete("k")] {
            txn.success.push(TxnOp::Txn(nested.into_txn()));
        }
        let mut batch = WriteBatch::default();
        kv.apply(&Command::Txn(txn), &mut batch).unwrap().unwrap();
        engine.write(batch).unwrap();
        kv.on_committed();

        let read = ReadKeyChanges { feed: 7, prefix: "k".into(), from };
        let changes = kv.key_changes(&read).unwrap().unwrap().changes;
        let images = Vec::from_iter(changes.into_iter().map(|own| (own.before, own.after)));
        assert_eq!(images, [(None, Some(Bytes::from("1"))), (Some(Bytes::from("1")), None)]);
    }
}
