//! [`Router`] implements [`Tables`] on a node. It looks up a key's partition in its cached catalog and
//! sends the request directly to the partition's leader, in at most one hop.
//!
//! The cache may be stale. A partition rejects keys that it does not serve, which triggers a refresh.

mod announcements;
mod assignments;
mod capture;
mod catalog_copy;
mod combined_writes;
mod commit;
mod configs;
pub(crate) mod deletion;
mod direct_reads;
mod direct_writes;
mod drafts;
mod expiry;
mod feeds;
mod give_up;
mod index_scan;
mod indexes;
mod keyspace;
mod lifecycle;
mod line;
mod outbox;
mod peer_reads;
mod queue_storage;
mod queue_tables;
mod queues;
mod quotas;
pub(crate) mod records;
mod repair;
mod replication;
mod retry;
mod rows;
mod scan;
mod snapshots;
mod surveys;
mod team_usage;
mod teams;
mod topic_clients;
mod topics;
mod transaction;
mod upgrade;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock, PoisonError, Weak};
use std::time::Duration;

use crossbeam_utils::sync::{ShardedLock, ShardedLockReadGuard, ShardedLockWriteGuard};
use synod_base::{GroupId, MemoryBudget, NodeId, Revision};
use synod_client::{Embedded, NodeHandle};

use crate::ask::{Ask, AskKind, Reply};
use crate::catalog::check_name;
use crate::client::Tables;
use crate::deletion::DEFAULT_KEEP_DELETED;
use crate::error::TableError;
use crate::table::{Table, is_internal};
#[doc(hidden)]
pub use announcements::Listener;
pub use capture::{Capture, CapturedPartition, CatalogGroups, Section};
pub use configs::{ConfigEdit, GROUP_CONFIG_PREFIX, StoredConfigs};
pub use repair::QuarantinedReplica;
use retry::RetryContext;
use scan::ScanKind;
pub use team_usage::{FileSizes, TeamReport, TeamSurvey, TeamUsage};
pub use topic_clients::TopicClients;
pub use topics::{NewTopic, TopicCatalog, TopicChanges, TopicConfig};

/// Routes table requests to partition leaders. Clones share one cache. It checks no permissions.
#[derive(Clone, Debug)]
pub struct Router {
    pub(crate) kv: Embedded,
    /// Threads that read it take different locks. A change takes all of them.
    cache: Arc<ShardedLock<RouteCache>>,
    combiner: Arc<combined_writes::Combiner>,
    catalog: Arc<tokio::sync::Mutex<catalog_copy::CatalogCopy>>,
    direct_reads: Option<direct_reads::DirectReads>,
    direct_writes: Option<direct_writes::DirectWrites>,
    peer_reads: Option<peer_reads::PeerReads>,
    queues: Arc<queues::QueueCache>,
    announcements: Arc<announcements::Announcements>,
    quotas: Arc<quotas::QuotaCache>,
    ignores_quotas: bool,
    team_files: Arc<team_usage::TeamFiles>,
    transactions: Arc<transaction::TransactionCache>,
    topic_clients: Arc<OnceLock<Weak<dyn TopicClients>>>,
    pub(crate) keep_deleted: Duration,
}

#[derive(Debug, Default)]
struct RouteCache {
    /// Each with the revision of its record.
    tables: BTreeMap<String, (Revision, Arc<Table>)>,
    leaders: BTreeMap<GroupId, NodeId>,
    /// The tables for which the catalog records that they may have messages.
    outboxes: BTreeSet<String>,
    /// The IDs of the queues' tables that may take tasks.
    published_queues: BTreeSet<GroupId>,
}

impl Router {
    /// The cluster time of its node.
    #[must_use]
    #[doc(hidden)]
    pub fn clock(&self) -> &synod_client::ClusterClock {
        self.kv.node().clock()
    }

    /// Creates a router with an empty cache.
    #[must_use]
    pub fn new(node: NodeHandle) -> Self {
        Router {
            kv: Embedded::new(node),
            cache: Arc::default(),
            catalog: Arc::default(),
            combiner: Arc::default(),
            direct_reads: None,
            direct_writes: None,
            peer_reads: None,
            queues: Arc::default(),
            announcements: Arc::default(),
            quotas: Arc::default(),
            ignores_quotas: false,
            team_files: Arc::default(),
            transactions: Arc::default(),
            topic_clients: Arc::default(),
            keep_deleted: DEFAULT_KEEP_DELETED,
        }
    }

    /// Whether this node lacks changes to the key-value store that its cluster committed seconds ago. What
    /// it knows locally must then not be served as current. It is false without a leader.
    #[doc(hidden)]
    pub async fn is_behind(&self) -> bool {
        self.roster().await.is_ok_and(|view| view.is_behind)
    }

    /// The memory budget of the router's node.
    #[must_use]
    #[doc(hidden)]
    pub fn memory(&self) -> &MemoryBudget {
        self.kv.node().memory()
    }

    fn cache(&self) -> ShardedLockReadGuard<'_, RouteCache> {
        self.cache.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn cache_mut(&self) -> ShardedLockWriteGuard<'_, RouteCache> {
        self.cache.write().unwrap_or_else(PoisonError::into_inner)
    }

    async fn manage(&self, ask: Ask) -> Result<Reply, TableError> {
        let begun = match ask {
            Ask::Txn { .. } | Ask::Commit(_) | Ask::Workflow { .. } => {
                return Err(TableError::unexpected());
            }
            Ask::Scan { table, span, limit } => {
                return self.scan_span(&table, span, limit, ScanKind::Forward).await;
            }
            Ask::ScanReverse { table, span, limit } => {
                return self.scan_span(&table, span, limit, ScanKind::Reverse).await;
            }
            Ask::ScanWithDeadlines { table, span, limit } => {
                return self.scan_span(&table, span, limit, ScanKind::WithDeadlines).await;
            }
            Ask::Index { table, call } => return Box::pin(self.call_index(&table, call)).await,
            Ask::Snapshot { table, call } => {
                return Box::pin(self.call_snapshot(&table, call)).await;
            }
            Ask::Describe { table } => return Ok(Reply::Table(self.read_table(&table).await?.1)),
            Ask::Overview | Ask::VisibleOverview => {
                return Ok(Reply::Overview(self.collect_overview().await?.0));
            }
            Ask::Quarantined => return self.list_quarantined().await.map(Reply::Quarantined),
            Ask::GiveUp { table, partition, dry_run } => {
                let losses = Box::pin(self.give_up_partition(&table, partition as usize, dry_run));
                return losses.await.map(Reply::GivenUp);
            }
            Ask::Queue { queue, call } => {
                return self.call_queue(&queue, call).await.map(Reply::Queue);
            }
            Ask::Consensus => return self.consensus_report().await.map(Reply::Consensus),
            Ask::SetConsensus(protocol) => {
                return self.set_coordination_protocol(protocol).await.map(|()| Reply::Done);
            }
            Ask::Alter { table, change } => {
                return self.alter(&table, change).await.map(|()| Reply::Done);
            }
            Ask::ChangeSite { node, change } => {
                self.edit(|catalog, members| catalog.change_site(&node, &change, members)).await?;
                if change.drained.is_some() {
                    // It is the operator's decision now, so the member's return must not undo it.
                    self.forget_replacement(&node).await?;
                }
                return Ok(Reply::Done);
            }
            Ask::Remove { table } => {
                return Box::pin(self.delete_table(&table)).await.map(|()| Reply::Done);
            }
            Ask::Deleted => return self.list_deleted().await.map(Reply::Deleted),
            Ask::Undelete { table, id, replace } => {
                return Box::pin(self.undelete(&table, id, replace)).await.map(|()| Reply::Done);
            }
            Ask::Purge { table, id } => {
                return Box::pin(self.purge_one(&table, id)).await.map(|()| Reply::Done);
            }
            Ask::Draft { table, call } => return Box::pin(self.call_draft(&table, call)).await,
            Ask::RoomToRestore { table, bytes } => {
                if let Some(team) = crate::team::owner_of_table(&table) {
                    Box::pin(self.check_room_to_restore(team, bytes)).await?;
                }
                return Ok(Reply::Done);
            }
            Ask::Format => {
                return self.current_format().await.map(|format| Reply::Format(format.0));
            }
            Ask::FinishUpgrade => {
                return self.finish_upgrade().await.map(|own| Reply::Format(own.0));
            }
            Ask::Create { table, settings } => {
                return self.create(&table, settings, None).await.map(|()| Reply::Done);
            }
            Ask::CreateWith { table, settings, consensus } => {
                return self.create(&table, settings, Some(consensus)).await.map(|()| Reply::Done);
            }
            Ask::Split { table, at } => {
                self.begin_split(&table, &at, true).await?;
                table
            }
            Ask::Merge { table, at } => {
                self.begin_merge(&table, &at).await?;
                table
            }
        };
        // Start now rather than wait for the reconciler's next round.
        let router = self.clone();
        tokio::spawn(async move { router.finish(&begun).await });
        Ok(Reply::Done)
    }
}

impl Tables for Router {
    async fn ask(&self, ask: Ask) -> Result<Reply, TableError> {
        // Topics and files are created, deleted, read and written only through their own services.
        let table = match (&ask, ask.kind()) {
            (_, AskKind::Scan(table)) => Some(table),
            (
                Ask::Txn { table, .. }
                | Ask::Create { table, .. }
                | Ask::CreateWith { table, .. }
                | Ask::Remove { table },
                _,
            ) => Some(table.as_str()),
            _ => None,
        };
        if let Some(table) = table.filter(|table| is_internal(table)) {
            check_name("table", table)?;
        }
        let only_reads = ask.only_reads();
        let reply = match ask {
            Ask::Txn { table, txn } => {
                self.retry_context(&table).transact(txn).await.map(Reply::Txn)
            }
            Ask::Commit(txn) => Box::pin(self.run_transaction(&txn)).await.map(Reply::Commit),
            other => Box::pin(self.manage(other)).await,
        };
        reply.map_err(|error| if only_reads { error.into_retryable() } else { error })
    }
}
