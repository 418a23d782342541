//! Bundles store many waiting tasks in one key. Keys are indexed in memory, and a million would cost 200
//! MB.
//!
//! A bundle sorts where its first task would. The worker that reaches it unpacks it, so the order is kept.

use std::collections::BTreeMap;

use bytes::Bytes;
use synod_client::Kv;
use synod_request::kv::KeyValue;

use crate::damaged::{quarantine, task_in, tasks_in};
use crate::id_filter;
use crate::keys::{Keys, task_count};
use crate::queue::TaskError;
use crate::record::TaskRecord;
use crate::txn::Change;

/// A transaction has 128 operations at most.
pub(crate) const MAX_BUNDLE_TASKS: usize = 100;

/// The key of a bundle whose first task would have the key `first`.
fn key(first: &Bytes, tasks: &[TaskRecord]) -> Bytes {
    let (filter, count) = (id_filter::encode(tasks), tasks.len().to_string());
    [&first[..], &filter[..], count.as_bytes()].join(&b'+').into()
}

/// Whether a `ready` or `later` key may hold this task. The bundles of clients before 0.4.0 have no filter.
pub(crate) fn may_hold(key: &[u8], id: &str) -> bool {
    if task_count(key) <= 1 {
        return key.strip_suffix(id.as_bytes()).is_some_and(|rest| rest.ends_with(b"/"));
    }
    match Vec::from_iter(key.split(|byte| *byte == b'+'))[..] {
        [_, filter, _] => id_filter::admits(filter, id),
        _ => true,
    }
}

/// Writes tasks to a single key. They must be sorted, and all ready or all delayed.
pub(crate) fn put(change: Change, keys: &Keys, tasks: &[TaskRecord], now: u64) -> Change {
    match tasks {
        [] => change,
        [task] => change.put(keys.waiting(task, now), task),
        [first, ..] => change.put(key(&keys.waiting(first, now), tasks), &tasks),
    }
}

/// Gives each task a key of its own. Copies of one task become one: a transaction that writes a
/// key twice is rejected.
pub(crate) fn put_each(change: Change, keys: &Keys, tasks: &[TaskRecord], now: u64) -> Change {
    let by_key: BTreeMap<_, _> = tasks.iter().map(|task| (keys.waiting(task, now), task)).collect();
    by_key.into_iter().fold(change, |change, (key, task)| change.put(key, task))
}

/// Gives each task of a bundle a key of its own.
pub(crate) async fn unpack<K: Kv>(
    kv: &K,
    keys: &Keys,
    found: &KeyValue,
    now: u64,
) -> Result<(), TaskError> {
    let Some(tasks) = tasks_in(found) else { return quarantine(kv, keys, found).await };
    put_each(Change::default().take(found), keys, &tasks, now).commit(kv).await?;
    Ok(())
}

/// Replaces adjacent tasks that will not be claimed soon by one bundle.
pub(crate) async fn pack<K: Kv>(
    kv: &K,
    keys: &Keys,
    neighbours: &[KeyValue],
) -> Result<(), TaskError> {
    let mut change = Change::default();
    let mut tasks = Vec::with_capacity(neighbours.len());
    for found in neighbours {
        let Some(task) = task_in(found) else { return quarantine(kv, keys, found).await };
        change = change.take(found);
        tasks.push(task);
    }
    let Some(first) = neighbours.first() else { return Ok(()) };
    change.put(key(&first.key, &tasks), &tasks).commit(kv).await?;
    Ok(())
}
