//! The metrics that etcd's dashboards and alert rules read, exported with etcd's names and labels.

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::Registry;
use synod_base::NodeId;
use synod_net::port::ClientBytes;
use synod_node::{Header, NodeStatus, Reply, RequestError};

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
    gauges: Gauges,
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

/// Read off the node when somebody looks.
#[derive(Default)]
struct Gauges {
    has_leader: Gauge,
    is_leader: Gauge,
    is_learner: Gauge,
    committed: Gauge,
    applied: Gauge,
    database_bytes: Gauge,
    database_bytes_in_use: Gauge,
    quota_bytes: Gauge,
    keys: Gauge,
}

impl EtcdMetrics {
    /// `leader_changes` is counted for ours, too.
    pub(crate) fn register(registry: &mut Registry, leader_changes: &Counter) -> Self {
        let metrics = EtcdMetrics {
            log_write_seconds: Histogram::new(exponential_buckets(0.001, 2.0, 14)),
            commit_seconds: Histogram::new(exponential_buckets(0.001, 2.0, 14)),
            proposals_pending: Gauge::default(),
            proposals_failed: Counter::default(),
            client_bytes: ClientBytes::default(),
            peers: PeerFamilies::register(registry),
            gauges: Gauges::register(registry),
        };
        let histograms = [
            ("etcd_disk_wal_fsync_duration_seconds", LOG_WRITE, &metrics.log_write_seconds),
            ("etcd_disk_backend_commit_duration_seconds", COMMIT, &metrics.commit_seconds),
        ];
        for (name, help, histogram) in histograms {
            registry.register(name, help, histogram.clone());
        }
        let counters = [
            ("etcd_server_leader_changes_seen", "Leader changes seen", leader_changes),
            ("etcd_server_proposals_failed", "Failed proposals", &metrics.proposals_failed),
            (
                "etcd_network_client_grpc_received_bytes",
                "Bytes received from clients",
                &metrics.client_bytes.received,
            ),
            (
                "etcd_network_client_grpc_sent_bytes",
                "Bytes sent to clients",
                &metrics.client_bytes.sent,
            ),
        ];
        for (name, help, counter) in counters {
            registry.register(name, help, counter.clone());
        }
        let pending = metrics.proposals_pending.clone();
        registry.register("etcd_server_proposals_pending", "Pending proposals", pending);
        metrics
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

    /// The node as it is now.
    pub(super) fn set(&self, header: &Header, status: &NodeStatus) {
        let number = |n: u64| i64::try_from(n).unwrap_or(i64::MAX);
        let gauges = &self.gauges;
        gauges.has_leader.set(i64::from(status.leader != NodeId::NONE));
        gauges.is_leader.set(i64::from(status.leader == header.member));
        gauges.is_learner.set(i64::from(status.is_learner));
        gauges.committed.set(number(status.commit_index.0));
        gauges.applied.set(number(status.applied_index.0));
        gauges.database_bytes.set(number(status.stored_bytes));
        gauges.database_bytes_in_use.set(number(status.stored_bytes));
        gauges.quota_bytes.set(number(status.quota_bytes));
        gauges.keys.set(number(status.key_count));
    }
}

impl PeerFamilies {
    fn register(registry: &mut Registry) -> Self {
        let round_trip: fn() -> Histogram = || Histogram::new(exponential_buckets(0.0001, 2.0, 16));
        let families = PeerFamilies {
            sent_bytes: Family::default(),
            received_bytes: Family::default(),
            sent_failures: Family::default(),
            round_trip_seconds: Family::new_with_constructor(round_trip),
        };
        let PeerFamilies { sent_bytes, received_bytes, sent_failures, round_trip_seconds } =
            &families;
        let mut counter = |name: &str, help: &str, family: &Family<Labels, Counter>| {
            registry.register(name, help, family.clone());
        };
        counter("etcd_network_peer_sent_bytes", "Bytes sent to a peer", sent_bytes);
        counter("etcd_network_peer_received_bytes", "Bytes received from a peer", received_bytes);
        counter("etcd_network_peer_sent_failures", "Failed sends to a peer", sent_failures);
        registry.register(
            "etcd_network_peer_round_trip_time_seconds",
            "Round-trip time of the leader's heartbeats to a peer, in seconds",
            round_trip_seconds.clone(),
        );
        families
    }
}

impl Gauges {
    fn register(registry: &mut Registry) -> Self {
        let gauges = Gauges::default();
        let all: [(&str, &str, &Gauge); 9] = [
            ("etcd_server_has_leader", "1 if a leader is known", &gauges.has_leader),
            ("etcd_server_is_leader", "1 if this node is the leader", &gauges.is_leader),
            ("etcd_server_is_learner", "1 if this node is a learner", &gauges.is_learner),
            (
                "etcd_server_proposals_committed_total",
                "Highest committed Raft log index",
                &gauges.committed,
            ),
            (
                "etcd_server_proposals_applied_total",
                "Highest applied Raft log index",
                &gauges.applied,
            ),
            ("etcd_mvcc_db_total_size_in_bytes", DATABASE, &gauges.database_bytes),
            ("etcd_mvcc_db_total_size_in_use_in_bytes", DATABASE, &gauges.database_bytes_in_use),
            ("etcd_server_quota_backend_bytes", QUOTA, &gauges.quota_bytes),
            ("etcd_debugging_mvcc_keys_total", "Current number of keys", &gauges.keys),
        ];
        for (name, help, gauge) in all {
            registry.register(name, help, gauge.clone());
        }
        gauges
    }
}

const LOG_WRITE: &str = "Time to append and sync one batch of WAL records, in seconds";
const COMMIT: &str = "Duration of one write to the storage engine, in seconds";
const DATABASE: &str =
    "Size of keys, values and their history as counted against the quota, in bytes";
const QUOTA: &str = "Storage limit in bytes: the quota, or what the disk has space for";
