//! The recent changes of the table catalog. Each of them writes the ledger, whose own history therefore
//! leads to them without a scan of other keys.

use synod_base::Revision;
use synod_request::groups::{CatalogChanges, CatalogWrite, LEDGER_KEY};
use synod_storage::engine::EngineError;

use super::EventKind;
use super::machine::Kv;

impl Kv {
    /// The changes after the one that wrote the ledger at `since`. `None` if they are many or compacted.
    #[doc(hidden)]
    pub fn catalog_changes(&self, since: Revision) -> Result<Option<CatalogChanges>, EngineError> {
        let Some(ledger) = self.index.get(LEDGER_KEY.as_bytes()) else { return Ok(None) };
        let puts = ledger.newest_first().take_while(|event| event.kind == EventKind::Put);
        let recent = puts.take(MAX_CHANGES).map(|event| event.id.revision);
        let recent = Vec::from_iter(recent.take_while(|revision| *revision >= since));
        // Compaction removes a key's oldest events, so the list has no gap if it reaches `since`.
        if recent.last() != Some(&since) {
            return Ok(None);
        }
        let (mut changes, mut bytes) = (Vec::new(), 0);
        for revision in recent.into_iter().rev().skip(1) {
            let Ok(page) = self.history(revision, 0)? else { return Ok(None) };
            for event in page.events {
                bytes += event.kv.key.len() + event.kv.value.len();
                let value = (event.kind == EventKind::Put).then_some(event.kv.value);
                changes.push(CatalogWrite { key: event.kv.key, revision, value });
            }
            if bytes > MAX_BYTES {
                return Ok(None);
            }
        }
        Ok(Some(changes))
    }
}

/// These two limit the work on the event loop.
const MAX_CHANGES: usize = 512;
const MAX_BYTES: usize = 1024 * 1024;
