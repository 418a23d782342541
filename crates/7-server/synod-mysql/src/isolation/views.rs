//! The read views of a `REPEATABLE READ` transaction, and the commits on which they may disagree.
//!
//! A transaction that reads one shard pays for no other, so its views can open at different times. A later
//! read across shards fails if a relevant commit has come between them. While such commits are frequent,
//! a transaction opens all its views at its first read, so that it succeeds when it is repeated.

use std::sync::atomic::Ordering::Relaxed;

use synod_mysql_wire::{SqlError, code};
use synod_sql::{Catalog, Changes, Kind, ShardId, Statement, quote_name};
use synod_sql_store::{Mark, ReadViews};

use super::Attempts;
use super::leaderless::no_leader;
use super::overlap::not_isolated;
use crate::session::Session;
use crate::snapshot::{Branches, OPEN_VIEW, REPEATABLE_READ};

#[derive(Default)]
pub(crate) struct Views {
    /// They are a snapshot of all shards.
    pub is_snapshot: bool,
    /// From before the first view.
    mark: Option<Box<Mark>>,
    /// Their views are open, and agree on all commits but those with `disputed` changes.
    shards: Vec<ShardId>,
    disputed: Option<Changes>,
    /// A view may be younger than a savepoint.
    follows_savepoint: bool,
}

impl Views {
    /// A rollback to a savepoint from before InnoDB's first read closes the view.
    pub fn on_rollback_to_savepoint(&mut self) {
        if self.follows_savepoint {
            self.shards.clear();
        }
    }

    fn dispute(&mut self, changes: Changes) -> Changes {
        *self.disputed.insert(self.disputed.unwrap_or(Changes::NONE) | changes)
    }
}

impl Session<'_> {
    /// Whether this statement, which runs on one shard, may open the transaction's first view.
    pub fn opens_first_view(&self, statement: &Statement, catalog: &Catalog) -> bool {
        let Some(open) = &self.shards.transaction else { return false };
        open.views.mark.is_none()
            && !open.views.is_snapshot
            && !catalog.tables.is_empty()
            && !self.shards.has_table_locks
            && !self.shards.defers_start
            && matches!(statement.kind(), Kind::Read | Kind::Set(_))
            && !statement.is_description()
            && statement.has_plain_read(catalog)
            && self.isolation() == Some(REPEATABLE_READ)
    }

    /// Precedes such a statement.
    pub async fn before_first_view(&mut self, catalog: &Catalog) -> Result<(), SqlError> {
        let mark = self.router.cluster.store.mark().await?;
        if mark.recent.intersects(self.changes_to_avoid()) && !self.router.lacks_leader() {
            match Box::pin(self.open_views(catalog, Vec::new(), Changes::NONE)).await {
                // Only a later read across shards needs them to agree.
                Err(error) if error == no_leader() || error == not_isolated() => {}
                result => return result.map(drop),
            }
        }
        let views = &mut self.shards.begin().views;
        views.dispute(mark.unconfirmed);
        views.mark = Some(Box::new(mark));
        Ok(())
    }

    /// Those that would fail a later statement of the client's transaction.
    fn changes_to_avoid(&self) -> Changes {
        match self.reads.has_own_transaction {
            true => Changes::NONE,
            false => Changes {
                written: self.router.tables_read_across_shards.load(Relaxed),
                moved: u64::MAX,
            },
        }
    }

    /// Opens the missing views, if possible so that they agree on the `wanted` changes. Returns the changes
    /// on which they may disagree.
    pub(super) async fn open_views(
        &mut self,
        catalog: &Catalog,
        mut shards: Vec<ShardId>,
        mut wanted: Changes,
    ) -> Result<Changes, SqlError> {
        let (router, views) = (self.router, &mut self.shards.begin().views);
        let first = views.mark.clone();
        if views.is_snapshot || first.is_some() && shards.iter().all(|it| views.shards.contains(it))
        {
            return Ok(views.dispute(Changes::NONE));
        }
        let mut mark = router.cluster.store.mark().await?;
        if first.is_none() && mark.recent.intersects(self.changes_to_avoid()) {
            shards = catalog.shards.keys().copied().collect();
        }
        wanted = wanted | self.changes_to_avoid();
        let shards = self.acquire_available(catalog, &shards).await?;
        let branches = self.shards.held.iter().filter(|held| held.branch.is_some());
        let used = Vec::from_iter(branches.map(|held| held.shard));
        for shard in &shards {
            self.shards.join(*shard).await?;
        }
        let mut attempts = Attempts::default();
        let disputed = loop {
            let mut changes = Changes::NONE;
            if mark.recent != Changes::NONE {
                let mut branches = Branches { connections: &mut self.shards, shards: &shards };
                changes = mark.wait_for_unfinished(&mut branches, wanted).await?;
            }
            // A branch that has done work cannot restart, so its view must open in a gap between commits.
            let must_wait = first.is_none()
                && !used.is_empty()
                && mark.recent.intersects(wanted)
                && self.changes_since(&mark).await?.intersects(wanted);
            if !must_wait {
                self.shards.execute_on(|held| shards.contains(&held.shard), OPEN_VIEW).await?;
                changes = changes | self.changes_since(first.as_deref().unwrap_or(&mark)).await?;
                if first.is_some() || !used.is_empty() || !changes.intersects(wanted) {
                    break changes;
                }
                Branches { connections: &mut self.shards, shards: &shards }.discard().await?;
            }
            attempts.repeat(router)?;
            mark = router.cluster.store.mark().await?;
        };
        let savepoints = self.shards.begin().savepoints.clone();
        for name in &savepoints {
            let sql = format!("SAVEPOINT {}", quote_name(name));
            self.shards
                .execute_on(|it| it.branch.is_some() && !used.contains(&it.shard), &sql)
                .await?;
        }
        let views = &mut self.shards.begin().views;
        views.follows_savepoint |= !savepoints.is_empty() && !used.is_empty();
        views.mark = first.or(Some(Box::new(mark)));
        views.shards.retain(|shard| !shards.contains(shard));
        views.shards.extend(shards);
        Ok(views.dispute(disputed))
    }

    /// Leaves out the shards that are down, because the statement may not need them.
    pub(super) async fn acquire_available(
        &mut self,
        catalog: &Catalog,
        shards: &[ShardId],
    ) -> Result<Vec<ShardId>, SqlError> {
        let mut available = Vec::new();
        for shard in shards {
            if self.shards.holds(*shard) || self.router.cluster.is_healthy(catalog, *shard) {
                match self.shards.acquire(catalog, *shard, &self.settings.variables).await {
                    Ok(_) => available.push(*shard),
                    Err(error) if error.code == code::SHARD_UNAVAILABLE => {}
                    Err(error) => return Err(error),
                }
            }
        }
        Ok(available)
    }
}
