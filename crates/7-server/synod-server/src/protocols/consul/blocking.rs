//! Blocking queries. When the records change, one task checks each topic that has waiters, and wakes only
//! those whose topic has changed. Nothing runs while idle.

use std::collections::BTreeMap;
use std::sync::Mutex;

use synod_api::consul::{ApiError, Query, WatchTarget};
use synod_base::{Revision, lock};
use synod_client::mirror::Mirror;
use tokio::sync::{Semaphore, SemaphorePermit, watch};
use tokio::time::{Instant, sleep_until};

/// Those who wait for something in one mirror.
pub(super) struct BlockingQueries<T: WatchTarget> {
    mirror: Mirror<T::Records>,
    topics: Mutex<BTreeMap<T, watch::Sender<()>>>,
    permits: Semaphore,
    stop: watch::Receiver<bool>,
}

/// One of them. It is dropped when its caller leaves.
pub(super) struct Wait<'a, T: WatchTarget> {
    waiting: &'a BlockingQueries<T>,
    topic: &'a T,
    moved: watch::Receiver<()>,
    seen: Revision,
    deadline: Instant,
    _permit: SemaphorePermit<'a>,
}

impl<T: WatchTarget> BlockingQueries<T> {
    pub(super) fn new(mirror: Mirror<T::Records>, stop: watch::Receiver<bool>) -> Self {
        BlockingQueries {
            mirror,
            topics: Mutex::default(),
            permits: Semaphore::new(MAX_WAITS),
            stop,
        }
    }

    /// Wakes them, for ever.
    pub(super) async fn run(&self) {
        let mut since = Revision(0);
        let wake = |records: &T::Records| {
            for (topic, moved) in lock(&self.topics).iter() {
                if topic.has_changed(records, since) {
                    moved.send_replace(());
                }
            }
            since = T::latest(records);
            None
        };
        self.mirror.wait_for(wake).await
    }

    pub(super) fn index(&self, topic: &T) -> Revision {
        self.mirror.read(|records| topic.index(records))
    }

    /// `None` if there is something that the asker has not seen. One whose index is from the future, from
    /// before a restore say, is told of the next change all the same.
    pub(super) fn unless_new<'a>(
        &'a self,
        topic: &'a T,
        query: &Query,
    ) -> Result<Option<Wait<'a, T>>, ApiError> {
        let (seen, _well_formed) = (query.index()?, query.wait()?);
        let is_new = seen == 0 || self.index(topic).0.unsigned_abs() > seen;
        if is_new { Ok(None) } else { self.begin(topic, query).map(Some) }
    }

    /// For changes from now on.
    pub(super) fn begin<'a>(
        &'a self,
        topic: &'a T,
        query: &Query,
    ) -> Result<Wait<'a, T>, ApiError> {
        let full = |_| {
            ApiError::new(
                429,
                format!("The limit of {MAX_WAITS} concurrent blocking queries is reached"),
            )
        };
        let _permit = self.permits.try_acquire().map_err(full)?;
        // Those who began together are not to come back together.
        let deadline = Instant::now() + query.wait()?.mul_f64(1.0 + fastrand::f64() / 16.0);
        let moved = lock(&self.topics).entry(topic.clone()).or_default().subscribe();
        Ok(Wait { waiting: self, topic, moved, seen: self.index(topic), deadline, _permit })
    }
}

impl<T: WatchTarget> Wait<'_, T> {
    /// False when the time is over, or the server stops. Cancel-safe.
    pub(super) async fn changed(&mut self) -> bool {
        let mut stop = self.waiting.stop.clone();
        loop {
            tokio::select! {
                biased;
                () = sleep_until(self.deadline) => return false,
                _ = stop.wait_for(|stop| *stop) => return false,
                _ = self.moved.changed() => {}
            }
            let now = self.waiting.index(self.topic);
            if std::mem::replace(&mut self.seen, now) != now {
                return true;
            }
        }
    }
}

impl<T: WatchTarget> Drop for Wait<'_, T> {
    fn drop(&mut self) {
        let mut topics = lock(&self.waiting.topics);
        if topics.get(self.topic).is_some_and(|moved| moved.receiver_count() == 1) {
            topics.remove(self.topic);
        }
    }
}

/// For the registry, and as many for keys and sessions.
const MAX_WAITS: usize = 8192;
