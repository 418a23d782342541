//! Expires abandoned uploads, and deletes the chunks of garbage.
//!
//! Every node with a replica of the index does this. All steps are idempotent, so they need no lock. An
//! upload's age is counted in rounds that have reached the index, so neither clocks nor an outage expire it.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use synod_file_store::{Backlog, ChunkCommand, IndexActivity, IndexCommand, IndexQuery};
use synod_files::{ContentId, FileError};
use tokio::time::sleep;

use crate::FileService;
use crate::partitions::Partitions;

/// For an upload and its number of renewals, how many rounds have seen them.
type Ages = BTreeMap<(ContentId, u64), u32>;

impl FileService {
    /// Runs until it is dropped.
    pub async fn collect_garbage(&self) {
        let mut ages = Ages::new();
        loop {
            sleep(Duration::from_secs(1)).await;
            if self.options.readers.find::<IndexActivity>().is_some_and(|own| own.has_backlog()) {
                // The next round repeats what has failed.
                drop(self.run_round(&mut ages).await);
            }
        }
    }

    async fn run_round(&self, ages: &mut Ages) -> Result<(), FileError> {
        let Some(all) = self.partitions().await? else { return Ok(()) };
        let mut backlog: Backlog = all.read_index(IndexQuery::Backlog(ContentId(0))).await?;
        let expired = advance(ages, &backlog, self.options.upload_timeout_seconds);
        if !expired.is_empty() {
            all.write_index::<bool>(IndexCommand::Expire(expired)).await?;
        }
        // Garbage that arises meanwhile waits for the next round, so that this one ends.
        let newest = backlog.last;
        while let Some(&last) = backlog.garbage.last() {
            delete(all, backlog).await?;
            backlog = all.read_index(IndexQuery::Backlog(ContentId(last.0 + 1))).await?;
            backlog.garbage.retain(|id| *id <= newest);
        }
        Ok(())
    }
}

/// Counts a round, and returns the uploads that have expired.
fn advance(ages: &mut Ages, backlog: &Backlog, max_rounds: u32) -> Vec<(ContentId, u64)> {
    let uploads = backlog.uploads.iter().map(|(id, renewals)| (*id, *renewals));
    *ages = uploads.map(|upload| (upload, ages.get(&upload).map_or(0, |age| age + 1))).collect();
    ages.iter().filter(|(_, age)| **age >= max_rounds).map(|(upload, _)| *upload).collect()
}

/// A partition that is unavailable does not keep the others from freeing their space.
async fn delete(all: &Partitions, backlog: Backlog) -> Result<(), FileError> {
    let command = ChunkCommand::Delete { ids: backlog.garbage.clone(), fence: backlog.fence() };
    let deletions =
        Vec::from_iter(all.chunks.iter().map(|group| all.write_chunks(*group, &command)));
    if join_all(deletions).await.iter().all(Result::is_ok) {
        all.write_index::<bool>(IndexCommand::Forget(backlog.garbage)).await?;
    }
    Ok(())
}
