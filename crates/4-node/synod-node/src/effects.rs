//! The output of a turn. The executor handles it in this order: `send`; then for each `log` batch:
//! append, sync, `Node::on_log_durable`, its `send_after`. Replies and watch deliveries wait for no
//! batch.

use bytes::Bytes;
use synod_base::{FormatVersion, NodeId};
pub use synod_groups::{LogBatch, StopReason};
use synod_state::kv::{RangePart, RangeReading, RangeRest};
use synod_storage::engine::EngineError;

use crate::request::{Header, Reply, RequestToken, Response};
use crate::watch::WatchDelivery;

/// The slow part of a range request: reading its values. It can run on any thread.
#[derive(Debug)]
pub struct DeferredRead {
    pub token: RequestToken,
    pub(crate) header: Header,
    pub(crate) range: RangeReading,
    /// Whether this answers a [`Request::RangePart`](crate::Request::RangePart). Only then is `rest`
    /// used.
    pub(crate) part: bool,
    pub(crate) rest: Option<RangeRest>,
}

impl DeferredRead {
    /// Reads the values and builds the reply. An error means that the engine failed, and the node must
    /// stop.
    pub fn read(self) -> Result<Reply, EngineError> {
        let DeferredRead { header, range, part, rest, .. } = self;
        let result = range.read()?;
        let response = match part {
            true => Response::RangePart(RangePart { kvs: result.kvs, rest }),
            false => Response::Range(result),
        };
        Ok(Ok((header, response)))
    }
}

/// Collected by `Node::turn`; the executor empties it.
#[derive(Debug, Default)]
pub struct Effects {
    /// Frames to peers that may leave at once.
    pub send: Vec<(NodeId, Bytes)>,
    /// Writes to the log, in order.
    pub log: Vec<LogBatch>,
    pub replies: Vec<(RequestToken, Reply)>,
    /// To run outside the node's thread. Each yields one reply.
    pub deferred_reads: Vec<DeferredRead>,
    pub watch: Vec<WatchDelivery>,
    /// Make the engine durable (on any thread), then call `Node::on_engine_persisted` with this.
    pub persist_engine: Option<u64>,
    /// Make older releases refuse the data directory, durably, then call `Node::on_format_stored`.
    pub store_format: Option<FormatVersion>,
    /// The member table changed: look at `Node::members` for peers to connect to.
    pub members_changed: bool,
    /// Users or roles changed: look at `Node::auth`.
    pub auth_changed: bool,
    /// Set once, when the node stops.
    pub stopped: Option<StopReason>,
}

impl Effects {
    /// Whether there is nothing to do.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.send.is_empty()
            && self.log.is_empty()
            && self.replies.is_empty()
            && self.deferred_reads.is_empty()
            && self.watch.is_empty()
            && self.persist_engine.is_none()
            && self.store_format.is_none()
            && !self.members_changed
            && !self.auth_changed
            && self.stopped.is_none()
    }
}
