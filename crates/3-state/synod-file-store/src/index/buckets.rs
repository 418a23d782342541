//! Buckets are top-level directories. A record, named like the directory, keeps one while it is empty.

use std::collections::BTreeMap;

use synod_request::files::{FileError, List, MAX_PAGE_ENTRIES, directory_prefix};
use synod_request::objects::property::LIFECYCLE;
use synod_request::objects::{Bucket, BucketPage, DRAFT_PREFIX, Properties, check_properties};
use synod_storage::engine::EngineError;

use super::failure::{Failure, separate};
use super::{Index, listing, top_directory};
use crate::records::Section;

impl Index {
    pub(super) fn create_bucket(&mut self, name: String, created_ms: u64) -> Result<(), Failure> {
        if separate(self.bucket(&name))?.is_ok() {
            return Err(FileError::Exists(name).into());
        }
        Ok(self.save_bucket(&Bucket { name, created_ms, properties: Properties::new() })?)
    }

    pub(super) fn set_bucket_property(
        &mut self,
        name: &str,
        key: String,
        value: Option<String>,
        now_ms: u64,
    ) -> Result<(), Failure> {
        let (mut bucket, changes_rules) = (self.bucket(name)?, key == LIFECYCLE);
        match value {
            Some(value) => bucket.properties.insert(key, value),
            None => bucket.properties.remove(&key),
        };
        check_properties(&bucket.properties)?;
        if changes_rules && bucket.properties.contains_key(LIFECYCLE) {
            self.restart_expiry(name, now_ms);
        } else if changes_rules {
            self.stop_expiry(name);
        }
        Ok(self.save_bucket(&bucket)?)
    }

    pub(super) fn delete_bucket(&mut self, name: &str) -> Result<(), Failure> {
        let prefix = directory_prefix(name);
        if self.records.has_prefix(Section::Files, &prefix)? {
            return Err(FileError::Exists(prefix).into());
        }
        self.take_bucket(&prefix)?.ok_or_else(|| FileError::NoBucket(name.into()))?;
        self.stop_expiry(name);
        Ok(self.abort_multiparts_below(&prefix)?)
    }

    /// Gives a directory of plain files a record, so that it does not vanish with its last object. The
    /// directory of a draft must vanish, because no listing would show its record.
    pub(super) fn keep_bucket_of(&mut self, path: &str) -> Result<(), Failure> {
        if path.starts_with(DRAFT_PREFIX) {
            return self.check_bucket_of(path);
        }
        if let Some(name) = top_directory(path)
            && self.records.get::<Bucket>(Section::Buckets, directory_prefix(name))?.is_none()
        {
            self.save_bucket(&self.bucket(name)?)?;
        }
        Ok(())
    }

    pub(super) fn save_bucket(&mut self, bucket: &Bucket) -> Result<(), EngineError> {
        let name = directory_prefix(&bucket.name);
        self.take_bucket(&name)?;
        self.put_counted(Section::Buckets, name.as_bytes(), bucket);
        self.directories.update_bucket(bucket, u64::saturating_add);
        Ok(())
    }

    /// Removes the record of the bucket with this directory, if there is one.
    pub(super) fn take_bucket(&mut self, directory: &str) -> Result<Option<Bucket>, EngineError> {
        let bucket = self.take_counted::<Bucket>(Section::Buckets, directory.as_bytes())?;
        Ok(bucket.inspect(|bucket| self.directories.update_bucket(bucket, u64::saturating_sub)))
    }

    pub(super) fn check_bucket_of(&self, path: &str) -> Result<(), Failure> {
        top_directory(path).map_or(Ok(()), |name| self.bucket(name).map(drop))
    }

    pub(super) fn bucket(&self, name: &str) -> Result<Bucket, Failure> {
        let prefix = directory_prefix(name);
        match self.records.get(Section::Buckets, &prefix)? {
            Some(bucket) => Ok(bucket),
            None if self.records.has_prefix(Section::Files, &prefix)? => Ok(unrecorded(name)),
            None => Err(FileError::NoBucket(name.into()).into()),
        }
    }

    /// Merges a page of the root directory with one of records, up to where the first of them ends.
    pub(super) fn buckets(&self, after: String) -> Result<BucketPage, EngineError> {
        let (from, mut all) = ([after.as_bytes(), &[0]].concat(), BTreeMap::new());
        self.records.scan(Section::Buckets, &from, None, |own: Bucket| {
            all.insert(
                directory_prefix(&own.name),
                Bucket { properties: Properties::new(), ..own },
            );
            all.len() < MAX_PAGE_ENTRIES as usize
        })?;
        let end_of_records = all.keys().nth(MAX_PAGE_ENTRIES as usize - 1).cloned();
        let root = listing::page(&self.records, &List { after, ..List::children("") })?;
        for directory in root.directories {
            all.entry(directory).or_insert_with_key(|own| unrecorded(own.trim_end_matches('/')));
        }
        let next = end_of_records.into_iter().chain(root.next).min();
        all.retain(|directory, _| next.as_ref().is_none_or(|last| directory <= last));
        all.retain(|directory, _| !directory.starts_with(DRAFT_PREFIX));
        Ok(BucketPage { buckets: all.into_values().collect(), next })
    }
}

fn unrecorded(name: &str) -> Bucket {
    Bucket { name: name.into(), ..Bucket::default() }
}
