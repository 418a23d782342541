//! Measures what each team stores, and purges the deleted tables for which its limits have no room.
//!
//! A deletion frees a team's quota at once. Its deleted tables have the same limits again, for themselves. So
//! no write or restore can purge one, only a later deletion or a lower limit. A table that `--replace` has
//! deleted is never purged early, so it keeps counting as the team's data.

use std::collections::BTreeMap;
use std::sync::{Mutex, OnceLock, Weak};

use futures_util::future::{BoxFuture, join};
use synod_base::{NodeId, Wire, lock};
use synod_client::Consistency;
use synod_request::groups::{Call, DeletionMark, Outcome};
use tokio::time::timeout;

use super::Router;
use super::quotas::{MAX_AGE, table_size};
use crate::error::TableError;
use crate::quota::QuotaTarget;
use crate::table::{Scheme, TOPIC_PREFIX, Table, original_name};
use crate::team::{Team, owner_of_table};

/// Knows the sizes of files, which are in tables that all teams share.
pub trait FileSizes: Send + Sync {
    /// For each team, the bytes of all its files.
    fn of_teams(&self, teams: Vec<String>) -> BoxFuture<'_, Result<Vec<u64>, String>>;
}

#[derive(Debug, Default)]
pub(super) struct TeamFiles {
    source: OnceLock<Weak<dyn FileSizes>>,
    /// By the team's ID. Writes to tables do not depend on the index of files being available.
    last_known: Mutex<BTreeMap<u32, u64>>,
}

/// All teams, by name.
#[derive(Clone, Debug, Default)]
pub struct TeamSurvey {
    pub teams: Vec<TeamReport>,
    /// Why the sizes of files are the last known ones.
    pub file_error: Option<String>,
}

/// A team with its limits and its usage.
#[derive(Clone, Debug)]
pub struct TeamReport {
    pub name: String,
    pub team: Team,
    pub quota_bytes: Option<u64>,
    pub usage: TeamUsage,
    /// Its deleted tables that may be purged, newest first, each with its partitions and bytes.
    deleted: Vec<(DeletionMark, usize, u64)>,
}

/// The sizes are those of one replica. Deleted tables do not count, unless they were replaced.
#[derive(Clone, Copy, Debug, Default)]
pub struct TeamUsage {
    pub partitions: usize,
    pub key_bytes: u64,
    pub table_bytes: u64,
    pub topic_bytes: u64,
    pub queue_bytes: u64,
    pub redis_bytes: u64,
    pub file_bytes: u64,
}

impl TeamUsage {
    /// Each size with its kind.
    #[must_use]
    pub fn by_kind(&self) -> [(&'static str, u64); 6] {
        [
            ("keys", self.key_bytes),
            ("tables", self.table_bytes),
            ("topics", self.topic_bytes),
            ("queues", self.queue_bytes),
            ("redis", self.redis_bytes),
            ("files", self.file_bytes),
        ]
    }

    /// What the quota counts.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.by_kind().iter().map(|(_, bytes)| bytes).sum()
    }

    fn add(&mut self, table: &Table, bytes: u64) {
        self.partitions += table.all_partitions().count();
        *match table.settings.scheme {
            Scheme::Slots(_) => &mut self.redis_bytes,
            _ if table.is_topic() => &mut self.topic_bytes,
            _ if table.is_queue() => &mut self.queue_bytes,
            _ => &mut self.table_bytes,
        } += bytes;
    }
}

impl TeamReport {
    /// The deleted tables that do not fit into its limits beside those that were deleted later. The newest
    /// always fits. The bytes of the largest do not count, because writes can take a team past its quota.
    fn surplus(&self) -> impl Iterator<Item = DeletionMark> {
        let (mut partitions, mut bytes, mut largest) = (0, 0, 0);
        self.deleted.iter().filter_map(move |&(mark, table_partitions, table_bytes)| {
            let (is_newest, added_bytes) = (partitions == 0, table_bytes.min(largest));
            let fits = is_newest || self.allows(partitions + table_partitions, bytes, added_bytes);
            if fits {
                (partitions, bytes) = (partitions + table_partitions, bytes + added_bytes);
                largest = largest.max(table_bytes);
            }
            (!fits).then_some(mark)
        })
    }

    fn allows(&self, partitions: usize, used_bytes: u64, added_bytes: u64) -> bool {
        partitions <= self.team.max_partitions as usize
            && self
                .quota_bytes
                .is_none_or(|quota| added_bytes == 0 || used_bytes + added_bytes <= quota)
    }
}

#[doc(hidden)]
impl Router {
    /// It applies to all clones. Only the first call has an effect.
    pub fn set_file_sizes(&self, source: Weak<dyn FileSizes>) {
        self.team_files.source.get_or_init(|| source);
    }

    /// The consistency is that of the catalog.
    pub async fn survey_teams(&self, consistency: Consistency) -> Result<TeamSurvey, TableError> {
        let (mut teams, mut tables) = (BTreeMap::new(), Vec::new());
        {
            let records = &self.catalog_copy(consistency).await?.records;
            for (name, team) in &records.teams {
                let quota = records.quotas.get(&QuotaTarget::Team(name.clone()).catalog_name());
                let (usage, deleted) = Default::default();
                let report = TeamReport {
                    name: name.clone(),
                    team: *team,
                    quota_bytes: quota.copied(),
                    usage,
                    deleted,
                };
                teams.insert(name.clone(), report);
            }
            let live = records.catalog.tables.iter().filter(|table| records.is_counted(table));
            let deleted = records
                .expendable()
                .into_iter()
                .rev()
                .map(|(table, deletion)| (table, Some(deletion.mark)));
            for (table, mark) in live.map(|table| (table, None)).chain(deleted) {
                tables.extend(
                    records.team_of(&table.name).map(|team| (team.to_owned(), table.clone(), mark)),
                );
            }
        }
        let groups = tables.iter().flat_map(|(_, table, _)| &table.partitions).map(|one| one.group);
        let names = Vec::from_iter(teams.keys().cloned());
        let (sizes, file_sizes) =
            join(self.sizes_of(groups.collect()), self.file_sizes(names.clone())).await;
        let (sizes, key_sizes) = (sizes?, self.key_sizes(names).await?);
        for (team, table, mark) in tables {
            let report = teams.get_mut(&team).expect("the table was selected for its team");
            let bytes = table_size(&table, &sizes);
            match mark {
                Some(mark) => report.deleted.push((mark, table.all_partitions().count(), bytes)),
                None => report.usage.add(&table, bytes),
            }
        }
        let mut known = lock(&self.team_files.last_known);
        let file_error = file_sizes
            .map(|sizes| *known = teams.values().map(|report| report.team.id).zip(sizes).collect())
            .err();
        for (report, key_bytes) in teams.values_mut().zip(key_sizes) {
            report.usage.key_bytes = key_bytes;
            report.usage.file_bytes = known.get(&report.team.id).copied().unwrap_or_default();
        }
        Ok(TeamSurvey { teams: teams.into_values().collect(), file_error })
    }

    /// Fails if this deleted table does not fit into its team's limits beside what counts now.
    pub(super) async fn check_team_has_room(
        &self,
        table: &Table,
        mark: DeletionMark,
    ) -> Result<(), TableError> {
        let Some(owner) = owner_of_table(&table.name) else { return Ok(()) };
        let survey = self.survey_teams(Consistency::Linearizable).await?;
        let Some(team) = survey.teams.iter().find(|team| team.name == owner) else { return Ok(()) };
        match team.deleted.iter().find(|(deleted, ..)| *deleted == mark) {
            Some(&(_, partitions, bytes))
                if !team.allows(team.usage.partitions + partitions, team.usage.bytes(), bytes) =>
            {
                let name = table.original_name();
                Err(TableError::QuotaExceeded(format!(
                    "{} does not fit into the limits of team {owner}: delete other data, purge the tables \
                     that an undelete has replaced, or raise the limits with `synod teams alter`",
                    name.strip_prefix(TOPIC_PREFIX).unwrap_or(name)
                )))
            }
            _ => Ok(()),
        }
    }

    /// Fails unless a team's quota has room for this many further bytes.
    pub(super) async fn check_room_to_restore(
        &self,
        team: &str,
        bytes: u64,
    ) -> Result<(), TableError> {
        if bytes == 0 {
            return Ok(());
        }
        self.check_team_room(team, bytes.min(MAX_RESTORED_BYTES)).await
    }

    /// Purges the deleted tables that exceed their team's limits.
    pub async fn purge_beyond_limits(&self, survey: &TeamSurvey) -> Result<(), TableError> {
        let marks = Vec::from_iter(survey.teams.iter().flat_map(TeamReport::surplus));
        for (name, _) in self.purge_named(&marks).await? {
            let name = original_name(&name);
            tracing::warn!(
                "purged the deleted table {name} early, because its team has deleted too much"
            );
        }
        Ok(())
    }

    async fn file_sizes(&self, teams: Vec<String>) -> Result<Vec<u64>, String> {
        let source = self.team_files.source.get().and_then(Weak::upgrade);
        let Some(source) = source.filter(|_| !teams.is_empty()) else { return Ok(Vec::new()) };
        let sizes = timeout(MAX_AGE, source.of_teams(teams)).await;
        sizes.unwrap_or_else(|_| Err("the index of files does not respond".into()))
    }

    async fn key_sizes(&self, teams: Vec<String>) -> Result<Vec<u64>, TableError> {
        match self.call(NodeId::NONE, Call::TeamKeyBytes(teams)).await {
            Ok(Outcome::Answer(answer)) => {
                Wire::from_bytes(answer).or(Err(TableError::unexpected()))
            }
            Ok(_) => Err(TableError::unexpected()),
            Err(error) => Err(TableError::Unavailable(format!("cannot count the keys: {error}"))),
        }
    }
}

/// A client states the size, and sums with it must not overflow.
const MAX_RESTORED_BYTES: u64 = 1 << 60;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::team::TeamState;

    #[test]
    fn deleted_tables_are_kept_newest_first_within_the_limits_whatever_else_the_team_stores() {
        let mark = |number| DeletionMark { number, is_deleted: true };
        for usage in
            [TeamUsage::default(), TeamUsage { partitions: 6, key_bytes: 70, ..Default::default() }]
        {
            let surplus = |max_partitions, quota_bytes| {
                let report = TeamReport {
                    name: "shop".into(),
                    team: Team { id: 1, max_partitions, state: TeamState::Active },
                    quota_bytes,
                    usage,
                    deleted: vec![(mark(3), 1, 50), (mark(2), 4, 10), (mark(1), 1, 10)],
                };
                Vec::from_iter(report.surplus().map(|mark| mark.number))
            };
            assert_eq!(surplus(6, Some(20)), [0; 0]);
            assert_eq!(surplus(5, None), [1]);
            assert_eq!(surplus(4, None), [2]);
            assert_eq!(surplus(0, None), [2, 1]);
            assert_eq!(surplus(6, Some(19)), [1]);
            assert_eq!(surplus(6, Some(9)), [2, 1]);
        }
    }

    #[test]
    fn tables_that_were_written_past_the_quota_are_kept_in_any_order_of_deletion() {
        let mark = |number| DeletionMark { number, is_deleted: true };
        for sizes in [vec![103], vec![103, 1], vec![1, 103], vec![52, 51], vec![1, 101, 1]] {
            let deleted = (1..4).rev().zip(&sizes).map(|(number, bytes)| (mark(number), 1, *bytes));
            let report = TeamReport {
                name: "shop".into(),
                team: Team { id: 1, max_partitions: 3, state: TeamState::Active },
                quota_bytes: Some(100),
                usage: TeamUsage::default(),
                deleted: deleted.collect(),
            };
            assert_eq!(report.surplus().count(), 0, "{sizes:?}");
        }
    }
}
