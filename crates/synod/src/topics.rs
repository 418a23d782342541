//! Topics, through a [`TopicClient`]. It needs no Kafka listener.

pub use synod_topics::{
    ConfigEntry, ErrorCode, GroupDescription, GroupMember, GroupPartition, PartitionDescription,
    PartitionReader, Producer, Record, TopicClient, TopicDescription, TopicError, TopicSettings,
    Transaction, Transport, partition_of_key,
};

#[doc(hidden)]
pub use synod_topics::{CALL_PATH, MAX_CALL_BYTES, group_permission_key, topic_permission_key};

/// Kafka's protocol, for [`TopicClient::call`].
pub mod kafka {
    #[doc(hidden)]
    pub use synod_topics::kafka::{
        APIS, Api, ErrorCode, Field, MAX_UNCOMPRESSED_BYTES, Reader, Record, Records,
        RequestHeader, Writer, batch, decode_response, encode_request,
    };
    pub use synod_topics::kafka::{Compression, KafkaError, MalformedMessage, RecordRef, Request};
    /// Requests and responses, named as in Kafka's protocol guide.
    pub mod messages {
        pub use synod_topics::kafka::messages::{
            AbortedTransaction, AddOffsetsToTxnRequest, AddPartitionsToTxnRequest,
            AlterConfigsRequest, AlterConfigsResource, AlterConfigsResponse, AlteredConfigs,
            ApiVersion, ApiVersionsRequest, ApiVersionsResponse, Assignment, BROKER_RESOURCE,
            BrokerMetadata, ByTopic, ConfigChange, ConfigSynonym, ConfigValue, ConsumerAssignment,
            ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse,
            ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, ConsumerSubscription,
            CreatableTopic, CreatePartitionsRequest, CreatePartitionsResponse,
            CreatePartitionsTopic, CreateTopicsRequest, CreateTopicsResponse, CreatedConfig,
            CreatedPartitions, CreatedTopic, DEFAULT_CONFIG_SOURCE, DeletableTopic,
            DeleteGroupsRequest, DeleteGroupsResponse, DeleteRecordsPartition,
            DeleteRecordsRequest, DeleteRecordsResponse, DeleteTopicsRequest, DeleteTopicsResponse,
            DeletedGroup, DeletedRecords, DeletedTopic, DescribeClusterRequest,
            DescribeClusterResponse, DescribeConfigsRequest, DescribeConfigsResource,
            DescribeConfigsResponse, DescribeGroupsRequest, DescribeGroupsResponse,
            DescribeLogDirsRequest, DescribeLogDirsResponse, DescribeTransactionsRequest,
            DescribeTransactionsResponse, DescribedAssignment, DescribedBroker, DescribedConfig,
            DescribedConfigs, DescribedConsumer, DescribedConsumerGroup, DescribedGroup,
            DescribedMember, DescribedTransaction, EARLIEST_TIMESTAMP, EndTxnRequest,
            ErrorResponse, FetchPartition, FetchRequest, FetchResponse, FetchedOffset,
            FetchedPartition, FindCoordinatorRequest, FindCoordinatorResponse, FoundCoordinator,
            GroupOffsets, GroupProtocol, HeartbeatRequest, HeartbeatResponse,
            IncrementalAlterConfigsRequest, IncrementalAlterConfigsResource, InitProducerIdRequest,
            InitProducerIdResponse, JoinGroupRequest, JoinGroupResponse, JoinedMember,
            LATEST_TIMESTAMP, LeaveGroupRequest, LeaveGroupResponse, LeavingMember, LeftMember,
            ListGroupsRequest, ListGroupsResponse, ListOffsetsPartition, ListOffsetsRequest,
            ListOffsetsResponse, ListTransactionsRequest, ListTransactionsResponse, ListedGroup,
            ListedOffset, ListedTransaction, LogDir, MAX_TIMESTAMP, MemberAssignment,
            MetadataRequest, MetadataRequestTopic, MetadataResponse, NamedTopicPartitions,
            OffsetCommitPartition, OffsetCommitRequest, OffsetCommitResponse, OffsetDeleteRequest,
            OffsetDeleteResponse, OffsetFetchGroup, OffsetFetchRequest, OffsetFetchResponse,
            PartitionAssignment, PartitionError, PartitionErrorsResponse, PartitionMetadata,
            PartitionSize, ProducePartition, ProduceRequest, ProduceResponse, ProducedPartition,
            RecordError, ReplicaAssignment, SaslAuthenticateRequest, SaslAuthenticateResponse,
            SaslHandshakeRequest, SaslHandshakeResponse, SyncGroupRequest, SyncGroupResponse,
            TOPIC_CONFIG_SOURCE, TOPIC_RESOURCE, TopicMetadata, TopicPartitions,
            TxnOffsetCommitPartition, TxnOffsetCommitRequest,
        };
    }
}
