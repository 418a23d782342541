//! Ends attempts in partitions: a worker's own, several in one command, and those of dead workers.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use synod_base::{LeaseId, Revision, lock};
use synod_client::{Kv, RequestError};
use synod_request::tasks::{Answer, Command, Ending, Failure, MAX_TASKS, Query, Status};
use tokio::sync::oneshot;

use super::calls::{Partitions, Result, claims_in};
use crate::claim::Claim;
use crate::completion::{WORKER_LOST, shortened};
use crate::keys::KeyKind;
use crate::queue::Queue;
use crate::task::TaskFailure;
use crate::txn::read_keys;

/// By partition, which has an entry while a task is sending to it. The workers' slots limit their number.
pub(super) type PendingEndings = Mutex<BTreeMap<u32, Vec<(Ending, oneshot::Sender<Result<()>>)>>>;

impl Partitions {
    /// It may be repeated.
    pub async fn end(self: &Arc<Self>, partition: u32, ending: Ending) -> Result<()> {
        let (sender, result) = oneshot::channel();
        let start_sending = || {
            tokio::spawn(self.clone().send_endings(partition));
            Vec::new()
        };
        lock(&self.endings).entry(partition).or_insert_with(start_sending).push((ending, sender));
        result.await.unwrap_or(Err(RequestError::Stopped.into()))
    }

    async fn send_endings(self: Arc<Self>, partition: u32) {
        loop {
            let (endings, senders): (Vec<_>, Vec<_>) = {
                let mut all = lock(&self.endings);
                match all.get_mut(&partition).filter(|pending| !pending.is_empty()) {
                    Some(pending) => pending.drain(..pending.len().min(MAX_TASKS)).unzip(),
                    None => return drop(all.remove(&partition)),
                }
            };
            let result = self.write(partition, Command::End(endings)).await.map(drop);
            senders.into_iter().for_each(|sender| drop(sender.send(result.clone())));
        }
    }

    async fn fail_tasks_of(&self, partition: u32, worker: LeaseId, now_ms: u64) -> Result<()> {
        let lost = Err(WORKER_LOST.into());
        loop {
            let query = Query::HeldBy { worker, after: Bytes::new() };
            let held = claims_in(partition, self.read(partition, query).await?);
            if held.is_empty() {
                return self.write(partition, Command::Forget(worker)).await.map(drop);
            }
            let endings = held.iter().map(|held| held.ending(worker, &lost, now_ms)).collect();
            self.write(partition, Command::End(endings)).await?;
        }
    }
}

impl<K: Kv> Queue<K> {
    /// Retries the tasks of dead workers. Returns what each responding partition held before. It fails if
    /// none responds.
    pub(crate) async fn maintain_partitions(&self, count: u32) -> Result<Vec<(u32, Status)>> {
        let (mut statuses, mut failure) = (Vec::new(), None);
        for (partition, answer) in (0..).zip(self.partitions.read_all(count, Query::Status).await) {
            match answer {
                Ok(Answer::Status(status)) => statuses.push((partition, status)),
                other => failure = other.err().or(failure),
            }
        }
        if let Some(error) = failure.filter(|_| statuses.is_empty()) {
            return Err(error);
        } else if statuses.iter().all(|(_, status)| status.workers.is_empty()) {
            return Ok(statuses);
        }
        // Read after the claims: a worker registers before it claims, so no live one is missed.
        let alive = read_keys(&self.kv, self.keys.range(KeyKind::Worker), Revision(0), 0).await?;
        for (partition, status) in &statuses {
            for &worker in &status.workers {
                if alive.binary_search(&self.keys.worker(worker)).is_err() {
                    self.partitions.fail_tasks_of(*partition, worker, self.now()).await?;
                }
            }
        }
        Ok(statuses)
    }
}

impl Claim {
    pub(crate) fn ending(
        &self,
        worker: LeaseId,
        outcome: &std::result::Result<String, TaskFailure>,
        now_ms: u64,
    ) -> Ending {
        let failure = outcome.as_ref().err().map(|failure| Failure {
            error: shortened(&failure.message),
            retry_at_ms: self.task.retry_ms(failure, now_ms),
        });
        Ending { key: self.key.clone(), id: self.task.id.clone(), worker, failure }
    }
}
