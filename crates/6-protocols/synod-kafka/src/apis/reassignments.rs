//! Starts, cancels and lists reassignments, and checks the replicas that a client has chosen. The moves that
//! Synod plans by itself are not listed, and cannot be cancelled.

use std::sync::Arc;

use synod_base::NodeId;
use synod_kafka_wire::messages::*;
use synod_kafka_wire::{ErrorCode, KafkaError};
use synod_tables::{AssignmentError, Reassignment, TOPIC_PREFIX, check_replica_list};

use super::topics::{from_catalog_error, unavailable};
use super::{code_and_message, respond};
use crate::host::Access;
use crate::placement::{Placement, difference};
use crate::session::Session;
use crate::topics::{Topics, broker_id};

impl Session<'_> {
    pub async fn alter_reassignments(
        &self,
        request: AlterPartitionReassignmentsRequest,
    ) -> AlterPartitionReassignmentsResponse {
        let results = self.reassign(&request).await;
        let (error, error_message) = code_and_message(&results);
        let results = results
            .unwrap_or_else(|error| vec![Err(error); ByTopic::flatten(&request.topics).len()]);
        AlterPartitionReassignmentsResponse {
            allow_replication_factor_change: request.allow_replication_factor_change,
            error,
            error_message,
            topics: respond(&request.topics, results, |own, one| partition_result(own.index, one)),
            ..Default::default()
        }
    }

    async fn reassign(
        &self,
        request: &AlterPartitionReassignmentsRequest,
    ) -> Result<Vec<Result<(), KafkaError>>, KafkaError> {
        self.check_cluster(Access::Alter)?;
        let (topics, placement) = self.latest_cluster().await.ok_or_else(unavailable)?;
        let check = |name: &str, asked: &ReassignablePartition| {
            let (topic, group) = topics.partition(name, asked.index)?;
            let Some(ids) = &asked.replicas else {
                return Ok(Reassignment { group, replicas: None });
            };
            let factor = topic.assignments[asked.index as usize].listed().len();
            if ids.len() != factor && !request.allow_replication_factor_change {
                let why =
                    format!("the request does not allow another replication factor than {factor}");
                return Err(ErrorCode::INVALID_REPLICATION_FACTOR.because(why));
            }
            Ok(Reassignment { group, replicas: Some(find_brokers(ids, &placement)?) })
        };
        let (router, mut results) = (&self.broker.router, Vec::new());
        let _changing = self.broker.catalog_change.lock().await;
        let survey = router.survey_for_assignment().await.map_err(from_catalog_error)?;
        for ByTopic { name, partitions: checked } in ByTopic::map(&request.topics, check) {
            let valid = Vec::from_iter(checked.iter().flatten().cloned());
            let stored = match valid.is_empty() {
                true => Ok(Vec::new()),
                false => router.reassign(&format!("{TOPIC_PREFIX}{name}"), &valid, &survey).await,
            };
            let mut stored = stored.map(Vec::into_iter).map_err(from_catalog_error);
            results.extend(checked.into_iter().map(|own| {
                own?;
                let stored = stored.as_mut().map_err(|error| error.clone())?;
                stored.next().expect("each has a result").map_err(from_assignment_error)
            }));
        }
        self.broker.topics.latest().await;
        Ok(results)
    }

    pub async fn list_reassignments(
        &self,
        request: ListPartitionReassignmentsRequest,
    ) -> ListPartitionReassignmentsResponse {
        let list = async {
            self.check_cluster(Access::Describe)?;
            let topics = self.broker.topics.latest().await.ok_or_else(unavailable)?;
            let asked = request.topics.unwrap_or_else(|| all_partitions(&topics));
            let asked = ByTopic::flatten(&asked).into_iter();
            let found = asked.filter_map(|(name, n)| Some((name, ongoing(&topics, name, *n)?)));
            Ok(ByTopic::collect(found))
        };
        let listed = list.await;
        let ((error, error_message), topics) =
            (code_and_message(&listed), listed.unwrap_or_default());
        ListPartitionReassignmentsResponse { error, error_message, topics, ..Default::default() }
    }

    /// The topics and the members. `None` if this node cannot find out.
    pub(super) async fn latest_cluster(&self) -> Option<(Arc<Topics>, Placement)> {
        let topics = self.broker.topics.latest().await?;
        let placement = self.broker.placement.latest_members().await;
        placement.is_known().then_some((topics, placement))
    }
}

fn ongoing(topics: &Topics, name: &str, index: i32) -> Option<OngoingReassignment> {
    let assignment = &topics.partition(name, index).ok()?.0.assignments[index as usize];
    let (old, new) = (assignment.previous.as_ref()?.listed(), assignment.listed());
    let ids = |nodes: &[NodeId]| Vec::from_iter(nodes.iter().copied().map(broker_id));
    let (adding_replicas, removing_replicas) =
        (ids(&difference(new, old)), ids(&difference(old, new)));
    let replicas = [&ids(new)[..], &removing_replicas].concat();
    Some(OngoingReassignment { index, replicas, adding_replicas, removing_replicas })
}

/// The nodes of new partitions, each of which must have `factor` replicas.
pub(super) fn check_new_replicas(
    lists: &[&[i32]],
    factor: usize,
    topics: &Topics,
    placement: &Placement,
) -> Result<Vec<Vec<NodeId>>, KafkaError> {
    let hosts = topics.layout.hosts(&placement.roster);
    let check = |ids: &&[i32]| {
        let nodes = find_brokers(ids, placement)?;
        check_replica_list(&nodes, &hosts).map_err(from_assignment_error)?;
        let why = || format!("each partition must have the replication factor {factor}");
        INVALID.unless(nodes.len() == factor).map(|()| nodes).map_err(|code| code.because(why()))
    };
    lists.iter().map(check).collect()
}

fn find_brokers(ids: &[i32], placement: &Placement) -> Result<Vec<NodeId>, KafkaError> {
    let find = |id: &i32| {
        let found = placement.members.keys().copied().find(|node| broker_id(*node) == *id);
        found.ok_or_else(|| INVALID.because(format!("no broker has the ID {id}")))
    };
    ids.iter().map(find).collect()
}

fn from_assignment_error(error: AssignmentError) -> KafkaError {
    let code = match error {
        AssignmentError::InvalidList | AssignmentError::NotAHost => INVALID,
        AssignmentError::NoSuchPartition => ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
        AssignmentError::NotInProgress => ErrorCode::NO_REASSIGNMENT_IN_PROGRESS,
    };
    code.because(error.to_string())
}

pub(super) fn all_partitions(topics: &Topics) -> Vec<ByTopic<i32>> {
    let all = topics.by_name.values().map(|topic| ByTopic {
        name: topic.name.clone(),
        partitions: (0..topic.partitions.len() as i32).collect(),
    });
    all.collect()
}

pub(super) fn partition_result(index: i32, result: Result<(), KafkaError>) -> PartitionResult {
    let (error, error_message) = code_and_message(&result);
    PartitionResult { index, error, error_message }
}

const INVALID: ErrorCode = ErrorCode::INVALID_REPLICA_ASSIGNMENT;
