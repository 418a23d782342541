//! [`Session`]: one client's state, and the dispatch of its requests to the handlers in `apis`.

use std::collections::BTreeSet;
use std::io;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Mutex, MutexGuard};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use synod_base::lock;
use synod_client::audit::denied;
use synod_kafka_wire::batch::Producer;
use synod_kafka_wire::messages::*;
use synod_kafka_wire::{APIS, ErrorCode, Latest, MalformedMessage, Request, RequestHeader};
use synod_tables::{final_name, is_draft};
use synod_topic_coordinator::PartitionId;
use thiserror::Error;
use tokio::sync::SetOnce;

use crate::acl::CLUSTER_NAME;
use crate::apis::Sasl;
use crate::apis::fetch::ReadAhead;
use crate::audit;
use crate::broker::Broker;
use crate::host::{Access, Host, Resource};
use crate::throttle::Mute;

/// The parts of a response. There are none for `acks=0`.
pub(crate) type Response<'a> = BoxFuture<'a, Result<Vec<Bytes>, CloseReason>>;

pub(crate) struct Session<'a> {
    pub broker: &'a Broker,
    pub host: &'a dyn Host,
    /// False for a single call of the SDK.
    pub has_connection: bool,
    /// Set when the connection reads no more requests. Those that it has read get a moment to finish.
    pub closing: SetOnce<()>,
    state: Mutex<SessionState>,
}

#[derive(Default)]
pub(crate) struct SessionState {
    pub sasl: Sasl,
    pub mute: Option<Mute>,
    /// By producer ID, partition and topic: the batches with sequence number 0 that have not succeeded.
    pub awaiting_first_batch: BTreeSet<(i64, i32, String)>,
    /// The partitions that this connection's batches have added to the transaction of one epoch.
    pub added_to_txn: Option<(Producer, BTreeSet<PartitionId>)>,
    /// Sent to other nodes, and not answered yet.
    pub forwarded_batches: usize,
    pub read_ahead: ReadAhead,
    /// Its part of the broker's `UsedNames`.
    pub used_names: BTreeSet<String>,
}

/// Why a connection ends.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Error)]
pub enum CloseReason {
    #[error("the client disconnected")]
    Disconnected,
    #[error("the client was idle or too slow")]
    Timeout,
    #[error(transparent)]
    Malformed(#[from] MalformedMessage),
    #[error("a request of {0} bytes is too large; the client may be using TLS or another protocol")]
    TooLarge(usize),
    #[error("version {version} of API {key} is not supported")]
    Unsupported { key: i16, version: i16 },
    #[error("the client has not authenticated; it must use SASL with PLAIN or SCRAM")]
    NotAuthenticated,
    #[error("the cluster has no leader")]
    Unavailable,
    #[error("this node is out of disk space or behind its cluster")]
    Behind,
    #[error("a batch with acks=0 failed with {0}")]
    Unacknowledged(ErrorCode),
}

impl From<io::Error> for CloseReason {
    fn from(_: io::Error) -> Self {
        CloseReason::Disconnected
    }
}

impl<'a> Session<'a> {
    pub fn new(broker: &'a Broker, host: &'a dyn Host) -> Self {
        Session {
            broker,
            host,
            has_connection: false,
            closing: SetOnce::new(),
            state: Mutex::default(),
        }
    }

    pub fn of_connection(broker: &'a Broker, host: &'a dyn Host) -> Self {
        let mut session = Session::new(broker, host);
        session.has_connection = true;
        session
    }

    pub fn state(&self) -> MutexGuard<'_, SessionState> {
        lock(&self.state)
    }

    /// Does what must precede the next request. The response does the rest when it is polled.
    pub fn start(&self, request: Bytes) -> BoxFuture<'_, Result<Response<'_>, CloseReason>> {
        Box::pin(async move {
            self.broker.counters.requests.fetch_add(1, Relaxed);
            if self.expects_bare_token()? {
                return self.authenticate_bare(&request).await.map(ready);
            }
            let (header, body) = RequestHeader::decode(request)?;
            let RequestHeader { api_key: key, version, .. } = header;
            if key != ProduceRequest::KEY && !self.host.is_internal() {
                self.broker.counters.api.add(1, None);
            }
            let api = APIS.iter().find(|api| api.key == key);
            let is_known = api.is_some_and(|api| (0..=api.max_served_version()).contains(&version));
            match key {
                ApiVersionsRequest::KEY => {
                    self.api_versions(header, body, is_known).await.map(ready)
                }
                _ if !is_known => Err(CloseReason::Unsupported { key, version }),
                SaslHandshakeRequest::KEY => self.sasl_handshake(&header, body).map(ready),
                SaslAuthenticateRequest::KEY => self.authenticate(&header, body).await.map(ready),
                _ if !self.host.is_admitted() => {
                    denied(api.map_or("", |api| api.name()), b"", "not authenticated");
                    Err(CloseReason::NotAuthenticated)
                }
                ProduceRequest::KEY => self.produce_within_quota(header, body).await,
                _ => self.dispatch(header, body),
            }
        })
    }

    fn dispatch(&self, header: RequestHeader, body: Bytes) -> Result<Response<'_>, CloseReason> {
        macro_rules! handlers {
            ($($request:ty => $handler:ident $(($header:ident))?,)*) => {
                match header.api_key {
                    $(<$request>::KEY => Ok(Box::pin(async move {
                        let request = header.decode_body(body)?;
                        let change = audit::begin(header.api_key, &request);
                        let response = self.$handler(request $(, &$header)?).await;
                        if let Some(change) = change {
                            audit::finish(change, &response);
                        }
                        Ok(header.encode_response::<$request>(&response))
                    })),)*
                    AddPartitionsToTxnRequest::KEY => {
                        Ok(Box::pin(self.add_partitions_to_txn(header, body)))
                    }
                    MetadataRequest::KEY => Ok(Box::pin(self.metadata(header, body))),
                    DescribeTopicPartitionsRequest::KEY => {
                        Ok(Box::pin(self.describe_topic_partitions(header, body)))
                    }
                    key => Err(CloseReason::Unsupported { key, version: header.version }),
                }
            };
        }
        handlers! {
            FetchRequest => fetch_within_quota(header),
            ListOffsetsRequest => list_offsets(header),
            DeleteRecordsRequest => delete_records,
            DescribeClusterV2Request => describe_cluster,
            DescribeLogDirsRequest => describe_log_dirs,
            FindCoordinatorRequest => find_coordinator,
            CreateTopicsRequest => create_topics,
            DeleteTopicsRequest => delete_topics,
            CreatePartitionsRequest => create_partitions,
            DescribeAclsRequest => describe_acls,
            CreateAclsRequest => create_acls,
            DeleteAclsRequest => delete_acls,
            DescribeUserScramCredentialsRequest => describe_credentials,
            AlterUserScramCredentialsRequest => alter_credentials,
            DescribeClientQuotasRequest => describe_quotas,
            AlterClientQuotasRequest => alter_quotas,
            ElectLeadersRequest => elect_leaders,
            AlterPartitionReassignmentsRequest => alter_reassignments,
            ListPartitionReassignmentsRequest => list_reassignments,
            AlterReplicaLogDirsRequest => alter_log_dirs,
            DescribeConfigsRequest => describe_configs,
            ListConfigResourcesRequest => list_config_resources(header),
            AlterConfigsRequest => alter_configs,
            IncrementalAlterConfigsRequest => alter_configs_incrementally,
            JoinGroupRequest => join_group(header),
            SyncGroupRequest => sync_group,
            HeartbeatRequest => heartbeat,
            LeaveGroupRequest => leave_group(header),
            ConsumerGroupHeartbeatRequest => consumer_heartbeat(header),
            DescribeGroupsRequest => describe_groups(header),
            ConsumerGroupDescribeRequest => describe_consumer_groups,
            ListGroupsRequest => list_groups,
            DeleteGroupsRequest => delete_groups,
            OffsetCommitRequest => commit_offsets(header),
            OffsetFetchRequest => fetch_offsets(header),
            OffsetDeleteRequest => delete_offsets,
            InitProducerIdRequest => init_producer(header),
            AddOffsetsToTxnRequest => add_offsets_to_txn(header),
            TxnOffsetCommitRequest => commit_txn_offsets(header),
            Latest<EndTxnRequest> => end_txn(header),
            DescribeTransactionsRequest => describe_transactions,
            ListTransactionsV2Request => list_transactions,
            DescribeProducersRequest => describe_producers,
            WriteTxnMarkersRequest => write_txn_markers,
        }
    }

    /// Reports a denial to the audit log. Code that only filters a list asks the host instead.
    pub fn authorize(&self, resource: Resource, name: &str, access: Access) -> bool {
        // The draft of a restored topic has the rights of its final name, and only the SDK may use it.
        let is_permitted = match resource == Resource::Topic && is_draft(name) {
            true => {
                !self.has_connection && self.host.is_permitted(resource, final_name(name), access)
            }
            false => self.host.is_permitted(resource, name, access),
        };
        if !is_permitted {
            denied(&format!("{access:?} {resource:?}"), name.as_bytes(), "permission denied");
        }
        is_permitted
    }

    /// For listings, which leave out drafts.
    pub fn may_describe(&self, resource: Resource, name: &str) -> bool {
        !(resource == Resource::Topic && is_draft(name))
            && self.host.is_permitted(resource, name, Access::Describe)
    }

    pub fn check_cluster(&self, access: Access) -> Result<(), ErrorCode> {
        let is_permitted = self.authorize(Resource::Cluster, CLUSTER_NAME, access);
        ErrorCode::CLUSTER_AUTHORIZATION_FAILED.unless(is_permitted)
    }

    pub fn check_topic(&self, name: &str, access: Access) -> Result<(), ErrorCode> {
        let is_permitted = self.authorize(Resource::Topic, name, access);
        ErrorCode::TOPIC_AUTHORIZATION_FAILED.unless(is_permitted)
    }

    pub fn check_group(&self, id: &str, access: Access) -> Result<(), ErrorCode> {
        let is_permitted = self.authorize(Resource::Group, id, access);
        ErrorCode::GROUP_AUTHORIZATION_FAILED.unless(is_permitted)?;
        ErrorCode::INVALID_GROUP_ID.unless(id.len() <= MAX_ID_BYTES)
    }

    pub fn check_transactional_id(&self, id: &str, access: Access) -> Result<(), ErrorCode> {
        let is_permitted = self.authorize(Resource::TransactionalId, id, access);
        ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED.unless(is_permitted)?;
        ErrorCode::INVALID_REQUEST.unless((1..=MAX_ID_BYTES).contains(&id.len()))
    }
}

fn ready(response: Vec<Bytes>) -> Response<'static> {
    Box::pin(async { Ok(response) })
}

/// A group's ID is part of the key of each of its offsets.
const MAX_ID_BYTES: usize = 4096;
