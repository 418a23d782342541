//! Under load, lets the input that has already reached this node join the next turn.
//!
//! The first request of a burst wakes the loop while the others are still being parsed. A turn for it alone
//! costs a sync, frames and a task. Nothing here waits for input that has not arrived.
//!
//! While requests arrive one at a time, the loop skips this and sends each reply as early as it can.

use std::time::Duration;

use tokio::task::yield_now;
use tokio::time::timeout;

use super::{NodeLoop, Wake};

impl NodeLoop {
    /// After a request has woken the loop: waits until a network thread has run its ready tasks, or for any
    /// event other than a request.
    pub(super) async fn gather_requests(&mut self, stop: impl Future, timer: impl Future) -> Wake {
        self.lone_requests += 1;
        if self.has_lone_client() && !self.lone_requests.is_multiple_of(LONE_REQUESTS) {
            return Wake::Gathered;
        }
        let is_busy = self.last_reply_count >= BUSY_REQUESTS;
        let Some(thread) = is_busy.then(|| self.network_threads.next_runtime()).flatten() else {
            yield_now().await;
            return Wake::Gathered;
        };
        let has_run = timeout(MAX_WAIT, thread.spawn(yield_now()));
        tokio::select! {
            biased;
            wake = self.wait(stop, timer, false) => wake,
            _ = has_run => Wake::Gathered,
        }
    }

    /// Whether the turn's reply should leave first, so that its entry is applied while the client reads it.
    pub(super) fn should_reply_before_tasks(&self) -> bool {
        self.has_lone_client()
            && self.effects.replies.len() == 1
            && self.effects.log.is_empty()
            && self.node.has_partition_work()
    }

    fn has_lone_client(&self) -> bool {
        self.lone_requests >= LONE_REQUESTS && self.last_reply_count == 1
    }
}

/// After this many, only one request in as many looks for others.
const LONE_REQUESTS: u64 = 8;

const BUSY_REQUESTS: usize = 8;

/// For a network thread that is occupied with something long.
const MAX_WAIT: Duration = Duration::from_millis(1);
