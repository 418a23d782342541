//! Requests to the view of a table partition, of which a snapshot of the table consists.

use synod_base::wire;

use super::{Span, TxnId};

/// The request of `BackupCall::Export` for a partition of rows.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ViewQuery {
    /// The answer is a [`ViewStatus`].
    Status,
    /// The answer is a `Page` that includes the prepared writes of the `committed` transactions.
    Scan { span: Span, committed: Vec<TxnId>, target_bytes: u32 },
    /// Like `Scan`, and each value is an `ExpiringValue`. Since 0.5.0.
    ScanWithDeadlines { span: Span, committed: Vec<TxnId>, target_bytes: u32 },
}

/// What decides which of a view's stored rows and prepared writes belong to the table.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ViewStatus {
    pub served: Option<Span>,
    /// Given up in a split or merge. Until the target serves it, only this partition has all its rows.
    pub sealed: Option<Span>,
    /// Transactions that have yet to write here.
    pub prepared: Vec<TxnId>,
    /// Transactions that this partition has committed as their primary.
    pub committed: Vec<TxnId>,
}

/// The highest byte in the ID of a snapshot's views. Nodes limit those apart from the views of backups.
pub const SNAPSHOT_VIEW_TAG: u8 = 0xe5;

wire!(enum ViewQuery {
    0 => Status, 1 => Scan { span, committed, target_bytes },
    2 => ScanWithDeadlines { span, committed, target_bytes },
});
wire!(struct ViewStatus { served, sealed, prepared, committed });
