//! [`Inspector`]: reads Redis keys and sets their durability, without a connection or a Redis port.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

use bytes::Bytes;
use synod_base::{FormatVersion, NodeId};
use synod_resp::moving::MoveStatus;
use synod_resp::partition::{Answer, Batch};
use synod_resp::{Reply, slot};
use synod_tables::{Router, TableError};

use crate::RedisService;
use crate::partition_client::{CommandError, PartitionClient};
use crate::teams::Team;

/// It checks no permissions, and no read creates the Redis table. Create at most one per start of a node.
pub struct Inspector {
    service: Arc<RedisService>,
    call_count: Arc<AtomicU32>,
}

/// Why keys could not be read.
#[derive(Debug, thiserror::Error)]
pub enum InspectError {
    #[error("there are no Redis keys")]
    NoTable,
    /// The error reply that a client would get.
    #[error("{0}")]
    Failed(String),
}

impl Inspector {
    /// It starts no task.
    #[must_use]
    pub fn new(router: Router, node_id: NodeId) -> Self {
        Inspector { service: RedisService::new(router, node_id, 0), call_count: Arc::default() }
    }

    /// One that reads a team's keys instead of the shared ones.
    pub async fn of_team(&self, name: &str) -> Result<Inspector, InspectError> {
        let team = Team::find(&self.service.router, name).await.map_err(CommandError::from)?;
        Ok(Inspector { service: self.service.for_team(team), call_count: self.call_count.clone() })
    }

    /// The RESP2 reply to the words of `command`, followed by the key and the arguments.
    pub async fn read(
        &self,
        db: u32,
        command: &'static str,
        key: &Bytes,
        arguments: &[&str],
    ) -> Result<Reply, InspectError> {
        let client = self.client().await?;
        let mut words = Vec::from_iter(command.split(' ').map(Bytes::from).chain([key.clone()]));
        words.extend(arguments.iter().map(|word| Bytes::copy_from_slice(word.as_bytes())));
        Ok(run(&client, client.partition_of(key), db, words).await?)
    }

    /// The reply to `SCAN`, which goes through all partitions.
    pub async fn scan(
        &self,
        db: u32,
        cursor: u64,
        pattern: &str,
        count: usize,
    ) -> Result<Reply, InspectError> {
        let client = self.client().await?;
        let partition = (cursor >> slot::CURSOR_BITS) as u32 % client.partitions();
        let words = ["scan", &cursor.to_string(), "match", pattern, "count", &count.to_string()]
            .map(|word| Bytes::copy_from_slice(word.as_bytes()));
        Ok(run(&client, partition, db, words.into()).await?)
    }

    /// The state of a move from or to another server.
    pub async fn move_status(&self) -> Result<MoveStatus, InspectError> {
        match self.service.router.has_format(FormatVersion::V5).await {
            true => Ok(self.client().await?.move_status().await?),
            false => Ok(MoveStatus::default()),
        }
    }

    /// Whether replies leave before their writes are committed.
    pub async fn is_async(&self) -> Result<bool, InspectError> {
        match self.client().await {
            Err(InspectError::NoTable) => Ok(false),
            client => Ok(client?.is_async().await?),
        }
    }

    /// Turns asynchronous commit on or off. Turning it on creates the Redis table if there is none.
    pub async fn set_async(&self, is_async: bool) -> Result<(), InspectError> {
        let client = match self.client().await {
            Err(InspectError::NoTable) if !is_async => return Ok(()),
            Err(InspectError::NoTable) => PartitionClient::new(&self.service, u32::MAX).await?,
            other => other?,
        };
        Ok(client.set_async(is_async).await?)
    }

    async fn client(&self) -> Result<PartitionClient, InspectError> {
        let table = match self.service.table().await {
            Err(TableError::NoSuchTable(_)) => return Err(InspectError::NoTable),
            other => other.map_err(CommandError::from)?,
        };
        // A read that expires a key leaves a receipt, so it must not use the lane of a connection.
        let lane = u32::MAX - self.call_count.fetch_add(1, Relaxed) % LANES;
        Ok(PartitionClient { service: self.service.clone(), table, lane })
    }
}

async fn run(
    client: &PartitionClient,
    partition: u32,
    db: u32,
    words: Vec<Bytes>,
) -> Result<Reply, CommandError> {
    let mut batch = Batch { db, commands: vec![words], ..Batch::default() };
    let executed = match client.run(partition, &mut batch).await? {
        Answer::Executed(executed) => executed,
        Answer::Paused => {
            let why = "clients are paused, or a key is being merged from another site; try again";
            return Err(CommandError::NotExecuted(why.into()));
        }
        _ => return Err(CommandError::unexpected()),
    };
    match Reply::decode(&executed.replies).ok().flatten().ok_or_else(CommandError::unexpected)?.0 {
        Reply::Error(words) => Err(CommandError::Refused(words)),
        reply => Ok(reply),
    }
}

impl From<CommandError> for InspectError {
    fn from(error: CommandError) -> Self {
        InspectError::Failed(match error {
            CommandError::NotExecuted(why) | CommandError::Unknown(why) => why,
            CommandError::Refused(words) => String::from_utf8_lossy(&words).into(),
        })
    }
}

/// More than the reads that run at a time. Two in one lane could only make the older one fail.
const LANES: u32 = 1024;
