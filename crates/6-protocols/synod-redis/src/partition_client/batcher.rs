//! Combines concurrent small batches for one partition into one call, because a round trip to the leader
//! costs more than most commands. Each batch keeps its own ticket, receipt and answer.
//!
//! The first connection yields once so that other ready connections can join, and then makes the call.
//! A connection that has been the only sender for a while makes plain calls.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::sync::Mutex;
use std::task::Poll;

use synod_base::{Decoder, Encoder, GroupId, Wire};
use synod_request::groups::ReplyTime;
use synod_resp::partition::{Answer, Batch, Call, Combined, Request};
use synod_tables::TableError;
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::{CommandError, PartitionClient, check_answer};
use crate::locked;

#[derive(Default)]
pub(crate) struct Batcher(Mutex<State>);

#[derive(Default)]
struct State {
    /// The calls that are still collecting batches.
    calls: BTreeMap<GroupId, PendingCall>,
    last_lane: u32,
    /// How many batches in a row came from that lane.
    batch_count: u64,
}

struct PendingCall {
    batches: Encoder,
    reply_senders: Vec<oneshot::Sender<BatchOutcome>>,
}

/// The result of one batch of a combined call.
enum BatchOutcome {
    Answered(Answer),
    NotRun,
    Failed(CommandError),
    Unknown,
}

/// Removes the pending call if its first connection is dropped, so that the others do not wait forever.
struct PendingGuard<'a>(&'a Batcher, GroupId);

impl Batcher {
    /// Adds a batch and returns whether it is the first. `None` if the batch or the call is too large,
    /// or if no other connection is likely to join.
    fn join(
        &self,
        group: GroupId,
        batch: &Batch,
    ) -> Option<(oneshot::Receiver<BatchOutcome>, bool)> {
        if batch.commands.iter().flatten().map(|word| word.len() + 1).sum::<usize>() > MAX_BYTES {
            return None;
        }
        let mut state = locked(&self.0);
        if state.last_lane != batch.ticket.lane {
            (state.last_lane, state.batch_count) = (batch.ticket.lane, 0);
        }
        state.batch_count += 1;
        if state.batch_count > LONE_BATCHES {
            return None;
        }
        let pending = state.calls.entry(group).or_insert_with(|| PendingCall {
            batches: Encoder::with_capacity(1024),
            reply_senders: Vec::with_capacity(32),
        });
        (pending.batches.len() <= MAX_BYTES).then(|| {
            let (sender, outcome) = oneshot::channel();
            batch.put(&mut pending.batches);
            pending.reply_senders.push(sender);
            (outcome, pending.reply_senders.len() == 1)
        })
    }
}

impl PendingGuard<'_> {
    async fn end(self) -> PendingCall {
        // `yield_now` would poll the sockets again, which the node already does.
        let mut has_waited = false;
        poll_fn(|context| {
            if std::mem::replace(&mut has_waited, true) {
                return Poll::Ready(());
            }
            context.waker().wake_by_ref();
            Poll::Pending
        })
        .await;
        let pending = locked(&self.0.0).calls.remove(&self.1).expect("only its first takes it");
        std::mem::forget(self);
        pending
    }
}

impl Drop for PendingGuard<'_> {
    fn drop(&mut self) {
        locked(&self.0.0).calls.remove(&self.1);
    }
}

impl PartitionClient {
    /// Like [`PartitionClient::run`], for independent commands. Other connections stall unless this future
    /// is polled.
    ///
    /// This is the hot path, so rare branches are boxed to keep the future small.
    pub async fn run_batched(
        &self,
        partition: u32,
        batch: &mut Batch,
    ) -> Result<Answer, CommandError> {
        let started_at = Instant::now();
        batch.ticket = self.ticket();
        if let Some((mut executed, reply_time)) = self.execute_directly(partition, batch) {
            let outcome = match reply_time {
                ReplyTime::Now => {
                    // A long pipeline over many partitions must let the other tasks of this thread run.
                    tokio::task::coop::consume_budget().await;
                    return Ok(Answer::Executed(executed));
                }
                ReplyTime::AfterCommit(open) if self.await_commit(open).await => {
                    executed.uncommitted_term = None;
                    if !executed.has_more {
                        return Ok(Answer::Executed(executed));
                    }
                    BatchOutcome::Answered(Answer::Executed(executed))
                }
                ReplyTime::AfterCommit(_) => BatchOutcome::Unknown,
            };
            return Box::pin(self.continue_unbatched(partition, batch, outcome, started_at)).await;
        }
        let Some((outcome, is_first)) = self.service.batcher.join(self.group(partition), batch)
        else {
            return Box::pin(self.run(partition, batch)).await;
        };
        let _script = self.note_script(partition, batch);
        if is_first {
            Box::pin(self.send_pending(
                partition,
                PendingGuard(&self.service.batcher, self.group(partition)),
            ))
            .await;
        }
        match outcome.await.unwrap_or(BatchOutcome::Unknown) {
            BatchOutcome::Answered(Answer::Executed(executed)) if !executed.has_more => {
                Ok(Answer::Executed(executed))
            }
            rare => Box::pin(self.continue_unbatched(partition, batch, rare, started_at)).await,
        }
    }

    async fn send_pending(&self, partition: u32, guard: PendingGuard<'_>) {
        let PendingCall { batches, reply_senders } = guard.end().await;
        let request = Request::Combined(Combined {
            count: reply_senders.len() as u32,
            all: batches.into_bytes(),
        });
        let call = Call { partition, partitions: self.partitions(), request }.to_bytes();
        let answer = self.call_leader(None, partition, call).await;
        let mut answers = match answer.map(Answer::from_bytes) {
            Ok(Ok(Answer::Combined(many))) => Ok(Decoder::new(many.all)),
            // A leader that runs an older version rejects combined calls.
            Ok(Ok(Answer::Refused(_))) => Ok(Decoder::new(Default::default())),
            Ok(_) | Err(TableError::Unknown(_)) => Err(None),
            Err(error) => Err(Some(CommandError::from(error))),
        };
        for sender in reply_senders {
            let outcome = match &mut answers {
                Ok(rest) if rest.remaining() == 0 => BatchOutcome::NotRun,
                Ok(rest) => match Answer::take(rest).map(check_answer) {
                    Ok(Ok(answer)) => BatchOutcome::Answered(answer),
                    Ok(Err(refused)) => BatchOutcome::Failed(refused),
                    Err(_) => {
                        answers = Err(None);
                        BatchOutcome::Unknown
                    }
                },
                Err(error) => error.clone().map_or(BatchOutcome::Unknown, BatchOutcome::Failed),
            };
            // A connection that has ended needs no answer.
            drop(sender.send(outcome));
        }
    }

    async fn continue_unbatched(
        &self,
        partition: u32,
        batch: &mut Batch,
        outcome: BatchOutcome,
        started_at: Instant,
    ) -> Result<Answer, CommandError> {
        let answer = match outcome {
            BatchOutcome::Answered(answer) => answer,
            // It may wait behind slow commands, but a second full search for a leader could outlast the
            // client's timeout.
            BatchOutcome::NotRun => {
                (batch.ticket, batch.is_retry) = (self.ticket(), false);
                match self.serve_since(started_at, partition, self.encode(partition, batch)).await {
                    Err(TableError::Unknown(_)) => {
                        self.retry_batch(partition, batch, started_at).await?
                    }
                    other => check_answer(other?)?,
                }
            }
            BatchOutcome::Failed(error) => return Err(error),
            BatchOutcome::Unknown => self.retry_batch(partition, batch, started_at).await?,
        };
        self.handle_answer(partition, batch, answer, started_at).await
    }
}

/// A batch joins a call only if both are within this size.
const MAX_BYTES: usize = 64 * 1024;

const LONE_BATCHES: u64 = 16;

#[cfg(test)]
mod tests {
    use synod_resp::partition::Ticket;

    use super::*;

    #[test]
    fn a_lone_connection_makes_plain_calls_until_another_sends() {
        let batcher = Batcher::default();
        let joins = |lane: u32| {
            let batch = Batch { ticket: Ticket { lane, number: 1 }, ..Batch::default() };
            batcher.join(GroupId(2), &batch).is_some()
        };
        assert!((0..LONE_BATCHES).all(|_| joins(1)));
        assert_eq!([1, 2, 1].map(joins), [false, true, true]);
    }
}
