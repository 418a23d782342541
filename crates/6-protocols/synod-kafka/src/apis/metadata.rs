//! Describes the cluster: brokers, leaders and replicas.
//!
//! The broker that is asked names itself as the controller, and in place of a leader without a Kafka
//! listener. Leader epochs are -1, because clients use them to detect truncation, which never happens.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use synod_base::{GroupId, NodeId};
use synod_kafka_wire::messages::*;
use synod_kafka_wire::{ErrorCode, RequestHeader};
use synod_tables::{final_name, is_draft};

use super::topics::check_name;
use crate::host::{Access, Address, Addresses, Resource};
use crate::placement::Placement;
use crate::session::{CloseReason, Session};
use crate::topics::{Topic, Topics, broker_id};

/// The cluster as one client may see it.
pub(super) struct Cluster {
    me: NodeId,
    addresses: Addresses,
    placement: Placement,
}

impl Session<'_> {
    pub async fn metadata(
        &self,
        header: RequestHeader,
        body: Bytes,
    ) -> Result<Vec<Bytes>, CloseReason> {
        let request: MetadataRequest = header.decode_body(body)?;
        let asked = request.topics.filter(|asked| header.version > 0 || !asked.is_empty());
        let asked =
            asked.map(|all| BTreeSet::from_iter(all.into_iter().map(|t| (t.name, t.topic_id))));
        let latest = self.broker.topics.latest().await;
        let creates = request.allow_auto_topic_creation
            && self.broker.settings().is_true("auto.create.topics.enable");
        let mut unavailable = BTreeSet::new();
        if let Some(topics) = latest.as_ref().filter(|_| creates) {
            let names = asked.iter().flatten().filter_map(|(name, _)| name.clone());
            let missing = names.filter(|name| topics.get(name).is_err() && !is_draft(name));
            let missing = Vec::from_iter(missing);
            unavailable = self.auto_create(missing).await;
        }
        let topics = self.broker.topics.cached();
        let find = |(name, id): &(Option<String>, u128)| {
            self.find_topic(&topics, name.as_deref().unwrap_or_default(), *id)
        };
        let groups = match &asked {
            Some(asked) => asked.iter().flat_map(find).flat_map(Topic::groups).collect(),
            None => topics.groups(),
        };
        let cluster = self.confirmed_cluster(&topics, &groups, latest.is_some()).await?;
        let wants_operations = request.include_topic_authorized_operations;
        let describe_found = |topic: &Topic| TopicMetadata {
            authorized_operations: self.operations(wants_operations, Resource::Topic, &topic.name),
            ..cluster.describe(topic)
        };
        let describe = |(name, topic_id): (Option<String>, u128)| {
            let name = name.unwrap_or_default();
            let error = match self.find_topic(&topics, &name, topic_id) {
                Ok(topic) => return describe_found(topic),
                Err(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION | ErrorCode::UNKNOWN_TOPIC_ID)
                    if latest.is_none() || unavailable.contains(&name) =>
                {
                    ErrorCode::LEADER_NOT_AVAILABLE
                }
                Err(code) => code,
            };
            if !unavailable.contains(&name) {
                self.use_name(&name);
            }
            TopicMetadata { error, name, topic_id, ..Default::default() }
        };
        let brokers = cluster.addresses.iter().map(|(node, address)| BrokerMetadata {
            node_id: broker_id(*node),
            host: address.host.clone(),
            port: address.port.into(),
            rack: cluster.rack(&topics, *node),
        });
        Ok(header.encode_response::<MetadataRequest>(&MetadataResponse {
            brokers: brokers.collect(),
            cluster_id: topics.cluster_id.clone(),
            controller_id: broker_id(cluster.me),
            topics: match asked {
                Some(asked) => asked.into_iter().map(describe).collect(),
                None => self.visible(&topics).map(|topic| describe_found(topic)).collect(),
            },
            cluster_authorized_operations: self
                .cluster_operations(request.include_cluster_authorized_operations),
            ..Default::default()
        }))
    }

    /// `is_confirmed` says that the topics have just been read from the catalog.
    pub(super) async fn confirmed_cluster(
        &self,
        topics: &Topics,
        groups: &BTreeSet<GroupId>,
        is_confirmed: bool,
    ) -> Result<Cluster, CloseReason> {
        let cluster = self.cluster(groups).await;
        // An empty list would tell the client that its topics were deleted.
        topics.revision.ok_or(CloseReason::Unavailable)?;
        if !cluster.placement.is_known() || (!is_confirmed && self.broker.router.is_behind().await)
        {
            // Clients then ask another broker. They would believe an answer without leaders.
            return Err(CloseReason::Behind);
        }
        Ok(cluster)
    }

    /// Returns the topics that the client should ask for again.
    async fn auto_create(&self, names: Vec<String>) -> BTreeSet<String> {
        if names.is_empty() {
            return BTreeSet::new();
        }
        let topics = names.into_iter().map(|name| CreatableTopic { name, ..Default::default() });
        let request = CreateTopicsRequest { topics: topics.collect(), ..Default::default() };
        let created = Box::pin(self.create_topics(request)).await.topics.into_iter();
        let may_exist = |code: ErrorCode| {
            code.is_retriable()
                || [ErrorCode::NONE, ErrorCode::TOPIC_ALREADY_EXISTS].contains(&code)
        };
        created.filter(|topic| may_exist(topic.error)).map(|topic| topic.name).collect()
    }

    /// By its ID if the name is empty.
    pub(super) fn find_topic<'t>(
        &self,
        topics: &'t Topics,
        name: &str,
        id: u128,
    ) -> Result<&'t Topic, ErrorCode> {
        let name = match (name, id) {
            ("", 1..) => topics.name_of_uuid(id)?,
            _ => name,
        };
        self.check_topic(name, Access::Describe)?;
        check_name(final_name(name)).map_err(|error| error.code)?;
        Ok(topics.get(name)?)
    }

    pub(super) fn visible<'t>(&self, topics: &'t Topics) -> impl Iterator<Item = &'t Arc<Topic>> {
        topics.by_name.values().filter(|own| self.may_describe(Resource::Topic, &own.name))
    }

    /// Synod's own client gets the members' names in place of addresses.
    async fn cluster(&self, groups: &BTreeSet<GroupId>) -> Cluster {
        let (me, placement) =
            (self.broker.options.node, self.broker.placement.latest(groups).await);
        let addresses = self.host.addresses().await.unwrap_or_else(|| {
            let members = (*placement.members).clone().into_iter();
            Arc::new(members.map(|(node, host)| (node, Address { host, port: 0 })).collect())
        });
        Cluster { me, addresses, placement }
    }

    /// A member that does not respond is fenced. Once its address is forgotten, its name stands in.
    pub async fn describe_cluster(
        &self,
        request: DescribeClusterV2Request,
    ) -> DescribeClusterV2Response {
        let Some(topics) = self.broker.topics.latest().await else {
            return DescribeClusterV2Response {
                error: ErrorCode::REQUEST_TIMED_OUT,
                ..Default::default()
            };
        };
        let cluster = self.cluster(&BTreeSet::new()).await;
        let Placement { members, responding, .. } = &cluster.placement;
        // Nobody is asked while the cluster has no partitions.
        let is_fenced = |node: &NodeId| !responding.is_empty() && !responding.contains(node);
        let mut addresses = (*cluster.addresses).clone();
        for (node, name) in members.iter().filter(|(node, _)| is_fenced(node)) {
            addresses.entry(*node).or_insert_with(|| Address { host: name.clone(), port: 0 });
        }
        addresses.retain(|node, _| {
            request.include_fenced_brokers || cluster.addresses.contains_key(node)
        });
        let brokers =
            addresses.into_iter().map(|(node, Address { host, port })| DescribedBrokerV2 {
                node_id: broker_id(node),
                host,
                port: port.into(),
                rack: cluster.rack(&topics, node),
                is_fenced: is_fenced(&node),
            });
        DescribeClusterV2Response {
            cluster_authorized_operations: self
                .cluster_operations(request.include_cluster_authorized_operations),
            cluster_id: topics.cluster_id.clone(),
            controller_id: broker_id(cluster.me),
            brokers: brokers.collect(),
            ..Default::default()
        }
    }

    /// Any broker would do, because each forwards to the coordinator's leader.
    pub async fn find_coordinator(
        &self,
        request: FindCoordinatorRequest,
    ) -> FindCoordinatorResponse {
        let coordinator = self.broker.topics.cached().coordinator;
        let cluster = self.cluster(&coordinator.into_iter().collect()).await;
        let leader = coordinator.and_then(|own| cluster.broker_of(own));
        let node = leader.unwrap_or(cluster.me);
        let find = |key: String| {
            let allowed = match request.key_type {
                0 => self.check_group(&key, Access::Describe),
                1 => self.check_transactional_id(&key, Access::Describe),
                _ => Err(ErrorCode::INVALID_REQUEST),
            };
            let address = cluster.addresses.get(&node).ok_or(ErrorCode::COORDINATOR_NOT_AVAILABLE);
            match allowed.and(address).cloned() {
                Ok(Address { host, port }) => {
                    let (node_id, port) = (broker_id(node), port.into());
                    FoundCoordinator { key, node_id, host, port, ..Default::default() }
                }
                Err(error) => FoundCoordinator { key, error, ..Default::default() },
            }
        };
        let FoundCoordinator { error, node_id, host, port, .. } = find(request.key);
        let coordinators = request.keys.into_iter().map(find).collect();
        FindCoordinatorResponse { error, node_id, host, port, coordinators, ..Default::default() }
    }
}

impl Cluster {
    /// The node that clients should use for a partition.
    fn broker_of(&self, group: GroupId) -> Option<NodeId> {
        let leader = self.placement.leader(group)?;
        Some(if self.addresses.contains_key(&leader) { leader } else { self.me })
    }

    fn rack(&self, topics: &Topics, node: NodeId) -> Option<String> {
        topics.layout.zone(self.placement.members.get(&node)?)
    }

    fn describe(&self, topic: &Topic) -> TopicMetadata {
        let partitions =
            (0..topic.partitions.len()).map(|index| self.describe_partition(topic, index));
        TopicMetadata {
            error: ErrorCode::of(
                &ErrorCode::LEADER_NOT_AVAILABLE.unless(!topic.partitions.is_empty()),
            ),
            name: topic.name.clone(),
            topic_id: topic.uuid,
            partitions: partitions.collect(),
            ..Default::default()
        }
    }

    pub(super) fn describe_partition(&self, topic: &Topic, index: usize) -> PartitionMetadata {
        let (placement, group) = (&self.placement, topic.partitions[index].group);
        let leader = self.broker_of(group).ok_or(ErrorCode::LEADER_NOT_AVAILABLE);
        let replicas = placement.listed_replicas(group, &topic.assignments[index]);
        let ids = |fits: &dyn Fn(NodeId) -> bool| {
            replicas.iter().copied().filter(|node| fits(*node)).map(broker_id).collect()
        };
        PartitionMetadata {
            error: ErrorCode::of(&leader),
            index: index as i32,
            leader_id: leader.map_or(-1, broker_id),
            replicas: ids(&|_| true),
            in_sync_replicas: ids(&|node| placement.is_in_sync(group, node, topic.max_lag_ms)),
            offline_replicas: ids(&|node| !placement.responding.contains(&node)),
            ..Default::default()
        }
    }
}
