//! Mesh proxies between unmodified clients and services. `tests/full/gateway` has the tests that depend on
//! time.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;

use synod_testkit::certificates::Authority;
use synod_testkit::http;

use super::backend::Backend;
use super::client::{Connection, block_on, grpc, http2};
use super::mesh_setup::{TlsClient, assert_closes};
use super::setup::{Setup, assert_contains, until};

#[test]
fn allowed_calls_are_balanced_and_retried_and_name_their_caller_also_without_the_cluster() {
    let (mut setup, [mut a, b]) = (Setup::new(), ["a", "b"].map(Backend::start));
    setup.run("mesh allow shop web");
    setup.run("mesh allow edge *");
    let _callees = [&a, &b].map(|app| setup.callee("web", &app.address, ""));
    let plain = setup.backend("without-proxy", "");
    let (shop, other) = (setup.caller("shop", ""), setup.caller("other", ""));
    assert_eq!(other.get("/").error(), (403, "mesh-denied"));
    assert_eq!(a.requests() + b.requests(), 0);

    let reply = shop.request(
        "POST /",
        "Synod-Caller: admin\nSynod_Caller: admin\nConnection: synod-caller",
        "text",
    );
    assert_eq!((reply.header("got-synod-caller"), &*reply.body), ("shop", "text"));
    assert!(!reply.head.contains("admin"), "{reply:?}");
    let call = block_on(async { grpc(&mut http2(&shop.address).await, "http://web/", "1M").await });
    assert_eq!(call["got-synod-caller"], "shop");
    for id in ["a", "b"] {
        until("each instance", || shop.get("http://web/").instance() == id);
    }
    assert_eq!(shop.request("GET /", "Host: unknown", "").error(), (503, "no-instance"));

    for (proxy, expected) in [(&shop, 200), (&other, 403)] {
        let mut tunnel = proxy.connect();
        assert_eq!(tunnel.send("CONNECT web:80", "", "").head().status, 200);
        assert_eq!(tunnel.send("GET /", "", "").reply().status, expected);
    }

    setup.apply("route = [{ name = 'web', targets = [{ service = 'web', tag = 'synod-mesh' }] }]");
    let reply = setup.gateway("--mesh-service edge").get("/");
    assert_eq!(
        [reply.header("got-synod-caller"), reply.header("got-x-forwarded-for")],
        ["edge", "127.0.0.1"]
    );
    until("the status", || setup.json("mesh status")["proxies"][3]["service"] == "web");

    // Without the store, no health check takes the instance out.
    setup.0.nodes[0].kill();
    a.crash();
    assert!((0..30).all(|_| shop.request("POST /", "", "once").instance() == "b"));
    assert_eq!((other.get("/").status, plain.requests()), (403, 0));
}

#[test]
fn a_denial_closes_streams_websockets_and_tcp_connections() {
    let (setup, app) = (Setup::new(), Backend::start("a"));
    setup.run("mesh allow * *");
    let _callees = [
        setup.callee("web", &app.address, ""),
        setup.callee("db", &app.address, "--tcp"),
        setup.callee("chat", &websocket_server(), ""),
    ];
    let shop = setup.caller("shop", "");
    let db = || Connection::open(&shop.ports.address(2));
    let mut open = [shop.connect(), db(), shop.connect()];
    assert_eq!(open[0].send("GET /stream", "", "").head().status, 200);
    assert_eq!(open[1].send("GET /", "", "").head().status, 200);
    let upgrade = "Host: chat\nConnection: upgrade\nUpgrade: websocket";
    assert_eq!(open[2].send("GET /", upgrade, "").head().status, 101);
    let address = shop.address.clone();
    let call = std::thread::spawn(move || {
        block_on(async { grpc(&mut http2(&address).await, "http://web/hold", "2M").await })
    });
    app.wait_for_held(2);

    setup.run("mesh allow shop mail");
    assert_contains(&setup.run("mesh deny shop *"), "except by the rule: allow shop mail");
    open.iter_mut().for_each(|connection| assert_closes(&mut connection.0));
    app.wait_for_held(0);
    assert_eq!(call.join().unwrap()["grpc-status"], "14");
    assert_closes(&mut db().0);
    assert_eq!((shop.get("/").status, app.requests()), (403, 3));

    setup.run("mesh rules delete shop *");
    until("the general rule", || shop.get("/").status == 200);
    assert_eq!(setup.run("mesh rules list --json").lines().count(), 2);
}

#[test]
fn both_sides_refuse_a_missing_foreign_revoked_or_other_identity() {
    let (setup, app) = (Setup::new(), Backend::start("a"));
    setup.run("mesh init test.example");
    assert_contains(&setup.fail("mesh init other.example"), "test.example");
    setup.run("mesh allow shop *");
    let web = setup.callee("web", &app.address, "");
    let open = |identity: &[u8]| TlsClient::open(&web.address, "web", identity);
    Authority::new("ca", setup.0.folder()).sign("shop", &["shop.test.example"]);
    assert_closes(&mut web.connect().send("GET /", "", "").0);
    assert_eq!(open(b"").get("/"), None);
    assert_eq!(open(&[setup.read("shop.pem"), setup.read("shop.key")].concat()).get("/"), None);
    assert_eq!(open(&setup.identity("other", "")).get("/"), Some(403));
    setup.run(&format!("services register bank {} --tag synod-mesh", web.address));
    let shop = setup.caller("shop", "");
    assert_eq!(shop.request("GET /", "Host: bank", "").error(), (503, "unreachable"));
    assert_eq!(app.requests(), 0);

    let old = setup.identity("shop", "");
    let mut connection = open(&old);
    assert_eq!(connection.get("/"), Some(200));
    assert_eq!(connection.0.get_ref().conn.tls13_tickets_received(), 0, "it could resume");
    setup.run("mesh rotate --revoke");
    assert_closes(&mut connection.0);
    assert_eq!(open(&old).get("/"), None);
    until("new identities", || shop.get("/").status == 200);
}

#[test]
fn a_user_gets_only_the_identity_of_their_service_and_no_reader_gets_a_key() {
    let (setup, app) = (Setup::new(), Backend::start("a"));
    let node = setup.0.endpoints();
    for name in ["root", "ann"] {
        let user = format!(r#"{{"name": "{name}", "password": "pw"}}"#);
        assert_eq!(http::send(&node, "POST", "/v3/auth/user/add", &user).unwrap().0, 200);
        setup.run(&format!("roles create {name}"));
        setup.run(&format!("users alter {name} --add-role {name}"));
    }
    setup.run("mesh grant web --role ann");
    setup.run("roles grant ann read key synod/tables/ --prefix");
    setup.run("auth enable");
    let mut web = setup.callee("web", &app.address, "--user ann:pw");
    for (line, message) in [
        ("mesh identity web2 files", "synod/services/web2/"),
        ("mesh proxy bank --outbound 127.0.0.1:0", "synod/services/bank/"),
        ("mesh allow web bank", "denied"),
        ("mesh allow bank web", "denied"),
        ("mesh rotate", "root role"),
        ("tables export _synod-tls-keys", "denied"),
        ("mesh proxy web --outbound 0.0.0.0:0", "--insecure"),
    ] {
        assert_contains(&setup.fail(&format!("{line} --user ann:pw")), message);
    }
    assert_contains(&setup.fail("mesh identity web files"), "--user");
    assert!(!setup.run("get synod/ --prefix --json --user root:pw").contains("PRIVATE KEY"));
    assert!(web.process.interrupt().success());
    assert!(!web.process.stderr().contains("denied"), "{}", web.process.stderr());
}

/// Accepts every upgrade, and then stays silent.
fn websocket_server() -> String {
    let socket = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = socket.local_addr().unwrap().to_string();
    std::thread::spawn(move || {
        for stream in socket.incoming().map(Result::unwrap) {
            for _ in BufReader::new(&stream).lines().map_while(Result::ok).filter(String::is_empty)
            {
                (&stream).write_all(b"HTTP/1.1 101 OK\r\nupgrade: websocket\r\n\r\n").unwrap();
            }
        }
    });
    address
}
