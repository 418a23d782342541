//! An in-memory copy of a key range: listed once, then kept up to date by a watch.
//!
//! Readers see only whole revisions. While the store is unavailable, the copy keeps its last state, and it
//! resumes automatically.

use std::sync::Arc;
use std::time::Duration;

use synod_base::Revision;
use synod_request::kv::{Event, KeyRange, KeyValue, RangeRequest};
use synod_request::{RequestError, WatchSpec};
use tokio::sync::{Notify, watch};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use crate::background::{LoopStatus, essential};
use crate::error::ClientError;
use crate::kv::{Consistency, Kv};

/// The decoded form of a key range.
pub trait Records: Default + Send + Sync + 'static {
    /// Builds the value from all keys of the range at `revision`.
    fn load(revision: Revision, keys: Vec<KeyValue>) -> Self;

    /// Applies a change of one key.
    fn apply(&mut self, event: Event);
}

/// Follows a range until its last clone is dropped.
#[derive(Debug)]
pub struct Mirror<R> {
    records: watch::Sender<R>,
    /// The records already contain the events up to this revision (`skip_to`).
    skipped_to: watch::Sender<Revision>,
    /// Separate from `records`: it advances with every write to the store, which must not wake readers.
    reached: watch::Receiver<Revision>,
    sync: Arc<SyncHandle>,
}

#[derive(Debug)]
struct SyncHandle {
    range: KeyRange,
    progress_wanted: Arc<Notify>,
    task: JoinHandle<()>,
}

impl<R: Records> Mirror<R> {
    /// Opens a mirror that contains every write acknowledged before this call.
    pub async fn open<K: Kv>(kv: &K, range: KeyRange) -> Result<Self, ClientError> {
        let (revision, keys) = read(kv, &range, Consistency::Linearizable).await?;
        Ok(Mirror::follow(kv, range, revision, R::load(revision, keys)))
    }

    /// Starts from the node's local state, which needs no leader. The mirror is empty until it is
    /// [`loaded`](Mirror::loaded). Must be called inside a tokio runtime.
    pub fn start<K: Kv>(kv: &K, range: KeyRange) -> Self {
        Mirror::follow(kv, range, NOT_LOADED, R::default())
    }

    fn follow<K: Kv>(kv: &K, range: KeyRange, revision: Revision, records: R) -> Self {
        let syncer = Syncer {
            kv: kv.clone(),
            range: range.clone(),
            records: watch::Sender::new(records),
            reached: watch::Sender::new(revision),
            skipped_to: watch::Sender::new(NOT_LOADED),
            progress_wanted: Arc::default(),
        };
        let (records, reached) = (syncer.records.clone(), syncer.reached.subscribe());
        let progress_wanted = syncer.progress_wanted.clone();
        let skipped_to = syncer.skipped_to.clone();
        let task = tokio::spawn(essential("key-mirror", syncer.run()));
        let sync = Arc::new(SyncHandle { range, progress_wanted, task });
        Mirror { records, skipped_to, reached, sync }
    }

    /// Calls `inspect` on the records. This blocks updates, so copy what is needed and return quickly.
    pub fn read<T>(&self, inspect: impl FnOnce(&R) -> T) -> T {
        inspect(&self.records.borrow())
    }

    /// Calls `inspect` now and after every change, until it returns `Some`. Cancel-safe.
    pub async fn wait_for<T>(&self, mut inspect: impl FnMut(&R) -> Option<T>) -> T {
        let mut records = self.records.subscribe();
        loop {
            if let Some(found) = inspect(&records.borrow_and_update()) {
                return found;
            }
            records.changed().await.expect("the mirror has a sender");
        }
    }

    /// Waits a few seconds at most until the range has been read for the first time.
    pub async fn loaded(&self) -> Result<(), ClientError> {
        self.reach(NOT_LOADED.next()).await
    }

    /// Waits until the mirror contains every write acknowledged before this call. Requires a leader, and
    /// Synod or etcd 3.5.13 or later: older versions report progress that their watches have not made.
    pub async fn catch_up<K: Kv>(&self, kv: &K) -> Result<(), ClientError> {
        let (header, _) = kv.get(self.sync.range.key.clone()).await?;
        self.reach(header.revision).await
    }

    /// Takes the state at `revision` from another source, if the watch has not got that far. `keys` must
    /// include the whole range. Call it on the single-threaded runtime that opened the mirror.
    #[doc(hidden)]
    pub fn skip_to(&self, revision: Revision, keys: &[KeyValue]) {
        if revision > *self.reached.borrow() && revision > *self.skipped_to.borrow() {
            let own = keys.iter().filter(|kv| self.sync.range.contains(&kv.key));
            self.records.send_replace(R::load(revision, own.cloned().collect()));
            self.skipped_to.send_replace(revision);
        }
    }

    async fn reach(&self, revision: Revision) -> Result<(), ClientError> {
        let mut reached = self.reached.clone();
        for _ in 0..MAX_PROGRESS_REQUESTS {
            if *reached.borrow() >= revision {
                return Ok(());
            }
            self.sync.progress_wanted.notify_one();
            drop(timeout(RETRY_DELAY, reached.wait_for(|reached| *reached >= revision)).await);
        }
        Err(RequestError::ReadTimedOut.into())
    }
}

impl<R> Clone for Mirror<R> {
    fn clone(&self) -> Self {
        let Mirror { records, skipped_to, reached, sync } = self;
        Mirror {
            records: records.clone(),
            skipped_to: skipped_to.clone(),
            reached: reached.clone(),
            sync: sync.clone(),
        }
    }
}

impl Drop for SyncHandle {
    fn drop(&mut self) {
        self.task.abort();
    }
}

struct Syncer<K, R> {
    kv: K,
    range: KeyRange,
    records: watch::Sender<R>,
    reached: watch::Sender<Revision>,
    skipped_to: watch::Sender<Revision>,
    progress_wanted: Arc<Notify>,
}

impl<K: Kv, R: Records> Syncer<K, R> {
    async fn run(self) {
        if *self.reached.borrow() == NOT_LOADED {
            self.load(Consistency::Serializable).await;
        }
        loop {
            let Err(_ended) = self.watch().await;
            sleep(RETRY_DELAY).await;
            // The history may be compacted, or the store restored from a backup.
            self.load(Consistency::Linearizable).await;
        }
    }

    async fn load(&self, consistency: Consistency) {
        let (status, prefix) =
            (LoopStatus::new("key-mirror"), String::from_utf8_lossy(&self.range.key));
        loop {
            let _attempt = status.long_attempt();
            let found = read(&self.kv, &self.range, consistency).await;
            let found = found.map_err(|error| format!("cannot read {prefix}: {error}"));
            if let Some((revision, keys)) = status.record(found) {
                self.records.send_replace(R::load(revision, keys));
                self.reached.send_replace(revision);
                self.skipped_to.send_replace(NOT_LOADED);
                return;
            }
            sleep(RETRY_DELAY).await;
        }
    }

    async fn watch(&self) -> Result<std::convert::Infallible, ClientError> {
        let start_revision = self.reached.borrow().next();
        let spec = WatchSpec { range: self.range.clone(), start_revision, ..WatchSpec::default() };
        let mut watcher = self.kv.watch(spec).await?;
        loop {
            let mut batch = tokio::select! {
                biased;
                () = self.progress_wanted.notified() => {
                    watcher.request_progress().await;
                    continue;
                }
                batch = watcher.next() => batch?,
            };
            let skipped_to = *self.skipped_to.borrow();
            if batch.events.last().is_some_and(|last| last.event.kv.mod_revision <= skipped_to) {
                continue;
            }
            batch.events.retain(|one| one.event.kv.mod_revision > skipped_to);
            let last = batch.events.last().map(|last| last.event.kv.mod_revision);
            if last.is_some() {
                self.records.send_modify(|records| {
                    batch.events.into_iter().for_each(|one| records.apply(one.event));
                });
            }
            let revision = last.unwrap_or(batch.header.revision);
            self.reached.send_modify(|reached| *reached = revision.max(*reached));
        }
    }
}

/// All keys of a range at one revision, page by page.
async fn read<K: Kv>(
    kv: &K,
    range: &KeyRange,
    consistency: Consistency,
) -> Result<(Revision, Vec<KeyValue>), ClientError> {
    let mut request =
        RangeRequest { range: range.clone(), limit: PAGE_KEYS, ..RangeRequest::default() };
    let mut keys: Vec<KeyValue> = Vec::new();
    loop {
        let (header, page) = kv.range(request.clone(), consistency).await?;
        if keys.is_empty() {
            request.revision = header.revision;
        }
        keys.extend(page.kvs);
        match keys.last().filter(|_| page.more) {
            Some(last) => request.range.key = [&last.key[..], b"\0"].concat().into(),
            None => return Ok((request.revision, keys)),
        }
    }
}

const NOT_LOADED: Revision = Revision(0);
const PAGE_KEYS: i64 = 2_000;
const RETRY_DELAY: Duration = Duration::from_millis(200);
/// Each is followed by a wait of up to `RETRY_DELAY`.
const MAX_PROGRESS_REQUESTS: u32 = 25;
