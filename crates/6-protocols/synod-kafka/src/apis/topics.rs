//! Creates, grows and deletes topics.

use synod_base::{FormatVersion, GroupId, NodeId};
use synod_kafka_wire::messages::*;
use synod_kafka_wire::{ErrorCode, KafkaError};
use synod_request::groups::PartitionKind;
use synod_tables::{
    MAX_PARTITIONS, NewTopic, TOPIC_PREFIX, TableError, final_name, replicas_for_factor,
};

use super::code_and_message;
use super::reassignments::check_new_replicas;
use crate::acl::CLUSTER_NAME;
use crate::config::{self, Scope, own_config};
use crate::host::{Access, Resource};
use crate::placement::Placement;
use crate::session::Session;
use crate::topic_uuid;
use crate::topics::Topics;

/// A valid request for a topic.
struct Creation {
    new: NewTopic,
    /// The replicas of each partition, or empty if Synod chooses them.
    assigned: Vec<Vec<NodeId>>,
}

impl Session<'_> {
    pub async fn create_topics(&self, request: CreateTopicsRequest) -> CreateTopicsResponse {
        let cluster = self.latest_cluster().await;
        let nodes = cluster.as_ref().map_or(0, |(_, placement)| placement.members.len() as u32);
        let has_v6 = self.broker.router.has_format(FormatVersion::V6).await;
        let allows_drafts = has_v6 && !self.has_connection;
        let check = |asked: &CreatableTopic| {
            ErrorCode::POLICY_VIOLATION.unless(request.topics.len() <= MAX_PARTITIONS)?;
            let (topics, placement) = cluster.as_ref().ok_or_else(unavailable)?;
            let mut new = self.check_new(asked, topics, nodes, allows_drafts)?;
            new.config.extend(has_v6.then(|| topic_uuid::new_salt(&asked.name)));
            let assigned = check_assignments(asked, topics, placement)?;
            if let Some(first) = assigned.first() {
                (new.partitions, new.replicas) = (assigned.len() as u32, first.len() as u32);
            }
            Ok(Creation { new, assigned })
        };
        let mut results = Vec::from_iter(request.topics.iter().map(check));
        if let Some((topics, placement)) = cluster.filter(|_| !request.validate_only) {
            self.create_valid(&mut results).await;
            let host_count = topics.layout.hosts(&placement.roster).len();
            results.iter().flatten().for_each(|own| warn_if_too_few_hosts(&own.new, host_count));
        }
        let topics = self.broker.topics.cached();
        let created = request.topics.into_iter().zip(results).map(|(asked, result)| {
            let ((error, error_message), name) = (code_and_message(&result), asked.name);
            let Ok(Creation { new, .. }) = result else {
                return CreatedTopic { name, error, error_message, ..Default::default() };
            };
            let configs = topics.settings.describe(Scope::Topic, &own_config(&new.config));
            let configs = configs.into_iter().map(|own| {
                let DescribedConfig { name, value, source, .. } = own;
                CreatedConfig { name, value, source, ..Default::default() }
            });
            CreatedTopic {
                topic_id: topics.get(&name).map_or(0, |topic| topic.uuid),
                name,
                partition_count: new.partitions as i32,
                replication_factor: new.replicas.min(nodes) as i16,
                configs: configs.collect(),
                ..Default::default()
            }
        });
        CreateTopicsResponse { topics: created.collect(), ..Default::default() }
    }

    /// Replaces the entries of those that fail.
    async fn create_valid(&self, results: &mut [Result<Creation, KafkaError>]) {
        let count = results.iter().flatten().map(|plan| plan.new.partitions as usize).sum();
        if let Err(error) = self.make_room(count).await {
            results
                .iter_mut()
                .filter(|result| result.is_ok())
                .for_each(|result| *result = Err(error.clone()));
        }
        let placed = results.iter().flatten().filter(|own| own.assigned.is_empty());
        let placed = Vec::from_iter(placed.map(|own| (PartitionKind::TOPIC, own.new.clone())));
        let mut placed = self.broker.create(&placed).await.into_iter();
        for result in results {
            let Ok(Creation { new, assigned }) = result else { continue };
            let created = if assigned.is_empty() {
                placed.next().expect("each has a result")
            } else {
                let _changing = self.broker.catalog_change.lock().await;
                let created = self.broker.router.create_assigned_topic(new, assigned).await;
                self.broker.topics.latest().await;
                created
            };
            if let Err(error) = created {
                *result = Err(from_catalog_error(error));
            }
        }
    }

    /// At the cluster's limit, new partitions take the place of deleted topics that the client could delete
    /// if they existed. Only a client who may change the cluster displaces tables.
    async fn make_room(&self, count: usize) -> Result<(), KafkaError> {
        let may_purge = |table: &str| match table.strip_prefix(TOPIC_PREFIX) {
            Some(topic) => self.host.is_permitted(Resource::Topic, topic, Access::Delete),
            None => self.host.is_permitted(Resource::Cluster, CLUSTER_NAME, Access::Alter),
        };
        Box::pin(self.broker.router.make_room(count, &may_purge)).await.map_err(from_catalog_error)
    }

    fn check_new(
        &self,
        asked: &CreatableTopic,
        topics: &Topics,
        nodes: u32,
        allows_drafts: bool,
    ) -> Result<NewTopic, KafkaError> {
        let (name, table) = (&asked.name, format!("{TOPIC_PREFIX}{}", asked.name));
        if !self.host.is_permitted(Resource::Cluster, CLUSTER_NAME, Access::Create) {
            self.check_topic(name, Access::Create)?;
        }
        check_name(if allows_drafts { final_name(name) } else { name })?;
        if topics.get(name).is_ok() {
            return Err(from_catalog_error(TableError::Exists(table)));
        }
        check_not_internal(final_name(name))?;
        let partitions = match asked.partition_count {
            -1 => topics.settings.number("num.partitions") as u32,
            count => check_partition_count(count, 0)?,
        };
        let max_replicas = nodes.min(7);
        let replicas = match asked.replication_factor {
            -1 => topics.settings.number("default.replication.factor") as u32,
            count @ 1.. if count as u32 <= max_replicas => count as u32,
            _ => {
                let why = format!(
                    "in this cluster, the replication factor must be from 1 to {max_replicas}"
                );
                return Err(ErrorCode::INVALID_REPLICATION_FACTOR.because(why));
            }
        };
        let config = config::from_values(Scope::Topic, &asked.configs, &topics.settings)?;
        Ok(NewTopic { table, partitions, replicas, config: topics.settings.with_copies(config) })
    }

    pub async fn create_partitions(
        &self,
        request: CreatePartitionsRequest,
    ) -> CreatePartitionsResponse {
        let mut response = CreatePartitionsResponse::default();
        for asked in request.topics {
            let (error, error_message) =
                code_and_message(&self.grow(&asked, request.validate_only).await);
            response.topics.push(CreatedPartitions { name: asked.name, error, error_message });
        }
        self.broker.topics.latest().await;
        response
    }

    async fn grow(
        &self,
        asked: &CreatePartitionsTopic,
        validate_only: bool,
    ) -> Result<(), KafkaError> {
        self.check_topic(&asked.name, Access::Alter)?;
        let (topics, placement) = self.latest_cluster().await.ok_or_else(unavailable)?;
        let topic = topics.get(&asked.name)?;
        let count = check_partition_count(asked.count, topic.partitions.len())? as usize;
        let lists = Vec::from_iter(asked.assignments.iter().flatten().map(|own| &*own.broker_ids));
        if !lists.is_empty() && topic.partitions.len() + lists.len() != count {
            let why = "there must be one list of replicas for each new partition";
            return Err(ErrorCode::INVALID_REPLICA_ASSIGNMENT.because(why));
        }
        let factor = topic.assignments[0].listed().len();
        let assigned = check_new_replicas(&lists, factor, &topics, &placement)?;
        if validate_only {
            return Ok(());
        }
        self.make_room(count - topic.partitions.len()).await?;
        let _changing = self.broker.catalog_change.lock().await;
        let grown = match assigned.is_empty() {
            true => self.broker.router.grow_topic(&topic.table, count).await,
            false => self.broker.router.grow_assigned_topic(&topic.table, count, &assigned).await,
        };
        grown.map_err(from_catalog_error)
    }

    pub async fn delete_topics(&self, mut request: DeleteTopicsRequest) -> DeleteTopicsResponse {
        let names = std::mem::take(&mut request.topic_names).into_iter();
        request.topics.extend(names.map(|name| DeletableTopic { name: Some(name), topic_id: 0 }));
        let (topics, mut checked) = (self.broker.topics.latest().await, Vec::new());
        for asked in &request.topics {
            checked.push(match &topics {
                Some(topics) => self.check_deletion(asked, topics),
                None => Err(unavailable()),
            });
        }
        let valid = Vec::from_iter(checked.iter().flatten().copied());
        let removed = {
            let _changing = self.broker.catalog_change.lock().await;
            self.broker.router.remove_topics(&valid).await
        };
        if removed.contains(&Ok(())) {
            self.broker.router.wait_for_topic_caches().await;
        }
        self.broker.topics.latest().await;
        let (mut removed, mut response) = (removed.into_iter(), DeleteTopicsResponse::default());
        for (DeletableTopic { name, topic_id }, checked) in request.topics.into_iter().zip(checked)
        {
            let result = checked.and_then(|_| {
                removed.next().expect("each has a result").map_err(from_catalog_error)
            });
            let (error, error_message) = code_and_message(&result);
            response.topics.push(DeletedTopic { name, topic_id, error, error_message });
        }
        response
    }

    /// Returns the topic's table and first partition.
    fn check_deletion<'t>(
        &self,
        asked: &DeletableTopic,
        topics: &'t Topics,
    ) -> Result<(&'t str, GroupId), KafkaError> {
        let topic = self.find_topic(topics, asked.name.as_deref().unwrap_or(""), asked.topic_id)?;
        self.check_topic(&topic.name, Access::Delete)?;
        if !topics.settings.is_true("delete.topic.enable") {
            let why = "the cluster's delete.topic.enable is false";
            return Err(ErrorCode::TOPIC_DELETION_DISABLED.because(why));
        }
        Ok((&topic.table, GroupId(topic.id.0)))
    }
}

pub(crate) fn check_name(name: &str) -> Result<(), KafkaError> {
    let is_plain = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte));
    if is_plain && name.len() <= 249 && !["", ".", ".."].contains(&name) {
        return Ok(());
    }
    let why = "a topic name must be 1 to 249 characters from a-z, A-Z, 0-9, '.', '_' and '-'";
    Err(ErrorCode::INVALID_TOPIC_EXCEPTION.because(why))
}

/// A tool that reads one of Kafka's internal topics would take an empty one for a cluster without groups.
fn check_not_internal(name: &str) -> Result<(), KafkaError> {
    const INTERNAL: [&str; 4] =
        ["__consumer_offsets", "__transaction_state", "__share_group_state", "__cluster_metadata"];
    let why =
        "this is the name of an internal topic of Kafka, and Synod keeps that state in no topic";
    let checked = ErrorCode::INVALID_TOPIC_EXCEPTION.unless(!INTERNAL.contains(&name));
    checked.map_err(|code| code.because(why))
}

fn check_partition_count(count: i32, current: usize) -> Result<u32, KafkaError> {
    if count > current as i32 && count <= MAX_PARTITIONS as i32 {
        return Ok(count as u32);
    }
    let why = format!("the number of partitions must be from {} to {MAX_PARTITIONS}", current + 1);
    Err(ErrorCode::INVALID_PARTITIONS.because(why))
}

fn check_assignments(
    asked: &CreatableTopic,
    topics: &Topics,
    placement: &Placement,
) -> Result<Vec<Vec<NodeId>>, KafkaError> {
    let Some(first) = asked.assignments.first() else { return Ok(Vec::new()) };
    if (asked.partition_count, asked.replication_factor) != (-1, -1) {
        let why = "with assigned replicas, the numbers of partitions and replicas must be -1";
        return Err(ErrorCode::INVALID_REQUEST.because(why));
    }
    check_partition_count(asked.assignments.len() as i32, 0)?;
    let mut sorted = Vec::from_iter(&asked.assignments);
    synod_base::sort::by_key(&mut sorted, |own| own.index);
    if (0..).zip(&sorted).any(|(index, own)| own.index != index) {
        let why = "the assigned partitions must be numbered from 0, without gaps";
        return Err(ErrorCode::INVALID_REPLICA_ASSIGNMENT.because(why));
    }
    let lists = Vec::from_iter(sorted.iter().map(|own| &*own.broker_ids));
    check_new_replicas(&lists, first.broker_ids.len(), topics, placement)
}

/// Kafka's protocol has no warnings. Nobody expects a single node to survive its failure.
fn warn_if_too_few_hosts(NewTopic { table, replicas, .. }: &NewTopic, host_count: usize) {
    let needed = replicas_for_factor(*replicas as usize);
    if (2..needed).contains(&host_count) {
        tracing::warn!(
            "{table} has the replication factor {replicas}, which needs {needed} nodes; until \
             more are added, it stops if {} of the {host_count} nodes fail",
            host_count.div_ceil(2)
        );
    }
}

/// Nothing was changed, and clients retry.
pub(super) fn unavailable() -> KafkaError {
    ErrorCode::NOT_CONTROLLER.because("the cluster has no leader")
}

pub(super) fn from_catalog_error(error: TableError) -> KafkaError {
    let code = match &error {
        TableError::Exists(table) => {
            let why = format!("topic {:?} already exists", table.trim_start_matches(TOPIC_PREFIX));
            return ErrorCode::TOPIC_ALREADY_EXISTS.because(why);
        }
        TableError::NoSuchTable(_) => return ErrorCode::UNKNOWN_TOPIC_OR_PARTITION.into(),
        TableError::Unavailable(_) => ErrorCode::NOT_CONTROLLER,
        TableError::NoRoom => ErrorCode::KAFKA_STORAGE_ERROR,
        TableError::Unknown(_) => ErrorCode::REQUEST_TIMED_OUT,
        _ => ErrorCode::POLICY_VIOLATION,
    };
    code.because(error.to_string())
}
