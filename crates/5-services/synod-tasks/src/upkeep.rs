//! What some worker must do now and then for all: give back what a dead worker had, begin what is due, let go
//! what has waited for others, and keep a long queue in few keys.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use synod_base::{LeaseId, Revision};
use synod_client::Kv;
use synod_request::kv::{KeyRange, KeyValue};

use crate::bundle::{BUNDLE, pack, put_each, take_apart};
use crate::claim;
use crate::cron;
use crate::damaged::{record_in, set_aside, task_in};
use crate::ending;
use crate::keys::{Keys, Place, share_of};
use crate::queue::TaskError;
use crate::task::Task;
use crate::txn::{Change, names, read, read_each, together};

/// Whether it is this worker's turn: they take turns, so no one that is stuck can stop it.
pub(crate) async fn is_due<K: Kv>(
    kv: &K,
    keys: &Keys,
    me: LeaseId,
    now: u64,
) -> Result<bool, TaskError> {
    let workers = names(kv, keys.range(Place::Worker), Revision(0), 0).await?;
    let turn = usize::try_from(now / 1_000).unwrap_or(0) % workers.len().max(1);
    Ok(workers.get(turn) == Some(&keys.worker(me)))
}

/// Does all of it.
pub(crate) async fn keep<K: Kv>(kv: &K, keys: &Keys, now: u64) -> Result<(), TaskError> {
    let running = claim::running(kv, keys).await?;
    // Read behind the tasks: whoever has claimed one was there before.
    let workers = names(kv, keys.range(Place::Worker), Revision(0), 0).await?;
    for (held, worker) in &running {
        if workers.binary_search(&keys.one(Place::Worker, worker)).is_err() {
            ending::fail(kv, keys, held, "its worker was lost", now).await?;
        }
    }
    cron::make_due(kv, keys, now).await?;
    release_waiting(kv, keys, now).await?;
    pack_queue(kv, keys).await
}

/// Moves tasks that are due by now to where they are claimed.
pub(crate) async fn move_due<K: Kv>(kv: &K, keys: &Keys, now: u64) -> Result<(), TaskError> {
    let due = read(kv, keys.overdue(now), MOST_MOVED).await?;
    if let Some(bundle) = due.iter().find(|found| share_of(&found.key) > 1) {
        return take_apart(kv, keys, bundle, now).await;
    }
    let due = valid_tasks(kv, keys, together(&due)).await?;
    if due.is_empty() {
        return Ok(());
    }
    let change = due.iter().fold(Change::default(), |change, (found, _)| change.take(found));
    let tasks: Vec<Task> = due.into_iter().map(|(_, task)| task).collect();
    // Whoever was faster has moved them.
    put_each(change, keys, &tasks, now).make(kv).await?;
    Ok(())
}

/// Lets go the tasks for which all others that they wait for have succeeded.
pub(crate) async fn release_waiting<K: Kv>(kv: &K, keys: &Keys, now: u64) -> Result<(), TaskError> {
    let waiting = read(kv, keys.range(Place::Wait), 0).await?;
    let waiting = valid_tasks(kv, keys, &waiting).await?;
    let awaited: Vec<&String> = waiting.iter().flat_map(|(_, task)| &task.after).collect();
    let done = done_of(kv, keys, awaited.into_iter()).await?;
    for (found, task) in &waiting {
        let after: Vec<String> =
            task.after.iter().filter(|name| !done.contains(*name)).cloned().collect();
        if after.is_empty() {
            let task = Task { after, ..task.clone() };
            Change::default().take(found).put(keys.waiting(&task, now), &task).make(kv).await?;
        } else if after.len() < task.after.len() {
            // Names are not remembered for ever.
            let change = Change::default().if_at(&found.key, found.mod_revision);
            change.put(found.key.clone(), &Task { after, ..task.clone() }).make(kv).await?;
        }
    }
    Ok(())
}

/// The valid ones of these records, each with its task. The others are set aside.
async fn valid_tasks<'a, K: Kv>(
    kv: &K,
    keys: &Keys,
    records: &'a [KeyValue],
) -> Result<Vec<(&'a KeyValue, Task)>, TaskError> {
    let mut valid = Vec::with_capacity(records.len());
    for found in records {
        match task_in(found) {
            Some(task) => valid.push((found, task)),
            None => set_aside(kv, keys, found).await?,
        }
    }
    Ok(valid)
}

/// Which of these tasks have succeeded.
async fn done_of<'a, K: Kv>(
    kv: &K,
    keys: &Keys,
    names: impl Iterator<Item = &'a String>,
) -> Result<BTreeSet<&'a String>, TaskError> {
    let names: BTreeMap<Bytes, &String> =
        names.map(|name| (keys.one(Place::Name, name), name)).collect();
    let wanted: Vec<Bytes> = names.keys().cloned().collect();
    let mut done = BTreeSet::new();
    for found in read_each(kv, &wanted).await? {
        if record_in(&found) == Some(true) {
            done.extend(names.get(&found.key));
        }
    }
    Ok(done)
}

/// Puts tasks together that nobody will come to soon, some at a time, wherever in the queue they stand.
async fn pack_queue<K: Kv>(kv: &K, keys: &Keys) -> Result<(), TaskError> {
    for place in [Place::Ready, Place::Later] {
        let mut range = keys.range(place);
        let (mut kept_apart, mut packed) = (KEPT_APART, 0);
        while packed < MOST_PACKED {
            let page = names(kv, range.clone(), Revision(0), PAGE).await?;
            let behind = page.get(kept_apart..).unwrap_or_default();
            kept_apart = 0;
            let singles = behind.chunk_by(|a, b| share_of(a) == 1 && share_of(b) == 1);
            let full = singles.flat_map(|singles| singles.chunks_exact(BUNDLE));
            for neighbours in full.take(MOST_PACKED) {
                packed += 1;
                let range = KeyRange { key: neighbours[0].clone(), ..keys.range(place) };
                let found = read(kv, range, BUNDLE as i64).await?;
                // Others may have come between them; large ones stay as they are.
                let are_same = found.iter().map(|found| &found.key).eq(neighbours);
                if are_same && together(&found).len() == found.len() {
                    pack(kv, keys, &found).await?;
                }
            }
            let Some(last) = page.last().filter(|_| page.len() as i64 == PAGE) else { break };
            range = behind_key(range, last);
        }
    }
    Ok(())
}

/// What is left of a range behind this key.
pub(crate) fn behind_key(range: KeyRange, key: &[u8]) -> KeyRange {
    KeyRange { key: [key, b"\0"].concat().into(), ..range }
}

/// Each needs two operations of a transaction's 128.
const MOST_MOVED: i64 = 50;
/// So many at the head of a queue have a key each.
const KEPT_APART: usize = 1_000;
/// Of bundles, at a time.
const MOST_PACKED: usize = 50;
const PAGE: i64 = 5_000;
