//! The requests, results and events of the key-value store.

pub use synod_state::kv::{
    Change, Compare, CompareResult, CompareTarget, DeleteRangeRequest, Event, EventKind, KeyRange,
    KeyValue, MAX_WRITES, PutRequest, RangeRequest, RangeResult, Refusal, SortOrder, SortTarget,
    TxnOp, TxnOpResult, TxnRequest, TxnResult,
};

#[doc(hidden)]
pub use synod_state::kv::{
    Command, CommandResult, FIRST_REVISION, FORMAT_VERSION, FrozenKv, HashWalk, HistoryPage, Hold,
    ImportError, Imported, Kv, KvHash, KvImport, KvSizes, LargeRange, Lease, OpenError, PieceSize,
    RangeAnswer, RangePart, RangeReading, RangeRest, RangeWalk, WINDOW_BYTES, parts, validate,
    validate_ops_of, validate_range, validate_txn,
};
