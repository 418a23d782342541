//! All table requests as one type, which is the unit of transmission and authorization.

use std::fmt::Debug;

use synod_base::{ConsensusProtocol, GroupId, wire};
use synod_request::repair::Loss;
use synod_request::rows::{Key, Page, Span, Txn, TxnResult};
use synod_request::tasks::{self, QueueCall};

use crate::catalog::SiteChange;
use crate::consensus::ConsensusReport;
use crate::deletion::DeletedTable;
use crate::draft::DraftCall;
use crate::index::{Index, IndexCall, IndexPage};
use crate::overview::Overview;
use crate::router::QuarantinedReplica;
use crate::snapshot::{SnapshotCall, TableSnapshot};
use crate::table::{Settings, Table, TableChange};
use crate::transaction::{Transaction, TransactionResult};

/// The argument of the gRPC method `Ask`. Each variant corresponds to a method of `Tables`. `Create`,
/// `CreateWith`, `Alter`, `Split` and `Merge` return once started and continue in the background.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Ask {
    Txn {
        table: String,
        txn: Txn,
    },
    Commit(Transaction),
    Scan {
        table: String,
        span: Span,
        limit: u32,
    },
    ScanReverse {
        table: String,
        span: Span,
        limit: u32,
    },
    ScanWithDeadlines {
        table: String,
        span: Span,
        limit: u32,
    },
    Snapshot {
        table: String,
        call: SnapshotCall,
    },
    Create {
        table: String,
        settings: Settings,
    },
    Remove {
        table: String,
    },
    Describe {
        table: String,
    },
    Split {
        table: String,
        at: Key,
    },
    Merge {
        table: String,
        at: Key,
    },
    ChangeSite {
        node: String,
        change: SiteChange,
    },
    Overview,
    CreateWith {
        table: String,
        settings: Settings,
        consensus: ConsensusProtocol,
    },
    Alter {
        table: String,
        change: TableChange,
    },
    Queue {
        queue: String,
        call: QueueCall,
    },
    Consensus,
    SetConsensus(ConsensusProtocol),
    Quarantined,
    GiveUp {
        table: String,
        partition: u32,
        dry_run: bool,
    },
    Deleted,
    Undelete {
        table: String,
        id: Option<GroupId>,
        replace: bool,
    },
    Purge {
        table: String,
        id: GroupId,
    },
    FinishUpgrade,
    Format,
    Draft {
        table: String,
        call: DraftCall,
    },
    #[doc(hidden)]
    Index {
        table: String,
        call: IndexCall,
    },
    /// Fails unless the team that owns this name in the catalog has room to restore this many further bytes.
    #[doc(hidden)]
    RoomToRestore {
        table: String,
        bytes: u64,
    },
    /// `Overview` with only the tables that the user may read.
    #[doc(hidden)]
    VisibleOverview,
    /// A call of `synod-tasks` as JSON, with the transaction of a step. A server executes it, not a router.
    #[doc(hidden)]
    Workflow {
        queue: String,
        call: String,
        effects: Transaction,
    },
}

/// The response to an [`Ask`].
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Reply {
    /// The response to every catalog change.
    Done,
    Txn(TxnResult),
    Commit(TransactionResult),
    Page(Page),
    Snapshot(TableSnapshot),
    /// Why a snapshot cannot be taken or read now. A later call may succeed.
    NoSnapshot(String),
    /// The response to `Describe`.
    Table(Table),
    Queue(tasks::Answer),
    Overview(Overview),
    Consensus(ConsensusReport),
    Quarantined(Vec<QuarantinedReplica>),
    GivenUp(Vec<Loss>),
    Deleted(Vec<DeletedTable>),
    /// The response to `FinishUpgrade` and `Format`: the cluster's format.
    Format(u32),
    Indexes(Vec<Index>),
    IndexPage(IndexPage),
    /// As JSON.
    #[doc(hidden)]
    Workflow(String),
}

/// What a request does with its table. Its rights, its metrics, its audit event and its retries follow.
pub enum AskKind<'a> {
    /// It reads a page of rows, and needs the right to read them.
    Scan(&'a str),
    /// It reads the table's definition, with the same right.
    Describe(&'a str),
    /// It changes the definition, which root and the table's team may do. The rest is for the audit log.
    Change { table: &'a str, action: &'static str, detail: Option<&'a (dyn Debug + Sync)> },
    /// It has rules of its own. Without any, it needs root and is never resent.
    Other,
}

impl Ask {
    /// The oldest kind of request that can carry this transaction.
    pub(crate) fn commit(txn: Transaction) -> Ask {
        match txn.as_plain().filter(|_| !txn.wants_failed_step) {
            Some((table, txn)) => Ask::Txn { table: table.into(), txn },
            None => Ask::Commit(txn),
        }
    }

    /// Classifies the request. A new variant needs an arm here, and usually nowhere but in the router.
    #[must_use]
    #[doc(hidden)]
    pub fn kind(&self) -> AskKind<'_> {
        let change = |table, action, detail| AskKind::Change { table, action, detail };
        match self {
            Ask::Scan { table, .. }
            | Ask::ScanReverse { table, .. }
            | Ask::ScanWithDeadlines { table, .. }
            | Ask::Snapshot { table, .. }
            | Ask::Index { table, call: IndexCall::Scan(_) } => AskKind::Scan(table),
            Ask::Describe { table } | Ask::Index { table, call: IndexCall::List } => {
                AskKind::Describe(table)
            }
            Ask::Create { table, .. } | Ask::CreateWith { table, .. } => {
                change(table, "create table", None)
            }
            Ask::Alter { table, change: wanted } => change(table, "alter table", Some(wanted)),
            Ask::Split { table, .. } => change(table, "split table", None),
            Ask::Merge { table, .. } => change(table, "merge table", None),
            Ask::Remove { table } => change(table, "delete table", None),
            Ask::Undelete { table, .. } => change(table, "undelete table", None),
            Ask::Purge { table, .. } => change(table, "purge table", None),
            Ask::Index { table, call: IndexCall::Create(index) } => {
                change(table, "create index", Some(&index.name))
            }
            Ask::Index { table, call: IndexCall::Delete(name) } => {
                change(table, "delete index", Some(name))
            }
            Ask::Txn { .. }
            | Ask::Commit(_)
            | Ask::Queue { .. }
            | Ask::Workflow { .. }
            | Ask::Draft { .. }
            | Ask::RoomToRestore { .. }
            | Ask::GiveUp { .. }
            | Ask::ChangeSite { .. }
            | Ask::Overview
            | Ask::VisibleOverview
            | Ask::Consensus
            | Ask::SetConsensus(_)
            | Ask::Quarantined
            | Ask::Deleted
            | Ask::FinishUpgrade
            | Ask::Format => AskKind::Other,
        }
    }

    /// Whether the request is read-only, and so safe to resend after an unknown outcome.
    #[must_use]
    pub fn only_reads(&self) -> bool {
        match self {
            Ask::Txn { txn, .. } => txn.writes.is_empty(),
            Ask::Commit(txn) => txn.only_reads(),
            Ask::Overview | Ask::VisibleOverview | Ask::Consensus => true,
            Ask::Queue { call, .. } => {
                matches!(
                    call,
                    QueueCall::Read { .. }
                        | QueueCall::ReadWithFeatures { .. }
                        | QueueCall::Open
                        | QueueCall::RequireFormat5
                        | QueueCall::RequireFormat(_)
                )
            }
            Ask::Snapshot { call, .. } => !matches!(call, SnapshotCall::Take { .. }),
            Ask::Quarantined | Ask::Deleted | Ask::Format | Ask::RoomToRestore { .. } => true,
            Ask::Draft { call, .. } => !matches!(call, DraftCall::Publish { .. }),
            Ask::GiveUp { dry_run, .. } => *dry_run,
            _ => matches!(self.kind(), AskKind::Scan(_) | AskKind::Describe(_)),
        }
    }
}

wire!(enum Ask {
    0 => Txn { table, txn }, 1 => Scan { table, span, limit }, 2 => Create { table, settings },
    3 => Remove { table }, 4 => Describe { table }, 5 => Split { table, at },
    6 => Merge { table, at }, 7 => ChangeSite { node, change }, 8 => Overview,
    71 => Workflow { queue, call, effects },
    70 => Queue { queue, call }, 58 => Snapshot { table, call },
    60 => ScanReverse { table, span, limit }, 61 => ScanWithDeadlines { table, span, limit },
    9 => CreateWith { table, settings, consensus }, 10 => Alter { table, change },
    11 => Consensus, 12 => SetConsensus(protocol), 20 => Commit(txn),
    45 => Quarantined, 46 => GiveUp { table, partition, dry_run },
    13 => Deleted, 14 => Undelete { table, id, replace }, 15 => Purge { table, id },
    16 => FinishUpgrade, 80 => Format, 81 => Draft { table, call }, 82 => VisibleOverview,
    83 => RoomToRestore { table, bytes }, 90 => Index { table, call },
});
wire!(enum Reply {
    0 => Done, 1 => Txn(result), 2 => Page(page), 3 => Table(table), 4 => Overview(overview),
    5 => Consensus(report), 70 => Queue(answer), 71 => Workflow(reply),
    20 => Commit(result), 58 => Snapshot(snapshot), 59 => NoSnapshot(why),
    45 => Quarantined(replicas), 46 => GivenUp(losses), 6 => Deleted(tables), 7 => Format(format),
    90 => Indexes(indexes), 91 => IndexPage(page),
});
