//! Certificates that expire, in the metrics, the default alerts and `synod doctor`.

use std::fs;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use synod_testkit::certificates::Authority;
use synod_testkit::cluster::Cluster;
use synod_testkit::process::Process;
use synod_testkit::{http, synod};

use super::operator::Operator;

#[test]
fn a_peer_certificate_is_reported_until_it_and_its_key_are_replaced() {
    let folder = tempfile::tempdir().unwrap();
    let authority = Authority::new("ca", folder.path());
    let end = SystemTime::now() + Duration::from_hours(1);
    let peer = authority.sign_until("peer", &["127.0.0.1"], end);
    let flags =
        ["--peer-cert", &peer.certificate, "--peer-key", &peer.key, "--peer-ca", &authority.file];
    let cluster = Cluster::start_with(1, &flags);
    let at = Operator(cluster.endpoints());
    assert!(!at.until("doctor", 1, &["`peer` of n1 expires at"]).contains("peer-ca"));
    let (_, metrics) = http::get(&at.0, "/metrics").unwrap();
    let seconds = end.duration_since(UNIX_EPOCH).unwrap().as_secs();
    assert!(metrics.contains(&format!("timestamp_seconds{{certificate=\"peer\"}} {seconds}\n")));
    assert!(metrics.contains("{certificate=\"peer-ca\",status=\"valid\"} 1\n"));
    at.board("the alert", |board| board.firing().any(|one| one.name == "certificate-expiry"));

    authority.sign_until("peer", &["127.0.0.1"], end - Duration::from_hours(2));
    at.until("doctor", 1, &["`peer` of n1 expired at"]);
    let next = authority.sign("next", &["127.0.0.1"]);
    fs::rename(&next.certificate, &peer.certificate).unwrap();
    at.until("doctor", 1, &["`peer` of n1 cannot be loaded"]);
    fs::rename(&next.key, &peer.key).unwrap();
    at.until("doctor", 0, &["No problems found"]);
}

#[test]
fn the_certificate_of_a_standalone_gateway_is_reported_by_the_cluster() {
    let cluster = Cluster::start(1);
    let at = Operator(cluster.endpoints());
    at.insist("alerts rules create member down");
    let end = SystemTime::now() + Duration::from_hours(1);
    let site = Authority::new("ca", cluster.folder()).sign_until("site", &["127.0.0.1"], end);
    let mut gateway = synod(&["gateway", "--name=edge", "--listen=127.0.0.1:0"]);
    gateway.args(["--endpoints", &at.0, "--tls-cert", &site.certificate, "--tls-key", &site.key]);
    let _gateway = Process::start("gateway", &mut gateway, cluster.folder());
    at.until("doctor", 1, &["On the gateway edge, the certificate `server` expires at"]);
    at.board("the alert", |all| all.firing().any(|one| one.name == "gateway-certificate-expiry"));
}
