//! The connections that a session holds: for a statement, for a transaction, or for its own state.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use synod_base::memory::MemoryBudget;
use synod_mysql_jobs::Lookup;
use synod_mysql_shards::{Borrower, Cluster, Pooled, Row, Variables};
use synod_mysql_wire::{Format, SqlError, code, command};
use synod_sql::{Catalog, Characteristics, Query, ShardId, SnapshotMode};
use synod_sql_store::Usage;
use tokio::time::timeout;

use crate::Router;
use crate::client_xa::ClientXa;
use crate::transaction::{Branch, Transaction};

pub(crate) struct Connections<'a> {
    pub router: &'a Router,
    capabilities: u32,
    borrower: Borrower,
    /// Counts all large buffers of the session.
    pub account: MemoryBudget,
    /// At most one per shard.
    pub held: Vec<Held>,
    /// For other shards. Their branches have only a read view, and no statement has asked for them yet.
    pub spares: Vec<Held>,
    pub transaction: Option<Transaction>,
    pub client_xa: Option<ClientXa>,
    /// For a transaction that starts during the current statement.
    pub next_snapshot_mode: SnapshotMode,
    /// What the client has stated for the next transaction.
    pub next_characteristics: Characteristics,
    /// Those that were set without `autocommit`, before the transaction has started.
    pub next_savepoints: Vec<String>,
    /// For the current statement, the primary shard's server decides whether a transaction starts.
    pub defers_start: bool,
    pub has_table_locks: bool,
    /// Keeps the tables in use from being moved.
    pub usage: Option<Usage>,
    /// The lookups of the client's statement that got no answer. It may use their shards only after one.
    pub deferred_lookups: Vec<Lookup>,
}

/// Dropping it closes the connection, so a cancelled session leaves no state in a pool.
pub(crate) struct Held {
    pub shard: ShardId,
    pub connection: Pooled,
    pub branch: Option<Branch>,
    /// It has user variables, temporary tables or named locks.
    pub is_pinned: bool,
    /// Its state is unknown, so it must be closed.
    pub is_invalid: bool,
    /// No statement has asked for it, so the session goes on without it if it fails or is slow.
    pub is_spare: bool,
}

/// The rows of each statement of a script.
pub(crate) type Results = Vec<Vec<Row>>;

impl Held {
    fn new(shard: ShardId, mut connection: Pooled, is_spare: bool) -> Self {
        connection.is_private = true;
        Held { shard, connection, branch: None, is_pinned: false, is_invalid: false, is_spare }
    }

    pub fn is_lost(&mut self) -> bool {
        self.is_invalid || !self.connection.is_usable()
    }

    /// Runs all statements in one round trip, even after one has failed.
    pub async fn run_script(&mut self, script: &[String]) -> Result<Results, SqlError> {
        let Some((last, others)) = script.split_last() else { return Ok(Vec::new()) };
        for sql in others {
            self.connection.queue(&[&[command::QUERY][..], sql.as_bytes()].concat());
        }
        self.connection.send_query(last).await?;
        let mut results = Vec::new();
        for _ in script {
            match self.connection.read_result(Format::Text).await {
                Err(error) if error.code == code::SHARD_UNAVAILABLE => return Err(error),
                result => results.push(result.map(|(_, rows)| rows)),
            }
        }
        results.into_iter().collect()
    }

    /// `None` for a spare that has failed.
    async fn try_script(
        &mut self,
        cluster: &Cluster,
        script: Vec<String>,
    ) -> Result<Option<Results>, SqlError> {
        if !self.is_spare {
            return self.run_script(&script).await.map(Some);
        }
        let results =
            in_time(cluster, self.shard, self.run_script(&script)).await.and_then(Result::ok);
        self.is_invalid |= results.is_none();
        Ok(results)
    }
}

/// Bounds the wait for a shard that the transaction has not asked for.
pub(crate) async fn in_time<T>(
    cluster: &Cluster,
    shard: ShardId,
    work: impl Future<Output = T>,
) -> Option<T> {
    timeout(SPARE_TIMEOUT, work).await.inspect_err(|_| cluster.mark_slow(shard)).ok()
}

impl<'a> Connections<'a> {
    pub fn new(router: &'a Router, capabilities: u32, account: MemoryBudget) -> Self {
        Connections {
            router,
            capabilities,
            borrower: Borrower::new(account.clone()),
            account,
            held: Vec::new(),
            spares: Vec::new(),
            transaction: None,
            client_xa: None,
            next_snapshot_mode: SnapshotMode::Global,
            next_characteristics: Characteristics::default(),
            next_savepoints: Vec::new(),
            defers_start: false,
            has_table_locks: false,
            usage: None,
            deferred_lookups: Vec::new(),
        }
    }

    /// An empty set for the same session.
    pub fn sibling(&self) -> Self {
        let empty = Connections::new(self.router, self.capabilities, self.account.clone());
        Connections { deferred_lookups: self.deferred_lookups.clone(), ..empty }
    }

    /// The session's connection to the shard, with the session's variables.
    pub async fn acquire(
        &mut self,
        catalog: &Catalog,
        shard: ShardId,
        variables: &Arc<Variables>,
    ) -> Result<&mut Pooled, SqlError> {
        if let Some(position) = self.spares.iter().position(|spare| spare.shard == shard) {
            Box::pin(self.use_spare(position)).await?;
        }
        if !self.holds(shard) {
            let connection = self
                .router
                .cluster
                .acquire(catalog, shard, self.capabilities, &self.borrower)
                .await?;
            self.held.push(Held::new(shard, connection, false));
        }
        if !self.deferred_lookups.is_empty() {
            Box::pin(self.finish_lookups(catalog, shard)).await?;
        }
        let connection = self.get(shard);
        connection.set_variables(variables).await?;
        Ok(connection)
    }

    /// A connection outside the session's transaction.
    pub async fn acquire_second(
        &mut self,
        catalog: &Catalog,
        shard: ShardId,
    ) -> Result<Pooled, SqlError> {
        self.router.cluster.acquire(catalog, shard, self.capabilities, &self.borrower).await
    }

    /// Adds a spare for each other shard, unless that would have to wait.
    pub async fn acquire_spares(&mut self, catalog: &Catalog, variables: &Arc<Variables>) {
        let (cluster, mut attempts) = (&*self.router.cluster, Vec::new());
        for shard in catalog.shards.keys().copied().filter(|shard| !self.holds(*shard)) {
            let acquire = cluster.try_acquire(catalog, shard, self.capabilities, &self.borrower);
            attempts.push(in_time(cluster, shard, async move {
                let mut spare = Held::new(shard, acquire.await?, true);
                spare.connection.set_variables(variables).await.is_ok().then_some(spare)
            }));
        }
        let spares = join_all(attempts).await;
        self.held.extend(spares.into_iter().flatten().flatten());
    }

    /// Picks a query whose shard is available, preferably one that the session already uses.
    pub async fn acquire_any<'q>(
        &mut self,
        catalog: &Catalog,
        mut queries: Vec<Query<'q>>,
        variables: &Arc<Variables>,
    ) -> Result<Query<'q>, SqlError> {
        let (cluster, mut failure) = (&self.router.cluster, None);
        queries.sort_by_cached_key(|query| {
            let (views, shard) = (self.transaction.as_ref().map(|open| &open.views), query.shard);
            let has_copies = views.is_some_and(|views| views.has_read_copies(shard));
            let is_read = views.is_some_and(|views| views.read_shards.contains(&shard));
            (!has_copies, !is_read, !self.holds(shard), !cluster.is_healthy(catalog, shard))
        });
        for query in queries {
            match self.acquire(catalog, query.shard, variables).await {
                Ok(_) => return Ok(query),
                Err(error) => failure = failure.or(Some(error)),
            }
        }
        Err(failure.unwrap_or_else(no_shard))
    }

    pub fn holds(&self, shard: ShardId) -> bool {
        self.held.iter().any(|held| held.shard == shard)
    }

    pub fn held(&mut self, shard: ShardId) -> &mut Held {
        let held = self.held.iter_mut().find(|held| held.shard == shard);
        held.expect("a statement acquires its connections before it runs")
    }

    pub fn get(&mut self, shard: ShardId) -> &mut Pooled {
        &mut self.held(shard).connection
    }

    /// Runs a statement on the selected connections at the same time.
    pub async fn execute_on(
        &mut self,
        select: impl Fn(&Held) -> bool,
        sql: &str,
    ) -> Result<(), SqlError> {
        let (mut result, mut sent) = (Ok(()), Vec::new());
        for held in &mut self.held {
            if select(held) {
                match held.connection.send_query(sql).await {
                    Ok(()) => sent.push(held),
                    Err(error) => result = Err(error),
                }
            }
        }
        for held in sent {
            result = result.and(held.connection.read_ok().await.map(drop));
        }
        result
    }

    /// Whether a plain read finds a row in the transaction's view of the shard, if it has one. A spare stays
    /// one. If that fails, its view is lost, and so are the rows in it.
    pub async fn finds_in_view(
        &mut self,
        shard: ShardId,
        variables: &Arc<Variables>,
        sql: &[u8],
    ) -> Result<bool, SqlError> {
        let mut all = self.held.iter_mut().chain(&mut self.spares);
        let Some(held) = all.find(|held| held.shard == shard && held.branch.is_some()) else {
            return Ok(false);
        };
        let (is_spare, connection) = (held.is_spare, &mut held.connection);
        let read = async move {
            connection.set_variables(variables).await?;
            connection.query(sql).await.map(|rows| !rows.is_empty())
        };
        if !is_spare {
            return read.await;
        }
        if let Some(Ok(is_found)) = in_time(&self.router.cluster, shard, read).await {
            return Ok(is_found);
        }
        self.spares.retain(|spare| spare.shard != shard);
        self.begin().views.shards.retain(|viewed| *viewed != shard);
        Ok(false)
    }

    /// Runs one script on each held connection, at the same time. Closes the spares that fail.
    pub async fn run_scripts(
        &mut self,
        scripts: Vec<Vec<String>>,
    ) -> Result<Vec<(ShardId, Results)>, SqlError> {
        let (mut shards, mut runs, mut all) = (Vec::new(), Vec::new(), Vec::new());
        for (held, script) in self.held.iter_mut().zip(scripts) {
            shards.push(held.shard);
            runs.push(held.try_script(&self.router.cluster, script));
        }
        let results = join_all(runs).await;
        self.held.retain(|held| !held.is_spare || !held.is_invalid);
        for (shard, result) in shards.into_iter().zip(results) {
            all.extend(result?.map(|results| (shard, results)));
        }
        Ok(all)
    }

    /// Follows a write, which has committed on the connections that have no branch.
    pub async fn remember_autocommits(&mut self) -> Result<(), SqlError> {
        for held in &mut self.held {
            if held.branch.is_none() && !held.is_invalid {
                held.connection.remember_commit().await?;
            }
        }
        Ok(())
    }

    pub async fn unlock_tables(&mut self) -> Result<(), SqlError> {
        if self.has_table_locks {
            self.commit().await?;
        }
        self.execute_on(|held| held.branch.is_none(), "UNLOCK TABLES").await?;
        self.has_table_locks = false;
        Ok(())
    }

    pub fn has_lost_session_state(&mut self) -> bool {
        self.held.iter_mut().any(|held| (held.is_pinned || self.has_table_locks) && held.is_lost())
    }

    /// Returns the connections that have no state of this session to their pools.
    pub fn release(&mut self) {
        if self.has_table_locks {
            return;
        }
        self.held.retain_mut(|held| {
            let is_needed = held.is_pinned || held.branch.is_some();
            held.connection.is_private = is_needed || held.is_invalid;
            is_needed
        });
        if self.held.iter().all(|held| held.branch.is_none()) {
            self.usage = None;
        }
    }

    /// Rolls back, and gives up all connections.
    pub async fn close(&mut self) {
        self.rollback().await;
        self.release();
        *self = Connections::new(self.router, self.capabilities, self.account.clone());
    }
}

pub(crate) fn no_shard() -> SqlError {
    SqlError::new(code::SHARD_UNAVAILABLE, "all shards have been removed")
}

pub(crate) const SPARE_TIMEOUT: Duration = Duration::from_secs(2);
