//! Requests reach a service through the mesh as they were sent, and retries do not multiply.

use std::io::{BufRead, BufReader, Write};
use std::net::{Shutdown, TcpListener, TcpStream};

use synod_testkit::port::Ports;

use super::backend::Backend;
use super::client::Connection;
use super::mesh_setup::assert_closes;
use super::setup::{Setup, until};

#[test]
fn only_the_proxy_next_to_a_failing_service_retries() {
    let (setup, app, ports) = (Setup::new(), Backend::start("a"), Ports::claim(2));
    setup.run("mesh allow * *");
    app.set_status(503);
    let _last = ["web", "web", "single"].map(|name| setup.callee(name, &app.address, ""));
    let _middle = [0, 1].map(|index| {
        let outbound = ports.address(index);
        let flags = format!("--outbound {outbound}");
        let service = serve(move |line, stream| {
            let status = Connection::open(&outbound).send("GET /", "", "").reply().status;
            if !line.contains("/abort") {
                let head = format!("HTTP/1.1 {status} No\r\nconnection: close\r\n\r\n");
                stream.get_mut().write_all(head.as_bytes()).unwrap();
            }
        });
        setup.callee("middle", &service, &flags)
    });
    let (shop, without_retries) = (setup.caller("shop", ""), setup.caller("shop", "--retries 0"));
    for (proxy, start, headers, expected) in [
        (&shop, "GET /", "Host: single", (503, 1)),
        (&shop, "GET /", "Host: web", (503, 2)),
        (&shop, "GET /", "Host: web\nReply-Synod-No-Retry: 1", (503, 1)),
        (&shop, "GET /", "Host: middle", (503, 2)),
        (&shop, "GET /abort", "Host: middle", (502, 2)),
        (&without_retries, "GET /", "Host: web", (503, 1)),
    ] {
        let before = app.requests();
        let reply = proxy.request(start, headers, "");
        assert_eq!((reply.status, app.requests() - before), expected, "{start} {headers}");
        assert_eq!(reply.header("synod-no-retry"), "");
    }
}

#[test]
fn only_the_last_route_of_a_chain_of_gateways_retries() {
    let setup = Setup::new();
    let (app, inner) = (setup.backend("a", ""), setup.gateway("--name inner"));
    app.set_status(503);
    let address = inner.address.clone();
    let middle = serve(move |_, stream| {
        let status = Connection::open(&address).send("GET /", "", "").reply().status;
        let head = format!("HTTP/1.1 {status} No\r\nconnection: close\r\n\r\n");
        stream.get_mut().write_all(head.as_bytes()).unwrap();
    });
    setup.apply(&format!(
        "[[route]]\nname = 'hop'\npath_prefix = '/hop'\nstrip_prefix = true\naddresses = ['{}']
        [[route]]\nname = 'middle'\npath = '/middle'\naddresses = ['{middle}']
        [[route]]\nname = 'web'\nservice = 'web'\ncircuit_breaker.failures = 0",
        inner.address
    ));
    let outer = setup.gateway("--name outer");
    for (gateway, path) in [(&inner, "/middle"), (&outer, "/hop"), (&outer, "/hop/hop/middle")] {
        let before = app.requests();
        assert_eq!((gateway.get(path).status, app.requests() - before), (503, 3), "{path}");
    }
}

#[test]
fn streams_paths_and_upgrades_arrive_as_they_were_sent() {
    let (setup, app) = (Setup::new(), Backend::start("a"));
    setup.run("mesh allow * *");
    let echo = serve(|_, stream| {
        let mut output = stream.get_ref().try_clone().unwrap();
        output.write_all(b"HTTP/1.1 101 OK\r\nupgrade: tcp\r\n\r\n").unwrap();
        // A denial may reset the connection.
        drop(std::io::copy(stream, &mut output));
    });
    let _callees = [setup.callee("web", &app.address, ""), setup.callee("echo", &echo, "")];
    let shop = setup.caller("shop", "");

    let mut upload = shop.connect();
    upload.write("POST / HTTP/1.1\r\nHost: web\r\nTransfer-Encoding: chunked\r\n\r\n1\r\na\r\n");
    until("the start of the upload", || app.requests() == 1);
    assert_eq!(upload.write("1\r\nb\r\n0\r\n\r\n").reply().body, "ab");
    for path in ["/docs/.%2Fsrc", "/a/../b", "/../a", "//a/..;/%2e"] {
        assert_eq!(shop.get(path).header("got"), format!("GET {path} HTTP/1.1"));
    }
    for (offer, passed) in [("SPDY/3.1", "SPDY/3.1"), ("tcp, H2C", ""), ("TLS/1.2", "")] {
        let reply = shop.request("GET /", &format!("Connection: upgrade\nUpgrade: {offer}"), "");
        assert_eq!((reply.status, reply.header("got-upgrade")), (200, passed));
    }

    let [mut finished, mut denied] = [(); 2].map(|()| {
        let (mut tunnel, headers) =
            (shop.connect(), "Host: echo\nConnection: upgrade\nUpgrade: a, tcp");
        let reply = tunnel.send("POST /", headers, "body").head();
        assert_eq!((reply.status, reply.header("upgrade")), (101, "tcp"));
        tunnel
    });
    finished.write("<raw>").0.get_ref().shutdown(Shutdown::Write).unwrap();
    assert_eq!(finished.rest(), "body<raw>");
    setup.run("mesh deny shop echo");
    assert_closes(&mut denied.0);
}

/// Starts a server that reads one request's head on each connection, and gives `answer` its first line.
fn serve(answer: impl Fn(&str, &mut BufReader<TcpStream>) + Clone + Send + 'static) -> String {
    let socket = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = socket.local_addr().unwrap().to_string();
    std::thread::spawn(move || {
        for stream in socket.incoming() {
            let (mut stream, answer) = (BufReader::new(stream.unwrap()), answer.clone());
            std::thread::spawn(move || {
                let lines = (&mut stream).lines().map_while(Result::ok);
                let head = Vec::from_iter(lines.take_while(|line| !line.is_empty()));
                if let Some(line) = head.first() {
                    answer(line, &mut stream);
                }
            });
        }
    });
    address
}
