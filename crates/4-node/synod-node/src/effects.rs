//! What a node wants done. The executor does it in this order: `send`; then each `log` batch: append,
//! sync, `Node::on_log_durable`, its `send_after`. Replies and watch deliveries wait for no batch.

use bytes::Bytes;
use synod_base::NodeId;
pub use synod_groups::{LogBatch, StopReason};
use synod_state::kv::{RangePart, RangeReading, RangeRest};
use synod_storage::engine::EngineError;

use crate::request::{Header, Reply, RequestToken, Response};
use crate::watch::WatchDelivery;

/// Values to read, on any thread, because it may take long. What comes of it answers a request.
#[derive(Debug)]
pub struct Reading {
    /// Whose answer it is.
    pub token: RequestToken,
    pub(crate) header: Header,
    pub(crate) range: RangeReading,
    /// It answers a [`Request::RangePart`](crate::Request::RangePart), and this is what remains.
    pub(crate) part: bool,
    pub(crate) rest: Option<RangeRest>,
}

impl Reading {
    /// Reads, and makes the answer. With an error the node must stop: its engine is damaged or unreachable.
    pub fn read(self) -> Result<Reply, EngineError> {
        let Reading { header, range, part, rest, .. } = self;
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
    /// Answers.
    pub replies: Vec<(RequestToken, Reply)>,
    /// Answers that are still to be read.
    pub readings: Vec<Reading>,
    /// To watch streams.
    pub watch: Vec<WatchDelivery>,
    /// Make the engine durable (on any thread), then call `Node::on_engine_persisted` with this.
    pub persist_engine: Option<u64>,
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
            && self.readings.is_empty()
            && self.watch.is_empty()
            && self.persist_engine.is_none()
            && !self.members_changed
            && !self.auth_changed
            && self.stopped.is_none()
    }
}
