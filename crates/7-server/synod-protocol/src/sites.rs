//! The status of a site, as the console and the command line show it. It has no credentials or link IDs.

use futures_util::future::BoxFuture;
use serde::{Deserialize, Serialize};

use crate::objects::ObjectError;

/// Exists once the cluster is a site. Read permission on it shows the status.
pub const SITE_KEY: &str = "synod/sites/name";

/// The lag above which the default alert rules and `synod doctor` report a link.
pub const MAX_LAG_MS: u64 = 10_000;
/// The same for its unsent changes.
pub const MAX_UNSENT: u64 = 100_000;
/// The same for the tombstones that it holds.
pub const MAX_HELD_TOMBSTONES: u64 = 1_000_000;
/// The same for a clock that is ahead. One that is behind cannot be told from a slow link.
pub const MAX_CLOCK_OFFSET_MS: i64 = 500;

/// Reports the status. It checks no permissions.
pub trait SiteSource: Send + Sync {
    /// Fails while a partition has no leader.
    fn report(&self) -> BoxFuture<'_, Result<SiteReport, ObjectError>>;
}

/// A site and its links.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct SiteReport {
    /// Empty if the cluster is not a site.
    pub name: String,
    pub partitions: usize,
    pub prefixes: Vec<String>,
    pub tombstones: u64,
    pub links: Vec<LinkReport>,
    /// The sites whose address is stored although the link is gone, as after a restore.
    pub lost_links: Vec<String>,
}

/// This site's end of a link, over all partitions.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct LinkReport {
    /// The other site.
    pub name: String,
    /// Empty if the other site dials.
    pub urls: Vec<String>,
    pub lag_ms: u64,
    pub unsent: u64,
    pub held_tombstones: u64,
    pub clock_offset_ms: i64,
    /// Why the last attempt to replicate failed. Only the site that dials knows.
    pub error: Option<String>,
}

impl LinkReport {
    /// Whether this site has not had all changes of the other for too long.
    pub fn is_lagging(&self) -> bool {
        self.lag_ms > MAX_LAG_MS
    }

    /// Its state, for display.
    pub fn state(&self) -> &'static str {
        match self.error {
            Some(_) => "failing",
            None if self.is_lagging() => "lagging",
            None => "up",
        }
    }

    /// The other site's address, for display.
    pub fn address(&self) -> String {
        if self.urls.is_empty() { "inbound".into() } else { self.urls.join(",") }
    }
}
