//! A session's transaction, with a branch on each shard that it has used.
//!
//! A plain transaction cannot become an XA branch later, so all branches start as XA. If only one has
//! written, it commits in one phase. Otherwise `synod-sql-store` runs the two-phase commit. Servers refuse
//! XA under `LOCK TABLES`, where branches are plain transactions that commit separately.
//!
//! The primary shard's branch is also plain while no table is distributed, and for a procedure that ends
//! transactions. It must then be the only one that writes.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::mem::take;
use std::sync::atomic::Ordering::Relaxed;

use futures_util::future::{join, join_all};
use synod_mysql_wire::{SqlError, code, command};
use synod_sql::{Changes, Characteristics, ShardId, SnapshotMode, quote_name};
use synod_sql_store::Branch as _;

use crate::Router;
use crate::atomic::UNIT_SAVEPOINT;
use crate::connections::{Connections, Held, Results, in_time};
use crate::isolation::{Views, wait_for_window_lock, window_wait};
use crate::locked_commit::commit_under_locks;

pub(crate) struct Transaction {
    global: synod_sql_store::Transaction,
    /// They are set before every branch.
    pub characteristics: Characteristics,
    /// The oldest first. A new branch starts with all of them.
    pub savepoints: Vec<String>,
    /// Those, in lower case, to which a rollback keeps the read views.
    later_savepoints: BTreeSet<String>,
    /// The primary shard's branch does not use XA.
    pub is_plain: bool,
    /// One of its statements may have locked or changed a row.
    pub may_have_locks: bool,
    /// The bits of the distributed tables in which those statements may have exclusive locks.
    pub locked_tables: u64,
    /// False while a server would not count it yet: it is implicit, and has used no table.
    pub is_started: bool,
    /// With consistent reads: none of the client's statements has used a table in it.
    pub may_take_snapshot: bool,
    pub snapshot_mode: SnapshotMode,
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
    /// The server has had a transaction for it. A plain one may start only with a later statement.
    pub is_open: bool,
    /// Its commit must wait for the shard's window lock.
    awaits_window: bool,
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
            later_savepoints: BTreeSet::new(),
            is_plain: false,
            may_have_locks: false,
            locked_tables: 0,
            is_started: false,
            may_take_snapshot: true,
            snapshot_mode: self.next_snapshot_mode,
            views: Views::default(),
        })
    }

    /// The mode of the open transaction, or else of the next one.
    pub fn snapshot_mode(&self) -> SnapshotMode {
        self.transaction.as_ref().map_or(self.next_snapshot_mode, |open| open.snapshot_mode)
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
        self.client_xa.is_some()
            || !(self.has_table_locks || shard == ShardId::PRIMARY && is_plain())
    }

    /// Continues the transaction that a procedure has started on the primary shard.
    pub fn adopt_transaction(&mut self) {
        let open = self.begin();
        (open.is_started, open.may_take_snapshot) = (true, false);
        self.held(ShardId::PRIMARY).branch =
            Some(Branch { has_written: true, is_open: true, ..Branch::default() });
    }

    /// Ends the other branches, which have only read, after a procedure has replaced the transaction.
    pub async fn keep_only_primary(&mut self) -> Result<(), SqlError> {
        self.begin().views = Views::default();
        release_spares(self.router, take(&mut self.spares)).await;
        for held in &mut self.held {
            if held.shard != ShardId::PRIMARY {
                held.rollback().await.map_err(|error| rolled_back(error.message))?;
            }
        }
        Ok(())
    }

    /// Starts the open transaction's branch on an acquired shard, unless there is one.
    pub async fn join(&mut self, shard: ShardId) -> Result<(), SqlError> {
        let Some((branch, script)) = self.new_branch(shard) else { return Ok(()) };
        let held = self.held(shard);
        (held.is_invalid, held.connection.has_failed) = (true, false);
        held.run_script(&script).await?;
        (held.branch, held.is_invalid) = (Some(branch), false);
        Ok(())
    }

    /// The same for all acquired shards, in one round trip with further statements.
    pub async fn join_all_and_run(
        &mut self,
        statements: impl Fn(&Held) -> Vec<String>,
    ) -> Result<Vec<(ShardId, Results)>, SqlError> {
        let mut scripts = Vec::new();
        for shard in Vec::from_iter(self.held.iter().map(|held| held.shard)) {
            let (branch, start) = self.new_branch(shard).unzip();
            let held = self.held(shard);
            held.branch = held.branch.take().or(branch);
            scripts.push([start.unwrap_or_default(), statements(held)].concat());
        }
        self.run_scripts(scripts).await
    }

    /// With the statements that start it.
    fn new_branch(&self, shard: ShardId) -> Option<(Branch, Vec<String>)> {
        let open = self.transaction.as_ref()?;
        let held = self.held.iter().find(|held| held.shard == shard && held.branch.is_none())?;
        let xid = self.uses_xa(shard).then(|| held.connection.xid(open.global.id()));
        let mut script = Vec::from_iter(open.characteristics.statement());
        let is_open = xid.is_some() || !self.has_table_locks && !self.defers_start;
        if is_open {
            script.push(xid.as_ref().map_or("BEGIN".into(), |xid| format!("XA START {xid}")));
        }
        for name in &open.savepoints {
            let is_later = open.later_savepoints.contains(&name.to_ascii_lowercase());
            script.extend(savepoint_script(name, is_later && xid.is_some()));
        }
        Some((Branch { xid, is_open, ..Branch::default() }, script))
    }

    /// Rolls the branches back, but keeps the transaction.
    pub async fn end_branches(&mut self) -> Result<(), SqlError> {
        let script = |held: &Held| match held.branch.as_ref().map(|branch| &branch.xid) {
            Some(Some(xid)) => vec![format!("XA END {xid}"), format!("XA ROLLBACK {xid}")],
            Some(None) => vec!["ROLLBACK".into()],
            None => Vec::new(),
        };
        let scripts = Vec::from_iter(self.held.iter().map(script));
        self.run_scripts(scripts).await?;
        self.held.iter_mut().for_each(|held| held.branch = None);
        Ok(())
    }

    pub fn set_spares_aside(&mut self) {
        (self.spares, self.held) = take(&mut self.held).into_iter().partition(|held| held.is_spare);
    }

    /// Makes it an ordinary branch, unless its connection is lost.
    pub async fn use_spare(&mut self, position: usize) -> Result<(), SqlError> {
        let (mut spare, open) = (self.spares.swap_remove(position), self.begin());
        if spare.is_lost() {
            open.views.shards.retain(|shard| *shard != spare.shard);
            return Ok(());
        }
        if has_branch(&spare) {
            let script =
                Vec::from_iter(open.savepoints.iter().flat_map(|it| savepoint_script(it, false)));
            spare.run_script(&script).await.map_err(|error| rolled_back(error.message))?;
        }
        spare.is_spare = false;
        self.held.push(spare);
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

    pub fn has_written(&self) -> bool {
        self.held.iter().any(has_written)
    }

    /// False if all branches are known to exist, apart from those whose connections are lost.
    pub fn may_lack_branch(&self) -> bool {
        self.held.iter().any(Held::may_lack_branch)
    }

    /// A shard whose server has rolled its branch back. Which errors do that depends on the server's version
    /// and settings, and a stored program may have caught the error, so only the server's status tells.
    pub async fn find_rolled_back(&mut self) -> Option<ShardId> {
        for held in self.held.iter_mut().filter(|held| held.may_lack_branch()) {
            let connection = &mut held.connection;
            if connection.has_failed
                && connection.is_usable()
                && connection.execute("DO 0").await.is_err()
            {
                return Some(held.shard);
            }
            let (is_open, branch) = (connection.is_in_transaction(), held.branch.as_mut()?);
            if branch.is_open && !is_open {
                return Some(held.shard);
            }
            (branch.is_open, connection.has_failed) = (is_open, false);
        }
        None
    }

    pub async fn set_savepoint(&mut self, name: &str) -> Result<(), SqlError> {
        let has_views = self.transaction.as_ref().is_some_and(|open| open.views.are_open());
        let is_later =
            has_views || self.held.iter().any(has_branch) && !name.starts_with(UNIT_SAVEPOINT);
        let has_all_views = has_views && self.snapshot_mode() == SnapshotMode::Global;
        let scripts = Vec::from_iter(self.held.iter().map(|held| match &held.branch {
            Some(it) => savepoint_script(name, is_later && !has_all_views && it.xid.is_some()),
            None => Vec::new(),
        }));
        self.run_scripts(scripts).await.map_err(|error| rolled_back(error.message))?;
        let transaction = self.begin();
        transaction.later_savepoints.remove(&name.to_ascii_lowercase());
        transaction.later_savepoints.extend(is_later.then(|| name.to_ascii_lowercase()));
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
        let open = self.transaction.as_mut().ok_or_else(missing)?;
        let position = open.savepoints.iter().rposition(|set| set.eq_ignore_ascii_case(name));
        for ended in
            open.savepoints.split_off(position.ok_or_else(missing)? + usize::from(roll_back))
        {
            open.later_savepoints.remove(&ended.to_ascii_lowercase());
        }
        let is_later = open.later_savepoints.contains(&name.to_ascii_lowercase());
        if roll_back && !is_later && open.views.are_open() {
            open.views.shards.clear();
            if !name.starts_with(UNIT_SAVEPOINT) {
                // It precedes all work. As on one server, the next read takes a new snapshot.
                open.views = Views::default();
                release_spares(self.router, take(&mut self.spares)).await;
                return self.end_branches().await.map_err(|error| rolled_back(error.message));
            }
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
        join(release_spares(self.router, take(&mut self.spares)), Box::pin(self.commit_branches()))
            .await
            .1
    }

    async fn commit_branches(&mut self) -> Result<(), SqlError> {
        self.next_savepoints.clear();
        if self.has_lost_branch() {
            self.rollback().await;
            return Err(rolled_back("the connection to a shard was lost"));
        }
        if self.may_lack_branch() && Box::pin(self.find_rolled_back()).await.is_some() {
            self.rollback().await;
            return Err(rolled_back(ROLLED_BACK));
        }
        let Some(mut transaction) = self.transaction.take() else { return Ok(()) };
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
        let changes = changes_of(writers);
        transaction.global.changes = Some(changes);
        if !writers.is_empty() && !self.router.windows.is_empty() {
            self.router.windows.wait(changes.written).await;
        }
        // Readers see the decision of a commit across shards, but it names only distributed tables.
        let shares_windows = !writers.is_empty() && self.router.shares_windows();
        if let [Held { branch: Some(branch), .. }] = writers {
            branch.awaits_window = shares_windows;
        } else if shares_windows
            && let Some(writer) = writers.iter_mut().find(|held| held.shard == ShardId::PRIMARY)
            && let Err(error) = Box::pin(wait_for_window_lock(&mut writer.connection)).await
        {
            self.rollback().await;
            return Err(rolled_back(error.message));
        }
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
        let branches = join_all(self.held.iter_mut().map(Held::rollback));
        join(release_spares(self.router, take(&mut self.spares)), branches).await;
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

/// A rollback to a savepoint from before InnoDB's first use closes the read view. The query uses InnoDB, and
/// opens no view.
fn savepoint_script(name: &str, starts_innodb: bool) -> Vec<String> {
    let start = starts_innodb.then(|| "SELECT 1 FROM _synod.fence LIMIT 0".to_owned());
    start.into_iter().chain([format!("SAVEPOINT {}", quote_name(name))]).collect()
}

/// Those that fail are closed.
async fn release_spares(router: &Router, spares: Vec<Held>) {
    let release = |mut spare: Held| async move {
        let ended = in_time(&router.cluster, spare.shard, spare.rollback()).await;
        spare.connection.is_private = ended != Some(Ok(()));
        drop(spare);
    };
    join_all(spares.into_iter().map(release)).await;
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
        let mut queued_count = 0;
        if take(&mut branch.awaits_window) {
            let sql = window_wait(connection);
            connection.queue_frequent(&sql).await;
            queued_count += 1;
        }
        let last = match &branch.xid {
            None => verb.to_owned(),
            Some(xid) => {
                // If it fails, so does every command but a rollback.
                if !std::mem::replace(&mut branch.is_ended, true) {
                    connection.queue(&[&[command::QUERY][..], b"XA END ", xid.as_bytes()].concat());
                    queued_count += 1;
                }
                format!("XA {verb} {xid}{option}")
            }
        };
        connection.send_query(last).await?;
        for _ in 0..queued_count {
            // An interrupted wait may have left it with the lock.
            self.is_invalid |= connection.read_ok().await.is_err() && verb == "COMMIT";
        }
        connection.read_ok().await?;
        if is_logged { connection.remember_commit().await } else { Ok(()) }
    }

    /// Without an error, a plain transaction ends only by a statement that commits it.
    fn may_lack_branch(&self) -> bool {
        self.branch.as_ref().is_some_and(|branch| match self.connection.is_in_transaction() {
            _ if self.connection.has_failed => true,
            true => !branch.is_open,
            false => branch.xid.is_some(),
        })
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

fn has_written(held: &Held) -> bool {
    held.branch.as_ref().is_some_and(|branch| branch.has_written)
}

pub(crate) const ROLLED_BACK: &str = "a shard has rolled back its part of the transaction";

/// Has the code of a deadlock, after which clients know that the whole transaction must be repeated.
pub(crate) fn rolled_back(cause: impl Display) -> SqlError {
    const ADVICE: &str = "; try restarting transaction";
    SqlError::new(code::DEADLOCK, format!("{}{ADVICE}", cause.to_string().trim_end_matches(ADVICE)))
}
