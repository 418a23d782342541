//! Creating, deleting and configuring topics.

use super::ByTopic;
use crate::ErrorCode;

/// A resource type in requests about configs.
pub const TOPIC_RESOURCE: i8 = 2;
/// A resource type in requests about configs.
pub const BROKER_RESOURCE: i8 = 4;
/// A resource type in requests about configs.
pub const GROUP_RESOURCE: i8 = 32;
/// The source of a config that is set on its topic.
pub const TOPIC_CONFIG_SOURCE: i8 = 1;
/// The source of a config that is not set.
pub const DEFAULT_CONFIG_SOURCE: i8 = 5;
/// The source of a config that a request has set for all brokers.
pub const CLUSTER_CONFIG_SOURCE: i8 = 3;
/// The source of a config with which a broker was started.
pub const STATIC_CONFIG_SOURCE: i8 = 4;
/// The source of a config that is set on its group.
pub const GROUP_CONFIG_SOURCE: i8 = 8;
/// The operation that replaces a config's value.
pub const SET_CONFIG: i8 = 0;
/// The operation that returns a config to its default.
pub const DELETE_CONFIG: i8 = 1;
/// The operation that adds items to a list.
pub const APPEND_CONFIG: i8 = 2;
/// The operation that removes items from a list.
pub const SUBTRACT_CONFIG: i8 = 3;

messages! {
    CreateTopicsRequest {
        topics: Vec<CreatableTopic>;
        timeout_ms: i32;
        validate_only: bool, [1..];
    }
    CreatableTopic {
        name: String;
        /// -1 selects the default, as for the next field.
        partition_count: i32 = -1;
        replication_factor: i16 = -1;
        assignments: Vec<ReplicaAssignment>;
        configs: Vec<ConfigValue>;
    }
    ReplicaAssignment {
        index: i32;
        broker_ids: Vec<i32>;
    }
    ConfigValue {
        name: String;
        value: Option<String>;
    }
    CreateTopicsResponse {
        throttle_time_ms: i32, [2..];
        topics: Vec<CreatedTopic>;
    }
    CreatedTopic {
        name: String;
        topic_id: u128, [7..];
        error: ErrorCode;
        error_message: Option<String>, [1..];
        partition_count: i32, [5..] = -1;
        replication_factor: i16, [5..] = -1;
        configs: Vec<CreatedConfig>, [5..];
    }
    CreatedConfig {
        name: String;
        value: String;
        is_read_only: bool;
        source: i8;
        is_sensitive: bool;
    }

    DeleteTopicsRequest {
        topics: Vec<DeletableTopic>, [6..];
        topic_names: Vec<String>, [..=5];
        timeout_ms: i32;
    }
    DeletableTopic {
        name: Option<String>;
        topic_id: u128;
    }
    DeleteTopicsResponse {
        throttle_time_ms: i32, [1..];
        topics: Vec<DeletedTopic>;
    }
    DeletedTopic {
        name: Option<String>;
        topic_id: u128, [6..];
        error: ErrorCode;
        error_message: Option<String>, [5..];
    }

    CreatePartitionsRequest {
        topics: Vec<CreatePartitionsTopic>;
        timeout_ms: i32;
        validate_only: bool;
    }
    CreatePartitionsTopic {
        name: String;
        /// The new total.
        count: i32;
        assignments: Option<Vec<PartitionAssignment>>;
    }
    PartitionAssignment {
        broker_ids: Vec<i32>;
    }
    CreatePartitionsResponse {
        throttle_time_ms: i32;
        topics: Vec<CreatedPartitions>;
    }
    CreatedPartitions {
        name: String;
        error: ErrorCode;
        error_message: Option<String>;
    }

    DescribeConfigsRequest {
        resources: Vec<DescribeConfigsResource>;
        include_synonyms: bool, [1..];
        include_documentation: bool, [3..];
    }
    DescribeConfigsResource {
        resource_type: i8 = TOPIC_RESOURCE;
        name: String;
        keys: Option<Vec<String>>;
    }
    DescribeConfigsResponse {
        throttle_time_ms: i32;
        resources: Vec<DescribedConfigs>;
    }
    DescribedConfigs {
        error: ErrorCode;
        error_message: Option<String>;
        resource_type: i8;
        name: String;
        configs: Vec<DescribedConfig>;
    }
    DescribedConfig {
        name: String;
        value: String;
        is_read_only: bool;
        _: bool, [..=0] = |config| config.source == DEFAULT_CONFIG_SOURCE;
        source: i8, [1..];
        is_sensitive: bool;
        synonyms: Vec<ConfigSynonym>, [1..];
        config_type: i8, [3..];
        documentation: Option<String>, [3..];
    }
    ConfigSynonym {
        name: String;
        value: String;
        source: i8;
    }

    ListConfigResourcesRequest {
        /// Empty selects all types.
        resource_types: Vec<i8>, [1..];
    }
    ListConfigResourcesResponse {
        throttle_time_ms: i32;
        error: ErrorCode;
        resources: Vec<ConfigResource>;
    }
    ConfigResource {
        name: String;
        resource_type: i8, [1..];
    }

    AlterConfigsRequest {
        resources: Vec<AlterConfigsResource>;
        validate_only: bool;
    }
    AlterConfigsResource {
        resource_type: i8 = TOPIC_RESOURCE;
        name: String;
        configs: Vec<ConfigValue>;
    }
    IncrementalAlterConfigsRequest {
        resources: Vec<IncrementalAlterConfigsResource>;
        validate_only: bool;
    }
    IncrementalAlterConfigsResource {
        resource_type: i8 = TOPIC_RESOURCE;
        name: String;
        configs: Vec<ConfigChange>;
    }
    ConfigChange {
        name: String;
        /// 0 sets, 1 deletes, 2 appends to a list, and 3 subtracts from it.
        operation: i8;
        value: Option<String>;
    }
    AlterConfigsResponse {
        throttle_time_ms: i32;
        resources: Vec<AlteredConfigs>;
    }
    AlteredConfigs {
        error: ErrorCode;
        error_message: Option<String>;
        resource_type: i8;
        name: String;
    }

    DescribeLogDirsRequest {
        topics: Option<Vec<ByTopic<i32>>>;
    }
    DescribeLogDirsResponse {
        throttle_time_ms: i32;
        error: ErrorCode, [3..];
        log_dirs: Vec<LogDir>;
    }
    LogDir {
        error: ErrorCode;
        path: String;
        topics: Vec<ByTopic<PartitionSize>>;
        total_bytes: i64, [4..] = -1;
        usable_bytes: i64, [4..] = -1;
        // Whether it is closed to new replicas.
        _: bool, [5..] = |_| false;
    }
    PartitionSize {
        index: i32;
        size_bytes: i64;
        offset_lag: i64;
        is_future: bool;
    }
}
