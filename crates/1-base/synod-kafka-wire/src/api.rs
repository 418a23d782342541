//! The APIs that Synod serves, with their versions.

use bytes::Bytes;

use crate::messages::*;
use crate::{Field, MalformedMessage, Reader, Writer};

/// One kind of request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Api {
    pub key: i16,
    pub min_version: i16,
    pub max_version: i16,
    first_flexible_version: i16,
    type_name: &'static str,
}

impl Api {
    /// Kafka's name, such as `Produce`.
    #[must_use]
    pub fn name(&self) -> &'static str {
        self.type_name.trim_end_matches("Request")
    }

    /// The highest version that a broker accepts. It accepts all below, down to 0.
    #[doc(hidden)]
    #[must_use]
    pub fn max_served_version(&self) -> i16 {
        let extended = EXTENDED_APIS.iter().map(|api| (api.key, api.max_version));
        let mut newer = NEWEST_VERSIONS.into_iter().chain(extended);
        newer.find(|(key, _)| *key == self.key).map_or(self.max_version, |(_, version)| version)
    }

    /// Whether this version has [IDs in the place of topic names](crate::topic_id).
    #[doc(hidden)]
    #[must_use]
    pub fn has_topic_ids(&self, version: i16) -> bool {
        match self.key {
            ProduceRequest::KEY | FetchRequest::KEY => version >= 13,
            OffsetCommitRequest::KEY | OffsetFetchRequest::KEY => version >= 10,
            TxnOffsetCommitRequest::KEY => version >= 6,
            _ => false,
        }
    }

    pub(crate) fn reader(&self, input: Bytes, version: i16) -> Reader {
        let mut reader = Reader::new(input, version, self.is_flexible(version));
        reader.has_topic_ids = self.has_topic_ids(version);
        reader
    }

    pub(crate) fn is_flexible(&self, version: i16) -> bool {
        version >= self.first_flexible_version
    }
}

/// A request, and the type of its response.
pub trait Request: Field + Send + Sync + 'static {
    const API: Api;
    /// `API.key`, for use in patterns.
    const KEY: i16 = Self::API.key;
    type Response: Field + Send + 'static;
}

/// A released request in the versions that were added since, which have the same fields.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Latest<R>(pub R);

impl<R: Field> Field for Latest<R> {
    fn read(input: &mut Reader) -> Result<Self, MalformedMessage> {
        R::read(input).map(Latest)
    }

    fn write(&self, out: &mut Writer) {
        self.0.write(out);
    }
}

macro_rules! apis {
    (
        $(#[$doc:meta])* $table:ident:
        $($key:expr, $min:literal..=$max:literal, $flexible:expr, $request:ty => $response:ty;)*
    ) => {
        $(#[$doc])*
        pub const $table: &[Api] = &[$(<$request>::API),*];

        $(impl Request for $request {
            const API: Api = Api {
                key: $key,
                min_version: $min,
                max_version: $max,
                first_flexible_version: $flexible,
                type_name: stringify!($request),
            };
            type Response = $response;
        })*
    };
}

/// The newest versions of Kafka 4.4 that only other clients send. They use the structs of the older ones.
const NEWEST_VERSIONS: [(i16, i16); 13] = [
    (ProduceRequest::KEY, 13),
    (FetchRequest::KEY, 18),
    (ListOffsetsRequest::KEY, 11),
    (MetadataRequest::KEY, 13),
    (OffsetCommitRequest::KEY, 10),
    (OffsetFetchRequest::KEY, 10),
    (FindCoordinatorRequest::KEY, 6),
    (DescribeGroupsRequest::KEY, 6),
    (InitProducerIdRequest::KEY, 5),
    (AddOffsetsToTxnRequest::KEY, 4),
    (TxnOffsetCommitRequest::KEY, 6),
    (DescribeLogDirsRequest::KEY, 5),
    (DeleteGroupsRequest::KEY, 3),
];

apis! {
    /// The APIs that have grown since their release. Their rows in [`APIS`] cannot change: programs build
    /// those structs, and the client sends that version to older nodes too. A key's newest row is first.
    EXTENDED_APIS:
    0, 0..=12, 9, Latest<ProduceRequest> => ProduceResponse;
    2, 1..=9, 6, Latest<ListOffsetsRequest> => ListOffsetsResponse;
    18, 0..=5, 3, ApiVersionsV5Request => FeaturesResponse;
    18, 0..=4, 3, Latest<ApiVersionsRequest> => FeaturesResponse;
    24, 4..=5, 3, AddPartitionsToTxnV4Request => AddPartitionsToTxnV4Response;
    26, 0..=5, 3, Latest<EndTxnRequest> => EndTxnResponse;
    28, 0..=5, 3, Latest<TxnOffsetCommitRequest> => PartitionErrorsResponse;
    60, 0..=2, 0, DescribeClusterV2Request => DescribeClusterV2Response;
    66, 0..=2, 0, ListTransactionsV2Request => ListTransactionsResponse;
}

// Key, versions, and the first flexible version.
apis! {
    /// All of them, in the versions that Synod's client sends.
    APIS:
    0, 0..=11, 9, ProduceRequest => ProduceResponse;
    1, 4..=12, 12, FetchRequest => FetchResponse;
    2, 1..=7, 6, ListOffsetsRequest => ListOffsetsResponse;
    3, 0..=12, 9, MetadataRequest => MetadataResponse;
    8, 2..=9, 8, OffsetCommitRequest => OffsetCommitResponse;
    9, 1..=9, 6, OffsetFetchRequest => OffsetFetchResponse;
    10, 0..=4, 3, FindCoordinatorRequest => FindCoordinatorResponse;
    11, 0..=9, 6, JoinGroupRequest => JoinGroupResponse;
    12, 0..=4, 4, HeartbeatRequest => HeartbeatResponse;
    13, 0..=5, 4, LeaveGroupRequest => LeaveGroupResponse;
    14, 0..=5, 4, SyncGroupRequest => SyncGroupResponse;
    15, 0..=5, 5, DescribeGroupsRequest => DescribeGroupsResponse;
    16, 0..=5, 3, ListGroupsRequest => ListGroupsResponse;
    17, 0..=1, i16::MAX, SaslHandshakeRequest => SaslHandshakeResponse;
    18, 0..=4, 3, ApiVersionsRequest => ApiVersionsResponse;
    19, 2..=7, 5, CreateTopicsRequest => CreateTopicsResponse;
    20, 1..=6, 4, DeleteTopicsRequest => DeleteTopicsResponse;
    21, 0..=2, 2, DeleteRecordsRequest => DeleteRecordsResponse;
    22, 0..=4, 2, InitProducerIdRequest => InitProducerIdResponse;
    24, 0..=3, 3, AddPartitionsToTxnRequest => PartitionErrorsResponse;
    25, 0..=3, 3, AddOffsetsToTxnRequest => ErrorResponse;
    26, 0..=3, 3, EndTxnRequest => ErrorResponse;
    27, 1..=2, 1, WriteTxnMarkersRequest => WriteTxnMarkersResponse;
    28, 0..=3, 3, TxnOffsetCommitRequest => PartitionErrorsResponse;
    29, 0..=3, 2, DescribeAclsRequest => DescribeAclsResponse;
    30, 0..=3, 2, CreateAclsRequest => CreateAclsResponse;
    31, 0..=3, 2, DeleteAclsRequest => DeleteAclsResponse;
    32, 1..=4, 4, DescribeConfigsRequest => DescribeConfigsResponse;
    33, 0..=2, 2, AlterConfigsRequest => AlterConfigsResponse;
    34, 1..=2, 2, AlterReplicaLogDirsRequest => PartitionErrorsResponse;
    35, 1..=4, 2, DescribeLogDirsRequest => DescribeLogDirsResponse;
    36, 0..=2, 2, SaslAuthenticateRequest => SaslAuthenticateResponse;
    37, 0..=3, 2, CreatePartitionsRequest => CreatePartitionsResponse;
    42, 0..=2, 2, DeleteGroupsRequest => DeleteGroupsResponse;
    43, 0..=2, 2, ElectLeadersRequest => ElectLeadersResponse;
    44, 0..=1, 1, IncrementalAlterConfigsRequest => AlterConfigsResponse;
    45, 0..=1, 0, AlterPartitionReassignmentsRequest => AlterPartitionReassignmentsResponse;
    46, 0..=0, 0, ListPartitionReassignmentsRequest => ListPartitionReassignmentsResponse;
    47, 0..=0, i16::MAX, OffsetDeleteRequest => OffsetDeleteResponse;
    48, 0..=1, 1, DescribeClientQuotasRequest => DescribeClientQuotasResponse;
    49, 0..=1, 1, AlterClientQuotasRequest => AlterClientQuotasResponse;
    50, 0..=0, 0, DescribeUserScramCredentialsRequest => DescribeUserScramCredentialsResponse;
    51, 0..=0, 0, AlterUserScramCredentialsRequest => AlterUserScramCredentialsResponse;
    60, 0..=1, 0, DescribeClusterRequest => DescribeClusterResponse;
    61, 0..=0, 0, DescribeProducersRequest => DescribeProducersResponse;
    65, 0..=0, 0, DescribeTransactionsRequest => DescribeTransactionsResponse;
    66, 0..=1, 0, ListTransactionsRequest => ListTransactionsResponse;
    68, 0..=1, 0, ConsumerGroupHeartbeatRequest => ConsumerGroupHeartbeatResponse;
    69, 0..=1, 0, ConsumerGroupDescribeRequest => ConsumerGroupDescribeResponse;
    74, 0..=1, 0, ListConfigResourcesRequest => ListConfigResourcesResponse;
    75, 0..=0, 0, DescribeTopicPartitionsRequest => DescribeTopicPartitionsResponse;
}
