//! Reads and sets whether the partitions' replies wait for the commit.

use futures_util::future::try_join_all;
use synod_base::FormatVersion;
use synod_resp::partition::{Answer, DURABILITY, Request};

use super::{CommandError, PartitionClient};

impl PartitionClient {
    /// Whether any partition commits asynchronously.
    pub async fn is_async(&self) -> Result<bool, CommandError> {
        self.apply_durability(Vec::new()).await
    }

    /// When this returns, all that was acknowledged before is committed. It is safe to repeat.
    pub async fn set_async(&self, is_async: bool) -> Result<(), CommandError> {
        if !is_async && !self.is_async().await? {
            return Ok(());
        }
        self.service.router.require_format(FormatVersion::V6, "asynchronous commit").await?;
        let value = if is_async { "async" } else { "sync" };
        self.apply_durability(vec![(DURABILITY.into(), value.into())]).await.map(drop)
    }

    async fn apply_durability(&self, change: Vec<(String, String)>) -> Result<bool, CommandError> {
        let request = |partition| self.call(partition, Request::Stats(change.clone()));
        let mut is_async = false;
        for answer in try_join_all(Vec::from_iter((0..self.partitions()).map(request))).await? {
            let Answer::Stats(stats) = answer else { return Err(CommandError::unexpected()) };
            is_async |= stats.settings.contains(&(DURABILITY.into(), "async".into()));
        }
        Ok(is_async)
    }
}
