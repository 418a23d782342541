//! A bucket as all else here sees it: its keys are any text, and who asks may have rights for a part of it.
//!
//! Who may not list a whole bucket is told "forbidden", and not "there is none", of an object that does
//! not exist, also where it may read and write. So a refusal alone says nothing about what is there:
//! [`Bucket::find`] asks again by a listing of the folder, which such a right usually is for.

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
    /// Whether the variables name a key. Otherwise the machine is asked for one.
    pub has_key: bool,
}

/// What a store says about an object.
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

    /// Whether it only stands for a folder that somebody has made: consoles and file systems over objects
    /// write such. It holds nothing, and a folder with nothing else in it is empty.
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

    /// The same for one that may not be there. [`Error::PermissionDenied`] if that cannot be known.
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

    /// What one request says about an object, if it is there.
    pub(super) async fn head(&self, key: &str) -> Result<Option<Object>, Error> {
        let head = GetOptions { head: true, ..GetOptions::default() };
        let found = self.find(key, head).await?;
        Ok(found.map(|found| Object::of(key.to_owned(), &found.meta)))
    }

    async fn is_listed(&self, key: &str) -> Result<bool, Error> {
        let folder = &key[..key.rfind('/').map_or(0, |slash| slash + 1)];
        let mut before = key.to_owned();
        before.pop();
        // The next one in order, or almost.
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

    /// What a person should read.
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
            // Without a key the client asks the machine it runs on, as those that are rented have one.
            _ if !self.has_key => {
                let hint = "AWS_ACCESS_KEY_ID is not set and no instance credentials are available";
                (format!("the object store request failed ({hint}): {text}"), false)
            }
            _ => (format!("the object store request failed: {text}"), false),
        };
        JobError::Store { name: name.to_owned(), what, permanent }
    }
}

/// Whether somebody may not do what was asked for.
pub(super) fn is_denied(error: &Error) -> bool {
    match error {
        Error::PermissionDenied { .. } | Error::Unauthenticated { .. } => true,
        // Of listings the client keeps the status in its text alone. Objects are removed together, and the
        // answer has a code for each.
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
    after: Option<String>,
    /// What the next page is asked for by; `None` behind the last one.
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
