//! Retries, timeouts, ejection, the circuit breaker, drains and shutdown.

use std::collections::BTreeSet;
use std::time::Duration;

use axum::body::Body;
use http_body_util::BodyExt;
use hyper::Request;
use rustix::process::{Pid, Signal, kill_process};
use synod_testkit::{TIMEOUT, http};

use super::client::{block_on, grpc, http2};
use super::setup::{Setup, assert_contains, until};

#[test]
fn a_crash_fails_only_the_open_requests_that_cannot_be_repeated() {
    for flags in ["--tag gateway", "--tag gateway --tag http2"] {
        let setup = Setup::new();
        let (mut near, far) =
            (setup.backend("near", &format!("{flags} --zone a")), setup.backend("far", flags));
        far.release();
        let (gateway, unaware) = (setup.gateway("--zone a"), setup.gateway("--zone a"));
        let large = "x".repeat(200_000);
        let requests = [
            ("GET /hold", "", ""),
            ("PUT /hold", "", "body"),
            ("POST /hold", "Idempotency-Key: 1", "body"),
            ("POST /hold", "", "body"),
            ("PUT /hold", "", &large),
        ];
        let open = requests.map(|(start, headers, body)| {
            let mut connection = gateway.connect();
            connection.send(start, headers, body);
            connection
        });
        near.wait_for_held(5);
        near.crash();
        let replies = open.map(|mut connection| connection.reply());
        assert_eq!(replies.each_ref().map(|reply| reply.status), [200, 200, 200, 502, 502]);
        assert_eq!((&*replies[1].body, far.requests()), ("body", 3));
        // A refused connection is retried for every method and size.
        assert!(unaware.request("POST /", "", &large).body == large);
    }
}

#[test]
fn a_timeout_or_a_departed_client_cancels_the_request_at_the_instance() {
    let setup = Setup::new();
    let backend = setup.backend("a", "");
    setup.apply(
        "route = [{ name = 'head', host = 'head', service = 'web', timeout = '300ms' },
                  { name = 'idle', host = 'idle', service = 'web', idle_timeout = '3s' },
                  { name = 'web', service = 'web', timeout = '1h' }]",
    );
    let gateway = setup.gateway("");
    for start in ["GET /hold", "GET /stream"] {
        let mut leaving = gateway.connect();
        leaving.send(start, "", "");
        backend.wait_for_held(1);
        drop(leaving);
        backend.wait_for_held(0);
    }
    assert_eq!(gateway.request("GET /hold", "Host: head", "").error(), (504, "timeout"));
    let aborted = gateway.connect().send("GET /stream", "Host: idle", "").rest();
    assert!(aborted.ends_with("start\r\n"), "{aborted}");
    block_on(async {
        let mut sender = http2(&gateway.address).await;
        for (url, timeout) in
            [("http://web/hold", "300m"), ("http://web/stream", "300m"), ("http://head/hold", "1H")]
        {
            assert_eq!(grpc(&mut sender, url, timeout).await["grpc-status"], "4", "{url}");
        }
        backend.wait_for_held(0);
    });
}

#[test]
fn a_failing_instance_is_ejected_and_a_failing_service_opens_the_breaker() {
    let setup = Setup::new();
    let (bad, good) = (setup.backend("bad", "--zone a"), setup.backend("good", ""));
    setup.route(
        "outlier_ejection.duration = '1h'\ncircuit_breaker = { failures = 10, max_pending = 2 }",
    );
    let gateway = setup.gateway("--zone a");
    bad.set_status(503);
    assert_eq!(gateway.request("POST /", "", "").error(), (503, ""));
    assert!((0..30).all(|_| gateway.get("/").instance() == "good"));
    assert_eq!((bad.requests(), gateway.metric("retries_total{route=\"web\"}")), (5, 4));

    let mut held = [gateway.connect(), gateway.connect()];
    for connection in &mut held {
        connection.send("GET /hold", "", "");
    }
    good.wait_for_held(2);
    assert_eq!(gateway.get("/").error(), (503, "overloaded"));
    drop(held);

    good.set_status(503);
    until("the breaker to open", || gateway.get("/").error() == (503, "circuit-open"));
    good.set_status(200);
    until("the breaker to close", || gateway.get("/").status == 200);
}

#[test]
fn retries_stay_within_their_budget() {
    let setup = Setup::new();
    let backend = setup.backend("a", "");
    backend.set_status(503);
    setup.route("circuit_breaker.failures = 0");
    let (gateway, started) = (setup.gateway(""), std::time::Instant::now());
    std::thread::scope(|scope| {
        for mut connection in (0..10).map(|_| gateway.connect()) {
            scope.spawn(move || {
                assert!((0..100).all(|_| connection.send("GET /", "", "").reply().status == 503))
            });
        }
    });
    let budget = 200 + 1_000 / 5 + 10 * (started.elapsed().as_secs() as usize + 1);
    assert!((200..=budget).contains(&(backend.requests() - 1_000)), "{}", backend.requests());
}

#[test]
fn all_gateways_send_a_key_to_the_same_instance() {
    let setup = Setup::new();
    let _backends = ["a", "b", "c"].map(|id| setup.backend(id, ""));
    setup.route("hash_by = 'cookie:user'");
    let [first, second] = [setup.gateway(""), setup.gateway("")].map(|gateway| {
        let choose =
            |user| gateway.request("GET /", &format!("Cookie: a=b; user={user}"), "").instance();
        (0..30).map(choose).collect::<Vec<_>>()
    });
    assert_eq!(first, second);
    assert_eq!(BTreeSet::from_iter(first).len(), 3);
}

#[test]
fn a_drain_waits_for_the_end_of_open_responses() {
    let setup = Setup::new();
    let (old, _new) =
        (setup.backend("old", "--tag gateway --zone a"), setup.backend("new", "--tag gateway"));
    let gateway = setup.gateway("--zone a --name edge");
    let mut open = gateway.connect();
    assert_eq!(open.send("GET /stream", "Connection: close", "").head().instance(), "old");
    assert_contains(&setup.fail("services drain old --wait=1s"), "gateway edge");
    until("new requests to move", || gateway.get("/").instance() == "new");
    old.release();
    assert_contains(&open.rest(), "end");
    setup.run("services drain old --wait");
}

#[test]
fn an_unread_stream_on_a_busy_http2_connection_does_not_hold_a_drain_forever() {
    let setup = Setup::new();
    let _backend = setup.backend("a", "");
    setup.route("host = 'web'\nidle_timeout = '3s'");
    let gateway = setup.gateway("");
    block_on(async {
        let mut sender = http2(&gateway.address).await;
        let request = Request::get("http://web/endless").body(Body::empty()).unwrap();
        let unread = sender.send_request(request).await.unwrap();
        let mut drain = setup.command("services drain a --wait=60s");
        let drain = std::thread::spawn(move || drain.output().unwrap());
        while !drain.is_finished() {
            assert_eq!(grpc(&mut sender, "http://other/", "1H").await["grpc-status"], "12");
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
        assert!(drain.join().unwrap().status.success());
        assert!(unread.into_body().collect().await.is_err(), "it must not look complete");
    });
}

#[test]
fn a_stopping_gateway_finishes_its_open_requests() {
    let setup = Setup::new();
    let backend = setup.backend("a", "--tag gateway");
    let mut gateway = setup.gateway("--shutdown-timeout 1h");
    let readiness = || http::get(&gateway.ports.address(1), "/ready").map(|(status, _)| status);
    assert_eq!(readiness(), Some(200));
    let (mut idle, mut open, address) =
        (gateway.connect(), gateway.connect(), gateway.address.clone());
    idle.send("GET /", "", "").reply();
    open.send("POST /hold", "", "body");
    let call = std::thread::spawn(move || {
        block_on(async { grpc(&mut http2(&address).await, "http://web/hold", "1H").await })
    });
    backend.wait_for_held(2);
    kill_process(Pid::from_raw(gateway.process.id() as i32).unwrap(), Signal::TERM).unwrap();
    assert_eq!(idle.rest(), "");
    assert_eq!(readiness(), Some(503));
    backend.release();
    let reply = open.reply();
    assert_eq!((&*reply.body, reply.header("connection")), ("body", "close"));
    assert_eq!(call.join().unwrap()["x-instance"], "a");
    drop((idle, open));
    assert!(gateway.process.wait(TIMEOUT).success());
}
