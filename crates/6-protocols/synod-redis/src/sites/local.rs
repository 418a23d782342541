//! [`LocalSite`]: the cluster of this node.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use synod_base::NodeId;
use synod_resp::partition::{Answer, Request};
use synod_resp::sites::{SiteRequest, SiteResponse};
use synod_tables::{Router, TableError};
use tokio::time::Instant;

use super::{Site, SiteError};
use crate::RedisService;
use crate::partition_client::{CommandError, LockWait, PartitionClient};

/// Calls the partitions of this node's cluster. It checks no permissions.
#[derive(Clone)]
pub struct LocalSite(pub(crate) Arc<RedisService>);

impl LocalSite {
    /// Works without a Redis port.
    #[must_use]
    pub fn new(router: Router, node_id: NodeId) -> Self {
        // Site requests have no tickets, so they cannot collide with those of the node's own service.
        LocalSite(RedisService::new(router, node_id, 0))
    }

    async fn send(&self, partition: u32, request: SiteRequest) -> Result<SiteResponse, SiteError> {
        // Otherwise the client would create a table that has been dropped.
        if partition >= self.partitions().await? {
            return Err(SiteError::Refused(format!("there is no Redis partition {partition}")));
        }
        let (client, mut lock_wait) = (PartitionClient::new(&self.0, 0).await?, LockWait::new());
        let repeat_until = Instant::now() + MAX_REPEAT_TIME;
        loop {
            match client.call(partition, Request::Site(Box::new(request.clone()))).await? {
                // Commands may wait for these steps, so they must not each need a round trip between sites.
                Answer::Site(response)
                    if *response == SiteResponse::Pending && Instant::now() < repeat_until => {}
                Answer::Site(response) => return Ok(*response),
                Answer::Locked(holder) => {
                    client.wait_for_lock(partition, holder, &mut lock_wait).await?;
                }
                _ => return Err(SiteError::unexpected()),
            }
        }
    }
}

/// Well within the timeout of a call from another site.
const MAX_REPEAT_TIME: Duration = Duration::from_secs(2);

impl Site for LocalSite {
    fn partitions(&self) -> BoxFuture<'_, Result<u32, SiteError>> {
        Box::pin(async {
            match self.0.router.keyspace(false).await {
                Ok(table) => Ok(table.partitions.len() as u32),
                Err(TableError::NoSuchTable(_)) => Ok(0),
                Err(error) => Err(CommandError::from(error).into()),
            }
        })
    }

    fn call(
        &self,
        partition: u32,
        request: SiteRequest,
    ) -> BoxFuture<'_, Result<SiteResponse, SiteError>> {
        Box::pin(self.send(partition, request))
    }
}

impl From<CommandError> for SiteError {
    fn from(error: CommandError) -> Self {
        match error {
            CommandError::NotExecuted(why) | CommandError::Unknown(why) => Self::Unavailable(why),
            CommandError::Refused(reply) => {
                Self::Refused(String::from_utf8_lossy(&reply).trim_start_matches("ERR ").into())
            }
        }
    }
}

impl From<SiteError> for CommandError {
    fn from(error: SiteError) -> Self {
        match error {
            SiteError::Unavailable(why) => CommandError::NotExecuted(why),
            SiteError::Refused(why) if why.starts_with("OOM ") => why.into(),
            SiteError::Refused(why) => format!("ERR {why}").into(),
        }
    }
}
