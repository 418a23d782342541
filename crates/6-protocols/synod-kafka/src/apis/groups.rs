//! The membership of consumer groups. The broker checks rights and resolves topics, and the coordinator
//! decides.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use regex::{Regex, RegexBuilder};
use synod_base::{FormatVersion, Wire};
use synod_kafka_wire::messages::*;
use synod_kafka_wire::{ErrorCode, RequestHeader};
use synod_topic_coordinator::{
    Call, Client, ConsumerHeartbeat, GroupCall, HeartbeatReply, Subscription, TopicId,
};

use crate::acl::CLUSTER_NAME;
use crate::broker::{NO_COORDINATOR, for_all, or_empty};
use crate::host::{Access, Resource};
use crate::session::Session;
use crate::topic_uuid;
use crate::topics::Topics;

impl Session<'_> {
    pub(super) async fn call_group<T: Wire>(
        &self,
        id: &str,
        call: GroupCall,
    ) -> Result<T, ErrorCode> {
        let access = match call {
            GroupCall::DescribeClassic | GroupCall::DescribeConsumer => Access::Describe,
            GroupCall::Delete | GroupCall::DeleteOffsets(_) => Access::Delete,
            _ => Access::Read,
        };
        self.check_group(id, access)?;
        // Java's consumer before 2.2 commits to the group without a name by default.
        let needs_no_name = matches!(
            call,
            GroupCall::Commit { .. } | GroupCall::DescribeClassic | GroupCall::Delete
        );
        ErrorCode::INVALID_GROUP_ID.unless(needs_no_name || !id.is_empty())?;
        self.broker.coordinate(Call::Group { id: id.into(), call }).await
    }

    /// For calls that need the catalog. The coordinator's node reads it every second.
    async fn call_with_catalog<T: Wire>(&self, id: &str, call: GroupCall) -> Result<T, ErrorCode> {
        for pause_ms in [0, 100, 200, 400, 800] {
            match self.call_group(id, call.clone()).await {
                Err(ErrorCode::COORDINATOR_LOAD_IN_PROGRESS) => {}
                result => return result,
            }
            Box::pin(self.broker.refresh_catalog()).await;
            tokio::time::sleep(Duration::from_millis(pause_ms)).await;
        }
        self.call_group(id, call).await
    }

    fn client(&self, header: &RequestHeader) -> Client {
        Client { id: header.client_id.clone(), host: self.host.client_host() }
    }

    pub async fn join_group(
        &self,
        mut request: JoinGroupRequest,
        header: &RequestHeader,
    ) -> JoinGroupResponse {
        let member_id = request.member_id.clone();
        loop {
            // A client that has disconnected joins again elsewhere. If this call came later, it would
            // look like a restart and fence that client.
            let can_fence = request.member_id.is_empty() && request.instance_id.is_some();
            let result = tokio::select! {
                biased;
                _ = self.closing.wait(), if can_fence => Err(NO_COORDINATOR),
                result = self.call_join(request.clone(), header) => result,
            };
            match result {
                Ok(JoinGroupResponse {
                    error: ErrorCode::REQUEST_TIMED_OUT, member_id, ..
                }) => {
                    request.member_id = member_id;
                }
                Ok(response) => return response,
                Err(error) => return JoinGroupResponse { error, member_id, ..Default::default() },
            }
        }
    }

    async fn call_join(
        &self,
        request: JoinGroupRequest,
        header: &RequestHeader,
    ) -> Result<JoinGroupResponse, ErrorCode> {
        let (id, client) = (request.group_id.clone(), self.client(header));
        let received_ms = self.broker.router.clock().now_ms();
        let call = if request.member_id.is_empty()
            && let Some(instance) = request.instance_id.clone()
            && self.broker.router.has_format(FormatVersion::V5).await
        {
            let replaces = self.call_group(&id, GroupCall::FindInstance(instance)).await?;
            GroupCall::JoinInstance { request, client, replaces, received_ms }
        } else {
            GroupCall::Join { request, client, needs_member_id: header.version >= 4 }
        };
        self.call_with_catalog(&id, call).await
    }

    pub async fn sync_group(&self, request: SyncGroupRequest) -> SyncGroupResponse {
        loop {
            match self.call_group(&request.group_id, GroupCall::Sync(request.clone())).await {
                Ok(response) => return response,
                Err(ErrorCode::REQUEST_TIMED_OUT) => {}
                Err(error) => return SyncGroupResponse { error, ..Default::default() },
            }
        }
    }

    pub async fn heartbeat(&self, request: HeartbeatRequest) -> HeartbeatResponse {
        let id = request.group_id.clone();
        let result = self.call_group::<bool>(&id, GroupCall::Heartbeat(request)).await;
        HeartbeatResponse { error: ErrorCode::of(&result), ..Default::default() }
    }

    pub async fn leave_group(
        &self,
        request: LeaveGroupRequest,
        header: &RequestHeader,
    ) -> LeaveGroupResponse {
        let LeaveGroupRequest { group_id, member_id, mut members } = request;
        let has_list = header.version >= 3;
        if !has_list {
            members.push(LeavingMember { member_id, ..Default::default() });
        }
        let result = self.call_group::<Vec<_>>(&group_id, GroupCall::Leave(members.clone())).await;
        let error = match result.as_deref() {
            Ok([only]) if !has_list => *only,
            _ => ErrorCode::of(&result),
        };
        let members = members.into_iter().zip(result.unwrap_or_default()).map(|(own, error)| {
            LeftMember { member_id: own.member_id, instance_id: own.instance_id, error }
        });
        LeaveGroupResponse { error, members: members.collect(), ..Default::default() }
    }

    pub async fn consumer_heartbeat(
        &self,
        mut request: ConsumerGroupHeartbeatRequest,
        header: &RequestHeader,
    ) -> ConsumerGroupHeartbeatResponse {
        if let Some(why) = invalid_heartbeat(&request, header.version) {
            let (error, error_message) = (ErrorCode::INVALID_REQUEST, Some(why.into()));
            return ConsumerGroupHeartbeatResponse { error, error_message, ..Default::default() };
        }
        for owned in request.owned.iter_mut().flatten() {
            owned.topic_id = topic_uuid::topic_id(owned.topic_id).to_uuid();
        }
        let (mut known, mut topics) = (self.broker.topics.cached(), None);
        let send = async {
            loop {
                let call = GroupCall::ConsumerHeartbeat(ConsumerHeartbeat {
                    request: request.clone(),
                    client: self.client(header),
                    revision: known.revision.map_or(0, |revision| revision.0),
                    topics: topics.take(),
                });
                match self.call_with_catalog(&request.group_id, call).await? {
                    HeartbeatReply::Response(response) => return self.with_uuids(response).await,
                    HeartbeatReply::NeedsTopics(subscription) => {
                        known = self.broker.topics.latest().await.ok_or(NO_COORDINATOR)?;
                        topics = Some(self.resolve(&subscription, &known)?);
                    }
                }
            }
        };
        send.await.unwrap_or_else(|error| ConsumerGroupHeartbeatResponse {
            error,
            error_message: (error == ErrorCode::GROUP_ID_NOT_FOUND)
                .then(|| "the group has members that use the classic protocol".into()),
            ..Default::default()
        })
    }

    /// Replaces the coordinator's topic IDs with those of clients. A deleted topic has none.
    async fn with_uuids(
        &self,
        mut response: ConsumerGroupHeartbeatResponse,
    ) -> Result<ConsumerGroupHeartbeatResponse, ErrorCode> {
        let Some(Assignment { topics: assigned }) = &mut response.assignment else {
            return Ok(response);
        };
        let mut topics = self.broker.topics.cached();
        if assigned.iter().any(|topic| topics.of_coordinator(topic.topic_id).is_none()) {
            topics = self.broker.topics.latest().await.ok_or(NO_COORDINATOR)?;
        }
        assigned.retain_mut(|own| {
            topics.of_coordinator(own.topic_id).map(|topic| own.topic_id = topic.uuid).is_some()
        });
        Ok(response)
    }

    fn resolve(
        &self,
        wanted: &Subscription,
        topics: &Topics,
    ) -> Result<BTreeMap<TopicId, i32>, ErrorCode> {
        wanted.names.iter().try_for_each(|name| self.check_topic(name, Access::Describe))?;
        let regex = whole_name_regex(&wanted.regex)?;
        let matches = |name| regex.is_match(name) && self.may_describe(Resource::Topic, name);
        let named = wanted.names.iter().filter_map(|name| topics.get(name).ok());
        let all = named.chain(topics.by_name.values().filter(|topic| matches(&topic.name)));
        Ok(all.map(|topic| (topic.id, topic.partitions.len() as i32)).collect())
    }

    pub async fn describe_groups(
        &self,
        request: DescribeGroupsRequest,
        header: &RequestHeader,
    ) -> DescribeGroupsResponse {
        let groups = for_all(&distinct(request.group_ids), |id| {
            Box::pin(async move {
                let described = match self.call_group(id, GroupCall::DescribeClassic).await {
                    Ok(described) => described,
                    Err(code @ ErrorCode::GROUP_ID_NOT_FOUND) => {
                        let error = ErrorCode::of(&code.unless(header.version < 6));
                        DescribedGroup { error, state: "Dead".into(), ..Default::default() }
                    }
                    Err(error) => DescribedGroup { error, ..Default::default() },
                };
                let authorized_operations =
                    self.operations(request.include_authorized_operations, Resource::Group, id);
                DescribedGroup { group_id: id.clone(), authorized_operations, ..described }
            })
        })
        .await;
        DescribeGroupsResponse { groups, ..Default::default() }
    }

    pub async fn describe_consumer_groups(
        &self,
        request: ConsumerGroupDescribeRequest,
    ) -> ConsumerGroupDescribeResponse {
        let mut groups = for_all(&distinct(request.group_ids), |id| {
            Box::pin(async move {
                let failed = |error| DescribedConsumerGroup { error, ..Default::default() };
                let described = self.call_group(id, GroupCall::DescribeConsumer).await;
                let authorized_operations =
                    self.operations(request.include_authorized_operations, Resource::Group, id);
                DescribedConsumerGroup {
                    group_id: id.clone(),
                    authorized_operations,
                    ..described.unwrap_or_else(failed)
                }
            })
        })
        .await;
        let topics = self.broker.topics.latest().await.unwrap_or(self.broker.topics.cached());
        let members = groups.iter_mut().flat_map(|group| &mut group.members);
        for assignment in members.flat_map(|own| [&mut own.assignment, &mut own.target_assignment])
        {
            assignment.topics.retain_mut(|own| {
                let Some(topic) = topics.of_coordinator(own.topic_id) else { return false };
                (own.topic_id, own.name) = (topic.uuid, topic.name.clone());
                self.find_topic(&topics, &own.name, 0).is_ok()
            });
        }
        ConsumerGroupDescribeResponse { groups, ..Default::default() }
    }

    pub async fn list_groups(&self, request: ListGroupsRequest) -> ListGroupsResponse {
        let result = self.list::<ListedGroup>(Call::ListGroups).await;
        let (error, mut groups) = (ErrorCode::of(&result), result.unwrap_or_default());
        let passes = |filter: &[String], value: &str| {
            filter.is_empty() || filter.iter().any(|one| one.eq_ignore_ascii_case(value))
        };
        let sees_all = self.may_describe(Resource::Cluster, CLUSTER_NAME);
        groups.retain(|group| {
            passes(&request.states, &group.state)
                && passes(&request.types, &group.group_type)
                && (sees_all || self.may_describe(Resource::Group, &group.group_id))
        });
        ListGroupsResponse { error, groups, ..Default::default() }
    }

    /// Kafka's clients ask every broker and join the lists, so only the first running broker has any.
    pub(super) async fn list<T: Wire>(&self, call: Call) -> Result<Vec<T>, ErrorCode> {
        if let Some(addresses) = self.host.addresses().await {
            let placement = self.broker.placement.latest_members().await;
            let mut earlier = placement.responding.range(..self.broker.options.node);
            if earlier.any(|node| addresses.contains_key(node)) {
                return Ok(Vec::new());
            }
        }
        or_empty(self.broker.coordinate(call).await).map_err(|code| match code {
            NO_COORDINATOR => ErrorCode::COORDINATOR_LOAD_IN_PROGRESS,
            code => code,
        })
    }

    pub async fn delete_groups(&self, request: DeleteGroupsRequest) -> DeleteGroupsResponse {
        let groups = for_all(&distinct(request.group_ids), |id| {
            Box::pin(async move {
                let error = ErrorCode::of(&self.call_group::<bool>(id, GroupCall::Delete).await);
                DeletedGroup { group_id: id.clone(), error }
            })
        })
        .await;
        DeleteGroupsResponse { groups, ..Default::default() }
    }
}

fn invalid_heartbeat(
    request: &ConsumerGroupHeartbeatRequest,
    version: i16,
) -> Option<&'static str> {
    let (epoch, is_blank) = (request.member_epoch, |id: &String| id.trim().is_empty());
    let subscribes = request.topic_names.is_some() || request.topic_regex.is_some();
    Some(match epoch {
        _ if is_blank(&request.group_id) => "the group ID is empty",
        _ if is_blank(&request.member_id) && (version > 0 || epoch != 0) => {
            "the member ID is empty"
        }
        _ if request.instance_id.as_ref().is_some_and(is_blank) => "the instance ID is empty",
        _ if request.rack_id.as_ref().is_some_and(is_blank) => "the rack ID is empty",
        ..-2 => "the member epoch is below -2",
        -2 if request.instance_id.is_none() => "only a static member can leave with epoch -2",
        0 if request.rebalance_timeout_ms < 0 => "a join needs a rebalance timeout",
        0 if request.owned != Some(Vec::new()) => "a join needs an empty list of partitions",
        0 if !subscribes => "a join needs topic names or a regular expression",
        _ => return None,
    })
}

/// Repeating an ID must not multiply the size of a response.
pub(super) fn distinct(mut ids: Vec<String>) -> Vec<String> {
    let mut seen = BTreeSet::new();
    ids.retain(|id| seen.insert(id.clone()));
    ids
}

pub(super) fn whole_name_regex(pattern: &str) -> Result<Regex, ErrorCode> {
    let build = |pattern: &str| RegexBuilder::new(pattern).size_limit(MAX_REGEX_BYTES).build();
    // The added parentheses could complete a malformed pattern.
    let regex = build(pattern).and_then(|_| build(&format!("^(?:{pattern})$")));
    regex.or(Err(ErrorCode::INVALID_REGULAR_EXPRESSION))
}

const MAX_REGEX_BYTES: usize = 4 * 1024 * 1024;
