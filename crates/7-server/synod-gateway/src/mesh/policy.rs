//! Follows a service's rules on several nodes at once. A client needs seconds to notice that its node hangs,
//! and a denial must not wait for that. Without any node, the last rules stay in force.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use synod_base::{Revision, lock};
use synod_client::background::{LoopStatus, essential};
use synod_client::{ClientError, Kv, Remote, WatchSpec};
use synod_request::kv::KeyRange;
use synod_routing::mesh::rules::{POLICY_PREFIX, Policy};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use super::MemberOptions;
use crate::key_service::KeyError;

struct Follower {
    service: String,
    policy: watch::Sender<Policy>,
    /// The revision of `policy`, and when it arrived.
    newest: Mutex<(Revision, Instant)>,
    /// Shared by all nodes, because one is enough.
    status: LoopStatus,
}

/// Reads the policy, and keeps it current until the runtime ends.
pub(super) async fn follow(options: &MemberOptions) -> Result<watch::Sender<Policy>, KeyError> {
    let reads = options.nodes.iter().map(|node| Box::pin(Policy::read(node, &options.service)));
    let first = futures_util::future::select_ok(reads).await;
    let ((revision, first), _) = first.map_err(|error| KeyError::reading(POLICY_PREFIX, &error))?;
    let follower = Arc::new(Follower {
        service: options.service.clone(),
        policy: watch::Sender::new(first),
        status: LoopStatus::new("mesh-rules"),
        newest: Mutex::new((revision, Instant::now())),
    });
    for node in &options.nodes {
        tokio::spawn(essential("mesh-rules", follower.clone().run(node.clone())));
    }
    Ok(follower.policy.clone())
}

impl Follower {
    async fn run(self: Arc<Self>, node: Remote) {
        let mut has_warned = false;
        loop {
            let Ok(Err(error)) =
                timeout(REFRESH_INTERVAL, Box::pin(self.read_and_wait(&node))).await
            else {
                has_warned = false;
                continue;
            };
            self.status.fail_after(2 * REFRESH_INTERVAL, &error);
            if !std::mem::replace(&mut has_warned, true) {
                tracing::warn!("mesh: cannot follow the rules on one node: {error}");
            }
            sleep(RETRY_DELAY).await;
        }
    }

    /// Returns when the policy that it has read is outdated.
    async fn read_and_wait(&self, node: &Remote) -> Result<(), ClientError> {
        let began = Instant::now();
        let (revision, policy) = Policy::read(node, &self.service).await?;
        self.offer(began, revision, &policy);
        self.status.succeed();
        let (range, start_revision) = (KeyRange::prefix(POLICY_PREFIX), revision.next());
        let mut watcher =
            node.watch(WatchSpec { range, start_revision, ..WatchSpec::default() }).await?;
        loop {
            let events = watcher.next().await?.events;
            if events.iter().any(|one| Policy::depends_on(&self.service, &one.event.kv.key)) {
                return Ok(());
            }
        }
    }

    /// Reads that overlap are ordered by revision. A later read wins even with a lower one, which means that
    /// the cluster was restored from a backup.
    fn offer(&self, began: Instant, revision: Revision, policy: &Policy) {
        let mut newest = lock(&self.newest);
        if revision > newest.0 || began > newest.1 {
            *newest = (revision, Instant::now());
            self.policy.send_if_modified(|own| std::mem::replace(own, policy.clone()) != *policy);
        }
    }
}

/// After a restore, a watch would wait for a revision that is far ahead.
const REFRESH_INTERVAL: Duration = Duration::from_secs(15);
const RETRY_DELAY: Duration = Duration::from_millis(250);
