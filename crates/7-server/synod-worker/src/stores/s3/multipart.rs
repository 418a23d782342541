//! [`MultipartUpload`]: an object that is sent in parts, for the output of jobs and for backups.
//!
//! The object appears atomically, and an upload that is dropped before that is aborted. The upload of a
//! killed process stays invisible, but uses storage until the bucket's lifecycle rules remove it. The object
//! has an [`Identity`] in its metadata, which shows whether a completion without a response has happened.

use std::collections::VecDeque;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use object_store::multipart::{MultipartStore, PartId};
use object_store::path::Path as Key;
use object_store::{Attribute, Attributes, Error, GetOptions, MultipartId, PutMultipartOptions};
use synod_jobs::{JobError, Progress};
use tokio::runtime::Handle;
use tokio::task::JoinHandle;

use super::bucket::Bucket;

pub(super) struct MultipartUpload {
    bucket: Arc<Bucket>,
    runtime: Handle,
    /// The URL that errors show.
    name: PathBuf,
    key: Key,
    identity: Identity,
    id: MultipartId,
    sending: VecDeque<JoinHandle<Result<PartId, Error>>>,
    sent: Vec<PartId>,
    size_bytes: u64,
    is_complete: bool,
}

impl MultipartUpload {
    pub fn start(
        (bucket, runtime): (Arc<Bucket>, Handle),
        name: PathBuf,
        key: Key,
        identity: Identity,
    ) -> Result<Self, JobError> {
        let attributes = identity.attributes();
        let options = PutMultipartOptions { attributes, ..PutMultipartOptions::default() };
        let begun = runtime.block_on(bucket.client.create_multipart_opts(&key, options));
        Ok(MultipartUpload {
            id: begun.map_err(|error| bucket.job_error(&name, &error))?,
            bucket,
            runtime,
            name,
            key,
            identity,
            sending: VecDeque::new(),
            sent: Vec::new(),
            size_bytes: 0,
            is_complete: false,
        })
    }

    pub fn part_count(&self) -> usize {
        self.sent.len() + self.sending.len()
    }

    /// Starts to send the next part, and waits while too many are on their way.
    pub fn send(&mut self, part: Vec<u8>, progress: &Progress) -> Result<(), JobError> {
        let (bucket, key, id) = (self.bucket.clone(), self.key.clone(), self.id.clone());
        let number = self.part_count();
        self.size_bytes += part.len() as u64;
        let send = async move { bucket.client.put_part(&key, &id, number, part.into()).await };
        self.sending.push_back(self.runtime.spawn(send));
        self.wait_until_sending(PARTS_AT_ONCE - 1, progress)
    }

    /// Makes the object of the parts, which may take minutes. If the response is lost, a retry gets "no such
    /// upload", so after an error the object's existence decides whether it succeeded.
    pub fn complete(mut self, progress: &Progress) -> Result<(), JobError> {
        self.wait_until_sending(0, progress)?;
        let mut tries = 0;
        loop {
            progress.step()?;
            let Err(error) = self.runtime.block_on(self.request_completion(progress)) else {
                break;
            };
            let found = self.identity.is_stored(&self.bucket, &self.key, self.size_bytes);
            if self.runtime.block_on(found).map_err(|error| self.job_error(&error))? {
                break;
            }
            tries += 1;
            // All other errors are final.
            if tries == COMPLETIONS || !matches!(error, Error::Generic { .. }) {
                return Err(self.job_error(&error));
            }
        }
        self.is_complete = true;
        Ok(())
    }

    async fn request_completion(&self, progress: &Progress) -> Result<(), Error> {
        let done = self.bucket.client.complete_multipart(&self.key, &self.id, self.sent.clone());
        tokio::pin!(done);
        loop {
            tokio::select! {
                done = &mut done => return done.map(drop),
                () = tokio::time::sleep(PROGRESS_INTERVAL) => progress.report_progress(),
            }
        }
    }

    fn wait_until_sending(&mut self, count: usize, progress: &Progress) -> Result<(), JobError> {
        while self.sending.len() > count
            && let Some(part) = self.sending.pop_front()
        {
            let ended = self.runtime.block_on(part).map_err(|_| JobError::Store {
                name: self.name.clone(),
                what: "the process is shutting down".to_owned(),
                permanent: true,
            })?;
            let part = ended.map_err(|error| self.job_error(&error))?;
            self.sent.push(part);
            progress.report_progress();
        }
        Ok(())
    }

    fn job_error(&self, error: &Error) -> JobError {
        self.bucket.job_error(&self.name, error)
    }
}

impl Drop for MultipartUpload {
    fn drop(&mut self) {
        if self.is_complete {
            return;
        }
        self.sending.iter().for_each(JoinHandle::abort);
        let abort =
            || self.runtime.block_on(self.bucket.client.abort_multipart(&self.key, &self.id));
        // Best effort: an upload that is not aborted stays invisible.
        let _ = (0..ABORTS).any(|_| matches!(abort(), Ok(()) | Err(Error::NotFound { .. })));
    }
}

/// The metadata that identifies an upload: its checksum, or a random number if that is unknown.
pub(super) struct Identity(String);

impl Identity {
    pub fn new(crc32c: Option<u32>) -> Self {
        Identity(match crc32c {
            Some(crc32c) => format!("{crc32c:08x}"),
            None => format!("upload-{:016x}", fastrand::u64(..)),
        })
    }

    pub fn attributes(&self) -> Attributes {
        Attributes::from_iter([(IDENTITY, self.0.clone())])
    }

    /// Whether the object with this key exists, and has this identity and size.
    pub async fn is_stored(&self, bucket: &Bucket, key: &Key, bytes: u64) -> Result<bool, Error> {
        let head = GetOptions { head: true, ..GetOptions::default() };
        match bucket.get(key.as_ref(), head).await {
            Ok(found) => {
                let identity = found.attributes.get(&IDENTITY);
                Ok(identity.is_some_and(|stored| **stored == *self.0) && found.meta.size == bytes)
            }
            // Without list permission, a missing object is reported as denied.
            Err(Error::NotFound { .. } | Error::PermissionDenied { .. }) => Ok(false),
            Err(error) => Err(error),
        }
    }
}

/// Parts that are on their way at the same time.
const PARTS_AT_ONCE: usize = 4;
/// Tries to complete an upload. Each may take minutes.
const COMPLETIONS: usize = 3;
/// Tries to abort a failed upload.
const ABORTS: usize = 3;
/// How often progress is reported while the store completes an upload.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);
const IDENTITY: Attribute = Attribute::Metadata(std::borrow::Cow::Borrowed("synod-crc32c"));
