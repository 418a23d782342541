//! Reading job records once, to show them: of one job or of all, at one revision.
//!
//! Plans are left out: they are large, and nobody looks at them.

use bytes::Bytes;
use synod_base::Revision;
use synod_base::teams::owner_of_key;
use synod_client::{ClientError, Consistency, Kv, retry_if_compacted};
use synod_jobs::cluster::names::{JobKey, Key, PREFIX};
use synod_jobs::cluster::records::decode;
use synod_jobs::cluster::{JobId, JobRecord, View};
use synod_state::kv::{KeyRange, KeyValue, RangeRequest};

use crate::permissions::{JOBS, needed_for, part_below};

/// Records read at once.
const PAGE_RECORDS: i64 = 500;

/// Reads all jobs and workers. For finished jobs, only the job record is read.
pub async fn read_jobs<K: Kv>(kv: &K) -> Result<View, ClientError> {
    read_jobs_as(kv, Consistency::Linearizable).await
}

/// Like [`read_jobs`], for a user who may read only these ranges of keys.
pub async fn read_jobs_within<K: Kv>(kv: &K, readable: &[KeyRange]) -> Result<View, ClientError> {
    let read = || read_jobs_once(kv, readable, Consistency::Linearizable);
    retry_if_compacted(read, |error| Some(error)).await
}

/// The unfinished jobs that belong to a team, or that read or write one of its objects.
pub async fn unfinished_jobs_using<K: Kv>(kv: &K, team: &str) -> Result<Vec<JobId>, ClientError> {
    let view = read_jobs(kv).await?;
    let jobs = view.active().filter(|(id, _, job)| {
        id.split_team().0 == Some(team)
            || needed_for(&job.record.spec)
                .iter()
                .any(|permission| owner_of_key(&permission.range.key) == Some(team))
    });
    Ok(jobs.map(|(id, ..)| id.clone()).collect())
}

/// Like `read_jobs`, with the given consistency.
pub(super) async fn read_jobs_as<K: Kv>(
    kv: &K,
    consistency: Consistency,
) -> Result<View, ClientError> {
    let all = [KeyRange::prefix(PREFIX)];
    retry_if_compacted(|| read_jobs_once(kv, &all, consistency), |error| Some(error)).await
}

async fn read_jobs_once<K: Kv>(
    kv: &K,
    readable: &[KeyRange],
    consistency: Consistency,
) -> Result<View, ClientError> {
    let mut reader = Reader::new(kv, consistency);
    reader.prefix(format!("{PREFIX}worker/")).await?;
    for range in readable.iter().filter_map(|range| part_below(JOBS, range)) {
        reader.jobs(range).await?;
    }
    Ok(reader.finish())
}

/// One job with its report, and the workers. The job is not in the view if there is none.
pub async fn read_job<K: Kv>(kv: &K, id: &JobId) -> Result<View, ClientError> {
    retry_if_compacted(|| read_job_once(kv, id), |error| Some(error)).await
}

async fn read_job_once<K: Kv>(kv: &K, id: &JobId) -> Result<View, ClientError> {
    let mut reader = Reader::new(kv, Consistency::Linearizable);
    reader.prefix(format!("{PREFIX}worker/")).await?;
    reader.record(id).await?;
    reader.tasks(id).await?;
    reader.key(id.key(JobKey::Report)).await?;
    Ok(reader.finish())
}

/// Reads at the revision of its first answer.
struct Reader<'a, K> {
    kv: &'a K,
    consistency: Consistency,
    revision: Revision,
    found: Vec<KeyValue>,
}

impl<'a, K: Kv> Reader<'a, K> {
    fn new(kv: &'a K, consistency: Consistency) -> Self {
        Reader { kv, consistency, revision: Revision(0), found: Vec::new() }
    }

    fn finish(self) -> View {
        View::load(&self.found, self.revision)
    }

    async fn ask(&mut self, request: RangeRequest) -> Result<(Vec<KeyValue>, bool), ClientError> {
        let request = RangeRequest { revision: self.revision, ..request };
        let (header, page) = self.kv.range(request, self.consistency).await?;
        if self.revision == Revision(0) {
            self.revision = header.revision;
        }
        Ok((page.kvs, page.more))
    }

    async fn prefix(&mut self, prefix: String) -> Result<(), ClientError> {
        let mut range = KeyRange::prefix(prefix);
        loop {
            let limit = PAGE_RECORDS;
            let request = RangeRequest { range: range.clone(), limit, ..RangeRequest::default() };
            let (mut page, more) = self.ask(request).await?;
            let last = page.last().map(|kv| kv.key.clone());
            self.found.append(&mut page);
            match last {
                Some(last) if more => range.key = [&last[..], &[0]].concat().into(),
                _ => return Ok(()),
            }
        }
    }

    async fn key(&mut self, key: String) -> Result<Option<Bytes>, ClientError> {
        let request = RangeRequest { range: KeyRange::one(key), ..RangeRequest::default() };
        let (found, _) = self.ask(request).await?;
        let value = found.first().map(|kv| kv.value.clone());
        self.found.extend(found);
        Ok(value)
    }

    async fn jobs(&mut self, mut rest: KeyRange) -> Result<(), ClientError> {
        while let Some(first) = self.first_key(rest.clone()).await? {
            let next = match Key::parse(&first) {
                Some(Key::Job(id, _)) => {
                    let has_ended = self.record(&id).await?;
                    if !has_ended {
                        self.tasks(&id).await?;
                    }
                    end_of(id.prefix())
                }
                // A key from a newer version: skip only this one.
                _ => [&first[..], &[0]].concat().into(),
            };
            if !rest.contains(&next) {
                break;
            }
            rest.key = next;
        }
        Ok(())
    }

    /// Reads the record of a job; whether it says that the job has ended.
    async fn record(&mut self, id: &JobId) -> Result<bool, ClientError> {
        let value = self.key(id.key(JobKey::Record)).await?;
        let record: Option<JobRecord> = value.and_then(|value| decode(&value));
        Ok(record.is_some_and(|record| record.state.is_final()))
    }

    async fn tasks(&mut self, id: &JobId) -> Result<(), ClientError> {
        for what in ["task/", "claim/", "backup/"] {
            self.prefix(format!("{}{what}", id.prefix())).await?;
        }
        self.key(id.key(JobKey::Cancel)).await.map(drop)
    }

    async fn first_key(&mut self, range: KeyRange) -> Result<Option<Bytes>, ClientError> {
        let (limit, keys_only) = (1, true);
        let request = RangeRequest { range, limit, keys_only, ..RangeRequest::default() };
        let (found, _) = self.ask(request).await?;
        Ok(found.into_iter().next().map(|kv| kv.key))
    }
}

/// The first key after all keys with this prefix, which must end with a slash.
pub(super) fn end_of(mut prefix: String) -> Bytes {
    prefix.pop();
    // The byte after `/` in ASCII.
    prefix.push('0');
    prefix.into()
}
