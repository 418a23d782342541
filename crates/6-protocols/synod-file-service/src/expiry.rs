//! Applies the expiry rules of buckets: when they are set, and then once an hour.
//!
//! Every node with a replica of the index watches each bucket's [`Expiry`], and takes the next step if that
//! has not changed for a while. The index accepts one step for each state, so one node continues a scan.
//!
//! The cluster time alone is not safe to delete by: on a single node it is the machine's clock. So a rule's
//! time must also have passed by the index's uptime (`uptime.rs`).

use std::collections::BTreeMap;
use std::time::Duration;

use synod_client::background::LoopStatus;
use synod_file_store::{Expiry, ExpiryPage, ExpiryStep, IndexActivity, IndexCommand, IndexQuery};
use synod_files::objects::property::LIFECYCLE;
use synod_files::objects::{Bucket, ListObjects, Multipart, ObjectQuery};
use synod_files::{ContentId, FileError, Version};
use synod_s3::{ExpiryClock, Lifecycle};
use tokio::time::{Instant, sleep};

use crate::FileService;
use crate::partitions::Partitions;

impl FileService {
    pub(crate) async fn expire_objects(&self) {
        let status = LoopStatus::new("object-expiry");
        let (hour_ms, mut seen_uptime) = (self.options.expiry_day_ms / 24, None);
        let mut seen = BTreeMap::<String, (Expiry, Instant)>::new();
        loop {
            sleep(POLL_INTERVAL).await;
            let Some(activity) = self.options.readers.find::<IndexActivity>() else {
                status.succeed();
                continue;
            };
            let _attempt = status.long_attempt();
            let mut result = self.count_uptime(&activity, &mut seen_uptime).await;
            let (current, uptime_ms) = (activity.expiries(), activity.uptime_ms());
            seen.retain(|bucket, (state, _)| current.get(bucket) == Some(&*state));
            for (bucket, state) in current.iter() {
                seen.entry(bucket.clone()).or_insert_with(|| (state.clone(), Instant::now()));
            }
            for (bucket, (state, since)) in &seen {
                let has_work = state.cursor.is_some() || uptime_ms >= state.scanned_ms + hour_ms;
                if has_work && since.elapsed() >= POLL_INTERVAL {
                    result = result.and(self.advance(bucket, state.clone(), uptime_ms).await);
                }
            }
            status.record(result);
        }
    }

    /// Begins or continues a scan, until it ends or another node has taken a step.
    async fn advance(
        &self,
        bucket: &str,
        mut state: Expiry,
        uptime_ms: u64,
    ) -> Result<(), FileError> {
        let Some(all) = self.partitions().await? else { return Ok(()) };
        // If these rules are newer than the state, the index refuses the step.
        let Some(rules) = read_rules(all, bucket).await? else { return Ok(()) };
        let counted_ms = state.first_set_ms + ages(all, vec![state.first_rules]).await?[0];
        let day_ms = self.options.expiry_day_ms;
        loop {
            let clock = ExpiryClock { now_ms: self.now_ms().await?, counted_ms, day_ms };
            let since = Instant::now();
            let mut step = ExpiryStep {
                bucket: bucket.into(),
                to: match state.cursor {
                    Some(_) => state.clone(),
                    None => Expiry { scanned_ms: uptime_ms, ..state.clone() },
                },
                from: state,
                objects: Vec::new(),
                multiparts: Vec::new(),
            };
            scan_page(all, &rules, &mut step, clock).await?;
            state = step.to.clone();
            let is_current: bool = all.write_index(IndexCommand::AdvanceExpiry(step)).await?;
            if !is_current || state.cursor.is_none() {
                return Ok(());
            }
            // Clients keep at least half of the index's time.
            sleep(since.elapsed().min(POLL_INTERVAL / 4)).await;
        }
    }
}

/// Adds what is due to the step, and moves its cursor. Multipart uploads follow the last prefix.
async fn scan_page(
    all: &Partitions,
    rules: &Lifecycle,
    step: &mut ExpiryStep,
    clock: ExpiryClock,
) -> Result<(), FileError> {
    let (number, after) = step.to.cursor.take().unwrap_or_default();
    let directory = format!("{}/", step.bucket);
    if let Some(prefix) = rules.prefixes().get(number as usize) {
        let list = ListObjects::below(&format!("{directory}{prefix}"), after);
        let query = IndexQuery::ExpiryPage(ListObjects { limit: PAGE_ENTRIES, ..list });
        let ExpiryPage { objects, next } = all.read_index(query).await?;
        step.to.cursor = Some(next.map_or((number + 1, String::new()), |last| (number, last)));
        step.objects =
            select_due(all, objects, |own, age_ms| rules.deletes(own, age_ms, clock)).await?;
    } else {
        let after = Some(Version { path: after, id: ContentId(u64::MAX) });
        let query = ObjectQuery::Multiparts { prefix: directory, after, limit: PAGE_ENTRIES };
        let page: Vec<Multipart> = all.read_index(IndexQuery::Objects(query)).await?;
        step.to.cursor = page.last().map(|last| (number, last.upload.path.clone()));
        let page = Vec::from_iter(page.iter().map(|own| (own.clone(), own.upload.id)));
        let due = select_due(all, page, |own, age_ms| rules.aborts(own, age_ms, clock)).await?;
        step.multiparts = due.into_iter().map(|(own, _)| own.upload).collect();
    }
    Ok(())
}

/// Keeps the entries that are due at the age of their ID. It reads the ages only if they matter.
async fn select_due<T>(
    all: &Partitions,
    mut page: Vec<(T, ContentId)>,
    is_due: impl Fn(&T, u64) -> bool,
) -> Result<Vec<(T, ContentId)>, FileError> {
    page.retain(|(own, _)| is_due(own, u64::MAX));
    if page.iter().any(|(own, _)| !is_due(own, 0)) {
        let ids = Vec::from_iter(page.iter().map(|(_, id)| *id));
        let mut ages = ages(all, ids).await?.into_iter();
        page.retain(|(own, _)| ages.next().is_some_and(|age_ms| is_due(own, age_ms)));
    }
    Ok(page)
}

async fn ages(all: &Partitions, ids: Vec<ContentId>) -> Result<Vec<u64>, FileError> {
    all.read_index(IndexQuery::Ages(ids)).await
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
const PAGE_ENTRIES: u32 = 500;
