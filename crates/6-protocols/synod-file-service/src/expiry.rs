//! Applies the expiry rules of buckets: when they are set, and then once an hour.
//!
//! Every node with a replica of the index watches each bucket's [`Expiry`], and takes the next step if that
//! has not changed for a while. The index accepts one step for each state, so one node continues a scan.
//!
//! The cluster time alone is not safe to delete by: on a single node it is the machine's clock. So a bucket
//! has its own time, which follows the cluster time only while that agrees with the monotonic clock.

use std::collections::BTreeMap;
use std::time::Duration;

use synod_client::background::LoopStatus;
use synod_file_store::{Expiry, ExpiryStep, IndexActivity, IndexCommand, IndexQuery};
use synod_files::objects::property::LIFECYCLE;
use synod_files::objects::{Bucket, ListObjects, Multipart, ObjectPage, ObjectQuery};
use synod_files::{ContentId, FileError, Version};
use synod_s3::Lifecycle;
use tokio::time::{Instant, sleep};

use crate::FileService;
use crate::partitions::Partitions;

impl FileService {
    pub(crate) async fn expire_objects(&self) {
        let status = LoopStatus::new("object-expiry");
        let idle_interval = Duration::from_millis(self.options.expiry_day_ms / IDLE_STEPS_PER_DAY);
        let mut seen = BTreeMap::<String, (Expiry, Instant)>::new();
        loop {
            sleep(POLL_INTERVAL).await;
            let activity = self.options.readers.find::<IndexActivity>();
            let current = activity.map(|own| own.expiries()).unwrap_or_default();
            seen.retain(|bucket, (state, _)| current.get(bucket) == Some(&*state));
            for (bucket, state) in current.iter() {
                seen.entry(bucket.clone()).or_insert_with(|| (state.clone(), Instant::now()));
            }
            let (_attempt, mut result) = (status.long_attempt(), Ok(()));
            for (bucket, (state, since)) in &seen {
                let interval = if state.cursor.is_some() { POLL_INTERVAL } else { idle_interval };
                if since.elapsed() >= interval {
                    result = result.and(self.advance(bucket, state.clone(), *since).await);
                }
            }
            status.record(result);
        }
    }

    /// Takes steps until no scan is open, or another node has taken one. `state` was stored before `since`.
    async fn advance(
        &self,
        bucket: &str,
        mut state: Expiry,
        mut since: Instant,
    ) -> Result<(), FileError> {
        let Some(all) = self.partitions().await? else { return Ok(()) };
        // If these rules are newer than the state, the index refuses the step.
        let Some(rules) = read_rules(all, bucket).await? else { return Ok(()) };
        let hour_ms = self.options.expiry_day_ms / 24;
        loop {
            let now_ms = self.now_ms().await?;
            let counted_ms = state.time_ms + since.elapsed().as_millis() as u64;
            let time_ms = if now_ms.abs_diff(counted_ms) <= hour_ms { now_ms } else { counted_ms };
            since = Instant::now();
            let is_new_hour = time_ms / hour_ms != state.time_ms / hour_ms;
            let cursor = state.cursor.clone().or(is_new_hour.then_some((0, String::new())));
            let mut step = ExpiryStep {
                bucket: bucket.into(),
                is_long: time_ms > state.time_ms + hour_ms,
                to: Expiry { time_ms, lag_ms: now_ms.saturating_sub(time_ms), cursor, ..state },
                from: state,
                objects: Vec::new(),
                multiparts: Vec::new(),
            };
            self.scan_page(all, &rules, &mut step, time_ms.min(now_ms)).await?;
            state = step.to.clone();
            let is_current: bool = all.write_index(IndexCommand::AdvanceExpiry(step)).await?;
            if !is_current || state.cursor.is_none() {
                return Ok(());
            }
            // Clients keep at least half of the index's time.
            sleep(since.elapsed().min(POLL_INTERVAL / 4)).await;
        }
    }

    /// Adds what is due to the step, and moves its cursor. Multipart uploads follow the last prefix.
    async fn scan_page(
        &self,
        all: &Partitions,
        rules: &Lifecycle,
        step: &mut ExpiryStep,
        now_ms: u64,
    ) -> Result<(), FileError> {
        let Some((number, after)) = step.to.cursor.take() else { return Ok(()) };
        let (directory, day_ms) = (format!("{}/", step.bucket), self.options.expiry_day_ms);
        if let Some(prefix) = rules.prefixes().get(number as usize) {
            let list = ListObjects::below(&format!("{directory}{prefix}"), after);
            let query = IndexQuery::ExpiryPage(ListObjects { limit: PAGE_ENTRIES, ..list });
            let ObjectPage { mut objects, next, .. } = all.read_index(query).await?;
            objects.retain(|own| rules.expiry(own, day_ms).is_some_and(|(due, _)| due <= now_ms));
            step.objects = objects;
            step.to.cursor = Some(next.map_or((number + 1, String::new()), |last| (number, last)));
        } else {
            let after = Some(Version { path: after, id: ContentId(u64::MAX) });
            let query = ObjectQuery::Multiparts { prefix: directory, after, limit: PAGE_ENTRIES };
            let mut page: Vec<Multipart> = all.read_index(IndexQuery::Objects(query)).await?;
            step.to.cursor = page.last().map(|last| (number, last.upload.path.clone()));
            page.retain(|own| rules.abort_time(own, day_ms).is_some_and(|due| due <= now_ms));
            step.multiparts = page.into_iter().map(|own| own.upload).collect();
        }
        Ok(())
    }
}

async fn read_rules(all: &Partitions, bucket: &str) -> Result<Option<Lifecycle>, FileError> {
    let query = IndexQuery::Objects(ObjectQuery::Bucket(bucket.into()));
    let xml = match all.read_index::<Bucket>(query).await {
        Err(FileError::NoBucket(_)) => None,
        found => found?.properties.remove(LIFECYCLE),
    };
    let rules = xml.map(|xml| Lifecycle::parse(xml.as_bytes())).transpose();
    rules.map_err(|error| FileError::Invalid(format!("the rules of {bucket}: {error}")))
}

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// A bucket's time is stored every ten minutes.
const IDLE_STEPS_PER_DAY: u64 = 144;
const PAGE_ENTRIES: u32 = 500;
