//! Writes the records of programs, so that no router runs a program of which it knows too little.
//!
//! Whoever writes them holds a named lock on the primary shard. Before a statement defines a program,
//! every router has a pending record of it or is fenced. A scan then replaces the record. If the writer dies,
//! the server releases its lock, and the next scan by any node does that.

use std::sync::Arc;
use std::time::Duration;

use synod_client::Consistency;
use synod_client::background::LoopStatus;
use synod_mysql_shards::Cluster;
use synod_mysql_wire::{SqlError, code};
use synod_sql::{Catalog, Program, Programs, ShardId};
use tokio::time::{Instant, sleep};

use super::check::check_routers;
use super::scan::scan;
use super::{trigger_copies, warnings};
use crate::ddl::scan_tables;
use crate::error::{JobError, Result, within};
use crate::job::Work;
use crate::jobs;
use crate::limits::{DDL_QUEUE_TIMEOUT, RETRY_DELAY, ROUTER_TIMEOUT, SHORT_DELAY, STEP_TIMEOUT};
use crate::link::{Link, Role};
use crate::reshard::enter;

/// Runs `statement`, which gives the server the programs `defined` and may drop others.
pub async fn change_programs<T>(
    cluster: &Cluster,
    defined: Vec<Program>,
    statement: impl Future<Output = Result<T, SqlError>>,
) -> Result<T, SqlError> {
    let mut primary = lock(cluster).await?;
    let result = match announce(cluster, &mut primary, defined).await {
        Ok(()) => {
            let mut statement = std::pin::pin!(statement);
            loop {
                tokio::select! {
                    result = &mut statement => break result,
                    // This keeps the lock while the statement waits for others.
                    () = sleep(RETRY_DELAY) => drop(primary.execute("DO 0").await),
                }
            }
        }
        Err(error) => Err(error.into()),
    };
    // The statement's result stands even if a later scan has to record it.
    if let Ok(catalog) = refresh(cluster, &mut primary).await {
        Box::pin(cluster.copy_map_to_shards()).await;
        let _ = cluster.store.wait_for_routers(catalog.version, ROUTER_TIMEOUT).await;
    }
    result
}

/// Records the programs that the primary shard has now.
pub async fn refresh_programs(cluster: &Cluster) -> Result<Arc<Catalog>, SqlError> {
    Ok(refresh(cluster, &mut lock(cluster).await?).await?)
}

/// Records what is changed directly on the server, and what a dead node has left pending. Never returns.
pub async fn follow_programs(cluster: &Arc<Cluster>) {
    let (status, mut has_scanned) = (LoopStatus::new("sql-programs"), false);
    let mut tables_due_at = Instant::now();
    loop {
        let (mut started, catalog) = (Instant::now(), cluster.store.catalog());
        if catalog.tables.is_empty() {
            synod_base::lock(&cluster.scan_warnings).clear();
            synod_base::lock(&cluster.table_differences).clear();
            // Until a table is distributed, it is enough that statements notice later changes.
            if !has_scanned && !catalog.shards.is_empty() {
                let scan = async { Ok(refresh_programs(cluster).await?) };
                has_scanned = status.record(within(STEP_TIMEOUT, scan).await).is_some();
            } else {
                status.succeed();
            }
        } else {
            let compare = async {
                let mut primary = Link::open(cluster, ShardId::PRIMARY, Role::Reader).await?;
                if read(cluster, &mut primary, &catalog).await? != catalog.programs {
                    refresh_programs(cluster).await?;
                }
                // They may have been recorded while an older node was still running.
                if !catalog.excludes_older_routers() && catalog.has_foreign_keys_or_programs() {
                    cluster.exclude_older_routers().await?;
                }
                let hidden = warnings::hidden_programs(cluster, &mut primary).await?;
                *synod_base::lock(&cluster.scan_warnings) = Vec::from_iter(hidden);
                drop(primary);
                // It has its own interval, so that many tables do not delay the scans of programs.
                let now = Instant::now();
                if now >= tables_due_at {
                    let differences = Box::pin(scan_tables(cluster, &catalog)).await;
                    started += now.elapsed();
                    tables_due_at = now + pause_after(now.elapsed());
                    *synod_base::lock(&cluster.table_differences) = differences?;
                }
                Ok(())
            };
            status.record(within(STEP_TIMEOUT, compare).await);
        }
        sleep(pause_after(started.elapsed())).await;
    }
}

fn pause_after(scan: Duration) -> Duration {
    (scan * SCAN_PAUSE_FACTOR).clamp(MIN_SCAN_INTERVAL, MAX_SCAN_INTERVAL)
}

async fn announce(cluster: &Cluster, primary: &mut Link, defined: Vec<Program>) -> Result<()> {
    let running = jobs::read_all(cluster, Consistency::Linearizable).await?;
    let mut catalog = Catalog::clone(&*refresh(cluster, primary).await?);
    catalog.check_new_programs(&defined)?;
    for job in running.iter().filter(|job| job.is_running()) {
        if let Work::Reshard(reshard) = &job.work {
            for table in &reshard.moves {
                enter(&mut catalog, &table.name).distribution = table.to.clone();
            }
            catalog.check_new_programs(&defined)?;
        }
    }
    if !defined.iter().any(|program| catalog.is_used_by(program)) {
        return Ok(());
    }
    check_routers(cluster)?;
    let add = |catalog: &mut Catalog| {
        defined.iter().for_each(|program| catalog.programs.insert(program.clone()));
        Ok(())
    };
    let version = cluster.store.update(add).await?.version;
    Box::pin(cluster.copy_map_to_shards()).await;
    let routers = cluster.store.wait_for_routers(version, ROUTER_TIMEOUT).await?;
    Ok(cluster.fence(&mut primary.connection, ShardId::PRIMARY, version, &routers).await?)
}

async fn lock(cluster: &Cluster) -> Result<Link> {
    let mut primary = Link::open(cluster, ShardId::PRIMARY, Role::Reader).await?;
    // A frozen node loses the lock with its connection.
    primary.execute(format!("SET wait_timeout = {LOCK_IDLE_SECONDS}")).await?;
    let message = "another statement is changing a view, routine or trigger; try again";
    let busy = SqlError::new(code::LOCK_WAIT_TIMEOUT, message);
    let name = "CONCAT('synod-programs-', CRC32(DATABASE()))";
    if primary.number(format!("SELECT GET_LOCK({name}, {})", DDL_QUEUE_TIMEOUT.as_secs())).await?
        != 1
    {
        return Err(busy.into());
    }
    // The server may still run the statement of a writer that has died.
    let is_abandoned = cluster.store.refresh().await?.programs.iter().any(|one| one.is_pending);
    if is_abandoned && primary.number(RUNNING_DEFINITIONS).await? > 0 {
        return Err(busy.into());
    }
    Ok(primary)
}

async fn refresh(cluster: &Cluster, primary: &mut Link) -> Result<Arc<Catalog>> {
    let deadline = Instant::now() + ROUTER_TIMEOUT;
    loop {
        match record(cluster, primary).await {
            Ok(Some(catalog)) => return Ok(catalog),
            Ok(None) => {}
            Err(_) if primary.connection.is_usable() && Instant::now() < deadline => {
                sleep(SHORT_DELAY).await
            }
            Err(error) => return Err(JobError::Temporary(error.into())),
        }
    }
}

/// Stores as many differences as fit into one request. Returns the catalog if that was all of them.
async fn record(cluster: &Cluster, primary: &mut Link) -> Result<Option<Arc<Catalog>>> {
    let before = cluster.store.refresh().await?;
    let found = read(cluster, primary, &before).await?;
    if found == before.programs {
        return Ok(Some(before));
    }
    let (mut next, mut size_bytes) = (before.programs.clone(), 0);
    next.0.retain(|key, _| found.0.contains_key(key));
    for (key, programs) in &found.0 {
        if size_bytes < RECORD_BATCH_BYTES && next.0.get(key) != Some(programs) {
            size_bytes += serde_json::to_vec(programs).map_or(0, |json| json.len());
            next.0.insert(key.clone(), programs.clone());
        }
    }
    let replace = |catalog: &mut Catalog| {
        // The lock may have been lost since the scan, or a job may have moved triggers during it.
        if catalog.programs != before.programs || catalog.tables != before.tables {
            return Err(SqlError::new(
                code::LOCK_WAIT_TIMEOUT,
                "the SQL catalog is busy; try again",
            ));
        }
        catalog.programs = next.clone();
        Ok(())
    };
    let updated = cluster.store.update(replace).await?;
    Ok((next == found).then_some(updated))
}

/// The records that the catalog should have.
async fn read(cluster: &Cluster, primary: &mut Link, catalog: &Catalog) -> Result<Programs> {
    // A switch takes a table and its triggers away for a moment.
    if catalog.tables.values().any(|table| table.is_paused) {
        return Err(JobError::temporary("a job is switching a table; try again"));
    }
    let mut found = scan(primary, catalog).await?;
    trigger_copies::compare(cluster, primary, catalog, &mut found).await?;
    Ok(found)
}

const RUNNING_DEFINITIONS: &str = "SELECT COUNT(*) FROM information_schema.PROCESSLIST \
    WHERE ID <> CONNECTION_ID() AND DB = DATABASE() \
    AND LOWER(INFO) REGEXP '(^|[^a-z_])(view|function|procedure|trigger|rename)[^a-z_]'";
/// A node spends at most about one part in this many of its time on scans.
const SCAN_PAUSE_FACTOR: u32 = 20;
const MIN_SCAN_INTERVAL: Duration = Duration::from_secs(3);
const MAX_SCAN_INTERVAL: Duration = Duration::from_secs(30);
/// Longer than `ROUTER_TIMEOUT`, and shorter than the wait for the lock.
const LOCK_IDLE_SECONDS: u64 = 20;
/// A third of the store's limit on a request.
const RECORD_BATCH_BYTES: usize = 512 << 10;
