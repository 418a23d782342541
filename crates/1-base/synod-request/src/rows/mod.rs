//! What one partition of a table can be asked, and what it answers. Commands stand in the log as they are
//! encoded here.

mod key;
mod txn;

pub use key::{Key, Span};
pub use txn::*;

use bytes::Bytes;
use synod_base::{GroupId, wire};

/// A change of a partition. All but `Txn`, `Begin` and `Prepare` may be repeated, and may come late.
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
        /// Those of the other parts.
        others: Vec<GroupId>,
        /// Its part.
        part: Txn,
    },
    /// Locks the keys of a further part.
    Prepare {
        /// As `Begin` has named it.
        id: TxnId,
        /// This partition's part.
        part: Txn,
    },
    /// Ends a part that is prepared. What the primary is told first is the decision.
    Decide {
        /// Which.
        id: TxnId,
        /// With its writes, or without.
        commit: bool,
    },
    /// All parts have committed: the primary need not remember it.
    Forget(TxnId),
    /// A step in handing a span over to another partition.
    Handover {
        /// Ascends in a table.
        number: u64,
        /// Which.
        step: Step,
    },
}

/// The steps of a handover, in their order.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Step {
    /// To the taker: these keys will come.
    Expect(Span),
    /// To the giver: keep a journal of the keys that change in this span.
    Offer(Span),
    /// To the taker; with the last parcel it serves the span.
    Take(Parcel),
    /// To the giver: serve the span no longer.
    Seal,
    /// To the giver: delete some of what was given.
    Clear,
}

/// How far a handover has come.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Cursor {
    /// The rows before this key are copied.
    Rows(Key),
    /// All rows are, and so many changes of the journal.
    Journal(u64),
}

/// Rows on their way to another partition.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Parcel {
    /// It is taken only there.
    pub from: Cursor,
    /// `None` in the last one.
    pub next: Option<Cursor>,
    /// The giver had nothing further when it was made.
    pub is_caught_up: bool,
    /// `None` deletes.
    pub rows: Vec<(Key, Option<Bytes>)>,
}

/// Names a transaction over several partitions.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct TxnId {
    /// The partition that decides.
    pub primary: GroupId,
    /// Counted there.
    pub number: u64,
}

/// A question to a partition.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Query {
    /// A transaction without its writes.
    Txn(Txn),
    /// The first rows of a span that begins in this partition.
    Scan {
        /// Which.
        span: Span,
        /// At most so many.
        limit: u32,
    },
    /// The next parcel of a handover.
    Give {
        /// Of which.
        number: u64,
        /// Where its taker stands.
        from: Cursor,
    },
    /// A key that would divide the recent requests in two.
    HeatMiddle,
}

/// What a partition says.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Answer {
    /// It is done, or was before.
    Done,
    /// To `Txn`.
    Txn(TxnResult),
    /// To `Begin` and `Prepare`: the keys are locked, whether the conditions hold or not.
    Prepared {
        /// The transaction.
        id: TxnId,
        /// What this part has found.
        result: TxnResult,
    },
    /// To `Decide`: it was committed before, and has further parts in these partitions.
    Committed(Vec<GroupId>),
    /// To `Decide`: nothing is known of it. To `Give` and `HeatMiddle`: there is none.
    Nothing,
    /// To `Scan`.
    Page(Page),
    /// To `Give`.
    Parcel(Parcel),
    /// To `Expect` and `Take`: what the taker wants next.
    Wants(Cursor),
    /// To `HeatMiddle`.
    Key(Key),
    /// Not done: a key is not served here.
    Moved,
    /// Not done: this transaction must end first.
    Locked(TxnId),
    /// Not done, or not all of it: ask again.
    Again,
    /// Not done: it would read more than [`MAX_TXN_BYTES`].
    TooLarge,
}

/// What a partition tells of itself in a survey.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Summary {
    /// How many it stores.
    pub rows: u64,
    /// Of their keys and values.
    pub bytes: u64,
    /// Some transactions that have not ended here.
    pub open: Vec<TxnId>,
}

wire!(enum Command {
    0 => Own(span), 1 => Txn(txn), 2 => Begin { primary, others, part }, 3 => Prepare { id, part },
    4 => Decide { id, commit }, 5 => Forget(id), 6 => Handover { number, step },
});
wire!(enum Step { 0 => Expect(span), 1 => Offer(span), 2 => Take(parcel), 3 => Seal, 4 => Clear });
wire!(enum Cursor { 0 => Rows(key), 1 => Journal(count) });
wire!(struct Parcel { from, next, is_caught_up, rows });
wire!(struct TxnId { primary, number });
wire!(enum Query {
    0 => Txn(txn), 1 => Scan { span, limit }, 2 => Give { number, from }, 3 => HeatMiddle,
});
wire!(enum Answer {
    0 => Done, 1 => Txn(result), 2 => Prepared { id, result }, 3 => Committed(others), 4 => Nothing,
    5 => Page(page), 6 => Parcel(parcel), 7 => Wants(cursor), 8 => Key(key), 9 => Moved,
    10 => Locked(id), 11 => Again, 12 => TooLarge,
});
wire!(struct Summary { rows, bytes, open });
