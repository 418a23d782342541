//! Tries every port as a stranger and as another team. A listener without a row fails the test.

use std::collections::BTreeSet;
use std::io::{Read, Write};
use std::net::{TcpStream, UdpSocket};

use rustls::{ClientConnection, StreamOwned};
use serde_json::Value;
use synod_base::checksum::crc32c;
use synod_client::tls::{Tls, Trust, certified_key, server_name};
use synod_kafka_wire::ErrorCode;
use synod_kafka_wire::messages::{SaslAuthenticateRequest, SaslHandshakeRequest};
use synod_testkit::kafka_connection::Connection;
use synod_testkit::port::Ports;
use synod_testkit::web_client::WebClient;
use synod_testkit::{TIMEOUT, redis, succeed};

use super::teams::{SECRET, Teams, curl, has_secret};
use crate::secure_cluster::nodes;
use crate::sql_support;

type Check = fn(&Teams, &str);

const PORTS: [(&str, Check); 9] = [
    ("--listen-metrics", metrics),
    ("--listen-redis", redis_port),
    ("--listen-kafka", kafka),
    ("--listen-mysql", mysql),
    ("--listen-s3", s3),
    ("--listen-consul", consul),
    ("--listen-dns", dns),
    ("--listen-gateway", gateway),
    ("--listen-gateway-tcp", gateway_tcp),
];

#[test]
fn every_port_refuses_strangers_and_other_teams() {
    let help = succeed(&["server", "--help"]);
    let flags = help.lines().filter_map(|line| Some(line.trim().split_once(" <")?.0));
    // The peer port knows no users, so it gets a node with certificates.
    let known = PORTS.iter().map(|row| row.0).chain(["--listen-client", "--listen-peer"]);
    assert_eq!(
        BTreeSet::from_iter(flags.filter(|flag| flag.starts_with("--listen-"))),
        BTreeSet::from_iter(known)
    );

    let ports = Ports::claim(PORTS.len() as u16);
    let mut addresses = Vec::from_iter((0..PORTS.len()).map(|index| ports.address(index as u16)));
    // DNS cannot use a claimed port, because the claim is a UDP socket.
    let dns = PORTS.iter().position(|row| row.0 == "--listen-dns").unwrap();
    addresses[dns] = "127.0.0.1:0".into();
    let arguments = PORTS.iter().zip(&addresses).flat_map(|(row, at)| [row.0, at.as_str()]);
    let mut teams = Teams::start(&Vec::from_iter(arguments));
    let output = teams.cluster.nodes[0].process().wait_for_output(|all| all.contains("DNS at "));
    addresses[dns] = output.split("DNS at ").nth(1).unwrap().lines().next().unwrap().into();
    teams.add_data();
    let before = teams.data();
    client(&teams);
    peer();
    for ((_, check), address) in PORTS.iter().zip(&addresses) {
        check(&teams, address);
    }
    assert_eq!(teams.data(), before);
}

fn client(teams: &Teams) {
    for line in [
        "get ann",
        "tables get ann ann",
        "tables export ann --stale",
        "topics describe ann",
        "files get ann/ann -",
    ] {
        teams.run("ann", line).unwrap();
        for user in ["", "joe"] {
            assert!(!has_secret(&teams.run(user, line).expect_err(line)));
        }
    }
}

/// Whoever is admitted gets a response to any hello, even to a malformed one.
fn peer() {
    let folder = tempfile::TempDir::new().unwrap();
    let node = nodes::ready("n1", folder.path(), "--secure");
    for (file, flag) in [("user.pem", ""), ("worker.pem", "--worker")] {
        let file = nodes::path(&node, file);
        nodes::succeed(&node, &format!("certificates create root {file} {flag}"));
    }
    let hello = [&5_u32.to_le_bytes()[..], &crc32c(b"hello").to_le_bytes(), b"hello"].concat();
    for (file, is_admitted) in [
        (Some("peer.pem"), true),
        (None, false),
        (Some("client/client.pem"), false),
        (Some("user.pem"), false),
        (Some("worker.pem"), false),
    ] {
        let pem = file.map(|file| nodes::read(&node, file).into_bytes());
        let identity = pem.map(|pem| certified_key(&pem, &pem).unwrap());
        let config = Tls::new(&Trust::Anybody, identity).unwrap().config(&[]);
        let session = ClientConnection::new(config, server_name(&node.peer()).unwrap()).unwrap();
        let mut stream = StreamOwned::new(session, TcpStream::connect(node.peer()).unwrap());
        stream.sock.set_read_timeout(Some(TIMEOUT)).unwrap();
        let response = stream.write_all(&hello).and_then(|()| stream.read_exact(&mut [0; 8]));
        assert_eq!(response.is_ok(), is_admitted, "{file:?}: {response:?}");
    }
}

fn metrics(_: &Teams, address: &str) {
    let web = WebClient::at(address);
    web.get("/metrics").is(200).assert_lacks(SECRET);
    web.logged_in("joe:pw").get("/synod/v1/files/ann/ann").is(404);
}

fn redis_port(_: &Teams, address: &str) {
    let mut client = redis::Client::connect(address.rsplit_once(':').unwrap().1.parse().unwrap());
    for (line, start) in [
        ("GET ann", "NOAUTH"),
        ("AUTH ann pw", "OK"),
        ("SET ann classified", "OK"),
        ("AUTH joe pw", "OK"),
        ("SET joe x", "OK"),
        ("GET ann", "NOPERM"),
        ("RENAME ann joe", "NOPERM"),
        ("FLUSHALL", "NOPERM"),
        ("ACL SETUSER joe allkeys", "NOPERM"),
    ] {
        let reply = redis::text(&client.call_until_executed(&Vec::from_iter(line.split(' '))));
        assert!(reply.starts_with(start), "{line}: {reply}");
    }
}

fn kafka(_: &Teams, address: &str) {
    let log_in = |user: &str| {
        let mut connection = Connection::open(address);
        connection.call(&SaslHandshakeRequest { mechanism: "PLAIN".into() });
        let request = SaslAuthenticateRequest { auth_bytes: format!("\0{user}\0pw").into() };
        assert_eq!(connection.call(&request).error, ErrorCode::NONE);
        connection
    };
    assert_eq!(log_in("ann").read("ann", 0).unwrap().len(), 1);
    assert!(Connection::open(address).read("ann", 0).is_err());
    assert_eq!(log_in("joe").read("ann", 0).err(), Some(ErrorCode::TOPIC_AUTHORIZATION_FAILED));
}

fn mysql(teams: &Teams, address: &str) {
    let Some(server) = sql_support::Server::start() else { return };
    teams.run("root", &format!("sql add-shard {}", server.create_database("ann"))).unwrap();
    let as_root = || sql_support::Client::open(&format!("mysql://root:pw@{address}/ann")).ok();
    synod_testkit::wait_for("the shard", TIMEOUT, as_root);
    for login in ["nobody:x", "joe:pw"] {
        let error = sql_support::Client::open(&format!("mysql://{login}@{address}/ann")).err();
        assert!(format!("{error:?}").contains("Access denied"), "{login}: {error:?}");
    }
}

fn s3(teams: &Teams, address: &str) {
    let url = format!("http://{address}/ann/ann");
    let send = |user: &str, method: &str| {
        let request = format!(r#"{{"create":"{user}"}}"#);
        let key = teams.web(user).send("POST", "/synod/v1/access-keys", &request).is(200);
        let key: Value = serde_json::from_str(&key.html).unwrap();
        let key = ["access_key_id", "secret_access_key"].map(|name| key[name].as_str().unwrap());
        let (scope, hash) = ("aws:amz:us-east-1:s3", "x-amz-content-sha256: UNSIGNED-PAYLOAD");
        curl(&url, &["-X", method, "--aws-sigv4", scope, "-H", hash, "--user", &key.join(":")])
    };
    assert!(has_secret(&send("ann", "GET")));
    for method in ["GET", "DELETE"] {
        for response in [curl(&url, &["-X", method]), send("joe", method)] {
            assert!(response.contains("AccessDenied"), "{response}");
        }
    }
}

fn consul(_: &Teams, address: &str) {
    let stranger = WebClient::at(address);
    stranger.logged_in("root:pw").get("/v1/kv/ann?raw").assert_contains(SECRET);
    for web in [stranger.logged_in("joe:pw"), stranger] {
        for method in ["GET", "PUT", "DELETE"] {
            web.send(method, "/v1/kv/ann", "").is(403);
        }
    }
}

fn dns(_: &Teams, address: &str) {
    let (socket, mut answer) = (UdpSocket::bind("127.0.0.1:0").unwrap(), [0; 512]);
    socket.set_read_timeout(Some(TIMEOUT)).unwrap();
    let question = b"\0\x01\0\0\0\x01\0\0\0\0\0\0\x03ann\x07service\x06consul\0\0\x01\0\x01";
    socket.send_to(question, address).unwrap();
    socket.recv(&mut answer).unwrap();
    assert_eq!(answer[3] & 0xf, 5, "the code is REFUSED");
}

/// A service is reachable by its name only with the tag, and only while it has no guard.
fn gateway(teams: &Teams, address: &str) {
    let at = |host: &str| WebClient::at(address).with("Host", host);
    let is_routed = |host: &str| !at(host).get("/version").head.contains("no-route");
    let register = format!("services register web {} --tag gateway", teams.cluster.endpoints());
    teams.run("root", &register).unwrap();
    synod_testkit::wait_for("the tag's route", TIMEOUT, || is_routed("web").then_some(()));
    assert!(!is_routed("ann"));
    let routes = "[[route]]\nname = 'a'\nhost = 'shop'\npath = '/version'\nservice = 'web'
        allow_clients = []\n[[route]]\nname = 'b'\nhost = 'shop'\nservice = 'web'";
    std::fs::write(teams.cluster.folder().join("routes.toml"), routes).unwrap();
    teams.assert_refused("joe", "gateway apply routes.toml --force", "permission denied");
    teams.run("root", "gateway apply routes.toml").unwrap();
    at("shop").get("/version").is(403);
    at("shop").get("/version%0A").is(400);
    assert!(!is_routed("web"));
}

fn gateway_tcp(_: &Teams, address: &str) {
    let mut stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    assert_eq!(stream.read(&mut [0]).unwrap(), 0, "a port without a route closes");
}
