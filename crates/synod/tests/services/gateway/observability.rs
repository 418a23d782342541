//! The access log, metrics, status and console, of a gateway inside a node.

use serde_json::{Value, json};
use synod_testkit::cluster::Cluster;
use synod_testkit::port::Ports;
use synod_testkit::web_client::WebClient;
use synod_testkit::{TIMEOUT, http, wait_for};

use super::client::Connection;
use super::setup::{Setup, assert_contains, until};

#[test]
fn a_gateway_in_a_node_reports_each_route() {
    let (ports, logs) = (Ports::claim(2), tempfile::tempdir().unwrap());
    let (address, tcp, log) = (ports.address(0), ports.address(1), logs.path().join("access.log"));
    let flags = [
        "--listen-gateway",
        &address,
        "--listen-gateway-tcp",
        &tcp,
        "--gateway-access-log",
        log.to_str().unwrap(),
    ];
    let mut setup = Setup(Cluster::start_with(1, &flags));
    let backend = setup.backend("a", "");
    until("its status", || setup.run("gateway status").contains(&address));
    setup.apply(&format!(
        "route = [{{ name = 'shop', headers.user-agent = '<b>\"', service = 'web' }},
                  {{ name = 'raw', tcp_port = {}, service = 'web' }}]",
        ports.number(1)
    ));
    let send = |address| {
        Connection::open(address)
            .send("POST /a?secret", "User-Agent: <b>\"\nTraceparent: t", "body")
            .reply()
    };
    let take_entry = |fields: &[&str]| {
        let line = wait_for("a line", TIMEOUT, || {
            std::fs::read_to_string(&log).ok().filter(|text| text.ends_with('\n'))
        });
        std::fs::rename(&log, logs.path().join("rotated")).unwrap();
        let entry: Value = serde_json::from_str(&line).unwrap();
        Value::from_iter(fields.iter().map(|field| entry[field].clone()))
    };
    send(&address);
    assert_eq!(
        take_entry(&[
            "route",
            "instance",
            "path",
            "status",
            "response_bytes",
            "user_agent",
            "traceparent"
        ]),
        json!(["shop", "a", "/a", 200, 4, "<b>\"", "t"])
    );
    assert_eq!(send(&tcp).body, "body");
    assert_eq!(take_entry(&["route", "protocol"]), json!(["raw", "TCP"]));
    backend.set_status(500);
    send(&address);
    assert_eq!(take_entry(&["status"]), json!([500]));

    let (_, metrics) = http::get(&setup.0.endpoints(), "/metrics").unwrap();
    for series in [
        "requests_total{route=\"shop\",code=\"2xx\"} 1",
        "errors_total{route=\"shop\"} 1",
        "request_duration_seconds_count{route=\"shop\"} 2",
    ] {
        assert_contains(&metrics, &format!("\nsynod_gateway_{series}\n"));
    }
    let console = WebClient::at(&setup.0.endpoints());
    until("a latency", || {
        send(&address);
        console.get("/console/gateway").html.contains(" ms<")
            && setup.run("gateway status").contains(" ms")
    });
    console.get("/").follow("Gateway").assert_contains("version 1").row("shop").assert_lacks("<b>");
    assert!(setup.0.nodes[0].process().interrupt().success());
}
