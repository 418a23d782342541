//! Partitioned tables. Each partition is a consensus group with replicas on some of the nodes.
//!
//! Programs use [`Tables`]. On a node, a [`Router`] executes requests using the [`Catalog`], which the
//! coordination group stores. [`reconcile`] drives the cluster toward the catalog, and [`placement`]
//! assigns replicas to nodes.

mod ask;
mod assignment;
mod catalog;
mod client;
mod consensus;
mod deletion;
mod deprecated;
mod draft;
mod error;
mod feed;
mod function;
mod index;
mod kinds;
mod overview;
pub mod placement;
mod queue_layout;
mod quota;
mod reassembly;
mod reconciler;
mod remote;
mod restore;
pub mod ring;
mod router;
mod scan;
mod snapshot;
mod table;
mod team;
mod transaction;
mod zones;

#[doc(hidden)]
pub use ask::AskKind;
pub use ask::{Ask, Reply};
pub use assignment::{
    Assignment, AssignmentError, Reassignment, TopicLayout, check_replica_list, replicas_for_factor,
};
pub use catalog::{CATALOG_PREFIX, Catalog, Ledger, MAX_PARTITIONS, Removed, Site, SiteChange};
pub use client::Tables;
pub use consensus::{ConsensusReport, TableConsensus, TableProtocols};
pub use deletion::{DEFAULT_KEEP_DELETED, DeletedTable};
#[allow(deprecated, reason = "released names")]
pub use deprecated::{Report, Standing, Survey, keep};
pub use draft::{DraftCall, draft_name, final_name, is_draft};
pub use error::TableError;
pub use feed::{FEED_PREFIX, Feed, FeedSettings, FeedSource, FeedState, ValueFormat};
pub use function::TxnScope;
#[doc(hidden)]
pub use index::IndexCall;
pub use index::{Index, IndexPage, IndexScan};
pub use kinds::TableKinds;
pub use overview::{GroupStatus, Move, Overview};
#[doc(hidden)]
pub use queue_layout::{
    MoveToKeys, PartitionStorage, QueueLayout, QueueStorage, TASK_CURSOR_PREFIX, TASKS_PREFIX,
    UNSETTLED_QUEUE_PREFIX, WAKE_KEY,
};
pub use quota::QuotaTarget;
pub use reconciler::{
    Healing, REPAIRS_PREFIX, REPLACED_PREFIX, ReconcilerEvent, reconcile, reconcile_with,
};
pub use remote::{ASK_PATH, MAX_ASK_BYTES};
pub use restore::RestoredCatalog;
#[doc(hidden)]
pub use router::Listener;
pub use router::{
    Capture, CapturedPartition, ConfigEdit, NewTopic, QuarantinedReplica, Router, Section,
    StoredConfigs, TopicCatalog, TopicChanges, TopicClients, TopicConfig,
};
#[doc(hidden)]
pub use router::{
    CatalogGroups, FileSizes, GROUP_CONFIG_PREFIX, TeamReport, TeamSurvey, TeamUsage,
};
pub use scan::Scan;
pub use snapshot::{SnapshotCall, TableSnapshot};
pub use synod_base::{ConsensusProtocol, GroupId};
pub use synod_request::groups::{HostReport, ReplicaReport};
pub use synod_request::repair::Loss;
pub use synod_request::rows::{
    Expect, ExpiringValue, Key, MAX_KEY_BYTES, MAX_PAGE_ROWS, MAX_TXN_BYTES, MAX_TXN_STEPS,
    MAX_VALUE_BYTES, Page, Span, Summary, Txn, TxnResult,
};
pub use table::{
    COORDINATOR_TABLE, FILE_CHUNKS_TABLE, FILE_INDEX_TABLE, Handover, MAX_QUEUE_PARTITIONS,
    Partition, QUEUE_PREFIX, REDIS_TABLE, Scheme, Settings, Splitting, TOPIC_PREFIX,
    TRANSACTIONS_TABLE, Table, TableChange, hash_of,
};
#[doc(hidden)]
pub use team::{TEAM_PREFIX, Team, TeamState, owner_of_table};
#[doc(hidden)]
pub use transaction::HeldTask;
pub use transaction::{FailedStep, Transaction, TransactionResult, TxnFinish, TxnRecord, TxnTask};
pub use zones::decode_zones;
