//! The status of MySQL sharding, as the console and the command line show it. It has no credentials.

use futures_util::future::BoxFuture;
use serde::{Deserialize, Serialize};

use crate::objects::ObjectError;

/// Roles apply to keys. Read permission on this one shows the status, and read-write permission admits a
/// user to the MySQL port.
pub const ACCESS_KEY: &str = "synod/sql-access";

/// Reports the status. It checks no permissions.
pub trait SqlSource: Send + Sync {
    /// Fails without a leader.
    fn status(&self) -> BoxFuture<'_, Result<SqlStatus, ObjectError>>;
}

/// The shards, the distributed tables and the recent jobs.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct SqlStatus {
    /// The database that clients see; empty without shards.
    pub database: String,
    pub server_version: String,
    /// The primary shard comes first.
    pub shards: Vec<ShardReport>,
    pub tables: Vec<TableReport>,
    /// Oldest first.
    pub jobs: Vec<JobReport>,
}

/// A shard, as the reporting node sees it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ShardReport {
    pub name: String,
    pub address: String,
    pub database: String,
    /// `None` if it is up.
    pub error: Option<String>,
}

/// A table that is in the catalog.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct TableReport {
    pub name: String,
    /// Such as `id % 2`.
    pub rule: String,
    /// Names, in the order in which the rule uses them.
    pub shards: Vec<String>,
    pub exists: bool,
    pub is_paused: bool,
}

impl TableReport {
    /// Its state, for display.
    pub fn state(&self) -> &'static str {
        match (self.is_paused, self.exists) {
            (true, _) => "paused",
            (false, true) => "serving",
            (false, false) => "not created yet",
        }
    }
}

/// A schema change or a resharding.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct JobReport {
    pub id: u64,
    pub description: String,
    pub tables: Vec<String>,
    pub phase: String,
    pub state: JobState,
    pub rows_done: u64,
    /// An estimate.
    pub rows_total: u64,
    /// How long statements waited during the switch.
    pub pause_ms: Option<u64>,
    pub error: Option<String>,
}

impl JobReport {
    /// Its phase while it runs, and then its outcome.
    pub fn stage(&self) -> &str {
        match self.state {
            JobState::Running => &self.phase,
            JobState::Done => "done",
            JobState::Failed => "failed",
            JobState::Aborted => "aborted",
        }
    }
}

/// Whether and how a job has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum JobState {
    Running,
    Done,
    Failed,
    Aborted,
}
