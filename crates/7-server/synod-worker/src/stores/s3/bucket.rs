//! A bucket client that supports arbitrary keys, and credentials limited to part of the bucket.
//!
//! Without permission to list the whole bucket, S3 responds "forbidden" instead of "not found" for a missing
//! object, even where reads and writes are allowed. So after a denial [`Bucket::find`] lists the object's
//! folder, which such credentials usually permit.

use std::path::Path;

use object_store::aws::AmazonS3;
use object_store::list::{PaginatedListOptions, PaginatedListStore};
use object_store::{Error, GetOptions, GetResult, ObjectMeta, ObjectStore};
use synod_jobs::JobError;

use super::keys;

/// One bucket, and the client that asks for what is in it.
#[derive(Debug)]
pub(super) struct Bucket {
    pub client: AmazonS3,
    /// Whether the environment has an access key. Otherwise instance credentials are used.
    pub has_key: bool,
}

/// An object's metadata.
#[derive(Clone, Debug)]
pub(super) struct Object {
    pub key: String,
    pub bytes: u64,
    /// Seconds and nanoseconds since 1970.
    pub modified: (i64, i64),
    pub e_tag: Option<String>,
}

impl Object {
    fn of(key: String, meta: &ObjectMeta) -> Object {
        let modified = meta.last_modified;
        Object {
            key,
            bytes: meta.size,
            modified: (modified.timestamp(), modified.timestamp_subsec_nanos().into()),
            e_tag: meta.e_tag.clone(),
        }
    }

    /// Whether this is an empty folder placeholder, as consoles and S3 file systems create. A folder that
    /// contains nothing else counts as empty.
    pub(super) fn is_folder_marker(&self) -> bool {
        self.bytes == 0 && (self.key.ends_with('/') || self.key.ends_with("_$folder$"))
    }
}

impl Bucket {
    /// Asks for an object, or a part of it.
    pub(super) async fn get(&self, key: &str, options: GetOptions) -> Result<GetResult, Error> {
        let (path, options) = keys::ask_for(key, options);
        self.client.get_opts(&path, options).await
    }

    /// Like `get`, but `None` for a missing object. [`Error::PermissionDenied`] if that cannot be determined.
    pub(super) async fn find(
        &self,
        key: &str,
        options: GetOptions,
    ) -> Result<Option<GetResult>, Error> {
        match self.get(key, options).await {
            Ok(found) => Ok(Some(found)),
            Err(Error::NotFound { .. }) => Ok(None),
            Err(denied @ Error::PermissionDenied { .. }) => match self.is_listed(key).await {
                Ok(false) => Ok(None),
                Ok(true) | Err(_) => Err(denied),
            },
            Err(error) => Err(error),
        }
    }

    /// An object's metadata, if it exists.
    pub(super) async fn head(&self, key: &str) -> Result<Option<Object>, Error> {
        let head = GetOptions { head: true, ..GetOptions::default() };
        let found = self.find(key, head).await?;
        Ok(found.map(|found| Object::of(key.to_owned(), &found.meta)))
    }

    async fn is_listed(&self, key: &str) -> Result<bool, Error> {
        let folder = &key[..key.rfind('/').map_or(0, |slash| slash + 1)];
        let mut before = key.to_owned();
        before.pop();
        // Start the listing shortly before the key.
        let mut listing = self.list(folder);
        listing.after = Some(before).filter(|before| before.len() > folder.len());
        while let Some(objects) = listing.next().await? {
            if let Some(object) = objects.iter().find(|object| *object.key >= *key) {
                return Ok(object.key == key);
            }
        }
        Ok(false)
    }

    /// All objects whose keys begin with `prefix`, in order.
    pub(super) fn list(&self, prefix: &str) -> Listing<'_> {
        Listing { bucket: self, prefix: prefix.to_owned(), after: None, page: Some(None) }
    }

    /// Converts a store error into a user-facing one.
    pub(super) fn job_error(&self, name: &Path, error: &Error) -> JobError {
        let text = error.to_string();
        let denied = "access denied: check AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, and the \
                      permissions of that access key";
        let (what, permanent) = match error {
            _ if text.contains("NoSuchBucket") => ("the bucket does not exist".to_owned(), true),
            _ if is_denied(error) => (denied.to_owned(), true),
            Error::Precondition { .. } => {
                let what = "its ETag changed".to_owned();
                return JobError::InputChanged { path: name.to_owned(), what };
            }
            // Without an access key, the client tries the credentials of a cloud instance.
            _ if !self.has_key => {
                let hint = "AWS_ACCESS_KEY_ID is not set and no instance credentials are available";
                (format!("the object store request failed ({hint}): {text}"), false)
            }
            _ => (format!("the object store request failed: {text}"), false),
        };
        JobError::Store { name: name.to_owned(), what, permanent }
    }
}

/// Whether the error means that access was denied.
pub(super) fn is_denied(error: &Error) -> bool {
    match error {
        Error::PermissionDenied { .. } | Error::Unauthenticated { .. } => true,
        // For listings, the status appears only in the error text. Bulk deletes have an error code for each
        // object.
        error => {
            let text = error.to_string();
            text.contains("status code: 403") || text.contains("(code: AccessDenied)")
        }
    }
}

/// A listing, page by page.
pub(super) struct Listing<'a> {
    bucket: &'a Bucket,
    prefix: String,
    pub(super) after: Option<String>,
    /// The token for the next page; `None` after the last page.
    page: Option<Option<String>>,
}

impl Listing<'_> {
    /// The next objects, a thousand at most.
    pub(super) async fn next(&mut self) -> Result<Option<Vec<Object>>, Error> {
        let Some(page_token) = self.page.take() else { return Ok(None) };
        let options = PaginatedListOptions {
            page_token,
            offset: self.after.clone(),
            ..PaginatedListOptions::default()
        };
        let prefix = Some(self.prefix.as_str()).filter(|prefix| !prefix.is_empty());
        let mut page = self.bucket.client.list_paginated(prefix, options).await?;
        let keys = keys::take_listed(&mut page.result.extensions);
        assert_eq!(keys.len(), page.result.objects.len(), "each object has a key");
        self.page = page.page_token.map(Some);
        let objects = keys.into_iter().zip(&page.result.objects);
        Ok(Some(objects.map(|(key, meta)| Object::of(key, meta)).collect()))
    }
}
