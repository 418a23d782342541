//! The work for feeds that one node does: initial scans, deletions, and the feeds of key prefixes.
//!
//! It is safe if a former leader continues for a while.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use synod_client::Consistency;
use synod_client::background::LoopStatus;
use synod_client::single_node::while_leader;
use synod_tables::{Feed, FeedSource, FeedState};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::sleep;

use crate::relay::{RETRY_BACKOFF, Relay};

impl Relay {
    /// Runs forever, and acts while the node leads the coordination group. It need not run before the cluster
    /// has a feed.
    pub async fn supervise_feeds(self: Arc<Self>) {
        loop {
            while_leader(self.router.store().node(), Box::pin(self.follow_catalog())).await;
        }
    }

    /// Starts a feed's task again whenever its record changes.
    async fn follow_catalog(self: &Arc<Self>) {
        let (mut tasks, mut started) =
            (JoinSet::new(), BTreeMap::<u32, (Feed, AbortHandle)>::new());
        let status = LoopStatus::periodic("feeds");
        loop {
            let feeds = self.router.feeds(None, Consistency::Serializable).await;
            if let Some(feeds) = status.record(feeds) {
                for (_, (_, task)) in started.extract_if(.., |_, (old, _)| !feeds.contains(old)) {
                    task.abort();
                }
                for feed in feeds {
                    let start = || (feed.clone(), tasks.spawn(self.clone().serve(feed.clone())));
                    started.entry(feed.id).or_insert_with(start);
                }
            }
            while let Some(ended) = tasks.try_join_next() {
                assert!(!ended.is_err_and(|error| error.is_panic()), "a feed's task has panicked");
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn serve(self: Arc<Self>, feed: Feed) {
        self.used.notify_one();
        match (&feed.settings.source, feed.state) {
            (FeedSource::Table(_), FeedState::Streaming) => {}
            (FeedSource::Table(_), _) | (_, FeedState::Deleting) => {
                let (status, mut backoff) = (LoopStatus::new("feeds"), RETRY_BACKOFF);
                while let Err(error) = self.router.finish_feed_change(&feed).await {
                    status.fail(format!("cannot start or delete feed {}: {error}", feed.name));
                    sleep(backoff.next_delay()).await;
                }
            }
            (FeedSource::Prefix(prefix), _) => self.run_key_feed(&feed, prefix).await,
        }
    }
}

const POLL_INTERVAL: Duration = Duration::from_millis(250);
