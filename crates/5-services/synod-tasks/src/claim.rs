//! Claiming tasks: from among the waiting ones to the running ones, under the name of a worker.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use synod_base::{LeaseId, Revision};
use synod_client::Kv;

use crate::bundle::take_apart;
use crate::damaged::{has_valid_id, record_in, set_aside, task_in};
use crate::keys::{Keys, Place, share_of};
use crate::limits::Leave;
use crate::queue::TaskError;
use crate::task::Task;
use crate::txn::{Change, Made, read, together};
use crate::upkeep;

/// What stands in a key of `run`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Running {
    pub(crate) task: Task,
    /// The lease of the worker that does it.
    pub(crate) worker: String,
}

/// A task that was claimed, and what vouches for that.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Held {
    pub(crate) task: Task,
    pub(crate) key: Bytes,
    pub(crate) since: Revision,
}

/// What a worker has got.
#[derive(Debug)]
pub(crate) enum Claimed {
    Tasks(Vec<Held>),
    /// Nothing is due, or may begin now.
    Nothing,
    /// Somebody was faster: ask again.
    Again,
    /// Nobody knows: [`of_worker`] does.
    Perhaps,
}

/// Claims the first tasks that are due, at most so many; `skip` leaves some to others who ask at the same
/// time.
pub(crate) async fn claim<K: Kv>(
    kv: &K,
    keys: &Keys,
    worker: LeaseId,
    wanted: usize,
    skip: usize,
    now: u64,
) -> Result<Claimed, TaskError> {
    upkeep::move_due(kv, keys, now).await?;
    let leave = Leave::ask(kv, keys, wanted.min(MOST), now).await?;
    if leave.most == 0 {
        return Ok(Claimed::Nothing);
    }
    let found = read(kv, keys.range(Place::Ready), (leave.most + skip) as i64).await?;
    let singles = found.iter().take_while(|found| share_of(&found.key) == 1).count();
    if singles == 0 {
        let Some(bundle) = found.first() else { return Ok(Claimed::Nothing) };
        take_apart(kv, keys, bundle, now).await?;
        return Ok(Claimed::Again);
    }
    let skip = if singles > skip { skip } else { 0 };
    let mine = together(&found[skip..singles]);
    let mine = &mine[..mine.len().min(leave.most)];
    let mut held: Vec<Held> = Vec::with_capacity(mine.len());
    let mut change = Change::default();
    for found in mine {
        let Some(task) = task_in(found) else {
            set_aside(kv, keys, found).await?;
            continue;
        };
        let task = Task { begun: task.begun.saturating_add(1), ..task };
        let key = keys.running(&task);
        if held.iter().any(|other| other.key == key) {
            // A copy of a task waits for the next claim: a transaction writes a key only once.
            continue;
        }
        let running = Running { task: task.clone(), worker: worker.to_string() };
        change = change.take(found).put(key.clone(), &running);
        held.push(Held { task, key, since: Revision(0) });
    }
    if held.is_empty() {
        return Ok(Claimed::Again);
    }
    let change = leave.use_for(held.len(), change);
    let (made, revisions) = change.make_and_read(kv, held.iter().map(|one| &one.key)).await?;
    match made {
        Made::Yes => {
            for (held, since) in held.iter_mut().zip(revisions) {
                held.since = since;
            }
            Ok(Claimed::Tasks(held))
        }
        Made::No => Ok(Claimed::Again),
        Made::Perhaps => Ok(Claimed::Perhaps),
    }
}

/// Whatever runs under the name of a worker.
pub(crate) async fn of_worker<K: Kv>(
    kv: &K,
    keys: &Keys,
    worker: LeaseId,
) -> Result<Vec<Held>, TaskError> {
    let all = running(kv, keys).await?;
    let worker = worker.to_string();
    Ok(all.into_iter().filter(|(_, of)| *of == worker).map(|(held, _)| held).collect())
}

/// All that run, each with its worker.
pub(crate) async fn running<K: Kv>(kv: &K, keys: &Keys) -> Result<Vec<(Held, String)>, TaskError> {
    let mut all = Vec::new();
    for found in read(kv, keys.range(Place::Run), 0).await? {
        match record_in(&found).filter(|running: &Running| has_valid_id(&running.task)) {
            Some(Running { task, worker }) => {
                all.push((Held { task, key: found.key, since: found.mod_revision }, worker));
            }
            None => set_aside(kv, keys, &found).await?,
        }
    }
    Ok(all)
}

/// Each needs three operations of a transaction's 128, and the gate one.
const MOST: usize = 32;
