//! The status of MySQL sharding, as the console and the command line show it. It has no credentials.

use futures_util::future::BoxFuture;
use serde::{Deserialize, Serialize};
pub use synod_sql::{JobReport, JobState};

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
