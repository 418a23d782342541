//! Passes the topics and the settings of groups to this node's replica of the coordinator.

use synod_base::{FormatVersion, GroupId};
use synod_topic_coordinator::{Catalog, CatalogEntries, GroupSettings, SharedState, TopicId};

use crate::broker::Broker;
use crate::config::Settings;
use crate::topics::Topics;

impl Broker {
    /// Reads the catalog. A follower gets it too, so that it can lead at once.
    /// Returns whether the catalog could be read.
    pub(crate) async fn refresh_catalog(&self) -> bool {
        let read_ms = self.router.clock().now_ms();
        let Some(topics) = self.topics.latest().await else { return false };
        if let Some(group) = topics.coordinator
            && let Some(shared) = self.options.readers.get::<SharedState>(group)
        {
            let has_older_peer = !self.router.has_format(FormatVersion::V4).await;
            let settings = group_settings(&topics.settings, has_older_peer);
            let revision = topics.revision.map_or(0, |revision| revision.0);
            let txn_expiry_ms = topics.settings.number("transactional.id.expiration.ms") as u64;
            shared.set_catalog(Catalog {
                revision,
                read_ms,
                settings,
                txn_expiry_ms,
                entries: topics,
            });
        }
        true
    }
}

/// An older node that became the coordinator would refuse all members of a mixed group.
fn group_settings(settings: &Settings, has_older_peer: bool) -> GroupSettings {
    let policy = settings.text("group.consumer.migration.policy").to_ascii_lowercase();
    let allows = |direction| !has_older_peer && ["bidirectional", direction].contains(&&*policy);
    GroupSettings {
        min_session_timeout_ms: settings.number("group.min.session.timeout.ms") as i32,
        max_session_timeout_ms: settings.number("group.max.session.timeout.ms") as i32,
        initial_rebalance_delay_ms: settings.number("group.initial.rebalance.delay.ms") as u64,
        max_classic_members: settings.number("group.max.size").min(MAX_MEMBERS) as usize,
        max_consumer_members: settings.number("group.consumer.max.size").min(MAX_MEMBERS) as usize,
        allows_upgrade: allows("upgrade"),
        allows_downgrade: allows("downgrade"),
        retention_ms: offsets_retention_ms(settings),
        retention_check_interval_ms: settings.number("offsets.retention.check.interval.ms") as u64,
    }
}

pub(crate) fn offsets_retention_ms(settings: &Settings) -> u64 {
    settings.number("offsets.retention.minutes") as u64 * 60_000
}

impl CatalogEntries for Topics {
    fn topic(&self, name: &str) -> Option<(TopicId, i32)> {
        self.by_name.get(name).map(|topic| (topic.id, topic.partitions.len() as i32))
    }

    fn has_topic(&self, topic: TopicId) -> bool {
        self.name_of(topic).is_some()
    }

    fn is_deleted(&self, topic: TopicId) -> bool {
        self.layout.deleted.contains(&GroupId(topic.0))
    }

    fn session_timeout_ms(&self, group: &str) -> i32 {
        self.settings.group_number(group, "consumer.session.timeout.ms") as i32
    }

    fn heartbeat_interval_ms(&self, group: &str) -> i32 {
        self.settings.group_number(group, "consumer.heartbeat.interval.ms") as i32
    }
}

const MAX_MEMBERS: i64 = 10_000;
