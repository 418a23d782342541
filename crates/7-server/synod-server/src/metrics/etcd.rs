//! The metrics that etcd's dashboards and alert rules read, exported with etcd's names and labels.

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::Registry;
use synod_base::NodeId;
use synod_net::metrics::AddMetric;
use synod_net::port::ClientBytes;
use synod_node::{Reply, RequestError};

/// Those that have no twin among ours.
pub(crate) struct EtcdMetrics {
    /// One write to the log: append and sync.
    pub(crate) log_write_seconds: Histogram,
    /// One write to the store.
    pub(crate) commit_seconds: Histogram,
    /// Requests that change state and wait for their answer.
    pub(crate) proposals_pending: Gauge,
    proposals_failed: Counter,
    /// What comes from clients and goes to them.
    pub(crate) client_bytes: ClientBytes,
    peers: PeerFamilies,
}

/// What goes to and comes from one peer.
#[derive(Clone, Debug)]
pub(crate) struct PeerMetrics {
    /// Bytes of frames to it.
    pub(crate) sent_bytes: Counter,
    /// Bytes of frames from it.
    pub(crate) received_bytes: Counter,
    /// Times that frames to it were lost.
    pub(crate) sent_failures: Counter,
    /// From a heartbeat to its answer.
    pub(crate) round_trip_seconds: Histogram,
}

type Labels = [(&'static str, String); 1];

struct PeerFamilies {
    sent_bytes: Family<Labels, Counter>,
    received_bytes: Family<Labels, Counter>,
    sent_failures: Family<Labels, Counter>,
    round_trip_seconds: Family<Labels, Histogram, fn() -> Histogram>,
}

impl EtcdMetrics {
    /// `leader_changes` is counted for ours, too.
    pub(crate) fn register(registry: &mut Registry, leader_changes: &Counter) -> Self {
        let mut histogram = |name: &str, help: &str| {
            let histogram = Histogram::new(exponential_buckets(0.001, 2.0, 14));
            registry.register(name, help, histogram.clone());
            histogram
        };
        let log_write_seconds = histogram("etcd_disk_wal_fsync_duration_seconds", LOG_WRITE);
        let commit_seconds = histogram("etcd_disk_backend_commit_duration_seconds", COMMIT);
        let help = "Leader changes seen";
        registry.register("etcd_server_leader_changes_seen", help, leader_changes.clone());
        EtcdMetrics {
            log_write_seconds,
            commit_seconds,
            proposals_pending: registry.add("etcd_server_proposals_pending", "Pending proposals"),
            proposals_failed: registry.add("etcd_server_proposals_failed", "Failed proposals"),
            client_bytes: ClientBytes {
                received: registry
                    .add("etcd_network_client_grpc_received_bytes", "Bytes received from clients"),
                sent: registry.add("etcd_network_client_grpc_sent_bytes", "Bytes sent to clients"),
            },
            peers: PeerFamilies::register(registry),
        }
    }

    /// Those of a peer, to keep.
    pub(crate) fn of_peer(&self, peer: NodeId) -> PeerMetrics {
        let (to, from) = ([("To", peer.to_string())], [("From", peer.to_string())]);
        PeerMetrics {
            sent_bytes: self.peers.sent_bytes.get_or_create(&to).clone(),
            received_bytes: self.peers.received_bytes.get_or_create(&from).clone(),
            sent_failures: self.peers.sent_failures.get_or_create(&to).clone(),
            round_trip_seconds: self.peers.round_trip_seconds.get_or_create(&to).clone(),
        }
    }

    /// A request that changes state was answered.
    pub(crate) fn proposal_answered(&self, reply: &Reply) {
        self.proposals_pending.dec();
        // The others were done, or refused for what they are.
        if let Err(
            RequestError::NoLeader
            | RequestError::LeaderChanged
            | RequestError::TimedOut
            | RequestError::Stopped,
        ) = reply
        {
            self.proposals_failed.inc();
        }
    }
}

impl PeerFamilies {
    fn register(registry: &mut Registry) -> Self {
        let round_trip: fn() -> Histogram = || Histogram::new(exponential_buckets(0.0001, 2.0, 16));
        let families = PeerFamilies {
            sent_bytes: registry.add("etcd_network_peer_sent_bytes", "Bytes sent to a peer"),
            received_bytes: registry
                .add("etcd_network_peer_received_bytes", "Bytes received from a peer"),
            sent_failures: registry
                .add("etcd_network_peer_sent_failures", "Failed sends to a peer"),
            round_trip_seconds: Family::new_with_constructor(round_trip),
        };
        registry.register(
            "etcd_network_peer_round_trip_time_seconds",
            "Round-trip time of the leader's heartbeats to a peer, in seconds",
            families.round_trip_seconds.clone(),
        );
        families
    }
}

const LOG_WRITE: &str = "Time to append and sync one batch of WAL records, in seconds";
const COMMIT: &str = "Duration of one write to the storage engine, in seconds";
