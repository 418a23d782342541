//! Notices commits across shards that overlap a statement, and limits how often it is repeated for them.

use std::time::Duration;

use synod_mysql_wire::SqlError;
use synod_sql::{Changes, ShardId};
use synod_sql_store::Mark;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::binlog::Position;
use super::leaderless::Baseline;
use super::windows::Window;
use crate::Router;
use crate::session::Session;
use crate::snapshot::Branches;
use crate::transaction::rolled_back;

/// No commit after the baseline may have `relevant` changes.
pub(crate) struct Check {
    baseline: Baseline,
    relevant: Changes,
    /// For a merge, whose queries open their own views.
    pub(super) window: Option<(Window, Vec<ShardId>)>,
    /// Of all shards or none. A merge without a valid window passes if no write to its tables follows them.
    pub(super) positions: Vec<Position>,
}

impl Session<'_> {
    /// Precedes the statement, whose shards are acquired. With `is_final`, it cannot be repeated.
    pub async fn start_check(
        &mut self,
        relevant: Changes,
        is_final: bool,
    ) -> Result<Check, SqlError> {
        let baseline = self.baseline(is_final).await?;
        self.wait_for_commits(&baseline.mark, relevant).await?;
        Ok(Check { baseline, relevant, window: None, positions: Vec::new() })
    }

    /// Fails with [`OVERLAPPED`] unless what the shards have read so far is valid.
    pub async fn finish_check(&mut self, check: &Check) -> Result<(), SqlError> {
        let Check { baseline, relevant, window, positions } = check;
        let is_in_order = window.as_ref().map(|(window, shards)| window.close(shards));
        if baseline.mark.known_changes().intersects(*relevant) {
            return Err(overlapped());
        }
        let mut is_overlapped = *relevant != Changes::NONE
            && self.router.changes_since(baseline).await?.is_none_or(|it| it.intersects(*relevant));
        let is_covered = match is_in_order {
            Some(is_in_order) if !is_overlapped => is_in_order.await,
            _ => false,
        };
        is_overlapped |= window.is_some() && !is_covered && positions.is_empty();
        for position in if is_covered { &[] } else { &positions[..] } {
            let is_written = position.may_precede_write(&self.router.cluster, relevant.written);
            is_overlapped = is_overlapped || Box::pin(is_written).await?;
        }
        if is_overlapped { Err(overlapped()) } else { Ok(()) }
    }

    /// Waits until every relevant commit that is decided by now has reached the session's shards.
    pub async fn wait_for_decided(&mut self, check: &Check) -> Result<(), SqlError> {
        self.router.changes_since(&check.baseline).await?.ok_or_else(overlapped)?;
        self.start_check(check.relevant, false).await.map(drop)
    }

    pub(super) async fn wait_for_commits(
        &mut self,
        mark: &Mark,
        relevant: Changes,
    ) -> Result<(), SqlError> {
        if mark.recent.intersects(relevant) {
            let mut branches = Branches { connections: &mut self.shards, shards: &[] };
            Box::pin(mark.wait_for_unfinished(&mut branches, relevant)).await?;
        }
        Ok(())
    }
}

/// The attempts at one statement. After a few, commits across shards are delayed for longer and longer.
#[derive(Default)]
pub(crate) struct Attempts {
    pub failure_count: u32,
    first_failure: Option<Instant>,
    hold_duration: Duration,
    /// Dropping it ends the hold.
    hold: Option<(JoinSet<()>, Instant)>,
}

impl Attempts {
    /// Records a failure. An error means that there must be no further attempt.
    pub fn repeat(&mut self, router: &Router) -> Result<(), SqlError> {
        self.failure_count += 1;
        let elapsed = self.first_failure.get_or_insert_with(Instant::now).elapsed();
        if self.failure_count >= MAX_ATTEMPTS || elapsed > MAX_DURATION {
            return Err(not_isolated());
        }
        let now = Instant::now();
        if self.failure_count > 1 && self.hold.as_ref().is_none_or(|(_, end)| *end <= now) {
            self.hold(router, (2 * self.hold_duration).max(FIRST_HOLD));
        }
        Ok(())
    }

    pub fn hold(&mut self, router: &Router, duration: Duration) {
        let (store, mut task) = (router.cluster.store.clone(), JoinSet::new());
        task.spawn(async move { store.hold_commits_for(duration).await });
        (self.hold, self.hold_duration) = (Some((task, Instant::now() + duration)), duration);
    }

    /// The statement's own commit would wait for it too.
    pub fn end_hold(&mut self) {
        self.hold = None;
    }
}

pub(super) fn overlapped() -> SqlError {
    SqlError::new(OVERLAPPED, "a commit overlaps the statement")
}

pub(super) fn not_isolated() -> SqlError {
    rolled_back("another transaction has committed between the reads of this statement's rows")
}

/// No server uses this code, and no client gets it.
pub(crate) const OVERLAPPED: u16 = 998;
const MAX_ATTEMPTS: u32 = 30;
const MAX_DURATION: Duration = Duration::from_secs(5);
const FIRST_HOLD: Duration = Duration::from_millis(25);
