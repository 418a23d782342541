//! Opens read views on several shards so that each commit is visible in all of them or in none.
//!
//! They are consistent if no commit overlaps their opening, which `marks.rs` tells. `holds.rs` only makes
//! it likely that an attempt succeeds.

use std::time::Duration;

use synod_client::Kv;
use synod_mysql_wire::{SqlError, code};
use synod_sql::Changes;
use tokio::time::{Instant, sleep};

use crate::Store;

/// One connection to each shard of a snapshot. None may be replaced between calls, because a shard that
/// restarts can turn a committed branch back into a prepared one.
pub trait ReadViews: Send {
    /// The IDs of the transactions that have a prepared branch on any of the shards, and a name that
    /// starts with [`PLAIN_COMMIT`] for each holder of the lock of a commit without XA.
    fn prepared(&mut self) -> impl Future<Output = Result<Vec<String>, SqlError>> + Send;

    /// Fixes which commits each connection sees.
    fn open(&mut self) -> impl Future<Output = Result<(), SqlError>> + Send;

    /// Undoes [`open`](Self::open).
    fn discard(&mut self) -> impl Future<Output = Result<(), SqlError>> + Send;
}

impl<K: Kv> Store<K> {
    /// Opens views that contain every commit acknowledged before this call, and half of no commit. After an
    /// error they must not be used.
    pub async fn take_snapshot(&self, views: &mut impl ReadViews) -> Result<(), SqlError> {
        let started = Instant::now();
        // Without a hold, so that waiting for the branches of a dead router delays no commit.
        if self.try_snapshot(views).await? {
            return Ok(());
        }
        let attempts = async {
            while !self.try_snapshot(views).await? {
                pause(started, "other nodes do not stop committing").await?;
            }
            Ok(())
        };
        tokio::select! {
            biased;
            never = self.hold_commits() => match never {},
            result = attempts => result,
        }
    }

    /// Returns false, with no view open, if a decision was written meanwhile.
    async fn try_snapshot(&self, views: &mut impl ReadViews) -> Result<bool, SqlError> {
        let mark = self.mark().await?;
        mark.wait_for_unfinished(views, Changes::ALL).await?;
        if mark.known_changes() != Changes::NONE {
            return Ok(false);
        }
        views.open().await?;
        if self.changes_since(&mark).await? == Changes::NONE {
            return Ok(true);
        }
        views.discard().await.map(|()| false)
    }
}

/// Sleeps for longer as a snapshot gets older, and fails with `reason` once it is too old.
pub(crate) async fn pause(started: Instant, reason: &str) -> Result<(), SqlError> {
    if started.elapsed() >= SNAPSHOT_TIMEOUT {
        let message = format!("no consistent snapshot within {SNAPSHOT_TIMEOUT:?}: {reason}");
        return Err(SqlError::new(code::LOCK_WAIT_TIMEOUT, message));
    }
    sleep((started.elapsed() / 8).clamp(MIN_PAUSE, MAX_PAUSE)).await;
    Ok(())
}

/// Such a commit counts as decided for as long as it is listed.
pub const PLAIN_COMMIT: &str = "plain commit ";
/// Recovery takes a branch over from an owner that cannot reach its shard within this time.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(60);
const MIN_PAUSE: Duration = Duration::from_millis(1);
const MAX_PAUSE: Duration = Duration::from_millis(100);
