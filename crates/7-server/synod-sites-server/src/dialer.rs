//! Keeps replication running for each link that this site dials, and records why it fails.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use synod_base::lock;
use synod_client::background::{LoopStatus, essential};
use synod_net::log_limit::LogLimit;
use synod_redis::sites::{LocalSite, Site, SiteError, replicate};
use synod_resp::sites::{LinkId, SiteRequest};
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::peer::Peer;
use crate::records::Record;
use crate::remote::RemoteSite;
use crate::server::{POLL_INTERVAL, SitesServer};

/// Replication stops when this future is dropped.
pub(crate) async fn run(server: &SitesServer) {
    let (status, mut running) = (LoopStatus::periodic("site-links"), BTreeMap::new());
    loop {
        status.record(reconcile(server, &mut running).await);
        sleep(POLL_INTERVAL).await;
    }
}

async fn reconcile(
    server: &SitesServer,
    running: &mut BTreeMap<String, RunningLink>,
) -> Result<(), SiteError> {
    let (records, partitions) = (server.records.all().await?, server.local.partitions().await?);
    *lock(&server.certificates) =
        records.iter().flat_map(|(name, record)| record.peer.certificates(name)).collect();
    running.retain(|name, old| {
        records.get(name).is_some_and(|new| new.link == old.link && new.peer == old.peer)
    });
    let mut outdated = Vec::new();
    for (name, mut record) in records {
        let start = || RunningLink::start(&server.local, &record, partitions);
        let link = running.entry(name.clone()).or_insert_with(start);
        let Some(error) = link.outcome().map(Result::err).filter(|new| *new != record.error) else {
            continue;
        };
        match (&error, link.log_limit.pass()) {
            (None, _) => tracing::info!("the link to site {name} works again"),
            (Some(error), Some(_)) => tracing::warn!(error, "the link to site {name} fails"),
            (Some(_), None) => {}
        }
        record.error = error;
        outdated.push((name, record));
    }
    // Last, because a full disk must not keep links from starting.
    for (name, record) in outdated {
        server.records.update(&name, &record).await?;
    }
    Ok(())
}

struct RunningLink {
    link: LinkId,
    peer: Peer,
    /// One for each partition and direction.
    outcomes: Vec<LastOutcome>,
    log_limit: LogLimit,
    _tasks: JoinSet<Infallible>,
}

impl RunningLink {
    fn start(local: &LocalSite, record: &Record, partitions: u32) -> Self {
        let (link, peer) = (record.link, record.peer.clone());
        let (mut tasks, mut outcomes) = (JoinSet::new(), Vec::new());
        let remote = RemoteSite::new(&peer).map(Arc::new);
        for partition in 0..partitions {
            let both = <[LastOutcome; 2]>::default();
            outcomes.extend(both.clone());
            match remote.clone() {
                Ok(remote) => {
                    let task = exchange(local.clone(), remote, link, partition, both);
                    tasks.spawn(essential("site-links", task));
                }
                Err(error) => both[0].set(Err(error)),
            }
        }
        RunningLink { link, peer, outcomes, log_limit: LogLimit::new(), _tasks: tasks }
    }

    /// The first error. `None` if there is none, but not every direction has copied a batch yet.
    fn outcome(&self) -> Option<Result<(), String>> {
        match self.outcomes.iter().find_map(|last| lock(&last.0).clone()?.err()) {
            Some(error) => Some(Err(error.to_string().chars().take(MAX_ERROR_CHARS).collect())),
            None => self.outcomes.iter().all(|last| lock(&last.0).is_some()).then_some(Ok(())),
        }
    }
}

async fn exchange(
    local: LocalSite,
    remote: Arc<RemoteSite>,
    link: LinkId,
    partition: u32,
    [sent, received]: [LastOutcome; 2],
) -> Infallible {
    // A restored cluster has the record but not the link, and must not contact the other site.
    while let Err(error) = local.call(partition, SiteRequest::Cursor(link)).await {
        sent.set(Err(error));
        sleep(RETRY_DELAY).await;
    }
    tokio::select! {
        never = replicate(&local, &*remote, link, partition, |last| sent.set(last)) => never,
        never = replicate(&*remote, &local, link, partition, |last| received.set(last)) => never,
    }
}

#[derive(Clone, Default)]
struct LastOutcome(Arc<Mutex<Option<Result<(), SiteError>>>>);

impl LastOutcome {
    fn set(&self, outcome: Result<(), SiteError>) {
        *lock(&self.0) = Some(outcome);
    }
}

const RETRY_DELAY: Duration = Duration::from_secs(2);
/// The other site chooses the text.
const MAX_ERROR_CHARS: usize = 1000;
