//! The progress of each bucket's expiry rules. Nodes evaluate the rules, and propose steps.
//!
//! A step applies only to the state that its proposer has read, and deletes only objects that are still as it
//! has read them. So a new rule, a replacement or a changed tag always wins against a step in flight.

use std::sync::Arc;

use synod_base::{Wire, wire};
use synod_request::files::{ContentId, FileInfo, Version};
use synod_request::objects::property::TAGS;
use synod_request::objects::{ListObjects, Object};
use synod_storage::engine::EngineError;

use super::failure::separate;
use super::objects::describe;
use super::{Index, listing};
use crate::records::Section;

/// The state of a bucket with rules.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Expiry {
    /// New whenever the rules are set.
    pub rules: ContentId,
    /// The first `rules` since the bucket had none.
    pub first_rules: ContentId,
    /// The cluster time when those were set. Adding their age gives a date that follows no later jump.
    pub first_set_ms: u64,
    /// The index's uptime when the last scan began.
    pub scanned_ms: u64,
    /// During a scan: the number of the rules' current prefix, and the last path that was read in it.
    pub cursor: Option<(u32, String)>,
}

/// One page of a scan.
#[derive(Clone, Debug)]
pub struct ExpiryPage {
    /// Each has only its tags as properties, and comes with the ID that it ages by.
    pub objects: Vec<(Object, ContentId)>,
    pub next: Option<String>,
}

/// Advances a bucket's scan.
#[derive(Clone, Debug)]
pub struct ExpiryStep {
    pub bucket: String,
    pub from: Expiry,
    pub to: Expiry,
    /// As `IndexQuery::ExpiryPage` has returned them.
    pub objects: Vec<(Object, ContentId)>,
    pub multiparts: Vec<Version>,
}

wire!(struct Expiry { rules, first_rules, first_set_ms, scanned_ms, cursor });
wire!(struct ExpiryPage { objects, next });
wire!(struct ExpiryStep { bucket, from, to, objects, multiparts });

impl Index {
    /// A bucket that has rules keeps its date: scripts set them at every start, also under a wrong clock.
    pub(super) fn restart_expiry(&mut self, bucket: &str, now_ms: u64) {
        let (rules, cursor) = (self.new_id(), Some((0, String::new())));
        let scanned_ms = self.uptime.total_ms;
        let expiry = match self.expiries.get(bucket) {
            Some(old) => Expiry { rules, scanned_ms, cursor, ..*old },
            None => Expiry { rules, first_rules: rules, first_set_ms: now_ms, scanned_ms, cursor },
        };
        self.save_expiry(bucket, expiry);
    }

    pub(super) fn stop_expiry(&mut self, bucket: &str) {
        if Arc::make_mut(&mut self.expiries).remove(bucket).is_some() {
            self.records.delete(Section::Expiries, bucket);
        }
    }

    /// Returns whether the step was current.
    pub(super) fn advance_expiry(&mut self, step: ExpiryStep) -> Result<bool, EngineError> {
        if self.expiries.get(&step.bucket) != Some(&step.from) {
            return Ok(false);
        }
        for seen in step.objects {
            let Some(file) = self.file(&seen.0.file.path)? else { continue };
            let current = self.describe_for_expiry(file.clone())?;
            if current == seen {
                self.remove(&file)?;
            }
        }
        for upload in step.multiparts {
            if let Ok(session) = separate(self.session(&upload))? {
                self.abort_multipart(&session)?;
            }
        }
        self.save_expiry(&step.bucket, step.to);
        Ok(true)
    }

    pub(super) fn expiry_page(&self, list: &ListObjects) -> Result<ExpiryPage, EngineError> {
        let files = listing::page_with_markers(&self.records, list)?;
        let (mut page, mut bytes) = (ExpiryPage { objects: Vec::new(), next: files.next }, 0);
        for file in files.files {
            if bytes > MAX_PAGE_BYTES {
                page.next = page.objects.last().map(|(last, _)| last.file.path.clone());
                break;
            }
            let object = self.describe_for_expiry(file)?;
            bytes += object.to_bytes().len();
            page.objects.push(object);
        }
        Ok(page)
    }

    fn describe_for_expiry(&self, file: FileInfo) -> Result<(Object, ContentId), EngineError> {
        let arrival = self.arrival(file.id)?;
        let mut object = describe(&self.records, file)?;
        object.attributes.properties.retain(|name, _| name == TAGS);
        Ok((object, arrival))
    }

    fn save_expiry(&mut self, bucket: &str, expiry: Expiry) {
        self.records.put(Section::Expiries, bucket, &(bucket.to_owned(), expiry.clone()));
        Arc::make_mut(&mut self.expiries).insert(bucket.into(), expiry);
    }
}

const MAX_PAGE_BYTES: usize = 512 * 1024;
