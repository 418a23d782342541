//! A team's record in the catalog, and which tables belong to it. Teams came with format 6.

use std::collections::BTreeMap;

use synod_base::teams::{self, REDIS_TABLE_PREFIX};
use synod_base::wire;

use crate::error::TableError;
use crate::router::records::Records;
use crate::table::{QUEUE_PREFIX, TOPIC_PREFIX, Table, original_name};

/// Followed by the name of a team.
pub const TEAM_PREFIX: &str = teams::RECORD_PREFIX;

/// A share of the cluster. Its limit in bytes is among the catalog's quotas.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Team {
    /// Tells apart the teams that have had the same name.
    pub id: u32,
    /// The limit on the partitions of its tables, topics, queues and Redis keys.
    pub max_partitions: u32,
    pub state: TeamState,
}

/// Only an active team can get new tables.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TeamState {
    /// Its role and its user may be incomplete.
    Creating,
    Active,
    /// The name stays taken until all its objects are gone.
    Deleting,
}

/// The team that owns the table with this name in the catalog, if such a team exists.
#[must_use]
pub fn owner_of_table(name: &str) -> Option<&str> {
    let name = original_name(name);
    if let Some(team) = name.strip_prefix(REDIS_TABLE_PREFIX) {
        return Some(team);
    }
    let bare = name.strip_prefix(TOPIC_PREFIX).or_else(|| name.strip_prefix(QUEUE_PREFIX));
    teams::owner(bare.unwrap_or(name).as_bytes())
}

impl Records {
    /// The team that owns a table, if that team exists.
    pub fn team_of<'a>(&self, table: &'a str) -> Option<&'a str> {
        owner_of_table(table).filter(|team| self.teams.contains_key(*team))
    }

    /// Whether a table uses up its team's limits. A replaced one does, because it is never purged early.
    pub fn is_counted(&self, table: &Table) -> bool {
        !table.is_deleted() || self.replaced.contains(&table.id())
    }

    /// Fails if these records give a team more partitions than `old` does, and it may not have them.
    pub fn check_teams(&self, old: &Records) -> Result<(), TableError> {
        let before = old.partitions_by_owner();
        for (name, count) in self.partitions_by_owner() {
            let added = count.saturating_sub(before.get(name).copied().unwrap_or(0));
            let total = count + self.other_partitions.get(name).copied().unwrap_or(0);
            match self.teams.get(name) {
                _ if added == 0 => {}
                None if self.catalog.table(&teams::redis_table(name)).is_err() => {}
                Some(Team { state: TeamState::Active, max_partitions, .. }) => {
                    if total > *max_partitions as usize {
                        return Err(TableError::QuotaExceeded(format!(
                            "team {name} would exceed its limit of {max_partitions} partitions, \
                             of which it has {}: delete a table or topic, purge one that \
                             `--replace` has deleted, or raise the limit with `synod teams alter`",
                            total - added
                        )));
                    }
                }
                _ => {
                    let why = format!("team {name} is being created or deleted, or does not exist");
                    return Err(TableError::Forbidden(why));
                }
            }
        }
        Ok(())
    }

    fn partitions_by_owner(&self) -> BTreeMap<&str, usize> {
        let mut counts = BTreeMap::new();
        for table in self.catalog.tables.iter().filter(|table| self.is_counted(table)) {
            if let Some(owner) = owner_of_table(&table.name) {
                *counts.entry(owner).or_default() += table.all_partitions().count();
            }
        }
        counts
    }
}

wire!(struct Team { id, max_partitions, state });
wire!(enum TeamState { 0 => Creating, 1 => Active, 2 => Deleting });

#[cfg(test)]
mod tests {
    use synod_base::teams::{KINDS, Storage};

    use super::*;

    #[test]
    fn the_tables_of_all_kinds_have_their_owner_even_when_they_are_deleted() {
        for kind in KINDS {
            let name = match kind.storage {
                Storage::Table(prefix) => format!("{prefix}shop--a"),
                Storage::Redis => teams::redis_table("shop"),
                _ => continue,
            };
            assert_eq!(owner_of_table(&name), Some("shop"));
            assert_eq!(owner_of_table(&format!("deleted:7:{name}")), Some("shop"));
        }
        for name in ["redis", "topic:shop", "files:index", "topics:coordinator"] {
            assert_eq!(owner_of_table(name), None);
        }
    }
}
