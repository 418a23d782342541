//! Blocking commands. For keys in one partition, the leader queues the command, and is notified before the
//! command ends for any reason, so that no popped element is lost. Keys in several partitions are polled.

use std::time::Duration;

use synod_resp::commands::{self, Keys, Spec};
use synod_resp::partition::{Answer, Batch, Mode};
use synod_resp::{Reply, number};
use tokio::time::{Instant, sleep, sleep_until};

use super::{Session, Words};
use crate::Access;
use crate::client::Unblock;
use crate::partition_client::{CommandError, PartitionClient};

impl Session<'_> {
    pub(super) async fn block(
        &mut self,
        spec: &'static Spec,
        words: Words,
        out: &mut Vec<u8>,
    ) -> Result<(), CommandError> {
        let done = self.wait(spec, words).await;
        let mut state = self.client.state();
        state.is_blocked = false;
        let unblock = state.unblocked.take();
        if let Answer::Executed(executed) = done? {
            out.extend_from_slice(&executed.replies);
            return Ok(());
        }
        if let Some(Unblock { with_error, done }) = unblock {
            // The client that asked may have disconnected.
            _ = done.send(());
            if with_error {
                return Err("UNBLOCKED client unblocked via CLIENT UNBLOCK".into());
            }
        }
        if !self.is_closing {
            Reply::NilArray.encode(self.protocol, out);
        }
        Ok(())
    }

    async fn wait(&mut self, spec: &'static Spec, words: Words) -> Result<Answer, CommandError> {
        let (client, started_at) = (self.partition_client().await?, Instant::now());
        let partition = client.common_partition(spec.keys_in(&words));
        let mut batch = self.batch(Mode::Wait, vec![words]);
        let mut answer = attempt(&client, partition, spec, &mut batch).await?;
        let mut end = None;
        loop {
            let is_paused = answer == Answer::Paused;
            if let Answer::Blocked { words, timeout } = answer {
                batch.commands = words.map_or(batch.commands, |words| vec![words]);
                end = (timeout > 0)
                    .then(|| started_at + Duration::from_millis(timeout).min(MAX_TIMEOUT));
            } else if !is_paused {
                break;
            }
            self.client.state().is_blocked = true;
            answer = match partition {
                Some(partition) if !is_paused => {
                    self.poll_blocked(&client, partition, &mut batch, end).await?
                }
                _ => tokio::select! {
                    biased;
                    () = self.interrupted(end, &batch) => Answer::Nothing,
                    () = sleep(POLL_INTERVAL) => {
                        attempt(&client, partition, spec, &mut batch).await?
                    }
                },
            };
        }
        if answer == Answer::Nothing
            && let Err(Reply::Error(why)) = self.authorize(spec, &batch.commands[0])
        {
            return Err(CommandError::Refused(why));
        }
        if self.client.state().is_blocked {
            // The write that ended the wait may have ended the tracking too.
            self.invalidate_read(spec, &batch.commands[0]);
        }
        Ok(answer)
    }

    async fn poll_blocked(
        &mut self,
        client: &PartitionClient,
        partition: u32,
        batch: &mut Batch,
        end: Option<Instant>,
    ) -> Result<Answer, CommandError> {
        batch.is_retry = true;
        let mut copy = batch.clone();
        let answer = tokio::select! {
            biased;
            () = self.interrupted(end, batch) => None,
            answer = client.send(partition, &mut copy) => answer.ok(),
        };
        match answer {
            Some(Answer::Locked(_)) => client.run(partition, batch).await,
            Some(answer) => Ok(answer),
            None => {
                batch.mode = Mode::CancelWait;
                let answer =
                    client.send(partition, batch).await.map_err(CommandError::into_unknown)?;
                batch.mode = Mode::Wait;
                let is_over = self.is_closing
                    || self.is_revoked(batch)
                    || self.client.state().unblocked.is_some()
                    || end.is_some_and(|end| end <= Instant::now());
                match answer {
                    // The leader was unavailable for too long, so the command must queue again.
                    Answer::Nothing | Answer::Locked(_) if !is_over => {
                        client.run(partition, batch).await
                    }
                    other => Ok(other),
                }
            }
        }
    }

    /// Whether the user has lost the right to the command since it was admitted.
    fn is_revoked(&self, batch: &Batch) -> bool {
        let Access::Some(own) = &self.access else { return self.access != Access::All };
        let words = &batch.commands[0];
        commands::find(words).is_ok_and(|spec| own.check(batch.db, spec, words).is_err())
    }

    /// Returns on timeout, `CLIENT UNBLOCK`, disconnection or a lost permission.
    async fn interrupted(&mut self, end: Option<Instant>, batch: &Batch) {
        loop {
            self.refresh_access();
            self.process_messages();
            if self.is_closing || self.is_revoked(batch) || self.client.state().unblocked.is_some()
            {
                return;
            }
            tokio::select! {
                biased;
                () = self.connection.closed() => self.is_closing = true,
                () = sleep_until(end.unwrap_or_else(|| Instant::now() + MAX_TIMEOUT)) => return,
                () = self.client.notify.notified() => {}
            }
        }
    }
}

/// Runs the command under a new ticket. Without a partition, its keys are in several.
async fn attempt(
    client: &PartitionClient,
    partition: Option<u32>,
    spec: &Spec,
    batch: &mut Batch,
) -> Result<Answer, CommandError> {
    if let Some(partition) = partition {
        return client.run(partition, batch).await;
    }
    let (Keys::Span(1, -2, 1), [name, keys @ .., time]) = (spec.keys, &batch.commands[0][..])
    else {
        return Box::pin(client.run_cross_partition(batch, Vec::new())).await;
    };
    // A plain pop changes one key, so no list needs to move between partitions.
    client.check_cross_partition()?;
    let timeout = number::timeout(time).map_err(|error| error.to_string())?;
    for key in keys {
        let commands = vec![vec![name.clone(), key.clone(), time.clone()]];
        let mut one = Batch { mode: Mode::Each, commands, ..batch.clone() };
        match client.run(client.partition_of(key), &mut one).await? {
            Answer::Executed(executed)
                if matches!(&executed.replies[..], b"*-1\r\n" | b"_\r\n") => {}
            other => return Ok(other),
        }
    }
    Ok(Answer::Blocked { words: None, timeout })
}

const POLL_INTERVAL: Duration = Duration::from_millis(50);
const MAX_TIMEOUT: Duration = Duration::from_hours(24 * 365 * 30);
