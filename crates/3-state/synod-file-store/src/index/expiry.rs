//! The progress of each bucket's expiry rules. Nodes evaluate the rules, and propose steps.
//!
//! A step applies only to the state that its proposer has read, and deletes only objects that are still as it
//! has read them. So a new rule, a replacement or a changed tag always wins against a step in flight.

use std::sync::Arc;

use synod_base::{Wire, wire};
use synod_request::files::{ContentId, FileInfo, Version};
use synod_request::objects::property::{ARRIVAL, TAGS};
use synod_request::objects::{ListObjects, Object, ObjectPage};
use synod_storage::engine::EngineError;

use super::failure::separate;
use super::objects::describe;
use super::pieces::key_in;
use super::{Index, listing, top_directory};
use crate::records::Section;

/// The state of a bucket with rules.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Expiry {
    /// New whenever the rules are set.
    pub rules: ContentId,
    /// The bucket's own time, which does not follow a jump of the cluster time.
    pub time_ms: u64,
    /// How far that was behind the cluster time.
    pub lag_ms: u64,
    /// The first `rules` since the bucket had none. Times of different epochs cannot be compared.
    pub epoch: ContentId,
    /// During a scan: the number of the rules' current prefix, and the last path that was read in it.
    pub cursor: Option<(u32, String)>,
}

/// Advances a bucket's time and scan.
#[derive(Clone, Debug)]
pub struct ExpiryStep {
    pub bucket: String,
    pub from: Expiry,
    pub to: Expiry,
    /// It covers over an hour. Objects that arrived during it age from its end: their clock may have lagged.
    pub is_long: bool,
    /// As `IndexQuery::ExpiryPage` has returned them.
    pub objects: Vec<Object>,
    pub multiparts: Vec<Version>,
}

wire!(struct Expiry { rules, time_ms, lag_ms, epoch, cursor });
wire!(struct ExpiryStep { bucket, from, to, is_long, objects, multiparts });

impl Index {
    /// A bucket that has rules keeps its time: scripts set them at every start, also under a wrong clock.
    pub(super) fn restart_expiry(&mut self, bucket: &str, time_ms: u64) {
        let (rules, cursor) = (self.new_id(), Some((0, String::new())));
        let expiry = match self.expiries.get(bucket) {
            Some(old) => Expiry { rules, cursor, ..*old },
            None => Expiry { rules, time_ms, lag_ms: 0, epoch: rules, cursor },
        };
        self.save_expiry(bucket, expiry);
    }

    pub(super) fn stop_expiry(&mut self, bucket: &str) -> Result<(), EngineError> {
        if let Some(Expiry { epoch, .. }) = Arc::make_mut(&mut self.expiries).remove(bucket) {
            self.records.delete(Section::Expiries, bucket);
            for (_, to_ms) in self.long_steps_after(epoch, 0)? {
                self.records.delete(Section::LongSteps, key_in(epoch, to_ms));
            }
        }
        Ok(())
    }

    /// Returns whether the step was current.
    pub(super) fn advance_expiry(&mut self, step: ExpiryStep) -> Result<bool, EngineError> {
        if self.expiries.get(&step.bucket) != Some(&step.from) {
            return Ok(false);
        }
        if step.is_long {
            let times = (step.from.time_ms, step.to.time_ms);
            self.records.put(Section::LongSteps, key_in(step.to.epoch, step.to.time_ms), &times);
        }
        for seen in step.objects {
            let Some(file) = self.file(&seen.file.path)? else { continue };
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

    pub(super) fn expiry_page(&self, list: &ListObjects) -> Result<ObjectPage, EngineError> {
        let files = listing::page_with_markers(&self.records, list)?;
        let (mut page, mut bytes) = (ObjectPage { next: files.next, ..ObjectPage::default() }, 0);
        for file in files.files {
            if bytes > MAX_PAGE_BYTES {
                page.next = page.objects.last().map(|last| last.file.path.clone());
                break;
            }
            let object = self.describe_for_expiry(file)?;
            bytes += object.to_bytes().len();
            page.objects.push(object);
        }
        Ok(page)
    }

    /// Its modification time is in the bucket's time, if that is known.
    fn describe_for_expiry(&self, file: FileInfo) -> Result<Object, EngineError> {
        let mut object = describe(&self.records, file)?;
        object.attributes.properties.retain(|name, _| name == TAGS || name == ARRIVAL);
        let expiry = top_directory(&object.file.path).and_then(|name| self.expiries.get(name));
        if let Some((expiry, arrival)) = expiry.zip(object.attributes.properties.get(ARRIVAL))
            && let Some(Ok(time_ms)) =
                arrival.strip_suffix(&format!(" {}", expiry.epoch.0)).map(str::parse::<u64>)
        {
            object.file.modified_ms = time_ms;
        }
        if let Some(expiry) = expiry {
            let steps = self.long_steps_after(expiry.epoch, object.file.modified_ms)?;
            if let Some(&(from_ms, to_ms)) = steps.first()
                && from_ms <= object.file.modified_ms
            {
                object.file.modified_ms = to_ms;
            }
        }
        Ok(object)
    }

    /// The start and end of each long step that ends after this time, in order.
    fn long_steps_after(
        &self,
        epoch: ContentId,
        time_ms: u64,
    ) -> Result<Vec<(u64, u64)>, EngineError> {
        let from = key_in(epoch, time_ms.min(u64::MAX - 1) + 1);
        self.records.range(Section::LongSteps, &from, &key_in(epoch, u64::MAX))
    }

    fn save_expiry(&mut self, bucket: &str, expiry: Expiry) {
        self.records.put(Section::Expiries, bucket, &(bucket.to_owned(), expiry.clone()));
        Arc::make_mut(&mut self.expiries).insert(bucket.into(), expiry);
    }
}

const MAX_PAGE_BYTES: usize = 512 * 1024;
