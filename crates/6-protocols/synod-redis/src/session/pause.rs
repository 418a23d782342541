//! `CLIENT PAUSE` and `CLIENT UNPAUSE`. The end of a pause is replicated in every partition, whose leader
//! answers `Paused` until then. So it holds for all nodes, and across leader changes.

use std::time::Duration;

use bytes::Bytes;
use synod_base::FormatVersion;
use synod_resp::partition::{Answer, Batch, PAUSE_ALL, PAUSE_WRITES};
use synod_resp::{Reply, number};
use tokio::time::{Instant, sleep};

use super::access::NOAUTH;
use super::info::partition_stats;
use super::{Session, is};
use crate::Access;
use crate::partition_client::{CommandError, PartitionClient};

impl Session<'_> {
    /// Without arguments, it ends the pause.
    pub(super) async fn pause(&mut self, args: &[Bytes]) -> Result<Reply, CommandError> {
        let millis = match args.first().map(|word| number::int(word)) {
            None => String::new(),
            Some(Some(millis @ 0..)) => millis.to_string(),
            Some(Some(_)) => return Err("ERR timeout is negative".into()),
            Some(None) => return Err("ERR timeout is not an integer or out of range".into()),
        };
        let names: &[&str] = match args {
            [_, mode] if is(mode, "write") => &[PAUSE_WRITES],
            [_, mode] if is(mode, "all") => &[PAUSE_WRITES, PAUSE_ALL],
            [] | [_] => &[PAUSE_WRITES, PAUSE_ALL],
            _ => return Err("ERR CLIENT PAUSE mode must be WRITE or ALL".into()),
        };
        let settings =
            Vec::from_iter(names.iter().map(|name| ((*name).to_owned(), millis.clone())));
        self.service.router.require_format(FormatVersion::V5, "CLIENT PAUSE").await?;
        partition_stats(&self.partition_client().await?, settings).await?;
        Ok(Reply::OK)
    }

    /// Repeats a batch while its answer is `Paused`, each time with the user's current permissions. Without a
    /// partition, the batch spans several.
    pub(super) async fn resume(
        &mut self,
        client: &PartitionClient,
        partition: Option<u32>,
        batch: &mut Batch,
        answer: Answer,
    ) -> Result<Answer, CommandError> {
        let (started_at, mut answer) = (Instant::now(), Ok(answer));
        while matches!(answer, Ok(Answer::Paused)) {
            self.client.state().is_paused = true;
            tokio::select! {
                biased;
                () = self.connection.closed() => self.is_closing = true,
                () = self.client.killed() => self.is_closing = true,
                () = sleep((started_at.elapsed() / 4).clamp(MIN_INTERVAL, MAX_INTERVAL)) => {}
            }
            self.connection.memory.set_waits_for_client(false);
            self.refresh_access();
            batch.permissions = self.access.permissions();
            answer = match partition {
                _ if self.is_closing => Err(CommandError::NotExecuted("clients are paused".into())),
                _ if self.access == Access::Unauthenticated => Err(NOAUTH.into()),
                Some(partition) => Box::pin(client.run(partition, batch)).await,
                None => Box::pin(client.run_cross_partition(batch, Vec::new())).await,
            };
            self.client.state().is_paused = false;
        }
        answer
    }

    /// Runs a batch in one partition, after any pause.
    pub(super) async fn run_in(
        &mut self,
        client: &PartitionClient,
        partition: u32,
        batch: &mut Batch,
    ) -> Result<Answer, CommandError> {
        if self.service.team.is_some() {
            Box::pin(self.apply_team_quota(batch)).await;
        }
        let answer = client.run(partition, batch).await?;
        self.resume(client, Some(partition), batch, answer).await
    }
}

const MIN_INTERVAL: Duration = Duration::from_millis(10);
const MAX_INTERVAL: Duration = Duration::from_millis(100);
