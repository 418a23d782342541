//! The client of expiry rules. It changes objects just when they are due, while a host's clock is wrong.
//!
//! - `file-lost`: an object or an upload is gone before its time, or although no rule covers it any more.
//! - `tables-settle`: an object never expires, or its chunks stay.

use std::time::Duration;

use synod_files::objects::property::{LIFECYCLE, TAGS};
use synod_files::objects::{Attributes, Expect, ListObjects};
use synod_files::{FileError, Files};
use tokio::time::Instant;

use super::clients::Client;
use crate::run::tables::work::pause;

pub(super) const DAY_MS: u64 = 2_000;

const BUCKET: &str = "expiring";
const RULES: &str = "<LifecycleConfiguration>\
    <Rule><Status>Enabled</Status><Prefix>aged/</Prefix><AbortIncompleteMultipartUpload>\
    <DaysAfterInitiation>1</DaysAfterInitiation></AbortIncompleteMultipartUpload>\
    <Expiration><Days>1</Days></Expiration></Rule>\
    <Rule><Status>Enabled</Status><Filter><Tag><Key>due</Key><Value/></Tag></Filter>\
    <Expiration><Date>1970-01-01T00:00:00Z</Date></Expiration></Rule></LifecycleConfiguration>";

impl Client {
    pub async fn write_expiring(mut self) {
        while self.goes_on().await {
            drop(self.write_one_expiring().await);
        }
        while finish(&self.files).await != Ok(0) {
            pause(&mut self.rng, 1_000).await;
        }
    }

    async fn write_one_expiring(&mut self) -> Result<(), FileError> {
        let objects = self.files.objects();
        match objects.bucket(BUCKET).await {
            Err(FileError::NoBucket(_)) => objects.create_bucket(BUCKET).await,
            Ok(own) if own.properties.is_empty() => {
                objects.set_bucket_property(BUCKET, LIFECYCLE, Some(RULES.into())).await
            }
            Ok(_) if self.rng.u32(..8) == 0 => self.watch_aging().await,
            Ok(_) => self.renew_when_due().await,
            Err(error) => Err(error),
        }
    }

    async fn watch_aging(&mut self) -> Result<(), FileError> {
        let (path, started) = (format!("{BUCKET}/aged/{}", self.new_path()), Instant::now());
        let objects = self.files.objects();
        let upload = match self.rng.u32(..3) {
            0 => Some(objects.create_multipart(&path, [].into()).await?),
            _ => self.put_tagged(&path, "").await.map(|()| None)?,
        };
        while self.goes_on().await {
            let is_gone = match &upload {
                Some(own) => matches!(objects.multipart(own).await, Err(FileError::UploadClosed)),
                None => self.files.find(&path).await?.is_none(),
            };
            if is_gone {
                let (age, is_closed) = (started.elapsed(), self.checker.open().is_closed);
                self.checker.open().require(age >= MIN_AGE || is_closed, "file-lost", || {
                    format!("{path} has expired after {age:?}")
                });
                self.checker.open().count("expired_objects");
                break;
            }
        }
        Ok(())
    }

    /// Makes an object due and then not due, by a replacement or a tag, until a scan falls in between.
    async fn renew_when_due(&mut self) -> Result<(), FileError> {
        let (path, objects) = (format!("{BUCKET}/{}", self.new_path()), self.files.objects());
        for _ in 0..5 {
            self.put_tagged(&path, "due=").await?;
            match self.rng.bool() {
                true => self.put_tagged(&path, "").await?,
                false => objects.set_property(&path, TAGS, None).await?,
            }
            pause(&mut self.rng, 20).await;
            let exists = self.files.find(&path).await?.is_some();
            self.checker.open().require(exists, "file-lost", || format!("{path} was not due"));
            self.checker.open().count("renewed_objects");
        }
        Ok(())
    }

    async fn put_tagged(&mut self, path: &str, tags: &str) -> Result<(), FileError> {
        let (contents, mut writer) = (self.new_contents(), self.files.objects().writer(path));
        writer.write(&contents).await?;
        let properties = [(TAGS.to_owned(), tags.to_owned())].into();
        writer
            .finish(Attributes { etag: String::new(), properties }, Expect::Anything)
            .await
            .map(drop)
    }
}

/// Returns the number of objects that should have expired. Then it removes the rules, so the index is idle.
pub(super) async fn finish(files: &Files) -> Result<usize, FileError> {
    let objects = files.objects();
    let rules = match objects.bucket(BUCKET).await {
        Err(FileError::NoBucket(_)) => None,
        bucket => bucket?.properties.remove(LIFECYCLE),
    };
    let Some(rules) = rules else { return Ok(0) };
    let aged = ListObjects::below(&format!("{BUCKET}/aged/"), String::new());
    let left = objects.list(aged).await?.objects.len();
    // A wrong clock may have stamped objects with a later time, so the last rule is by date.
    let last = RULES.replace("<Days>1</Days>", "<Date>1970-01-01T00:00:00Z</Date>");
    if left == 0 || rules != last {
        objects.set_bucket_property(BUCKET, LIFECYCLE, (left > 0).then_some(last)).await?;
    }
    Ok(left)
}

/// The rule's day, and the longest wait for midnight. No clock may shorten it.
const MIN_AGE: Duration = Duration::from_millis(2 * DAY_MS);
