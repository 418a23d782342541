//! Uploads the files submitted with a job to the key-value store. They are written before the job's record,
//! so any node that sees the job finds them.
//!
//! The coordinator deletes them when the job succeeds, or else when its records are pruned. Files orphaned by
//! a client that died before writing the record are removed by a later client.

use bytes::Bytes;
use synod_base::Revision;
use synod_client::{ClientError, Consistency, Kv};
use synod_jobs::cluster::file_pack::{CacheFile, FilePack, PIECE_BYTES, PackVerifier, pack};
use synod_jobs::cluster::names::{FILES, JobKey};
use synod_jobs::cluster::{Change, JobId};
use synod_jobs::{JobError, JobSpec};
use synod_state::kv::{KeyRange, PutRequest, RangeRequest};

use super::query::end_of;
use super::retry::with_retries;
use super::submit::SubmitError;

/// Orphaned files are kept this long, which must exceed any clock skew.
const ABANDONED_AFTER_MS: u64 = 24 * 60 * 60 * 1_000;

/// An uploaded pack. The key and create revision of its first piece prove that it still exists.
#[derive(Debug)]
pub(super) struct Stored {
    pub sent: FilePack,
    pub first: (String, Revision),
}

/// Uploads the files of job `id`. For a retried job, copies those of the original.
pub(super) async fn send<K: Kv>(
    kv: &K,
    spec: &JobSpec,
    files: Vec<CacheFile>,
    id: &JobId,
) -> Result<Option<Stored>, SubmitError> {
    let stored = match &spec.sent {
        Some(sent) => copy(kv, sent, id).await,
        None => {
            if files.is_empty() {
                return Ok(None);
            }
            let pack = Bytes::from(read(files).await?);
            let sent = FilePack::new(id.clone(), &pack);
            let pieces = (0..pack.len()).step_by(PIECE_BYTES);
            let pieces = pieces.map(|at| pack.slice(at..pack.len().min(at + PIECE_BYTES)));
            put_all(kv, sent, pieces).await
        }
    };
    match stored {
        Ok(stored) => {
            remove_abandoned(kv, id.split_team().0).await;
            Ok(Some(stored))
        }
        Err(error) => {
            remove(kv, id).await;
            Err(error)
        }
    }
}

/// Removes a job's files, unless the job has a record.
pub(super) async fn remove<K: Kv>(kv: &K, id: &JobId) {
    let change = Change::new()
        .if_created_at(id.key(JobKey::Record), Revision(0))
        .delete_prefix(id.files_prefix());
    if let Err(error) = kv.txn(change.into_txn()).await {
        tracing::debug!(
            "jobs: cannot remove the files of unsubmitted job {id}; they are kept for a day: \
             {error}"
        );
    }
}

/// Reads the files as they are now, on a thread that may wait for them.
async fn read(files: Vec<CacheFile>) -> Result<Vec<u8>, JobError> {
    let packed = tokio::task::spawn_blocking(move || pack(&files)).await;
    packed.map_err(|error| JobError::OnCluster { message: error.to_string() })?
}

async fn put_all<K: Kv>(
    kv: &K,
    sent: FilePack,
    pieces: impl Iterator<Item = Bytes>,
) -> Result<Stored, SubmitError> {
    for (number, piece) in pieces.enumerate() {
        // The number of pieces is far below `u32::MAX`.
        put(kv, sent.key(number as u32), piece).await?;
    }
    let first = first_of(kv, &sent).await?;
    Ok(Stored { first, sent })
}

async fn copy<K: Kv>(kv: &K, from: &FilePack, id: &JobId) -> Result<Stored, SubmitError> {
    let sent = FilePack { job: id.clone(), ..from.clone() };
    let mut check = PackVerifier::default();
    for piece in 0..from.pieces {
        let found = with_retries(|| kv.get(from.key(piece))).await?;
        let Some(found) = found else { return Err(gone(&from.job).into()) };
        check.add(&found.value);
        put(kv, sent.key(piece), found.value).await?;
    }
    if !check.is(from) {
        return Err(gone(&from.job).into());
    }
    let first = first_of(kv, &sent).await?;
    Ok(Stored { first, sent })
}

async fn put<K: Kv>(kv: &K, key: String, value: Bytes) -> Result<(), ClientError> {
    // The key is unique to this job, so a retry is idempotent.
    let put = PutRequest { key: key.into(), value, ..PutRequest::default() };
    with_retries(|| kv.put(put.clone())).await.map(drop)
}

async fn first_of<K: Kv>(kv: &K, sent: &FilePack) -> Result<(String, Revision), SubmitError> {
    let key = sent.key(0);
    let found = with_retries(|| kv.get(key.clone())).await?;
    let found = found.ok_or_else(|| gone(&sent.job))?;
    Ok((key, found.create_revision))
}

/// The error for job files that are missing or altered.
pub(super) fn gone(id: &JobId) -> JobError {
    let what = format!(
        "the files submitted with job {id} are no longer in the key-value store: submit the job \
         again"
    );
    JobError::BadSpec { what }
}

/// Removes orphaned files older than a day, of one team or of all. If this fails, a later client does it.
async fn remove_abandoned<K: Kv>(kv: &K, team: Option<&str>) {
    let Some(now) = kv.cluster_clock().get() else { return };
    let own = team.and_then(|team| JobId::team_prefix(team).ok()).unwrap_or_default();
    let all = KeyRange::prefix(format!("{FILES}{own}"));
    let mut rest = all.clone();
    loop {
        let request =
            RangeRequest { range: rest, limit: 1, keys_only: true, ..RangeRequest::default() };
        let found = kv.range(request, Consistency::Linearizable).await;
        let found = found.ok().and_then(|(_, found)| found.kvs.into_iter().next());
        let Some(found) = found else { return };
        let key = std::str::from_utf8(&found.key).ok().and_then(|key| key.strip_prefix(FILES));
        let id = key.and_then(|key| key.split_once('/')?.0.parse::<JobId>().ok());
        let next = match id {
            Some(id) => {
                if is_old(&id, now.as_millis() as u64) {
                    // Only if the job has no record.
                    remove(kv, &id).await;
                }
                end_of(id.files_prefix())
            }
            None => [&found.key[..], &[0]].concat().into(),
        };
        rest = KeyRange { key: next, ..all.clone() };
    }
}

/// Whether the timestamp in the job ID is older than `ABANDONED_AFTER_MS`.
fn is_old(id: &JobId, now_ms: u64) -> bool {
    let (_, name) = id.split_team();
    let submitted = name.split_once('-').and_then(|(ms, _)| u64::from_str_radix(ms, 16).ok());
    submitted.is_some_and(|ms| ms.saturating_add(ABANDONED_AFTER_MS) < now_ms)
}
