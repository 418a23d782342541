//! [`Broker`]: what a node's connections share, and its calls to partitions and to the coordinator.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{BoxFuture, join_all};
use synod_base::request_stats::RequestCounters;
use synod_base::{GroupId, NodeId, Wire};
use synod_groups::Readers;
use synod_kafka_wire::ErrorCode;
use synod_request::groups::{LeaderCall, PartitionKind};
use synod_tables::{COORDINATOR_TABLE, NewTopic, Router, TableError};
use synod_topic_coordinator::{Call, GroupCall};
use synod_topic_log::{Command, CommandResult, MAX_COMMAND_BYTES, Query};
use synod_topics::{TopicClient, TopicError, Transport};
use tokio::sync::{Mutex, Semaphore, oneshot};

use crate::config::{ConfigFlags, Settings};
use crate::expired::ExpiredArrivals;
use crate::host::{Host, Unrestricted};
use crate::in_sync::InSyncReplicas;
use crate::placement::PlacementCache;
use crate::session::{CloseReason, Session};
use crate::throttle::Usage;
use crate::topics::{Topic, TopicCache};
use crate::used_names::UsedNames;

/// The Kafka broker of one node. Run [`Broker::maintain`] beside its connections.
pub struct Broker {
    pub counters: Counters,
    pub used_names: UsedNames,
    pub(crate) options: BrokerOptions,
    pub(crate) router: Router,
    pub(crate) topics: TopicCache,
    pub(crate) expired: std::sync::Mutex<ExpiredArrivals>,
    pub(crate) placement: PlacementCache,
    pub(crate) in_sync: InSyncReplicas,
    /// Concurrent changes to the catalog would conflict and be repeated.
    pub(crate) catalog_change: Mutex<()>,
    /// Each may need the memory of the largest uncompressed batch.
    pub(crate) decompressions: Arc<Semaphore>,
    pub(crate) file_reads: Arc<Semaphore>,
    /// Producers wait here, because a partition that refused one batch and took the next would reorder them.
    pub(crate) appends: Arc<Semaphore>,
    pub(crate) last_watch_id: AtomicU64,
    pub(crate) usage: std::sync::Mutex<Usage>,
}

/// A broker's node, settings and access to the outside.
pub struct BrokerOptions {
    pub node: NodeId,
    pub readers: Readers,
    pub flags: ConfigFlags,
    /// How often retention and compaction are checked.
    pub cleanup_interval: Duration,
    /// Starts work that reads files or computes for long.
    pub run_blocking: fn(Box<dyn FnOnce() + Send>),
}

/// Totals since the start.
#[derive(Debug, Default)]
pub struct Counters {
    pub requests: AtomicU64,
    pub produced_records: AtomicU64,
    pub produced_bytes: AtomicU64,
    /// Records in batches that were older than their topic's retention.
    pub expired_on_arrival: AtomicU64,
    pub failed_batches: AtomicU64,
    pub fetched_bytes: AtomicU64,
    pub throttled_requests: AtomicU64,
    /// Only Produce has latencies and errors: consumers wait by design.
    pub api: Arc<RequestCounters>,
}

impl Broker {
    /// It accesses nothing until it gets a request.
    #[must_use]
    pub fn new(router: Router, options: BrokerOptions) -> Arc<Self> {
        router.set_broker_flags(&options.flags.0);
        Arc::new(Broker {
            counters: Counters::default(),
            used_names: UsedNames::default(),
            topics: TopicCache::new(router.clone(), options.flags.clone()),
            expired: Default::default(),
            options,
            placement: PlacementCache::new(router.clone()),
            in_sync: InSyncReplicas::new(router.clone()),
            router,
            catalog_change: Mutex::default(),
            decompressions: Semaphore::new(MAX_DECOMPRESSIONS).into(),
            file_reads: Semaphore::new(MAX_FILE_READS).into(),
            appends: Semaphore::new(APPEND_PERMITS).into(),
            last_watch_id: AtomicU64::new(0),
            usage: Default::default(),
        })
    }

    /// Serves one request that did not come over a Kafka connection.
    pub async fn call(&self, host: &dyn Host, request: Bytes) -> Result<Bytes, CloseReason> {
        Ok(Session::new(self, host).start(request).await?.await?.concat().into())
    }

    /// A client with all rights.
    pub fn client(self: &Arc<Self>) -> TopicClient {
        TopicClient::new(InProcess(self.clone()))
    }

    /// As of the last read of the catalog, if any. Whatever deletes data uses those of the latest topics.
    pub fn settings(&self) -> Arc<Settings> {
        self.topics.cached().settings.clone()
    }

    /// The cluster time since 1970. Clients retry after its error.
    pub(crate) async fn now_ms(&self) -> Result<i64, ErrorCode> {
        let time = self.router.clock().wait().await.or(Err(ErrorCode::NOT_LEADER_OR_FOLLOWER))?;
        Ok(time.as_millis() as i64)
    }

    pub(crate) async fn blocking<T: Send + 'static>(
        &self,
        limit: &Arc<Semaphore>,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, ErrorCode> {
        let permit = limit.clone().acquire_owned().await;
        let (sender, result) = oneshot::channel();
        (self.options.run_blocking)(Box::new(move || drop((sender.send(work()), permit))));
        // The work is dropped when the node stops.
        result.await.map_err(|_| ErrorCode::NOT_LEADER_OR_FOLLOWER)
    }

    pub(crate) async fn write(
        &self,
        topic: &Topic,
        group: GroupId,
        command: Command,
    ) -> CommandResult {
        let answer =
            self.call_partition(topic, group, LeaderCall::Write(command.to_bytes())).await?;
        decode(answer).inspect_err(|code| self.topics.on_partition_error(*code))
    }

    pub(crate) async fn query<T: Wire>(
        &self,
        topic: &Topic,
        group: GroupId,
        query: Query,
    ) -> Result<T, ErrorCode> {
        let answer = self.call_partition(topic, group, LeaderCall::Read(query.to_bytes())).await?;
        decode(answer).inspect_err(|code| self.topics.on_partition_error(*code))
    }

    fn call_partition<'a>(
        &'a self,
        topic: &'a Topic,
        group: GroupId,
        call: LeaderCall,
    ) -> BoxFuture<'a, Result<Bytes, ErrorCode>> {
        Box::pin(async move {
            let result = self.router.call_partition(&topic.table, group, call).await;
            result.map_err(|error| match error {
                TableError::NoSuchTable(_) => ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
                TableError::NoRoom => ErrorCode::KAFKA_STORAGE_ERROR,
                _ => ErrorCode::NOT_LEADER_OR_FOLLOWER,
            })
        })
    }

    /// The first call that changes something creates the coordinator. Until then, others fail with
    /// `GROUP_ID_NOT_FOUND`.
    pub(crate) async fn coordinate<T: Wire>(&self, call: Call) -> Result<T, ErrorCode> {
        decode(self.call_coordinator(call).await?)
    }

    fn call_coordinator(&self, call: Call) -> BoxFuture<'_, Result<Bytes, ErrorCode>> {
        Box::pin(async move {
            let group = match self.topics.cached().coordinator {
                Some(group) => group,
                None => Box::pin(self.find_or_create_coordinator(&call)).await?,
            };
            let call = call.to_bytes();
            ErrorCode::INVALID_REQUEST.unless(call.len() <= MAX_COMMAND_BYTES)?;
            let call = LeaderCall::Execute(call);
            self.router.call_partition(COORDINATOR_TABLE, group, call).await.or(Err(NO_COORDINATOR))
        })
    }

    async fn find_or_create_coordinator(&self, call: &Call) -> Result<GroupId, ErrorCode> {
        use GroupCall::{Delete, DeleteOffsets, DescribeClassic, DescribeConsumer};
        if let Some(group) = self.topics.latest().await.ok_or(NO_COORDINATOR)?.coordinator {
            return Ok(group);
        }
        if let Call::ListGroups
        | Call::FetchOffsets { .. }
        | Call::ListTxns(_)
        | Call::Group {
            call: Delete | DeleteOffsets(_) | DescribeClassic | DescribeConsumer,
            ..
        } = call
        {
            return Err(ErrorCode::GROUP_ID_NOT_FOUND);
        }
        let (table, config) = (COORDINATOR_TABLE.into(), Default::default());
        let new = NewTopic { table, partitions: 1, replicas: DEFAULT_REPLICAS, config };
        self.create(&[(PartitionKind::TOPIC_COORDINATOR, new)]).await;
        self.topics.cached().coordinator.ok_or(NO_COORDINATOR)
    }

    /// The cached topics include the new ones afterwards, unless the cluster has no leader.
    pub(crate) fn create<'a>(
        &'a self,
        topics: &'a [(PartitionKind, NewTopic)],
    ) -> BoxFuture<'a, Vec<Result<(), TableError>>> {
        Box::pin(async move {
            let _changing = self.catalog_change.lock().await;
            let results = self.router.create_internal(topics).await;
            self.topics.latest().await;
            results
        })
    }
}

pub(crate) fn decode<T: Wire>(answer: Bytes) -> Result<T, ErrorCode> {
    Wire::from_bytes(answer).unwrap_or(Err(ErrorCode::UNKNOWN_SERVER_ERROR))
}

/// For a call that reads: a cluster without a coordinator has no groups and no transactions.
pub(crate) fn or_empty<T: Default>(result: Result<T, ErrorCode>) -> Result<T, ErrorCode> {
    result.or_else(|code| code.unless(code == ErrorCode::GROUP_ID_NOT_FOUND).map(|()| T::default()))
}

/// Runs `each` for the items, a bounded number at a time. Returns the results in order.
pub(crate) fn for_all<'a, T: Sync, R: Send + 'a>(
    items: &'a [T],
    each: impl Fn(&'a T) -> BoxFuture<'a, R> + Send + 'a,
) -> BoxFuture<'a, Vec<R>> {
    Box::pin(async move {
        let mut results = Vec::new();
        for some in items.chunks(MAX_CONCURRENT_CALLS) {
            let calls = Vec::from_iter(some.iter().map(&each));
            results.extend(join_all(calls).await);
        }
        results
    })
}

struct InProcess(Arc<Broker>);

impl Transport for InProcess {
    fn record_time_ms(&self) -> Option<u64> {
        Some(self.0.router.clock().now_ms())
    }

    fn send(&self, request: Bytes, _: bool) -> BoxFuture<'_, Result<Bytes, TopicError>> {
        Box::pin(async move {
            let refused = |reason: CloseReason| {
                let code = match reason {
                    CloseReason::Unavailable | CloseReason::Behind => {
                        ErrorCode::LEADER_NOT_AVAILABLE
                    }
                    _ => ErrorCode::INVALID_REQUEST,
                };
                code.because(reason.to_string()).into()
            };
            self.0.call(&Unrestricted, request).await.map_err(refused)
        })
    }
}

/// A smaller cluster has one on each node, and more as it grows.
pub(crate) const DEFAULT_REPLICAS: u32 = 3;
/// Clients look up the coordinator again, and retry. The call may have taken effect.
pub(crate) const NO_COORDINATOR: ErrorCode = ErrorCode::NOT_COORDINATOR;
/// Below the node's limits on waiting calls, and on the queued bytes of a partition.
pub(crate) const APPEND_PERMITS: usize = 4096;
const MAX_DECOMPRESSIONS: usize = 4;
const MAX_FILE_READS: usize = 16;
const MAX_CONCURRENT_CALLS: usize = 512;
