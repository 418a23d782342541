//! Reads services, drains, tasks and alerts. Without a leader, it uses the nodes' last known state.

use std::time::Duration;

use futures_util::future::join_all;
use synod::alerts::doctor::Diagnostics;
use synod::client::{ClientError, Consistency, Kv, Remote};
use synod::kv::{KeyRange, RangeRequest};
use synod::registry::{Registry, RegistryError, View, keys};
use synod::tasks::Queue;
use synod_tasks::{QueueNames, TASKS_PREFIX};

use super::within;
use crate::cli::connect::Cluster;
use crate::cli::{Outcome, alerts};

pub(super) async fn examine(cluster: &Cluster, all: &mut Diagnostics) -> Outcome {
    let has_leader = all.nodes.iter().any(|node| node.has_leader());
    let best = all.nodes.iter().filter(|one| one.pages.is_ok() && one.has_leader() == has_leader);
    let endpoints: Vec<String> = best.map(|node| node.endpoint.clone()).collect();
    if endpoints.is_empty() {
        return Ok(());
    }
    let (kv, access) = (cluster.connect_to(&endpoints)?, cluster.access.read()?);
    let registry = Registry::new(&kv);
    let view = async {
        if has_leader {
            return registry.view().await;
        }
        let view = View::start(&kv, keys::all());
        Ok(view.loaded().await.map(|()| view)?)
    };
    // Without a leader no router can say anything new, and no drain ends.
    let routers = async { if has_leader { registry.routers(None).await } else { Ok(Vec::new()) } };
    let (view, routers, dead_tasks, board) = tokio::join!(
        within(cluster.timeout, view),
        within(cluster.timeout, routers),
        dead_tasks(&kv, cluster.timeout, has_leader),
        alerts::board(&endpoints, &access, cluster.timeout),
    );
    if let Some(view) = all.record_error("services", view) {
        all.services = view.read(|catalog| catalog.services().clone());
        if has_leader {
            let drains = within(DRAIN + cluster.timeout, stuck_drains(&registry, &view)).await;
            all.drains = all.record_error("drains", drains).unwrap_or_default();
        }
    }
    all.routers = all.record_error("routers", routers).unwrap_or_default();
    all.dead_tasks = all.record_error("tasks", dead_tasks).unwrap_or_default();
    let board = all.record_error("alerts", board).flatten();
    all.board = board.map(|board| board.overview).unwrap_or_default();
    Ok(())
}

/// The drains that do not end while they are watched, and who holds each up.
async fn stuck_drains(
    registry: &Registry<Remote>,
    view: &View,
) -> Result<Vec<(String, Vec<String>)>, ClientError> {
    let mut draining: Vec<_> = view.read(|catalog| catalog.draining().cloned().collect());
    draining.sort_by_key(|listed| std::cmp::Reverse(listed.modified));
    let latest = draining.iter().take(MAX_DRAINS).map(|listed| &listed.instance);
    let mut stuck_drains = Vec::new();
    for end in join_all(latest.map(|one| registry.drained(&one.service, &one.id, DRAIN))).await {
        match end {
            Err(RegistryError::StillInUse { id, routers }) => stuck_drains.push((id, routers)),
            Err(RegistryError::Client(error)) => return Err(error),
            // It is over, one way or another.
            _ => {}
        }
    }
    Ok(stuck_drains)
}

/// Counts the dead tasks of each queue. Those in partitions can be counted only with a leader.
async fn dead_tasks(
    kv: &Remote,
    timeout: Duration,
    has_leader: bool,
) -> Result<Vec<(String, u64)>, String> {
    let first = |range| {
        let request = RangeRequest { range, limit: 1, keys_only: true, ..RangeRequest::default() };
        within(timeout, kv.range(request, Consistency::Serializable))
    };
    let (mut names, mut found) = (QueueNames::new(Consistency::Serializable), Vec::new());
    for _ in 0..=MAX_QUEUES {
        let Some(name) = within(timeout, names.next(kv)).await? else { return Ok(found) };
        let dead = first(KeyRange::prefix(format!("{TASKS_PREFIX}{name}/dead/"))).await?.1.count;
        let partitions = first(KeyRange::one(format!("{TASKS_PREFIX}{name}/partitions"))).await?.1;
        let dead = match Queue::new(kv, &name) {
            Ok(own) if has_leader && partitions.count > 0 => {
                within(timeout, own.counts()).await?.dead
            }
            _ => dead.unsigned_abs(),
        };
        if dead > 0 {
            found.push((name, dead));
        }
    }
    Err(format!("the number of queues exceeds the limit of {MAX_QUEUES} that can be checked"))
}

/// A drain that takes longer hangs.
const DRAIN: Duration = Duration::from_secs(3);
const MAX_DRAINS: usize = 100;
const MAX_QUEUES: usize = 10_000;
