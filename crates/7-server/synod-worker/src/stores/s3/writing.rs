//! Writes a job's output files as objects, `_SUCCESS` last.
//!
//! A job claims its output by exclusively creating the object `_temporary`, which holds its name and is
//! removed at the end. `uploading.rs` uploads each file. The writer needs permissions only within the output
//! folder.

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::StreamExt;
use object_store::path::Path as Key;
use object_store::{
    Attribute, Attributes, Error, GetOptions, ObjectStore, ObjectStoreExt, PutMode, PutOptions,
};
use synod_jobs::cluster::JobId;
use synod_jobs::commit::{Manifest, SUCCESS, TEMPORARY};
use synod_jobs::{JobError, JobSpec, OutputStore, Progress, Publication};
use tokio::runtime::Handle;

use super::Buckets;
use super::bucket::{Bucket, is_denied};
use super::name::ObjectName;

/// Metadata of `_SUCCESS`: the job that published the output.
const JOB: Attribute = Attribute::Metadata(std::borrow::Cow::Borrowed("synod-job"));

impl OutputStore for Buckets {
    fn check(&self, spec: &JobSpec) -> Result<(), JobError> {
        ObjectName::parse_output(&spec.output).map(drop)
    }

    fn check_absent(&self, output: &Path) -> Result<(), JobError> {
        self.place(output)?.check_absent(None)
    }

    fn claim(&self, output: &Path, job: Option<&JobId>) -> Result<String, JobError> {
        let place = self.place(output)?;
        let mark = match job {
            Some(job) => job.to_string(),
            None => format!("local-{:016x}", fastrand::u64(..)),
        };
        place.check_free()?;
        let options = PutOptions { mode: PutMode::Create, ..PutOptions::default() };
        let made = place.put(&place.object.beneath(TEMPORARY)?, mark.clone().into_bytes(), options);
        if let Err(error) = made {
            // The marker may exist anyway: the response may have been lost, and some servers report an
            // existing object as a conflict.
            match place.mark().ok().flatten() {
                // An earlier coordinator of this job has made it, and its successor may rely on it.
                Some(found) if found == mark && job.is_some() => {
                    return place.check_free().map(|()| mark);
                }
                Some(found) if found == mark => {}
                None if !matches!(error, Error::AlreadyExists { .. }) => {
                    return Err(place.job_error(&error));
                }
                _ => return Err(place.exists()),
            }
        }
        // Another job may have claimed an enclosing or nested output, and checked before this marker existed.
        // Then this job backs off, or both do.
        if let Err(error) = place.check_free() {
            // A mark that cannot be removed is found by the next one who wants to write here.
            drop(place.delete(TEMPORARY));
            return Err(error);
        }
        Ok(mark)
    }

    fn publish(&self, files: &Publication<'_>, progress: &Progress) -> Result<(), JobError> {
        let place = self.place(files.output)?;
        if place.published(files.mark)?.is_none() {
            place.check_mark(files.mark)?;
            let parts = files.manifest.parts.iter();
            let parts = parts.map(|part| (&part.name, part.bytes, Some(part.crc32c)));
            let side = files.manifest.side_files.iter();
            let side = side.map(|side| (&side.name, side.bytes, None));
            // Reject invalid names before uploading anything.
            let named = parts.chain(side).map(|(name, bytes, crc32c)| {
                Ok((name, place.object.beneath(name)?, bytes, crc32c))
            });
            for (name, key, bytes, crc32c) in named.collect::<Result<Vec<_>, JobError>>()? {
                place.upload(&files.folder.join(name), (key, bytes), crc32c, progress)?;
            }
            progress.check_cancelled()?;
            place.check_mark(files.mark)?;
            let success_key = place.object.beneath(SUCCESS)?;
            let success = files.folder.join(SUCCESS);
            let text =
                std::fs::read(&success).map_err(|error| JobError::io("read", &success, error))?;
            let attributes = Attributes::from_iter([(JOB, files.mark.to_owned())]);
            let options = PutOptions { attributes, ..PutOptions::default() };
            place.put(&success_key, text, options).map_err(|error| place.job_error(&error))?;
        }
        match place.delete(TEMPORARY) {
            // The output is complete, and readers leave out such names.
            Err(error) if is_denied(&error) => {
                let output = files.output.display();
                tracing::warn!("jobs: cannot remove {output}/{TEMPORARY}: access denied");
                Ok(())
            }
            deleted => deleted.map_err(|error| place.job_error(&error)),
        }
    }

    fn published(&self, output: &Path, mark: &str) -> Result<Option<Manifest>, JobError> {
        self.place(output)?.published(mark)
    }

    fn clean(
        &self,
        output: &Path,
        mark: &str,
        progress: &Progress,
    ) -> Result<Option<Manifest>, JobError> {
        let place = self.place(output)?;
        let delete = |name| place.delete(name).map_err(|error| place.job_error(&error));
        let ours = place.mark()?.as_deref() == Some(mark);
        let found = match place.published(mark) {
            // What is there is somebody else's.
            Err(JobError::OutputExists { .. }) => return Ok(None),
            found => found?,
        };
        if ours && found.is_none() {
            place.delete_direct_but(TEMPORARY, progress)?;
            // A deposed coordinator may have written `_SUCCESS` after its last check of the marker, although
            // parts are now deleted. One that pauses for longer than this whole cleanup cannot be fenced off:
            // no S3 request can be conditional on another object.
            if place.published(mark)?.is_some() {
                delete(SUCCESS)?;
            }
        }
        if ours {
            delete(TEMPORARY)?;
        }
        Ok(found)
    }
}

impl Buckets {
    fn place<'a>(&self, output: &'a Path) -> Result<Place<'a>, JobError> {
        let object = ObjectName::parse_output(output)?;
        let (bucket, runtime) = self.bucket(output, &object)?;
        Ok(Place { output, object, bucket, runtime })
    }
}

/// Where the objects of an output are.
pub(super) struct Place<'a> {
    pub output: &'a Path,
    pub object: ObjectName,
    pub bucket: Arc<Bucket>,
    pub runtime: Handle,
}

impl Place<'_> {
    /// Fails if anything is there but a file of this name.
    fn check_absent(&self, but: Option<&str>) -> Result<(), JobError> {
        let folder = self.object.folder();
        let but = but.map(|name| format!("{folder}{name}"));
        let look = async {
            if !self.object.key.is_empty() {
                match self.bucket.head(&self.object.key).await {
                    Ok(Some(_)) => return Ok(true),
                    // A denial is harmless: the job writes only inside the folder, not to this key.
                    Ok(None) | Err(Error::PermissionDenied { .. }) => {}
                    Err(error) => return Err(error),
                }
            }
            let mut listing = self.bucket.list(&folder);
            while let Some(objects) = listing.next().await? {
                let mut others = objects.iter().filter(|object| Some(&object.key) != but.as_ref());
                if others.any(|object| !object.is_folder_marker()) {
                    return Ok(true);
                }
            }
            Ok(false)
        };
        match self.runtime.block_on(look).map_err(|error| self.job_error(&error))? {
            true => Err(self.exists()),
            false => Ok(()),
        }
    }

    /// Fails if there is anything but a mark, or if this lies within the output of another job.
    fn check_free(&self) -> Result<(), JobError> {
        self.check_absent(Some(TEMPORARY))?;
        for above in self.object.above() {
            let key = above.beneath(TEMPORARY)?;
            match self.runtime.block_on(self.bucket.head(key.as_ref())) {
                // Credentials that cannot check a parent folder may still be valid for this output.
                Ok(None) | Err(Error::PermissionDenied { .. }) => {}
                Err(error) => return Err(self.job_error(&error)),
                Ok(Some(_)) => {
                    return Err(self.failed(format!(
                        "it is inside {}, the output of another job that is still running or was \
                         killed: choose another output, or remove {} if that job is no longer \
                         running",
                        above.path().display(),
                        above.name_of(key.as_ref()).display()
                    )));
                }
            }
        }
        Ok(())
    }

    /// The name of the job that has claimed this output.
    fn mark(&self) -> Result<Option<String>, JobError> {
        let found = self.read(TEMPORARY)?;
        Ok(found.map(|(_, text)| String::from_utf8_lossy(&text).into_owned()))
    }

    fn check_mark(&self, mark: &str) -> Result<(), JobError> {
        if self.mark()?.as_deref() == Some(mark) {
            return Ok(());
        }
        let what = "its _temporary marker is missing or belongs to another job: another writer \
                    has used this output";
        Err(self.failed(what.to_owned()))
    }

    fn published(&self, mark: &str) -> Result<Option<Manifest>, JobError> {
        match self.read(SUCCESS)? {
            Some((Some(job), text)) if job == mark => {
                let manifest = serde_json::from_slice(&text);
                Ok(Some(manifest.map_err(|error| self.failed(format!("{SUCCESS}: {error}")))?))
            }
            Some(_) => Err(self.exists()),
            None => Ok(None),
        }
    }

    /// A small object's job metadata and content; `None` if it does not exist.
    fn read(&self, name: &str) -> Result<Option<(Option<String>, Bytes)>, JobError> {
        let key = self.object.beneath(name)?;
        let read = async {
            let found = self.bucket.find(key.as_ref(), GetOptions::default()).await?;
            let Some(found) = found else { return Ok(None) };
            let job = found.attributes.get(&JOB).map(|job| job.to_string());
            Ok(Some((job, found.bytes().await?)))
        };
        self.runtime.block_on(read).map_err(|error: Error| self.job_error(&error))
    }

    pub(super) fn put(&self, key: &Key, bytes: Vec<u8>, options: PutOptions) -> Result<(), Error> {
        let put = self.bucket.client.put_opts(key, bytes.into(), options);
        self.runtime.block_on(put).map(drop)
    }

    /// Removes an object, if it is there.
    fn delete(&self, name: &str) -> Result<(), Error> {
        // Marker names are always valid.
        let Ok(key) = self.object.beneath(name) else { return Ok(()) };
        match self.runtime.block_on(self.bucket.client.delete(&key)) {
            Ok(()) | Err(Error::NotFound { .. }) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Removes what a job can have written: files directly in the folder.
    fn delete_direct_but(&self, kept: &str, progress: &Progress) -> Result<(), JobError> {
        let folder = self.object.folder();
        let delete = async {
            let mut keys = Vec::new();
            let mut listing = self.bucket.list(&folder);
            while let Some(objects) = listing.next().await? {
                let names = objects.iter().filter_map(|object| object.key.strip_prefix(&folder));
                let ours = names.filter(|&name| !name.contains('/') && name != kept);
                // Skip names that no job can have written, such as the folder's own placeholder.
                let ours = ours.filter(|name| !name.is_empty());
                keys.extend(ours.filter_map(|name| self.object.beneath(name).ok()).map(Ok));
            }
            let keys = futures_util::stream::iter(keys).boxed();
            let mut gone = self.bucket.client.delete_stream(keys);
            while let Some(deleted) = gone.next().await {
                deleted?;
                progress.report_progress();
                if progress.check_cancelled().is_err() {
                    break;
                }
            }
            Ok(())
        };
        self.runtime.block_on(delete).map_err(|error: Error| self.job_error(&error))?;
        progress.check_cancelled()
    }

    fn exists(&self) -> JobError {
        JobError::OutputExists { path: self.output.to_owned() }
    }

    pub(super) fn job_error(&self, error: &Error) -> JobError {
        self.bucket.job_error(self.output, error)
    }

    pub(super) fn failed(&self, what: String) -> JobError {
        JobError::Store { name: self.output.to_owned(), what, permanent: true }
    }
}
