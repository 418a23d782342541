//! [`Repairs`]: starts a repair for each replica with damaged segment files, and repeats it until the replica
//! is intact. A replica whose state is unreadable asks its group for a snapshot by itself.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use synod_base::{GroupId, NodeId};
use synod_client::background::{LoopStatus, catch_panic};
use synod_request::repair::{Quarantine, RepairCall};
use tokio::sync::Semaphore;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, sleep};

use crate::overview::Overview;
use crate::router::Router;

/// The replicas that are quarantined.
pub(super) type Quarantined = BTreeSet<(NodeId, GroupId)>;

pub(super) struct Repairs {
    tasks: JoinSet<()>,
    running: BTreeMap<(NodeId, GroupId), AbortHandle>,
    /// Outlasts the attempts, until the quarantine ends.
    statuses: BTreeMap<(NodeId, GroupId), Arc<LoopStatus>>,
    permits: Arc<Semaphore>,
}

impl Default for Repairs {
    fn default() -> Self {
        let permits = Arc::new(Semaphore::new(MAX_CONCURRENT_REPAIRS));
        Repairs {
            tasks: JoinSet::new(),
            running: BTreeMap::new(),
            statuses: BTreeMap::new(),
            permits,
        }
    }
}

impl Repairs {
    pub async fn round(&mut self, router: &Router, overview: &Overview) -> Quarantined {
        while self.tasks.try_join_next().is_some() {}
        self.running.retain(|_, task| !task.is_finished());
        let mut quarantined = Quarantined::new();
        for (node, quarantine) in router.quarantines(overview).await {
            quarantined.insert((node, quarantine.group));
            self.running.entry((node, quarantine.group)).or_insert_with(|| {
                let (router, permits) = (router.clone(), self.permits.clone());
                let status = self.statuses.entry((node, quarantine.group));
                let status = status.or_insert_with(|| Arc::new(LoopStatus::new("repairs")));
                let status = Arc::downgrade(status);
                let replica = format!("group {} on {}", quarantine.group, overview.name(node));
                // Its own file comes last. An operator may have put it back.
                let mut sources = overview.responding();
                synod_base::sort::by_key(&mut sources, |source| *source == node);
                self.tasks.spawn(async move {
                    let (permit, started_at) = (permits.acquire().await, Instant::now());
                    let _attempt = status.upgrade().map(|own| own.long_attempt());
                    let result = catch_panic(repair(&router, node, quarantine, &sources))
                        .await
                        .unwrap_or_else(|panic| Err(panic.to_string()));
                    drop(permit);
                    if let Some(status) = status.upgrade() {
                        status.record(result.as_ref().map_err(|why| format!("{replica}: {why}")));
                    }
                    if result.is_err() {
                        let pause = started_at.elapsed() * BACKOFF_FACTOR;
                        sleep(pause.clamp(MIN_BACKOFF, MAX_BACKOFF)).await;
                    }
                })
            });
        }
        self.statuses.retain(|replica, _| quarantined.contains(replica));
        quarantined
    }
}

/// Returns the first error. A file that fails does not stop the others.
async fn repair(
    router: &Router,
    node: NodeId,
    Quarantine { group, files, .. }: Quarantine,
    sources: &[NodeId],
) -> Result<(), String> {
    let (mut patched, mut result) = (Vec::new(), Ok(()));
    for &(file, whole) in &files {
        let is_patched = match router.find_source(sources, group, (file, whole)).await {
            Ok(Some(source)) => router.patch_file(node, group, file, &source).await,
            other => other.map(|_| false),
        };
        match is_patched {
            Ok(true) => patched.push(file),
            Ok(false) => result = result.and(Err("found no intact copy of a file".to_owned())),
            Err(error) => result = result.and(Err(error.to_string())),
        }
    }
    // They are finished together, so that they wait for the same sync.
    for file in patched {
        let finished = router.complete_on_replica(node, group, RepairCall::Finish { file }).await;
        result = result.and(finished.map_err(|error| error.to_string()));
    }
    result
}

const MAX_CONCURRENT_REPAIRS: usize = 4;
/// Each attempt reads the files again, so the pause after a failure grows with their size.
const BACKOFF_FACTOR: u32 = 5;
const MIN_BACKOFF: Duration = Duration::from_secs(2);
const MAX_BACKOFF: Duration = Duration::from_secs(30);
