//! Who may do what over the wire: every call and every page, for somebody unknown, for a user with few
//! rights, and for `root`.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use futures_util::FutureExt;
use serde_json::{Value, json};
use synod_api::etcd::json::calls;
use synod_server::{Server, ServerOptions};
use synod_state::auth::{Access, AuthQuestion, AuthRefusal, AuthRevision, Identity, Permission};
use synod_state::kv::KeyRange;

/// A server where users are asked for: `root`, and ann, who may read below `soup/`.
struct Kitchen {
    server: Server,
    root: String,
    ann: String,
    _folder: tempfile::TempDir,
}

impl Kitchen {
    fn open() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let options = ServerOptions { bcrypt_cost: 4, ..ServerOptions::new(folder.path(), "n1") };
        let server = Server::start(options).unwrap();
        assert!(server.wait_ready(Duration::from_secs(30)));
        let mut kitchen =
            Kitchen { server, root: String::new(), ann: String::new(), _folder: folder };
        let range = json!({ "permType": "READ", "key": "c291cC8=", "range_end": "c291cDA=" });
        for (path, body) in [
            ("user/add", json!({ "name": "root", "password": "r" })),
            ("user/grant", json!({ "user": "root", "role": "root" })),
            ("role/add", json!({ "name": "cook" })),
            ("role/grant", json!({ "name": "cook", "perm": range })),
            ("user/add", json!({ "name": "ann", "password": "a" })),
            ("user/grant", json!({ "user": "ann", "role": "cook" })),
            ("enable", json!({})),
        ] {
            let answer = kitchen.ask(&format!("/v3/auth/{path}"), &body, "");
            assert!(answer.get("header").is_some(), "{path}: {answer}");
        }
        kitchen.root = kitchen.token("root", "r");
        kitchen.ann = kitchen.token("ann", "a");
        kitchen
    }

    fn token(&self, name: &str, password: &str) -> String {
        let body = json!({ "name": name, "password": password });
        let answer = self.ask("/v3/auth/authenticate", &body, "");
        answer["token"].as_str().unwrap().to_owned()
    }

    /// The answer to a call, or its error.
    fn ask(&self, path: &str, body: &Value, token: &str) -> Value {
        let mut stream = TcpStream::connect(self.server.info().client_addresses[0]).unwrap();
        let body = body.to_string();
        let token =
            if token.is_empty() { token.to_owned() } else { format!("authorization: {token}\r\n") };
        let head = format!("host: test\r\nconnection: close\r\ncontent-length: {}", body.len());
        write!(stream, "POST {path} HTTP/1.1\r\n{head}\r\n{token}\r\n{body}").unwrap();
        let (mut answer, mut piece) = (Vec::new(), [0; 4096]);
        loop {
            let bytes = stream.read(&mut piece).unwrap();
            answer.extend_from_slice(&piece[..bytes]);
            let text = String::from_utf8_lossy(&answer);
            // Behind the head, and the length of a chunk.
            let value = text.split_once("\r\n\r\n").and_then(|(_, body)| {
                let value = &body[body.find('{')?..];
                serde_json::Deserializer::from_str(value).into_iter::<Value>().next()?.ok()
            });
            if let Some(value) = value {
                return value.get("result").unwrap_or(&value).clone();
            }
            assert!(bytes > 0, "{path}: {text}");
        }
    }
}

#[test]
fn whoever_does_not_say_who_it_is_is_refused_by_every_call() {
    let kitchen = Kitchen::open();
    let key = "c2FsdA==";
    let mut answered = Vec::new();
    for call in calls() {
        // What each needs to be understood at all.
        let body = match call.path {
            "/v3/watch" => json!({ "create_request": { "key": key } }),
            "/v3/election/proclaim" | "/v3/election/resign" => {
                json!({ "leader": { "name": key, "key": key, "rev": "1", "lease": "1" } })
            }
            "/v3/kv/txn" => json!({ "success": [{ "request_range": { "key": key } }] }),
            "/v3/auth/role/grant" => json!({ "name": "cook", "perm": { "key": key } }),
            "/v3/auth/authenticate" => continue,
            "/v3/kv/range" | "/v3/kv/put" | "/v3/kv/deleterange" | "/v3/lock/unlock" => {
                json!({ "key": key })
            }
            _ => json!({}),
        };
        for (token, refusal) in [("", "user name is empty"), ("made up", "invalid auth token")] {
            let answer = kitchen.ask(call.path, &body, token).to_string();
            if !answer.contains(refusal) {
                answered.push(format!("{} `{token}`: {answer}", call.path));
            }
        }
    }
    assert!(answered.is_empty(), "{answered:#?}");
}

#[test]
fn a_user_does_what_its_roles_allow_and_root_does_all() {
    let kitchen = Kitchen::open();
    let (soup, salt) = ("c291cC9wZWE=", "c2FsdA==");
    let is_denied = |path: &str, body: Value, token: &str| {
        let answer = kitchen.ask(path, &body, token).to_string();
        assert!(answer.contains("header") || answer.contains("permission denied"), "{answer}");
        answer.contains("permission denied")
    };
    for (path, key, denied) in [
        ("/v3/kv/range", soup, false),
        ("/v3/kv/range", salt, true),
        ("/v3/kv/put", soup, true),
        ("/v3/kv/deleterange", soup, true),
        ("/v3/lock/lock", soup, true),
        ("/v3/lease/grant", soup, false),
    ] {
        let body = match path {
            "/v3/lock/lock" => json!({ "name": key }),
            "/v3/lease/grant" => json!({ "TTL": "60" }),
            _ => json!({ "key": key }),
        };
        assert_eq!(is_denied(path, body.clone(), &kitchen.ann), denied, "{path} {key}");
        assert!(!is_denied(path, body, &kitchen.root), "{path}");
    }
    for path in [
        "/v3/kv/compaction",
        "/v3/cluster/member/add",
        "/v3/maintenance/hashkv",
        "/v3/maintenance/defragment",
        "/v3/auth/disable",
        "/v3/auth/user/list",
    ] {
        assert!(is_denied(path, json!({}), &kitchen.ann), "{path}");
    }
}

#[test]
fn pages_ask_for_name_and_password() {
    let kitchen = Kitchen::open();
    let get = |authorization: &str| {
        let mut stream = TcpStream::connect(kitchen.server.info().client_addresses[0]).unwrap();
        let head = format!("host: test\r\nconnection: close\r\n{authorization}");
        write!(stream, "GET /jobs/api/v1/jobs HTTP/1.1\r\n{head}\r\n").unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).unwrap();
        answer
    };
    let asked = get("");
    assert!(asked.starts_with("HTTP/1.1 401") && asked.contains("Basic realm"), "{asked}");
    // root:r, root:x and ann:a; ann may read soup alone.
    for (header, status) in [("cm9vdDpy", 200), ("cm9vdDp4", 401), ("YW5uOmE=", 403)] {
        let answer = get(&format!("authorization: Basic {header}\r\n"));
        assert!(answer.starts_with(&format!("HTTP/1.1 {status}")), "{header}: {answer}");
    }
    assert!(get(&format!("authorization: {}\r\n", kitchen.root)).starts_with("HTTP/1.1 200"));
}

#[test]
fn counters_locks_ids_and_tasks_are_for_users_with_rights_to_their_keys() {
    let kitchen = Kitchen::open();
    let status = |method: &str, path: &str, body: &str, token: &str| {
        let mut stream = TcpStream::connect(kitchen.server.info().client_addresses[0]).unwrap();
        let token =
            if token.is_empty() { String::new() } else { format!("authorization: {token}\r\n") };
        let head = format!("host: test\r\nconnection: close\r\ncontent-length: {}", body.len());
        write!(stream, "{method} /synod/v1/{path} HTTP/1.1\r\n{head}\r\n{token}\r\n{body}")
            .unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).unwrap();
        answer.split(' ').nth(1).unwrap().parse::<u16>().unwrap()
    };
    for (method, path, body, of_ann) in [
        ("POST", "ids", "", 200),
        ("GET", "counters/soup/pots", "", 200),
        ("GET", "counters/salt", "", 403),
        ("POST", "counters/soup/pots", r#"{"add":1}"#, 403),
        ("POST", "locks/soup/pot", "", 403),
        ("PUT", "locks/soup/pot", r#"{"lease":"1"}"#, 409),
        ("DELETE", "locks/soup/pot", r#"{"lease":"1","token":1}"#, 403),
        ("GET", "tasks/dishes", "", 403),
        ("POST", "tasks/dishes", r#"{"payload":"pan"}"#, 403),
        ("POST", "tasks/dishes/take", "", 403),
        ("PUT", "tasks/dishes/pan", r#"{"lease":"1"}"#, 403),
    ] {
        assert_eq!(status(method, path, body, ""), 401, "{method} {path}");
        assert_eq!(status(method, path, body, "made up"), 401, "{method} {path}");
        assert_eq!(status(method, path, body, &kitchen.ann), of_ann, "{method} {path}");
        assert_eq!(status(method, path, body, WRONG_PASSWORD), 401, "{method} {path}");
        assert_eq!(status(method, path, body, ANN_PASSWORD), of_ann, "{method} {path}");
        for root in [kitchen.root.as_str(), ROOT_PASSWORD] {
            let of_root = status(method, path, body, root);
            assert!([200, 409].contains(&of_root), "{method} {path}: {of_root}");
        }
    }
}

#[test]
fn the_json_gateway_accepts_name_and_password() {
    let kitchen = Kitchen::open();
    let (soup, salt) = ("c291cC9wZWE=", "c2FsdA==");
    for (key, authorization, expected) in [
        (soup, ANN_PASSWORD, "header"),
        (salt, ANN_PASSWORD, "permission denied"),
        (salt, ROOT_PASSWORD, "header"),
        (salt, WRONG_PASSWORD, "invalid user ID or password"),
    ] {
        let answer = kitchen.ask("/v3/kv/range", &json!({ "key": key }), authorization);
        assert!(answer.to_string().contains(expected), "{key} {authorization}: {answer}");
    }
    // A proxy in front may have a password of its own.
    let login = json!({ "name": "ann", "password": "a" });
    assert!(kitchen.ask("/v3/auth/authenticate", &login, WRONG_PASSWORD)["token"].is_string());
}

/// What `curl -u` sends for `root:r`, `root:x` and `ann:a`.
const ROOT_PASSWORD: &str = "Basic cm9vdDpy";
const WRONG_PASSWORD: &str = "Basic cm9vdDp4";
const ANN_PASSWORD: &str = "Basic YW5uOmE=";

#[test]
fn an_acknowledged_permission_change_applies_at_once_without_the_event_loop() {
    let kitchen = Kitchen::open();
    let ann = Identity::User { name: "ann".into(), proved_at: AuthRevision(u64::MAX) };
    let ann = kitchen.server.node().on_behalf_of(ann);
    let decide = |needs| ann.authorize(needs).now_or_never().expect("it does not ask the node");
    let denied = || Err(AuthRefusal::PermissionDenied.into());
    assert_eq!(decide(AuthQuestion::IsRoot), denied());
    let read = Permission { access: Access::Read, range: KeyRange::prefix("soup/") };
    for _ in 0..10 {
        let revoke = json!({ "name": "ann", "role": "cook" });
        kitchen.ask("/v3/auth/user/revoke", &revoke, &kitchen.root);
        assert_eq!(decide(AuthQuestion::IsPermitted(read.clone())), denied());
        let grant = json!({ "user": "ann", "role": "cook" });
        kitchen.ask("/v3/auth/user/grant", &grant, &kitchen.root);
        assert_eq!(decide(AuthQuestion::IsPermitted(read.clone())), Ok(()));
    }
}
