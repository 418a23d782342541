//! Gives a transaction one snapshot of all shards.
//!
//! InnoDB opens a branch's read view at its first read, and cannot replace it. An attempt that
//! `synod-sql-store` rejects restarts the branches, so a snapshot must precede a transaction's work.

use synod_mysql_shards::Row;
use synod_mysql_wire::{SqlError, code};
use synod_sql::{Catalog, Changes, Characteristics, Kind, ShardId};
use synod_sql_store::{PLAIN_COMMIT, ReadViews};

use crate::connections::{Connections, Held};
use crate::isolation::{MAX_DELAY, MovedFollowers};
use crate::session::Session;
use crate::statement::Request;
use crate::transaction::rolled_back;

impl Session<'_> {
    /// Takes the snapshot of a transaction that has used no table yet, on all shards.
    pub async fn snapshot_transaction(&mut self) -> Result<(), SqlError> {
        self.shards.begin().may_take_snapshot = false;
        match self.isolation() {
            Some(REPEATABLE_READ) => {}
            // Its reads take locks, and so wait for prepared branches.
            Some("SERIALIZABLE") => return Ok(()),
            // A server ignores `WITH CONSISTENT SNAPSHOT` at the lower levels.
            _ if !self.router.has_consistent_reads => return Ok(()),
            _ => {}
        }
        let usage = self.shards.usage.insert(self.router.cluster.store.enter());
        let catalog = usage.catalog().clone();
        let shards = Vec::from_iter(catalog.shards.keys().copied());
        let taken = self.take_snapshot(&catalog, &shards).await;
        taken.map_err(|error| rolled_back(error.message))
    }

    /// With consistent reads, precedes each of the client's statements.
    pub async fn snapshot_at_first_use(&mut self, request: Request<'_>) -> Result<(), SqlError> {
        let (statement, open) = (request.statement, self.shards.transaction.as_ref());
        let is_due = open.map_or(!self.settings.autocommit, |open| open.may_take_snapshot);
        // Whoever began the transaction, restarting its branches must never lose a write.
        let mut branches = self.shards.held.iter().filter_map(|held| held.branch.as_ref());
        let has_written = branches.any(|branch| branch.has_written);
        if !is_due || has_written || self.shards.has_table_locks {
            return Ok(());
        }
        let may_use_tables = match statement.kind() {
            Kind::Write => true,
            Kind::Read | Kind::Set(_) => {
                statement.session_use().has_tables
                    || statement.may_run_stored_program(&self.router.cluster.store.catalog())
            }
            _ => false,
        };
        if may_use_tables {
            // A snapshot from before a table's switch would be of no use.
            self.wait_for_tables(statement).await?;
            self.snapshot_transaction().await?;
        }
        Ok(())
    }

    async fn take_snapshot(
        &mut self,
        catalog: &Catalog,
        shards: &[ShardId],
    ) -> Result<(), SqlError> {
        if self.isolation() != Some(REPEATABLE_READ) {
            self.shards.begin().characteristics.isolation = Some(REPEATABLE_READ);
        }
        for shard in shards {
            self.shards.acquire(catalog, *shard, &self.settings.variables).await?;
        }
        let mut views = Branches { connections: &mut self.shards, shards };
        views.discard().await?;
        match shards {
            [_] => views.open().await?,
            _ => {
                let mark = self.router.cluster.store.mark().await?;
                self.router.cluster.store.take_snapshot(&mut views).await?;
                self.shards.begin().views.moves = Some(MovedFollowers::after(mark, Changes::NONE));
            }
        }
        self.shards.begin().views.is_snapshot = true;
        // A rollback to a savepoint from before InnoDB's first read would close the read view.
        self.shards.renew_savepoints().await
    }

    /// The level of the open transaction, or else of the session.
    pub fn isolation(&self) -> Option<&'static str> {
        let of_session = |name: &str| {
            Characteristics::from_variable(name, self.settings.variables.get(name)?)?.isolation
        };
        let stated =
            self.shards.transaction.as_ref().and_then(|open| open.characteristics.isolation);
        stated
            .or_else(|| of_session("tx_isolation"))
            .or_else(|| of_session("transaction_isolation"))
    }
}

/// A session's connections. Only a transaction that has used no table may discard its views.
pub(crate) struct Branches<'s, 'a> {
    pub connections: &'s mut Connections<'a>,
    /// Those whose branches start again after that.
    pub shards: &'s [ShardId],
}

impl ReadViews for Branches<'_, '_> {
    async fn prepared(&mut self) -> Result<Vec<String>, SqlError> {
        let scripts = Vec::from_iter(self.connections.held.iter().map(list_unfinished));
        let listings = self.connections.run_scripts(scripts).await?;
        Ok(listings.iter().flat_map(|(shard, results)| unfinished_in(*shard, results)).collect())
    }

    async fn open(&mut self) -> Result<(), SqlError> {
        let window = self.connections.router.open_window(self.shards, None, MAX_DELAY).await;
        self.connections.execute_on(|held| held.branch.is_some(), OPEN_VIEW).await?;
        let message = "a shard was too slow for a consistent snapshot";
        if window.close(self.shards).await {
            Ok(())
        } else {
            Err(SqlError::new(code::LOCK_WAIT_TIMEOUT, message))
        }
    }

    async fn discard(&mut self) -> Result<(), SqlError> {
        self.connections.end_branches().await?;
        for shard in self.shards {
            self.connections.join(*shard).await?;
        }
        Ok(())
    }
}

pub(crate) fn list_unfinished(held: &Held) -> Vec<String> {
    let select = format!("SELECT IS_USED_LOCK({}) LIMIT 1", held.connection.commit_lock());
    vec!["XA RECOVER".into(), select]
}

/// The results end with those of [`list_unfinished`].
pub(crate) fn unfinished_in(shard: ShardId, results: &[Vec<Row>]) -> Vec<String> {
    let [prepared, holder] = results.last_chunk::<2>().expect("each statement has a result");
    let holder = holder.first().and_then(|row| row.number(0));
    let plain = holder.map(|holder| format!("{PLAIN_COMMIT}{holder} on {}", shard.0));
    prepared.iter().filter_map(transaction_id).chain(plain).collect()
}

/// The `gtrid` in a row of `XA RECOVER`.
fn transaction_id(row: &Row) -> Option<String> {
    row.text(3).get(..row.number(1)? as usize).map(str::to_owned)
}

pub(crate) const OPEN_VIEW: &str = "SELECT * FROM _synod.fence LIMIT 1";
pub(crate) const REPEATABLE_READ: &str = "REPEATABLE-READ";
