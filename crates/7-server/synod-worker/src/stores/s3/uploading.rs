//! Uploads files as objects.
//!
//! An object appears atomically. Small files use one PUT, and large ones a multipart upload, which is aborted
//! on failure or cancellation. The upload of a killed process stays invisible, but uses storage until the
//! bucket's lifecycle rules remove it. Each object has an identifying metadata value, so a file that an
//! earlier try uploaded is skipped, and completing an upload can safely be retried.

use std::collections::VecDeque;
use std::fs::File;
use std::io::Read;
use std::path::Path;
use std::time::Duration;

use object_store::multipart::{MultipartStore, PartId};
use object_store::path::Path as Key;
use object_store::{
    Attribute, Attributes, Error, GetOptions, MultipartId, PutMultipartOptions, PutOptions,
    PutPayload,
};
use synod_jobs::{JobError, Progress};
use tokio::task::JoinHandle;

use super::writing::Place;

/// Files up to this size are put at once, larger ones in parts of this size, or larger if they are too many.
const PART_BYTES: u64 = 8 << 20;
/// Parts of one upload, at most. The protocol allows 10,000.
const MOST_PARTS: u64 = 5_000;
/// Parts that are on their way at the same time.
const PARTS_AT_ONCE: usize = 4;
/// Tries to complete a multipart upload. Each may take minutes.
const COMPLETIONS: usize = 3;
/// Tries to abort a failed multipart upload.
const ABORTS: usize = 3;
/// How often progress is reported while the store completes an upload.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);
/// The metadata that identifies an upload: the file's checksum, or a random number if that is unknown.
const IDENTITY: Attribute = Attribute::Metadata(std::borrow::Cow::Borrowed("synod-crc32c"));

impl Place<'_> {
    /// Makes an object of a file, unless it is there.
    pub(super) fn upload(
        &self,
        file: &Path,
        (key, bytes): (Key, u64),
        crc32c: Option<u32>,
        progress: &Progress,
    ) -> Result<(), JobError> {
        progress.check_cancelled()?;
        progress.report_progress();
        let identity = match crc32c {
            Some(crc32c) => format!("{crc32c:08x}"),
            None => format!("upload-{:016x}", fastrand::u64(..)),
        };
        if crc32c.is_some() && self.is_there(&key, bytes, &identity)? {
            return Ok(());
        }
        let read = |error| JobError::io("read", file, error);
        let mut input = File::open(file).map_err(read)?;
        let found = input.metadata().map_err(read)?.len();
        if found != bytes {
            let what = format!("{} has {found} bytes, expected {bytes}", file.display());
            return Err(self.failed(what));
        }
        let attributes = Attributes::from_iter([(IDENTITY, identity.clone())]);
        if bytes <= PART_BYTES {
            let mut all = Vec::new();
            input.read_to_end(&mut all).map_err(read)?;
            let options = PutOptions { attributes, ..PutOptions::default() };
            return self.put(&key, all, options).map_err(|error| self.job_error(&error));
        }
        let options = PutMultipartOptions { attributes, ..PutMultipartOptions::default() };
        let begun = self.bucket.client.create_multipart_opts(&key, options);
        let id = self.runtime.block_on(begun).map_err(|error| self.job_error(&error))?;
        let part_bytes = PART_BYTES.max(bytes.div_ceil(MOST_PARTS));
        let sent = self.send_parts((&key, &id), input.take(bytes), part_bytes, file, progress);
        let done = sent.and_then(|parts| {
            self.complete((&key, &id), &parts, || self.is_there(&key, bytes, &identity), progress)
        });
        done.inspect_err(|_| {
            let abort = || self.runtime.block_on(self.bucket.client.abort_multipart(&key, &id));
            // Best effort: an upload that is not aborted stays invisible.
            let _ = (0..ABORTS).any(|_| matches!(abort(), Ok(()) | Err(Error::NotFound { .. })));
        })
    }

    /// The parts of an upload, some of them at a time. The file is read on this thread.
    fn send_parts(
        &self,
        (key, id): (&Key, &MultipartId),
        mut input: impl Read,
        part_bytes: u64,
        file: &Path,
        progress: &Progress,
    ) -> Result<Vec<PartId>, JobError> {
        let mut sending = VecDeque::new();
        let mut sent = Vec::new();
        let mut wait = |part: JoinHandle<Result<PartId, Error>>| -> Result<(), JobError> {
            let ended = self.runtime.block_on(part);
            let gone = |_| self.failed("the process is shutting down".to_owned());
            sent.push(ended.map_err(gone)?.map_err(|error| self.job_error(&error))?);
            progress.report_progress();
            Ok(())
        };
        for number in 0.. {
            progress.check_cancelled()?;
            let mut part = Vec::new();
            let read = (&mut input).take(part_bytes).read_to_end(&mut part);
            if read.map_err(|error| JobError::io("read", file, error))? == 0 {
                break;
            }
            let (bucket, key, id) = (self.bucket.clone(), key.clone(), id.clone());
            sending.push_back(self.runtime.spawn(async move {
                bucket.client.put_part(&key, &id, number, PutPayload::from(part)).await
            }));
            if sending.len() >= PARTS_AT_ONCE
                && let Some(first) = sending.pop_front()
            {
                wait(first)?;
            }
        }
        sending.into_iter().try_for_each(wait)?;
        Ok(sent)
    }

    /// Completes a multipart upload, which may take minutes. If the response is lost, a retry gets "no such
    /// upload", so after an error the object's existence decides whether it succeeded.
    fn complete(
        &self,
        (key, id): (&Key, &MultipartId),
        parts: &[PartId],
        is_there: impl Fn() -> Result<bool, JobError>,
        progress: &Progress,
    ) -> Result<(), JobError> {
        let mut tries = 0;
        loop {
            progress.step()?;
            let asked = async {
                let done = self.bucket.client.complete_multipart(key, id, parts.to_vec());
                tokio::pin!(done);
                loop {
                    tokio::select! {
                        done = &mut done => return done,
                        () = tokio::time::sleep(PROGRESS_INTERVAL) => progress.report_progress(),
                    }
                }
            };
            let Err(error) = self.runtime.block_on(asked) else { return Ok(()) };
            if is_there()? {
                return Ok(());
            }
            tries += 1;
            // All other errors are final.
            if tries == COMPLETIONS || !matches!(error, Error::Generic { .. }) {
                return Err(self.job_error(&error));
            }
        }
    }

    /// Whether an earlier try has uploaded this file.
    fn is_there(&self, key: &Key, bytes: u64, identity: &str) -> Result<bool, JobError> {
        let look = GetOptions { head: true, ..GetOptions::default() };
        match self.runtime.block_on(self.bucket.get(key.as_ref(), look)) {
            Ok(found) => {
                let known =
                    found.attributes.get(&IDENTITY).is_some_and(|known| **known == *identity);
                Ok(known && found.meta.size == bytes)
            }
            // Without list permission, a missing object is reported as denied.
            Err(Error::NotFound { .. } | Error::PermissionDenied { .. }) => Ok(false),
            Err(error) => Err(self.job_error(&error)),
        }
    }
}
