//! A team's record in the catalog, and which tables belong to it. Teams came with format 6.

use synod_base::teams::{self, REDIS_TABLE_PREFIX};
use synod_base::wire;

use crate::table::{QUEUE_PREFIX, TOPIC_PREFIX, original_name};

/// Followed by the name of a team. Older versions skip these keys.
pub const TEAM_PREFIX: &str = "synod/tables/.team/";

/// A share of the cluster. Its limits belong to the name, so they outlast each of its objects.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Team {
    /// Tells apart the teams that have had the same name.
    pub id: u32,
    /// The limit on one replica of all its data.
    pub max_bytes: Option<u64>,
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
    let own = name.strip_prefix(TOPIC_PREFIX).or_else(|| name.strip_prefix(QUEUE_PREFIX));
    teams::owner(own.unwrap_or(name).as_bytes())
}

wire!(struct Team { id, max_bytes, max_partitions, state });
wire!(enum TeamState { 0 => Creating, 1 => Active, 2 => Deleting });
