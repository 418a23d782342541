//! Ranges, watches and request bodies on the client port.

use super::*;

/// A new HTTP/2 connection with one gRPC call. Its client never opens its window.
fn grpc_call(path: &str, message: &[u8]) -> Vec<u8> {
    let frame = |kind: u8, flags: u8, stream: u8, body: &[u8]| {
        [&(body.len() as u32).to_be_bytes()[1..], &[kind, flags, 0, 0, 0, stream], body].concat()
    };
    let fields = [
        (":method", "POST"),
        (":scheme", "http"),
        (":authority", "127.0.0.1"),
        (":path", path),
        ("content-type", "application/grpc"),
    ];
    let literal = |(name, value): (&str, &str)| {
        [&[0, name.len() as u8][..], name.as_bytes(), &[value.len() as u8], value.as_bytes()]
            .concat()
    };
    let (settings, headers) = (frame(4, 0, 0, &[]), frame(1, 4, 1, &fields.map(literal).concat()));
    let data = frame(0, 1, 1, &[&[0, 0, 0, 0, message.len() as u8][..], message].concat());
    [b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec(), settings, headers, data].concat()
}

/// Puts 900 kB under a key from `aaa` on.
fn put(address: &str, last_base64: char) -> Option<u16> {
    let body = format!(r#"{{"key":"YWF{last_base64}","value":"{}"}}"#, "eHl6".repeat(300_000));
    http::send(address, "POST", "/v3/kv/put", &body).map(|(status, _)| status)
}

#[test]
fn stalled_ranges_and_watches_stay_within_the_budget() {
    let mut cluster = Cluster::start_with(1, BUDGET);
    let (address, node) = (cluster.endpoints(), &mut cluster.nodes[0]);
    ('h'..='w').for_each(|last| assert_eq!(put(&address, last), Some(200)));
    let from_a_to_b = b"\x0a\x01a\x12\x01b";
    check_stalled_clients(node, &address, &grpc_call("/etcdserverpb.KV/Range", from_a_to_b));
    let from_revision_1 = [&b"\x0a\x08"[..], from_a_to_b, b"\x18\x01"].concat();
    check_stalled_clients(
        node,
        &address,
        &grpc_call("/etcdserverpb.Watch/Watch", &from_revision_1),
    );
    let (status, all) =
        http::send(&address, "POST", "/v3/kv/range", r#"{"key":"YQ==","range_end":"Yg=="}"#)
            .unwrap();
    assert_eq!((status, all.matches("mod_revision").count()), (200, 16));
}

#[test]
fn incomplete_bodies_get_large_requests_refused_until_they_are_evicted() {
    let cluster = Cluster::start_with(1, BUDGET);
    let (address, node) = (cluster.endpoints(), &cluster.nodes[0]);
    let head =
        format!("POST /v3/kv/put HTTP/1.1\r\nHost: {address}\r\nContent-Length: 9000000\r\n\r\n");
    let half_sent = head + &" ".repeat(4 << 20);
    let _clients = [(); 40].map(|()| {
        let mut stream = TcpStream::connect(&address).unwrap();
        drop(stream.write_all(half_sent.as_bytes()));
        stream
    });
    wait_for("a refusal", TIMEOUT, || {
        (metric(node, "synod_memory_refusals_total") > 0).then_some(())
    });
    assert!(metric(node, USED) < 42 << 20);
    run(node, &["put", "small", "value"]);
    let large = " ".repeat(8 << 20) + r#"{"key":"YQ=="}"#;
    wait_for("room", TIMEOUT, || {
        http::send(&address, "POST", "/v3/kv/put", &large).filter(|own| own.0 == 200)
    });
}

#[test]
fn large_read_transactions_are_refused_at_the_limit() {
    let mut cluster = Cluster::start_with(1, BUDGET);
    let (address, node) = (cluster.endpoints(), &mut cluster.nodes[0]);
    ('h'..='j').for_each(|last| assert_eq!(put(&address, last), Some(200)));
    let from_a_to_b = grpc_call("/etcdserverpb.KV/Txn", b"\x12\x08\x0a\x06\x0a\x01a\x12\x01b");
    let before = node.process().resident_bytes();
    let _clients = [(); CLIENTS].map(|()| stalled_client(&address, &from_a_to_b));
    wait_for("refusals", TIMEOUT, || {
        assert!(node.process().resident_bytes() < before + (160 << 20));
        (metric(node, "synod_memory_refusals_total") > 50).then_some(())
    });
}

#[test]
fn a_burst_of_stalled_json_watchers_stays_within_the_budget() {
    let mut cluster = Cluster::start_with(1, BUDGET);
    let (address, node) = (cluster.endpoints(), &mut cluster.nodes[0]);
    (0..8).for_each(|_| assert_eq!(put(&address, 'h'), Some(200)));
    let body = r#"{"create_request":{"key":"YWFh","start_revision":1}}"#;
    let request = format!(
        "POST /v3/watch HTTP/1.1\r\nHost: {address}\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    );
    let before = node.process().resident_bytes();
    let _clients = [(); CLIENTS].map(|()| stalled_client(&address, request.as_bytes()));
    wait_for("an eviction", 2 * TIMEOUT, || {
        let grown_mib = node.process().resident_bytes().saturating_sub(before) >> 20;
        assert!(grown_mib < 100, "the node has grown by {grown_mib} MiB");
        (metric(node, "synod_memory_evictions_total") > 0).then_some(())
    });
}
