//! What each node does for the link: set it up, replicate, run a client, and check convergence.
//!
//! - `site-refused`: replication is refused although there is space, as it is after a sent change was lost.
//! - `tables-settle`: the sites stay different, or keep elements after all keys were deleted.

use std::collections::BTreeSet;

use fastrand::Rng;
use synod_base::NodeId;
use synod_redis::sites::{LocalSite, Site, SiteError, SiteStatus, declare, link, name, replicate};
use synod_resp::sites::LinkId;
use tokio::task::JoinSet;

use super::clients::{Client, PREFIX};
use super::history::Side;
use super::peer::Peer;
use crate::run::tables::checker::Shared;
use crate::run::tables::redis::Endpoint;
use crate::run::tables::redis::connection::{CommandResult, Connection};
use crate::run::tables::work::pause;

/// Coverage counters: each event must occur in some seed.
pub const COUNTED: &str = "site_reads site_writes site_transactions site_syncs site_awaits \
    site_tokens site_batches site_cuts";

/// Runs in a node's process until the sites have converged.
pub(in crate::run::tables) async fn start(
    endpoint: Endpoint,
    node: NodeId,
    peer: Peer,
    mut rng: Rng,
) {
    let (local, checker) = (LocalSite::new(endpoint.router.clone(), node), &endpoint.checker);
    set_unfinished(checker, Some("the clients of the sites have not finished".into()));
    let partitions = loop {
        match set_up(&local, &peer, checker, rng.fork()).await {
            Ok(partitions @ 1..) => break partitions,
            Ok(0) => {}
            Err(error) => require_not_refused(checker, &error),
        }
        pause(&mut rng, 300).await;
    };
    let mut replicators = JoinSet::new();
    for partition in (0..partitions).filter(|_| node == CHECKING_NODE || rng.bool()) {
        replicators.spawn(run_replicator(local.clone(), peer.clone(), partition, checker.clone()));
        replicators.spawn(run_replicator(peer.clone(), local.clone(), partition, checker.clone()));
    }
    let mut client = Client { redis: Connection::new(&endpoint), peer, rng };
    client.run().await;
    if node == CHECKING_NODE {
        check_convergence(&mut client, &local, checker).await;
    }
    if let Some(Err(panic)) = replicators.try_join_next() {
        std::panic::resume_unwind(panic.into_panic());
    }
}

/// Returns the number of partitions, which is 0 until there is a table.
async fn set_up(
    local: &LocalSite,
    peer: &Peer,
    checker: &Shared,
    rng: Rng,
) -> Result<u32, SiteError> {
    let partitions = local.partitions().await?;
    if partitions > 0 && !checker.open().observations.sites.is_linked {
        peer.create(partitions, checker.clone(), rng);
        name(local, "cluster").await?;
        name(peer, "peer").await?;
        declare(&[peer], &BTreeSet::from([PREFIX.into()])).await?;
        link(local, peer, LINK).await?;
        checker.open().observations.sites.is_linked = true;
    }
    Ok(partitions)
}

async fn run_replicator(from: impl Site, to: impl Site, partition: u32, checker: Shared) {
    let report = |outcome| match outcome {
        Ok(()) => checker.open().count("site_batches"),
        Err(error) => require_not_refused(&checker, &error),
    };
    match replicate(&from, &to, LINK, partition, report).await {}
}

fn require_not_refused(checker: &Shared, error: &SiteError) {
    let is_temporary = !matches!(error, SiteError::Refused(why) if !why.contains("out of space"));
    checker.open().require(is_temporary, "site-refused", || error.to_string());
}

async fn check_convergence(client: &mut Client, local: &LocalSite, checker: &Shared) {
    while checker.open().observations.connections > 1 {
        pause(&mut client.rng, 500).await;
    }
    while let outcome @ (Ok(Some(_)) | Err(_)) = differing_key(client).await {
        set_unfinished(checker, Some(format!("the sites differ: {outcome:?}")));
        pause(&mut client.rng, 1_000).await;
    }
    for key in client.keys() {
        let side = if client.rng.bool() { Side::Cluster } else { Side::Peer };
        while client.delete(side, &[key]).await.is_err() {}
    }
    loop {
        let left = [rows_left(local).await, rows_left(&client.peer).await];
        if left == [Ok(0), Ok(0)] {
            return set_unfinished(checker, None);
        }
        set_unfinished(checker, Some(format!("elements and tombstones remain: {left:?}")));
        pause(&mut client.rng, 1_000).await;
    }
}

async fn differing_key(client: &mut Client) -> CommandResult<Option<u64>> {
    client.sync().await?;
    client.move_to_cluster().await?;
    for key in client.keys() {
        if client.read(Side::Cluster, key).await? != client.read(Side::Peer, key).await? {
            return Ok(Some(key));
        }
    }
    Ok(None)
}

async fn rows_left(site: &dyn Site) -> Result<u64, SiteError> {
    let status = SiteStatus::read(site).await?;
    Ok(status.partitions.iter().map(|own| own.elements + own.tombstones).sum())
}

fn set_unfinished(checker: &Shared, why: Option<String>) {
    checker.open().observations.sites.unfinished = why;
}

/// All nodes use the same ID, so that they can set up the link concurrently.
const LINK: LinkId = 1;
const CHECKING_NODE: NodeId = NodeId(1);
