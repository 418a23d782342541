//! This node's copy of the topics in the catalog.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::BoxFuture;
use synod_base::{GroupId, NodeId, Revision, lock};
use synod_kafka_wire::{ErrorCode, topic_id};
use synod_tables::{
    Assignment, COORDINATOR_TABLE, Partition, Router, StoredConfigs, TOPIC_PREFIX, Table,
    TopicCatalog, TopicChanges, TopicConfig, TopicLayout,
};
use synod_topic_coordinator::{PartitionId, TopicId};
use tokio::time::timeout;

use crate::config::{ConfigFlags, Policy, Settings, own_config};
use crate::quotas::Quotas;
use crate::topic_uuid;

pub(crate) struct Topic {
    pub id: TopicId,
    /// What clients know as its ID.
    pub uuid: u128,
    pub name: String,
    pub table: String,
    /// Those that have started. None while the topic is being created.
    pub partitions: Vec<Partition>,
    /// By partition, including those that have not started.
    pub assignments: Vec<Assignment>,
    /// A follower that has not been caught up for longer is out of sync.
    pub max_lag_ms: u64,
    pub config: TopicConfig,
    pub policy: Policy,
    /// Whether an older node would miss a default in its stored config.
    pub needs_new_copies: bool,
}

/// All topics at one revision.
#[derive(Default)]
pub(crate) struct Topics {
    /// `None` before the first read.
    pub revision: Option<Revision>,
    pub cluster_id: String,
    pub layout: TopicLayout,
    pub settings: Arc<Settings>,
    pub by_name: BTreeMap<Arc<str>, Arc<Topic>>,
    pub by_id: BTreeMap<TopicId, Arc<Topic>>,
    pub coordinator: Option<GroupId>,
    pub quotas: Arc<Quotas>,
}

pub(crate) struct TopicCache {
    router: Router,
    flags: ConfigFlags,
    topics: Mutex<Arc<Topics>>,
    is_stale: AtomicBool,
}

impl Topic {
    pub fn groups(&self) -> impl Iterator<Item = GroupId> {
        self.partitions.iter().map(|partition| partition.group)
    }

    pub fn group(&self, index: i32) -> Result<GroupId, ErrorCode> {
        let partition = usize::try_from(index).ok().and_then(|index| self.partitions.get(index));
        Ok(partition.ok_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)?.group)
    }
}

impl Topics {
    /// Only the topics that have changed are made anew.
    fn with_changes(&self, changes: TopicChanges, flags: &ConfigFlags) -> Self {
        let TopicChanges { names, catalog, configs, layout, .. } = changes;
        let TopicCatalog { cluster, revision, tables } = catalog;
        let cluster_id = format!("synod-{:016x}", cluster.0);
        let mut topics =
            Topics { revision: Some(revision), cluster_id, layout, ..Topics::default() };
        if let Some(names) = names {
            (topics.settings, topics.quotas) = (self.settings.clone(), self.quotas.clone());
            (topics.by_name, topics.by_id) = (self.by_name.clone(), self.by_id.clone());
            topics.coordinator = self.coordinator.filter(|_| !names.contains(COORDINATOR_TABLE));
            for name in names.iter().filter_map(|table| table.strip_prefix(TOPIC_PREFIX)) {
                if let Some(old) = topics.by_name.remove(name) {
                    topics.by_id.remove(&old.id);
                }
            }
        } else {
            topics.settings = Arc::new(Settings::new(flags, &configs));
            topics.quotas =
                configs.get(Quotas::RECORD).map(Quotas::decode).unwrap_or_default().into();
        }
        for (table, config) in tables {
            let Some(name) = table.topic_name().map(String::from) else {
                topics.coordinator = Some(table.id());
                continue;
            };
            let topic = Arc::new(topics.new_topic(&name, table, &config));
            topics.by_id.insert(topic.id, topic.clone());
            topics.by_name.insert(name.into(), topic);
        }
        topics
    }

    /// Applies the cluster's settings to a table and its stored config. It does not add the topic.
    pub fn new_topic(&self, name: &str, mut table: Table, stored: &TopicConfig) -> Topic {
        let (id, assignments) = (TopicId(table.id().0), self.layout.assignments(&table));
        table.partitions.truncate(table.started_count());
        let config = own_config(stored);
        Topic {
            id,
            uuid: topic_uuid::of(id, stored),
            name: name.into(),
            table: table.name,
            partitions: table.partitions,
            assignments,
            max_lag_ms: self.settings.number("replica.lag.time.max.ms") as u64,
            policy: Policy::new(&config, &self.settings),
            config,
            needs_new_copies: self.settings.needs_new_copies(stored),
        }
    }

    /// The groups of all topics.
    pub fn groups(&self) -> BTreeSet<GroupId> {
        self.by_name.values().flat_map(|topic| topic.groups()).collect()
    }

    /// The groups of those of these topics that exist.
    pub fn groups_of<'a>(&self, names: impl IntoIterator<Item = &'a str>) -> BTreeSet<GroupId> {
        names.into_iter().flat_map(|name| self.get(name)).flat_map(|topic| topic.groups()).collect()
    }

    pub fn get(&self, name: &str) -> Result<&Arc<Topic>, ErrorCode> {
        self.by_name.get(name).ok_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)
    }

    /// The name of a topic that a request gives by name or by ID.
    pub fn resolve<'a>(&'a self, asked: &'a str) -> Result<&'a str, ErrorCode> {
        topic_id::from_name(asked).map_or(Ok(asked), |uuid| self.name_of_uuid(uuid))
    }

    pub fn name_of_uuid(&self, uuid: u128) -> Result<&str, ErrorCode> {
        let topic = self.by_id.get(&topic_uuid::topic_id(uuid)).filter(|topic| topic.uuid == uuid);
        Ok(&topic.ok_or(ErrorCode::UNKNOWN_TOPIC_ID)?.name)
    }

    /// The coordinator knows topics by their UUIDs without a salt.
    pub fn of_coordinator(&self, uuid: u128) -> Option<&Topic> {
        Some(self.by_id.get(&TopicId::from_uuid(uuid))?)
    }

    pub fn partition(&self, name: &str, index: i32) -> Result<(&Arc<Topic>, GroupId), ErrorCode> {
        let topic = self.get(name)?;
        Ok((topic, topic.group(index)?))
    }

    pub fn partition_id(&self, name: &str, index: i32) -> Result<PartitionId, ErrorCode> {
        Ok(PartitionId { topic: self.partition(name, index)?.0.id, index })
    }

    pub fn by_partition_id(&self, id: PartitionId) -> Option<(&Topic, GroupId)> {
        let topic = self.by_id.get(&id.topic)?;
        Some((topic, topic.group(id.index).ok()?))
    }

    pub fn name_of(&self, id: TopicId) -> Option<&str> {
        Some(&self.by_id.get(&id)?.name)
    }
}

impl TopicCache {
    pub fn new(router: Router, flags: ConfigFlags) -> Self {
        let settings = Arc::new(Settings::new(&flags, &StoredConfigs::new()));
        let topics = Mutex::new(Arc::new(Topics { settings, ..Topics::default() }));
        TopicCache { router, flags, topics, is_stale: AtomicBool::new(false) }
    }

    /// Maintenance refreshes it every second.
    pub fn cached(&self) -> Arc<Topics> {
        lock(&self.topics).clone()
    }

    /// Takes an error of a replica itself, which may show that its topic was deleted.
    pub fn on_partition_error(&self, code: ErrorCode) {
        self.is_stale.fetch_or(code == ErrorCode::NOT_LEADER_OR_FOLLOWER, Relaxed);
    }

    pub async fn refresh_if_stale(&self) {
        if self.is_stale.load(Relaxed) && self.is_stale.swap(false, Relaxed) {
            self.latest().await;
        }
    }

    /// It includes every change that has completed. `None` if the coordination group does not respond.
    pub fn latest(&self) -> BoxFuture<'_, Option<Arc<Topics>>> {
        Box::pin(async {
            let old = self.cached();
            let read = self.router.read_topic_changes(old.revision);
            let changes = timeout(READ_TIMEOUT, read).await.ok()?.ok()?;
            let new = changes.map(|changes| old.with_changes(changes, &self.flags));
            let mut topics = lock(&self.topics);
            if let Some(new) = new.filter(|new| new.revision > topics.revision) {
                *topics = Arc::new(new);
            }
            Some(topics.clone())
        })
    }
}

/// Kafka's broker IDs have 31 bits.
pub(crate) fn broker_id(node: NodeId) -> i32 {
    (node.0 % 1_000_000_000) as i32
}

/// It covers an election.
const READ_TIMEOUT: Duration = Duration::from_secs(2);
