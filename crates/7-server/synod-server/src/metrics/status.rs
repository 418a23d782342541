//! The gauges that are read from the node's status at each scrape, under our names and etcd's.

use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use synod_base::NodeId;
use synod_net::metrics::AddMetric;
use synod_node::{Header, NodeStatus};

pub(super) struct StatusGauges(Vec<(Gauge, Read)>);

type Read = fn(&Header, &NodeStatus) -> i64;

impl StatusGauges {
    pub fn register(registry: &mut Registry) -> Self {
        Self(GAUGES.iter().map(|(name, help, read)| (registry.add(name, help), *read)).collect())
    }

    pub fn set(&self, header: &Header, status: &NodeStatus) {
        for (gauge, read) in &self.0 {
            gauge.set(read(header, status));
        }
    }
}

fn number(n: u64) -> i64 {
    i64::try_from(n).unwrap_or(i64::MAX)
}

const GAUGES: &[(&str, &str, Read)] = &[
    ("synod_revision", "Current revision of the key-value store", |header, _| header.revision.0),
    ("synod_compact_revision", "Oldest revision that can still be read", |_, status| {
        status.compact_revision.0
    }),
    ("synod_term", "Current Raft term", |_, status| number(status.term.0)),
    ("synod_commit_index", "Highest committed Raft log index", |_, status| {
        number(status.commit_index.0)
    }),
    ("synod_applied_index", "Highest applied Raft log index", |_, status| {
        number(status.applied_index.0)
    }),
    ("synod_keys", "Current number of keys", |_, status| number(status.key_count)),
    (
        "synod_disk_bytes",
        "Disk space used by the stored state and the WAL, in bytes",
        |_, status| number(status.disk_bytes),
    ),
    ("synod_disk_full", "1 while writes are rejected because the disk is full", |_, status| {
        i64::from(status.disk_full)
    }),
    ("synod_has_leader", "1 if a leader is known", |_, status| {
        i64::from(status.leader != NodeId::NONE)
    }),
    ("synod_is_leader", "1 if this node is the leader", |header, status| {
        i64::from(status.leader == header.member)
    }),
    ("etcd_server_has_leader", "1 if a leader is known", |_, status| {
        i64::from(status.leader != NodeId::NONE)
    }),
    ("etcd_server_is_leader", "1 if this node is the leader", |header, status| {
        i64::from(status.leader == header.member)
    }),
    ("etcd_server_is_learner", "1 if this node is a learner", |_, status| {
        i64::from(status.is_learner)
    }),
    ("etcd_server_proposals_committed_total", "Highest committed Raft log index", |_, status| {
        number(status.commit_index.0)
    }),
    ("etcd_server_proposals_applied_total", "Highest applied Raft log index", |_, status| {
        number(status.applied_index.0)
    }),
    ("etcd_mvcc_db_total_size_in_bytes", DATABASE, |_, status| number(status.stored_bytes)),
    ("etcd_mvcc_db_total_size_in_use_in_bytes", DATABASE, |_, status| number(status.stored_bytes)),
    ("etcd_server_quota_backend_bytes", QUOTA, |_, status| number(status.quota_bytes)),
    ("etcd_debugging_mvcc_keys_total", "Current number of keys", |_, status| {
        number(status.key_count)
    }),
];

const DATABASE: &str =
    "Size of keys, values and their history as counted against the quota, in bytes";
const QUOTA: &str = "Storage limit in bytes: the quota, or what the disk has space for";
