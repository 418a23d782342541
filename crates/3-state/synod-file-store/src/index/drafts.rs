//! Publishes the draft of a restored directory: all its files get their paths in one command, or none does.

use synod_request::files::{FileError, FileInfo, directory_prefix};
use synod_request::objects::property::LIFECYCLE;
use synod_request::objects::{
    Bucket, DRAFT_PREFIX, MAX_DRAFT_FILES, Publication, check_key, check_properties,
};

use super::failure::{Failure, separate};
use super::machine::key;
use super::objects::Description;
use super::{Index, top_directory};
use crate::records::Section;

/// Files with their new paths.
type Moves = Vec<(FileInfo, String)>;

impl Index {
    pub(super) fn publish_draft(
        &mut self,
        Publication { draft, file_count, keep_as, buckets }: Publication,
        now_ms: u64,
    ) -> Result<(), Failure> {
        let (prefix, target) = (draft.prefix(), &draft.target);
        let files = self.files_below(&prefix)?;
        // A later restore of the same directory removes the drafts that it finds.
        let anchor = self.file(&draft.anchor())?.filter(|_| files.len() as u64 == file_count);
        let anchor = anchor.ok_or_else(|| FileError::NotFound(prefix.clone()))?;
        let restored = moves(files, &prefix, target)?;
        let replaced = self.replaced_files(target, keep_as.as_deref())?;
        let buckets: Result<Vec<_>, _> =
            buckets.into_iter().map(|bucket| self.merged_bucket(bucket, now_ms)).collect();
        let buckets = buckets?;

        for (bucket, has_new_rules) in buckets {
            self.save_bucket(&bucket)?;
            if has_new_rules {
                self.restart_expiry(&bucket.name, now_ms);
            }
        }
        for (file, path) in replaced.into_iter().chain(restored) {
            let description: Option<Description> =
                self.records.get(Section::Descriptions, key(file.id))?;
            // Only a marker can still have the path.
            match self.file(&path)? {
                Some(_) => self.remove(&file)?,
                None => self.move_object(file, path.clone())?,
            }
            if description.is_some() {
                self.keep_bucket_of(&path)?;
            }
        }
        self.remove(&anchor)?;
        let drafts = directory_prefix(top_directory(&prefix).unwrap_or_default());
        if !self.records.has_prefix(Section::Files, &drafts)? {
            self.take_bucket(&drafts)?;
        }
        Ok(())
    }

    /// The files that must leave the target first. Without `keep_as`, it may have only markers.
    fn replaced_files(&self, target: &str, keep_as: Option<&str>) -> Result<Moves, Failure> {
        let Some(keep_as) = keep_as else {
            let is_file =
                |file: &FileInfo| !file.path.ends_with('/') && !file.path.starts_with(DRAFT_PREFIX);
            return match self.records.any_with_prefix(Section::Files, target, is_file)? {
                true => Err(FileError::Exists(target.into()).into()),
                false => Ok(Vec::new()),
            };
        };
        if self.records.has_prefix(Section::Files, keep_as)? {
            return Err(FileError::Exists(keep_as.into()).into());
        }
        Ok(moves(self.files_below(target)?, target, keep_as)?)
    }

    fn files_below(&self, prefix: &str) -> Result<Vec<FileInfo>, Failure> {
        let mut files = Vec::new();
        let has_too_many = self.records.any_with_prefix(Section::Files, prefix, |file| {
            files.push(FileInfo::clone(file));
            files.len() > MAX_DRAFT_FILES
        })?;
        if has_too_many {
            let why = format!("/{prefix} has more than {MAX_DRAFT_FILES} files");
            return Err(FileError::Invalid(why).into());
        }
        synod_base::sort::by(&mut files, |a, b| a.path.cmp(&b.path));
        Ok(files)
    }

    /// The bucket with the properties that it lacks, and whether it gets expiry rules.
    fn merged_bucket(&self, new: Bucket, now_ms: u64) -> Result<(Bucket, bool), Failure> {
        let Bucket { name, mut properties, .. } = new;
        let old = separate(self.bucket(&name))?.ok();
        let old = old.unwrap_or(Bucket { name, created_ms: now_ms, ..Bucket::default() });
        let has_new_rules =
            properties.contains_key(LIFECYCLE) && !old.properties.contains_key(LIFECYCLE);
        properties.extend(old.properties);
        check_properties(&properties)?;
        Ok((Bucket { properties, ..old }, has_new_rules))
    }
}

fn moves(files: Vec<FileInfo>, from: &str, to: &str) -> Result<Moves, FileError> {
    let with_path = |file: FileInfo| {
        let path = format!("{to}{}", &file.path[from.len()..]);
        check_key(&path).map(|()| (file, path))
    };
    files.into_iter().map(with_path).collect()
}
