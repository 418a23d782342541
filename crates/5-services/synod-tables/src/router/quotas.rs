//! Sets quotas, and enforces those of tables and topics on the node that receives a write.
//!
//! A table's size is the sum of what its partitions report. A node admits a fraction of the remaining
//! quota, and then asks them again. So only writes that are in flight together can exceed a quota, and no
//! write is rejected on an estimate.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;
use std::time::Duration;

use synod_base::{GroupId, lock};
use synod_client::{Consistency, Kv};
use synod_request::files::check_path;
use synod_request::groups::PartitionKind;
use synod_request::kv::{KeyRange, RangeRequest};
use tokio::time::{Instant, timeout};

use super::Router;
use super::records::{QUOTA_PREFIX, Records};
use crate::catalog::{Catalog, check_name};
use crate::error::{TableError, ensure};
use crate::overview::Overview;
use crate::quota::QuotaTarget;
use crate::table::Table;

#[derive(Debug, Default)]
pub(super) struct QuotaCache {
    state: Mutex<State>,
    /// Concurrent writers share one read of the limits, and one survey.
    reading: tokio::sync::Mutex<()>,
    surveying: tokio::sync::Mutex<()>,
}

/// The maps are by catalog name, in bytes.
#[derive(Debug, Default)]
struct State {
    limits: BTreeMap<String, u64>,
    read_at: Option<Instant>,
    used: BTreeMap<String, u64>,
    /// By this node, since the survey.
    admitted: BTreeMap<String, u64>,
    surveyed_at: Option<Instant>,
    survey_count: u64,
}

#[doc(hidden)]
impl Router {
    /// Sets or removes a quota. Other nodes enforce it within a second.
    pub async fn set_quota(
        &self,
        target: &QuotaTarget,
        bytes: Option<u64>,
    ) -> Result<(), TableError> {
        if bytes.is_some() {
            self.check_versions("cannot use quotas").await?;
        }
        let edited = self.edit_records(|Records { catalog, quotas, .. }, _| {
            check_target(catalog, target)?;
            match bytes {
                Some(bytes) => quotas.insert(target.catalog_name(), bytes),
                None => quotas.remove(&target.catalog_name()),
            };
            ensure(quotas.len() <= MAX_QUOTAS, || format!("at most {MAX_QUOTAS} quotas can be set"))
        });
        edited.await?;
        let _reading = self.quotas.reading.lock().await;
        lock(&self.quotas.state).read_at = None;
        Ok(())
    }

    /// All quotas in bytes, read linearizably.
    pub async fn quotas(&self) -> Result<BTreeMap<QuotaTarget, u64>, TableError> {
        let all = self.catalog_copy(Consistency::Linearizable).await?.records.quotas.clone();
        Ok(all
            .into_iter()
            .map(|(name, bytes)| (QuotaTarget::from_catalog_name(&name), bytes))
            .collect())
    }

    /// The sizes of all topics and tables in bytes, including the table of Redis keys.
    pub async fn sizes(&self) -> Result<BTreeMap<QuotaTarget, u64>, TableError> {
        let (overview, _) = self.collect_overview().await?;
        let sizes = group_sizes(&overview);
        let tables = overview.catalog.tables.iter();
        let listed = tables.filter(|table| table.topic_name().is_some() || !table.is_internal());
        Ok(listed
            .map(|own| (QuotaTarget::from_catalog_name(&own.name), table_size(own, &sizes)))
            .collect())
    }

    /// A quota as this node knew it at most a second ago. It needs no leader.
    pub async fn quota_of(&self, target: &QuotaTarget) -> Option<u64> {
        self.limit_of(&target.catalog_name()).await
    }

    /// Fails with `QuotaExceeded` if the table may not grow by this much.
    pub async fn check_quota(&self, table: &str, bytes: u64) -> Result<(), TableError> {
        let Some(limit) = self.limit_of(table).await else { return Ok(()) };
        let outdated_survey = {
            let state = lock(&self.quotas.state);
            let admitted = state.admitted.get(table).copied().unwrap_or(0);
            // A table that is known to be full needs no survey for each rejected write.
            let is_safe = |used: &u64| {
                (admitted == 0 && used + bytes > limit)
                    || admitted + bytes <= limit.saturating_sub(*used) / SHARES
            };
            let is_current =
                is_recent(state.surveyed_at) && state.used.get(table).is_some_and(is_safe);
            (!is_current).then_some(state.survey_count)
        };
        if let Some(count) = outdated_survey {
            Box::pin(self.survey_sizes(count)).await;
        }
        let mut state = lock(&self.quotas.state);
        if state.used.get(table).copied().unwrap_or(0) + bytes > limit {
            let target = QuotaTarget::from_catalog_name(table);
            return Err(TableError::QuotaExceeded(target.refusal(limit)));
        }
        *state.admitted.entry(table.into()).or_default() += bytes;
        Ok(())
    }

    async fn limit_of(&self, name: &str) -> Option<u64> {
        {
            let state = lock(&self.quotas.state);
            if is_recent(state.read_at) {
                return state.limits.get(name).copied();
            }
        }
        Box::pin(self.read_limits()).await;
        lock(&self.quotas.state).limits.get(name).copied()
    }

    async fn read_limits(&self) {
        let _reading = self.quotas.reading.lock().await;
        if is_recent(lock(&self.quotas.state).read_at) {
            return;
        }
        let records = self.read_locally(QUOTA_PREFIX).await;
        let mut state = lock(&self.quotas.state);
        state.read_at = Some(Instant::now());
        if let Some(records) = records {
            state.limits = records.quotas;
        }
    }

    /// Does nothing if a survey has ended since there were `count`. If it fails, the old sizes stay.
    async fn survey_sizes(&self, count: u64) {
        let _surveying = self.quotas.surveying.lock().await;
        if lock(&self.quotas.state).survey_count > count {
            return;
        }
        let used = self.limited_sizes().await;
        let mut state = lock(&self.quotas.state);
        (state.surveyed_at, state.survey_count) = (Some(Instant::now()), count + 1);
        if let Some(used) = used {
            state.used = used;
            state.admitted.clear();
        }
    }

    /// The sizes of the tables that have a quota.
    async fn limited_sizes(&self) -> Option<BTreeMap<String, u64>> {
        let limited = {
            let copy = timeout(MAX_AGE, self.catalog_copy(Consistency::Serializable)).await;
            let Records { catalog, quotas, .. } = &copy.ok()?.ok()?.records;
            Vec::from_iter(quotas.keys().filter_map(|name| catalog.table(name).ok()).cloned())
        };
        let groups = limited.iter().flat_map(|table| &table.partitions).map(|one| one.group);
        let groups = Vec::from_iter(BTreeSet::from_iter(groups));
        let sizes = group_sizes(&self.survey_groups(&groups).await.ok()?.0);
        Some(limited.iter().map(|table| (table.name.clone(), table_size(table, &sizes))).collect())
    }

    /// Writes to partitions must not wait for an election in the coordination group.
    pub(crate) async fn read_locally(&self, prefix: &'static str) -> Option<Records> {
        let all = RangeRequest { range: KeyRange::prefix(prefix), ..RangeRequest::default() };
        let found = timeout(MAX_AGE, self.kv.range(all, Consistency::Serializable)).await;
        Records::decode(found.ok()?.ok()?.1.kvs).ok()
    }
}

fn check_target(catalog: &Catalog, target: &QuotaTarget) -> Result<(), TableError> {
    match target {
        QuotaTarget::Topic(_) => catalog.table(&target.catalog_name()).map(drop),
        QuotaTarget::Table(name) => {
            check_name("table", name)?;
            ensure(catalog.table(name)?.kind() == PartitionKind::ROWS, || {
                "Redis keys are limited with `CONFIG SET maxmemory`".into()
            })
        }
        QuotaTarget::Directory(name) => {
            ensure(check_path(name).is_ok() && !name.contains('/'), || {
                format!("{name:?} is not the name of a top-level directory")
            })
        }
    }
}

fn group_sizes(overview: &Overview) -> BTreeMap<GroupId, u64> {
    overview.group_statuses().into_iter().map(|(group, own)| (group, own.summary().bytes)).collect()
}

fn table_size(table: &Table, sizes: &BTreeMap<GroupId, u64>) -> u64 {
    table.partitions.iter().filter_map(|partition| sizes.get(&partition.group)).sum()
}

fn is_recent(time: Option<Instant>) -> bool {
    time.is_some_and(|time| time.elapsed() < MAX_AGE)
}

const MAX_AGE: Duration = Duration::from_secs(1);

/// This many nodes can each use their share of the remaining quota at once.
const SHARES: u64 = 8;

/// Each node that receives writes reads all of them every second.
const MAX_QUOTAS: usize = 4096;
