//! A range of keys as a value in memory that follows the store: read once, then watched.
//!
//! It shows whole revisions only. While the store has no answer it keeps what it has, and goes on by itself.

use std::sync::Arc;
use std::time::Duration;

use synod_base::Revision;
use synod_request::kv::{Event, KeyRange, KeyValue, RangeRequest};
use synod_request::{RequestError, WatchSpec};
use tokio::sync::{Notify, watch};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use crate::error::ClientError;
use crate::kv::{Consistency, Kv};

/// What a range of keys means.
pub trait Records: Default + Send + Sync + 'static {
    /// All keys of the range, as they are at this revision.
    fn load(revision: Revision, keys: Vec<KeyValue>) -> Self;

    /// One of them has changed.
    fn apply(&mut self, event: Event);
}

/// Follows a range until its last clone is dropped.
#[derive(Debug)]
pub struct Mirror<R> {
    records: watch::Receiver<R>,
    /// Apart from the records: it moves with every write to the store, which must wake no reader.
    reached: watch::Receiver<Revision>,
    follower: Arc<Follower>,
}

#[derive(Debug)]
struct Follower {
    range: KeyRange,
    progress_wanted: Arc<Notify>,
    task: JoinHandle<()>,
}

impl<R: Records> Mirror<R> {
    /// One that has every write which was acknowledged before.
    pub async fn open<K: Kv>(kv: &K, range: KeyRange) -> Result<Self, ClientError> {
        let (revision, keys) = read(kv, &range, Consistency::Linearizable).await?;
        Ok(Mirror::follow(kv, range, revision, R::load(revision, keys)))
    }

    /// One that begins with what the asked node has, with or without a leader. It is empty until it is
    /// [`loaded`](Mirror::loaded). Call it inside a tokio runtime.
    pub fn start<K: Kv>(kv: &K, range: KeyRange) -> Self {
        Mirror::follow(kv, range, NOT_LOADED, R::default())
    }

    fn follow<K: Kv>(kv: &K, range: KeyRange, revision: Revision, records: R) -> Self {
        let following = Following {
            kv: kv.clone(),
            range: range.clone(),
            records: watch::Sender::new(records),
            reached: watch::Sender::new(revision),
            progress_wanted: Arc::default(),
        };
        let (records, reached) = (following.records.subscribe(), following.reached.subscribe());
        let progress_wanted = following.progress_wanted.clone();
        let task = tokio::spawn(following.run());
        Mirror { records, reached, follower: Arc::new(Follower { range, progress_wanted, task }) }
    }

    /// Looks at the records. Changes wait meanwhile: take what is needed, and work on it afterwards.
    pub fn read<T>(&self, look: impl FnOnce(&R) -> T) -> T {
        look(&self.records.borrow())
    }

    /// Looks now and after every change, until something is found. Cancel-safe.
    pub async fn wait_for<T>(&self, mut look: impl FnMut(&R) -> Option<T>) -> T {
        let mut records = self.records.clone();
        loop {
            if let Some(found) = look(&records.borrow_and_update()) {
                return found;
            }
            if records.changed().await.is_err() {
                // Its runtime has ended: nothing changes any more.
                return std::future::pending().await;
            }
        }
    }

    /// Waits a few seconds at most until the range has been read for the first time.
    pub async fn loaded(&self) -> Result<(), ClientError> {
        self.reach(NOT_LOADED.next()).await
    }

    /// Waits until it has every write that was acknowledged before. That takes a leader, and a Synod or an
    /// etcd from 3.5.13 on: older ones report progress that their watches have not made.
    pub async fn catch_up<K: Kv>(&self, kv: &K) -> Result<(), ClientError> {
        let (header, _) = kv.get(self.follower.range.key.clone()).await?;
        self.reach(header.revision).await
    }

    async fn reach(&self, revision: Revision) -> Result<(), ClientError> {
        let mut reached = self.reached.clone();
        for _ in 0..MOST_ASKED {
            if *reached.borrow() >= revision {
                return Ok(());
            }
            self.follower.progress_wanted.notify_one();
            drop(timeout(PAUSE, reached.wait_for(|reached| *reached >= revision)).await);
        }
        Err(RequestError::ReadTimedOut.into())
    }
}

impl<R> Clone for Mirror<R> {
    fn clone(&self) -> Self {
        let Mirror { records, reached, follower } = self;
        Mirror { records: records.clone(), reached: reached.clone(), follower: follower.clone() }
    }
}

impl Drop for Follower {
    fn drop(&mut self) {
        self.task.abort();
    }
}

struct Following<K, R> {
    kv: K,
    range: KeyRange,
    records: watch::Sender<R>,
    reached: watch::Sender<Revision>,
    progress_wanted: Arc<Notify>,
}

impl<K: Kv, R: Records> Following<K, R> {
    async fn run(self) {
        if *self.reached.borrow() == NOT_LOADED {
            self.load(Consistency::Serializable).await;
        }
        loop {
            let Err(_ended) = self.watch().await;
            sleep(PAUSE).await;
            // History may be gone, or the store another one by now, made of a backup.
            self.load(Consistency::Linearizable).await;
        }
    }

    async fn load(&self, consistency: Consistency) {
        loop {
            if let Ok((revision, keys)) = read(&self.kv, &self.range, consistency).await {
                self.records.send_replace(R::load(revision, keys));
                self.reached.send_replace(revision);
                return;
            }
            sleep(PAUSE).await;
        }
    }

    async fn watch(&self) -> Result<std::convert::Infallible, ClientError> {
        let start_revision = self.reached.borrow().next();
        let spec = WatchSpec { range: self.range.clone(), start_revision, ..WatchSpec::default() };
        let mut watcher = self.kv.watch(spec).await?;
        loop {
            let batch = tokio::select! {
                biased;
                () = self.progress_wanted.notified() => {
                    watcher.ask_progress().await;
                    continue;
                }
                batch = watcher.next() => batch?,
            };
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
    let mut request = RangeRequest { range: range.clone(), limit: PAGE, ..RangeRequest::default() };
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
const PAGE: i64 = 2_000;
const PAUSE: Duration = Duration::from_millis(200);
/// For progress, with a pause after each.
const MOST_ASKED: u32 = 25;
