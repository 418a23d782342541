//! A gateway in a node keeps to the node's memory budget.

use synod_testkit::cluster::Cluster;
use synod_testkit::port::Ports;

use super::client::Connection;
use super::setup::{Setup, until};

#[test]
fn unread_downloads_stop_further_large_transfers_but_not_small_ones() {
    let ports = Ports::claim(1);
    let address = ports.address(0);
    let setup =
        Setup(Cluster::start_with(1, &["--listen-gateway", &address, "--memory-budget", "64MiB"]));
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
