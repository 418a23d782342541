//! Large Redis commands, replies and messages.

use synod_resp::Reply;
use synod_testkit::redis::large_value;

use super::*;

#[test]
fn stalled_readers_and_writers_stay_within_the_budget() {
    let mut nodes = Nodes::start_with(1, BUDGET);
    let (address, value) = (nodes.address(0), large_value(5));
    assert_eq!(nodes.client(0).call_until_executed(&[&b"set"[..], b"k", &value]), Reply::OK);
    check_stalled_clients(&mut nodes.nodes[0], &address, b"get k\r\nget k\r\n");
    assert!(
        nodes.client(0).call_until_executed(&["get", "k"]) == Reply::Bulk(value.clone().into())
    );
    let half_sent = [&b"*3\r\n$3\r\nset\r\n$1\r\nk\r\n$9000000\r\n"[..], &value].concat();
    check_stalled_clients(&mut nodes.nodes[0], &address, &half_sent);
}

#[test]
fn clients_that_together_or_alone_exceed_the_share_take_turns() {
    let nodes = Nodes::start_with(1, &["--memory-budget", "64MiB"]);
    std::thread::scope(|threads| {
        for (key, mebibytes) in [20, 5, 5, 5, 5, 5, 1, 1].into_iter().enumerate() {
            let mut client = nodes.client(0);
            threads.spawn(move || {
                let (key, value) = (key.to_string(), large_value(mebibytes));
                assert_eq!(
                    client.call_until_executed(&[b"set", key.as_bytes(), &value]),
                    Reply::OK
                );
                assert!(client.call_until_executed(&["get", &key]) == Reply::Bulk(value.into()));
            });
        }
    });
    assert!(metric(&nodes.nodes[0], "synod_memory_waits_total") > 0);
}

#[test]
fn subscribers_that_do_not_read_are_disconnected_and_one_that_reads_gets_everything() {
    let nodes = Nodes::start_with(1, BUDGET);
    let mut subscribers = [(); 20].map(|()| nodes.client(0));
    subscribers.iter_mut().for_each(|client| talk(client, "subscribe c -> subscribe c 1"));
    let (mut publisher, text) = (nodes.client(0), "x".repeat(50_000));
    // Half of what a single subscriber may fall behind.
    for _ in 0..320 {
        publisher.call(&["publish", "c", &text]);
        assert!(synod_testkit::redis::text(&subscribers[0].receive()).ends_with(&text));
    }
    let node = &nodes.nodes[0];
    assert!(metric(node, "synod_memory_evictions_total") > 0 && metric(node, USED) < 64 << 20);
}

#[test]
fn a_transaction_that_does_not_fit_is_aborted_and_its_connection_stays() {
    let nodes = Nodes::start_with(1, &["--memory-budget", "64MiB"]);
    let (mut clients, value) = ([(); 5].map(|()| nodes.client(0)), "x".repeat(30_000));
    clients.iter_mut().for_each(|client| talk(client, "multi -> OK"));
    let mut turns = (0..5).cycle().take(1000);
    let refused =
        turns.find(|at| clients[*at].call(&["set", "k", &value]) != Reply::status("QUEUED"));
    let reply = clients[refused.expect("30 MB do not fit")].call(&["exec"]);
    assert!(synod_testkit::redis::text(&reply).contains("EXECABORT"), "{reply:?}");
}
