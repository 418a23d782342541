//! Keeps commits in order for a reader whose views open at slightly different times.
//!
//! A commit waits for the *windows* that it finds open. So if a view has the commit, then it began before the
//! window did, and everything that preceded it is in all views. A commit that waits too long invalidates the
//! window instead. `window_locks.rs` extends this to the commits of other routers.

use std::sync::Arc;
use std::time::Duration;

use synod_sql::ShardId;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

use super::window_locks::SharedWindow;
use crate::Router;

#[derive(Clone)]
pub(crate) struct Windows(watch::Sender<Vec<Arc<Entry>>>);

struct Entry {
    /// `None` for all, including those that are not distributed.
    tables: Option<u64>,
    deadline: Instant,
}

/// The time from before a reader's first view until after its last.
pub(crate) struct Window {
    windows: Windows,
    entry: Arc<Entry>,
    shared: Option<SharedWindow>,
}

impl Default for Windows {
    fn default() -> Self {
        Windows(watch::Sender::new(Vec::new()))
    }
}

impl Router {
    pub(crate) async fn open_window(
        &self,
        shards: &[ShardId],
        tables: Option<u64>,
        max_delay: Duration,
    ) -> Window {
        let shared = match shards.len() > 1 && self.shares_windows() {
            true => Some(Box::pin(self.window_locks.open(shards, max_delay)).await),
            false => None,
        };
        let entry = Arc::new(Entry { tables, deadline: Instant::now() + max_delay });
        self.windows.0.send_modify(|all| all.push(entry.clone()));
        Window { windows: self.windows.clone(), entry, shared }
    }
}

impl Windows {
    pub fn is_empty(&self) -> bool {
        self.0.borrow().is_empty()
    }

    /// Precedes a commit to the tables with these bits.
    pub async fn wait(&self, written: u64) {
        let (mut found, mut receiver) = (self.0.borrow().clone(), self.0.subscribe());
        found.retain(|entry| entry.tables.is_none_or(|tables| tables & written != 0));
        for entry in found {
            let closed = receiver.wait_for(|all| !all.iter().any(|it| Arc::ptr_eq(it, &entry)));
            if timeout_at(entry.deadline, closed).await.is_err() {
                self.remove(&entry);
            }
        }
    }

    fn remove(&self, entry: &Arc<Entry>) -> bool {
        self.0.send_if_modified(|all| {
            let count = all.len();
            all.retain(|it| !Arc::ptr_eq(it, entry));
            all.len() < count
        })
    }
}

impl Window {
    /// Closes it at once. The result is false if a commit on these shards may not have waited for it.
    pub fn close(&self, shards: &[ShardId]) -> impl Future<Output = bool> {
        let is_valid = self.windows.remove(&self.entry);
        self.shared.iter().for_each(SharedWindow::close);
        async move {
            match &self.shared {
                Some(shared) if is_valid && shards.len() > 1 => shared.has_covered(shards).await,
                _ => is_valid,
            }
        }
    }
}

impl Drop for Window {
    fn drop(&mut self) {
        self.windows.remove(&self.entry);
    }
}

/// For a reader that has no better way to try again.
pub(crate) const MAX_DELAY: Duration = Duration::from_secs(5);
