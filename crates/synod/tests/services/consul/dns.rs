//! DNS, with `dig` and with packets that no resolver would send.

use std::net::UdpSocket;

use serde_json::json;

use super::agent::{has, start};
use synod_testkit::TIMEOUT;

#[test]
fn dig_finds_services_nodes_and_addresses() {
    if !has("dig") {
        return;
    }
    let (_cluster, [agent]) = start();
    let heavy =
        json!({"Address": "127.0.0.2", "Port": 80, "Tags": ["v1.0"], "Weights": {"Passing": 9}});
    agent.register("Web", "a", heavy);
    agent.register("Web", "b", json!({"Address": "::1", "Port": 81}));
    agent.register("Web", "ill", json!({"Address": "127.0.0.3", "Check": {"TTL": "10m"}}));
    agent.register("my.Greeter", "g", json!({"Address": "host.test", "Port": 5}));
    for (name, host) in [
        ("alias", "Far.node.consul"),
        ("ping", "pong.service.consul"),
        ("pong", "ping.service.consul"),
    ] {
        agent.register(name, name, json!({ "Address": host }));
    }
    let db = json!({"Service": "db", "Port": 7});
    agent.put("catalog/register", json!({"Node": "far", "Address": "127.0.0.4", "Service": db}));
    agent.put(
        "catalog/register",
        json!({"Node": "far", "Address": "127.0.0.5", "NodeMeta": {"k": "v"}}),
    );
    agent.read("catalog/services?consistent");
    for (question, answer) in [
        ("web.service.consul", "127.0.0.2"),
        ("+tcp +keepopen web.service.dc1.consul AAAA db.service.dc1.dc.consul", "::1 127.0.0.5"),
        ("v1.0.web.service.consul SRV", "1 9 80 7f000002.addr.dc1.consul."),
        ("7f000002.addr.dc1.consul", "127.0.0.2"),
        ("_db._tcp.consul SRV", "1 1 7 far.node.dc1.consul."),
        ("far.node.dc1.consul", "127.0.0.5"),
        ("far.node.consul TXT", "\"k=v\""),
        ("my.greeter.service.consul", "host.test."),
        ("ping.service.consul", "pong.service.consul. ping.service.consul."),
        ("consul.service.consul", "127.0.0.1"),
        ("-x 127.0.0.5", "far.node.dc1.consul."),
        ("-x ::1", "Web.service.dc1.consul."),
    ] {
        assert_eq!(agent.dig(&format!("+short {question}")), answer, "{question}");
    }
    agent.digs(
        "wEB.service.CONSUL SRV",
        &[";wEB.service.CONSUL.", ".addr.dc1.consul. 0 IN AAAA ::1"],
    );
    agent.digs("alias.service.consul", &["IN CNAME Far.", "Far.node.consul. 0 IN A 127.0.0.5"]);
    for absent in
        ["v2.web.service", "web.service.dc2", "_consul-nodes.service", "x.node", "x.query"]
    {
        agent.digs(&format!("{absent}.consul"), &["NXDOMAIN", "0 IN SOA"]);
    }
    for empty in ["db.service.consul AAAA", "service.consul"] {
        agent.digs(empty, &["NOERROR", "ANSWER: 0", "0 IN SOA"]);
    }
    agent.digs("host.test", &["REFUSED"]);
    agent.digs("+edns=1 +noednsneg web.service.consul", &["BADVERS"]);
}

#[test]
fn a_datagram_is_filled_as_far_as_offered_and_each_srv_record_has_its_address() {
    if !has("dig") {
        return;
    }
    let (_cluster, [agent]) = start();
    for n in 1..=100 {
        agent.register("web", &n.to_string(), json!({"Address": format!("127.0.1.{n}")}));
    }
    assert_eq!(agent.read("health/service/web?consistent").as_array().unwrap().len(), 100);
    agent.digs("+ignore +noedns web.service.consul", &["flags: qr aa rd;", "ANSWER: 29,"]);
    agent.digs("+ignore +bufsize=4096 web.service.consul", &["(UDP)", "ANSWER: 100,"]);
    let srv = |bytes| format!("+ignore +bufsize={bytes} web.service.consul SRV");
    agent.digs(&srv(1232), &[" tc ", "ANSWER: 19,", "ADDITIONAL: 20"]);
    agent.digs(&srv(8192), &["flags: qr aa rd;", "(UDP)", "ANSWER: 100,", "ADDITIONAL: 101"]);
    agent.digs("web.service.consul SRV", &["(TCP)", "ANSWER: 100,", "ADDITIONAL: 101"]);
    assert_ne!(agent.dig("+short web.service.consul"), agent.dig("+short web.service.consul"));
}

#[test]
fn srv_targets_beyond_the_reach_of_compression_pointers_have_their_addresses() {
    if !has("dig") {
        return;
    }
    let (_cluster, [agent]) = start();
    for n in 1..=260 {
        agent.register("web", &n.to_string(), json!({"Address": format!("::{n:x}")}));
    }
    agent.read("catalog/services?consistent");
    let printed = agent.dig("+tcp +noall +additional web.service.consul SRV");
    for n in 1..=260 {
        assert!(printed.contains(&format!("{n:032x}.addr.dc1.consul. 0 IN AAAA ::{n:x}")), "{n}");
    }
}

#[test]
fn damaged_queries_get_an_answer_and_answers_get_none() {
    let (_cluster, [agent]) = start();
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    socket.connect(&agent.dns).unwrap();
    socket.set_read_timeout(Some(TIMEOUT)).unwrap();
    let code_for = |packet: &[u8]| {
        let mut answer = [0; 2048];
        socket.send(packet).unwrap();
        socket.recv(&mut answer).unwrap();
        assert_eq!(answer[..2], *b"id");
        answer[3] & 0xf
    };
    let good = *b"id\0\0\0\x01\0\0\0\0\0\x01\x06consul\x07service\x06consul\0\0\x21\0\x01\0\0\x29\x10\0\0\0\0\0\0\0";
    socket.send(b"short").unwrap();
    socket.send(&[b"no\x80", &good[3..]].concat()).unwrap();
    assert!((12..good.len()).all(|length| code_for(&good[..length]) == 1));
    assert_eq!(code_for(&[&good[..12], b"\xc0\x0c\0\x01\0\x01"].concat()), 1);
    for place in 3..good.len() {
        for byte in [0, 1, b'_', 63, 0xc0, 0xff] {
            code_for(&[&good[..place], &[byte], &good[place + 1..]].concat());
        }
    }
    assert_eq!(code_for(&good), 0);
}
