//! A prefix of a bucket as a [`Folder`]. A new file is a multipart upload, because its size is unknown.

use std::io::{self, Read, Write};
use std::path::Path;
use std::sync::Arc;

use object_store::path::Path as Key;
use object_store::{Error, ObjectStoreExt};
use synod_jobs::{JobError, Progress};
use tokio::runtime::Handle;

use super::Buckets;
use super::bucket::Bucket;
use super::multipart::{Identity, MultipartUpload};
use super::name::ObjectName;
use super::reading::ObjectReader;
use crate::stores::{Folder, NewFile};

struct BucketFolder {
    bucket: Arc<Bucket>,
    runtime: Handle,
    prefix: ObjectName,
}

struct NewObject {
    upload: MultipartUpload,
    /// The next part.
    buffer: Vec<u8>,
}

impl Buckets {
    pub(crate) fn folder(mut self, url: &str) -> io::Result<Box<dyn Folder>> {
        // A job repeats the task whose request has failed, but a backup would start from the beginning.
        self.limits.http.resends_unanswered = true;
        let prefix = ObjectName::parse_output(Path::new(url)).map_err(io::Error::other)?;
        let (bucket, runtime) = self.bucket(Path::new(url), &prefix).map_err(io::Error::other)?;
        Ok(Box::new(BucketFolder { bucket, runtime, prefix }))
    }
}

impl BucketFolder {
    fn run<T>(&self, request: impl Future<Output = Result<T, Error>>) -> io::Result<T> {
        let explain = |error| io::Error::other(self.bucket.job_error(&self.prefix.path(), &error));
        self.runtime.block_on(request).map_err(explain)
    }

    fn key(&self, name: &str) -> io::Result<Key> {
        self.prefix.beneath(name).map_err(io::Error::other)
    }
}

impl Folder for BucketFolder {
    fn list_after(&self, after: &str) -> io::Result<Vec<(String, u64)>> {
        let prefix = self.prefix.folder();
        let (mut listing, mut files) = (self.bucket.list(&prefix), Vec::new());
        listing.after = (!after.is_empty()).then(|| format!("{prefix}{after}"));
        while let Some(objects) = self.run(listing.next())? {
            files.extend(objects.into_iter().filter_map(|object| {
                let name = object.key.strip_prefix(&prefix).filter(|name| !name.contains('/'))?;
                Some((name.to_owned(), object.bytes))
            }));
        }
        Ok(files)
    }

    fn open(&self, name: &str) -> io::Result<(Box<dyn Read + Send>, u64)> {
        let found = self.run(self.bucket.head(self.key(name)?.as_ref()))?;
        let object = found.ok_or(io::ErrorKind::NotFound)?;
        let (source, bytes) = ((self.bucket.clone(), self.runtime.clone()), object.bytes);
        Ok((Box::new(ObjectReader::whole(source, self.prefix.path().join(name), object)), bytes))
    }

    fn create(&self, name: &str) -> io::Result<Box<dyn NewFile>> {
        let (store, key) = ((self.bucket.clone(), self.runtime.clone()), self.key(name)?);
        let upload = MultipartUpload::start(store, self.prefix.path(), key, Identity::new(None));
        Ok(Box::new(NewObject { upload: upload.map_err(JobError::into_io)?, buffer: Vec::new() }))
    }

    fn put(&self, name: &str, contents: Vec<u8>) -> io::Result<()> {
        self.run(self.bucket.client.put(&self.key(name)?, contents.into())).map(drop)
    }

    fn delete(&self, name: &str) -> io::Result<()> {
        self.run(self.bucket.client.delete(&self.key(name)?))
    }
}

impl NewObject {
    /// Parts grow, so that the 10,000 that S3 allows hold more than its largest object.
    fn part_bytes(&self) -> usize {
        FIRST_PART_BYTES << (self.upload.part_count() / PARTS_PER_SIZE).min(9)
    }

    fn send_part(&mut self) -> io::Result<()> {
        let part = std::mem::take(&mut self.buffer);
        self.upload.send(part, &Progress::new()).map_err(JobError::into_io)
    }
}

impl Write for NewObject {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.buffer.len() >= self.part_bytes() {
            self.send_part()?;
        }
        let taken = bytes.len().min(self.part_bytes() - self.buffer.len());
        self.buffer.extend_from_slice(&bytes[..taken]);
        Ok(taken)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl NewFile for NewObject {
    fn finish(mut self: Box<Self>) -> io::Result<()> {
        self.send_part()?;
        self.upload.complete(&Progress::new()).map_err(JobError::into_io)
    }
}

const FIRST_PART_BYTES: usize = 8 << 20;
const PARTS_PER_SIZE: usize = 1000;
