//! Writes a job's output to `kv://PREFIX`: each pair is stored under the prefix followed by its key.
//!
//! A job claims its output (`claiming.rs`) with the marker key `synod/outputs/PREFIX`, which holds the job's
//! name and the number of pairs written. Each transaction that writes pairs advances the marker by
//! compare-and-swap, so every pair is written once and a stale writer writes nothing. Every key must be new:
//! duplicate keys fail the job instead of losing a record. Finally the manifest is stored in the marker,
//! which is the equivalent of `_SUCCESS`.

use std::collections::BTreeSet;
use std::path::Path;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use synod_base::Revision;
use synod_client::{Advice, ClientError, Kv};
use synod_jobs::cluster::{Change, JobId};
use synod_jobs::commit::Manifest;
use synod_jobs::{JobError, JobSpec, OutputStore, Progress, Publication};
use synod_state::kv::{DeleteRangeRequest, KeyRange, KeyValue, RangeRequest, TxnOp, TxnRequest};
use tokio::runtime::Handle;
use tokio::time::Instant;

use super::cutting::behind;
use super::name::KeysName;
use super::pairs::{self, Pairs, Position};
use super::{KeyRanges, job_error, read};
use crate::retry::{MAX_PAUSE, PAUSE, RETRY_TIMEOUT, is_transient};

/// Pairs of one transaction: etcd takes 128 operations.
const MOST_PAIRS: usize = 100;
/// Bytes per transaction; the last pair may exceed it. etcd accepts requests of up to 1.5 MiB.
const MOST_BYTES: usize = 512 << 10;
/// A manifest must fit a key's value.
const MOST_MANIFEST_BYTES: usize = 1 << 20;
/// Keys that are deleted at once.
const KEYS_PER_DELETION: i64 = 5_000;
/// The prefix of the marker keys.
pub(super) const MARKS: &[u8] = b"synod/outputs/";
/// Keys that are the system's own begin with this.
const RESERVED: &[u8] = b"synod/";

/// The value of a marker key.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Mark {
    /// The job that owns the output.
    pub job: String,
    /// How many pairs are written.
    pub written: Position,
    /// The output is being removed, and no more pairs may be written.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub ended: bool,
    /// Set once all pairs are written.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub manifest: Option<Manifest>,
}

impl<K: Kv> OutputStore for KeyRanges<K> {
    fn check(&self, spec: &JobSpec) -> Result<(), JobError> {
        unreserved_prefix(&spec.output)?;
        let bad =
            |what: &str| JobError::BadSpec { what: format!("{}: {what}", spec.output.display()) };
        if spec.output_codec.is_some() {
            return Err(bad("output to the key-value store cannot be compressed: omit the codec"));
        }
        if spec.skip_bad_records > 0 {
            return Err(bad(
                "skipped bad records are saved in side files, which cannot be stored as keys: \
                 write the output to a directory",
            ));
        }
        Ok(())
    }

    fn check_absent(&self, output: &Path) -> Result<(), JobError> {
        self.place(output)?.check_absent()
    }

    fn claim(&self, output: &Path, job: Option<&JobId>) -> Result<String, JobError> {
        let place = self.place(output)?;
        let (job, session) = match job {
            Some(job) => (job.to_string(), None),
            None => {
                let (name, session) = place.begin_local()?;
                (name, Some(session))
            }
        };
        place.claim(&job, session.as_ref())?;
        if let Some(session) = session {
            self.lock_claims().insert(job.clone(), session);
        }
        Ok(job)
    }

    fn publish(&self, files: &Publication<'_>, progress: &Progress) -> Result<(), JobError> {
        let place = self.place(files.output)?;
        let manifest = text(files.manifest);
        if manifest.len() > MOST_MANIFEST_BYTES {
            return Err(place
                .failed("the output has too many part files: use fewer reduce tasks".to_owned()));
        }
        pairs::check(files, progress)?;
        let mut began = Instant::now();
        let (mut last, mut source, mut known_owner) = (None, None, None);
        loop {
            let (mark, revision) = place.mark()?;
            let Some(mark) = mark else {
                return Err(place.failed("the job's claim on this output was deleted".to_owned()));
            };
            if mark.job != files.mark {
                return Err(place.failed("another job has claimed this output".to_owned()));
            }
            if mark.manifest.is_some() {
                self.end_local(&place, files.mark);
                return Ok(());
            }
            if mark.ended {
                return Err(
                    place.failed("the job was terminated by another coordinator".to_owned())
                );
            }
            progress.check_cancelled()?;
            let moved = last.replace(revision) != Some(revision);
            if moved {
                progress.report_progress();
                began = Instant::now();
            }
            // The owner key is read again only after a write that had no effect.
            let owner = match known_owner.take() {
                Some(owner) if moved => owner,
                _ => place.owner(files.mark)?,
            };
            known_owner = Some(owner.clone());
            let mut pairs = match source.take() {
                Some((pairs, at)) if at == mark.written => pairs,
                _ => Pairs::from(files, mark.written)?,
            };
            let batch = place.next_batch(&mut pairs)?;
            if batch.is_empty() {
                let mark = Mark { manifest: Some(files.manifest.clone()), ..mark };
                let done = place.change(revision, owner).put(place.key.clone(), text(&mark));
                place.write(done.into_txn(), began)?;
                continue;
            }
            if !moved && let Some(key) = place.first_known(&batch)? {
                // This is a retry of the batch. If a delayed write of ours had created the key, it would also
                // have advanced the marker.
                if place.mark()?.1 == revision {
                    return Err(place.not_new(&key));
                }
                continue;
            }
            let written = batch.last().map_or(mark.written, |(_, _, at)| *at);
            let mut change = place.change(revision, owner);
            for (key, value, _) in batch {
                change = change.if_created_at(key.clone(), Revision(0)).put(key, value);
            }
            let change = change.put(place.key.clone(), text(&Mark { written, ..mark }));
            place.write(change.into_txn(), began)?;
            source = Some((pairs, written));
        }
    }

    fn published(&self, output: &Path, mark: &str) -> Result<Option<Manifest>, JobError> {
        let (found, _) = self.place(output)?.mark()?;
        Ok(found.filter(|found| found.job == mark).and_then(|found| found.manifest))
    }

    fn clean(
        &self,
        output: &Path,
        mark: &str,
        progress: &Progress,
    ) -> Result<Option<Manifest>, JobError> {
        let place = self.place(output)?;
        let (mut began, mut last) = (Instant::now(), None);
        loop {
            progress.check_cancelled()?;
            let (found, revision) = place.mark()?;
            let Some(ours) = found.filter(|found| found.job == mark) else {
                self.end_local(&place, mark);
                return Ok(None);
            };
            if ours.manifest.is_some() {
                self.end_local(&place, mark);
                return Ok(ours.manifest);
            }
            if !ours.ended {
                // Fence off a deposed coordinator, which must not complete a partly deleted output.
                let change = place.change(revision, place.owner(mark)?);
                let mark = Mark { ended: true, ..ours };
                place.write(change.put(place.key.clone(), text(&mark)).into_txn(), began)?;
                continue;
            }
            // If the job has written no pair, any keys there belong to another writer.
            let first = match ours.written == Position::default() {
                true => Vec::new(),
                false => place.first_keys(KEYS_PER_DELETION)?,
            };
            let seen = Some((revision, first.first().map(|found| found.key.clone())));
            if last != seen {
                progress.report_progress();
                (began, last) = (Instant::now(), seen);
            }
            let range = match first.last() {
                Some(last) => KeyRange { key: place.prefix.clone(), range_end: behind(&last.key) },
                None => KeyRange::one(place.key.clone()),
            };
            let owner = place.owner(mark)?;
            let mut deletion = place.change(revision, owner).into_txn();
            let request = DeleteRangeRequest { range, prev_kv: false };
            deletion.success.push(TxnOp::DeleteRange(request));
            place.write(deletion, began)?;
        }
    }
}

impl<K: Kv> KeyRanges<K> {
    fn place<'a>(&self, output: &'a Path) -> Result<Place<'a, K>, JobError> {
        let prefix = unreserved_prefix(output)?;
        let key = Bytes::from([MARKS, &prefix].concat());
        let (kv, runtime) = self.store(output)?;
        Ok(Place { output, prefix, key, kv, runtime })
    }
}

/// The prefix of an output. Every access checks it, because a job record that was written by hand
/// can skip the first check, and its job could then write the records of other jobs as the worker.
fn unreserved_prefix(output: &Path) -> Result<Bytes, JobError> {
    let prefix = KeysName::output_prefix(output)?;
    if prefix.starts_with(RESERVED) || RESERVED.starts_with(&prefix) {
        let what = "the output needs a prefix that does not overlap synod/, which is reserved";
        return Err(JobError::BadSpec { what: format!("{}: {what}", output.display()) });
    }
    Ok(prefix)
}

/// Where the keys of an output are.
pub(super) struct Place<'a, K> {
    pub output: &'a Path,
    pub prefix: Bytes,
    /// The key that holds the output's mark.
    pub key: Bytes,
    pub kv: K,
    pub runtime: Handle,
}

/// Pairs with their whole keys, each with the position behind it.
type Batch = Vec<(Bytes, Bytes, Position)>;

impl<K: Kv> Place<'_, K> {
    /// The mark and when it was written; revision 0 if there is none.
    pub(super) fn mark(&self) -> Result<(Option<Mark>, Revision), JobError> {
        match self.get(self.key.clone())? {
            Some(found) => Ok((Some(self.read_mark(&found)?), found.mod_revision)),
            None => Ok((None, Revision(0))),
        }
    }

    /// Parses the value of a marker key.
    pub(super) fn read_mark(&self, found: &KeyValue) -> Result<Mark, JobError> {
        serde_json::from_slice(&found.value).map_err(|_| {
            let key = found.key.escape_ascii();
            self.failed(format!("the key {key} is not a valid output marker"))
        })
    }

    pub(super) fn get(&self, key: Bytes) -> Result<Option<KeyValue>, JobError> {
        let request = RangeRequest { range: KeyRange::one(key), ..RangeRequest::default() };
        Ok(self.range(request)?.into_iter().next())
    }

    pub(super) fn range(&self, request: RangeRequest) -> Result<Vec<KeyValue>, JobError> {
        let is_about_claims = request.range.key.starts_with(RESERVED);
        let found = self.runtime.block_on(read(&self.kv, request));
        found.map(|(_, found)| found.kvs).map_err(|error| match &error {
            ClientError::Status { code, .. } if is_about_claims && code == "PermissionDenied" => {
                self.failed(format!(
                    "cannot claim the output: {error}; this needs readwrite on the key prefix \
                     synod/output, and a user without that must run the job on the cluster"
                ))
            }
            _ => job_error(self.output, &error),
        })
    }

    /// The first keys under the prefix.
    fn first_keys(&self, limit: i64) -> Result<Vec<KeyValue>, JobError> {
        let range = KeyRange::prefix(self.prefix.clone());
        self.range(RangeRequest { range, limit, keys_only: true, ..RangeRequest::default() })
    }

    pub(super) fn check_absent(&self) -> Result<(), JobError> {
        match self.first_keys(1)?.is_empty() {
            true => Ok(()),
            false => Err(JobError::OutputExists { path: self.output.to_owned() }),
        }
    }

    /// A change guarded by the marker's revision and, if the job has one, by its liveness key.
    pub(super) fn change(&self, mark: Revision, owner: Option<(Bytes, Revision)>) -> Change {
        let change = Change::new().if_unchanged(self.key.clone(), mark);
        owner.into_iter().fold(change, |change, (key, created)| change.if_created_at(key, created))
    }

    /// Tries a write; the caller reads the marker to learn whether it took effect. Fails only on a permanent
    /// error, or on a transient one after the retry timeout.
    pub(super) fn write(&self, txn: TxnRequest, began: Instant) -> Result<(), JobError> {
        let error = match self.runtime.block_on(self.kv.txn(txn)) {
            Ok(_) => return Ok(()),
            Err(error) => error,
        };
        if !is_transient(&error) || began.elapsed() >= RETRY_TIMEOUT {
            return Err(self.not_written(&error));
        }
        let pause = (PAUSE + began.elapsed() / 4).min(MAX_PAUSE);
        self.runtime.block_on(tokio::time::sleep(pause));
        Ok(())
    }

    /// The pairs of the next transaction.
    fn next_batch(&self, pairs: &mut Pairs<'_>) -> Result<Batch, JobError> {
        let (mut batch, mut bytes, mut keys) = (Batch::new(), 0, BTreeSet::new());
        while batch.len() < MOST_PAIRS && bytes < MOST_BYTES {
            let Some((key, value, at)) = pairs.next()? else { break };
            let key = Bytes::from([&self.prefix[..], &key].concat());
            if !keys.insert(key.clone()) {
                return Err(self.not_new(&key));
            }
            bytes += key.len() + value.len();
            batch.push((key, value, at));
        }
        Ok(batch)
    }

    /// The first key of the batch that already exists.
    fn first_known(&self, batch: &Batch) -> Result<Option<Bytes>, JobError> {
        for (key, ..) in batch {
            if self.get(key.clone())?.is_some() {
                return Ok(Some(key.clone()));
            }
        }
        Ok(None)
    }

    fn not_new(&self, key: &[u8]) -> JobError {
        let key = key.escape_ascii();
        self.failed(format!(
            "the key {key} already exists: two records have the same key, or another client is \
             writing under this prefix"
        ))
    }

    fn not_written(&self, error: &ClientError) -> JobError {
        let what = format!("cannot write to the key-value store: {error}");
        let permanent = error.advice() == Advice::Fix;
        JobError::Store { name: self.output.to_owned(), what, permanent }
    }

    pub(super) fn failed(&self, what: String) -> JobError {
        JobError::Store { name: self.output.to_owned(), what, permanent: true }
    }
}

pub(super) fn text(value: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec(value).expect("it has only string keys")
}
