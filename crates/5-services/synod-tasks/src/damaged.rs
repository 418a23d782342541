//! Records that are not valid: anybody who may use a queue can also write its keys directly.
//!
//! Such a record must not stop the queue, and must not vanish unnoticed. The first worker that
//! meets it moves its value to the dead-letter list, where it is counted, listed and canceled like
//! a task that has failed.

use serde::de::DeserializeOwned;
use synod_client::Kv;
use synod_request::kv::{DeleteRangeRequest, KeyRange, KeyValue};

use crate::bundle::MAX_BUNDLE_TASKS;
use crate::keys::{KeyKind, Keys, is_name, task_count};
use crate::queue::TaskError;
use crate::record::TaskRecord;
use crate::txn::{Change, MAX_BATCH_BYTES, decode};

/// Decodes a record; `None` if it is malformed, or too large to be written back.
pub(crate) fn record_in<T: DeserializeOwned>(found: &KeyValue) -> Option<T> {
    let fits = found.key.len() <= MAX_KEY_BYTES && found.value.len() <= MAX_RECORD_BYTES;
    fits.then(|| decode(found).ok())?
}

/// The task in a key that holds one; `None` if the record is not valid.
pub(crate) fn task_in(found: &KeyValue) -> Option<TaskRecord> {
    record_in(found).filter(has_valid_id)
}

/// Like [`task_in`], but returns an error for the user who named the task.
pub(crate) fn decode_task(found: &KeyValue) -> Result<TaskRecord, TaskError> {
    task_in(found).ok_or_else(|| TaskError::Damaged {
        key: String::from_utf8_lossy(&found.key).into_owned(),
        reason: "it is not a valid task; remove it with `synod tasks cancel`".to_owned(),
    })
}

/// The task or the bundle of tasks in a key; `None` if the record is not valid.
pub(crate) fn tasks_in(found: &KeyValue) -> Option<Vec<TaskRecord>> {
    if task_count(&found.key) <= 1 {
        return task_in(found).map(|task| vec![task]);
    }
    let is_valid =
        |tasks: &Vec<TaskRecord>| tasks.len() <= MAX_BUNDLE_TASKS && tasks.iter().all(has_valid_id);
    record_in(found).filter(is_valid)
}

/// Whether the task's ID can end a key without making it look like that of a bundle.
pub(crate) fn has_valid_id(task: &TaskRecord) -> bool {
    task.id.len() <= MAX_ID_BYTES && task_count(task.id.as_bytes()) == 1
}

/// The tasks in a key as they are listed: an invalid record is shown as one task with an error.
pub(crate) fn listed(found: &KeyValue) -> Vec<TaskRecord> {
    tasks_in(found).unwrap_or_else(|| {
        let key = String::from_utf8_lossy(&found.key);
        vec![TaskRecord {
            id: key.rsplit('/').next().unwrap_or_default().to_owned(),
            payload: String::from_utf8_lossy(&found.value).into_owned(),
            error: "invalid record; the payload shows its value".to_owned(),
            ..TaskRecord::default()
        }]
    })
}

/// Moves an invalid record to the dead-letter list, unless somebody has changed it meanwhile.
/// Its ID there says where it was and at which revision: `invalid:cron:nightly@17`.
pub(crate) async fn quarantine<K: Kv>(
    kv: &K,
    keys: &Keys,
    found: &KeyValue,
) -> Result<(), TaskError> {
    let origin = String::from_utf8_lossy(keys.relative(&found.key));
    let fits = |letter: char| is_name(letter.encode_utf8(&mut [0; 4]));
    let origin = origin.chars().map(|letter| if fits(letter) { letter } else { ':' });
    let origin: String = origin.take(MAX_ORIGIN_BYTES).collect();
    let id = format!("{INVALID_PREFIX}{origin}@{}", found.mod_revision.0);
    let value = found.value.slice(..found.value.len().min(MAX_RECORD_BYTES));
    let dead = Change::default().put_bytes(keys.one(KeyKind::Dead, &id), value);
    if found.key.len() <= MAX_KEY_BYTES {
        dead.take(found).commit(kv).await?;
    } else if dead.commit_known(kv).await? {
        // A request with this key twice, or with the key and the value, could be too large.
        kv.delete(DeleteRangeRequest { range: KeyRange::one(found.key.clone()), prev_kv: false })
            .await?;
    }
    Ok(())
}

/// Starts the ID of a quarantined record.
pub(crate) const INVALID_PREFIX: &str = "invalid:";
/// The largest task or bundle, with room for an error message and a worker's name.
const MAX_RECORD_BYTES: usize = MAX_BATCH_BYTES + 64 * 1024;
/// Longer than any key that a queue writes.
pub(crate) const MAX_KEY_BYTES: usize = 4096;
/// The longest name, with room for the time that a cron entry appends.
const MAX_ID_BYTES: usize = 256;
/// Keeps the ID of an invalid record within the length of a name.
const MAX_ORIGIN_BYTES: usize = 160;
