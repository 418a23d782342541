//! Tasks in the hands of somebody who runs no [worker](Queue::work): a script that asks over HTTP, say. It
//! takes one, keeps it if that takes long, and says how it ended.

use synod_base::{LeaseId, Revision};
use synod_client::Kv;
use synod_request::kv::PutRequest;

use crate::claim::{Claimed, claim, of_worker};
use crate::ending;
use crate::keys::Place;
use crate::queue::{Queue, TaskError};
use crate::task::Task;
use crate::txn::names;
use crate::upkeep;

/// A task that was taken, and the lease under which it is held.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Taken {
    /// What to do.
    pub task: Task,
    /// Others begin it anew when this ends.
    pub lease: LeaseId,
}

impl<K: Kv> Queue<K> {
    /// Takes the next task that is due, for so long; `None` if there is none now.
    pub async fn take(&self, seconds: i64) -> Result<Option<Taken>, TaskError> {
        let Queue { kv, keys, .. } = self;
        // There may be no worker that does it.
        upkeep::keep(kv, keys, self.now()).await?;
        upkeep::move_due(kv, keys, self.now()).await?;
        if names(kv, keys.range(Place::Ready), Revision(0), 1).await?.is_empty() {
            // Who asks again and again writes nothing.
            return Ok(None);
        }
        let lease = kv.lease_grant(LeaseId::NONE, seconds).await?.1.id;
        let sign = PutRequest { key: keys.worker(lease), lease, ..PutRequest::default() };
        kv.put(sign).await?;
        loop {
            let held = match claim(kv, keys, lease, 1, 0, self.now()).await? {
                Claimed::Tasks(mut held) => held.pop(),
                Claimed::Perhaps => of_worker(kv, keys, lease).await?.pop(),
                Claimed::Again => None,
                Claimed::Nothing => {
                    kv.lease_revoke(lease).await?;
                    return Ok(None);
                }
            };
            if let Some(held) = held {
                return Ok(Some(Taken { task: held.task, lease }));
            }
        }
    }

    /// Says how a task has ended that was taken under this lease; false if somebody else has it by now.
    pub async fn end(
        &self,
        id: &str,
        lease: LeaseId,
        outcome: Result<(), String>,
    ) -> Result<bool, TaskError> {
        let Queue { kv, keys, .. } = self;
        let held = of_worker(kv, keys, lease).await?;
        let Some(held) = held.into_iter().find(|held| held.task.id == id) else {
            return Ok(false);
        };
        match outcome {
            Ok(()) => ending::succeed(kv, keys, &held).await?,
            Err(reason) => ending::fail(kv, keys, &held, &reason, self.now()).await?,
        }
        // It ends by itself otherwise.
        drop(kv.lease_revoke(lease).await);
        Ok(true)
    }
}
