//! Ends deadlocks across shards, which no server sees. `synod-sql-store` chooses the victims.
//!
//! Shards are asked only while at least two sessions wait across shards. With the `PROCESS` privilege they
//! name the holder of each row lock. Otherwise, and for table locks, it may be any transaction there.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{join, join_all};
use synod_base::lock;
use synod_mysql_shards::Row;
use synod_mysql_wire::SqlError;
use synod_sql::ShardId;
use synod_sql_store::{
    DeadlockDetector, Participant, RunningQuery, ServerWaits, Victim, WaitReports,
};
use tokio::time::{sleep, timeout};

use crate::Router;
use crate::router::SessionHandle;

impl Router {
    /// Passes the result of each round to `report`. Never returns.
    pub async fn end_deadlocks(&self, report: impl Fn(Result<(), SqlError>)) {
        let (store, mut reports) = (&self.cluster.store, None);
        let mut detector = DeadlockDetector::default();
        loop {
            let catalog = store.catalog();
            if catalog.shards.len() < 2 {
                store.wait_for_newer(catalog.version).await;
                continue;
            }
            let reports = reports.get_or_insert_with(|| WaitReports::follow(store));
            sleep(Duration::from_millis(TICK_MS - self.cluster.now_ms() % TICK_MS)).await;
            let now_ms = self.cluster.now_ms();
            let ((handles, own), others) = (self.participants(now_ms), reports.others());
            let (published, asks) = detector.on_tick(now_ms, &own, &others);
            let search = Box::pin(async {
                if !asks {
                    return Ok(());
                }
                self.end_cycles(&mut detector, &handles, &[own, others].concat()).await
            });
            // Without the store, this router still ends the deadlocks among its own sessions.
            let publish = Box::pin(timeout(PUBLISH_TIMEOUT, reports.publish(&published)));
            let (searched, stored) = join(search, publish).await;
            report(searched.and(stored.unwrap_or(Ok(()))));
        }
    }

    /// The sessions that have used a shard since before the last tick.
    fn participants(&self, now_ms: u64) -> (Vec<Arc<SessionHandle>>, Vec<Participant>) {
        let sample = |handle: &Arc<SessionHandle>| {
            let mut activity = lock(&handle.activity);
            let (is_running, own) = (!activity.running.is_empty(), &mut activity.participant);
            own.connections.first()?;
            let waiting_ms = own.waiting_ms.filter(|_| is_running);
            let seen = Participant { session: handle.id, waiting_ms, ..own.clone() };
            own.started_ms.get_or_insert(now_ms);
            own.waiting_ms.get_or_insert(now_ms);
            seen.started_ms.is_some().then(|| (handle.clone(), seen))
        };
        lock(&self.sessions).values().filter_map(sample).take(MAX_PARTICIPANTS).unzip()
    }

    /// `handles` belong to the first participants.
    async fn end_cycles(
        &self,
        detector: &mut DeadlockDetector,
        handles: &[Arc<SessionHandle>],
        all: &[Participant],
    ) -> Result<(), SqlError> {
        let (catalog, now_ms) = (self.cluster.store.catalog(), self.cluster.now_ms());
        let used = BTreeSet::from_iter(all.iter().flat_map(|it| &it.connections).map(|it| it.0));
        let mut by_server = BTreeMap::<String, Vec<ShardId>>::new();
        for (id, shard) in &catalog.shards {
            // A server that does not answer would delay every round.
            if used.contains(id) && self.cluster.is_healthy(&catalog, *id) {
                by_server.entry(shard.address.clone()).or_default().push(*id);
            }
        }
        let (mut servers, mut result) = (Vec::new(), Ok(()));
        for waits in join_all(by_server.into_values().map(|shards| self.waits_on(shards))).await {
            result = result.and(waits.map(|waits| servers.push(waits)));
        }
        for Victim { position: at, connections } in detector.on_waits(now_ms, all, &servers) {
            let Some(handle) = handles.get(at) else { continue };
            let _killing = handle.killing.lock().await;
            {
                let mut activity = lock(&handle.activity);
                if !connections.iter().all(|it| activity.running.contains(it))
                    || activity.participant.waiting_ms != all[at].waiting_ms
                {
                    continue;
                }
                activity.is_victim = true;
            }
            for (shard, id) in connections {
                self.cluster.kill_query(shard, id).await?;
            }
        }
        result
    }

    /// The shards are on one server.
    async fn waits_on(&self, shards: Vec<ShardId>) -> Result<ServerWaits, SqlError> {
        let sql =
            if self.cluster.store.catalog().is_mariadb() { MARIADB_WAITS } else { MYSQL_WAITS };
        let listed = match self.cluster.query(shards[0], sql).await {
            Err(error) if ACCESS_DENIED.contains(&error.code) => None,
            rows => Some(holders_by_waiter(&rows?)),
        };
        let mut running = BTreeMap::new();
        // Without the privilege, each shard's account sees only its own connections.
        let account_count = if listed.is_some() { 1 } else { shards.len() };
        for shard in &shards[..account_count] {
            for row in self.cluster.query(*shard, RUNNING).await? {
                let query = match row.text(1).starts_with("Waiting for table") {
                    true => RunningQuery::WaitsForTable,
                    false => RunningQuery::Executes,
                };
                running.extend(connection_id(&row, 0).map(|id| (id, query)));
            }
        }
        let rows = self.cluster.query(shards[0], BLOCKED_COUNT).await?;
        let blocked_count = rows.first().and_then(|row| row.number(1)).unwrap_or(0);
        // MySQL's counter can wrap below zero.
        let blocked_count = running.len().min(blocked_count as usize);
        Ok(ServerWaits { shards, running, listed, blocked_count })
    }
}

fn holders_by_waiter(rows: &[Row]) -> BTreeMap<u32, BTreeMap<u64, Vec<u32>>> {
    let mut listed = BTreeMap::<u32, BTreeMap<u64, Vec<u32>>>::new();
    for row in rows {
        let Some(waiter) = connection_id(row, 0) else { continue };
        let holders = listed.entry(waiter).or_default();
        if let Some(transaction) = row.number(1) {
            holders.entry(transaction).or_default().extend(connection_id(row, 2));
        }
    }
    listed
}

fn connection_id(row: &Row, column: usize) -> Option<u32> {
    row.number(column)?.try_into().ok()
}

const TICK_MS: u64 = DeadlockDetector::TICK_MS;
const PUBLISH_TIMEOUT: Duration = Duration::from_millis(160);
/// Keeps a report within one request to the store.
const MAX_PARTICIPANTS: usize = 2_000;
const ACCESS_DENIED: [u16; 2] = [1142, 1227];
const RUNNING: &str =
    "SELECT ID, STATE FROM information_schema.PROCESSLIST WHERE COMMAND IN ('Query', 'Execute')";
const BLOCKED_COUNT: &str = "SHOW GLOBAL STATUS LIKE 'Innodb_row_lock_current_waits'";
const MARIADB_WAITS: &str = "SELECT DISTINCT r.trx_mysql_thread_id, b.trx_id, b.trx_mysql_thread_id \
    FROM information_schema.INNODB_TRX r LEFT JOIN information_schema.INNODB_LOCK_WAITS w \
    ON r.trx_id = w.requesting_trx_id AND r.trx_requested_lock_id = w.requested_lock_id \
    LEFT JOIN information_schema.INNODB_TRX b ON b.trx_id = w.blocking_trx_id \
    AND b.trx_lock_structs > 0 AND b.trx_mysql_thread_id <> r.trx_mysql_thread_id \
    WHERE r.trx_query IS NOT NULL OR r.trx_state = 'LOCK WAIT'";
/// If `performance_schema` is off, it leaves out the statements that wait.
const MYSQL_WAITS: &str = "SELECT DISTINCT r.trx_mysql_thread_id, b.trx_id, b.trx_mysql_thread_id \
    FROM information_schema.INNODB_TRX r LEFT JOIN performance_schema.data_lock_waits w \
    ON r.trx_id = w.REQUESTING_ENGINE_TRANSACTION_ID \
    LEFT JOIN information_schema.INNODB_TRX b ON b.trx_id = w.BLOCKING_ENGINE_TRANSACTION_ID \
    WHERE b.trx_id IS NOT NULL OR r.trx_query IS NOT NULL AND r.trx_state <> 'LOCK WAIT'";
