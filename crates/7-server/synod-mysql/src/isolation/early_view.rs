//! Checks a transaction in which a statement may have opened one shard's view before the router opened all.
//!
//! That moment is unknown, so the router samples the shards before the statement and after the opening. The
//! later views agree with the early one on the tables that nothing has changed between the samples.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::future::join_all;
use synod_mysql_shards::Cluster;
use synod_mysql_wire::{SqlError, code};
use synod_sql::{Changes, ShardId, SnapshotMode, Statement};
use synod_sql_store::{Mark, Recovery};
use tokio::time::{Instant, timeout};

use super::binlog::Position;
use super::leaderless::Baseline;
use super::views::{is_plain_query, may_wait_before_view};
use crate::Router;
use crate::connections::SPARE_TIMEOUT;
use crate::session::Session;
use crate::snapshot::REPEATABLE_READ;
use crate::transaction::rolled_back;

pub(super) struct EarlyView {
    /// Those that may have one.
    pub shards: Vec<ShardId>,
    before: Arc<Sample>,
    /// With the tables of the commits across shards up to it.
    after: Option<(Arc<Sample>, u64)>,
    /// The tables in each binlog between the samples, once it has been read.
    written: BTreeMap<ShardId, u64>,
    /// Such tables have no bits.
    pub may_read_unsharded: bool,
}

/// Its errors concern only the transactions that read a second shard.
pub(crate) struct Sample {
    started_at: Instant,
    baseline: Result<Baseline, SqlError>,
    shards: BTreeMap<ShardId, Result<ShardSample, SqlError>>,
}

struct ShardSample {
    position: Option<Position>,
    /// Of the commits from before the baseline that the shard had yet to finish.
    unfinished: Changes,
}

/// Sessions that wait for it share the next one, so a node needs one connection per shard for all of them.
pub(crate) type LastSample = Arc<tokio::sync::Mutex<Option<Arc<Sample>>>>;

impl Session<'_> {
    /// False for most statements that cannot open an early view.
    pub fn may_need_sample(&self, statement: &Statement) -> bool {
        let is_global = self.shards.snapshot_mode() == SnapshotMode::Global;
        if statement.session_use().is_program {
            // It may start the next transaction.
            return is_global || self.shards.next_snapshot_mode == SnapshotMode::Global;
        }
        is_global
            && self.awaits_views()
            && (self.may_run_stored_program || is_plain_query(statement))
    }

    fn awaits_views(&self) -> bool {
        let open = self.shards.transaction.as_ref();
        open.map_or(!self.settings.autocommit, |open| !open.views.are_open())
    }

    /// Precedes the client's statement. `None` if it opens no early view.
    pub async fn sample_before(
        &mut self,
        statement: &Statement,
    ) -> Result<Option<Arc<Sample>>, SqlError> {
        let (router, catalog) = (self.router, self.router.cluster.store.catalog());
        if catalog.tables.is_empty()
            || catalog.shards.len() < 2
            || self.shards.has_table_locks
            || self.shards.next_characteristics.isolation.or(self.isolation())
                != Some(REPEATABLE_READ)
        {
            return Ok(None);
        }
        let waits = may_wait_before_view(statement, &catalog);
        let may_open = if is_plain_query(statement)
            || statement.reads_system_table(&catalog)
            || statement.describes_by_reading(&catalog)
        {
            waits
        } else if statement.session_use().is_program || statement.names_program(&catalog) {
            let reads = router.program_reads(statement, &catalog).await?;
            let follows_opening =
                !waits && !self.shards.defers_start && statement.has_reading_program(&catalog);
            reads.opens_view
                && (reads.starts_transaction || self.awaits_views() && !follows_opening)
        } else {
            false
        };
        // A procedure may start another transaction, which then needs a sample of its own.
        let early = self.shards.transaction.as_ref().and_then(|open| open.views.early.as_ref());
        let earlier =
            early.filter(|_| !statement.session_use().is_program).map(|it| it.before.clone());
        Ok(match earlier {
            _ if !may_open => None,
            Some(sample) => Some(sample),
            None => Some(router.sample().await),
        })
    }

    /// Follows that statement, even if it has failed.
    pub fn record_early_view(&mut self, before: Arc<Sample>) {
        let Some(open) = &mut self.shards.transaction else { return };
        // Programs use tables only on the primary shard.
        let shard = open.views.pending.unwrap_or(ShardId::PRIMARY);
        if open.views.are_open()
            || !self.shards.held.iter().any(|held| held.shard == shard && held.branch.is_some())
        {
            return;
        }
        let early = open.views.early.get_or_insert_with(|| {
            Box::new(EarlyView {
                shards: Vec::new(),
                before,
                after: None,
                written: BTreeMap::new(),
                may_read_unsharded: false,
            })
        });
        if !early.shards.contains(&shard) {
            early.shards.push(shard);
        }
    }
}

impl EarlyView {
    /// Follows the opening of all views. The sooner it does, the fewer commits count.
    pub async fn sample_after(&mut self, router: &Router) -> Result<(Arc<Sample>, u64), SqlError> {
        if let Some(after) = &self.after {
            return Ok(after.clone());
        }
        let sample = router.sample().await;
        let changes = match &self.before.baseline {
            Ok(baseline) => router.changes_since(baseline).await.map_err(unproven)?,
            // `check` reports it.
            Err(_) => None,
        };
        Ok(self.after.insert((sample, changes.unwrap_or(Changes::ALL).written)).clone())
    }

    /// Fails unless the shard's open view has these tables as they were at the time of the early one.
    pub async fn check(
        &mut self,
        router: &Router,
        shard: ShardId,
        mut tables: u64,
    ) -> Result<(), SqlError> {
        let (after, mut changed) = self.sample_after(router).await?;
        let before = self.before.of(shard)?;
        if self.shards.contains(&shard) {
            changed |= before.unfinished.written;
        }
        if self.shards != [shard] {
            let (Some(start), Some(end)) = (&before.position, &after.of(shard)?.position) else {
                return Err(disagrees("a shard has no complete binlog that Synod can read"));
            };
            let known = self.written.get(&shard).copied();
            let written = match known {
                Some(written) => written,
                None => start.written_until(&router.cluster, end).await.map_err(unproven)?,
            };
            self.written.insert(shard, written);
            changed |= written;
            if shard == ShardId::PRIMARY && self.may_read_unsharded {
                tables = u64::MAX;
            }
        }
        match changed & tables {
            0 => Ok(()),
            _ => Err(disagrees("the tables may have changed in between")),
        }
    }
}

impl Sample {
    fn of(&self, shard: ShardId) -> Result<&ShardSample, SqlError> {
        match (&self.baseline, self.shards.get(&shard)) {
            (Err(error), _) | (_, Some(Err(error))) => Err(disagrees(&error.message)),
            (_, Some(Ok(sample))) => Ok(sample),
            (_, None) => Err(disagrees("a shard was down")),
        }
    }
}

impl Router {
    /// One that has started during this call.
    async fn sample(&self) -> Arc<Sample> {
        let (called_at, shared) = (Instant::now(), self.last_sample.clone());
        let mut last = shared.lock().await;
        let sample = match last.take().filter(|sample| sample.started_at > called_at) {
            Some(sample) => sample,
            None => Arc::new(Box::pin(self.new_sample()).await),
        };
        // Its mark keeps a watch of the store open, so it is kept only for sessions that wait.
        *last = (Arc::strong_count(&shared) > 2).then(|| sample.clone());
        sample
    }

    async fn new_sample(&self) -> Sample {
        let (started_at, catalog) = (Instant::now(), self.cluster.store.catalog());
        let mut healthy = Vec::from_iter(catalog.shards.keys().copied());
        healthy.retain(|shard| self.cluster.is_healthy(&catalog, *shard));
        let baseline = in_time(self.baseline_of(healthy.clone())).await;
        let mut runs = Vec::new();
        if let Ok(Baseline { mark, .. }) = &baseline {
            for shard in &healthy {
                runs.push(in_time(sample_shard(&self.cluster, mark, *shard)));
            }
        }
        let results = join_all(runs).await;
        Sample { started_at, baseline, shards: healthy.into_iter().zip(results).collect() }
    }
}

async fn sample_shard(
    cluster: &Cluster,
    mark: &Mark,
    shard: ShardId,
) -> Result<ShardSample, SqlError> {
    let mut unfinished = Changes::NONE;
    if mark.recent != Changes::NONE {
        // A decision outlasts the listing of its branch by the time that this function may take.
        for id in cluster.prepared(shard).await? {
            unfinished = unfinished | mark.changes_of(&id);
        }
        if !cluster.query(shard, COMMITS_UNDER_LOCKS).await?.is_empty() {
            unfinished = mark.recent;
        }
    }
    Ok(ShardSample { position: Position::current(cluster, shard).await?, unfinished })
}

async fn in_time<T>(work: impl Future<Output = Result<T, SqlError>>) -> Result<T, SqlError> {
    let result = timeout(SPARE_TIMEOUT, Box::pin(work)).await;
    result.map_err(|_| SqlError::new(code::SHARD_UNAVAILABLE, "a server did not answer in time"))?
}

fn unproven(error: SqlError) -> SqlError {
    disagrees(&error.message)
}

fn disagrees(cause: &str) -> SqlError {
    rolled_back(format_args!(
        "a trigger, routine or subquery may have read one shard before the others, which START \
         TRANSACTION WITH CONSISTENT SNAPSHOT avoids, and {cause}"
    ))
}

/// The names are those of `Pooled::commit_lock`.
const COMMITS_UNDER_LOCKS: &str =
    "SELECT 1 FROM _synod.fence WHERE IS_USED_LOCK(CONCAT('synod-commit-', shard)) LIMIT 1";
