//! The read views of a `REPEATABLE READ` transaction, and whether they agree on what it reads.
//!
//! InnoDB cannot open a view of the past, so the first plain read opens those of all shards (`opening.rs`).
//! Reads of one shard are always valid. Reads of several fail unless their views opened together. With
//! [`SnapshotMode::PerShard`], each shard opens its own view, and only copies are compared (`copies.rs`).

use std::collections::BTreeSet;
use std::sync::Arc;

use synod_mysql_shards::Pooled;
use synod_mysql_wire::{SqlError, code};
use synod_sql::{Catalog, Context, Kind, ShardId, SnapshotMode, Statement};
use tokio::time::timeout;

use super::MovedFollowers;
use super::copies::Copies;
use super::early_view::EarlyView;
use crate::session::Session;
use crate::snapshot::REPEATABLE_READ;
use crate::statement::Request;
use crate::transaction::rolled_back;
use crate::unique::SECOND_CONNECTION_TIMEOUT;

#[derive(Default)]
pub(crate) struct Views {
    /// They are a snapshot of all shards.
    pub is_snapshot: bool,
    /// Their views agree on all commits but those to the `disputed` tables.
    pub shards: Vec<ShardId>,
    pub(super) disputed: u64,
    pub read_shards: BTreeSet<ShardId>,
    read_tables: u64,
    /// The current statement opens the first view there.
    pub pending: Option<ShardId>,
    pub(super) early: Option<Box<EarlyView>>,
    /// For views that have opened together.
    pub moves: Option<Box<MovedFollowers>>,
    /// For views that have not.
    pub(super) copies: Option<Box<Copies>>,
}

impl Views {
    /// Whether the shard has served a copied table in the per-shard mode.
    pub fn has_read_copies(&self, shard: ShardId) -> bool {
        self.copies.as_ref().is_some_and(|copies| copies.read_tables.contains_key(&shard))
    }

    /// After this, only the primary shard can be read.
    pub fn invalidate_others(&mut self) {
        if self.are_open() {
            (self.is_snapshot, self.shards) = (false, Vec::new());
            self.read_shards.insert(ShardId::PRIMARY);
        }
    }

    pub fn may_be_open(&self) -> bool {
        self.are_open() || self.early.is_some()
    }

    pub fn are_open(&self) -> bool {
        self.is_snapshot || !self.read_shards.is_empty()
    }
}

impl Session<'_> {
    /// Whether this statement, which runs on one shard, reads from a view of the open transaction.
    pub fn reads_view(&self, statement: &Statement, catalog: &Catalog) -> bool {
        self.shards.transaction.is_some()
            && self.reads.shards.is_none()
            && !catalog.tables.is_empty()
            && !self.shards.has_table_locks
            && !self.shards.defers_start
            && (statement.describes_by_reading(catalog)
                || statement.reads_system_table(catalog)
                || (is_plain_query(statement)
                    || self.may_run_stored_program && statement.has_reading_program(catalog))
                    && statement.needs_transaction(catalog, &self.programs.needs))
            && !statement.reads_no_rows(catalog)
            && self.isolation() == Some(REPEATABLE_READ)
    }

    /// Whether it may wait for a lock before it opens the first view. That view must have the commit of the
    /// lock's holder, so the others open after the statement.
    pub fn opens_view_itself(&self, statement: &Statement, catalog: &Catalog) -> bool {
        self.shards.transaction.as_ref().is_some_and(|open| !open.views.are_open())
            && may_wait_before_view(statement, catalog)
    }

    /// Locks the rows that a query of one shard names. Returns true if the query will lock no others, so that
    /// all read views can open before it runs.
    pub async fn locks_before_views(
        &mut self,
        request: Request<'_>,
        context: &Context<'_>,
        shard: ShardId,
    ) -> Result<bool, SqlError> {
        let (statement, catalog) = (request.statement, context.catalog);
        if *statement.kind() != Kind::Read
            || catalog.shards.len() < 2
            || self.shards.snapshot_mode() == SnapshotMode::PerShard
            || self.shards.begin().views.may_be_open()
            || statement.names_program(catalog)
        {
            return Ok(false);
        }
        let has_all = self.lock_named_rows(request, context, true).await?;
        // The router's own queries have changed the connection's variables.
        self.shards.acquire(catalog, shard, &self.settings.variables).await?;
        Ok(has_all)
    }

    /// Postpones the opening of the read views until a statement that still has locks to take has run.
    pub async fn defer_views(&mut self, catalog: &Catalog, shard: ShardId) -> Result<(), SqlError> {
        if self.shards.snapshot_mode() == SnapshotMode::PerShard {
            self.watch_copies(catalog, &[shard]).await?;
        }
        self.shards.begin().views.pending = Some(shard);
        Ok(())
    }

    /// Follows such a statement, even if it has failed.
    pub async fn open_pending_views(&mut self, statement: &Statement) -> Result<(), SqlError> {
        let Some(shard) = self.shards.begin().views.pending.take() else { return Ok(()) };
        self.use_views(statement, &self.router.cluster.store.catalog(), &[shard]).await
    }

    /// Whether a query of `information_schema`, a `SHOW` or an `EXPLAIN` by the router would take the
    /// transaction's snapshot before its client reads. Only MySQL opens a view for them.
    pub fn describing_opens_view(&self) -> bool {
        self.shards.transaction.as_ref().is_some_and(|open| !open.views.are_open())
            && (self.diagnostics.in_transaction
                || !self.settings.autocommit
                || self.reads.precedes_views)
            && !self.shards.has_table_locks
            && !self.router.cluster.store.catalog().is_mariadb()
            && self.isolation() == Some(REPEATABLE_READ)
    }

    /// In that case, a second connection with the same variables, unless the table is a temporary one.
    pub async fn connection_to_describe(
        &mut self,
        shard: ShardId,
        quoted_table: Option<&[u8]>,
    ) -> Result<Option<Pooled>, SqlError> {
        if !self.describing_opens_view() || self.shards.held(shard).branch.is_none() {
            return Ok(None);
        }
        let (catalog, own) = (self.router.cluster.store.catalog(), self.shards.get(shard));
        if let Some(table) = quoted_table {
            match own.query_row([b"SHOW CREATE TABLE ", table].concat()).await {
                Ok(row) if row.text(1).starts_with("CREATE TEMPORARY") => return Ok(None),
                Err(error) if error.code != code::NO_SUCH_TABLE => return Err(error),
                _ => {}
            }
        }
        let mut variables = own.variables().clone();
        variables.insert("autocommit".into(), "1".into());
        // It may queue behind a schema change that waits for the transaction.
        variables.insert("lock_wait_timeout".into(), "2".into());
        let acquire = Box::pin(self.shards.acquire_second(&catalog, shard));
        let mut second = timeout(SECOND_CONNECTION_TIMEOUT, acquire)
            .await
            .map_err(|_| rolled_back("a shard has no second connection for the statement"))??;
        second.set_variables(&Arc::new(variables)).await?;
        Ok(Some(second))
    }

    /// Records a plain read of these acquired shards. Fails if it could disagree with the earlier ones.
    pub async fn use_views(
        &mut self,
        statement: &Statement,
        catalog: &Catalog,
        shards: &[ShardId],
    ) -> Result<(), SqlError> {
        self.check_moved_followers(statement, catalog).await?;
        let (tables, views) = (statement.table_bits(catalog), &self.shards.begin().views);
        if views.is_snapshot {
            return Ok(());
        }
        let (router, are_open) = (self.router, views.are_open());
        if self.shards.snapshot_mode() == SnapshotMode::PerShard && !self.reads.has_own_transaction
        {
            Box::pin(self.watch_copies(catalog, shards)).await?;
            self.shards.begin().views.read_shards.extend(shards);
            return Box::pin(self.check_copies(statement, catalog, shards)).await;
        }
        if !are_open && catalog.shards.len() > 1 {
            Box::pin(self.open_views(catalog, tables)).await?;
            if let Some(early) = &mut self.shards.begin().views.early {
                Box::pin(early.sample_after(router)).await?;
            }
        }
        let views = &mut self.shards.begin().views;
        views.read_shards.extend(shards);
        views.read_tables |= tables;
        if let Some(early) = &mut views.early {
            views.read_shards.extend(&early.shards);
            early.may_read_unsharded |= statement.may_run_stored_program(catalog);
        }
        if views.read_shards.len() < 2 {
            return Ok(());
        }
        if let Some(shard) = views.read_shards.iter().find(|shard| !views.shards.contains(shard)) {
            let name = catalog.shards.get(shard).map_or("a shard", |shard| &shard.name);
            return Err(rolled_back(format_args!(
                "the transaction has no snapshot of {name}, which may have been full or down at its first read"
            )));
        }
        if views.disputed & views.read_tables != 0 {
            return Err(rolled_back(
                "another transaction has committed while the snapshot was taken",
            ));
        }
        if let Some(early) = &mut views.early {
            for shard in &views.read_shards {
                Box::pin(early.check(router, *shard, views.read_tables)).await?;
            }
        }
        Ok(())
    }
}

/// Whether its own text reads a table without locks. The subqueries of `SET` take locks.
pub(super) fn is_plain_query(statement: &Statement) -> bool {
    *statement.kind() == Kind::Read && statement.has_own_plain_read()
}

pub(super) fn may_wait_before_view(statement: &Statement, catalog: &Catalog) -> bool {
    let is_call = statement.session_use().is_program && !statement.sql().contains(&b';');
    *statement.kind() == Kind::Write && !is_call
        || statement.has_locking_read()
        || statement.has_writing_program(catalog)
}
