//! The commands, queries and answers of a table partition. Commands are logged in this encoding.

mod commit;
mod expiry;
mod index;
mod key;
mod outbox;
mod spans;
mod txn;
mod view;

pub use commit::*;
pub use expiry::{ExpiringValue, Timed};
pub use index::{INDEX_NUMBER_BYTES, IndexDefinition, IndexQuery, IndexSet};
pub use key::{Key, Span};
pub use outbox::*;
pub use spans::SpanRows;
pub use txn::*;
pub use view::{SNAPSHOT_VIEW_TAG, ViewQuery, ViewStatus};

use bytes::Bytes;
use synod_base::{GroupId, wire};

use crate::groups::DeletionMark;

/// A change of a partition. Those without a transaction's steps may be repeated, and may come late.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Command {
    /// A new partition serves these keys.
    Own(Span),
    /// A transaction within this partition.
    Txn(Txn),
    /// The first part of a transaction over several: locks its keys, and names the transaction.
    Begin {
        /// This partition, which will decide.
        primary: GroupId,
        /// The other participating partitions.
        others: Vec<GroupId>,
        part: Txn,
    },
    /// Locks the keys of a further part.
    Prepare {
        /// As `Begin` has named it.
        id: TxnId,
        /// This partition's part.
        part: Txn,
    },
    /// Commits or aborts a prepared part. The first decision that the primary applies is final.
    Decide {
        id: TxnId,
        commit: bool,
    },
    /// All parts have committed: the primary need not remember it.
    Forget(TxnId),
    /// A step in handing a span over to another partition.
    Handover {
        /// Increases with each handover of a table.
        number: u64,
        step: Step,
    },
    Outbox(OutboxCommand),
    /// Deletes those of the rows that have expired at the time of its [`Timed`]. Since format 5.
    Expire(Vec<Key>),
    /// Reserves numbers for transactions that this partition will decide. Since format 4, like all below.
    Reserve {
        time_ms: u64,
    },
    /// Locks the keys of a part whose primary comes last. `Decide` ends it.
    PreparePart {
        id: TxnId,
        part: Box<Part>,
    },
    CommitPart(Box<LastPart>),
    /// To the primary of a reserved ID: it must not commit, unless it has.
    Abort(TxnId),
    /// Refuses further parts, because the table is being removed.
    Close {
        time_ms: u64,
    },
    /// Undoes the `Close` that had this time.
    Reopen {
        closed_at_ms: u64,
    },
    /// `Decide` for several transactions that have committed.
    CommitAll(Vec<TxnId>),
    /// `Forget` for several transactions.
    ForgetAll(Vec<TxnId>),
    /// The partitions of topics have this command too, with the same encoding.
    Mark(DeletionMark),
    /// Runs a command as soon as its rows are free. Since format 5, like all below.
    InLine(Waiting),
    /// Answers `Locked` to the commands that were to wait no longer than this.
    Dismiss {
        until_ms: u64,
    },
    /// A query as a command, so that it can wait in line.
    Read(Box<Query>),
    /// Keeps the first value for a request ID as a receipt, renews it, and answers `Repeated` with it.
    Remember {
        request: RequestId,
        value: Bytes,
        time_ms: u64,
    },
    /// Adopts a newer set, and removes or builds one page of an index. Since format 6.
    UpdateIndexes {
        set: IndexSet,
        may_build: bool,
    },
}

/// The steps of a handover, in their order.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Step {
    /// To the target: prepare to import this span.
    Expect(Span),
    /// To the source: start a journal of the keys that change in this span.
    Offer(Span),
    /// To the target: store these rows. After the last chunk it serves the span.
    Ingest(RowChunk),
    /// To the source: stop serving the span.
    Seal,
    /// To the source: delete a batch of the transferred rows.
    Clear,
}

/// How far a handover has come.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Cursor {
    /// The rows before this key are copied.
    Rows(Key),
    /// All rows and this many journal entries are copied.
    Journal(u64),
    /// Between the two, if the source has receipts: those before this stored key are copied.
    Receipts(Bytes),
}

/// Rows on their way to another partition.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RowChunk {
    /// The target accepts the chunk only if its cursor is here.
    pub from: Cursor,
    /// `None` in the last one.
    pub next: Option<Cursor>,
    /// The source had no further changes when it built the chunk.
    pub is_caught_up: bool,
    /// `None` deletes.
    pub rows: Vec<(Key, Option<Bytes>)>,
}

/// Names a transaction over several partitions.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct TxnId {
    /// The partition that decides.
    pub primary: GroupId,
    /// Unique within the primary.
    pub number: u64,
}

/// A read-only request to a partition.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Query {
    /// A transaction without its writes.
    Txn(Txn),
    /// The first rows of a span that begins in this partition.
    Scan {
        span: Span,
        /// The maximum number of rows.
        limit: u32,
    },
    /// The last rows of a span that ends in this partition, in descending order. The page's `next` is the
    /// exclusive end of the rest. Since format 5.
    ScanReverse { span: Span, limit: u32 },
    /// Like `Scan`, and each value is an [`ExpiringValue`]. Since format 6.
    ScanWithDeadlines { span: Span, limit: u32 },
    /// Rows in the order of an index. Since format 6.
    ScanIndex(Box<IndexQuery>),
    /// The next chunk of a handover.
    NextChunk {
        /// The handover's number.
        number: u64,
        /// The target's cursor.
        from: Cursor,
    },
    /// Some rows that have expired at the time of its [`Timed`], and can be deleted. Since format 5.
    Expired,
    /// A key that would divide the recent requests in two.
    LoadSplitKey,
    /// What the outbox holds. Since format 4.
    Backlogs,
    /// The open transactions whose numbers were reserved together with this one. Since format 4.
    OpenInBlock(TxnId),
    /// The first result for a request ID. Since format 4.
    Receipt { request: RequestId, time_ms: u64 },
}

/// A partition's response to a command or query.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Answer {
    /// It is done, or was before.
    Done,
    Txn(TxnResult),
    /// To `Begin` and `Prepare`: the keys are locked, whether the conditions hold or not.
    Prepared {
        id: TxnId,
        /// What this part has found.
        result: TxnResult,
    },
    /// To `Decide`: it was committed before, and has further parts in these partitions.
    Committed(Vec<GroupId>),
    /// To `Decide`: nothing is known of it. To `NextChunk` and `LoadSplitKey`: there is none.
    Nothing,
    /// To `Scan`.
    Page(Page),
    /// To `NextChunk`.
    RowChunk(RowChunk),
    /// To `Expect` and `Ingest`: the position that the target needs next.
    NextCursor(Cursor),
    /// To `LoadSplitKey`.
    Key(Key),
    /// Not done: `Expire` must first delete these rows.
    Expired(Vec<Key>),
    /// Not done: a key is not served here.
    Moved,
    /// Not done: this transaction must end first.
    Locked(TxnId),
    /// Not done, or not all of it: ask again.
    Retry,
    /// Not done: it would read more than [`MAX_TXN_BYTES`].
    TooLarge,
    /// Not done: the outbox has no room, for this reason.
    OutboxFull(String),
    /// To `Expect` and `Ingest`: like `Done`, but messages wait for those of the source.
    OutboxHeld,
    /// To `NextChunk`, from a source with feeds or messages.
    LastChunk(Box<(RowChunk, OutboxHandover)>),
    Backlogs(Vec<Backlog>),
    /// To `Reserve`: the numbers `from..to`.
    Reserved {
        from: u64,
        to: u64,
    },
    /// To `PreparePart` and `CommitPart`.
    Evaluated(PartResult),
    /// Not done again: this was the request ID's first result.
    Repeated(PartResult),
    /// Not done: the request ID belongs to another transaction.
    RequestIdReused,
    /// Not done: this row cannot be added to.
    NotANumber(Key),
    /// The transaction's ID can no longer commit.
    Aborted,
    /// Not done, because of the `Close` that had this time.
    Closed {
        at_ms: u64,
    },
    /// To `Close` and `OpenInBlock`: the reserved IDs that have not ended here.
    Open(Vec<TxnId>),
    /// To `InLine`: a later command produces the answer, under this ticket. No router gets this.
    Deferred(u64),
    /// To `UpdateIndexes`: an index is not complete yet.
    Indexing {
        added_bytes: u64,
    },
    /// To `UpdateIndexes`: the partition keeps another set, whose version is not lower.
    OtherIndexes {
        version: u64,
    },
    /// To `ScanIndex`: the partition has no complete index with this definition.
    NotIndexed,
}

/// The statistics that a partition reports.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Summary {
    pub rows: u64,
    /// The total size of the keys, values and index entries.
    pub bytes: u64,
    /// Some transactions that have not ended here.
    pub open: Vec<TxnId>,
}

wire!(enum Command {
    60 => Expire(keys),
    0 => Own(span), 1 => Txn(txn), 2 => Begin { primary, others, part }, 3 => Prepare { id, part },
    4 => Decide { id, commit }, 5 => Forget(id), 6 => Handover { number, step },
    30 => Reserve { time_ms }, 31 => PreparePart { id, part }, 32 => CommitPart(last),
    33 => Abort(id), 34 => Close { time_ms }, 35 => Reopen { closed_at_ms },
    36 => CommitAll(ids), 37 => ForgetAll(ids),
    70 => InLine(waiting), 71 => Dismiss { until_ms }, 72 => Read(query),
    73 => Remember { request, value, time_ms },
    40 => Outbox(command), 50 => Mark(mark), 80 => UpdateIndexes { set, may_build },
});
wire!(enum Step { 0 => Expect(span), 1 => Offer(span), 2 => Ingest(chunk), 3 => Seal, 4 => Clear });
wire!(enum Cursor { 0 => Rows(key), 1 => Journal(count), 30 => Receipts(key) });
wire!(struct RowChunk { from, next, is_caught_up, rows });
wire!(struct TxnId { primary, number });
wire!(enum Query {
    60 => ScanReverse { span, limit }, 61 => Expired, 62 => ScanWithDeadlines { span, limit },
    0 => Txn(txn), 1 => Scan { span, limit }, 2 => NextChunk { number, from }, 3 => LoadSplitKey,
    30 => Receipt { request, time_ms }, 31 => OpenInBlock(id), 40 => Backlogs,
    80 => ScanIndex(query),
});
wire!(enum Answer {
    60 => Expired(keys),
    0 => Done, 1 => Txn(result), 2 => Prepared { id, result }, 3 => Committed(others), 4 => Nothing,
    5 => Page(page), 6 => RowChunk(chunk), 7 => NextCursor(cursor), 8 => Key(key), 9 => Moved,
    10 => Locked(id), 11 => Retry, 12 => TooLarge,
    30 => Reserved { from, to }, 31 => Evaluated(result), 32 => Repeated(result),
    33 => RequestIdReused, 34 => NotANumber(key), 35 => Aborted, 36 => Closed { at_ms },
    37 => Open(ids), 70 => Deferred(ticket),
    40 => OutboxFull(why), 41 => OutboxHeld, 42 => LastChunk(last), 43 => Backlogs(all),
    80 => Indexing { added_bytes }, 81 => OtherIndexes { version }, 82 => NotIndexed,
});
wire!(struct Summary { rows, bytes, open });
