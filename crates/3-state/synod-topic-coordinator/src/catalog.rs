//! [`Catalog`]: the topics and settings, as the broker of the coordinator's own node last read them.
//!
//! They are an input like the clock, and are not stored. A leader that has not got them admits no member
//! and expires no offset.

use std::sync::Arc;

use crate::call::TopicId;

/// One reading of the cluster's catalog.
#[derive(Clone)]
pub struct Catalog {
    pub revision: i64,
    /// The cluster time at which it was current.
    pub read_ms: u64,
    pub settings: GroupSettings,
    /// How long an unused transactional ID is kept.
    pub txn_expiry_ms: u64,
    pub entries: Arc<dyn CatalogEntries>,
}

/// What the catalog says about single topics and groups.
pub trait CatalogEntries: Send + Sync {
    /// Its ID and its number of partitions.
    fn topic(&self, name: &str) -> Option<(TopicId, i32)>;

    /// Whether some name has this ID.
    fn has_topic(&self, topic: TopicId) -> bool;

    /// Whether the topic is deleted, and can still be undeleted.
    fn is_deleted(&self, topic: TopicId) -> bool;

    /// For the group's members that use KIP-848.
    fn session_timeout_ms(&self, group: &str) -> i32;

    /// For the group's members that use KIP-848.
    fn heartbeat_interval_ms(&self, group: &str) -> i32;
}

/// The settings that apply to all groups.
#[derive(Clone, Copy, Debug)]
pub struct GroupSettings {
    pub min_session_timeout_ms: i32,
    pub max_session_timeout_ms: i32,
    pub initial_rebalance_delay_ms: u64,
    pub max_classic_members: usize,
    pub max_consumer_members: usize,
    /// Whether a group with members may change to KIP-848.
    pub allows_upgrade: bool,
    /// Whether a group with members may change to the classic protocol.
    pub allows_downgrade: bool,
    pub retention_ms: u64,
    pub retention_check_interval_ms: u64,
}
