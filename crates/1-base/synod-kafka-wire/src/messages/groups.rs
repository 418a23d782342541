//! The membership of consumer groups: the classic protocol, and the consumer protocol of KIP-848.

use bytes::Bytes;

use super::ByTopic;
use crate::{ErrorCode, Field, MalformedMessage, Reader, Writer};

messages! {
    JoinGroupRequest {
        group_id: String;
        session_timeout_ms: i32;
        rebalance_timeout_ms: i32, [1..] = -1;
        member_id: String;
        instance_id: Option<String>, [5..];
        protocol_type: String;
        protocols: Vec<GroupProtocol>;
        reason: Option<String>, [8..];
    }
    GroupProtocol {
        name: String;
        metadata: Bytes;
    }
    JoinGroupResponse {
        throttle_time_ms: i32, [2..];
        error: ErrorCode;
        generation: i32 = -1;
        protocol_type: Option<String>, [7..];
        protocol_name: String;
        leader: String;
        skip_assignment: bool, [9..];
        member_id: String;
        members: Vec<JoinedMember>;
    }
    JoinedMember {
        member_id: String;
        instance_id: Option<String>, [5..];
        metadata: Bytes;
    }

    SyncGroupRequest {
        group_id: String;
        generation: i32;
        member_id: String;
        instance_id: Option<String>, [3..];
        protocol_type: Option<String>, [5..];
        protocol_name: Option<String>, [5..];
        assignments: Vec<MemberAssignment>;
    }
    MemberAssignment {
        member_id: String;
        assignment: Bytes;
    }
    SyncGroupResponse {
        throttle_time_ms: i32, [1..];
        error: ErrorCode;
        protocol_type: Option<String>, [5..];
        protocol_name: Option<String>, [5..];
        assignment: Bytes;
    }

    /// The start of a classic member's metadata, for the protocol type `consumer`. It is never flexible.
    ConsumerSubscription {
        version: i16;
        topics: Vec<String>;
    }
    /// The start of a classic member's assignment, for the protocol type `consumer`.
    ConsumerAssignment {
        version: i16;
        topics: Vec<ByTopic<i32>>;
    }

    HeartbeatRequest {
        group_id: String;
        generation: i32;
        member_id: String;
        instance_id: Option<String>, [3..];
    }
    HeartbeatResponse {
        throttle_time_ms: i32, [1..];
        error: ErrorCode;
    }

    LeaveGroupRequest {
        group_id: String;
        member_id: String, [..=2];
        members: Vec<LeavingMember>, [3..];
    }
    LeavingMember {
        member_id: String;
        instance_id: Option<String>;
        reason: Option<String>, [5..];
    }
    LeaveGroupResponse {
        throttle_time_ms: i32, [1..];
        error: ErrorCode;
        members: Vec<LeftMember>, [3..];
    }
    LeftMember {
        member_id: String;
        instance_id: Option<String>;
        error: ErrorCode;
    }

    DescribeGroupsRequest {
        group_ids: Vec<String>;
        include_authorized_operations: bool, [3..];
    }
    DescribeGroupsResponse {
        throttle_time_ms: i32, [1..];
        groups: Vec<DescribedGroup>;
    }
    DescribedGroup {
        error: ErrorCode;
        _: Option<String>, [6..] = |group| {
            let is_missing = group.error == ErrorCode::GROUP_ID_NOT_FOUND;
            is_missing.then(|| format!("Group {} not found.", group.group_id))
        };
        group_id: String;
        state: String;
        protocol_type: String;
        protocol_name: String;
        members: Vec<DescribedMember>;
        authorized_operations: i32, [3..] = i32::MIN;
    }
    DescribedMember {
        member_id: String;
        instance_id: Option<String>, [4..];
        client_id: String;
        client_host: String;
        metadata: Bytes;
        assignment: Bytes;
    }

    ListGroupsRequest {
        states: Vec<String>, [4..];
        types: Vec<String>, [5..];
    }
    ListGroupsResponse {
        throttle_time_ms: i32, [1..];
        error: ErrorCode;
        groups: Vec<ListedGroup>;
    }
    ListedGroup {
        group_id: String;
        protocol_type: String;
        state: String, [4..];
        /// `classic` or `consumer`.
        group_type: String, [5..];
    }

    DeleteGroupsRequest {
        group_ids: Vec<String>;
    }
    DeleteGroupsResponse {
        throttle_time_ms: i32;
        groups: Vec<DeletedGroup>;
    }
    DeletedGroup {
        group_id: String;
        error: ErrorCode;
        // The error's message.
        _: Option<String>, [3..] = |_| None;
    }

    /// `None` and -1 mean that a field is unchanged.
    ConsumerGroupHeartbeatRequest {
        group_id: String;
        member_id: String;
        /// 0 joins, -1 leaves, and -2 is a static member that will return.
        member_epoch: i32;
        instance_id: Option<String>;
        rack_id: Option<String>;
        rebalance_timeout_ms: i32 = -1;
        topic_names: Option<Vec<String>>;
        topic_regex: Option<String>, [1..];
        assignor: Option<String>;
        owned: Option<Vec<TopicPartitions>>;
    }
    TopicPartitions {
        topic_id: u128;
        partitions: Vec<i32>;
    }
    ConsumerGroupHeartbeatResponse {
        throttle_time_ms: i32;
        error: ErrorCode;
        error_message: Option<String>;
        member_id: Option<String>;
        member_epoch: i32;
        heartbeat_interval_ms: i32;
        assignment: Option<Assignment>;
    }
    Assignment {
        topics: Vec<TopicPartitions>;
    }

    ConsumerGroupDescribeRequest {
        group_ids: Vec<String>;
        include_authorized_operations: bool;
    }
    ConsumerGroupDescribeResponse {
        throttle_time_ms: i32;
        groups: Vec<DescribedConsumerGroup>;
    }
    DescribedConsumerGroup {
        error: ErrorCode;
        error_message: Option<String>;
        group_id: String;
        state: String;
        group_epoch: i32;
        assignment_epoch: i32;
        assignor: String;
        members: Vec<DescribedConsumer>;
        authorized_operations: i32 = i32::MIN;
    }
    DescribedConsumer {
        member_id: String;
        instance_id: Option<String>;
        rack_id: Option<String>;
        member_epoch: i32;
        client_id: String;
        client_host: String;
        topic_names: Vec<String>;
        topic_regex: Option<String>;
        assignment: DescribedAssignment;
        target_assignment: DescribedAssignment;
        member_type: i8, [1..] = 1;
    }
    DescribedAssignment {
        topics: Vec<NamedTopicPartitions>;
    }
    NamedTopicPartitions {
        topic_id: u128;
        name: String;
        partitions: Vec<i32>;
    }
}

impl Field for Option<Assignment> {
    fn read(input: &mut Reader) -> Result<Self, MalformedMessage> {
        (i8::read(input)? >= 0).then(|| Assignment::read(input)).transpose()
    }

    fn write(&self, out: &mut Writer) {
        self.as_ref().map_or(-1i8, |_| 1).write(out);
        self.iter().for_each(|assignment| assignment.write(out));
    }
}
