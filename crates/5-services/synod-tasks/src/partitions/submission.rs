//! Submits tasks to a queue whose partitions take all of them. The node decides whether they do.

use std::time::Duration;

use synod_base::lock;
use synod_client::{ClientError, Happened, Kv, RequestError};
use synod_request::tasks::{Answer, QueueCall, QueuedTask};
use synod_tables::QueueLayout;
use tokio::time::{Instant, sleep};

use super::calls::{Partitions, is_refusal, refusal};
use crate::completion::{MAX_ATTEMPTS, RETRY_DELAY};
use crate::queue::TaskError;
use crate::txn::{Change, read_each};

impl Partitions {
    /// Decides where a queue that is not in use yet stores its tasks. It comes before the first write to the
    /// queue's keys, which would count as such a use.
    pub async fn open(&self) -> Result<(), ClientError> {
        self.call_unless_in_keys(QueueCall::Open).await.map(drop)
    }

    /// Returns whether the tasks were added, which a duplicate is not. `None` if they belong in the queue's
    /// keys. With `reports_refusal`, the node's refusal is an error instead of a reason to try the keys.
    pub async fn add(
        &self,
        tasks: Vec<QueuedTask>,
        now_ms: u64,
        reports_refusal: bool,
    ) -> Result<Option<bool>, TaskError> {
        // Only a task with a reserved ID can be sent again.
        let reserved = tasks.first().filter(|task| task.reserves_id()).map(|task| task.due_ms);
        let call = QueueCall::Add { tasks, submitted_ms: now_ms };
        for attempt in 0..MAX_ATTEMPTS {
            let answer = match reports_refusal {
                true => self.call(call.clone()).await,
                false => self.call_unless_in_keys(call.clone()).await,
            };
            let answer = match answer {
                Err(error) if reserved.is_some() && error.happened() == Happened::Unknown => {
                    sleep(RETRY_DELAY).await;
                    continue;
                }
                Err(_) if attempt > 0 => break,
                answer => answer?,
            };
            return match answer {
                Answer::Done => Ok(Some(true)),
                // The task may be from an attempt whose response was lost.
                Answer::Duplicate { due_ms } => Ok(Some(attempt > 0 && Some(due_ms) == reserved)),
                Answer::UnknownDependency(name) => Err(TaskError::Unknown { name }),
                Answer::DependencyInKeys(name) => Err(refusal(&format!(
                    "a new task cannot wait for task `{name}`, which the queue has in the key-value \
                     store: submit it when that has succeeded"
                ))
                .into()),
                _ => Ok(None),
            };
        }
        Err(ClientError::from(RequestError::TimedOut).into())
    }

    /// The queue's layout has changed.
    pub fn forget_storage(&self) {
        *lock(&self.in_keys_at) = None;
        *lock(&self.if_in_keys) = None;
    }

    /// A change that fails once the queue has been upgraded. `None` if it already has.
    pub async fn if_in_keys<K: Kv>(&self, kv: &K) -> Result<Option<Change>, ClientError> {
        if self.transport.is_none() {
            // Such a client can reach only the keys, where workers also look.
            return Ok(Some(Change::default()));
        }
        if let Some(known) = lock(&self.if_in_keys).clone() {
            return Ok(Some(known));
        }
        let change = match read_each(kv, &QueueLayout::keys(self.queue())).await {
            Ok(found) => {
                let layout = QueueLayout::decode(self.queue(), &found);
                layout.partitioned().is_none().then(|| layout.if_storage_unchanged().into())
            }
            // A condition needs the permission to read.
            Err(error) if is_denied(&error) => Some(Change::default()),
            Err(error) => return Err(error),
        };
        lock(&self.if_in_keys).clone_from(&change);
        Ok(change)
    }

    /// Answers `Nothing` for a queue that uses its keys. So do those on etcd and on older nodes, which refuse
    /// the call. Without the permission for it, the write to the keys decides.
    async fn call_unless_in_keys(&self, call: QueueCall) -> Result<Answer, ClientError> {
        if lock(&self.in_keys_at).is_some_and(|at| at.elapsed() < MAX_STORAGE_AGE) {
            return Ok(Answer::Nothing);
        }
        match self.call(call).await {
            Ok(Answer::Nothing) => {}
            Err(error) if is_refusal(&error) || is_denied(&error) => {}
            result => return result,
        }
        *lock(&self.in_keys_at) = Some(Instant::now());
        Ok(Answer::Nothing)
    }
}

fn is_denied(error: &ClientError) -> bool {
    match error {
        ClientError::Status { code, .. } => code == "PermissionDenied",
        other => matches!(other, ClientError::Request(RequestError::Forbidden(_))),
    }
}

const MAX_STORAGE_AGE: Duration = Duration::from_secs(1);
