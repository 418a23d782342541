//! `WAIT` and `WAITAOF`. Only with asynchronous commit is there anything to wait for.

use std::sync::Arc;
use std::time::Duration;

use synod_base::{GroupId, Term};
use synod_resp::partition::Answer;
use synod_tables::Table;
use tokio::time::timeout;

use super::Session;
use crate::partition_client::{CommandError, PartitionClient};

/// A partition that has acknowledged writes of this connection before their commit, since its last `WAIT`.
pub(super) struct Uncommitted {
    table: Arc<Table>,
    group: GroupId,
    /// The term of the first such write. If it has not ended, it is that of all.
    term: Term,
}

impl Session<'_> {
    /// Call it with each answer to commands that may write.
    pub(super) fn note_uncommitted(
        &mut self,
        client: &PartitionClient,
        partition: u32,
        answer: &Answer,
    ) {
        if let Answer::Executed(executed) = answer
            && let Some(term) = executed.uncommitted_term.map(Term)
            && let group = client.group(partition)
            && !self.uncommitted.iter().any(|known| known.group == group)
        {
            self.uncommitted.push(Uncommitted { table: client.table.clone(), group, term });
        }
    }

    /// Returns how many followers have the connection's writes, or `None` if they are not committed within
    /// the limit. A limit of 0 sets none.
    pub(super) async fn wait_for_replicas(
        &mut self,
        limit_ms: u64,
    ) -> Result<Option<usize>, CommandError> {
        let limit = (limit_ms > 0).then(|| Duration::from_millis(limit_ms));
        match timeout(limit.unwrap_or(Duration::MAX), self.wait_for_commits()).await {
            Ok(committed) => committed?,
            Err(_) => return Ok(None),
        }
        self.synced_replicas().await.map(Some)
    }

    /// Waits until the connection's writes are committed. Without an answer, the next call asks again.
    pub(super) async fn wait_for_commits(&mut self) -> Result<(), CommandError> {
        let mut are_committed = true;
        for Uncommitted { table, group, term } in &self.uncommitted {
            let committed = self.service.router.commit_term(&table.name, *group, *term).await;
            are_committed &=
                committed.map_err(|error| CommandError::from(error).into_retryable())?;
        }
        self.uncommitted.clear();
        if are_committed { Ok(()) } else { Err(MAY_BE_LOST.into()) }
    }
}

const MAY_BE_LOST: &str =
    "UNKNOWN the leader has changed, so this connection's writes since its last WAIT may be lost";
