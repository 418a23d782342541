//! The reconciler drives the cluster toward the catalog, and adapts the catalog to membership, failed
//! members, size and load. It also scrubs and repairs the replicas.
//!
//! It runs on every node but acts only on the leader of the coordination group. Two active reconcilers are
//! safe.

mod full_replicas;
mod pace;
mod planner;
mod preferred_leaders;
mod purges;
mod repairs;
mod replacement;
mod scrub;
mod statuses;

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join3;
use synod_base::{GroupId, NodeId};
use synod_client::background::catch_panic;
use synod_client::single_node::while_leader;
use synod_request::Member;
use synod_request::groups::{Call, HostReport, LeaderCall, Outcome, is_large_cluster};
use synod_request::rows::TxnId;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, sleep, timeout};

use crate::catalog::Catalog;
use crate::deletion::DELETION_PREFIX;
use crate::error::TableError;
use crate::overview::Overview;
use crate::router::Router;
use full_replicas::FullReplicas;
use planner::{Operation, Planner};
use preferred_leaders::PreferredLeaders;
use purges::Purges;
use repairs::Repairs;
use replacement::DownMembers;
pub use replacement::REPLACED_PREFIX;
use scrub::Scrub;
use statuses::Statuses;

/// Followed by a time in milliseconds, a key describes what the cluster did to heal itself.
pub const REPAIRS_PREFIX: &str = "synod/repairs/";

/// What the reconciler repairs without an operator. `None` switches that off.
#[derive(Clone, Copy, Debug)]
pub struct Healing {
    /// How long a member is down before its replicas are rebuilt on the others.
    pub replace_after: Option<Duration>,
    /// How often the replicas of each partition are compared.
    pub scrub_every: Option<Duration>,
}

impl Default for Healing {
    fn default() -> Self {
        Healing {
            replace_after: Some(Duration::from_mins(10)),
            scrub_every: Some(Duration::from_hours(24)),
        }
    }
}

/// What the reconciler has found or done.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum ReconcilerEvent {
    /// After each round: so many partitions cannot serve. 0 on a node that is not the leader.
    Unavailable(usize),
    /// After each round: the names of all tables. Empty on a node that is not the leader.
    Tables(Vec<String>),
    /// The member with this name has been down for too long, and is being drained.
    Replacing(String),
    /// That member has returned, and takes replicas again.
    Readmitted(String),
    /// Why the members that stay down could not be drained. The next round tries again.
    ReplacementFailed(String),
    /// The replicas of a partition are equal, or they differ and no majority agrees.
    Compared { table: String, partition: usize, are_equal: bool },
    /// This member's replica differs from the majority, and is being rebuilt.
    Rebuilding { table: String, partition: usize, member: String },
    /// A deleted table was removed for good. There is a reason if that was before its time.
    Purged { table: String, reason: Option<String> },
    /// Why deleted tables could not be purged. The next round tries again.
    PurgeFailed(String),
}

/// Runs the reconciler forever. It does not access the store until a table exists.
pub async fn reconcile(router: Router) {
    reconcile_with(router, Healing::default(), drop).await;
}

/// Like [`reconcile`], and reports its events.
pub async fn reconcile_with(
    router: Router,
    healing: Healing,
    mut report: impl FnMut(ReconcilerEvent),
) {
    let started_at = Instant::now();
    loop {
        report(ReconcilerEvent::Unavailable(0));
        report(ReconcilerEvent::Tables(Vec::new()));
        if router.has_partitions().await {
            let rounds = run_rounds(&router, healing, started_at, &mut report);
            while_leader(router.kv.node(), Box::pin(rounds)).await;
        } else {
            sleep(RECONCILE_INTERVAL).await;
        }
    }
}

async fn run_rounds(
    router: &Router,
    Healing { replace_after, scrub_every }: Healing,
    started_at: Instant,
    mut report: impl FnMut(ReconcilerEvent),
) {
    let mut reconciler = Reconciler::default();
    while router.has_partitions().await {
        reconciler.member_count = router.member_count().await;
        let revision = match is_large_cluster(reconciler.member_count) {
            true => router.local_catalog_revision().await,
            false => None,
        };
        let attempt = reconciler.statuses.round.attempt();
        // The next round retries whatever failed.
        let round = reconciler.round(router, started_at, &mut report).await;
        if let Some(overview) = reconciler.statuses.round.record(round) {
            let unavailable = overview.unavailable_partitions();
            report(ReconcilerEvent::Unavailable(unavailable));
            let names = overview.catalog.tables.iter().map(|table| table.name.clone());
            report(ReconcilerEvent::Tables(names.collect()));
            let now = started_at.elapsed();
            if let Some(interval) = scrub_every {
                reconciler.scrub.start(router, now, interval, &overview);
                reconciler.statuses.scrub.record(reconciler.scrub.check());
            }
            let down = &mut reconciler.down;
            let due = replace_after.map_or(Vec::new(), |at| down.observe(now, at, &overview));
            let replaced = if due.is_empty() { Ok(Vec::new()) } else { router.replace(&due).await };
            match &replaced {
                Ok(events) => events.iter().cloned().for_each(&mut report),
                Err(error) => report(ReconcilerEvent::ReplacementFailed(error.to_string())),
            }
            let readmitted = router.readmit(&overview).await;
            readmitted.iter().flatten().cloned().for_each(&mut report);
            reconciler.statuses.replacement.record(replaced.and(readmitted));
            let is_idle =
                unavailable == 0 && reconciler.tasks.is_empty() && reconciler.scrub.is_idle();
            if let Some(revision) = revision.filter(|_| is_idle) {
                drop(attempt);
                sleep(RECONCILE_INTERVAL).await;
                pace::wait_while_unchanged(router, revision, &overview).await;
                continue;
            }
        }
        match reconciler.tasks.is_empty() {
            true => sleep(RECONCILE_INTERVAL).await,
            false => drop(timeout(RECONCILE_INTERVAL, reconciler.tasks.join_next()).await),
        }
        sleep(pace::min_pause(reconciler.member_count)).await;
    }
}

#[derive(Default)]
struct Reconciler {
    planner: Planner,
    full_replicas: FullReplicas,
    preferred: PreferredLeaders,
    down: DownMembers,
    scrub: Scrub,
    repairs: Repairs,
    purges: Purges,
    statuses: Statuses,
    /// The last input for which rebalancing changed nothing.
    placed: (Catalog, Vec<Member>),
    tasks: JoinSet<()>,
    running: BTreeMap<Target, AbortHandle>,
    /// The nodes to which running operations add a replica.
    receivers: Vec<(GroupId, NodeId)>,
    member_count: usize,
    /// A split that found no split key is not retried immediately, so that other ranges get a turn.
    last_split: BTreeMap<GroupId, Instant>,
}

/// At most one operation runs per target.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Target {
    Table(String),
    Mark(String),
    Indexes(String),
    Group(GroupId),
    Node(NodeId),
    Txn(GroupId, TxnId),
    Retired,
}

impl Reconciler {
    async fn round(
        &mut self,
        router: &Router,
        started_at: Instant,
        report: &mut impl FnMut(ReconcilerEvent),
    ) -> Result<Overview, TableError> {
        // Reap before collecting the overview, or an operation that ends meanwhile would restart.
        while self.tasks.try_join_next().is_some() {}
        self.running.retain(|_, task| !task.is_finished());
        self.receivers.retain(|(group, _)| self.running.contains_key(&Target::Group(*group)));
        self.last_split.retain(|_, at| at.elapsed() < SPLIT_RETRY_INTERVAL);
        let (mut overview, mut protocols) = router.collect_overview().await?;
        if (&overview.catalog, &overview.members) != (&self.placed.0, &self.placed.1) {
            let placed = router.edit(|catalog, members| {
                catalog.rebalance(members);
                Ok(())
            });
            // Continue on failure: a full store must not keep leaders on full disks.
            if let Some(catalog) = self.statuses.placement.record(placed.await) {
                match catalog == overview.catalog {
                    true => self.placed = (catalog, overview.members.clone()),
                    false => (overview, protocols) = router.collect_overview().await?,
                }
            }
        } else {
            self.statuses.placement.succeed();
        }
        self.statuses.start_round(&overview);
        for operation in self.full_replicas.plan(started_at.elapsed(), &overview) {
            self.begin(router, operation);
        }
        // Concurrent calls to a node share a frame, and a slow node delays the round only once.
        let ((), consensus, quarantined) = join3(
            self.preferred.refresh(router, &overview),
            router.table_consensus(&overview, &protocols),
            self.repairs.round(router, &overview),
        )
        .await;
        if let Some((event, repair)) = self.scrub.finish(&overview)
            && repair.is_none_or(|repair| self.begin(router, repair))
        {
            report(event);
        }
        let now = started_at.elapsed();
        let planned = self.planner.plan(now, &overview, &consensus, &self.preferred, &quarantined);
        self.begin_all(router, planned, &overview);
        if let Some(records) = router.read_locally(DELETION_PREFIX).await {
            for (table, _) in records.deletions.iter().filter(|(_, own)| !own.is_marked) {
                self.begin(router, Operation::Mark(table.clone()));
            }
            let purged = Box::pin(self.purges.round(router, now, records, &overview)).await;
            self.statuses.purges.record(purged.as_ref());
            match purged {
                Ok(events) => events.into_iter().for_each(report),
                Err(error) => report(ReconcilerEvent::PurgeFailed(error.to_string())),
            }
        } else {
            self.statuses.purges.fail("cannot read the records of deleted tables");
        }
        // The next round tries again.
        self.statuses.drafts.record(router.remove_abandoned_drafts(&overview.catalog).await);
        self.statuses.reassignments.record(router.complete_reassignments(&overview).await);
        for table in router.tables_with_pending_indexes().await? {
            self.begin(router, Operation::UpdateIndexes(table));
        }
        self.statuses.end_round(|target| self.running.contains_key(target));
        Ok(overview)
    }

    /// Skips the moves to nodes that already receive enough replicas.
    fn begin_all(&mut self, router: &Router, operations: Vec<Operation>, overview: &Overview) {
        for operation in operations {
            let mut added = Vec::new();
            if let Operation::Reconfigure { group, voters, .. } = &operation {
                let has_replica = |host: &HostReport| {
                    host.replicas.binary_search_by_key(group, |one| one.group).is_ok()
                };
                let new = voters
                    .iter()
                    .filter(|node| overview.survey(**node).is_some_and(|own| !has_replica(own)));
                added.extend(new.map(|node| (*group, *node)));
            }
            let moves_to = |node| self.receivers.iter().filter(|(_, to)| *to == node).count();
            if added.iter().all(|(_, node)| moves_to(*node) < pace::MAX_MOVES_PER_NODE)
                && self.begin(router, operation)
            {
                self.receivers.extend(added);
            }
        }
    }

    /// Returns whether the operation has started.
    fn begin(&mut self, router: &Router, operation: Operation) -> bool {
        let target = match &operation {
            Operation::Finish(table)
            | Operation::Split { table, .. }
            | Operation::Merge { table, .. } => Target::Table(table.clone()),
            Operation::Reconfigure { group, .. }
            | Operation::SetConsensus { group, .. }
            | Operation::Rebuild { group, .. } => Target::Group(*group),
            Operation::RemoveReplicas(node, _) => Target::Node(*node),
            Operation::ResolveTxn { group, id, .. } => Target::Txn(*group, *id),
            Operation::Mark(table) => Target::Mark(table.clone()),
            Operation::UpdateIndexes(table) => Target::Indexes(table.clone()),
            Operation::Retire(_) => Target::Retired,
        };
        self.statuses.on_planned(&target);
        let kind = std::mem::discriminant(&target);
        let same_kind = self.running.keys().filter(|other| std::mem::discriminant(*other) == kind);
        if same_kind.count() >= pace::max_operations(self.member_count)
            || self.running.contains_key(&target)
        {
            return false;
        }
        if let Operation::Split { group, .. } = &operation {
            if self.last_split.contains_key(group) {
                return false;
            }
            self.last_split.insert(*group, Instant::now());
        }
        let (router, attempt) = (router.clone(), self.statuses.attempt(&target, &operation));
        let task = self.tasks.spawn(async move {
            if !attempt.end(catch_panic(run(&router, operation)).await) {
                sleep(RECONCILE_INTERVAL).await;
            }
        });
        self.running.insert(target, task);
        true
    }
}

async fn run(router: &Router, operation: Operation) -> Result<(), TableError> {
    match operation {
        Operation::Finish(table) => router.finish(&table).await,
        Operation::Mark(table) => router.mark(&table).await,
        Operation::UpdateIndexes(table) => router.update_indexes(&table).await,
        Operation::Retire(groups) => router.retire(groups).await,
        Operation::ResolveTxn { table, group, id } => {
            router.retry_context(&table).resolve_txn(group, id).await
        }
        Operation::RemoveReplicas(node, groups) => {
            let calls = router.call(node, Call::Remove(groups)).await;
            calls.map(drop).map_err(|error| TableError::Unavailable(error.to_string()))
        }
        Operation::Reconfigure { table, group, voters } => {
            repeat_until_done(router, &table, group, LeaderCall::Reconfigure(voters)).await
        }
        Operation::SetConsensus { table, group, protocol } => {
            repeat_until_done(router, &table, group, LeaderCall::SetConsensus(protocol)).await
        }
        Operation::Rebuild { table, group, node, voters } => {
            scrub::discard_replica(router, &table, (group, node), voters).await
        }
        Operation::Split { table, group, span, bytes } => {
            let middle = match bytes {
                Some(bytes) => router.retry_context(&table).key_after(group, span, bytes).await?,
                None => router.retry_context(&table).load_split_key(group).await?,
            };
            let Some(at) = middle else { return Ok(()) };
            match router.begin_split(&table, &at, false).await {
                // The range grows instead, and `synod teams list` shows that the team is at its limit.
                Err(TableError::QuotaExceeded(_)) => Ok(()),
                Err(error) => Err(error),
                Ok(()) => router.finish(&table).await,
            }
        }
        Operation::Merge { table, at } => {
            router.begin_merge(&table, &at).await?;
            router.finish(&table).await
        }
    }
}

async fn repeat_until_done(
    router: &Router,
    table: &str,
    group: GroupId,
    call: LeaderCall,
) -> Result<(), TableError> {
    let context = router.retry_context(table);
    while context.call_leader(group, call.clone(), false).await? == Some(Outcome::InProgress) {
        context.backoff("its replicas are still being changed").await?;
    }
    Ok(())
}

const RECONCILE_INTERVAL: Duration = Duration::from_secs(1);
const SPLIT_RETRY_INTERVAL: Duration = Duration::from_secs(3);

#[cfg(test)]
mod tests {
    use super::*;

    /// How many of 200 moves start, if they are spread over so many receivers.
    fn started_moves(member_count: usize, receivers: u64) -> usize {
        let (node, _inbox) = synod_client::NodeHandle::new(1);
        let surveys = (1..=receivers).map(|id| (NodeId(id), HostReport::default())).collect();
        let moves = (1..=200).map(|id| Operation::Reconfigure {
            table: "t".into(),
            group: GroupId(id),
            voters: vec![NodeId(1 + u64::from(id) % receivers)],
        });
        let mut reconciler = Reconciler { member_count, ..Reconciler::default() };
        let overview = Overview { surveys, ..Overview::default() };
        reconciler.begin_all(&Router::new(node), moves.collect(), &overview);
        reconciler.running.len()
    }

    #[tokio::test]
    async fn parallel_moves_grow_with_the_cluster_but_not_for_one_receiver() {
        assert_eq!([5, 30, 100].map(|size| started_moves(size, size as u64)), [8, 30, 100]);
        assert_eq!(started_moves(100, 2), 16);
    }
}
