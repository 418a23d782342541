//! Executes a batch on the connection's own thread, if the partition's leader is on this node.
//!
//! The first connection of the leader's open batch then asks for its commit, and tells the others. If that
//! fails, each retries its batch as after any unknown outcome, and its receipt decides.

use std::sync::Mutex;

use synod_request::groups::{OpenBatch, ReplyTime};
use synod_resp::partition::{Batch, Call, DirectCall, Executed, Request};
use tokio::sync::oneshot;

use super::PartitionClient;
use crate::locked;

/// The batches whose commit has been asked for, each with the other connections that wait for it.
#[derive(Default)]
pub(crate) struct Commits(Mutex<Vec<(OpenBatch, Waiters)>>);

type Waiters = Vec<oneshot::Sender<()>>;

/// Ends the wait of the others, also if the first connection is dropped.
struct First<'a> {
    commits: &'a Commits,
    batch: OpenBatch,
    is_committed: bool,
}

impl Commits {
    /// `None` for the first connection of the batch.
    fn join(&self, batch: OpenBatch) -> Option<oneshot::Receiver<()>> {
        let mut all = locked(&self.0);
        let Some((_, waiters)) = all.iter_mut().find(|(known, _)| *known == batch) else {
            all.push((batch, Vec::new()));
            return None;
        };
        let (sender, committed) = oneshot::channel();
        waiters.push(sender);
        Some(committed)
    }
}

impl Drop for First<'_> {
    fn drop(&mut self) {
        let (_, waiters) = {
            let mut all = locked(&self.commits.0);
            let position = all.iter().position(|(batch, _)| *batch == self.batch);
            all.swap_remove(position.expect("only its first connection removes a batch"))
        };
        if self.is_committed {
            // A connection that has ended needs no answer.
            waiters.into_iter().for_each(|waiter| _ = waiter.send(()));
        }
    }
}

impl PartitionClient {
    /// Runs the batch under its current ticket. `None` if it has not run.
    pub(super) fn execute_directly(
        &self,
        partition: u32,
        batch: &mut Batch,
    ) -> Option<(Executed, ReplyTime)> {
        let (partitions, request) = (self.partitions(), Request::Run(std::mem::take(batch)));
        let call = Call { partition, partitions, request };
        let mut direct = DirectCall { call, executed: Executed::default() };
        let reply_time = self.service.router.execute_directly(self.group(partition), &mut direct);
        if let Request::Run(lent) = direct.call.request {
            *batch = lent;
        }
        Some((direct.executed, reply_time?))
    }

    /// After `false`, the outcome is unknown. Other connections stall unless this future is polled.
    pub(super) async fn await_commit(&self, batch: OpenBatch) -> bool {
        let commits = &self.service.commits;
        if let Some(committed) = commits.join(batch) {
            return committed.await.is_ok();
        }
        let mut first = First { commits, batch, is_committed: false };
        first.is_committed = self.service.router.commit_batch(batch).await;
        first.is_committed
    }
}
