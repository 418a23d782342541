//! Decides for each partition of a produce or fetch request whether this broker serves it, forwards it, or
//! sends the client to the leader.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use synod_base::{GroupId, NodeId};
use synod_kafka_wire::ErrorCode;
use synod_tables::MAX_PARTITIONS;

use crate::host::{Access, Addresses};
use crate::in_sync::Required;
use crate::placement::Placement;
use crate::session::Session;
use crate::topics::{Topic, Topics};

#[derive(Clone)]
pub(super) struct Route {
    pub topic: Arc<Topic>,
    pub group: GroupId,
    pub leader: NodeId,
    /// What `acks=all` must wait for, if that is more than a majority.
    pub required_replicas: Option<Required>,
}

/// Synod announces no leader epochs, so a client that expects one has it from another cluster. Some clients
/// send 0 for none.
pub(super) fn check_leader_epoch(expected: i32) -> Result<(), ErrorCode> {
    ErrorCode::UNKNOWN_LEADER_EPOCH.unless(expected <= 0)
}

impl Session<'_> {
    /// No partition is refused because of a stale cache. `may_redirect` is false if the client gets no
    /// response.
    pub(super) async fn route(
        &self,
        partitions: Vec<(&str, i32)>,
        access: Access,
        may_redirect: bool,
    ) -> Vec<Result<Route, ErrorCode>> {
        if partitions.len() > MAX_PARTITIONS {
            return vec![Err(ErrorCode::INVALID_REQUEST); partitions.len()];
        }
        let (broker, me) = (self.broker, self.broker.options.node);
        let route_all = |topics: &Topics, placement: &Placement, addresses: &Option<Addresses>| {
            Vec::from_iter(partitions.iter().map(|&(name, index)| {
                let name = topics.resolve(name)?;
                self.check_topic(name, access)?;
                let (topic, group) = topics.partition(name, index)?;
                let leader = placement.leader(group).ok_or(NOT_LEADER)?;
                let has_listener = addresses.as_ref().is_some_and(|all| all.contains_key(&leader));
                NOT_LEADER.unless(leader == me || !has_listener)?;
                let required_replicas =
                    Required::of(topic, index as usize, (group, leader), placement);
                Ok(Route { topic: topic.clone(), group, leader, required_replicas })
            }))
        };
        let groups_in = |topics: &Topics| {
            let found = partitions
                .iter()
                .flat_map(|&(name, index)| topics.partition(topics.resolve(name)?, index));
            let mut groups = BTreeSet::new();
            groups.extend(found.map(|(_, group)| group));
            groups
        };
        broker.topics.refresh_if_stale().await;
        // A write finds out if this node no longer leads. A read of the local files does not.
        let topics = broker.topics.cached();
        let groups = groups_in(&topics);
        let placement = match access {
            Access::Write => match broker.placement.cached(&groups, Duration::MAX) {
                Some(placement) => placement,
                None => broker.placement.latest(&groups).await,
            },
            _ => broker.placement.recent(&groups, MAX_AGE_FOR_READS).await,
        };
        let routes = route_all(&topics, &placement, &None);
        if routes.iter().all(|route| route.as_ref().is_ok_and(|route| route.leader == me)) {
            return routes;
        }
        let addresses = if may_redirect { self.host.addresses().await } else { None };
        let routes = route_all(&topics, &placement, &addresses);
        if routes.iter().all(Result::is_ok) {
            return routes;
        }
        let latest = broker.topics.latest().await;
        let topics = broker.topics.cached();
        let placement = broker.placement.latest(&groups_in(&topics)).await;
        let routes = route_all(&topics, &placement, &addresses);
        let confirmed = |code| match code {
            ErrorCode::UNKNOWN_TOPIC_OR_PARTITION | ErrorCode::UNKNOWN_TOPIC_ID
                if latest.is_none() =>
            {
                NOT_LEADER
            }
            code => code,
        };
        routes.into_iter().map(|route| route.map_err(confirmed)).collect()
    }
}

const NOT_LEADER: ErrorCode = ErrorCode::NOT_LEADER_OR_FOLLOWER;
const MAX_AGE_FOR_READS: Duration = Duration::from_secs(2);
