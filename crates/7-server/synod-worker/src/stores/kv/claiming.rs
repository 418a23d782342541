//! Exclusive claims on `kv://` outputs: one job at a time, and no overlapping prefixes.
//!
//! An unfinished marker blocks other jobs while its job is alive. A cluster job is alive until its record
//! says it has ended. A local job holds the leased key `synod/output-owners/NAME` while its process lives. A
//! dead job's output can be claimed again once its keys are deleted. Every claim writes one shared key, which
//! serializes concurrent claims.

use std::sync::MutexGuard;

use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt};
use std::collections::BTreeMap;
use synod_base::{Revision, lock};
use synod_client::{Kv, Session};
use synod_jobs::JobError;
use synod_jobs::cluster::records::decode;
use synod_jobs::cluster::{JobId, JobRecord, names::JobKey};
use synod_state::kv::{KeyRange, KeyValue, RangeRequest};
use tokio::time::Instant;

use super::cutting::behind;
use super::name::name_of_prefix;
use super::pairs::Position;
use super::writing::{MARKS, Mark, Place, text};
use super::{KeyRanges, job_error, read};

/// Every claim writes this key.
const CLAIM_LOCK_KEY: &[u8] = b"synod/output-claims";
/// The prefix of the leased liveness keys of local jobs, which have no record.
const OWNERS: &[u8] = b"synod/output-owners/";
/// The prefix of local jobs' names.
const LOCAL: &str = "local-";
/// The lease TTL: how long a killed local job still counts as alive.
const OWNER_SECONDS: i64 = 15;
/// Markers that are read concurrently.
const CONCURRENT_READS: usize = 16;
const MARKS_PER_PAGE: i64 = 500;

impl<K: Kv> KeyRanges<K> {
    pub(super) fn lock_claims(&self) -> MutexGuard<'_, BTreeMap<String, Session<K>>> {
        lock(&self.claims)
    }

    /// Releases the lease of a local job that has finished writing.
    pub(super) fn end_local(&self, place: &Place<'_, K>, job: &str) {
        let session = self.lock_claims().remove(job);
        if let Some(session) = session {
            // If this fails, the lease expires.
            drop(place.runtime.block_on(session.close()));
        }
    }
}

impl<K: Kv> Place<'_, K> {
    /// Creates a name for a local job, and the session that shows it is alive.
    pub(super) fn begin_local(&self) -> Result<(String, Session<K>), JobError> {
        let session = self.runtime.block_on(Session::open(&self.kv, OWNER_SECONDS));
        let session = session.map_err(|error| job_error(self.output, &error))?;
        Ok((format!("{LOCAL}{:016x}", fastrand::u64(..)), session))
    }

    /// Claims the output for a job. Idempotent.
    pub(super) fn claim(&self, job: &str, session: Option<&Session<K>>) -> Result<(), JobError> {
        let began = Instant::now();
        loop {
            let turn = self.get(Bytes::from_static(CLAIM_LOCK_KEY))?;
            let turn = turn.map_or(Revision(0), |found| found.mod_revision);
            let (mark, revision) = self.mark()?;
            if mark.is_some_and(|mark| mark.job == job && mark.manifest.is_none()) {
                return Ok(());
            }
            self.check_absent()?;
            self.check_unclaimed(job)?;
            let mark = Mark {
                job: job.to_owned(),
                written: Position::default(),
                ended: false,
                manifest: None,
            };
            let mut claim = self.change(revision, None).if_unchanged(CLAIM_LOCK_KEY, turn);
            claim = claim.put(CLAIM_LOCK_KEY, job.to_owned()).put(self.key.clone(), text(&mark));
            if let Some(session) = session {
                let owner = owner_key(job);
                claim = claim.put_leased(owner, self.key.clone(), session.lease());
            }
            self.write(claim.into_txn(), began)?;
        }
    }

    /// Fails if a job that may still write has claimed this prefix, one that it lies in, or one within it.
    fn check_unclaimed(&self, job: &str) -> Result<(), JobError> {
        for found in self.marks_around()?.into_iter().chain(self.marks_within()?) {
            let mark = self.read_mark(&found)?;
            if mark.job == job || mark.manifest.is_some() || !self.may_write(&mark.job)? {
                continue;
            }
            let theirs = &found.key[MARKS.len()..];
            let place = match theirs == &self.prefix[..] {
                true => "it".to_owned(),
                false => format!("{}, which overlaps it,", name_of_prefix(theirs)),
            };
            let if_dead = match mark.job.starts_with(LOCAL) {
                true => format!(
                    " (if the job was killed, the prefix is released within {OWNER_SECONDS} s)"
                ),
                false => String::new(),
            };
            return Err(self.failed(format!(
                "{place} is being written by job {}: choose another prefix, or wait for that job \
                 to finish{if_dead}",
                mark.job
            )));
        }
        Ok(())
    }

    /// The liveness key and its create revision, which fence a local job's writes. Fails if the lease expired
    /// while the store was unreachable, since another job may have claimed the output.
    pub(super) fn owner(&self, job: &str) -> Result<Option<(Bytes, Revision)>, JobError> {
        if !job.starts_with(LOCAL) {
            return Ok(None);
        }
        let key = owner_key(job);
        match self.get(key.clone())? {
            Some(found) => Ok(Some((key, found.create_revision))),
            None => Err(self.failed(format!(
                "the key-value store was unreachable for {OWNER_SECONDS} s, and another job may \
                 have claimed the output since"
            ))),
        }
    }

    /// The marks of prefixes that this one begins with.
    fn marks_around(&self) -> Result<Vec<KeyValue>, JobError> {
        let around = (1..self.prefix.len()).map(|end| {
            let key = Bytes::from([MARKS, &self.prefix[..end]].concat());
            let request = RangeRequest { range: KeyRange::one(key), ..RangeRequest::default() };
            async { Ok(read(&self.kv, request).await?.1.kvs) }
        });
        let around =
            futures_util::stream::iter(around).buffered(CONCURRENT_READS).try_collect::<Vec<_>>();
        let found =
            self.runtime.block_on(around).map_err(|error| job_error(self.output, &error))?;
        Ok(found.into_iter().flatten().collect())
    }

    /// The marks of prefixes that begin with this one, its own among them.
    fn marks_within(&self) -> Result<Vec<KeyValue>, JobError> {
        let mut all = Vec::new();
        let mut range = KeyRange::prefix(self.key.clone());
        loop {
            let (limit, page) = (MARKS_PER_PAGE, range.clone());
            let request = RangeRequest { range: page, limit, ..RangeRequest::default() };
            let found = self.range(request)?;
            let Some(last) = found.last() else { return Ok(all) };
            range.key = behind(&last.key);
            all.extend(found);
        }
    }

    /// Whether a job may still be at work.
    fn may_write(&self, job: &str) -> Result<bool, JobError> {
        if job.starts_with(LOCAL) {
            return Ok(self.get(owner_key(job))?.is_some());
        }
        // Another version wrote this name: assume that its job is alive.
        let Ok(id) = job.parse::<JobId>() else { return Ok(true) };
        let Some(found) = self.get(id.key(JobKey::Record).into())? else { return Ok(false) };
        let record: Option<JobRecord> = decode(&found.value);
        Ok(record.is_none_or(|record| !record.state.is_final()))
    }
}

fn owner_key(job: &str) -> Bytes {
    Bytes::from([OWNERS, job.as_bytes()].concat())
}
