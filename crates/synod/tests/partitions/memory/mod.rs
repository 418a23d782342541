//! The memory budget and the reserve of file descriptors, with many clients that stall.

mod etcd;
mod files;
mod kafka;
mod redis;
mod rows;
mod slow_senders;

use std::io::Write;
use std::net::TcpStream;
use std::time::Instant;

use synod_testkit::cluster::{Cluster, Node};
use synod_testkit::redis::{Client, Nodes, talk};
use synod_testkit::web_client::WebClient;
use synod_testkit::{TIMEOUT, http, refused, succeed, wait_for};

/// Connections get 26 MiB of it.
const BUDGET: &[&str] = &["--memory-budget", "128MiB"];
const CLIENTS: usize = 150;
const USED: &str = r#"synod_memory_used_bytes{use="connections"}"#;

fn metric(node: &Node, name: &str) -> u64 {
    let (_, all) = wait_for("the metrics", TIMEOUT, || http::get(&node.client(), "/metrics"));
    all.lines().find_map(|line| line.strip_prefix(name)?.trim().parse().ok()).expect(name)
}

fn run(node: &Node, arguments: &[&str]) -> String {
    succeed(&[arguments, &["--endpoints", &node.client(), "--timeout", "60s"]].concat())
}

/// Sends as much of the request as the socket takes, and reads nothing.
fn stalled_client(address: &str, request: &[u8]) -> TcpStream {
    let mut stream = TcpStream::connect(address).unwrap();
    stream.set_nonblocking(true).unwrap();
    drop(stream.write_all(request));
    stream
}

/// The node must stay small, serve locks, evict some of the clients, and free everything when they leave.
fn check_stalled_clients(node: &mut Node, address: &str, request: &[u8]) {
    let (before, evictions) =
        (node.process().resident_bytes(), metric(node, "synod_memory_evictions_total"));
    let mut clients = Vec::from_iter((0..CLIENTS).map(|_| stalled_client(address, request)));
    let started_at = Instant::now();
    wait_for("an eviction", TIMEOUT, || {
        // On a starved machine the first requests may all time out, and then hold no memory.
        let count = CLIENTS + started_at.elapsed().as_secs() as usize;
        clients.resize_with(count, || stalled_client(address, request));
        let grown_mib = node.process().resident_bytes().saturating_sub(before) >> 20;
        assert!(grown_mib < 160, "the node has grown by {grown_mib} MiB");
        (metric(node, "synod_memory_evictions_total") > evictions).then_some(())
    });
    succeed(&["lock", "--endpoints", &node.client(), "name", "--", "true"]);
    drop(clients);
    // The node first runs the requests that wait, which produce up to 1.5 GB of replies.
    wait_for("the memory to be freed", 5 * TIMEOUT, || {
        (metric(node, USED) < 1 << 20).then_some(())
    });
}

#[test]
fn the_metrics_and_the_console_show_the_budget() {
    let cluster = Cluster::start_with(1, &["--memory-budget", "500MB"]);
    let node = &cluster.nodes[0];
    assert_eq!(metric(node, "synod_memory_budget_bytes"), 500_000_000);
    assert_eq!(metric(node, r#"synod_memory_limit_bytes{use="connections"}"#), 100_000_000);
    WebClient::at(&node.client()).get("/console/nodes").assert_contains("Evicted connections");
    assert!(refused(&["server", "--memory-budget", "512"], 2).contains("at least 64MiB"));
}

#[test]
fn clients_leave_file_descriptors_for_storage_and_peers() {
    let mut nodes = Nodes::start(2);
    nodes.kill(0);
    nodes.nodes[0].wrapper =
        ["sh", "-c", r#"ulimit -n 256; exec "$@""#, "sh"].map(String::from).into();
    nodes.restart(0);
    let mut first = nodes.client(0);
    talk(&mut first, "set k 1 -> OK");
    let connect = |_| {
        let mut client = Client::connect(nodes.port(0));
        client.try_call(&["ping"]).ok().map(|_| client)
    };
    let served = Vec::from_iter((0..300).filter_map(connect));
    assert!((1..150).contains(&served.len()), "{} clients", served.len());
    assert_eq!(metric(&nodes.nodes[0], "synod_file_descriptors_exhausted"), 1);

    // The majority needs new peer connections, and the topic a new file, on the node that is full.
    nodes.kill(1);
    nodes.restart(1);
    run(&nodes.nodes[1], &["topics", "produce", "t", "record"]);
    talk(&mut first, "set k 2 -> OK");
    drop(served);
    wait_for("a new client", TIMEOUT, || http::get(&nodes.nodes[0].client(), "/health"));
}
