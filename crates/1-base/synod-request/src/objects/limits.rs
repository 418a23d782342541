//! Validates the paths and sizes of calls on objects.

use synod_base::Wire;

use super::{Attributes, ListObjects, ObjectCall, ObjectChange, ObjectQuery, Properties};
use crate::files::{FileError, MAX_CALL_BYTES, MAX_PAGE_ENTRIES, MAX_PATH_BYTES, check_path};

/// As in S3.
pub const MAX_PARTS: u32 = 10_000;

/// Accepts the path of a file or of a marker.
pub fn check_key(path: &str) -> Result<(), FileError> {
    check_path(path.strip_suffix('/').unwrap_or(path))
}

/// Limits the size of all properties of one object or bucket.
pub fn check_properties(properties: &Properties) -> Result<(), FileError> {
    check_limit(properties.to_bytes().len(), MAX_PROPERTY_BYTES, "bytes of metadata")
}

impl ObjectCall {
    /// Validates its paths and sizes.
    pub fn check(&self) -> Result<(), FileError> {
        match self {
            ObjectCall::Change(change) => check_change(change),
            ObjectCall::Query(query) => check_query(query),
        }
    }
}

fn check_change(change: &ObjectChange) -> Result<(), FileError> {
    match change {
        ObjectChange::CreateBucket(name)
        | ObjectChange::DeleteBucket(name)
        | ObjectChange::SetBucketProperty { name, .. } => check_bucket(name),
        ObjectChange::Begin(path)
        | ObjectChange::Hold(path)
        | ObjectChange::SetProperty { path, .. } => check_key(path),
        ObjectChange::Put { path, attributes, .. } => {
            check_key(path).and(check_attributes(attributes))
        }
        ObjectChange::Delete { paths, .. } => {
            check_limit(paths.len(), MAX_PAGE_ENTRIES as usize, "objects in one step")?;
            paths.iter().try_for_each(|path| check_key(path))
        }
        ObjectChange::Move { rename, .. } => {
            let prefix_bytes =
                (rename.from_prefix.len() + rename.to_prefix.len()) * rename.pairs.len();
            check_limit(prefix_bytes + rename.to_bytes().len(), MAX_CALL_BYTES, "bytes of paths")?;
            rename.paths().flatten().try_for_each(|path| check_key(&path))
        }
        ObjectChange::CreateMultipart { path, properties } => {
            check_key(path).and(check_properties(properties))
        }
        ObjectChange::PutPart { upload, number, attributes, .. } => {
            if !(1..=MAX_PARTS).contains(number) {
                return Err(FileError::Invalid(format!(
                    "parts are numbered from 1 to {MAX_PARTS}"
                )));
            }
            check_limit(
                attributes.to_bytes().len(),
                MAX_PART_ATTRIBUTE_BYTES,
                "bytes of metadata",
            )?;
            check_key(&upload.path)
        }
        ObjectChange::Complete { upload, parts, attributes, .. } => {
            if parts.is_empty() || !parts.is_sorted_by(|a, b| a.0 < b.0) {
                return Err(FileError::Invalid("an object needs parts, in ascending order".into()));
            }
            check_limit(parts.len(), MAX_PARTS as usize, "parts")?;
            check_key(&upload.path).and(check_attributes(attributes))
        }
        ObjectChange::AbortMultipart(own)
        | ObjectChange::RenewHold(own)
        | ObjectChange::Release(own) => check_key(&own.path),
        ObjectChange::Publish(publication) => publication.check(),
    }
}

fn check_query(query: &ObjectQuery) -> Result<(), FileError> {
    let check_text = |text: &str| check_limit(text.len(), MAX_PATH_BYTES + 1, "bytes of a path");
    match query {
        ObjectQuery::Bucket(name) => check_bucket(name),
        ObjectQuery::Buckets(after) => check_text(after),
        ObjectQuery::Head(path) | ObjectQuery::Open(path) => check_key(path),
        ObjectQuery::Held(own)
        | ObjectQuery::Multipart(own)
        | ObjectQuery::Parts { upload: own, .. } => check_key(&own.path),
        ObjectQuery::List(ListObjects { prefix, delimiter, after, limit }) => {
            check_limit(*limit as usize, MAX_PAGE_ENTRIES as usize, "entries on a page")?;
            check_text(prefix).and(check_text(delimiter)).and(check_text(after))
        }
        ObjectQuery::Multiparts { prefix, after, limit } => {
            // One more entry shows that a page is not the last.
            check_limit(*limit as usize, MAX_PAGE_ENTRIES as usize + 1, "entries on a page")?;
            check_text(prefix).and(after.iter().try_for_each(|own| check_text(&own.path)))
        }
    }
}

fn check_bucket(name: &str) -> Result<(), FileError> {
    if name.contains('/') {
        return Err(FileError::Invalid("the name of a bucket must not contain a slash".into()));
    }
    check_path(name)
}

fn check_attributes(attributes: &Attributes) -> Result<(), FileError> {
    check_limit(attributes.etag.len(), MAX_ETAG_BYTES, "bytes of an ETag")?;
    check_properties(&attributes.properties)
}

fn check_limit(amount: usize, limit: usize, unit: &str) -> Result<(), FileError> {
    if amount > limit {
        return Err(FileError::Invalid(format!("at most {limit} {unit} are allowed")));
    }
    Ok(())
}

const MAX_PROPERTY_BYTES: usize = 128 * 1024;
const MAX_PART_ATTRIBUTE_BYTES: usize = 1024;
const MAX_ETAG_BYTES: usize = 128;
