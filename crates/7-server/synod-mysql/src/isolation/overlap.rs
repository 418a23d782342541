//! Notices commits across shards that overlap a statement, and limits how often it is repeated for them.

use std::time::Duration;

use synod_mysql_wire::SqlError;
use synod_sql::Changes;
use synod_sql_store::Mark;
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::Router;
use crate::session::Session;
use crate::snapshot::Branches;
use crate::transaction::rolled_back;

/// No commit after the mark may have `relevant` changes.
pub(crate) struct Check {
    mark: Mark,
    relevant: Changes,
}

impl Session<'_> {
    /// Precedes the statement, whose shards are acquired.
    pub async fn start_check(&mut self, relevant: Changes) -> Result<Check, SqlError> {
        let mark = self.router.cluster.store.mark().await?;
        self.wait_for_commits(&mark, relevant).await?;
        Ok(Check { mark, relevant })
    }

    /// Fails with [`OVERLAPPED`] unless what the shards have read so far is valid.
    pub async fn finish_check(&mut self, check: &Check) -> Result<(), SqlError> {
        let is_overlapped = check.relevant != Changes::NONE
            && (check.mark.known_changes().intersects(check.relevant)
                || self.changes_since(&check.mark).await?.intersects(check.relevant));
        if is_overlapped { Err(overlapped()) } else { Ok(()) }
    }

    /// Waits until every relevant commit that is decided by now has reached the session's shards.
    pub async fn wait_for_decided(&mut self, check: &Check) -> Result<(), SqlError> {
        self.changes_since(&check.mark).await?;
        self.start_check(check.relevant).await.map(drop)
    }

    async fn wait_for_commits(&mut self, mark: &Mark, relevant: Changes) -> Result<(), SqlError> {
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
            self.hold_duration = (2 * self.hold_duration).max(FIRST_HOLD);
            let (store, duration) = (router.cluster.store.clone(), self.hold_duration);
            let mut task = JoinSet::new();
            task.spawn(async move { store.hold_commits_for(duration).await });
            self.hold = Some((task, now + duration));
        }
        Ok(())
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
