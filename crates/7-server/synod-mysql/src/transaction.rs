//! A session's transaction, with a branch on each shard that it has used.
//!
//! A plain transaction cannot become an XA branch later, so all branches start as XA. If only one has
//! written, it commits in one phase. Otherwise `synod-sql-store` runs the two-phase commit. Servers refuse
//! XA under `LOCK TABLES`, where branches are plain transactions that commit separately.
//!
//! The primary shard's branch is also plain while no table is distributed, and for a procedure that ends
//! transactions. It must then be the only one that writes.

use std::fmt::Display;
use std::mem::take;
use std::sync::atomic::Ordering::Relaxed;

use futures_util::future::join_all;
use synod_mysql_wire::{SqlError, code, command};
use synod_sql::{Changes, Characteristics, ShardId, quote_name};
use synod_sql_store::Branch as _;

use crate::connections::{Connections, Held};
use crate::isolation::Views;
use crate::locked_commit::commit_under_locks;

pub(crate) struct Transaction {
    global: synod_sql_store::Transaction,
    /// They are set before every branch.
    pub characteristics: Characteristics,
    /// The oldest first. A new branch starts with all of them.
    pub savepoints: Vec<String>,
    /// The primary shard's branch does not use XA.
    pub is_plain: bool,
    /// One of its statements may have locked or changed a row.
    pub may_have_locks: bool,
    /// False while a server would not count it yet: it is implicit, and has used no table.
    pub is_started: bool,
    /// With consistent reads: none of the client's statements has used a table in it.
    pub may_take_snapshot: bool,
    pub views: Views,
}

#[derive(Default)]
pub(crate) struct Branch {
    /// `None` for a plain transaction.
    xid: Option<String>,
    pub has_written: bool,
    pub tables: WrittenTables,
    /// `XA END` has been sent.
    is_ended: bool,
}

/// The bits of the distributed tables that a branch has changed, and of the sharded ones by their changes.
#[derive(Clone, Copy, Default)]
pub(crate) struct WrittenTables {
    pub written: u64,
    pub inserted: u64,
    pub deleted: u64,
}

impl Connections<'_> {
    /// The open transaction, or a new one.
    pub fn begin(&mut self) -> &mut Transaction {
        self.transaction.get_or_insert_with(|| Transaction {
            global: self.router.cluster.store.begin(),
            characteristics: take(&mut self.next_characteristics),
            savepoints: take(&mut self.next_savepoints),
            is_plain: false,
            may_have_locks: false,
            is_started: false,
            may_take_snapshot: true,
            views: Views::default(),
        })
    }

    /// Whether the shard's branch is an XA branch, or will be one.
    pub fn uses_xa(&self, shard: ShardId) -> bool {
        let held = self.held.iter().find(|held| held.shard == shard);
        if let Some(branch) = held.and_then(|held| held.branch.as_ref()) {
            return branch.xid.is_some();
        }
        let is_plain = || {
            self.transaction.as_ref().is_some_and(|open| open.is_plain)
                || self.defers_start
                || self.router.cluster.store.catalog().tables.is_empty()
        };
        !(self.has_table_locks || shard == ShardId::PRIMARY && is_plain())
    }

    /// Continues the transaction that a procedure has started on the primary shard.
    pub fn adopt_transaction(&mut self) {
        let open = self.begin();
        (open.is_started, open.may_take_snapshot) = (true, false);
        self.held(ShardId::PRIMARY).branch =
            Some(Branch { has_written: true, ..Branch::default() });
    }

    /// Starts the open transaction's branch on an acquired shard, unless there is one.
    pub async fn join(&mut self, shard: ShardId) -> Result<(), SqlError> {
        let uses_xa = self.uses_xa(shard);
        let held = self.held.iter_mut().find(|held| held.shard == shard && held.branch.is_none());
        let (Some(transaction), Some(held)) = (&self.transaction, held) else { return Ok(()) };
        let connection = &mut held.connection;
        let xid = uses_xa.then(|| connection.xid(transaction.global.id()));
        held.is_invalid = true;
        if let Some(sql) = transaction.characteristics.statement() {
            connection.execute(sql).await?;
        }
        if let Some(xid) = &xid {
            connection.execute(format!("XA START {xid}")).await?;
        } else if !self.has_table_locks && !self.defers_start {
            connection.execute("BEGIN").await?;
        }
        for name in &transaction.savepoints {
            connection.execute(format!("SAVEPOINT {}", quote_name(name))).await?;
        }
        held.is_invalid = false;
        held.branch = Some(Branch { xid, ..Branch::default() });
        Ok(())
    }

    /// Whether the next read may come from an earlier snapshot.
    pub fn has_snapshot(&self, session_repeats_reads: bool) -> bool {
        let may_repeat =
            |open: &Transaction| session_repeats_reads || open.characteristics.isolation.is_some();
        self.transaction.as_ref().is_some_and(may_repeat) && self.held.iter().any(has_branch)
    }

    pub fn has_lost_branch(&mut self) -> bool {
        self.held.iter_mut().any(|held| has_branch(held) && held.is_lost())
    }

    pub async fn set_savepoint(&mut self, name: &str) -> Result<(), SqlError> {
        self.execute_on_branches(&format!("SAVEPOINT {}", quote_name(name))).await?;
        let transaction = self.begin();
        transaction.savepoints.retain(|earlier| !earlier.eq_ignore_ascii_case(name));
        transaction.savepoints.push(name.to_owned());
        Ok(())
    }

    /// Sets all savepoints again, in their order.
    pub async fn renew_savepoints(&mut self) -> Result<(), SqlError> {
        for name in take(&mut self.begin().savepoints) {
            self.set_savepoint(&name).await?;
        }
        Ok(())
    }

    /// Rolls back to a savepoint, or releases it. Either deletes the later ones.
    pub async fn end_savepoint(&mut self, name: &str, roll_back: bool) -> Result<(), SqlError> {
        let missing =
            || SqlError::new(code::DOES_NOT_EXIST, format!("SAVEPOINT {name} does not exist"));
        let savepoints = &mut self.transaction.as_mut().ok_or_else(missing)?.savepoints;
        let position = savepoints.iter().rposition(|set| set.eq_ignore_ascii_case(name));
        savepoints.truncate(position.ok_or_else(missing)? + usize::from(roll_back));
        if roll_back {
            self.begin().views.on_rollback_to_savepoint();
        }
        let verb = if roll_back { "ROLLBACK TO" } else { "RELEASE" };
        self.execute_on_branches(&format!("{verb} SAVEPOINT {}", quote_name(name))).await
    }

    /// After a failure the branches would disagree, so it aborts the transaction.
    pub async fn execute_on_branches(&mut self, sql: &str) -> Result<(), SqlError> {
        self.execute_on(has_branch, sql).await.map_err(|error| rolled_back(error.message))
    }

    pub async fn end_unless_started(&mut self) -> Result<(), SqlError> {
        match &mut self.transaction {
            Some(open) if !open.is_started => {
                self.next_characteristics = take(&mut open.characteristics);
                let savepoints = take(&mut open.savepoints);
                self.commit().await?;
                self.next_savepoints = savepoints;
                Ok(())
            }
            _ => Ok(()),
        }
    }

    pub async fn commit(&mut self) -> Result<(), SqlError> {
        self.next_savepoints.clear();
        if self.has_lost_branch() {
            self.rollback().await;
            return Err(rolled_back("the connection to a shard was lost"));
        }
        let Some(mut transaction) = self.transaction.take() else { return Ok(()) };
        let has_written =
            |held: &Held| held.branch.as_ref().is_some_and(|branch| branch.has_written);
        self.held.sort_by_key(|held| !has_written(held));
        let writer_count = self.held.partition_point(has_written);
        let (writers, readers) = self.held.split_at_mut(writer_count);
        let is_plain =
            |held: &Held| held.branch.as_ref().is_some_and(|branch| branch.xid.is_none());
        if writers.len() > 1 && !self.has_table_locks && writers.iter().any(is_plain) {
            self.rollback().await;
            return Err(rolled_back(
                "a transaction cannot write to several shards if a procedure controls it, or if it \
                 began before the first table was distributed",
            ));
        }
        transaction.global.changes = Some(changes_of(writers));
        let mut result = if writers.len() > 1 && !self.has_table_locks {
            let result =
                Box::pin(self.router.cluster.store.commit(transaction.global, writers)).await;
            self.router.counters.xa_commits.fetch_add(result.is_ok().into(), Relaxed);
            result
        } else if writers.len() > 1 {
            Box::pin(commit_under_locks(&self.router.cluster, transaction.global, writers)).await
        } else {
            commit_separately(writers).await
        };
        match result {
            // A `SELECT` may have written through a stored function, so these commit too.
            Ok(()) if writers.is_empty() => result = commit_separately(readers).await,
            Ok(()) => drop(commit_separately(readers).await),
            Err(_) => drop(join_all(readers.iter_mut().map(Held::rollback)).await),
        }
        self.invalidate_unfinished();
        result
    }

    pub async fn rollback(&mut self) {
        join_all(self.held.iter_mut().map(Held::rollback)).await;
        self.invalidate_unfinished();
        self.transaction = None;
        self.next_savepoints.clear();
    }

    /// Closing a connection rolls its branch back or, if it is prepared, leaves it to recovery.
    fn invalidate_unfinished(&mut self) {
        for held in self.held.iter_mut().filter(|held| has_branch(held)) {
            (held.branch, held.is_invalid) = (None, true);
            held.connection.close();
        }
    }
}

fn changes_of(writers: &[Held]) -> Changes {
    let (mut changes, mut inserted, mut deleted) = (Changes::NONE, 0, 0);
    for Branch { tables, .. } in writers.iter().filter_map(|held| held.branch.as_ref()) {
        changes.written |= tables.written;
        changes.moved |= (tables.inserted & deleted) | (tables.deleted & inserted);
        inserted |= tables.inserted;
        deleted |= tables.deleted;
    }
    changes
}

async fn commit_separately(held: &mut [Held]) -> Result<(), SqlError> {
    let results = join_all(held.iter_mut().map(|held| held.finish("COMMIT", " ONE PHASE"))).await;
    results.into_iter().collect::<Result<(), _>>().map_err(|error| {
        SqlError::new(code::DURING_COMMIT, format!("the outcome of the commit is unknown: {error}"))
    })
}

impl Held {
    async fn finish(&mut self, verb: &str, option: &str) -> Result<(), SqlError> {
        self.run_xa(verb, option).await?;
        self.branch = None;
        Ok(())
    }

    async fn run_xa(&mut self, verb: &str, option: &str) -> Result<(), SqlError> {
        let (Some(branch), connection) = (&mut self.branch, &mut self.connection) else {
            return Ok(());
        };
        if !connection.is_usable() {
            return Err(SqlError::new(
                code::SHARD_UNAVAILABLE,
                "the connection to a shard was lost",
            ));
        }
        let is_logged = branch.has_written && verb != "ROLLBACK";
        let Some(xid) = &branch.xid else {
            connection.execute(verb).await?;
            return if is_logged { connection.remember_commit().await } else { Ok(()) };
        };
        let needs_end = !std::mem::replace(&mut branch.is_ended, true);
        if needs_end {
            connection.queue(&[&[command::QUERY][..], b"XA END ", xid.as_bytes()].concat());
        }
        connection.send_query(format!("XA {verb} {xid}{option}")).await?;
        if needs_end {
            // If it fails, so does every command but a rollback.
            drop(connection.read_ok().await);
        }
        connection.read_ok().await?;
        if is_logged { connection.remember_commit().await } else { Ok(()) }
    }
}

impl synod_sql_store::Branch for Held {
    fn shard(&self) -> ShardId {
        self.shard
    }

    async fn prepare(&mut self) -> Result<(), SqlError> {
        self.run_xa("PREPARE", "").await
    }

    async fn commit(&mut self) -> Result<(), SqlError> {
        self.finish("COMMIT", "").await
    }

    async fn rollback(&mut self) -> Result<(), SqlError> {
        self.finish("ROLLBACK", "").await
    }
}

fn has_branch(held: &Held) -> bool {
    held.branch.is_some()
}

/// Has the code of a deadlock, after which clients know that the whole transaction must be repeated.
pub(crate) fn rolled_back(cause: impl Display) -> SqlError {
    SqlError::new(code::DEADLOCK, format!("{cause}; try restarting transaction"))
}
