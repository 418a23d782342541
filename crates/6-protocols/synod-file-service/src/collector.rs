//! Expires abandoned uploads, and deletes the chunks of garbage.
//!
//! Every node with a replica of the index does this. All steps are idempotent, so they need no lock. An
//! upload's age is counted in rounds that have reached the index, so neither clocks nor an outage expire it.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::{join_all, join4};
use synod_base::FormatVersion;
use synod_client::background::LoopStatus;
use synod_file_store::{Backlog, ChunkCommand, IdRange, IndexActivity, IndexCommand, IndexQuery};
use synod_files::{ContentId, FileError, Version};
use tokio::time::sleep;

use crate::FileService;
use crate::partitions::Partitions;

/// For an upload and its number of renewals, how many rounds have seen them.
type Ages = BTreeMap<(ContentId, u64), u32>;

impl FileService {
    /// Runs until it is dropped.
    pub async fn collect_garbage(&self) {
        let objects = Box::pin(self.expire_objects());
        join4(objects, self.expire_uploads(), self.expire_multiparts(), self.delete_garbage())
            .await;
    }

    async fn expire_uploads(&self) {
        let (status, mut ages) = (LoopStatus::periodic("upload-expiry"), Ages::new());
        loop {
            let (all, backlog) = self.next_round(&status).await;
            let expired = advance(&mut ages, &backlog, self.options.upload_timeout_seconds);
            if expired.is_empty() {
                status.succeed();
            } else {
                // If this fails, the next round repeats it.
                status.record(all.write_index::<bool>(IndexCommand::Expire(expired)).await);
            }
        }
    }

    /// They last across restarts, so both the cluster time and the index's uptime must have passed.
    async fn expire_multiparts(&self) {
        let status = LoopStatus::new("multipart-expiry");
        let timeout_ms = 1000 * u64::from(self.options.multipart_timeout_seconds);
        // The uptime at which none was left to abort.
        let mut checked_ms = None;
        loop {
            sleep(Duration::from_secs(1)).await;
            let Some(now) = self.router.clock().get() else { continue };
            let before_ms = (now.as_millis() as u64).saturating_sub(timeout_ms);
            let activity = self.options.readers.find::<IndexActivity>();
            let due = activity.filter(|own| own.has_multipart_before(before_ms));
            let uptime_ms = due.map(|own| own.uptime_ms());
            let _attempt = status.attempt();
            let expire = async {
                if uptime_ms > checked_ms
                    && let Some(all) = self.partitions().await?
                {
                    if !self.router.has_format(FormatVersion::V5).await {
                        all.write_index::<bool>(IndexCommand::ExpireMultiparts { before_ms })
                            .await?;
                    } else if !abort_idle(all, before_ms, timeout_ms).await? {
                        checked_ms = uptime_ms;
                    }
                }
                Ok::<_, FileError>(())
            };
            status.record(expire.await);
        }
    }

    async fn delete_garbage(&self) {
        let status = LoopStatus::new("file-garbage");
        loop {
            let (all, backlog) = self.next_round(&status).await;
            let _attempt = status.long_attempt();
            if status.record(delete_all(all, backlog).await).is_none() {
                sleep(FAILURE_BACKOFF).await;
            }
        }
    }

    /// Waits for a second, and then until there is work.
    async fn next_round(&self, status: &LoopStatus) -> (&Partitions, Backlog) {
        loop {
            sleep(Duration::from_secs(1)).await;
            match self.read_backlog().await {
                Ok(Some(work)) => return work,
                Ok(None) => status.succeed(),
                Err(error) => status.fail(error),
            }
        }
    }

    async fn read_backlog(&self) -> Result<Option<(&Partitions, Backlog)>, FileError> {
        if self.options.readers.find::<IndexActivity>().is_some_and(|own| own.has_backlog())
            && let Some(all) = self.partitions().await?
        {
            return Ok(Some((all, all.read_index(IndexQuery::Backlog(ContentId(0))).await?)));
        }
        Ok(None)
    }
}

/// Returns whether it has found any.
async fn abort_idle(all: &Partitions, before_ms: u64, idle_ms: u64) -> Result<bool, FileError> {
    let idle: Vec<(Version, ContentId)> =
        all.read_index(IndexQuery::IdleMultiparts { before_ms, idle_ms }).await?;
    Ok(!idle.is_empty() && all.write_index::<bool>(IndexCommand::AbortIdle(idle)).await?)
}

/// Counts a round, and returns the uploads that have expired.
fn advance(ages: &mut Ages, backlog: &Backlog, max_rounds: u32) -> Vec<(ContentId, u64)> {
    let uploads = backlog.uploads.iter().map(|(id, renewals)| (*id, *renewals));
    *ages = uploads.map(|upload| (upload, ages.get(&upload).map_or(0, |age| age + 1))).collect();
    ages.iter().filter(|(_, age)| **age >= max_rounds).map(|(upload, _)| *upload).collect()
}

/// A partition that is unavailable does not keep the others from freeing their space.
async fn delete_all(all: &Partitions, mut backlog: Backlog) -> Result<(), FileError> {
    let (newest, mut result) = (backlog.last, Ok(()));
    while let Some(&IdRange { last, .. }) = backlog.garbage.last() {
        result = result.and(delete(all, backlog).await);
        backlog = all.read_index(IndexQuery::Backlog(ContentId(last.0 + 1))).await?;
        // Newer garbage waits for the next round, so that this one ends.
        backlog.garbage.retain(|ids| ids.last <= newest);
    }
    result
}

async fn delete(all: &Partitions, backlog: Backlog) -> Result<(), FileError> {
    let command = ChunkCommand::Delete { ids: backlog.garbage.clone(), fence: backlog.fence() };
    let deletions =
        Vec::from_iter(all.chunks.iter().map(|group| all.write_chunks(*group, &command)));
    join_all(deletions).await.into_iter().try_for_each(|result| result.map(drop))?;
    all.write_index::<bool>(IndexCommand::Forget(backlog.garbage)).await.map(drop)
}

/// Each retry logs all garbage again in the partitions that are available.
const FAILURE_BACKOFF: Duration = Duration::from_secs(5);
