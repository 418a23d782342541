//! Checks that the cluster converges after healing: each partition is only on its assigned nodes and runs
//! its table's protocol, its replicas are equal, no transaction is open, and a scan finds every stored row.

use std::collections::BTreeSet;
use std::time::Duration;

use synod_client::NodeHandle;
use synod_node::Member;
use synod_tables::{Overview, Router, TableError, Tables};

use super::checker::Shared;
use super::corruption::unrepaired;
use super::damage::allow_once_replicated;
use super::redis::Endpoint;
use super::work::{TABLES, audit, scan};
use super::{deletions, feeds, files, indexes, queue, topics};

/// Whose data the last check reads.
pub(super) enum Workload {
    /// With the relay, in a run that has feeds.
    Rows(Option<std::sync::Arc<synod_feeds::Relay>>),
    Redis(Endpoint),
    RedisMove(Endpoint),
    RedisAsync(Endpoint),
    Topics,
    Tasks(Box<queue::Queue>),
    Shop(super::shop::Shop),
    Workflows(Box<super::workflows::Clients>),
    Files(synod_files::Files),
}

/// Repeats the check once the clients have stopped.
pub(super) async fn inspect(node: NodeHandle, router: Router, checker: Shared, workload: Workload) {
    loop {
        tokio::time::sleep(Duration::from_secs(2)).await;
        allow_once_replicated(&router, &checker).await;
        if checker.open().is_closed {
            let looked = look(&node, &router, &checker, &workload).await;
            let problems = looked.unwrap_or_else(|error| vec![error.to_string()]);
            checker.open().problems = Some(problems);
        }
    }
}

async fn look(
    node: &NodeHandle,
    router: &Router,
    checker: &Shared,
    workload: &Workload,
) -> Result<Vec<String>, TableError> {
    // Partitions do not become idle while they replicate to another site.
    if let Some(problem) = checker.open().observations.sites.unfinished.clone() {
        return Ok(vec![problem]);
    }
    // Nor while workers poll them.
    if let Workload::Tasks(own) = workload
        && let Some(problem) = queue::inspect(own, checker).await
    {
        return Ok(vec![problem]);
    }
    if let Workload::Workflows(clients) = workload
        && let Some(problem) = clients.inspect().await
    {
        return Ok(vec![problem]);
    }
    let overview = router.overview().await?;
    let mut problems = convergence_problems(&overview);
    problems.extend(zone_problem(&overview));
    problems.extend(router.quarantined().await?.iter().map(|replica| format!("{replica:?}")));
    let mut consensus = router.consensus().await?.tables;
    consensus.retain(|table| table.pending().next().is_some());
    problems.extend(consensus.iter().map(|table| format!("wrong protocol: {table:?}")));
    // Reading would wake groups and end transactions, which must not be needed.
    if !problems.is_empty() {
        return Ok(problems);
    }
    if checker.open().is_corrupted {
        problems = unrepaired(node, &overview).await;
        if !problems.is_empty() {
            return Ok(problems);
        }
    }
    match workload {
        Workload::Rows(None) => deletions::inspect(router).await?,
        Workload::Rows(Some(relay)) => problems = feeds::inspect(relay, router, checker).await?,
        Workload::Redis(endpoint) => return Ok(Vec::from_iter(endpoint.inspect().await)),
        Workload::RedisMove(endpoint) => return Ok(Vec::from_iter(endpoint.inspect_move().await)),
        Workload::RedisAsync(endpoint) => return Ok(Vec::from_iter(endpoint.inspect_tail().await)),
        Workload::Tasks(_) | Workload::Workflows(_) => return Ok(problems),
        Workload::Topics => {
            problems.extend(topics::inspect(checker).await);
            problems.extend(topics::inspect_replicas(checker, &overview).await);
            return Ok(problems);
        }
        Workload::Shop(shop) => {
            return Ok(Vec::from_iter(shop.inspect(node).await.unwrap_or_else(Some)));
        }
        Workload::Files(all) => {
            return Ok(Vec::from_iter(files::inspect(all, checker, &overview).await));
        }
    }
    let standings = overview.group_statuses();
    for name in TABLES {
        audit(router, checker, name).await?;
        problems.extend(Box::pin(indexes::inspect(router, name)).await?);
        let found = scan(router, checker, name, 1000).await?;
        let partitions = overview.catalog.table(name)?.partitions.iter();
        let stored: u64 = partitions.map(|one| standings[&one.group].summary().rows).sum();
        problems
            .extend((found != stored).then(|| format!("{name} shows {found} of {stored} rows")));
    }
    Ok(problems)
}

fn convergence_problems(overview: &Overview) -> Vec<String> {
    let (catalog, standings) = (&overview.catalog, overview.group_statuses());
    let mut problems: Vec<String> = overview.moves().iter().map(|one| format!("{one:?}")).collect();
    let unsettled = catalog.tables.iter().filter(|table| !table.is_settled());
    problems.extend(unsettled.map(|table| format!("not settled: {table:?}")));
    problems.extend(catalog.ledger.retired.iter().map(|group| format!("{group} is not forgotten")));
    let drained = catalog.ledger.sites.iter().filter(|site| site.drained.is_some());
    problems.extend(drained.map(|site| format!("{} has returned but is still drained", site.name)));
    let mut wanted = 0;
    for claim in catalog.claims() {
        wanted += claim.nodes.len();
        let standing = standings.get(&claim.group);
        let is_led = standing.is_some_and(|one| one.report.leads && one.node == claim.nodes[0]);
        if !is_led || standing.is_some_and(|one| !one.summary().open.is_empty()) {
            problems.push(format!("{claim:?} stands so: {standing:?}"));
        }
    }
    let mut there = 0;
    for (node, survey) in &overview.surveys {
        for own in &survey.replicas {
            there += 1;
            let best = standings[&own.group].report;
            if !own.rests || (own.applied, &own.summary) != (best.applied, &best.summary) {
                problems.push(format!("{node} has {own:?}, the leader {best:?}"));
            }
        }
    }
    problems.extend((there != wanted).then(|| format!("{there} replicas instead of {wanted}")));
    problems
}

/// With members in three zones, no zone may have half of the coordination group's voters.
fn zone_problem(overview: &Overview) -> Option<String> {
    let zone_of = |member: &Member| overview.catalog.site(&member.name).zone;
    let zones = BTreeSet::from_iter(overview.members.iter().map(zone_of));
    let voters = Vec::from_iter(overview.members.iter().filter(|one| !one.is_learner).map(zone_of));
    let is_critical =
        |zone| 2 * voters.iter().filter(|other| *other == zone).count() >= voters.len();
    (zones.len() >= 3 && zones.iter().any(is_critical))
        .then(|| format!("voters in zones {voters:?}"))
}
