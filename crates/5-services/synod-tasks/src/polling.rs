//! [`LongPoll`]: the waits between the claims of a consumer that found no task. The deadline never interrupts
//! a claim, whose tasks would then be held without the consumer's knowledge.

use std::time::Duration;

use synod_base::{Backoff, Revision};
use synod_client::{Kv, WatchSpec, Watcher};
use synod_request::kv::KeyRange;
use synod_request::tasks::{Answer, Query};
use synod_tables::Listener;
use tokio::time::{Instant, sleep, sleep_until};

use crate::keys::KeyKind;
use crate::partitions::POLL_BACKOFF;
use crate::queue::{Queue, TaskError};
use crate::txn::read_keys;
use crate::worker::MAINTENANCE_INTERVAL;

pub(crate) struct LongPoll<'a, K: Kv> {
    queue: &'a Queue<K>,
    deadline: Instant,
    watcher: Option<Watcher>,
    /// Between the polls of the partitions.
    backoff: Backoff,
    listener: Option<Listener>,
}

impl<'a, K: Kv> LongPoll<'a, K> {
    pub fn new(queue: &'a Queue<K>, deadline: Instant) -> Self {
        let listener = queue.partitions.listen();
        LongPoll { queue, deadline, watcher: None, backoff: POLL_BACKOFF, listener }
    }

    /// Returns true when another claim may succeed, and false after the deadline.
    pub async fn wait(&mut self) -> Result<bool, TaskError> {
        if Instant::now() >= self.deadline {
            return Ok(false);
        }
        let Queue { kv, keys, .. } = self.queue;
        let Some(watcher) = &mut self.watcher else {
            // The limits and the results of named tasks sort between the two.
            let range =
                KeyRange { key: keys.range(KeyKind::Later).key, ..keys.range(KeyKind::Ready) };
            self.watcher =
                Some(kv.watch(WatchSpec { range, no_delete: true, ..WatchSpec::default() }).await?);
            return Ok(true);
        };
        let wake_at = self.deadline.min(Instant::now() + idle_time(self.queue).await?);
        let count = self.queue.partition_count().await?;
        let in_partitions =
            poll_partitions(self.queue, count, &mut self.backoff, self.listener.as_ref());
        tokio::select! {
            biased;
            event = watcher.next() => {
                self.backoff = POLL_BACKOFF;
                if event.is_err() {
                    self.watcher = None;
                    sleep(SHORT_INTERVAL).await;
                }
            }
            () = sleep_until(wake_at) => {}
            () = in_partitions => {}
        }
        Ok(true)
    }
}

/// Completes when a partition has a due task. The next claim reports a partition that does not respond.
async fn poll_partitions<K: Kv>(
    queue: &Queue<K>,
    count: u32,
    backoff: &mut Backoff,
    listener: Option<&Listener>,
) {
    if count == 0 {
        return std::future::pending().await;
    }
    let mut next_due_ms = u64::MAX;
    loop {
        let until_due = Duration::from_millis(next_due_ms.saturating_sub(queue.now()));
        let pause = backoff.next_delay().min(until_due);
        match listener {
            Some(listener) => listener.pause(pause).await,
            None => sleep(pause).await,
        }
        next_due_ms = u64::MAX;
        for answer in queue.partitions.read_all(count, Query::Status).await {
            match answer {
                Ok(Answer::Status(status)) if status.has_due_task(queue.now()) => return,
                Ok(Answer::Status(status)) => {
                    next_due_ms = next_due_ms.min(status.next_due_ms.unwrap_or(u64::MAX));
                }
                _ => {}
            }
        }
    }
}

/// How soon a task in the keys may become available without an event.
async fn idle_time<K: Kv>(queue: &Queue<K>) -> Result<Duration, TaskError> {
    let first = |kind| read_keys(&queue.kv, queue.keys.range(kind), Revision(0), 1);
    if !first(KeyKind::Ready).await?.is_empty() {
        // The queue's limits hold it back.
        return Ok(SHORT_INTERVAL);
    }
    let due_ms = first(KeyKind::Later).await?.pop().and_then(|key| queue.keys.due_ms(&key));
    let until_due = Duration::from_millis(due_ms.unwrap_or(u64::MAX).saturating_sub(queue.now()));
    Ok(until_due.clamp(SHORT_INTERVAL, MAINTENANCE_INTERVAL))
}

const SHORT_INTERVAL: Duration = Duration::from_millis(50);
