//! Changes the records of teams, and removes the tables of a team that is being deleted.
//!
//! A change names the team's ID, so a node that was paused cannot affect a later team with the same name.

use std::collections::BTreeMap;

use synod_base::{FormatVersion, Revision, teams};
use synod_client::{Consistency, Kv};
use synod_request::kv::{KeyRange, RangeRequest};

use super::Router;
use super::configs::GROUP_CONFIG_PREFIX;
use super::quotas::MAX_QUOTAS;
use super::records::{Records, TABLES_PER_EDIT};
use crate::error::{TableError, ensure};
use crate::feed::{Feed, FeedSource, FeedState};
use crate::quota::QuotaTarget;
use crate::table::Table;
use crate::team::{TEAM_PREFIX, Team, TeamState, owner_of_table};

type Result<T> = std::result::Result<T, TableError>;

#[doc(hidden)]
impl Router {
    /// The team with this name, and the revision of its record.
    pub async fn team(
        &self,
        name: &str,
        consistency: Consistency,
    ) -> Result<Option<(Team, Revision)>> {
        let range = KeyRange::one(format!("{TEAM_PREFIX}{name}"));
        let found = self.kv.range(RangeRequest { range, ..Default::default() }, consistency).await;
        let stored = found.map_err(|error| TableError::from(error).into_retryable())?.1.kvs;
        let revision = stored.first().map(|record| record.mod_revision);
        Ok(Records::decode(stored)?.teams.remove(name).zip(revision))
    }

    /// All teams by name, read linearizably.
    pub async fn teams(&self) -> Result<BTreeMap<String, Team>> {
        Ok(self.catalog_copy(Consistency::Linearizable).await?.records.teams.clone())
    }

    /// Takes the name for a new team, in the state `Creating`. Fails with `Exists` if a team has it.
    pub async fn add_team(
        &self,
        name: &str,
        quota: Option<u64>,
        max_partitions: u32,
    ) -> Result<Team> {
        self.require_format(FormatVersion::V6, "teams").await?;
        let added = self.edit_records(|records, _| {
            if records.teams.contains_key(name) {
                return Err(TableError::Exists(name.into()));
            }
            ensure(records.teams.len() < MAX_TEAMS, || {
                format!("a cluster can have {MAX_TEAMS} teams")
            })?;
            if let Some(object) = records.objects_of(name).next() {
                return Err(TableError::Invalid(format!(
                    "the prefix {} is in use by {object}; delete and purge that, or choose another \
                     name",
                    teams::prefix(name)
                )));
            }
            let team = Team {
                id: records.catalog.next_number(),
                max_partitions,
                state: TeamState::Creating,
            };
            records.teams.insert(name.into(), team);
            records
                .quotas
                .extend(quota.map(|bytes| (QuotaTarget::Team(name.into()).catalog_name(), bytes)));
            ensure(records.quotas.len() <= MAX_QUOTAS, || {
                format!("at most {MAX_QUOTAS} quotas can be set")
            })?;
            Ok(team)
        });
        added.await
    }

    /// Changes the team with this ID. Fails with `NoSuchTable` if it is gone or being deleted.
    pub async fn change_team(&self, name: &str, id: u32, change: impl Fn(&mut Team)) -> Result<()> {
        let changed = self.edit_records(|records, _| match records.teams.get_mut(name) {
            Some(team) if team.id == id && team.state != TeamState::Deleting => {
                change(team);
                Ok(())
            }
            _ => Err(TableError::NoSuchTable(name.into())),
        });
        changed.await?;
        self.on_quota_changed().await;
        Ok(())
    }

    /// Removes the tables, feeds and quotas of a team that is being deleted. The feeds end in the background.
    pub async fn remove_team_tables(&self, name: &str, id: u32) -> Result<()> {
        loop {
            let edited = self.edit_records(|records, _| {
                records.check_deleting(name, id)?;
                Ok(records.remove_some_settings_of(name))
            });
            if !edited.await? {
                break;
            }
        }
        let tables = {
            let records = &self.catalog_copy(Consistency::Linearizable).await?.records;
            Vec::from_iter(
                records.tables_of(name).map(|table| (table.name.clone(), table.is_deleted())),
            )
        };
        for (table, is_deleted) in &tables {
            // It may decide a transaction that has locked a row which all teams share.
            let closed = if *is_deleted { None } else { self.close_for_removal(table).await? };
            let names = [table.as_str()];
            let removed = self.edit_tables(&names, |records, _| {
                records.check_deleting(name, id)?;
                closed.iter().try_for_each(|table| table.check(&records.catalog))?;
                match records.deletions.get(table).filter(|deletion| deletion.mark.is_deleted) {
                    Some(deletion) => records.purge(deletion.mark).map(drop),
                    None => records.catalog.remove(table),
                }
            });
            removed.await?;
        }
        let retired = self.read_tables(&[]).await?.catalog.ledger.retired;
        if !retired.is_empty()
            && let Err(error) = self.retire(retired).await
        {
            tracing::warn!(
                "the removal of team {name}'s partitions continues in the background: {error}"
            );
        }
        Ok(())
    }

    /// Frees the name of a team whose objects are all gone.
    pub async fn remove_team(&self, name: &str, id: u32) -> Result<()> {
        let removed = self.edit_records(|records, _| {
            records.check_deleting(name, id)?;
            if let Some(object) = records.objects_of(name).next() {
                return Err(TableError::Unavailable(format!("the team still has {object}")));
            }
            records.teams.remove(name);
            Ok(())
        });
        removed.await
    }
}

impl Records {
    fn check_deleting(&self, name: &str, id: u32) -> Result<()> {
        match self.teams.get(name) {
            Some(team) if team.id == id && team.state == TeamState::Deleting => Ok(()),
            _ => Err(TableError::NoSuchTable(name.into())),
        }
    }

    fn tables_of(&self, team: &str) -> impl Iterator<Item = &Table> {
        self.catalog.tables.iter().filter(move |table| owner_of_table(&table.name) == Some(team))
    }

    /// Describes the tables with a team's prefix, and the feeds that read or write there.
    fn objects_of(&self, team: &str) -> impl Iterator<Item = String> {
        let tables = self.tables_of(team).map(|table| match table.is_deleted() {
            true => format!("the deleted table {}", table.original_name()),
            false => format!("the table {}", table.name),
        });
        let feeds = self.feeds.values().filter(move |feed| is_feed_of(feed, team));
        tables.chain(feeds.map(|feed| format!("the feed {}", feed.name)))
    }

    /// Changes as much as fits into one transaction. Returns whether there was anything to change.
    fn remove_some_settings_of(&mut self, team: &str) -> bool {
        let feeds = self.feeds.values_mut().filter(|feed| is_feed_of(feed, team));
        let feeds = feeds.filter(|feed| feed.state != FeedState::Deleting).take(TABLES_PER_EDIT);
        let mut count = 0;
        for feed in feeds {
            (feed.state, count) = (FeedState::Deleting, count + 1);
        }
        let is_quota =
            |name: &String, _: &mut _| QuotaTarget::from_catalog_name(name).owner() == Some(team);
        count += self.quotas.extract_if(.., is_quota).take(TABLES_PER_EDIT).count();
        let is_group = |name: &String, _: &mut _| {
            name.strip_prefix(GROUP_CONFIG_PREFIX).and_then(|id| teams::owner(id.as_bytes()))
                == Some(team)
        };
        count + self.configs.extract_if(.., is_group).take(TABLES_PER_EDIT).count() > 0
    }
}

fn is_feed_of(feed: &Feed, team: &str) -> bool {
    let (FeedSource::Table(source) | FeedSource::Prefix(source)) = &feed.settings.source;
    [source, &feed.settings.topic].iter().any(|name| teams::owner(name.as_bytes()) == Some(team))
}

/// Each node surveys all of them every few seconds.
const MAX_TEAMS: usize = 2000;
