//! A checksum or condition in an HTTP request is enforced, or the request is refused.

use serde_json::{Value, json};
use synod_testkit::cluster::Cluster;
use synod_testkit::web_client::WebClient;

const FILE: &str = "/synod/v1/files/a";
/// Of 100,000 times `a`.
const CHECKSUMS: [(&str, &str); 4] = [
    ("Content-MD5", "GvbW8vaC92+A5gauqu4WgA=="),
    ("Digest", "SHA=xNSzCFEYL8TrhnVJTUL9fxfinJM="),
    ("Content-Digest", "sha-256=:bRzyLXzAmwhd/CXuGh864CZYBMYHvCB0rSU7zIL9ge4=:"),
    ("Repr-Digest", "other=:AA==:, md5=:GvbW8vaC92+A5gauqu4WgA==:"),
];

fn start() -> (Cluster, WebClient) {
    let cluster = Cluster::start(1);
    let web = WebClient::at(&cluster.endpoints());
    (cluster, web)
}

#[test]
fn a_body_is_stored_only_if_its_checksum_is_right() {
    let ((_cluster, web), right) = (start(), "a".repeat(100_000));
    for (path, read, status) in [(FILE, FILE, 201), ("/v1/kv/a", "/v1/kv/a?raw", 200)] {
        for (header, value) in CHECKSUMS {
            let checked = web.with(header, value);
            checked.send("PUT", path, &right).is(status);
            for wrong in ["", &"b".repeat(100_000)] {
                checked.send("PUT", path, wrong).is(400).assert_contains("does not match");
            }
        }
        for (header, value) in [("Digest", "other=1"), ("Content-MD5", "?"), ("Trailer", "Digest")]
        {
            web.with(header, value).send("PUT", path, "b").is(400);
        }
        assert!(web.get(read).html == right);
    }
}

#[test]
fn a_file_stays_if_a_condition_is_false() {
    let (_cluster, web) = start();
    web.send("PUT", FILE, "a").is(201);
    for date in [
        "Sat, 01 Jan 2000 10:00:00 GMT",
        "Saturday, 01-Jan-00 10:00:00 GMT",
        "Sat Jan  1 10:00:00 2000",
    ] {
        for method in ["GET", "DELETE", "PUT"] {
            web.with("If-Unmodified-Since", date).send(method, FILE, "").is(412);
        }
    }
    web.with("If-Unmodified-Since", "today").send("DELETE", FILE, "").is(400);
    web.with("If-None-Match", "*").send("DELETE", FILE, "").is(412);
    let page = web.get(FILE).is(200);
    let date = page.head.lines().find_map(|line| line.strip_prefix("last-modified: ")).unwrap();
    web.with("If-Unmodified-Since", date).send("DELETE", FILE, "").is(204);
}

#[test]
fn a_condition_that_an_api_cannot_evaluate_is_refused() {
    let (_cluster, web) = start();
    for (method, path, body) in [
        ("PUT", "/v1/kv/a", "1"),
        ("POST", "/v3/kv/put", r#"{"key":"YQ=="}"#),
        ("PUT", "/synod/v1/tables/t", ""),
        ("POST", "/synod/v1/ids", ""),
    ] {
        for header in ["If-Match", "If-None-Match", "If-Unmodified-Since"] {
            web.with(header, "*").send(method, path, body).is(400);
        }
        web.send(method, path, body).is(200);
    }
    web.send("DELETE", "/synod/v1/tables/t?cas=1", "").is(400);
    web.send("POST", "/v3/kv/put", r#"{"key":"YQ==","prevValue":"YQ=="}"#).is(400);
    web.send("DELETE", "/v1/kv/?recurse&filter=Flags==1", "").is(400);
    web.send("PUT", "/v1/txn?cas=1", "[]").is(400);
    web.with("X-Consul-Namespace", "other")
        .send("DELETE", "/v1/kv/a", "")
        .assert_contains("namespaces");
    web.send("PUT", "/v1/session/create", r#"{"Namespace":"other"}"#).assert_contains("namespaces");
    web.with("X-Consul-Namespace", "default").get("/v1/kv/a").is(200);

    let lock = "/synod/v1/locks/door";
    let held: Value =
        serde_json::from_str(&web.send("POST", lock, r#"{"ttl":300}"#).is(200).html).unwrap();
    for (body, status) in [
        (json!({ "lease": held["lease"], "token": 1 }), 409),
        (json!({ "lease": held["lease"], "if_token": 1 }), 400),
        (held, 200),
    ] {
        for method in ["PUT", "DELETE"] {
            web.send(method, lock, &body.to_string()).is(status);
        }
    }
}
