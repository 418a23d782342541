//! What a client asks when it connects: versions, authentication, brokers and leaders.

use bytes::Bytes;

use crate::ErrorCode;

messages! {
    ApiVersionsRequest {
        client_software_name: String, [3..];
        client_software_version: String, [3..];
    }
    ApiVersionsV5Request {
        client_software_name: String, [3..];
        client_software_version: String, [3..];
        /// The broker that the client means to reach: both fields, or neither.
        cluster_id: Option<String>, [5..];
        node_id: i32, [5..] = -1;
    }
    ApiVersionsResponse {
        error: ErrorCode;
        apis: Vec<ApiVersion>;
        throttle_time_ms: i32, [1..];
    }
    ApiVersion {
        key: i16;
        min_version: i16;
        max_version: i16;
    }

    SaslHandshakeRequest {
        mechanism: String;
    }
    SaslHandshakeResponse {
        error: ErrorCode;
        mechanisms: Vec<String>;
    }
    SaslAuthenticateRequest {
        auth_bytes: Bytes;
    }
    SaslAuthenticateResponse {
        error: ErrorCode;
        error_message: Option<String>;
        auth_bytes: Bytes;
        session_lifetime_ms: i64, [1..];
    }

    MetadataRequest {
        /// `None` asks for all, and so does an empty list in version 0.
        topics: Option<Vec<MetadataRequestTopic>>;
        allow_auto_topic_creation: bool, [4..] = true;
        include_cluster_authorized_operations: bool, [8..=10];
        include_topic_authorized_operations: bool, [8..];
    }
    MetadataRequestTopic {
        topic_id: u128, [10..];
        name: Option<String>;
    }
    MetadataResponse {
        throttle_time_ms: i32, [3..];
        brokers: Vec<BrokerMetadata>;
        cluster_id: String, [2..];
        controller_id: i32, [1..];
        topics: Vec<TopicMetadata>;
        cluster_authorized_operations: i32, [8..=10] = i32::MIN;
        _: ErrorCode, [13..] = |_| ErrorCode::NONE;
    }
    BrokerMetadata {
        node_id: i32;
        host: String;
        port: i32;
        rack: Option<String>, [1..];
    }
    TopicMetadata {
        error: ErrorCode;
        name: String;
        topic_id: u128, [10..];
        is_internal: bool, [1..];
        partitions: Vec<PartitionMetadata>;
        authorized_operations: i32, [8..] = i32::MIN;
    }
    PartitionMetadata {
        error: ErrorCode;
        index: i32;
        leader_id: i32 = -1;
        leader_epoch: i32, [7..] = -1;
        replicas: Vec<i32>;
        in_sync_replicas: Vec<i32>;
        offline_replicas: Vec<i32>, [5..];
    }

    DescribeClusterRequest {
        include_cluster_authorized_operations: bool;
        endpoint_type: i8, [1..] = 1;
    }
    DescribeClusterResponse {
        throttle_time_ms: i32;
        error: ErrorCode;
        error_message: Option<String>;
        endpoint_type: i8, [1..] = 1;
        cluster_id: String;
        controller_id: i32;
        brokers: Vec<DescribedBroker>;
        cluster_authorized_operations: i32 = i32::MIN;
    }
    DescribedBroker {
        node_id: i32;
        host: String;
        port: i32;
        rack: Option<String>;
    }

    DescribeClusterV2Request {
        include_cluster_authorized_operations: bool;
        endpoint_type: i8, [1..] = 1;
        include_fenced_brokers: bool, [2..];
    }
    DescribeClusterV2Response {
        throttle_time_ms: i32;
        error: ErrorCode;
        error_message: Option<String>;
        endpoint_type: i8, [1..] = 1;
        cluster_id: String;
        controller_id: i32;
        brokers: Vec<DescribedBrokerV2>;
        cluster_authorized_operations: i32 = i32::MIN;
    }
    DescribedBrokerV2 {
        node_id: i32;
        host: String;
        port: i32;
        rack: Option<String>;
        is_fenced: bool, [2..];
    }

    FindCoordinatorRequest {
        key: String, [..=3];
        /// 0 for a group, 1 for a transactional ID.
        key_type: i8, [1..];
        keys: Vec<String>, [4..];
    }
    FindCoordinatorResponse {
        throttle_time_ms: i32, [1..];
        error: ErrorCode, [..=3];
        error_message: Option<String>, [1..=3];
        node_id: i32, [..=3];
        host: String, [..=3];
        port: i32, [..=3];
        coordinators: Vec<FoundCoordinator>, [4..];
    }
    FoundCoordinator {
        key: String;
        node_id: i32 = -1;
        host: String;
        port: i32 = -1;
        error: ErrorCode;
        error_message: Option<String>;
    }
}
