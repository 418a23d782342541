//! Opens a transaction's read views on all shards, usually in the round trip that starts its branches.
//!
//! A shard that the transaction has not asked for gets a *spare* branch, whose failure does not concern it.

use std::mem::take;
use std::time::Duration;

use synod_base::lock;
use synod_mysql_wire::{SqlError, code};
use synod_sql::{Catalog, Changes, ShardId};
use synod_sql_store::Mark;
use tokio::time::{Instant, timeout};

use super::Attempts;
use super::history::Forecast;
use crate::connections::{Held, SPARE_TIMEOUT};
use crate::session::Session;
use crate::snapshot::{OPEN_VIEW, list_unfinished, unfinished_in};
use crate::transaction::rolled_back;

impl Session<'_> {
    /// Tries hardest to make them agree on the `needed` changes.
    pub(super) async fn open_views(
        &mut self,
        catalog: &Catalog,
        forecast: Forecast,
        needed: Changes,
    ) -> Result<(), SqlError> {
        if !self.reads.has_own_transaction {
            self.acquire_spares(catalog, forecast).await;
        }
        let acquired = Vec::from_iter(self.shards.held.iter().map(|held| held.shard));
        let started = Instant::now();
        let result = Box::pin(self.open_until_agreed(forecast, needed)).await;
        for shard in acquired {
            if !self.shards.holds(shard) && started.elapsed() >= SPARE_TIMEOUT {
                lock(&self.router.histories).timed_out_at.insert(shard, Instant::now());
            }
        }
        self.shards.set_spares_aside();
        match result {
            // Some of its views may be open.
            Err(error) if !self.reads.has_own_transaction && error.code != code::DEADLOCK => {
                Err(rolled_back(error.message))
            }
            result => result,
        }
    }

    async fn open_until_agreed(
        &mut self,
        forecast: Forecast,
        needed: Changes,
    ) -> Result<(), SqlError> {
        let (router, mut attempts) = (self.router, Attempts::default());
        let is_checked = forecast != Forecast::Unlikely || router.lacks_leader();
        let wanted = if forecast == Forecast::Likely { needed } else { Changes::ALL };
        // A branch that has done work cannot restart, so there is only one attempt.
        let is_final = self.shards.held.iter().any(|held| held.branch.is_some());
        loop {
            let mark = router.cluster.store.mark().await?;
            let is_contended = is_checked && !router.lacks_leader();
            if is_contended && is_final && mark.of_other_routers.intersects(wanted) {
                attempts.hold(router, FINAL_HOLD);
                router.cluster.store.wait_for_hold_to_spread().await;
            }
            let _turn = match is_contended && (is_final || mark.recent.intersects(wanted)) {
                true => Some(router.cluster.store.turn_to_read().await),
                false => None,
            };
            let mut baseline = self.baseline(is_final && is_checked).await?;
            if is_final || attempts.failure_count > 0 {
                self.wait_for_commits(&baseline.mark, needed).await?;
            }
            let is_first = is_checked && !is_final && attempts.failure_count == 0;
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
            if !is_checked {
                self.shards.begin().views.unchecked = Some(Box::new(baseline));
            } else {
                disputed =
                    disputed | router.changes_since(&baseline).await?.unwrap_or(Changes::ALL);
            }
            if !is_in_order.await {
                disputed = Changes::ALL;
            }
            let views = &mut self.shards.begin().views;
            (views.shards, views.disputed) = (shards, disputed.written);
            if is_final || !is_checked || !disputed.intersects(wanted) {
                return Ok(());
            }
            let persists = forecast == Forecast::Likely && !router.lacks_leader();
            if !persists && attempts.failure_count >= FEW_ATTEMPTS
                || attempts.repeat(router).is_err()
            {
                break;
            }
            self.shards.end_branches().await?;
        }
        if router.lacks_leader() && matches!(forecast, Forecast::Likely | Forecast::Unknown) {
            // Locks on all that it reads need no check.
            self.shards.end_branches().await?;
            let open = self.shards.begin();
            (open.characteristics.isolation, open.views.disputed) = (Some("SERIALIZABLE"), 0);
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

    /// Leaves out the shards that fail. A statement that needs one gets the error when it connects itself.
    async fn acquire_spares(&mut self, catalog: &Catalog, forecast: Forecast) {
        let (router, is_likely) = (self.router, forecast == Forecast::Likely);
        let limit = if is_likely { LIKELY_SPARE_TIMEOUT } else { SPARE_TIMEOUT };
        let lookups = take(&mut self.shards.deferred_lookups);
        for shard in catalog.shards.keys().copied() {
            let timed_out_at = lock(&router.histories).timed_out_at.get(&shard).copied();
            if self.shards.holds(shard)
                || !is_likely && timed_out_at.is_some_and(|at| at.elapsed() < RETRY_INTERVAL)
                || !router.cluster.is_healthy(catalog, shard)
            {
                continue;
            }
            let acquire = Box::pin(self.shards.acquire(catalog, shard, &self.settings.variables));
            let acquired = timeout(limit, acquire).await.map(|result| result.is_ok());
            if acquired.is_err() {
                lock(&router.histories).timed_out_at.insert(shard, Instant::now());
            }
            match acquired {
                Ok(true) => self.shards.held(shard).spare_timeout = Some(limit),
                _ => self.shards.held.retain(|held| held.shard != shard),
            }
        }
        self.shards.deferred_lookups = lookups;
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
/// As long as a statement waits at a server's connection limit.
const LIKELY_SPARE_TIMEOUT: Duration = Duration::from_secs(15);
const RETRY_INTERVAL: Duration = Duration::from_secs(5);
