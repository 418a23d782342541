//! Appends a job's output to a topic in one transaction.
//!
//! On a cluster, the transaction also commits an offset for a group that is named after the job. Its
//! metadata is the job's [`Outcome`]. Every coordinator first takes the job's transactional ID, which
//! fences the others and ends their transaction, and only then reads the outcome. So at most one outcome
//! is ever committed. Nothing repeats the commit of a local job, which therefore records none.

use std::mem::take;
use std::path::Path;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use synod_jobs::cluster::JobId;
use synod_jobs::commit::Manifest;
use synod_jobs::{JobError, JobSpec, OutputStore, Progress, Publication};
use synod_topics::kafka::messages::{ByTopic, TxnOffsetCommitPartition};
use synod_topics::{ErrorCode, Record, TopicError, Transaction};

use super::{Topic, Topics, url};
use crate::stores::kv::pairs::{self, Pairs, Position};

#[derive(Serialize, Deserialize)]
enum Outcome {
    Published(Box<Manifest>),
    /// The job failed or was cancelled, and a deposed coordinator must not publish it.
    Abandoned,
}

impl OutputStore for Topics {
    fn check(&self, spec: &JobSpec) -> Result<(), JobError> {
        url::parse_output(&spec.output)?;
        let problem = match () {
            () if spec.output_codec.is_some() => {
                "output to a topic cannot be compressed: omit the codec"
            }
            () if spec.skip_bad_records > 0 => {
                "a topic has no place for skipped bad records: write the output to a directory"
            }
            () => return Ok(()),
        };
        Err(url::invalid(&spec.output, problem))
    }

    fn check_absent(&self, _: &Path) -> Result<(), JobError> {
        // The output is appended.
        Ok(())
    }

    fn claim(&self, output: &Path, job: Option<&JobId>) -> Result<String, JobError> {
        let topic = self.output(output)?;
        let job =
            job.map_or_else(|| format!("{LOCAL}{:016x}", fastrand::u64(..)), JobId::to_string);
        topic.wait(topic.client.metadata(&topic.name, true))?;
        // Finds missing permissions before the tasks run.
        topic.wait(topic.begin(&job, 0))?;
        Ok(job)
    }

    fn publish(&self, files: &Publication<'_>, progress: &Progress) -> Result<(), JobError> {
        let topic = self.output(files.output)?;
        pairs::check(files, progress)?;
        let size_bytes = files.manifest.parts.iter().map(|part| part.bytes).sum();
        let mut transaction = match topic.wait(topic.begin(files.mark, size_bytes))? {
            (transaction, None) => transaction,
            (_, Some(Outcome::Published(_))) => return Ok(()),
            (_, Some(Outcome::Abandoned)) => {
                return Err(topic.failed("the job was terminated by another coordinator"));
            }
        };
        // After an error, the next commit or the cleanup aborts the transaction.
        topic.runtime.block_on(topic.send(&mut transaction, files, progress))?;
        let outcome = Outcome::Published(Box::new(truncated(files.manifest.clone())));
        topic.wait(topic.commit(transaction, files.mark, &outcome)).map_err(|mut error| {
            if let JobError::Store { what, .. } = &mut error {
                what.push_str("; the output may have been committed, so check before retrying");
            }
            error
        })
    }

    /// It fences like the other steps, because a predecessor's open transaction leaves the answer undecided.
    fn published(&self, output: &Path, job: &str) -> Result<Option<Manifest>, JobError> {
        let topic = self.output(output)?;
        Ok(topic.wait(topic.begin(job, 0))?.1.and_then(Outcome::manifest))
    }

    fn clean(&self, output: &Path, job: &str, _: &Progress) -> Result<Option<Manifest>, JobError> {
        let topic = self.output(output)?;
        topic.wait(async {
            match topic.begin(job, 0).await {
                Ok((transaction, None)) => {
                    topic.commit(transaction, job, &Outcome::Abandoned).await.map(|()| None)
                }
                Ok((_, Some(outcome))) => Ok(outcome.manifest()),
                Err(TopicError::Kafka(error))
                    if error.code == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION =>
                {
                    Ok(None)
                }
                Err(error) => Err(error),
            }
        })
    }
}

impl Topic {
    /// The timeout depends on the size, since it is how long a killed local job holds up consumers.
    async fn begin(
        &self,
        job: &str,
        size_bytes: u64,
    ) -> Result<(Transaction, Option<Outcome>), TopicError> {
        let id = self.output_id(job);
        let timeout = MIN_TIMEOUT + Duration::from_secs(size_bytes / MIN_BYTES_PER_SECOND);
        let transaction = self.client.transaction(&self.name, &id, timeout).await?;
        if job.starts_with(LOCAL) {
            return Ok((transaction, None));
        }
        let offset = self.client.committed_offset(&id, &self.name, 0).await?;
        let outcome = offset.map(|offset| serde_json::from_str(&offset.metadata)).transpose();
        let message = format!("another client has changed the offset of the group {id}");
        Ok((transaction, outcome.map_err(|_| ErrorCode::INVALID_TXN_STATE.because(message))?))
    }

    async fn send(
        &self,
        transaction: &mut Transaction,
        files: &Publication<'_>,
        progress: &Progress,
    ) -> Result<(), JobError> {
        let (producer, mut pairs) =
            (transaction.producer(), Pairs::from(files, Position::default())?);
        while let Some((key, value, _)) = pairs.next()? {
            // A streaming job appends a tab to a line that has none.
            let (key, value) = if value.is_empty() { (value, key) } else { (key, value) };
            let key = Some(key).filter(|key| !key.is_empty());
            let record = Record { key, value: Some(value), ..Record::default() };
            producer.send(record).await.map_err(|error| self.error(&error))?;
            progress.step()?;
        }
        producer.flush().await.map_err(|error| self.error(&error))?;
        progress.step()
    }

    async fn commit(
        &self,
        mut transaction: Transaction,
        job: &str,
        outcome: &Outcome,
    ) -> Result<(), TopicError> {
        if !job.starts_with(LOCAL) {
            // At the highest offset, the group never has a lag that could raise an alert.
            let (offset, metadata) = (i64::MAX, json(outcome));
            let offset = TxnOffsetCommitPartition { offset, metadata, ..Default::default() };
            transaction
                .send_offsets(&self.output_id(job), ByTopic::one(&self.name, offset))
                .await?;
        }
        transaction.commit().await
    }
}

impl Outcome {
    fn manifest(self) -> Option<Manifest> {
        match self {
            Outcome::Published(manifest) => Some(*manifest),
            Outcome::Abandoned => None,
        }
    }
}

/// Omits lists until the manifest fits in an offset's metadata.
fn truncated(mut manifest: Manifest) -> Manifest {
    if json(&manifest).len() > MAX_MANIFEST_BYTES {
        manifest.cut.parts += take(&mut manifest.parts).len() as u64;
        manifest.given_up.clear();
    }
    if json(&manifest).len() > MAX_MANIFEST_BYTES {
        manifest.cut.counters += take(&mut manifest.counters.user).len() as u64;
    }
    manifest
}

fn json(value: &impl Serialize) -> String {
    serde_json::to_string(value).expect("it has only string keys")
}

/// Starts the name of a local job. The ID of a cluster job has no dot.
const LOCAL: &str = "local.";
/// The metadata of an offset may have 4,096 bytes.
const MAX_MANIFEST_BYTES: usize = 4_000;
const MIN_TIMEOUT: Duration = Duration::from_mins(1);
const MIN_BYTES_PER_SECOND: u64 = 256 << 10;
