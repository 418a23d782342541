//! `WAIT` and `WAITAOF`. Only with asynchronous commit is there anything to wait for.

use std::sync::Arc;

use synod_base::{GroupId, Term};
use synod_resp::partition::Answer;
use synod_tables::Table;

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

    /// Waits until the connection's writes are committed. Returns how many followers then have them.
    pub(super) async fn wait_for_commits(&mut self) -> Result<usize, CommandError> {
        while let Some(Uncommitted { table, group, term }) = self.uncommitted.last() {
            let committed = self.service.router.commit_term(&table.name, *group, *term).await;
            // After an error, a repeated `WAIT` asks again.
            let is_committed =
                committed.map_err(|error| CommandError::from(error).into_retryable())?;
            self.uncommitted.pop();
            if !is_committed {
                return Err(MAY_BE_LOST.into());
            }
        }
        self.synced_replicas().await
    }
}

const MAY_BE_LOST: &str =
    "UNKNOWN the leader has changed, so this connection's writes since its last WAIT may be lost";
