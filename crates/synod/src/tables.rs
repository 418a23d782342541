//! Partitioned tables, through the [`Tables`] trait. [`Remote`](crate::client::Remote) implements it for a
//! remote cluster, and [`Router`] for the node in this process.

pub use synod_tables::{
    ConsensusReport, DeletedTable, Expect, ExpiringValue, FailedStep, GroupId, Handover, Index,
    IndexPage, IndexScan, Key, MAX_KEY_BYTES, MAX_PAGE_ROWS, MAX_PARTITIONS, MAX_TXN_BYTES,
    MAX_TXN_STEPS, MAX_VALUE_BYTES, Page, Partition, Router, Scan, Scheme, Settings, SiteChange,
    Span, Splitting, Summary, Table, TableChange, TableConsensus, TableError, Tables, Transaction,
    TransactionResult, Txn, TxnFinish, TxnRecord, TxnResult, TxnScope, TxnTask,
};

#[doc(hidden)]
pub use synod_tables::{
    ASK_PATH, Ask, CATALOG_PREFIX, COORDINATOR_TABLE, Capture, CapturedPartition, Catalog,
    ConsensusProtocol, FILE_CHUNKS_TABLE, FILE_INDEX_TABLE, GroupStatus, Healing, HostReport,
    Ledger, MAX_ASK_BYTES, Move, NewTopic, Overview, REDIS_TABLE, REPAIRS_PREFIX, REPLACED_PREFIX,
    ReconcilerEvent, Removed, ReplicaReport, Reply, Report, RestoredCatalog, Section, Site,
    Standing, Survey, TOPIC_PREFIX, TableProtocols, TopicCatalog, TopicConfig, hash_of, keep,
    placement, reconcile, reconcile_with, ring,
};
