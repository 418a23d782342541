//! [`QuotaTarget`]: what can have a quota, and its name in the catalog.

use std::fmt;

use synod_base::readable::size;
use synod_base::teams;

use crate::table::TOPIC_PREFIX;

/// Data whose size can be limited. A quota counts one replica.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
#[non_exhaustive]
pub enum QuotaTarget {
    Topic(String),
    Table(String),
    /// A top-level directory of files, without a slash.
    Directory(String),
    /// All data of a team.
    Team(String),
}

impl QuotaTarget {
    /// `topic`, `table`, `directory` or `team`, and the name.
    #[must_use]
    pub fn kind_and_name(&self) -> (&'static str, &str) {
        match self {
            QuotaTarget::Topic(name) => ("topic", name),
            QuotaTarget::Table(name) => ("table", name),
            QuotaTarget::Directory(name) => ("directory", name),
            QuotaTarget::Team(name) => ("team", name),
        }
    }

    /// The error message for a write that does not fit.
    #[must_use]
    pub fn refusal(&self, quota_bytes: u64) -> String {
        format!(
            "{self} would exceed its quota of {}, so the write was rejected: delete data, or raise \
             the quota with `synod quotas set`",
            size(quota_bytes)
        )
    }

    /// For a topic or a table, the name of its table.
    pub(crate) fn catalog_name(&self) -> String {
        match self {
            QuotaTarget::Topic(name) => format!("{TOPIC_PREFIX}{name}"),
            QuotaTarget::Table(name) => name.clone(),
            QuotaTarget::Directory(name) => format!("{DIRECTORY_PREFIX}{name}"),
            QuotaTarget::Team(name) => format!("{TEAM_QUOTA_PREFIX}{name}"),
        }
    }

    pub(crate) fn from_catalog_name(name: &str) -> Self {
        if let Some(topic) = name.strip_prefix(TOPIC_PREFIX) {
            QuotaTarget::Topic(topic.into())
        } else if let Some(directory) = name.strip_prefix(DIRECTORY_PREFIX) {
            QuotaTarget::Directory(directory.into())
        } else if let Some(team) = name.strip_prefix(TEAM_QUOTA_PREFIX) {
            QuotaTarget::Team(team.into())
        } else {
            QuotaTarget::Table(name.into())
        }
    }

    /// The team to which it belongs, if such a team exists.
    #[must_use]
    #[doc(hidden)]
    pub fn owner(&self) -> Option<&str> {
        match self {
            QuotaTarget::Team(name) => Some(name),
            other => teams::owner(other.kind_and_name().1.as_bytes()),
        }
    }
}

impl fmt::Display for QuotaTarget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (kind, name) = self.kind_and_name();
        write!(f, "{kind} {name}")
    }
}

const DIRECTORY_PREFIX: &str = "directory:";
pub(crate) const TEAM_QUOTA_PREFIX: &str = "team:";
