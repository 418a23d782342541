//! Changes the properties of stored objects, and tracks which objects are public.

use std::collections::BTreeMap;

use synod_base::wire;
use synod_request::files::{FileInfo, directory_prefix};
use synod_request::objects::property::{ACL, OWNERSHIP, POLICY, PUBLIC_ACCESS_BLOCK};
use synod_request::objects::{Bucket, Object, Properties, check_properties};
use synod_storage::engine::EngineError;

use super::failure::Failure;
use super::machine::key;
use super::objects::{Description, describe};
use super::{Index, top_directory};
use crate::records::{Section, end_of};

/// What operators are told about a bucket that is public in some way, or has expiry rules.
#[derive(Clone, Debug, Default)]
pub struct BucketReport {
    /// Its policy and ACL, and the settings that limit them.
    pub properties: Properties,
    /// The first paths that have an ACL.
    pub public_objects: Vec<String>,
    pub has_more_public_objects: bool,
    pub expiry_time_ms: Option<u64>,
}

wire!(struct BucketReport { properties, public_objects, has_more_public_objects, expiry_time_ms });

impl Index {
    pub(super) fn set_property(
        &mut self,
        file: FileInfo,
        name: String,
        value: Option<String>,
    ) -> Result<(), Failure> {
        let mut object = describe(&self.records, file)?;
        match value {
            Some(value) => object.attributes.properties.insert(name, value),
            None => object.attributes.properties.remove(&name),
        };
        check_properties(&object.attributes.properties)?;
        self.unlist_public(&object.file)?;
        self.list_if_public(&object.file, &object.attributes.properties);
        Ok(self.save_description(object)?)
    }

    /// Gives a file another path, which must be free.
    ///
    /// A public ACL does not pass a block in either direction: it would open the new bucket, or publish a
    /// file that the old one has kept private.
    pub(super) fn relink(&mut self, file: FileInfo, path: String) -> Result<FileInfo, EngineError> {
        self.unlink(&file);
        let is_public = self.unlist_public(&file)?;
        let loses_acl = is_public
            && top_directory(&file.path) != top_directory(&path)
            && (self.blocks_acls(&file.path)? || self.blocks_acls(&path)?);
        let file = FileInfo { path, ..file };
        if loses_acl {
            let mut object = describe(&self.records, file.clone())?;
            object.attributes.properties.remove(ACL);
            self.save_description(object)?;
        } else if is_public {
            self.put_counted(Section::Public, file.path.as_bytes(), &file.path);
        }
        self.link(&file);
        self.record_arrival(file.id);
        Ok(file)
    }

    /// Whether the path's bucket has `BlockPublicAcls` or `IgnorePublicAcls`.
    fn blocks_acls(&self, path: &str) -> Result<bool, EngineError> {
        let Some(name) = top_directory(path) else { return Ok(false) };
        let bucket: Option<Bucket> = self.records.get(Section::Buckets, directory_prefix(name))?;
        let block = bucket.and_then(|mut own| own.properties.remove(PUBLIC_ACCESS_BLOCK));
        Ok(block.is_some_and(|options| options.contains("PublicAcls")))
    }

    pub(super) fn list_if_public(&mut self, file: &FileInfo, properties: &Properties) {
        if properties.contains_key(ACL) {
            self.put_counted(Section::Public, file.path.as_bytes(), &file.path);
        }
    }

    /// Returns whether it was listed.
    pub(super) fn unlist_public(&mut self, file: &FileInfo) -> Result<bool, EngineError> {
        Ok(self.take_counted::<String>(Section::Public, file.path.as_bytes())?.is_some())
    }

    pub(super) fn has_acls(&self, bucket: &str) -> Result<bool, Failure> {
        Ok(self.bucket(bucket)?.properties.contains_key(ACL)
            || self.records.has_prefix(Section::Public, &directory_prefix(bucket))?)
    }

    fn save_description(&mut self, object: Object) -> Result<(), EngineError> {
        let Object { file, attributes, part_count } = object;
        let old = self.take_counted::<Description>(Section::Descriptions, &key(file.id))?;
        if old.is_none() && file.layout.is_inline(file.size_bytes) {
            // Its upload may have left chunks, which `discard` expects only of a plain file.
            self.add_garbage(file.id);
        }
        self.put_counted(
            Section::Descriptions,
            &key(file.id),
            &Description { attributes, part_count },
        );
        Ok(())
    }

    /// The next reports, by the bucket's directory with its slash. Empty after the last one.
    pub(super) fn reports(
        &self,
        after: &str,
    ) -> Result<BTreeMap<String, BucketReport>, EngineError> {
        let mut all = BTreeMap::<String, BucketReport>::new();
        let mut from = if after.is_empty() { Vec::new() } else { end_of(after) };
        self.records.scan(
            Section::Buckets,
            &from,
            None,
            |Bucket { name, mut properties, .. }| {
                properties.retain(|name, _| {
                    [ACL, OWNERSHIP, POLICY, PUBLIC_ACCESS_BLOCK].contains(&name.as_str())
                });
                if !properties.is_empty() || self.expiries.contains_key(&name) {
                    let report = BucketReport { properties, ..BucketReport::default() };
                    all.insert(directory_prefix(&name), report);
                }
                all.len() < REPORTS_PER_PAGE
            },
        )?;
        for (directory, report) in &mut all {
            if let Some(own) = self.expiries.get(directory.trim_end_matches('/')) {
                report.expiry_time_ms = Some(own.first_set_ms + self.age_ms(own.first_rules)?);
            }
        }
        for _ in 0..REPORTS_PER_PAGE {
            let mut paths = Vec::<String>::new();
            self.records.scan(Section::Public, &from, None, |path: String| {
                // S3 does not reach a file in the root.
                paths.extend(path.contains('/').then_some(path));
                paths.len() <= PATHS_PER_REPORT
            })?;
            let Some(bucket) = paths.first().and_then(|path| top_directory(path)) else { break };
            let directory = directory_prefix(bucket);
            paths.retain(|path| path.starts_with(&directory));
            from = end_of(&directory);
            let report = all.entry(directory).or_default();
            report.has_more_public_objects = paths.len() > PATHS_PER_REPORT;
            paths.truncate(PATHS_PER_REPORT);
            report.public_objects = paths;
        }
        while all.len() > REPORTS_PER_PAGE {
            all.pop_last();
        }
        Ok(all)
    }
}

const REPORTS_PER_PAGE: usize = 50;
const PATHS_PER_REPORT: usize = 5;
