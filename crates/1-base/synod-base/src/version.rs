//! Release numbers and format versions. `docs/operations/upgrades.md` has the table that maps them.

use std::fmt;
use std::sync::OnceLock;

use crate::wire;

/// Covers everything that nodes store and send to each other.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct FormatVersion(pub u32);

wire!(struct FormatVersion { 0 });

impl FormatVersion {
    /// Release 0.2.0.
    pub const V3: Self = FormatVersion(3);
    /// Release 0.3.0. It is the last format that a cluster reaches without `synod upgrade finish`.
    pub const V4: Self = FormatVersion(4);
    /// Release 0.4.0: deleted tables and topics are kept.
    pub const V5: Self = FormatVersion(5);
    /// Release 0.5.0: restores into a running cluster, copies of a cluster.
    pub const V6: Self = FormatVersion(6);
    /// The newest that this program supports.
    pub const CURRENT: Self = Self::V6;
}

/// What a node assumes until it knows its cluster's format.
impl Default for FormatVersion {
    fn default() -> Self {
        FormatVersion::V3
    }
}

impl fmt::Display for FormatVersion {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(out)
    }
}

/// Identifies a program.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Build {
    pub version: String,
    pub commit: String,
    /// The newest that it supports.
    pub format: FormatVersion,
}

/// The gauge whose labels are the fields of a [`Build`].
pub const BUILD_METRIC: &str = "synod_build_info";
/// The gauge with the format that the node's cluster uses.
pub const CLUSTER_FORMAT_METRIC: &str = "synod_cluster_format";

static COMMIT: OnceLock<&str> = OnceLock::new();

/// The binary passes in its commit, so that a new commit does not rebuild the libraries.
pub fn set_commit(commit: &'static str) {
    COMMIT.get_or_init(|| commit);
}

impl Build {
    /// This program.
    #[must_use]
    pub fn current() -> Self {
        let commit = COMMIT.get().unwrap_or(&"unknown");
        Build::new(env!("CARGO_PKG_VERSION"), commit, FormatVersion::CURRENT)
    }

    /// The program that has served this page of metrics. `None` for etcd, and before release 0.2.0.
    #[must_use]
    pub fn from_metrics(page: &str) -> Option<Self> {
        if let Some(labels) = sample(page, BUILD_METRIC) {
            let label = |name| labels.split_once(&format!("{name}=\""))?.1.split('"').next();
            let format = FormatVersion(label("format")?.parse().ok()?);
            return Some(Build::new(label("version")?, label("commit")?, format));
        }
        // Each of these releases is recognized by a metric that it has introduced.
        let earlier = [
            ("synod_disk_bulk_full", "0.3.0", "9d10359", FormatVersion::V4),
            ("synod_consensus_protocol", "0.2.0", "761868b", FormatVersion::V3),
        ];
        let (_, version, commit, format) =
            earlier.into_iter().find(|(metric, ..)| sample(page, metric).is_some())?;
        Some(Build::new(version, commit, format))
    }

    fn new(version: &str, commit: &str, format: FormatVersion) -> Self {
        Build { version: version.into(), commit: commit.into(), format }
    }
}

impl fmt::Display for Build {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{} (commit {}, format {})", self.version, self.commit, self.format)
    }
}

/// The cluster's format in a page of metrics. `None` before release 0.4.0.
#[must_use]
pub fn cluster_format_in(page: &str) -> Option<FormatVersion> {
    sample(page, CLUSTER_FORMAT_METRIC)?.trim().parse().ok().map(FormatVersion)
}

/// What follows the metric's name in its first line.
fn sample<'a>(page: &'a str, metric: &str) -> Option<&'a str> {
    page.lines().filter_map(|line| line.strip_prefix(metric)).find(|s| s.starts_with([' ', '{']))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_page_of_metrics_identifies_its_release() {
        let old = "synod_consensus_protocol{protocol=\"raft\"} 1\nsynod_disk_bulk_full 0\n";
        let new = format!(
            "{old}synod_build_info{{version=\"1.2.3\",commit=\"abc\",format=\"7\"}} 1\n\
             synod_cluster_format 6\n"
        );
        let named = |page| Build::from_metrics(page).map(|build| build.to_string());
        assert_eq!(named(&new).unwrap(), "1.2.3 (commit abc, format 7)");
        assert_eq!(named(old).unwrap(), "0.3.0 (commit 9d10359, format 4)");
        assert_eq!(named("etcd_server_has_leader 1\n"), None);
        assert_eq!([old, &new].map(cluster_format_in), [None, Some(FormatVersion(6))]);
    }
}
