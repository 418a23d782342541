//! Applies the changes to objects, and answers their queries. An object is a file with a [`Description`].

use std::collections::BTreeSet;

use bytes::Bytes;
use synod_base::{Wire, wire};
use synod_request::files::{Chunk, ContentId, FileError, FileInfo, Layout, Rename, Version};
use synod_request::objects::{
    Applied, Attributes, Contents, Expect, Object, ObjectChange, ObjectQuery,
};
use synod_storage::engine::EngineError;

use super::failure::{Failure, separate};
use super::machine::key;
use super::{Attempt, Index, listing};
use crate::records::{Records, Section};

/// It is stored by ID, so a rename keeps it.
pub(super) struct Description {
    pub attributes: Attributes,
    pub part_count: u32,
}

wire!(struct Description { attributes, part_count });

impl Index {
    pub(super) fn apply_once(
        &mut self,
        attempt: Attempt,
        change: ObjectChange,
    ) -> Result<Result<Applied, FileError>, EngineError> {
        if let Some(result) = self.receipts.find(&self.records, attempt)? {
            return Ok(result);
        }
        let mut new = Applied { id: ContentId(0), time_ms: attempt.now_ms, layout: attempt.layout };
        let result = separate(self.change(change, &mut new))?.and(Ok(new));
        self.receipts.add(&mut self.records, attempt, result.clone());
        Ok(result)
    }

    fn change(&mut self, change: ObjectChange, new: &mut Applied) -> Result<(), Failure> {
        match change {
            ObjectChange::CreateBucket(name) => self.create_bucket(name, new.time_ms)?,
            ObjectChange::SetBucketProperty { name, key, value } => {
                self.set_bucket_property(&name, key, value, new.time_ms)?
            }
            ObjectChange::SetProperty { path, key, value } => {
                self.set_property(self.existing(&path)?, key, value)?
            }
            ObjectChange::DeleteBucket(name) => self.delete_bucket(&name)?,
            ObjectChange::Begin(path) => {
                self.keep_bucket_of(&path)?;
                new.id = self.begin(path, new.layout)?.0;
            }
            ObjectChange::Put { path, contents, attributes, expect } => {
                let (old, size_bytes) = (self.expected(&path, &expect)?, contents.size_bytes());
                (new.id, new.layout) = self.take_contents(&path, contents, new.layout)?;
                let Applied { id, time_ms: modified_ms, layout } = *new;
                let file = FileInfo { path, id, size_bytes, modified_ms, layout };
                self.publish(old, &file, &Description { attributes, part_count: 0 })?;
            }
            ObjectChange::Delete { paths, expect } => {
                let mut files = Vec::new();
                for path in BTreeSet::from_iter(paths) {
                    files.extend(self.expected(&path, &expect)?);
                }
                files.iter().try_for_each(|file| self.remove(file))?;
            }
            ObjectChange::Move { rename, replaces } => self.move_objects(&rename, replaces)?,
            ObjectChange::Publish(publication) => self.publish_draft(publication, new.time_ms)?,
            ObjectChange::CreateMultipart { path, properties } => {
                new.id = self.create_multipart(path, properties, new.time_ms)?;
            }
            ObjectChange::PutPart { upload, number, contents, attributes } => {
                new.id = self.put_part(&upload, number, contents, attributes, *new)?;
            }
            ObjectChange::Complete { upload, parts, attributes, expect } => {
                let file = self.complete(upload, &parts, attributes, &expect, *new)?;
                *new = Applied { id: file.id, time_ms: file.modified_ms, layout: file.layout };
            }
            ObjectChange::AbortMultipart(upload) => {
                self.abort_multipart(&self.session(&upload)?)?
            }
            ObjectChange::Hold(path) => new.id = self.hold(self.existing(&path)?)?,
            ObjectChange::RenewHold(hold) => self.renew_hold(&hold)?,
            ObjectChange::Release(hold) => {
                let is_held = self.holds.file(&hold).is_some();
                self.abort_if(hold.id, |_| is_held)?;
            }
        }
        Ok(())
    }

    /// The file that a change to this path replaces, if the change is allowed.
    pub(super) fn expected(
        &mut self,
        path: &str,
        expect: &Expect,
    ) -> Result<Option<FileInfo>, Failure> {
        self.keep_bucket_of(path)?;
        let file = self.file(path)?;
        if *expect != Expect::Anything {
            let object = file.clone().map(|file| describe(&self.records, file)).transpose()?;
            expect.check(path, object.as_ref())?;
        }
        Ok(file)
    }

    /// The caller must give the ID an owner.
    pub(super) fn take_contents(
        &mut self,
        path: &str,
        contents: Contents,
        layout: Layout,
    ) -> Result<(ContentId, Layout), FileError> {
        match contents {
            Contents::Inline(chunk) => {
                let id = self.new_id();
                self.records.put(Section::Inline, key(id), &chunk);
                Ok((id, layout))
            }
            Contents::Uploaded { id, .. } => {
                let layout = self.upload(&Version { path: path.into(), id })?.layout;
                self.close_upload(id);
                Ok((id, layout))
            }
        }
    }

    pub(super) fn publish(
        &mut self,
        replaced: Option<FileInfo>,
        file: &FileInfo,
        description: &Description,
    ) -> Result<(), EngineError> {
        replaced.iter().try_for_each(|old| self.remove(old))?;
        self.put_counted(Section::Descriptions, &key(file.id), description);
        self.link(file);
        self.list_if_public(file, &description.attributes.properties);
        self.record_arrival(file.id);
        Ok(())
    }

    /// Frees the contents of a file that has neither a path nor a hold.
    pub(super) fn discard(&mut self, file: &FileInfo) -> Result<(), EngineError> {
        self.records.delete(Section::Inline, key(file.id));
        self.forget_arrival(file.id)?;
        match self.take_counted::<Description>(Section::Descriptions, &key(file.id))? {
            Some(own) if own.part_count > 0 => self.discard_parts(file.id)?,
            Some(_) if file.layout.is_inline(file.size_bytes) => {}
            // A plain inline file had an upload, so its client may also have written chunks.
            _ => self.add_garbage(file.id),
        }
        Ok(())
    }

    fn move_objects(&mut self, rename: &Rename, replaces: bool) -> Result<(), Failure> {
        let (mut seen, mut moves) = (BTreeSet::new(), Vec::new());
        for [from, to] in rename.paths() {
            let file = self.file(&from)?.ok_or_else(|| FileError::NotFound(from.clone()))?;
            let replaced = self.file(&to)?;
            if !seen.insert(from) || !seen.insert(to.clone()) {
                let why = format!("the move to {to:?} shares a path with itself or another one");
                return Err(FileError::Invalid(why).into());
            } else if replaced.is_some() && !replaces {
                return Err(FileError::Exists(to).into());
            }
            moves.push((file, to, replaced));
        }
        for (file, path, replaced) in moves {
            replaced.iter().try_for_each(|old| self.remove(old))?;
            self.move_object(file, path)?;
        }
        Ok(())
    }

    /// The path must be free.
    pub(super) fn move_object(&mut self, file: FileInfo, path: String) -> Result<(), Failure> {
        let file = self.relink(file, path)?;
        // S3 has no empty key. The record of a bucket keeps a top-level directory instead.
        if matches!(file.path.split_once('/'), Some((_, ""))) && file.size_bytes == 0 {
            self.keep_bucket_of(&file.path)?;
            self.remove(&file)?;
        }
        Ok(())
    }

    pub(super) fn query_objects(&self, query: ObjectQuery) -> Result<Bytes, Failure> {
        Ok(match query {
            ObjectQuery::Bucket(name) => success(self.bucket(&name)?),
            ObjectQuery::Buckets(after) => success(self.buckets(after)?),
            ObjectQuery::Head(path) => success(describe(&self.records, self.existing(&path)?)?),
            ObjectQuery::Open(path) => {
                let file = self.existing(&path)?;
                let inline: Option<Chunk> = self.records.get(Section::Inline, key(file.id))?;
                success((describe(&self.records, file)?, inline))
            }
            ObjectQuery::Held(hold) => success(describe(&self.records, self.readable(&hold)?)?),
            ObjectQuery::List(list) => {
                self.check_bucket_of(&list.prefix)?;
                success(listing::object_page(&self.records, &list)?)
            }
            ObjectQuery::Multipart(upload) => success(self.session(&upload)?.multipart),
            ObjectQuery::Multiparts { prefix, after, limit } => {
                self.check_bucket_of(&prefix)?;
                success(self.multiparts(&prefix, after, limit as usize)?)
            }
            ObjectQuery::Parts { upload, after } => success(self.parts(&upload, after)?),
        })
    }

    fn existing(&self, path: &str) -> Result<FileInfo, Failure> {
        match self.file(path)? {
            Some(file) => Ok(file),
            None => self.check_bucket_of(path).and(Err(FileError::NotFound(path.into()).into())),
        }
    }
}

pub(super) fn describe(records: &Records, file: FileInfo) -> Result<Object, EngineError> {
    Ok(match records.get(Section::Descriptions, key(file.id))? {
        Some(Description { attributes, part_count }) => Object { file, attributes, part_count },
        None => Object { attributes: Attributes::of_plain(&file), file, part_count: 0 },
    })
}

fn success(value: impl Wire) -> Bytes {
    Ok::<_, FileError>(value).to_bytes()
}
