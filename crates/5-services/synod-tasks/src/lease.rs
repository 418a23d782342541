//! Leases single tasks to consumers that run no [worker](Queue::work), such as scripts that use HTTP. The
//! consumer takes a task, renews the lease if necessary, and reports the outcome.

use synod_base::{LeaseId, Revision};
use synod_client::Kv;
use synod_request::kv::PutRequest;

use crate::claim::{ClaimOutcome, claim, claims_of};
use crate::completion;
use crate::keys::KeyKind;
use crate::maintenance;
use crate::queue::{Queue, TaskError};
use crate::task::Task;
use crate::txn::read_keys;

/// A claimed task and the lease that holds it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LeasedTask {
    pub task: Task,
    /// If this expires, the task is retried.
    pub lease: LeaseId,
}

impl<K: Kv> Queue<K> {
    /// Claims the next due task with a lease of `seconds`; `None` if none is available.
    pub async fn take(&self, seconds: i64) -> Result<Option<LeasedTask>, TaskError> {
        self.kv.cluster_clock().wait().await?;
        let Queue { kv, keys, .. } = self;
        // There may be no worker to run maintenance.
        maintenance::run(kv, keys, self.now()).await?;
        maintenance::move_due(kv, keys, self.now()).await?;
        if read_keys(kv, keys.range(KeyKind::Ready), Revision(0), 1).await?.is_empty() {
            // Polling an empty queue must not write.
            return Ok(None);
        }
        let lease = kv.lease_grant(LeaseId::NONE, seconds).await?.1.id;
        let registration = PutRequest { key: keys.worker(lease), lease, ..PutRequest::default() };
        kv.put(registration).await?;
        loop {
            let held = match claim(kv, keys, lease, 1, 0, self.now()).await? {
                ClaimOutcome::Tasks(mut held) => held.pop(),
                ClaimOutcome::Unknown => claims_of(kv, keys, lease).await?.pop(),
                ClaimOutcome::Conflict => None,
                ClaimOutcome::Nothing => {
                    kv.lease_revoke(lease).await?;
                    return Ok(None);
                }
            };
            if let Some(held) = held {
                return Ok(Some(LeasedTask { task: held.task, lease }));
            }
        }
    }

    /// Reports the outcome of a task. Returns false if `lease` no longer holds it.
    pub async fn end(
        &self,
        id: &str,
        lease: LeaseId,
        outcome: Result<(), String>,
    ) -> Result<bool, TaskError> {
        self.kv.cluster_clock().wait().await?;
        let Queue { kv, keys, .. } = self;
        let held = claims_of(kv, keys, lease).await?;
        let Some(held) = held.into_iter().find(|held| held.task.id == id) else {
            return Ok(false);
        };
        match outcome {
            Ok(()) => completion::succeed(kv, keys, &held).await?,
            Err(reason) => completion::fail(kv, keys, &held, &reason, self.now()).await?,
        }
        // If this fails, the lease expires.
        drop(kv.lease_revoke(lease).await);
        Ok(true)
    }
}
