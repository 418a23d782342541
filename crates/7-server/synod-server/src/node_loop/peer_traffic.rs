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
    heartbeat_sent_at: Option<Instant>,
}

impl PeerTraffic {
    pub(super) fn new(metrics: Arc<Metrics>) -> Self {
        PeerTraffic { metrics, peers: BTreeMap::new() }
    }

    pub(super) fn sent(&mut self, to: NodeId, frame: &[u8]) {
        let peer = self.peer(to);
        peer.metrics.sent_bytes.inc_by(frame.len() as u64);
        if heartbeat(frame) == Some(Heartbeat::Beat) {
            // Of several that are under way the first one is answered first.
            peer.heartbeat_sent_at.get_or_insert_with(Instant::now);
        }
    }

    pub(super) fn received(&mut self, from: NodeId, frame: &[u8]) {
        let peer = self.peer(from);
        peer.metrics.received_bytes.inc_by(frame.len() as u64);
        if heartbeat(frame) == Some(Heartbeat::Answer)
            && let Some(heartbeat_sent_at) = peer.heartbeat_sent_at.take()
        {
            peer.metrics.round_trip_seconds.observe(heartbeat_sent_at.elapsed().as_secs_f64());
        }
    }

    /// Frames were lost on their way.
    pub(super) fn lost(&mut self, to: NodeId) {
        let peer = self.peer(to);
        peer.metrics.sent_failures.inc();
        peer.heartbeat_sent_at = None;
    }

    fn peer(&mut self, peer: NodeId) -> &mut Peer {
        let new = || Peer { metrics: self.metrics.etcd.of_peer(peer), heartbeat_sent_at: None };
        self.peers.entry(peer).or_insert_with(new)
    }
}
