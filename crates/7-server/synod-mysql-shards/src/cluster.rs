//! A node's access to all shards.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::{BoxFuture, join, join_all};
use serde::{Deserialize, Serialize};
use synod_base::lock;
use synod_client::Embedded;
use synod_mysql_wire::{SqlError, code};
use synod_sql::{Catalog, ShardId};
use synod_sql_store::Store;
use tokio::time::sleep;

use crate::fence::ignore_closed;
use crate::pool::Pool;
use crate::{Borrower, Connection, Pooled};

/// Replicated values that no client can read.
pub trait Secrets: Send + Sync {
    /// Reads a value.
    fn get<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<Option<String>, SqlError>>;
    /// Stores a value.
    fn put<'a>(&'a self, name: &'a str, value: &'a str) -> BoxFuture<'a, Result<(), SqlError>>;
    /// Deletes a value, if it exists.
    fn delete<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<(), SqlError>>;
}

/// The catalog, and a pool of connections for each of its shards.
pub struct Cluster {
    pub store: Store<Embedded>,
    pub(crate) secrets: Arc<dyn Secrets>,
    /// By the name of the shard's secret, so that a new URL gets a new pool.
    pools: Mutex<BTreeMap<String, Arc<Pool>>>,
}

/// A shard as this node sees it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ShardStatus {
    pub name: String,
    pub address: String,
    pub database: String,
    /// Why the last health check failed.
    pub error: Option<String>,
    pub connections_in_use: u64,
    pub connections_idle: u64,
    pub statements: u64,
    /// Connections that could not be opened, or broke while in use.
    pub failures: u64,
}

impl Cluster {
    /// The cluster time since 1970.
    #[must_use]
    pub fn now_ms(&self) -> u64 {
        self.store.kv().node().clock().now_ms()
    }

    /// Connects to shards only when they are used.
    pub fn new(store: Store<Embedded>, secrets: Arc<dyn Secrets>) -> Arc<Self> {
        Arc::new(Cluster { store, secrets, pools: Mutex::default() })
    }

    /// Keeps the router registered, recovers transactions, and checks the shards. Never returns.
    pub async fn run(&self) {
        join(Box::pin(self.store.run(self)), self.check_health()).await;
    }

    async fn check_health(&self) {
        loop {
            let catalog = self.store.catalog();
            let pools = self.pools_of(&catalog);
            lock(&self.pools).retain(|_, pool| pools.iter().any(|kept| Arc::ptr_eq(pool, kept)));
            if pools.is_empty() {
                self.store.wait_for_newer(catalog.version).await;
            } else {
                join_all(pools.iter().map(|pool| pool.check_health())).await;
                sleep(HEALTH_INTERVAL).await;
            }
        }
    }

    /// A pooled connection that was opened with these additional capability flags. It has no state of
    /// another borrower, except for what [`Connection::set_variables`] replaces.
    pub async fn acquire(
        &self,
        catalog: &Catalog,
        shard: ShardId,
        capabilities: u32,
        borrower: &Borrower,
    ) -> Result<Pooled, SqlError> {
        self.pool(catalog, shard)?.acquire(capabilities, borrower).await
    }

    /// A connection outside the pool, which fencing does not affect.
    pub async fn connect(&self, shard: ShardId) -> Result<Connection, SqlError> {
        self.pool(&self.store.catalog(), shard)?.connect(0).await
    }

    /// Interrupts the statement that runs on one of the shard's connections.
    pub async fn kill_query(&self, shard: ShardId, connection_id: u32) -> Result<(), SqlError> {
        let pool = self.pool(&self.store.catalog(), shard)?;
        ignore_closed(pool.control(&format!("KILL QUERY {connection_id}")).await)
    }

    /// Whether the shard passed its last health check.
    pub fn is_healthy(&self, catalog: &Catalog, shard: ShardId) -> bool {
        self.pool(catalog, shard).is_ok_and(|pool| lock(&pool.error).is_none())
    }

    /// All shards, the primary first.
    pub fn shard_status(&self) -> Vec<ShardStatus> {
        let status = |pool: &Arc<Pool>| ShardStatus {
            name: pool.shard.name.clone(),
            address: pool.shard.address.clone(),
            database: pool.shard.database.clone(),
            error: lock(&pool.error).clone(),
            connections_in_use: pool.in_use.load(Relaxed),
            connections_idle: pool.idle_count(),
            statements: pool.statements.load(Relaxed),
            failures: pool.failures.load(Relaxed),
        };
        self.pools_of(&self.store.catalog()).iter().map(status).collect()
    }

    fn pools_of(&self, catalog: &Catalog) -> Vec<Arc<Pool>> {
        catalog.shards.keys().flat_map(|shard| self.pool(catalog, *shard)).collect()
    }

    pub(crate) fn pool(&self, catalog: &Catalog, id: ShardId) -> Result<Arc<Pool>, SqlError> {
        let removed = || {
            SqlError::new(code::SHARD_UNAVAILABLE, format!("shard number {} does not exist", id.0))
        };
        let (shard, mut pools) = (catalog.shards.get(&id).ok_or_else(removed)?, lock(&self.pools));
        if let Some(pool) = pools.get(&shard.secret) {
            return Ok(pool.clone());
        }
        let pool = Pool::new(shard.clone(), self.store.router_id(), self.secrets.clone());
        pools.insert(shard.secret.clone(), pool.clone());
        Ok(pool)
    }
}

const HEALTH_INTERVAL: Duration = Duration::from_secs(1);
