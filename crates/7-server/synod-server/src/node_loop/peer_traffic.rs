//! What the node and its peers send each other, for the metrics.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use synod_base::NodeId;
use synod_node::frame::{Heartbeat, heartbeat};

use crate::metrics::{Metrics, PeerMetrics};

/// Counts frames. Each peer's metrics are looked up once.
pub(super) struct PeerTraffic {
    metrics: Arc<Metrics>,
    peers: BTreeMap<NodeId, Peer>,
}

struct Peer {
    metrics: PeerMetrics,
    /// When a heartbeat left that has no answer yet.
    asked: Option<Instant>,
}

impl PeerTraffic {
    /// Nothing yet.
    pub(super) fn new(metrics: Arc<Metrics>) -> Self {
        PeerTraffic { metrics, peers: BTreeMap::new() }
    }

    /// A frame leaves.
    pub(super) fn sent(&mut self, to: NodeId, frame: &[u8]) {
        let peer = self.peer(to);
        peer.metrics.sent_bytes.inc_by(frame.len() as u64);
        if heartbeat(frame) == Some(Heartbeat::Beat) {
            // Of several that are under way the first one is answered first.
            peer.asked.get_or_insert_with(Instant::now);
        }
    }

    /// A frame has come.
    pub(super) fn received(&mut self, from: NodeId, frame: &[u8]) {
        let peer = self.peer(from);
        peer.metrics.received_bytes.inc_by(frame.len() as u64);
        if heartbeat(frame) == Some(Heartbeat::Answer)
            && let Some(asked) = peer.asked.take()
        {
            peer.metrics.round_trip_seconds.observe(asked.elapsed().as_secs_f64());
        }
    }

    /// Frames were lost on their way.
    pub(super) fn lost(&mut self, to: NodeId) {
        let peer = self.peer(to);
        peer.metrics.sent_failures.inc();
        peer.asked = None;
    }

    fn peer(&mut self, peer: NodeId) -> &mut Peer {
        let new = || Peer { metrics: self.metrics.etcd.of_peer(peer), asked: None };
        self.peers.entry(peer).or_insert_with(new)
    }
}
