//! What etcd's dashboards and alert rules read is there, of the same type and with the same labels.
// Helpers beside the tests may unwrap, too.

use std::net::TcpListener;
use std::time::Duration;

use crate::common::{PATIENCE, get, http_get, kv_client, put, try_put};
use synod_server::{Server, ServerOptions};

/// Name, type, labels.
const READ_BY_DASHBOARDS_AND_ALERTS: [(&str, &str, &[&str]); 19] = [
    ("etcd_disk_backend_commit_duration_seconds", "histogram", &["le"]),
    ("etcd_disk_wal_fsync_duration_seconds", "histogram", &["le"]),
    ("etcd_mvcc_db_total_size_in_bytes", "gauge", &[]),
    ("etcd_mvcc_db_total_size_in_use_in_bytes", "gauge", &[]),
    ("etcd_network_client_grpc_received_bytes", "counter", &[]),
    ("etcd_network_client_grpc_sent_bytes", "counter", &[]),
    ("etcd_network_peer_received_bytes", "counter", &["From"]),
    ("etcd_network_peer_round_trip_time_seconds", "histogram", &["To"]),
    ("etcd_network_peer_sent_bytes", "counter", &["To"]),
    ("etcd_network_peer_sent_failures", "counter", &["To"]),
    ("etcd_server_has_leader", "gauge", &[]),
    ("etcd_server_leader_changes_seen", "counter", &[]),
    ("etcd_server_proposals_applied_total", "gauge", &[]),
    ("etcd_server_proposals_committed_total", "gauge", &[]),
    ("etcd_server_proposals_failed", "counter", &[]),
    ("etcd_server_proposals_pending", "gauge", &[]),
    ("etcd_server_quota_backend_bytes", "gauge", &[]),
    ("grpc_server_handled", "counter", &["grpc_type", "grpc_service", "grpc_method", "grpc_code"]),
    ("grpc_server_started", "counter", &["grpc_type", "grpc_service", "grpc_method"]),
];

#[tokio::test]
async fn every_name_that_etcds_dashboards_and_alerts_read_is_there() {
    let folders = [tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap()];
    let [first, second, metrics] = free_ports();
    let members = [("n1", first), ("n2", second)];
    let starting: Vec<_> = members
        .iter()
        .zip(&folders)
        .map(|((name, peer), folder)| {
            let mut options = ServerOptions::new(folder.path(), *name);
            options.listen_peer = vec![peer.clone()];
            options.initial_cluster =
                members.iter().map(|(name, peer)| ((*name).to_owned(), peer.clone())).collect();
            if *name == "n1" {
                options.listen_metrics = vec![format!("http://{metrics}")];
            }
            std::thread::spawn(move || Server::start(options))
        })
        .collect();
    let servers: Vec<Server> = starting.into_iter().map(|s| s.join().unwrap().unwrap()).collect();
    assert!(servers.iter().all(|server| server.wait_ready(PATIENCE)));
    let mut kv = kv_client(&servers[0]).await;
    put(&mut kv, "a", "1").await;
    get(&mut kv, "a").await;
    assert!(try_put(&mut kv, "", "1").await.is_err());

    let at = metrics.parse().unwrap();
    let text = loop {
        let (status, text) = http_get(at, "/metrics").await;
        assert_eq!(status, 200);
        let beats = "etcd_network_peer_round_trip_time_seconds_count";
        // Only a leader's heartbeats are answered; without them it is the other one.
        let leads = text.contains("\netcd_server_is_leader 1\n");
        if !leads || text.lines().any(|l| l.starts_with(beats) && !l.ends_with(" 0")) {
            break text;
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    };
    for (name, kind, labels) in READ_BY_DASHBOARDS_AND_ALERTS {
        let suffix = if kind == "counter" { "_total" } else { "" };
        let type_line = format!("# TYPE {name}{suffix} {kind}\n");
        assert!(text.contains(&type_line), "{type_line} is not in\n{text}");
        let samples: Vec<&str> = text.lines().filter(|line| line.starts_with(name)).collect();
        for label in labels {
            let is_there = samples.iter().any(|line| line.contains(&format!("{label}=\"")));
            assert!(is_there, "{name} has no label {label}: {samples:?}");
        }
    }
    let method = r#"{grpc_type="unary",grpc_service="etcdserverpb.KV",grpc_method="Put""#;
    for line in [
        "etcd_server_has_leader 1".to_owned(),
        "etcd_server_proposals_pending 0".to_owned(),
        format!("grpc_server_started_total{method}}} 2"),
        format!("grpc_server_handled_total{method},grpc_code=\"OK\"}} 1"),
        format!("grpc_server_handled_total{method},grpc_code=\"InvalidArgument\"}} 1"),
    ] {
        assert!(text.lines().any(|l| l == line), "{line} is not in\n{text}");
    }
    assert_eq!(http_get(at, "/health").await.0, 200);
    assert_eq!(http_get(at, "/jobs").await.0, 404, "this port has nothing else");
}

/// Addresses that were free a moment ago.
fn free_ports<const N: usize>() -> [String; N] {
    let sockets = [(); N].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
    sockets.map(|socket| socket.local_addr().unwrap().to_string())
}
