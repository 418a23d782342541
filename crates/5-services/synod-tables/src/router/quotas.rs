//! Sets quotas, and enforces those of tables, topics and teams on the node that receives a write.
//!
//! A table's size is the sum of what its partitions report. A node admits a fraction of the remaining
//! quota, and then asks them again. So only writes that are in flight together can exceed a quota, and no
//! write is rejected on an estimate. A quota belongs to a name, whether or not anything has that name.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;
use std::time::Duration;

use synod_base::{GroupId, NodeId, lock, teams};
use synod_client::{Consistency, Kv};
use synod_request::files::check_path;
use synod_request::groups::Call;
use synod_request::kv::{KeyRange, RangeRequest};
use tokio::time::{Instant, timeout};

use super::Router;
use super::records::{QUOTA_PREFIX, Records};
use super::team_usage::TeamSurvey;
use crate::catalog::check_name;
use crate::error::{TableError, ensure};
use crate::overview::Overview;
use crate::quota::{QuotaTarget, TEAM_QUOTA_PREFIX};
use crate::table::{Scheme, Table};
use crate::team::{TeamState, owner_of_table};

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
    /// Returns a router that checks no quotas, for the small writes that end or delete something.
    #[must_use]
    pub fn ignoring_quotas(self) -> Self {
        Router { ignores_quotas: true, ..self }
    }

    /// Sets or removes a quota. Other nodes enforce it within a second.
    pub async fn set_quota(
        &self,
        target: &QuotaTarget,
        bytes: Option<u64>,
    ) -> Result<(), TableError> {
        if bytes.is_some() {
            self.check_versions("cannot use quotas").await?;
        }
        let edited = self.edit_records(|records, _| {
            check_target(records, target)?;
            let quotas = &mut records.quotas;
            match bytes {
                Some(bytes) => quotas.insert(target.catalog_name(), bytes),
                None => quotas.remove(&target.catalog_name()),
            };
            ensure(quotas.len() <= MAX_QUOTAS, || format!("at most {MAX_QUOTAS} quotas can be set"))
        });
        edited.await?;
        self.on_quota_changed().await;
        Ok(())
    }

    /// Makes this node enforce the new limits from now on.
    pub(super) async fn on_quota_changed(&self) {
        {
            let _reading = self.quotas.reading.lock().await;
            lock(&self.quotas.state).read_at = None;
        }
        self.survey_sizes(u64::MAX).await;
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

    /// Fails with `QuotaExceeded` if the table or its team may not grow by this much.
    pub async fn check_quota(&self, table: &str, bytes: u64) -> Result<(), TableError> {
        self.admit(table, bytes, bytes).await?;
        match owner_of_table(table) {
            Some(team) => Box::pin(self.check_team_quota(team, bytes)).await,
            None => Ok(()),
        }
    }

    /// The same for data that is in no table of the team.
    pub async fn check_team_quota(&self, team: &str, bytes: u64) -> Result<(), TableError> {
        self.admit(&format!("{TEAM_QUOTA_PREFIX}{team}"), bytes, bytes).await
    }

    /// The same for data that will be checked again before it counts.
    pub async fn check_team_room(&self, team: &str, bytes: u64) -> Result<(), TableError> {
        self.admit(&format!("{TEAM_QUOTA_PREFIX}{team}"), bytes, 0).await
    }

    /// A queue has no quota of its own.
    pub(super) async fn check_queue_quota(
        &self,
        queue: &str,
        bytes: u64,
    ) -> Result<(), TableError> {
        match teams::owner(queue.as_bytes()) {
            Some(team) => Box::pin(self.check_team_quota(team, bytes)).await,
            None => Ok(()),
        }
    }

    /// Fails unless `bytes` fit into the quota with this catalog name. `charged` count until the next survey.
    async fn admit(&self, name: &str, bytes: u64, charged: u64) -> Result<(), TableError> {
        let limit = self.limit_of(name).await.filter(|_| !self.ignores_quotas);
        let Some(limit) = limit else { return Ok(()) };
        let outdated_survey = {
            let state = lock(&self.quotas.state);
            let admitted = state.admitted.get(name).copied().unwrap_or(0);
            // What is known to be full needs no survey for each rejected write.
            let is_safe = |used: &u64| {
                (admitted == 0 && used + bytes > limit)
                    || admitted + bytes <= limit.saturating_sub(*used) / SHARES
            };
            let is_current =
                is_recent(state.surveyed_at) && state.used.get(name).is_some_and(is_safe);
            (!is_current).then_some(state.survey_count)
        };
        if let Some(count) = outdated_survey {
            Box::pin(self.survey_sizes(count)).await;
        }
        let mut state = lock(&self.quotas.state);
        if state.used.get(name).copied().unwrap_or(0) + bytes > limit {
            let target = QuotaTarget::from_catalog_name(name);
            return Err(TableError::QuotaExceeded(target.refusal(limit)));
        }
        *state.admitted.entry(name.into()).or_default() += charged;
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
        state.surveyed_at = Some(Instant::now());
        state.survey_count += 1;
        if let Some(used) = used {
            state.used = used;
            state.admitted.clear();
        }
    }

    /// The sizes of the tables and teams that have a quota.
    async fn limited_sizes(&self) -> Option<BTreeMap<String, u64>> {
        let (limited, has_teams) = {
            let copy = timeout(MAX_AGE, self.catalog_copy(Consistency::Serializable)).await;
            let Records { catalog, quotas, .. } = &copy.ok()?.ok()?.records;
            let of = |name: &String| (name.clone(), catalog.table(name).ok().cloned());
            let has_teams = quotas.keys().any(|name| name.starts_with(TEAM_QUOTA_PREFIX));
            (Vec::from_iter(quotas.keys().map(of)), has_teams)
        };
        let tables = limited.iter().filter_map(|(_, table)| table.as_ref());
        let groups = tables.flat_map(|table| &table.partitions).map(|one| one.group);
        let sizes = self.sizes_of(groups.collect()).await.ok()?;
        let size_of = |table: Option<Table>| table.map_or(0, |table| table_size(&table, &sizes));
        let mut used =
            BTreeMap::from_iter(limited.into_iter().map(|(name, own)| (name, size_of(own))));
        if has_teams {
            for team in Box::pin(self.limit_team_keys()).await.ok()?.teams {
                used.insert(format!("{TEAM_QUOTA_PREFIX}{}", team.name), team.usage.bytes());
            }
        }
        Some(used)
    }

    /// Surveys the teams, and gives each one's keys what its other data leaves of its quota. A write of a key
    /// does not pass the router, so each node repeats this while there are teams.
    pub async fn limit_team_keys(&self) -> Result<TeamSurvey, TableError> {
        let survey = self.survey_teams(Consistency::Serializable).await?;
        let limits = survey.teams.iter().filter_map(|team| {
            let other_bytes = team.usage.bytes() - team.usage.key_bytes;
            Some((team.name.clone(), team.quota_bytes?.saturating_sub(other_bytes)))
        });
        match self.call(NodeId::NONE, Call::LimitTeamKeys(limits.collect())).await {
            Ok(_) => Ok(survey),
            Err(error) => {
                Err(TableError::Unavailable(format!("cannot limit the keys of teams: {error}")))
            }
        }
    }

    /// Leaves out the groups of which no replica responds.
    pub(super) async fn sizes_of(
        &self,
        groups: BTreeSet<GroupId>,
    ) -> Result<BTreeMap<GroupId, u64>, TableError> {
        if groups.is_empty() {
            return Ok(BTreeMap::new());
        }
        Ok(group_sizes(&self.survey_groups(&Vec::from_iter(groups)).await?.0))
    }

    /// Writes to partitions must not wait for an election in the coordination group.
    pub(crate) async fn read_locally(&self, prefix: &'static str) -> Option<Records> {
        let all = RangeRequest { range: KeyRange::prefix(prefix), ..RangeRequest::default() };
        let found = timeout(MAX_AGE, self.kv.range(all, Consistency::Serializable)).await;
        Records::decode(found.ok()?.ok()?.1.kvs).ok()
    }
}

fn check_target(records: &Records, target: &QuotaTarget) -> Result<(), TableError> {
    match target {
        QuotaTarget::Topic(name) => {
            let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
            ensure((1..=249).contains(&name.len()) && name.bytes().all(is_plain), || {
                format!("{name:?} is not the name of a topic")
            })
        }
        QuotaTarget::Table(name) => {
            check_name("table", name)?;
            let is_redis = |table: &Table| matches!(table.settings.scheme, Scheme::Slots(_));
            ensure(!records.catalog.table(name).is_ok_and(is_redis), || {
                "Redis keys are limited with `CONFIG SET maxmemory`".into()
            })
        }
        QuotaTarget::Team(name) => match records.teams.get(name) {
            Some(team) if team.state != TeamState::Deleting => Ok(()),
            _ => Err(TableError::NoSuchTable(name.clone())),
        },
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

pub(super) fn table_size(table: &Table, sizes: &BTreeMap<GroupId, u64>) -> u64 {
    table.partitions.iter().filter_map(|partition| sizes.get(&partition.group)).sum()
}

fn is_recent(time: Option<Instant>) -> bool {
    time.is_some_and(|time| time.elapsed() < MAX_AGE)
}

pub(super) const MAX_AGE: Duration = Duration::from_secs(1);

/// This many nodes can each use their share of the remaining quota at once.
const SHARES: u64 = 8;

/// Each node that receives writes reads all of them every second.
pub(super) const MAX_QUOTAS: usize = 4096;
