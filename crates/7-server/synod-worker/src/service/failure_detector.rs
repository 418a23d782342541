//! Detects the exit of a worker's process immediately, whereas its lease takes seconds to expire.
//!
//! Workers form a ring ordered by ID, and each keeps idle TCP connections to the next two. When a process
//! exits, its kernel closes the connection and refuses new ones, and a neighbour then revokes its lease. This
//! is only an optimization: a dead machine refuses nothing, and its lease expires. A false positive is safe,
//! because a live worker that loses its lease registers again. Refusals from a port that never accepted a
//! connection (another network, a firewall) are ignored.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::time::Duration;

use synod_base::address::host_and_port;
use synod_base::{LeaseId, Revision};
use synod_client::{ClientError, Kv};
use synod_jobs::cluster::{View, WorkerId};
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;
use tokio::task::{AbortHandle, JoinSet};

use crate::failpoints::Failpoints;

/// One of the next in the ring.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Neighbour {
    id: WorkerId,
    /// The revision of its registration. A worker that registers again counts as a new neighbour.
    created: Revision,
    /// `host:port`.
    address: String,
    node: String,
}

/// The monitored neighbours, with one task for each.
#[derive(Default)]
pub(super) struct FailureDetector {
    /// Aborted on drop.
    tasks: JoinSet<()>,
    by_neighbour: BTreeMap<Neighbour, AbortHandle>,
}

impl FailureDetector {
    /// Monitors the worker's current neighbours, keeping the state of those already monitored.
    pub(super) fn monitor<K: Kv>(
        &mut self,
        id: &WorkerId,
        view: &View,
        kv: &K,
        failpoints: &Failpoints,
    ) {
        let now: Vec<Neighbour> = neighbours_of(id, view).collect();
        self.by_neighbour.retain(|neighbour, task| {
            let stays = now.contains(neighbour);
            if !stays {
                task.abort();
            }
            stays
        });
        for neighbour in now {
            self.by_neighbour.entry(neighbour).or_insert_with_key(|neighbour| {
                let (kv, neighbour, failpoints) =
                    (kv.clone(), neighbour.clone(), failpoints.clone());
                self.tasks.spawn(async move {
                    until_its_process_ends(&neighbour, &failpoints).await;
                    end_lease(&kv, &neighbour).await;
                })
            });
        }
        while self.tasks.try_join_next().is_some() {}
    }
}

/// A worker's successors in the ring. There are two, so that two simultaneous failures are both detected.
fn neighbours_of(id: &WorkerId, view: &View) -> impl Iterator<Item = Neighbour> {
    let behind = view.workers.iter().filter(move |(other, _)| *other > id);
    let before = view.workers.iter().take_while(move |(other, _)| *other < id);
    behind.chain(before).take(MONITORED_NEIGHBOURS).map(|(id, worker)| Neighbour {
        id: id.clone(),
        created: worker.created,
        // These connections carry no data, so they need no TLS.
        address: host_and_port(&worker.record.address).to_owned(),
        node: worker.record.node.clone(),
    })
}

/// Resolves when a port that has taken connections refuses them, twice in a row.
async fn until_its_process_ends(neighbour: &Neighbour, failpoints: &Failpoints) {
    let (mut has_answered, mut refused) = (false, 0);
    while refused < REFUSALS {
        match tokio::time::timeout(CONNECT_TIMEOUT, TcpStream::connect(&neighbour.address)).await {
            Ok(Ok(stream)) => {
                (has_answered, refused) = (true, 0);
                failpoints.monitors(&neighbour.node);
                until_it_closes(stream).await;
            }
            Ok(Err(error)) if has_answered && error.kind() == ErrorKind::ConnectionRefused => {
                refused += 1;
                failpoints.misses(&neighbour.node, neighbour.created);
            }
            _ => {
                refused = 0;
                failpoints.misses(&neighbour.node, neighbour.created);
                tokio::time::sleep(UNREACHABLE_PAUSE).await;
            }
        }
        tokio::time::sleep(PAUSE).await;
    }
}

async fn until_it_closes(mut stream: TcpStream) {
    // No data is expected; discard any that arrives.
    let mut ignored = [0; 64];
    while let Ok(1..) = stream.read(&mut ignored).await {}
}

/// Retries until it succeeds: the same failure may have caused a leader election in the store.
async fn end_lease<K: Kv>(kv: &K, neighbour: &Neighbour) {
    loop {
        match try_end_lease(kv, neighbour).await {
            Ok(ended) => {
                if ended {
                    let node = &neighbour.node;
                    tracing::warn!(
                        "jobs: the process of worker {node} exited; its tasks will be reassigned"
                    );
                }
                return;
            }
            Err(error) => {
                tracing::debug!("jobs: cannot revoke the lease of a dead worker: {error}")
            }
        }
        tokio::time::sleep(PAUSE).await;
    }
}

async fn try_end_lease<K: Kv>(kv: &K, neighbour: &Neighbour) -> Result<bool, ClientError> {
    let (_, registration) = kv.get(neighbour.id.key()).await?;
    let registration = registration.filter(|found| found.create_revision == neighbour.created);
    let lease = registration.map(|found| found.lease).filter(|lease| *lease != LeaseId::NONE);
    let Some(lease) = lease else { return Ok(false) };
    match kv.lease_revoke(lease).await {
        Ok(_) => Ok(true),
        Err(error) if error.is_lease_not_found() => Ok(false),
        Err(error) => Err(error),
    }
}

/// How many neighbours each worker has.
const MONITORED_NEIGHBOURS: usize = 2;
/// A single refusal may only mean that the port is being reopened.
const REFUSALS: u32 = 2;
/// The delay before reconnecting to a neighbour.
const PAUSE: Duration = Duration::from_millis(100);
/// Before a port that cannot be reached is tried again.
const UNREACHABLE_PAUSE: Duration = Duration::from_secs(1);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
