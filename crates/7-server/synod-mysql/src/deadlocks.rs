//! Ends deadlocks across shards, which no server sees. `synod-sql-store` chooses the victims.
//!
//! Shards are asked only while at least two sessions wait across shards. With the `PROCESS` privilege they
//! name the holder of each row lock. Otherwise, and for table locks, it may be any older transaction there.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use synod_base::lock;
use synod_mysql_wire::SqlError;
use synod_sql::ShardId;
use synod_sql_store::{LockWait, Participant, WaitReports, deadlock_victims};
use tokio::time::{sleep, timeout};

use crate::Router;
use crate::router::SessionHandle;

/// A wait, on which connection it is, and whether the server has named the holder.
struct Observed {
    wait: LockWait,
    connection: (ShardId, u32),
    is_exact: bool,
}

impl Router {
    /// Passes the result of each round to `report`. Never returns.
    pub async fn end_deadlocks(&self, report: impl Fn(Result<(), SqlError>)) {
        let (store, mut reports) = (&self.cluster.store, None);
        let (mut last_period, mut suspects) = (0, Vec::new());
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
            let waiting = Vec::from_iter(own.iter().filter(|it| it.waits_across_shards()).cloned());
            let is_possible =
                waiting.len() + others.iter().filter(|it| it.waits_across_shards()).count() > 1;
            let mut result = Ok(());
            // InnoDB renews its list of locks only after 100 ms without a reader, so routers read together.
            if std::mem::replace(&mut last_period, now_ms / POLL_MS) != now_ms / POLL_MS {
                let earlier = std::mem::take(&mut suspects);
                if is_possible && !waiting.is_empty() {
                    let all = [own.clone(), others].concat();
                    result =
                        Box::pin(self.end_cycles(&handles, &all, &earlier, &mut suspects)).await;
                }
            }
            let publish = Box::pin(reports.publish(if is_possible { &own } else { &waiting }));
            // Without the store, this router still ends the deadlocks among its own sessions.
            if let Ok(published) = timeout(Duration::from_millis(POLL_MS), publish).await {
                result = result.and(published);
            }
            report(result);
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

    /// `handles` belong to the first participants. A victim of uncertain waits must be one twice in a row,
    /// by when all routers have reported their transactions.
    async fn end_cycles(
        &self,
        handles: &[Arc<SessionHandle>],
        all: &[Participant],
        earlier: &[Participant],
        suspects: &mut Vec<Participant>,
    ) -> Result<(), SqlError> {
        let waiting = all.iter().filter(|it| it.waiting_ms.is_some());
        let shards = BTreeSet::from_iter(waiting.flat_map(|it| &it.connections).map(|it| it.0));
        let (mut observed, mut result) = (Vec::new(), Ok(()));
        for waits in join_all(shards.into_iter().map(|shard| self.waits_on(shard, all))).await {
            result = result.and(waits.map(|waits| observed.extend(waits)));
        }
        let victims = |needs_exact: bool| {
            let waits = observed.iter().filter(|it| it.is_exact || !needs_exact);
            deadlock_victims(all, waits.map(|it| it.wait.clone()).collect())
        };
        let mut chosen = victims(true);
        if chosen.is_empty() {
            chosen = victims(false);
            suspects.extend(chosen.iter().map(|at| all[*at].clone()));
            chosen.retain(|at| earlier.contains(&all[*at]));
        }
        for at in chosen {
            let Some(handle) = handles.get(at) else { continue };
            let own = observed.iter().filter(|it| it.wait.waiter == at);
            let connections = BTreeSet::from_iter(own.map(|it| it.connection));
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

    async fn waits_on(
        &self,
        shard: ShardId,
        all: &[Participant],
    ) -> Result<Vec<Observed>, SqlError> {
        let is_mariadb = self.cluster.store.catalog().is_mariadb();
        let named = match self
            .cluster
            .query(shard, if is_mariadb { MARIADB_WAITS } else { MYSQL_WAITS })
            .await
        {
            Err(error) if ACCESS_DENIED.contains(&error.code) => None,
            rows => Some(rows?),
        };
        let running = self.cluster.query(shard, RUNNING).await?;
        let mut blocked_count = 0;
        if named.is_none() {
            let rows = self.cluster.query(shard, BLOCKED_COUNT).await?;
            blocked_count = rows.first().and_then(|row| row.number(1)).unwrap_or(0);
        }
        let owner = |id: Option<u64>| {
            let connection = (shard, u32::try_from(id?).ok()?);
            Some((all.iter().position(|it| it.connections.contains(&connection))?, connection))
        };
        let waiter = |id| owner(id).filter(|(at, _)| all[*at].waiting_ms.is_some());
        // MariaDB gives all transactions that have not written the ID 0, so one ID can have several holders.
        let (mut holders_by_wait, mut observed) = (BTreeMap::<_, Vec<_>>::new(), Vec::new());
        for row in named.iter().flatten() {
            let holder = owner(row.number(2)).map(|(at, _)| at);
            holders_by_wait.entry((row.number(0), row.number(1))).or_default().push(holder);
        }
        for ((id, _), holders) in holders_by_wait {
            // Those without an owner here may belong to another shard on the same server.
            let (is_exact, holders) = (holders.len() == 1, holders.into_iter().flatten().collect());
            if let Some((waiter, connection)) = waiter(id) {
                observed.push(Observed {
                    wait: LockWait { waiter, holders },
                    connection,
                    is_exact,
                });
            }
        }
        let mut row_waits = Vec::new();
        for row in &running {
            let Some((waiter, connection)) = waiter(row.number(0)) else { continue };
            let is_table_lock = row.text(1).starts_with("Waiting for table");
            let latest_ms = all[waiter].waiting_ms.map(|since_ms| since_ms + TICK_MS);
            let may_hold = |other: &Participant| match is_table_lock {
                true => other.connections.iter().any(|it| it.0 == shard),
                false => other.locked.contains(&shard),
            };
            let holders = Vec::from_iter((0..all.len()).filter(|at| {
                *at != waiter && all[*at].started_ms <= latest_ms && may_hold(&all[*at])
            }));
            let found =
                Observed { wait: LockWait { waiter, holders }, connection, is_exact: false };
            if is_table_lock {
                observed.push(found);
            } else if all[waiter].locked.contains(&shard) {
                row_waits.push(found);
            }
        }
        // Otherwise some of these statements are only slow.
        if row_waits.len() as u64 <= blocked_count {
            observed.extend(row_waits);
        }
        Ok(observed)
    }
}

const TICK_MS: u64 = 40;
const POLL_MS: u64 = 160;
/// Keeps a report within one request to the store.
const MAX_PARTICIPANTS: usize = 2_000;
const ACCESS_DENIED: [u16; 2] = [1142, 1227];
const RUNNING: &str =
    "SELECT ID, STATE FROM information_schema.PROCESSLIST WHERE COMMAND IN ('Query', 'Execute')";
const BLOCKED_COUNT: &str = "SHOW GLOBAL STATUS LIKE 'Innodb_row_lock_current_waits'";
const MARIADB_WAITS: &str = "SELECT DISTINCT r.trx_mysql_thread_id, b.trx_id, b.trx_mysql_thread_id \
    FROM information_schema.INNODB_LOCK_WAITS w JOIN information_schema.INNODB_TRX r \
    ON r.trx_id = w.requesting_trx_id AND r.trx_requested_lock_id = w.requested_lock_id \
    JOIN information_schema.INNODB_TRX b ON b.trx_id = w.blocking_trx_id \
    AND b.trx_lock_structs > 0 AND b.trx_mysql_thread_id <> r.trx_mysql_thread_id";
const MYSQL_WAITS: &str = "SELECT DISTINCT r.trx_mysql_thread_id, b.trx_id, b.trx_mysql_thread_id \
    FROM performance_schema.data_lock_waits w \
    JOIN information_schema.INNODB_TRX r ON r.trx_id = w.REQUESTING_ENGINE_TRANSACTION_ID \
    JOIN information_schema.INNODB_TRX b ON b.trx_id = w.BLOCKING_ENGINE_TRANSACTION_ID";
