//! etcd's API as JSON, as `curl` asks for it: a real etcd gives the same answers.

use std::process::Command;

use serde_json::{Value, json};
use synod_testkit::clients::is_installed;
use synod_testkit::etcd::Etcd;
use synod_testkit::port::Ports;
use synod_testkit::process::Process;
use synod_testkit::synod;
use tempfile::TempDir;

/// Status code and answer; of a stream that does not end, what came in two seconds.
fn ask(address: &str, path: &str, body: &str) -> (u16, Vec<Value>) {
    let mut curl = Command::new("curl");
    curl.args(["--silent", "--no-buffer", "--max-time", "2", "--write-out", "\n%{http_code}"]);
    let answer = curl.args(["--data", body, &format!("http://{address}{path}")]).output().unwrap();
    let text = String::from_utf8(answer.stdout).unwrap();
    let (values, status) = text.trim_end().rsplit_once('\n').unwrap_or(("", text.trim()));
    let values = serde_json::Deserializer::from_str(values).into_iter::<Value>();
    (status.parse().unwrap(), values.map(|value| without_names(value.unwrap())).collect())
}

/// What two clusters do not have in common.
fn without_names(mut value: Value) -> Value {
    if let Some(object) = value.as_object_mut() {
        for name in ["cluster_id", "member_id", "raft_term"] {
            object.remove(name);
        }
        for inner in object.values_mut() {
            *inner = without_names(inner.take());
        }
    }
    value
}

fn start(folder: &TempDir, ports: &Ports) -> Process {
    let (client, peer) = (ports.address(0), ports.address(1));
    let mut command = synod(&["server", "--name", "n1", "--data"]);
    command.arg(folder.path().join("n1")).args(["--listen-client", &client]);
    command.args(["--listen-peer", &peer, "--initial-cluster", &format!("n1={peer}")]);
    let mut server = Process::start("n1", &mut command, folder.path());
    server.wait_for_output(|output| output.contains("ready"));
    server
}

#[test]
fn it_answers_as_etcds_own_gateway_does() {
    if !is_installed("curl") {
        return;
    }
    let folder = TempDir::new().unwrap();
    let ports = Ports::claim(2);
    let mut server = start(&folder, &ports);
    let ours = ports.address(0);
    let etcd = Etcd::start(folder.path());
    let large = json!({ "key": "bGFyZ2U=", "value": "QUJD".repeat(24_000) }).to_string();
    // Keys: foo, fox, and fop behind both.
    for (path, body) in [
        ("/v3/kv/put", r#"{"key": "Zm9v", "value": "YmFy"}"#),
        ("/v3/kv/put", r#"{"key": "Zm9v", "value": "YmF6", "prev_kv": true}"#),
        ("/v3/kv/put", r#"{"key": "Zm94"}"#),
        ("/v3/kv/range", r#"{"key": "Zm9v"}"#),
        (
            "/v3/kv/range",
            r#"{"key": "Zg==", "range_end": "Zw==", "sort_order": "DESCEND", "limit": 1}"#,
        ),
        ("/v3/kv/range", r#"{"key": "bm9uZQ=="}"#),
        ("/v3/kv/range", r#"{"key": "Zm9v", "revision": "99"}"#),
        ("/v3/kv/range", "{}"),
        (
            "/v3/kv/txn",
            r#"{"compare": [{"key": "Zm9v", "result": "EQUAL", "target": "VERSION", "version": "2"}],
                "success": [{"request_put": {"key": "Zm9v", "value": "MQ=="}}, {"request_range": {"key": "Zm9v"}}],
                "failure": [{"request_range": {"key": "Zm9v"}}]}"#,
        ),
        ("/v3/lease/grant", r#"{"ID": 7, "TTL": "600"}"#),
        ("/v3/kv/put", r#"{"key": "Zm9w", "lease": "7"}"#),
        ("/v3/lease/leases", "{}"),
        ("/v3/lease/keepalive", r#"{"ID": "7"}"#),
        ("/v3/lock/lock", r#"{"name": "bG9jaw==", "lease": 7}"#),
        ("/v3/watch", r#"{"create_request": {"key": "Zm9v", "start_revision": "2"}}"#),
        ("/v3/lease/revoke", r#"{"ID": "7"}"#),
        ("/v3/kv/lease/revoke", r#"{"ID": "7"}"#),
        ("/v3/kv/deleterange", r#"{"key": "Zm9v", "prev_kv": true}"#),
        ("/v3/kv/compaction", r#"{"revision": "99"}"#),
        ("/v3/kv/put", &large),
        ("/v3/kv/range", r#"{"key": "bGFyZ2U="}"#),
    ] {
        let (status, answers) = ask(&ours, path, body);
        assert!(status != 0 && !answers.is_empty(), "{path} {body}: {status} {answers:?}");
        if let Some(etcd) = &etcd {
            assert_eq!((status, answers), ask(&etcd.endpoint(), path, body), "{path} {body}");
        }
    }
    let (status, refused) = ask(&ours, "/v3/kv/range", r#"{"kee": "Zm9v"}"#);
    assert!(status == 400 && refused[0]["code"] == json!(3), "{status} {refused:?}");
    assert!(server.interrupt().success(), "{}", server.stderr());
}

#[test]
fn a_page_of_another_site_cannot_write() {
    if !is_installed("curl") {
        return;
    }
    let folder = TempDir::new().unwrap();
    let ports = Ports::claim(2);
    let mut server = start(&folder, &ports);
    let url = format!("http://{}/v3/kv/put", ports.address(0));
    for (origin, status) in [("http://example.org", "403"), (&url[..url.len() - 10], "200")] {
        let mut curl = Command::new("curl");
        curl.args(["--silent", "--output", "/dev/null", "--write-out", "%{http_code}"]);
        curl.args(["--header", &format!("Origin: {origin}"), "--data", r#"{"key": "Zm9v"}"#, &url]);
        assert_eq!(String::from_utf8(curl.output().unwrap().stdout).unwrap(), status, "{origin}");
    }
    assert!(server.interrupt().success(), "{}", server.stderr());
}
