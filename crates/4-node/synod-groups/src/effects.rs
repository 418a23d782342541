//! The outputs that the partition host shares with the coordination group.

use bytes::Bytes;
use synod_base::{DecodeError, GroupId, LogIndex, NodeId};
use synod_storage::engine::EngineError;
use synod_storage::wal::LogRecord;
use thiserror::Error;

/// One write to the node's log: one frame, one sync. Batches become durable in order.
#[derive(Clone, Debug, Default)]
pub struct LogBatch {
    /// Given back to `Node::on_log_durable`.
    pub number: u64,
    /// If empty, nothing is written, but the batch still completes in order.
    pub records: Vec<LogRecord>,
    /// Frames that may leave only once this batch is durable.
    pub send_after: Vec<(NodeId, Bytes)>,
}

/// Why a node stopped. It takes no further part; the operator must act.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub enum StopReason {
    #[error("this member was removed from the cluster")]
    Removed,
    /// The engine's files are damaged or unreachable.
    #[error("storage failed: {0}")]
    Storage(String),
    /// A committed entry does not decode.
    #[error("cannot decode the Raft log: {0}")]
    DamagedEntry(String),
    /// The leader's match index for this replica is beyond the end of its log.
    #[error("this replica has lost entries that it had acknowledged: {0}")]
    LogLost(String),
}

impl From<EngineError> for StopReason {
    fn from(error: EngineError) -> Self {
        StopReason::Storage(error.to_string())
    }
}

impl StopReason {
    pub(crate) fn malformed_entry(group: GroupId, index: LogIndex, error: &DecodeError) -> Self {
        StopReason::DamagedEntry(format!("entry {index} of group {group}: {error}"))
    }
}
