//! A gateway in a node keeps to the node's memory budget.

use synod_testkit::cluster::Cluster;
use synod_testkit::port::Ports;

use super::client::Connection;
use super::setup::{Setup, until};

/// The gateway's bodies get 6.4 MiB.
fn start(address: &str) -> Setup {
    Setup(Cluster::start_with(1, &["--listen-gateway", address, "--memory-budget", "64MiB"]))
}

#[test]
fn slow_uploads_cost_what_has_arrived() {
    let ports = Ports::claim(1);
    let address = ports.address(0);
    let setup = start(&address);
    let _backend = setup.backend("a", "");
    setup.route("buffer_requests = true");
    let connect = || Connection::open(&address);
    until("the route", || connect().send("GET /", "", "").reply().status == 200);
    let (head, body) =
        ("PUT / HTTP/1.1\r\nHost: web\r\nContent-Length: 300000\r\n\r\n", "x".repeat(300_000));
    let begin = |sent_bytes: usize| {
        let mut client = connect();
        client.write([head, &body[..sent_bytes]].concat());
        assert_eq!(connect().send("POST /", "", "small").reply().body, "small");
        client
    };
    // The first size is kept in memory, and the second in a file.
    for sent_bytes in [20_000, 100_000] {
        for mut client in [sent_bytes; 100].map(begin) {
            assert!(client.write(&body[sent_bytes..]).reply().body == body, "{sent_bytes}");
        }
    }
    let _beyond_the_limit = [60_000; 150].map(begin);
    until("a refusal", || connect().write(head).reply().error() == (503, "out-of-memory"));
}

#[test]
fn unread_downloads_stop_further_large_transfers_but_not_small_ones() {
    let ports = Ports::claim(1);
    let address = ports.address(0);
    let setup = start(&address);
    let _backend = setup.backend("a", "");
    setup.route("http2 = true");
    let connect = || Connection::open(&address);
    until("the route", || connect().send("GET /", "", "").reply().status == 200);
    let mut unread = Vec::new();
    until("a download is refused", || {
        assert!(unread.len() < 200);
        let mut client = connect();
        let reply = client.send("GET /endless", "", "").head();
        unread.push(client);
        reply.error() == (503, "out-of-memory")
    });
    assert_eq!(connect().send("POST /", "", "small").reply().body, "small");
    drop(unread);
    until("the memory is free", || connect().send("GET /endless", "", "").head().status == 200);
}
