//! Notifications that a key range has changed, for callers that then read it again.

use synod_request::WatchSpec;
use synod_request::kv::KeyRange;

use crate::error::ClientError;
use crate::kv::Kv;
use crate::watcher::Watcher;

/// Signals changes made after it was opened. Open it before the first read, so that none is missed.
#[derive(Debug)]
pub(crate) struct ChangeListener<K: Kv> {
    kv: K,
    spec: WatchSpec,
    watcher: Watcher,
    /// Consecutive watches that the server has canceled.
    cancellations: u32,
}

impl<K: Kv> ChangeListener<K> {
    /// Listens for puts and deletions.
    pub(crate) async fn of(kv: &K, range: KeyRange) -> Result<Self, ClientError> {
        ChangeListener::open(kv, WatchSpec { range, ..WatchSpec::default() }).await
    }

    /// Listens only for deletions.
    pub(crate) async fn deletions(kv: &K, range: KeyRange) -> Result<Self, ClientError> {
        ChangeListener::open(kv, WatchSpec { range, no_put: true, ..WatchSpec::default() }).await
    }

    async fn open(kv: &K, spec: WatchSpec) -> Result<Self, ClientError> {
        let watcher = kv.watch(spec.clone()).await?;
        Ok(ChangeListener { kv: kv.clone(), spec, watcher, cancellations: 0 })
    }

    /// Waits for a change. May wake spuriously, because the server can cancel a watch. Dropping the future
    /// can lose one notification, so read the range before waiting again.
    pub(crate) async fn next(&mut self) -> Result<(), ClientError> {
        loop {
            match self.watcher.next().await {
                Ok(batch) if batch.events.is_empty() => {}
                Ok(_) => {
                    self.cancellations = 0;
                    return Ok(());
                }
                Err(ClientError::WatchCanceled { .. })
                    if self.cancellations < MAX_CANCELLATIONS =>
                {
                    self.cancellations += 1;
                    self.watcher = self.kv.watch(self.spec.clone()).await?;
                    return Ok(());
                }
                Err(error) => return Err(error),
            }
        }
    }
}

/// Bounds the retries against a server that cancels every watch.
const MAX_CANCELLATIONS: u32 = 16;
