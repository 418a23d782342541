//! What `/metrics` shows. Counted where things happen, without a lookup per event: every labelled
//! metric is made once and kept.

mod calls;
mod etcd;
mod format;
mod status;
mod threads;

use std::fmt;
use std::time::Duration;

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::Registry;
use synod_base::ConsensusProtocol;
use synod_base::thread_times::ThreadTimes;
use synod_base::version::{BUILD_METRIC, Build, CLUSTER_FORMAT_METRIC};
use synod_net::metrics::AddMetric;
use synod_node::{Header, Member, NodeStatus};
use synod_protocol::{ApiMetrics, MetricRegistry};

use crate::node_loop::RequestKind;
pub(crate) use calls::CallMetrics;
pub(crate) use etcd::{EtcdMetrics, PeerMetrics};
pub(crate) use format::Format;
use status::StatusGauges;
use threads::ThreadMetrics;

/// All metrics of one server.
pub(crate) struct Metrics {
    /// Changed while a server starts, then only read.
    pub(crate) registry: MetricRegistry,
    requests: Vec<RequestMetrics>,
    /// One log write: append and sync.
    pub(crate) log_write_seconds: Histogram,
    /// Records of the log, by the write that carried them: how well group commit groups.
    pub(crate) log_records: Counter,
    /// Turns of the node's loop.
    pub(crate) turns: Counter,
    /// Requests that went to the node to be replicated.
    pub(crate) proposals: Counter,
    /// Frames from peers.
    pub(crate) peer_frames_received: Counter,
    /// Frames to peers.
    pub(crate) peer_frames_sent: Counter,
    /// Frames to peers that found no room or no connection.
    pub(crate) peer_frames_dropped: Counter,
    /// The evidence on which fast failover acts.
    pub(crate) peer_refusals: Counter,
    peer_failures: Family<[(&'static str, String); 1], Counter>,
    /// Times that this node saw another leader than before.
    pub(crate) leader_changes: Counter,
    /// Client connections now.
    pub(crate) connections: Gauge,
    /// Client connections turned away because there were too many.
    pub(crate) connections_refused: Counter,
    /// Requests that wait for their answer.
    pub(crate) requests_waiting: Gauge,
    /// Watch streams now.
    pub(crate) watch_streams: Gauge,
    /// 1 for the protocol that the coordination group runs, and 0 for the other.
    consensus: [(ConsensusProtocol, Gauge); 2],
    /// By the names of etcd.
    pub(crate) etcd: EtcdMetrics,
    /// Calls of gRPC, by the names of Go's servers.
    pub(crate) calls: CallMetrics,
    pub(crate) apis: ApiMetrics,
    gauges: StatusGauges,
    memory_bytes: Gauge,
    pub(crate) cluster_format: Gauge,
}

/// One kind of request.
#[derive(Clone)]
struct RequestMetrics {
    seconds: Histogram,
    failed: Counter,
}

type Labels = [(&'static str, &'static str); 1];

impl Metrics {
    /// All at zero. The metrics of threads are those of the node whose thread calls this.
    pub(crate) fn new() -> Self {
        let mut registry = Registry::default();
        let seconds =
            Family::<Labels, Histogram>::new_with_constructor(|| Histogram::new(LATENCIES));
        let failed: Family<Labels, Counter> =
            registry.add("synod_requests_failed", "Requests that returned an error");
        registry.register(
            "synod_request_seconds",
            "Time from when the node queues a request until it responds, in seconds, by kind of \
             request",
            seconds.clone(),
        );
        let requests = RequestKind::ALL
            .iter()
            .map(|kind| [("kind", kind.name())])
            .map(|label| RequestMetrics {
                seconds: seconds.get_or_create(&label).clone(),
                failed: failed.get_or_create(&label).clone(),
            })
            .collect();
        let log_write_seconds = Histogram::new(LATENCIES);
        registry.register(
            "synod_log_write_seconds",
            "Time to append and sync one batch of WAL records, in seconds",
            log_write_seconds.clone(),
        );
        let leader_changes = registry.add("synod_leader_changes", "Leader changes seen");
        let protocols: Family<Labels, Gauge> = registry.add(
            "synod_consensus_protocol",
            "1 for the consensus protocol that this node runs in the coordination group",
        );
        let consensus = ConsensusProtocol::ALL
            .map(|own| (own, protocols.get_or_create(&[("protocol", own.name())]).clone()));
        let builds: Family<[(&str, String); 3], Gauge> = registry
            .add(BUILD_METRIC, "1, with this node's version, commit and newest supported format");
        let Build { version, commit, format } = Build::current();
        let labels = [("version", version), ("commit", commit), ("format", format.to_string())];
        builds.get_or_create(&labels).set(1);
        let etcd = EtcdMetrics::register(&mut registry, &leader_changes);
        let apis = ApiMetrics::default();
        registry.register_collector(Box::new(apis.clone()));
        if let Some(times) = ThreadTimes::current() {
            registry.register_collector(Box::new(ThreadMetrics::new(times)));
        }
        let calls = CallMetrics::register(&mut registry, &apis.counters("etcd"));
        Metrics {
            requests,
            log_write_seconds,
            log_records: registry
                .add("synod_log_records", "Records written to the write-ahead log (WAL)"),
            turns: registry.add("synod_loop_turns", "Iterations of the node's event loop"),
            proposals: registry.add("synod_proposals", "Requests that change state"),
            peer_frames_received: registry
                .add("synod_peer_frames_received", "Frames received from peers"),
            peer_frames_sent: registry.add("synod_peer_frames_sent", "Frames sent to peers"),
            peer_frames_dropped: registry.add(
                "synod_peer_frames_dropped",
                "Frames to peers that were dropped instead of queued for sending",
            ),
            peer_refusals: registry.add(
                "synod_peer_refusals",
                "Connections refused by a peer that was connected just before",
            ),
            peer_failures: registry.add(
                "synod_peer_connection_failures",
                "Connections to each member that failed or broke",
            ),
            leader_changes,
            connections: registry.add("synod_client_connections", "Open client connections"),
            connections_refused: registry.add(
                "synod_client_connections_refused",
                "Client connections refused because the connection limit was reached",
            ),
            requests_waiting: registry
                .add("synod_requests_waiting", "Requests waiting for a response"),
            watch_streams: registry.add("synod_watch_streams", "Open watch streams"),
            cluster_format: registry.add(
                CLUSTER_FORMAT_METRIC,
                "The format that the cluster uses; `synod upgrade finish` raises it",
            ),
            consensus,
            etcd,
            calls,
            apis,
            gauges: StatusGauges::register(&mut registry),
            memory_bytes: registry
                .add("process_resident_memory_bytes", "Resident memory size, in bytes"),
            registry: MetricRegistry::new(registry),
        }
    }

    /// The first call creates the member's series.
    pub(crate) fn peer_failures(&self, member: &Member) -> Counter {
        // The encoder does not escape labels.
        let is_plain = !member.name.is_empty() && !member.name.contains(['"', '\\', '\n']);
        let name = if is_plain { member.name.clone() } else { member.id.to_string() };
        self.peer_failures.get_or_create(&[("member", name)]).clone()
    }

    /// Registers further metrics.
    pub(crate) fn with<T>(&self, register: impl FnOnce(&mut Registry) -> T) -> T {
        self.registry.with(register)
    }

    pub(crate) fn set_consensus(&self, running: ConsensusProtocol) {
        for (protocol, gauge) in &self.consensus {
            gauge.set(i64::from(*protocol == running));
        }
    }

    /// A request was answered.
    pub(crate) fn answered(&self, kind: RequestKind, took: Duration, failed: bool) {
        let metrics = &self.requests[kind as usize];
        metrics.seconds.observe(took.as_secs_f64());
        if failed {
            metrics.failed.inc();
        }
    }

    /// The OpenMetrics text format, with the node as it is now.
    pub(crate) fn render(&self, node: Option<(&Header, &NodeStatus)>) -> String {
        if let Some((header, status)) = node {
            self.gauges.set(header, status);
        }
        if let Some(bytes) = resident_memory_bytes() {
            self.memory_bytes.set(bytes);
        }
        let mut text = String::new();
        self.registry
            .with(|registry| prometheus_client::encoding::text::encode(&mut text, registry))
            .expect("writing to a string does not fail");
        text
    }
}

impl fmt::Debug for Metrics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Metrics").finish_non_exhaustive()
    }
}

/// Memory of this process, where the operating system tells.
fn resident_memory_bytes() -> Option<i64> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"))?;
    let kib: i64 = line.trim().strip_suffix("kB")?.trim().parse().ok()?;
    Some(kib * 1024)
}

/// Upper bounds in seconds, from a fast sync to a hopeless wait.
const LATENCIES: [f64; 14] =
    [0.0001, 0.0002, 0.0005, 0.001, 0.002, 0.005, 0.01, 0.02, 0.05, 0.1, 0.25, 1.0, 2.5, 10.0];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_text_holds_what_was_counted() {
        let metrics = Metrics::new();
        metrics.answered(RequestKind::Put, Duration::from_micros(150), false);
        metrics.answered(RequestKind::Put, Duration::from_micros(150), true);
        let header = Header { revision: synod_base::Revision(41), ..Header::default() };
        let text = metrics.render(Some((&header, &status())));
        for line in [
            "synod_request_seconds_count{kind=\"put\"} 2",
            "synod_requests_failed_total{kind=\"put\"} 1",
            "synod_request_seconds_bucket{le=\"0.0002\",kind=\"put\"} 2",
            "synod_revision 41",
            "synod_keys 7",
            "synod_disk_bytes 9",
            "synod_has_leader 0",
        ] {
            assert!(text.lines().any(|l| l == line), "{line} is not in\n{text}");
        }
        assert!(text.contains("process_resident_memory_bytes "));
    }

    fn status() -> NodeStatus {
        NodeStatus {
            leader: synod_base::NodeId::NONE,
            term: synod_base::Term(1),
            commit_index: synod_base::LogIndex(1),
            applied_index: synod_base::LogIndex(1),
            is_learner: false,
            disk_bytes: 9,
            state_bytes: 1,
            stored_bytes: 1,
            quota_bytes: 100,
            quota_alarm: false,
            key_count: 7,
            compact_revision: synod_base::Revision(1),
            disk_full: false,
        }
    }
}
