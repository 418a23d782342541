//! ElectLeaders. The reconciler hands every partition to its preferred leader unasked, so a request waits
//! for that. A second source of changes to a group could interfere with a move or a repair.

use std::time::Duration;

use synod_kafka_wire::messages::*;
use synod_kafka_wire::{ErrorCode, KafkaError};
use tokio::time::{Instant, sleep};

use super::reassignments::{all_partitions, partition_result};
use super::respond;
use super::topics::unavailable;
use crate::host::Access;
use crate::placement::Placement;
use crate::session::Session;
use crate::topics::Topics;

impl Session<'_> {
    pub async fn elect_leaders(&self, request: ElectLeadersRequest) -> ElectLeadersResponse {
        match self.elect(&request).await {
            Ok(topics) => ElectLeadersResponse { topics, ..Default::default() },
            Err(error) => {
                // Version 0 has only the partitions' errors.
                let failed = |_: &str, index: &i32| partition_result(*index, Err(error.clone()));
                let topics = ByTopic::map(&request.topics.unwrap_or_default(), failed);
                ElectLeadersResponse { error: error.code, topics, ..Default::default() }
            }
        }
    }

    async fn elect(
        &self,
        request: &ElectLeadersRequest,
    ) -> Result<Vec<ByTopic<PartitionResult>>, KafkaError> {
        self.check_cluster(Access::Alter)?;
        let check = match request.election_type {
            0 => check_preferred,
            1 => check_unclean,
            _ => return Err(ErrorCode::INVALID_REQUEST.because("the election type must be 0 or 1")),
        };
        let timeout = Duration::from_millis(request.timeout_ms.max(0) as u64);
        let deadline = Instant::now() + timeout.min(MAX_WAIT);
        let (topics, _) = self.latest_cluster().await.ok_or_else(unavailable)?;
        let asked = request.topics.clone().unwrap_or_else(|| all_partitions(&topics));
        let partitions = ByTopic::flatten(&asked);
        let groups = topics.groups_of(partitions.iter().map(|(name, _)| *name));
        let placement = self.broker.placement.latest(&groups).await;
        let check_one = |placement: &Placement, number: usize| {
            check(&topics, placement, partitions[number].0, *partitions[number].1)
        };
        let mut results = Vec::from_iter((0..partitions.len()).map(|n| check_one(&placement, n)));
        let mut pending = Vec::from_iter((0..results.len()).filter(|n| results[*n].is_ok()));
        while !pending.is_empty() && Instant::now() < deadline {
            sleep(POLL_INTERVAL).await;
            let placement = self.broker.placement.latest(&groups).await;
            pending.retain(|n| !check_one(&placement, *n).is_err_and(|e| e.code == NOT_NEEDED));
        }
        for number in pending {
            let why = "the preferred replica does not lead yet; the cluster keeps trying";
            results[number] = Err(ErrorCode::PREFERRED_LEADER_NOT_AVAILABLE.because(why));
        }
        let mut elected = respond(&asked, results, |index, own| partition_result(*index, own));
        if request.topics.is_none() {
            elected.iter_mut().for_each(|own| own.partitions.retain(|one| one.error != NOT_NEEDED));
        }
        Ok(elected)
    }
}

/// Succeeds if the leader should and can change.
fn check_preferred(
    topics: &Topics,
    placement: &Placement,
    name: &str,
    index: i32,
) -> Result<(), KafkaError> {
    let (topic, group) = topics.partition(name, index)?;
    let preferred = topic.assignments[index as usize].nodes.first().copied();
    let leader = placement.leader(group).ok_or(ErrorCode::PREFERRED_LEADER_NOT_AVAILABLE)?;
    NOT_NEEDED.unless(Some(leader) != preferred)?;
    let can_lead =
        preferred.is_some_and(|node| placement.is_in_sync(group, node, topic.max_lag_ms));
    let checked = ErrorCode::PREFERRED_LEADER_NOT_AVAILABLE.unless(can_lead);
    checked.map_err(|code| code.because("the preferred replica is not in sync"))
}

/// A minority cannot elect a leader, because the others might elect a second one.
fn check_unclean(
    topics: &Topics,
    placement: &Placement,
    name: &str,
    index: i32,
) -> Result<(), KafkaError> {
    let (topic, group) = topics.partition(name, index)?;
    NOT_NEEDED.unless(placement.leader(group).is_none())?;
    Err(ErrorCode::ELIGIBLE_LEADERS_NOT_AVAILABLE.because(format!(
        "an election needs a majority of the replicas; if they are gone for good, run `synod \
         give-up {}/{index}`",
        topic.table
    )))
}

const NOT_NEEDED: ErrorCode = ErrorCode::ELECTION_NOT_NEEDED;
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Below the time after which clients give up on a request.
const MAX_WAIT: Duration = Duration::from_secs(15);
