//! Opens a transaction's read views on all shards, usually in the round trip that starts its branches.
//!
//! A shard that the transaction has not asked for gets a *spare* branch, whose failure does not concern it.

use std::time::Duration;

use synod_mysql_wire::{SqlError, code};
use synod_sql::{Catalog, Changes, ShardId};
use synod_sql_store::Mark;

use super::{Attempts, MovedFollowers};
use crate::connections::Held;
use crate::session::Session;
use crate::snapshot::{OPEN_VIEW, list_unfinished, unfinished_in};
use crate::transaction::rolled_back;

impl Session<'_> {
    /// A transaction that has only this statement needs views that agree only on its shards and `tables`.
    pub(super) async fn open_views(
        &mut self,
        catalog: &Catalog,
        tables: u64,
    ) -> Result<(), SqlError> {
        if self.reads.has_own_transaction {
            return Box::pin(self.open_until_agreed(Changes::writes(tables))).await;
        }
        self.shards.acquire_spares(catalog, &self.settings.variables).await;
        let result = Box::pin(self.open_until_agreed(Changes::writes(u64::MAX))).await;
        self.shards.set_spares_aside();
        // Some of its views may be open.
        result.map_err(|error| rolled_back(error.message))
    }

    async fn open_until_agreed(&mut self, needed: Changes) -> Result<(), SqlError> {
        let (router, mut attempts) = (self.router, Attempts::default());
        // A branch that has done work cannot restart, so there is only one attempt.
        let is_final = self.shards.held.iter().any(|held| held.branch.is_some());
        loop {
            let (mark, has_leader) = (router.cluster.store.mark().await?, !router.lacks_leader());
            if has_leader && is_final && mark.of_other_routers.intersects(needed) {
                attempts.hold(router, FINAL_HOLD);
                router.cluster.store.wait_for_hold_to_spread().await;
            }
            let _turn = match has_leader && (is_final || mark.recent.intersects(needed)) {
                true => Some(router.cluster.store.turn_to_read().await),
                false => None,
            };
            let mut baseline = self.baseline(is_final).await?;
            let is_first = !is_final && attempts.failure_count == 0;
            if !is_first {
                self.wait_for_commits(&baseline.mark, needed).await?;
            }
            let max_delay = if is_first { FIRST_DELAY } else { LATER_DELAY };
            let mut shards = Vec::from_iter(self.shards.held.iter().map(|held| held.shard));
            let window = router.open_window(&shards, None, max_delay).await;
            if router.shares_windows() {
                // Commits that have finished during the wait for the window do not overlap it.
                baseline.mark = router.cluster.store.mark().await?;
            }
            let mut disputed = self.open_once(&baseline.mark).await?;
            shards.retain(|shard| self.shards.holds(*shard));
            let is_in_order = window.close(&shards);
            disputed = disputed | router.changes_since(&baseline).await?.unwrap_or(Changes::ALL);
            if !is_in_order.await {
                disputed = Changes::ALL;
            }
            let views = &mut self.shards.begin().views;
            (views.shards, views.disputed) = (shards, disputed.written);
            views.moves = Some(MovedFollowers::after(baseline.mark, disputed));
            if is_final || !disputed.intersects(needed) || views.shards.len() < 2 {
                return Ok(());
            }
            if router.lacks_leader() && attempts.failure_count >= FEW_ATTEMPTS
                || attempts.repeat(router).is_err()
            {
                break;
            }
            self.shards.end_branches().await?;
        }
        if router.lacks_leader() {
            // Locks on all that it reads need no check.
            self.shards.end_branches().await?;
            let open = self.shards.begin();
            (open.characteristics.isolation, open.views.disputed) = (Some("SERIALIZABLE"), 0);
            open.views.moves = None;
        }
        Ok(())
    }

    /// Returns the changes of the commits from before the mark that a view may lack.
    async fn open_once(&mut self, mark: &Mark) -> Result<Changes, SqlError> {
        let lists = mark.recent != Changes::NONE;
        let statements = |held: &Held| {
            let mut statements = if lists { list_unfinished(held) } else { Vec::new() };
            statements.push(OPEN_VIEW.into());
            statements
        };
        let mut changes = Changes::NONE;
        for (shard, mut results) in self.shards.join_all_and_run(statements).await? {
            results.pop();
            for id in if lists { unfinished_in(shard, &results) } else { Vec::new() } {
                // Its decision may have been deleted since it was listed.
                let is_late = mark.taken_at.elapsed() > MIN_DECISION_LIFETIME;
                changes = changes | if is_late { mark.recent } else { mark.changes_of(&id) };
            }
        }
        Ok(changes)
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

/// How long the first attempt and any other may delay the router's commits.
const FIRST_DELAY: Duration = Duration::from_millis(100);
const LATER_DELAY: Duration = Duration::from_secs(2);
const FEW_ATTEMPTS: u32 = 8;
const FINAL_HOLD: Duration = Duration::from_secs(2);
/// From the time at which a shard has listed a branch of its transaction.
const MIN_DECISION_LIFETIME: Duration = Duration::from_secs(1);
