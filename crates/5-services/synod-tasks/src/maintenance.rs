//! Periodic maintenance, which one worker runs for the whole queue: it retries the tasks of dead workers,
//! enqueues due tasks, releases those whose dependencies have succeeded, and bundles long queues.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use synod_base::{LeaseId, Revision};
use synod_client::Kv;
use synod_request::kv::{KeyRange, KeyValue};

use crate::bundle::{MAX_BUNDLE_TASKS, pack, put_each, unpack};
use crate::claim;
use crate::completion::{self, TIMED_OUT, WORKER_LOST};
use crate::cron;
use crate::damaged::{quarantine, record_in, task_in};
use crate::keys::{KeyKind, Keys, task_count};
use crate::queue::{Queue, TaskError};
use crate::record::TaskRecord;
use crate::txn::{Change, fitting_prefix, read, read_each, read_keys};

/// Whether it is this worker's turn; `None` if it is not registered. The turn rotates every second, so a
/// stuck worker cannot block it.
pub(crate) async fn is_due<K: Kv>(
    kv: &K,
    keys: &Keys,
    lease: LeaseId,
    now: u64,
) -> Result<Option<bool>, TaskError> {
    let workers = read_keys(kv, keys.range(KeyKind::Worker), Revision(0), 0).await?;
    let turn = usize::try_from(now / 1_000).unwrap_or(0) % workers.len().max(1);
    Ok(workers.binary_search(&keys.worker(lease)).ok().map(|place| place == turn))
}

/// Runs one maintenance pass.
pub(crate) async fn run<K: Kv>(queue: &Queue<K>, now: u64) -> Result<(), TaskError> {
    let Queue { kv, keys, .. } = queue;
    fail_abandoned(kv, keys, now).await?;
    cron::enqueue_due(queue, now).await?;
    release_waiting(kv, keys, now).await?;
    pack_queue(kv, keys).await
}

/// Ends the attempts of dead workers, and those that are past their time limit.
pub(crate) async fn fail_abandoned<K: Kv>(kv: &K, keys: &Keys, now: u64) -> Result<(), TaskError> {
    let running = claim::running(kv, keys).await?;
    // Read after the tasks: a worker registers before it claims, so no live one is missed.
    let workers = read_keys(kv, keys.range(KeyKind::Worker), Revision(0), 0).await?;
    for (held, worker) in &running {
        if workers.binary_search(&keys.one(KeyKind::Worker, worker)).is_err() {
            completion::fail(kv, keys, held, &WORKER_LOST.into(), now).await?;
        } else if held.task.is_overdue(now) {
            completion::fail(kv, keys, held, &TIMED_OUT.into(), now).await?;
        }
    }
    Ok(())
}

/// Moves due tasks from `later` to `ready`.
pub(crate) async fn move_due<K: Kv>(kv: &K, keys: &Keys, now: u64) -> Result<(), TaskError> {
    let due = read(kv, keys.overdue(now), MAX_MOVED).await?;
    if let Some(bundle) = due.iter().find(|found| task_count(&found.key) > 1) {
        return unpack(kv, keys, bundle, now).await;
    }
    let due = valid_tasks(kv, keys, fitting_prefix(&due)).await?;
    if due.is_empty() {
        return Ok(());
    }
    let change = due.iter().fold(Change::default(), |change, (found, _)| change.take(found));
    let tasks: Vec<TaskRecord> = due.into_iter().map(|(_, task)| task).collect();
    // A conflict means that another worker has moved them.
    put_each(change, keys, &tasks, now).commit(kv).await?;
    Ok(())
}

/// Releases the tasks whose dependencies have all succeeded.
pub(crate) async fn release_waiting<K: Kv>(kv: &K, keys: &Keys, now: u64) -> Result<(), TaskError> {
    let waiting = read(kv, keys.range(KeyKind::Wait), 0).await?;
    let waiting = valid_tasks(kv, keys, &waiting).await?;
    let awaited: Vec<&String> = waiting.iter().flat_map(|(_, task)| &task.after).collect();
    let done = succeeded(kv, keys, awaited.into_iter()).await?;
    for (found, task) in &waiting {
        let after: Vec<String> =
            task.after.iter().filter(|name| !done.contains(*name)).cloned().collect();
        if after.is_empty() {
            let task = TaskRecord { after, ..task.clone() };
            Change::default().take(found).put(keys.waiting(&task, now), &task).commit(kv).await?;
        } else if after.len() < task.after.len() {
            // Save the progress, because the records of names expire.
            let change = Change::default().if_unchanged(&found.key, found.mod_revision);
            change.put(found.key.clone(), &TaskRecord { after, ..task.clone() }).commit(kv).await?;
        }
    }
    Ok(())
}

/// Decodes the valid records and quarantines the others.
async fn valid_tasks<'a, K: Kv>(
    kv: &K,
    keys: &Keys,
    records: &'a [KeyValue],
) -> Result<Vec<(&'a KeyValue, TaskRecord)>, TaskError> {
    let mut valid = Vec::with_capacity(records.len());
    for found in records {
        match task_in(found) {
            Some(task) => valid.push((found, task)),
            None => quarantine(kv, keys, found).await?,
        }
    }
    Ok(valid)
}

/// Which of these tasks have succeeded.
pub(crate) async fn succeeded<'a, K: Kv>(
    kv: &K,
    keys: &Keys,
    names: impl Iterator<Item = &'a String>,
) -> Result<BTreeSet<&'a String>, TaskError> {
    let names: BTreeMap<Bytes, &String> =
        names.map(|name| (keys.one(KeyKind::Name, name), name)).collect();
    let wanted: Vec<Bytes> = names.keys().cloned().collect();
    let mut done = BTreeSet::new();
    for found in read_each(kv, &wanted).await? {
        if record_in(&found) == Some(true) {
            done.extend(names.get(&found.key));
        }
    }
    Ok(done)
}

/// Bundles a bounded number of tasks, anywhere behind the head of the queue.
async fn pack_queue<K: Kv>(kv: &K, keys: &Keys) -> Result<(), TaskError> {
    for kind in [KeyKind::Ready, KeyKind::Later] {
        let mut range = keys.range(kind);
        let (mut unpacked, mut packed) = (UNPACKED_HEAD_TASKS, 0);
        while packed < MAX_PACKED {
            let page = read_keys(kv, range.clone(), Revision(0), PAGE_KEYS).await?;
            let behind = page.get(unpacked..).unwrap_or_default();
            unpacked = 0;
            let singles = behind.chunk_by(|a, b| task_count(a) == 1 && task_count(b) == 1);
            let full = singles.flat_map(|singles| singles.as_chunks::<MAX_BUNDLE_TASKS>().0);
            for neighbours in full.take(MAX_PACKED) {
                packed += 1;
                let range = KeyRange { key: neighbours[0].clone(), ..keys.range(kind) };
                let found = read(kv, range, MAX_BUNDLE_TASKS as i64).await?;
                // Skip the run if it has changed meanwhile, or is too large for one request.
                let are_same = found.iter().map(|found| &found.key).eq(neighbours);
                if are_same && fitting_prefix(&found).len() == found.len() {
                    pack(kv, keys, &found).await?;
                }
            }
            let Some(last) = page.last().filter(|_| page.len() as i64 == PAGE_KEYS) else { break };
            range = range_after(range, last);
        }
    }
    Ok(())
}

/// The part of `range` after `key`.
pub(crate) fn range_after(range: KeyRange, key: &[u8]) -> KeyRange {
    KeyRange { key: [key, b"\0"].concat().into(), ..range }
}

/// Each needs two operations of a transaction's 128.
const MAX_MOVED: i64 = 50;
/// These will be claimed soon, so bundling them would not pay.
const UNPACKED_HEAD_TASKS: usize = 1_000;
/// Bundles per maintenance pass.
const MAX_PACKED: usize = 50;
const PAGE_KEYS: i64 = 5_000;
