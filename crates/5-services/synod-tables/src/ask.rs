//! All table requests as one type, which is the unit of transmission and authorization.

use synod_base::{ConsensusProtocol, GroupId, wire};
use synod_request::repair::Loss;
use synod_request::rows::{Key, Page, Span, Txn, TxnResult};
use synod_request::tasks::{self, QueueCall};

use crate::catalog::SiteChange;
use crate::consensus::ConsensusReport;
use crate::deletion::DeletedTable;
use crate::draft::DraftCall;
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
    /// `Overview` with only the tables that the user may read.
    #[doc(hidden)]
    VisibleOverview,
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
}

impl Ask {
    /// The oldest kind of request that can carry this transaction.
    pub(crate) fn commit(txn: Transaction) -> Ask {
        match txn.as_plain().filter(|_| !txn.wants_failed_step) {
            Some((table, txn)) => Ask::Txn { table: table.into(), txn },
            None => Ask::Commit(txn),
        }
    }

    /// Whether the request is read-only, and so safe to resend after an unknown outcome.
    #[must_use]
    pub fn only_reads(&self) -> bool {
        match self {
            Ask::Txn { txn, .. } => txn.writes.is_empty(),
            Ask::Commit(txn) => txn.only_reads(),
            Ask::Scan { .. } | Ask::Describe { .. } | Ask::Overview | Ask::Consensus => true,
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
            Ask::ScanReverse { .. } | Ask::Quarantined | Ask::Deleted | Ask::Format => true,
            Ask::ScanWithDeadlines { .. } | Ask::VisibleOverview => true,
            Ask::Draft { call, .. } => !matches!(call, DraftCall::Publish { .. }),
            Ask::GiveUp { dry_run, .. } => *dry_run,
            _ => false,
        }
    }
}

wire!(enum Ask {
    0 => Txn { table, txn }, 1 => Scan { table, span, limit }, 2 => Create { table, settings },
    3 => Remove { table }, 4 => Describe { table }, 5 => Split { table, at },
    6 => Merge { table, at }, 7 => ChangeSite { node, change }, 8 => Overview,
    70 => Queue { queue, call }, 58 => Snapshot { table, call },
    60 => ScanReverse { table, span, limit }, 61 => ScanWithDeadlines { table, span, limit },
    9 => CreateWith { table, settings, consensus }, 10 => Alter { table, change },
    11 => Consensus, 12 => SetConsensus(protocol), 20 => Commit(txn),
    45 => Quarantined, 46 => GiveUp { table, partition, dry_run },
    13 => Deleted, 14 => Undelete { table, id, replace }, 15 => Purge { table, id },
    16 => FinishUpgrade, 80 => Format, 81 => Draft { table, call }, 82 => VisibleOverview,
});
wire!(enum Reply {
    0 => Done, 1 => Txn(result), 2 => Page(page), 3 => Table(table), 4 => Overview(overview),
    5 => Consensus(report), 70 => Queue(answer),
    20 => Commit(result), 58 => Snapshot(snapshot), 59 => NoSnapshot(why),
    45 => Quarantined(replicas), 46 => GivenUp(losses), 6 => Deleted(tables), 7 => Format(format),
});
