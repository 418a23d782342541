//! curl, h2load, grpc-go, and Python's WebSocket and Thrift libraries, through the gateway.

use std::process::Command;

use axum::body::Body;
use hyper::Request;
use hyper::ext::Protocol;
use hyper_util::rt::TokioIo;
use synod_testkit::TIMEOUT;
use synod_testkit::clients::{build_go, is_installed, python, required};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::client::{block_on, http2};
use super::setup::{Setup, assert_contains, curl, stdout, until};

#[test]
fn curl_and_h2load_use_every_http_version_on_one_port() {
    if !is_installed("curl") || !is_installed("h2load") {
        return;
    }
    let setup = Setup::new();
    let backend = setup.backend("a", "");
    setup.apply(
        "route = [{ name = 'h2', path = '/h2', service = 'web', http2 = true },
                  { name = 'h1', service = 'web' }]",
    );
    let (gateway, upload) = (setup.gateway(""), "line\n".repeat(400_000));
    for (flags, path) in [("--h1", ""), ("-m20", ""), ("--h1", "h2"), ("-m200", "h2")] {
        let url = format!("http://{}/{path}", gateway.address);
        let report = stdout(Command::new("h2load").args(["-n2000", "-c4", flags, &url]));
        assert_contains(&report, "2000 succeeded, 0 failed");
    }
    assert_eq!(backend.requests(), 8_000);
    setup.write("upload", &upload);
    for version in ["--http1.0", "--http1.1", "--http2", "--http2-prior-knowledge"] {
        let mut curl = curl(&format!("{version} --data-binary @upload {}", gateway.address));
        assert!(stdout(curl.current_dir(setup.0.folder())) == upload, "{version}");
    }
}

#[test]
fn the_interoperability_cases_of_grpc_go_pass() {
    let Some(interop) = required("grpc-go", build_go("github.com/cncf/xds/go", "xds-go/interop"))
    else {
        return;
    };
    let setup = Setup::new();
    let _server = setup.serve("interop", &mut Command::new(&interop));
    let gateway = setup.gateway("");
    assert_eq!(stdout(Command::new(&interop).arg(&gateway.address)), "14 cases passed\n");
    // Canceled calls have left nothing open.
    setup.run("services drain interop --wait");
}

#[test]
fn a_websocket_holds_up_a_drain_and_is_told_when_the_gateway_stops() {
    let script = || python("websockets", "python/gateway_websocket.py");
    let Some(mut server) = required("websockets", script()) else { return };
    let setup = Setup::new();
    let _server = setup.serve("chat", &mut server);
    let mut gateway = setup.gateway("--name edge");
    block_on(async {
        let request =
            Request::connect("http://chat/").extension(Protocol::from_static("websocket"));
        let request =
            request.header("sec-websocket-version", "13").header("sec-websocket-protocol", "echo");
        let mut sender = http2(&gateway.address).await;
        let response = sender.send_request(request.body(Body::empty()).unwrap()).await.unwrap();
        let mut socket = TokioIo::new(hyper::upgrade::on(response).await.unwrap());
        socket.write_all(b"\x81\x82\0\0\0\0hi").await.unwrap();
        assert_eq!(&socket.read_u32().await.unwrap().to_be_bytes(), b"\x81\x02hi");
    });
    let mut client = setup.start(script().unwrap().arg(gateway.ports.number(0).to_string()));
    client.wait_for_output(|printed| printed == "echoed\n");
    assert_contains(&setup.fail("services drain chat --wait=1s"), "gateway edge");
    assert!(gateway.process.interrupt().success());
    assert!(client.wait(TIMEOUT).success());
    assert_eq!(client.stdout(), "echoed\nclosed with 1001\n");
}

#[test]
fn a_thrift_client_reaches_the_live_instance_through_a_tcp_port() {
    let script = || python("thrift", "python/gateway_thrift.py");
    let Some(mut server) = required("thrift", script()) else { return };
    let setup = Setup::new();
    let _server = setup.serve("web", &mut server);
    let mut dead = setup.backend("dead", "--zone a");
    dead.crash();
    let gateway = setup.gateway("--zone a");
    let port = gateway.ports.number(2).to_string();
    setup.route(&format!("tcp_port = {port}"));
    until("the route", || gateway.metric("routes_version") == 1);
    assert_eq!(stdout(script().unwrap().arg(port)), "101 calls\n");
    assert_eq!(gateway.metric("retries_total{route=\"web\"}"), 1);
    setup.run("services drain web --wait");
}
