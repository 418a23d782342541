//! Malformed, oversized and slow requests get their status and a closed connection, and reach no service.

use std::io::Write;

use axum::body::Body;
use hyper::Request;

use super::client::{block_on, http2};
use super::setup::{Setup, until};

const POST: &str = "POST / HTTP/1.1\r\nHost: web\r\n";

#[test]
fn ambiguous_and_oversized_requests_never_reach_a_service() {
    let setup = Setup::new();
    let backend = setup.backend("a", "");
    setup.route("max_body = '1KiB'");
    let gateway = setup.gateway("");
    let with = |headers: &str| format!("{POST}{headers}\r\n\r\n0\r\n\r\n");
    let chunked =
        |body: &str| format!("{POST}Transfer-Encoding: chunked\r\n\r\n{body}\r\n0\r\n\r\n");
    let get = |target: &str| format!("GET {target} HTTP/1.1\r\nHost: web\r\n\r\n");
    let cases = [
        (400, with("Content-Length: 5\r\nTransfer-Encoding: chunked")),
        (400, with("Transfer-Encoding: chunked\r\nContent-Length: 5")),
        (400, with("Content-Length: 5\r\nContent-Length: 5")),
        (400, with("Content-Length: 5\r\nContent-Length: 4")),
        (400, with("Content-Length: +5")),
        (400, with("Content-Length: 5, 5")),
        (400, with("Content-Length : 5")),
        (400, with("Transfer-Encoding: gzip, chunked")),
        (400, with("Transfer-Encoding: chunked\r\nTransfer-Encoding: chunked")),
        (400, with("Transfer-Encoding: identity")),
        (400, with("Transfer-Encoding:\r\n chunked")),
        (400, with("X: a\0b")),
        (400, with("X: a\rb")),
        (400, with("Host: other")),
        (400, chunked("zz\r\na")),
        (400, chunked("10000000000000001\r\na")),
        (400, chunked("1\r\nab")),
        (400, chunked("1;a\nb\r\na")),
        (400, "GET / HTTP/1.1\r\n\r\n".into()),
        (400, "GET / HTTP/1.1\r\nHost: a@web\r\n\r\n".into()),
        (400, get("http://other/")),
        (400, get("/public/%2e%2e/admin")),
        (413, with("Content-Length: 1025")),
        (413, chunked(&format!("401\r\n{}", "x".repeat(1_025)))),
        (414, get(&"/x".repeat(20_000))),
        (431, with(&format!("X: {}", "x".repeat(70_000)))),
        (431, with(&"X: 1\r\n".repeat(500))),
        (501, "CONNECT web:80 HTTP/1.1\r\nHost: web:80\r\n\r\n".into()),
    ];
    for (number, (status, request)) in cases.iter().enumerate() {
        let mut connection = gateway.connect();
        connection.write([get("/before"), request.clone(), get("/after")].concat());
        let outcome = (connection.reply().status, connection.reply().status, connection.rest());
        assert_eq!(outcome, (200, *status, String::new()), "{request:.100}");
        assert_eq!(backend.requests(), number + 1, "{request:.100}");
    }
    block_on(async {
        let mut sender = http2(&gateway.address).await;
        let mut send = |name, value: &str| {
            sender.send_request(
                Request::post("http://web/").header(name, value).body(Body::from("ab")).unwrap(),
            )
        };
        assert_eq!(send("host", "other").await.unwrap().status(), 400);
        assert!(!send("content-length", "5").await.is_ok_and(|response| response.status() != 400));
        assert_eq!(send("x", &"0".repeat(66_000)).await.unwrap().status(), 431);
    });
    assert_eq!(backend.requests(), cases.len());
    assert_eq!(
        gateway.request("GET /", &format!("Cookie: {}", "x".repeat(60_000)), "").status,
        200
    );
}

#[test]
fn slow_senders_are_closed_and_idle_clients_are_not() {
    let setup = Setup::new();
    let backend = setup.backend("a", "--tag gateway");
    let gateway = setup.gateway("--header-timeout 5s");
    let mut idle = gateway.connect();
    assert_eq!(idle.send("GET /", "", "").reply().status, 200);
    let [mut silent, mut head, mut body, mut preface] = [(); 4].map(|()| gateway.connect());
    head.write(format!("{POST}X: "));
    body.write(format!("{POST}Content-Length: 10\r\n\r\nab"));
    preface.write("PRI * HTTP/2.0\r\n");
    until("the timeout", || {
        head.write("x");
        gateway.metric("malformed_requests_total") == 1
    });
    for mut slow in [head, body] {
        assert_eq!((slow.reply().status, slow.rest()), (408, String::new()));
    }
    assert_eq!(silent.rest(), "");
    std::io::copy(&mut preface.0, &mut std::io::sink()).unwrap();
    assert_eq!(backend.requests(), 1);
    assert_eq!(idle.send("GET /", "", "").reply().status, 200);
}

#[test]
fn endless_headers_and_unread_responses_take_bounded_memory() {
    let setup = Setup::new();
    let _backend = setup.backend("a", "");
    setup.route("idle_timeout = '1s'\ntimeout = '5s'\nmax_body = '1MiB'");
    let gateway = setup.gateway("");
    let (before, megabyte) = (gateway.process.resident_bytes(), "x".repeat(1 << 20));
    let is_bounded = || gateway.process.resident_bytes() < before + (64 << 20);
    let mut unread = gateway.connect();
    unread.send("GET /endless", "", "");
    for (start, status) in [("X: ", 431), ("Transfer-Encoding: chunked\r\n\r\nfffffff\r\n", 413)] {
        let mut endless = gateway.connect();
        endless.write([POST, start].concat());
        let mut sender = endless.0.get_ref().try_clone().unwrap();
        std::thread::scope(|scope| {
            scope.spawn(|| (0..128).try_for_each(|_| sender.write_all(megabyte.as_bytes())));
            assert_eq!(endless.reply().status, status);
        });
        assert!(is_bounded());
    }
    until("the stalled client to be closed", || {
        assert!(is_bounded());
        gateway.metric("connections") == 0
    });
}
