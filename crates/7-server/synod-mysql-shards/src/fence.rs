//! Keeps a router with an outdated catalog from reading or writing a shard, at no cost per statement.
//!
//! A pooled connection first takes named locks that identify it, and then reads the shard's minimum
//! catalog version. Fencing first raises that minimum, and then kills connections by their locks. Every
//! connection of a fenced router is therefore either killed or knows the new minimum.

use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use ring::digest::{SHA256, digest};
use synod_base::readable::hex;
use synod_mysql_wire::{Format, SqlError, code, command};
use synod_sql::ShardId;
use synod_sql_store::Observation;
use tokio::time::{sleep, timeout};

use crate::pool::Pool;
use crate::probe::{PROBE_TIMEOUT, SILENT};
use crate::variables::POOLED_WAIT_TIMEOUT;
use crate::{Cluster, Connection};

/// Identifies a database in lock names and XA IDs, which are short and shared by the whole server.
pub(crate) fn tag(database: &str) -> String {
    hex(&digest(&SHA256, database.as_bytes()).as_ref()[..8])
}

/// Creates the shard's fence, or resets it for a new catalog.
pub(crate) async fn create(
    connection: &mut Connection,
    tag: &str,
    version: u64,
) -> Result<(), SqlError> {
    let columns = "shard CHAR(16) PRIMARY KEY, min_catalog_version BIGINT UNSIGNED NOT NULL";
    connection.execute("CREATE DATABASE IF NOT EXISTS _synod").await?;
    connection
        .execute(format!("CREATE TABLE IF NOT EXISTS _synod.fence ({columns}) ENGINE = InnoDB"))
        .await?;
    connection.execute(format!("REPLACE INTO _synod.fence VALUES ('{tag}', {version})")).await?;
    connection.execute("COMMIT").await.map(drop)
}

/// Marks a new or reset pooled connection, and returns the minimum catalog version.
pub(crate) async fn register(
    connection: &mut Connection,
    tag: &str,
    router_id: u64,
) -> Result<u64, SqlError> {
    // The router's lock comes first, or a router that is kept could look like an unknown one.
    let [own, any] =
        [Some(router_id), None].map(|router| lock_name(tag, router, "CONNECTION_ID()"));
    for sql in [
        format!("SELECT GET_LOCK({own}, 0) AND GET_LOCK({any}, 0)"),
        format!("SET autocommit = 1, {POOLED_WAIT_TIMEOUT}"),
        format!("SELECT min_catalog_version FROM _synod.fence WHERE shard = '{tag}'"),
    ] {
        connection.queue(&[&[command::QUERY][..], sql.as_bytes()].concat());
    }
    connection.flush().await?;
    if read_number(connection).await? != Some(1) {
        return Err(SqlError::new(code::UNKNOWN, "a new connection cannot take its named locks"));
    }
    connection.read_ok().await?;
    let version = read_number(connection).await?;
    let advice = "a shard's row in _synod.fence is missing; `synod sql set-url` creates it";
    version.ok_or_else(|| SqlError::new(code::UNKNOWN, advice))
}

async fn read_number(connection: &mut Connection) -> Result<Option<u64>, SqlError> {
    Ok(connection.read_result(Format::Text).await?.1.pop().and_then(|row| row.number(0)))
}

/// A query for the IDs of the pooled connections of one router, or of all.
pub(crate) fn list_connections(tag: &str, router_id: Option<u64>) -> String {
    format!("{LIST} WHERE IS_USED_LOCK({})", lock_name(tag, router_id, "ID"))
}

fn lock_name(tag: &str, router_id: Option<u64>, connection_id: &str) -> String {
    let router = router_id.map_or(String::new(), |id| format!("{id:x}-"));
    format!("CONCAT('synod-{tag}-{router}', {connection_id})")
}

impl Cluster {
    /// When this returns, no router but those in `keep` can use the shard with a catalog before `version`.
    /// `connection` is one to that shard, outside a transaction.
    pub async fn fence(
        &self,
        connection: &mut Connection,
        shard: ShardId,
        version: u64,
        keep: &[u64],
    ) -> Result<(), SqlError> {
        let tag = self.pool(&self.store.catalog(), shard)?.tag.clone();
        raise(connection, &tag, version, keep).await
    }

    /// Keeps nodes of release 761868b from using the shards. Does nothing while one is registered.
    pub async fn exclude_older_routers(&self) -> Result<(), SqlError> {
        self.store.exclude_older_routers().await?;
        for pool in self.current_pools().1 {
            // The health check fences a shard that comes back.
            if !pool.excludes_older_routers.load(Relaxed)
                && pool.problem().is_none()
                && let Ok(seen) = pool.observe_in_use().await
            {
                Box::pin(self.fence_older_routers(&pool, &seen)).await?;
            }
        }
        Ok(())
    }

    /// Such a router keeps the last catalog that it could read, also after a restart.
    pub(crate) async fn fence_older_routers(
        &self,
        pool: &Pool,
        seen: &Observation,
    ) -> Result<(), SqlError> {
        let excluded_at = self.store.catalog().older_routers_excluded_at;
        let Some(version) = excluded_at.filter(|_| seen.is_writable) else { return Ok(()) };
        if seen.fence < Some(version) {
            let fence = async {
                let mut keep = self.store.wait_for_routers(0, PROBE_TIMEOUT).await?;
                keep.push(self.store.router_id());
                raise(&mut pool.take_probe().await?, &pool.tag, version, &keep).await
            };
            timeout(PROBE_TIMEOUT, fence).await.map_err(|_| pool.unavailable(SILENT))??;
        }
        pool.excludes_older_routers.store(true, Relaxed);
        Ok(())
    }
}

/// As [`Cluster::fence`].
pub(crate) async fn raise(
    connection: &mut Connection,
    tag: &str,
    version: u64,
    keep: &[u64],
) -> Result<(), SqlError> {
    let raise = format!("min_catalog_version = GREATEST(min_catalog_version, {version})");
    connection.execute(format!("UPDATE _synod.fence SET {raise} WHERE shard = '{tag}'")).await?;
    connection.execute("COMMIT").await?;
    let not_kept = |id: &u64| format!(" AND IS_FREE_LOCK({})", lock_name(tag, Some(*id), "ID"));
    let stale = list_connections(tag, None) + &String::from_iter(keep.iter().map(not_kept));
    let ids = Vec::from_iter(connection.query(stale).await?.iter().map(|row| row.text(0)));
    for id in &ids {
        ignore_closed(connection.execute(format!("KILL {id}")).await)?;
    }
    let deadline = Instant::now() + KILL_TIMEOUT;
    let remaining = format!("{LIST} WHERE ID IN ({})", ids.join(","));
    while !ids.is_empty() && !connection.query(&remaining).await?.is_empty() {
        if Instant::now() > deadline {
            let reason = "the connections of a stale router are still rolling back";
            return Err(SqlError::new(code::LOCK_WAIT_TIMEOUT, reason));
        }
        sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

/// For the result of `KILL`.
pub(crate) fn ignore_closed<T>(result: Result<T, SqlError>) -> Result<(), SqlError> {
    result.err().filter(|error| error.code != code::NO_SUCH_THREAD).map_or(Ok(()), Err)
}

const LIST: &str = "SELECT ID FROM information_schema.PROCESSLIST";
const KILL_TIMEOUT: Duration = Duration::from_millis(500);
const POLL_INTERVAL: Duration = Duration::from_millis(2);
