//! How a task that was begun ends: it has succeeded, is tried again, or is dead. Whatever it is, it is
//! written only while the task is still the one that was claimed, so it cannot be written twice.

use std::time::Duration;

use synod_base::LeaseId;
use synod_client::{ClientError, Kv};
use synod_request::RequestError;
use synod_request::kv::Refusal;
use tokio::time::sleep;

use crate::claim::Held;
use crate::keys::{Keys, Place};
use crate::queue::{NAME_SECONDS, TaskError};
use crate::task::Task;
use crate::txn::{Change, Made};

/// It is done. If somebody has chosen its name, others may wait for it.
pub(crate) async fn succeed<K: Kv>(kv: &K, keys: &Keys, held: &Held) -> Result<(), TaskError> {
    if !held.task.is_named {
        return make(kv, ended(held)).await;
    }
    let name = keys.one(Place::Name, &held.task.id);
    match make(kv, ended(held).replace(name.clone(), &true)).await {
        // It has taken longer than its name was to be remembered.
        Err(TaskError::Client(ClientError::Request(RequestError::Refused(
            Refusal::KeyNotFound,
        )))) => {
            let (_, lease) = kv.lease_grant(LeaseId::NONE, NAME_SECONDS).await?;
            make(kv, ended(held).put_with(name, &true, lease.id)).await
        }
        outcome => outcome,
    }
}

/// It has failed at this time, for this reason.
pub(crate) async fn fail<K: Kv>(
    kv: &K,
    keys: &Keys,
    held: &Held,
    reason: &str,
    now: u64,
) -> Result<(), TaskError> {
    let task = &held.task;
    let error: String = reason.chars().take(LONGEST_REASON).collect();
    let change = match task.next_try(now) {
        Some(due_ms) => {
            let task = Task { due_ms, error, ..task.clone() };
            ended(held).put(keys.waiting(&task, now), &task)
        }
        None => {
            let task = Task { error, ..task.clone() };
            ended(held).put(keys.one(Place::Dead, &task.id), &task)
        }
    };
    make(kv, change).await
}

fn ended(held: &Held) -> Change {
    Change::default().if_at(&held.key, held.since).delete(held.key.clone())
}

/// Until it is known, for a while.
async fn make<K: Kv>(kv: &K, change: Change) -> Result<(), TaskError> {
    for _ in 0..TRIES {
        if change.clone().make(kv).await? != Made::Perhaps {
            return Ok(());
        }
        sleep(PAUSE).await;
    }
    Err(ClientError::from(RequestError::TimedOut).into())
}

const LONGEST_REASON: usize = 1_000;
const TRIES: u32 = 20;
const PAUSE: Duration = Duration::from_millis(200);
