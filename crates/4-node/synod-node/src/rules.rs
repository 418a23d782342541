//! Operator settings for client requests. If members differ, the one that receives the request decides.

use std::time::Duration;

use synod_base::limits::{MAX_REQUEST_BYTES, MAX_TXN_OPS};

/// Limits and intervals for client requests. The defaults are Synod's, not etcd's.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Rules {
    /// Members are added and removed only if the voters have been connected for so long. Zero: whenever a
    /// live majority stays.
    pub steady_for: Duration,
    /// Largest request that changes state, in bytes; at most `LARGEST_REQUEST_BYTES`.
    pub max_request_bytes: usize,
    /// Operations in one branch of a transaction; at most `LARGEST_TXN_OPS`.
    pub max_txn_ops: usize,
    /// Writes are refused while keys and values, their history included, have more bytes than this.
    pub quota_bytes: Option<u64>,
    /// How often an idle watch with `progress_notify` gets a progress notification.
    pub progress_interval: Duration,
}

impl Default for Rules {
    fn default() -> Self {
        Rules {
            steady_for: Duration::ZERO,
            max_request_bytes: MAX_REQUEST_BYTES,
            max_txn_ops: MAX_TXN_OPS,
            quota_bytes: None,
            progress_interval: Duration::from_secs(600),
        }
    }
}
