//! Being told that something in a range has changed, for whoever then reads it anew.

use synod_request::WatchSpec;
use synod_request::kv::KeyRange;

use crate::error::ClientError;
use crate::kv::Kv;
use crate::watcher::Watcher;

/// Changes since it was opened. Open it before the first read: then no change falls between the two.
#[derive(Debug)]
pub(crate) struct Changes<K: Kv> {
    kv: K,
    spec: WatchSpec,
    watcher: Watcher,
    /// In a row.
    ended: u32,
}

impl<K: Kv> Changes<K> {
    /// Of any kind.
    pub(crate) async fn of(kv: &K, range: KeyRange) -> Result<Self, ClientError> {
        Changes::open(kv, WatchSpec { range, ..WatchSpec::default() }).await
    }

    /// Deletions alone.
    pub(crate) async fn deletions(kv: &K, range: KeyRange) -> Result<Self, ClientError> {
        Changes::open(kv, WatchSpec { range, no_put: true, ..WatchSpec::default() }).await
    }

    async fn open(kv: &K, spec: WatchSpec) -> Result<Self, ClientError> {
        let watcher = kv.watch(spec.clone()).await?;
        Ok(Changes { kv: kv.clone(), spec, watcher, ended: 0 })
    }

    /// Waits until something has changed, or may have: the server may end a watch for reasons of its own.
    /// Cancel-safe, but for a change that it was about to tell: read first whenever you wait anew.
    pub(crate) async fn next(&mut self) -> Result<(), ClientError> {
        loop {
            match self.watcher.next().await {
                Ok(batch) if batch.events.is_empty() => {}
                Ok(_) => {
                    self.ended = 0;
                    return Ok(());
                }
                Err(ClientError::WatchCanceled { .. }) if self.ended < MAX_ENDED => {
                    self.ended += 1;
                    self.watcher = self.kv.watch(self.spec.clone()).await?;
                    return Ok(());
                }
                Err(error) => return Err(error),
            }
        }
    }
}

/// A server that ends every watch is not asked for ever.
const MAX_ENDED: u32 = 16;
