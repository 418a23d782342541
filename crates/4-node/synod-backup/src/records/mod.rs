//! etcd's buckets and records as plain types. etcd 3.4 ignores the ones that it does not know.

mod auth;
mod event;
mod lease;
mod member;
mod number;

pub use auth::{Auth, AuthPermission, AuthRole, AuthUser, PermissionKind};
pub(crate) use event::{EventRecord, event_key, event_value, read_event};
pub(crate) use lease::{lease_value, read_lease};
pub(crate) use member::{conf_state, member_key, member_peer_urls, member_value};
pub(crate) use number::{read_number, read_revision, revision_value};

/// Names of the buckets.
pub(crate) mod bucket {
    pub const ALARM: &str = "alarm";
    pub const AUTH: &str = "auth";
    pub const AUTH_ROLES: &str = "authRoles";
    pub const AUTH_USERS: &str = "authUsers";
    pub const CLUSTER: &str = "cluster";
    pub const KEY: &str = "key";
    pub const LEASE: &str = "lease";
    pub const MEMBERS: &str = "members";
    pub const MEMBERS_REMOVED: &str = "members_removed";
    pub const META: &str = "meta";
}

/// Keys of the bucket `meta`.
pub(crate) mod meta_key {
    pub const CONF_STATE: &str = "confState";
    pub const CONSISTENT_INDEX: &str = "consistent_index";
    pub const FINISHED_COMPACTION: &str = "finishedCompactRev";
    pub const SCHEDULED_COMPACTION: &str = "scheduledCompactRev";
    pub const STORAGE_VERSION: &str = "storageVersion";
    pub const TERM: &str = "term";
}

/// A record is corrupt.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("a record in bucket {bucket} is corrupt: {why}")]
pub struct RecordError {
    pub bucket: &'static str,
    pub why: String,
}
