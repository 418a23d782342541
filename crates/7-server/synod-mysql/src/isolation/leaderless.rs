//! Asks the store which commits overlap a statement or, while it has no leader, the shards.
//!
//! They can show that there was none: no branch was prepared or finished during the statement, and the
//! transactions of the prepared ones have committed on none of them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use synod_base::lock;
use synod_mysql_shards::Cluster;
use synod_mysql_wire::SqlError;
use synod_sql::{Changes, ShardId};
use synod_sql_store::{Mark, Recovery};
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout, timeout_at};

use super::binlog::{LoggedCommits, Position};
use crate::Router;
use crate::session::Session;

#[derive(Default)]
pub(crate) struct Leaderless {
    /// No read of the store has succeeded since then.
    failing_since: Mutex<Option<Instant>>,
    /// The last one, and its start.
    probe: Mutex<Option<(JoinHandle<()>, Instant)>>,
    /// They include all whose decisions this router may have missed.
    commits: tokio::sync::Mutex<BTreeMap<ShardId, LoggedCommits>>,
}

/// The state before a read.
pub(super) struct Baseline {
    pub mark: Mark,
    /// Only without a leader.
    shards: Option<Vec<Prepares>>,
    /// The read cannot be repeated.
    is_final: bool,
}

#[derive(PartialEq, Eq)]
struct Prepares {
    shard: ShardId,
    /// How many `XA PREPARE` its server has ever begun.
    count: u64,
    is_preparing: bool,
    prepared: BTreeSet<String>,
}

impl Session<'_> {
    /// For the shards that are acquired.
    pub(super) async fn baseline(&mut self, is_final: bool) -> Result<Baseline, SqlError> {
        let (router, mut shards) = (self.router, None);
        let mut mark = router.cluster.store.mark().await?;
        if is_final && !router.lacks_leader() {
            router.ask_store(&mark, Instant::now() + STORE_PATIENCE).await;
            mark = router.cluster.store.mark().await?;
        }
        if router.lacks_leader() {
            let held = Vec::from_iter(self.shards.held.iter().map(|held| held.shard));
            shards = Some(Box::pin(prepares(&router.cluster, held)).await?);
        }
        Ok(Baseline { mark, shards, is_final })
    }
}

impl Router {
    /// For shards that need not be acquired.
    pub(super) async fn baseline_of(&self, shards: Vec<ShardId>) -> Result<Baseline, SqlError> {
        let mark = self.cluster.store.mark().await?;
        let shards = match self.lacks_leader() {
            true => Some(Box::pin(prepares(&self.cluster, shards)).await?),
            false => None,
        };
        Ok(Baseline { mark, shards, is_final: false })
    }

    pub(super) fn lacks_leader(&self) -> bool {
        lock(&self.leaderless.failing_since).is_some()
    }

    /// `None` if neither the store nor the shards can tell.
    pub(super) async fn changes_since(
        &self,
        baseline: &Baseline,
    ) -> Result<Option<Changes>, SqlError> {
        let Baseline { mark, shards, is_final } = baseline;
        self.start_probe(mark);
        if let Some(before) = shards
            && let Some(changes) = Box::pin(self.ask_shards(mark, before)).await?
        {
            return Ok(Some(changes));
        }
        let (now, failing_since) = (Instant::now(), *lock(&self.leaderless.failing_since));
        let election_end = failing_since.unwrap_or(now) + ELECTION_PATIENCE;
        let deadline =
            if *is_final { election_end } else { election_end.min(now + STORE_PATIENCE) };
        Ok(if deadline > now { self.ask_store(mark, deadline).await } else { None })
    }

    /// Returns the changes since a mark of any age. Everything may have changed if the store cannot tell.
    pub(super) async fn changes_after(&self, mark: &Mark) -> Result<Changes, SqlError> {
        let baseline = Baseline { mark: mark.clone(), shards: None, is_final: true };
        Ok(self.changes_since(&baseline).await?.unwrap_or(Changes::ALL))
    }

    async fn ask_store(&self, mark: &Mark, deadline: Instant) -> Option<Changes> {
        let answer = timeout_at(deadline, Box::pin(self.cluster.store.changes_since(mark))).await;
        let changes = answer.ok().and_then(Result::ok);
        let mut since = lock(&self.leaderless.failing_since);
        *since = changes.is_none().then(|| since.unwrap_or_else(Instant::now));
        changes
    }

    async fn ask_shards(
        &self,
        mark: &Mark,
        before: &[Prepares],
    ) -> Result<Option<Changes>, SqlError> {
        let shards = Vec::from_iter(before.iter().map(|it| it.shard));
        if before.iter().any(|it| it.is_preparing)
            || prepares(&self.cluster, shards).await? != before
        {
            return Ok(None);
        }
        let all = BTreeSet::from_iter(before.iter().flat_map(|it| it.prepared.clone()));
        let mut changes = Changes::NONE;
        for Prepares { shard, prepared, .. } in before {
            let missing = Vec::from_iter(all.difference(prepared));
            for id in missing {
                let mut commits = self.leaderless.commits.lock().await;
                let (decided, logged) = (mark.changes_of(id), commits.entry(*shard).or_default());
                if decided == Changes::NONE && logged.may_have(&self.cluster, *shard, id).await? {
                    return Ok(None);
                }
                changes = changes | decided;
            }
        }
        Ok(Some(changes))
    }

    fn start_probe(&self, mark: &Mark) {
        let interval = if self.lacks_leader() { Duration::ZERO } else { PROBE_INTERVAL };
        let mut last = lock(&self.leaderless.probe);
        if last.as_ref().is_none_or(|(task, at)| task.is_finished() && at.elapsed() >= interval) {
            let probe =
                Box::pin(probe(self.leaderless.clone(), self.cluster.clone(), mark.clone()));
            *last = Some((tokio::spawn(probe), Instant::now()));
        }
    }
}

/// Notices a new leader, and notes how much of each binlog has only commits that this router knows. A shard
/// that does not answer keeps its older position, which is still valid.
async fn probe(state: Arc<Leaderless>, cluster: Arc<Cluster>, mark: Mark) {
    let (catalog, mut commits) = (cluster.store.catalog(), BTreeMap::new());
    for shard in catalog.shards.keys() {
        let current = timeout(STORE_PATIENCE, Position::current(&cluster, *shard));
        if let Ok(Ok(Some(position))) = current.await {
            commits.insert(*shard, LoggedCommits::after(position));
        }
    }
    if Box::pin(cluster.store.changes_since(&mark)).await.is_ok() {
        *lock(&state.failing_since) = None;
        state.commits.lock().await.append(&mut commits);
    }
}

/// In this order, a branch that is counted is either being prepared, or listed, or finished.
async fn prepares(cluster: &Cluster, shards: Vec<ShardId>) -> Result<Vec<Prepares>, SqlError> {
    let mut all = Vec::new();
    for shard in shards {
        let rows = cluster.query(shard, "SHOW GLOBAL STATUS LIKE 'Com_xa_prepare'").await?;
        let count = rows.first().and_then(|row| row.number(1)).ok_or_else(SqlError::malformed)?;
        let is_preparing = !cluster.query(shard, RUNNING_PREPARES).await?.is_empty();
        let prepared = BTreeSet::from_iter(cluster.prepared(shard).await?);
        all.push(Prepares { shard, count, is_preparing, prepared });
    }
    Ok(all)
}

const RUNNING_PREPARES: &str =
    "SELECT ID FROM information_schema.PROCESSLIST WHERE INFO LIKE 'XA PREPARE %'";
const STORE_PATIENCE: Duration = Duration::from_millis(500);
const ELECTION_PATIENCE: Duration = Duration::from_secs(5);
const PROBE_INTERVAL: Duration = Duration::from_secs(10);
