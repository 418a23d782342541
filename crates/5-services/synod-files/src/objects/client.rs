//! [`Objects`]: the operations on buckets, whole objects and multipart uploads.

use synod_base::Wire;

use super::{
    Applied, Attributes, Bucket, BucketPage, Expect, ListObjects, Multipart, Object, ObjectCall,
    ObjectChange, ObjectPage, ObjectQuery, Part, Properties, Publication, Writer,
};
use crate::{FileError, FileInfo, Files, MAX_PAGE_ENTRIES, Rename, Version};

/// A client for objects. Every call on a path fails with `NoBucket` if its bucket does not exist.
#[derive(Clone, Debug)]
pub struct Objects {
    pub(crate) files: Files,
}

impl Objects {
    /// Fails with `Exists`, also for a directory of plain files.
    pub async fn create_bucket(&self, name: &str) -> Result<(), FileError> {
        self.change(ObjectChange::CreateBucket(name.into())).await.map(drop)
    }

    /// The bucket with its properties.
    pub async fn bucket(&self, name: &str) -> Result<Bucket, FileError> {
        self.query(ObjectQuery::Bucket(name.into())).await
    }

    /// The buckets that the user may use, by name and without their properties.
    pub async fn buckets(&self) -> Result<Vec<Bucket>, FileError> {
        let (mut next, mut all) = (Some(String::new()), Vec::new());
        while let Some(after) = next {
            let page: BucketPage = self.query(ObjectQuery::Buckets(after)).await?;
            all.extend(page.buckets);
            next = page.next;
        }
        synod_base::sort::by_key(&mut all, |bucket| bucket.name.clone());
        Ok(all)
    }

    /// `None` removes the property.
    pub async fn set_bucket_property(
        &self,
        name: &str,
        key: &str,
        value: Option<String>,
    ) -> Result<(), FileError> {
        let (name, key) = (name.into(), key.into());
        self.change(ObjectChange::SetBucketProperty { name, key, value }).await.map(drop)
    }

    /// Fails with `Exists` unless the bucket is empty. It aborts the bucket's multipart uploads.
    pub async fn delete_bucket(&self, name: &str) -> Result<(), FileError> {
        self.change(ObjectChange::DeleteBucket(name.into())).await.map(drop)
    }

    /// The current version of an object.
    pub async fn head(&self, path: &str) -> Result<Object, FileError> {
        self.query(ObjectQuery::Head(path.into())).await
    }

    /// Changes one property of the current version. `None` removes it.
    pub async fn set_property(
        &self,
        path: &str,
        key: &str,
        value: Option<String>,
    ) -> Result<(), FileError> {
        let (path, key) = (path.into(), key.into());
        self.change(ObjectChange::SetProperty { path, key, value }).await.map(drop)
    }

    /// One page of a listing.
    pub async fn list(&self, list: ListObjects) -> Result<ObjectPage, FileError> {
        self.query(ObjectQuery::List(list)).await
    }

    /// Removes up to a page of objects in one step. They need not exist.
    pub async fn delete(&self, paths: Vec<String>) -> Result<(), FileError> {
        self.change(ObjectChange::Delete { paths, expect: Expect::Anything }).await.map(drop)
    }

    /// Removes an object if it is as expected.
    pub async fn delete_if(&self, path: &str, expect: Expect) -> Result<(), FileError> {
        self.change(ObjectChange::Delete { paths: vec![path.into()], expect }).await.map(drop)
    }

    /// Moves objects in one step, with their attributes.
    pub async fn rename(&self, rename: Rename, replaces: bool) -> Result<(), FileError> {
        self.change(ObjectChange::Move { rename, replaces }).await.map(drop)
    }

    /// Fails with `Exists` if the target is in use, and with `NotFound` if the draft is incomplete.
    pub async fn publish(&self, publication: Publication) -> Result<(), FileError> {
        self.change(ObjectChange::Publish(publication)).await.map(drop)
    }

    /// For an object or one of its parts. It sends nothing yet.
    #[must_use]
    pub fn writer(&self, path: &str) -> Writer {
        Writer::new(self.clone(), path.into())
    }

    /// Opens a multipart upload, which any process may continue.
    pub async fn create_multipart(
        &self,
        path: &str,
        properties: Properties,
    ) -> Result<Version, FileError> {
        let new = self.change(ObjectChange::CreateMultipart { path: path.into(), properties });
        Ok(Version { path: path.into(), id: new.await?.id })
    }

    /// Fails with `UploadClosed` unless the upload is open.
    pub async fn multipart(&self, upload: &Version) -> Result<Multipart, FileError> {
        self.query(ObjectQuery::Multipart(upload.clone())).await
    }

    /// Open uploads by path and ID, without their properties.
    pub async fn multiparts(
        &self,
        prefix: &str,
        after: Option<Version>,
        limit: u32,
    ) -> Result<Vec<Multipart>, FileError> {
        self.query(ObjectQuery::Multiparts { prefix: prefix.into(), after, limit }).await
    }

    /// All parts of an open upload or of a current object, by number.
    pub async fn parts(&self, upload: &Version) -> Result<Vec<Part>, FileError> {
        let mut all = Vec::<Part>::new();
        loop {
            let (upload, after) = (upload.clone(), all.last().map_or(0, |last| last.number));
            let page: Vec<Part> = self.query(ObjectQuery::Parts { upload, after }).await?;
            let is_last = page.len() < MAX_PAGE_ENTRIES as usize;
            all.extend(page);
            if is_last {
                return Ok(all);
            }
        }
    }

    /// Makes an object of these parts, and discards the others. It can be repeated while that is current.
    pub async fn complete(
        &self,
        upload: &Version,
        parts: &[Part],
        attributes: Attributes,
        expect: Expect,
    ) -> Result<Object, FileError> {
        let new = self.change(ObjectChange::Complete {
            upload: upload.clone(),
            parts: parts.iter().map(|part| (part.number, part.id)).collect(),
            attributes: attributes.clone(),
            expect,
        });
        let size_bytes = parts.iter().map(|part| part.size_bytes).sum();
        let file = new_file(upload.path.clone(), size_bytes, new.await?);
        // After a repetition, the attributes are those of the first call.
        let stored = self.head(&upload.path).await.ok().filter(|own| own.file == file);
        Ok(stored.unwrap_or(Object { file, attributes, part_count: parts.len() as u32 }))
    }

    /// Discards an open upload with its parts.
    pub async fn abort_multipart(&self, upload: &Version) -> Result<(), FileError> {
        self.change(ObjectChange::AbortMultipart(upload.clone())).await.map(drop)
    }

    pub(super) async fn change(&self, change: ObjectChange) -> Result<Applied, FileError> {
        self.files.call_objects(ObjectCall::Change(change)).await
    }

    pub(super) async fn query<T: Wire>(&self, query: ObjectQuery) -> Result<T, FileError> {
        self.files.call_objects(ObjectCall::Query(query)).await
    }
}

pub(super) fn new_file(path: String, size_bytes: u64, new: Applied) -> FileInfo {
    FileInfo { path, id: new.id, size_bytes, modified_ms: new.time_ms, layout: new.layout }
}
