//! A connection to an instance that has carried an NTLM or Negotiate login serves nobody else.

use axum::body::Body;
use hyper::Request;

use super::client::{Connection, block_on, http2};
use super::setup::Setup;

const FIRST_STEP: &str = "authorization: NTLM TlRMTVNTUAABAAAA\nchallenge: NTLM TlRMTVNTUAACAAAA";
const LAST_STEP: &str = "authorization: NTLM TlRMTVNTUAADAAAA";

/// Names the instance's connection that has served the request.
fn upstream(client: &mut Connection, headers: &str) -> String {
    let reply = client.send("GET /", headers, "").reply();
    assert!(matches!(reply.status, 200 | 401), "{reply:?}");
    reply.header("x-connection").to_owned()
}

#[test]
fn a_login_stays_with_its_client_and_its_instance() {
    let setup = Setup::new();
    let _backends = [setup.backend("a", ""), setup.backend("b", "")];
    setup.route("");
    let gateway = setup.gateway("--threads 1");
    for first in [FIRST_STEP, "authorization: negotiate YIIB"] {
        let mut user = gateway.connect();
        let login = upstream(&mut user, first);
        for headers in [LAST_STEP, "", "", "", ""] {
            assert_ne!(upstream(&mut gateway.connect(), headers), login);
            assert_eq!(upstream(&mut user, headers), login);
        }
        drop(user);
        assert!((0..10).all(|_| upstream(&mut gateway.connect(), "") != login));
    }
}

#[test]
fn a_client_that_may_carry_several_users_keeps_only_a_handshake() {
    let setup = Setup::new();
    let _backend = setup.backend("a", "");
    setup.route("");
    let gateway = setup.gateway("--threads 1");
    block_on(async {
        let mut sender = http2(&gateway.address).await;
        assert_only_handshakes_are_kept(async |headers| {
            let mut request = Request::get("http://web/");
            for (name, value) in headers.lines().filter_map(|line| line.split_once(": ")) {
                request = request.header(name, value);
            }
            let response = sender.send_request(request.body(Body::empty()).unwrap()).await.unwrap();
            response.headers()["x-connection"].to_str().unwrap().to_owned()
        })
        .await;
    });
    let gateway = setup.gateway("--threads 1 --trusted-proxies 127.0.0.1");
    let mut proxy = gateway.connect();
    block_on(assert_only_handshakes_are_kept(async |headers| upstream(&mut proxy, headers)));
}

async fn assert_only_handshakes_are_kept(mut upstream: impl AsyncFnMut(&str) -> String) {
    let first = upstream(FIRST_STEP).await;
    assert_ne!(upstream("").await, first);
    let second = upstream(FIRST_STEP).await;
    assert_ne!(second, first);
    assert_eq!(upstream(LAST_STEP).await, first);
    // The user is logged in, but may not see this page.
    assert_eq!(upstream(&format!("{LAST_STEP}\nchallenge: Negotiate, NTLM")).await, second);
    for headers in ["", LAST_STEP] {
        assert!(![&first, &second].contains(&&upstream(headers).await));
    }
}

#[test]
fn a_login_at_an_http2_instance_has_its_own_connection() {
    let setup = Setup::new();
    let _backend = setup.backend("a", "");
    setup.route("http2 = true");
    let gateway = setup.gateway("--threads 1");
    let shared = upstream(&mut gateway.connect(), "");
    assert_ne!(upstream(&mut gateway.connect(), LAST_STEP), shared);
    assert_eq!(upstream(&mut gateway.connect(), "authorization: Basic YTpi"), shared);
}
