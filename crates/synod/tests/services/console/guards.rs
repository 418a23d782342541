//! What the console must not do: obey other sites, overstep roles, take text for markup, change old routes.

use std::collections::BTreeSet;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::json;
use synod::client::Kv;
use synod::kv::KeyRange;
use synod::registry::Status;

use super::bench::{Bench, EVIL};
use synod_testkit::cluster::Node;
use synod_testkit::port::Ports;
use synod_testkit::web_client::WebClient;

#[test]
fn what_is_not_meant_for_the_console_is_answered_as_before_and_looking_writes_nothing() {
    let bench = Bench::new();
    let web_client = &bench.web_client;
    for (method, path) in [("POST", "/"), ("PUT", "/"), ("GET", "/x"), ("GET", "/console/x")] {
        let page = web_client.send(method, path, "").is(404);
        assert_eq!(page.html, "404 page not found\n");
        assert!(!page.head.contains("content-security-policy"), "{}", page.head);
    }
    for path in ["/", "/console/keys", "/console/style.css", "/no.Such/Call"] {
        let page = web_client.with("Content-Type", "application/grpc").post(path, &[]);
        assert!(page.head.contains("grpc-status: 12"), "{}", page.head);
    }
    web_client.post("/console/keys", &[]).is(405);
    web_client.send("HEAD", "/", "").is(200);
    web_client.get("/console/").assert_contains("<h1>No problems found</h1>");
    assert!(web_client.walk().values().all(|page| page.status == 200));
    assert_eq!(bench.run(bench.kv.get("a")).0.revision.0, 1);
    assert_eq!(bench.run(bench.kv.lease_list()).1, []);
}

#[test]
fn hostile_text_stays_text_on_every_page() {
    let bench = Bench::new();
    bench.fill(EVIL);
    let mut showing = BTreeSet::new();
    for (path, page) in bench.web_client.walk() {
        let page = page.is(200).assert_lacks("<script").assert_lacks("<img").assert_lacks("'\">");
        assert!(page.head.contains("default-src 'none'") && !page.head.contains("script-src"));
        if page.html.contains("&#39;&quot;&gt;&lt;") {
            showing.insert(path.split('?').next().unwrap().to_owned());
        }
        // The same in every field of a request.
        for field in ["prefix", "from", "find", "key", "name", "service", "id", "queue", "done"] {
            if !path.contains("synod/") && (path.contains(field) || !path.contains('?')) {
                let joint = if path.contains('?') { '&' } else { '?' };
                let path =
                    format!("{path}{joint}{field}={}", synod_testkit::web_client::encoded(EVIL));
                let page = bench.web_client.get(&path).assert_lacks("<script").assert_lacks("'\">");
                assert!(page.status < 500, "{path}");
            }
        }
    }
    assert!(showing.len() >= 19, "{showing:?}");
}

#[test]
fn other_sites_can_neither_act_nor_read_by_a_name_of_theirs() {
    let folder = tempfile::tempdir().unwrap();
    let mut node = Node::new("n1", folder.path());
    let name = node.client().replace("127.0.0.1", "synod.test");
    node.arguments = vec!["--advertise-client".into(), format!("http://{name}")];
    node.start();
    node.wait_ready();
    let web_client = WebClient::at(&node.client());
    let put = |web_client: WebClient, key| {
        web_client.post("/console/keys/put", &[("key", key), ("value", ""), ("revision", "0")])
    };
    for origin in
        ["http://other.test", "null", "http://127.0.0.1", &format!("https://{}", node.client())]
    {
        put(web_client.with("Origin", origin), "a").is(403);
    }
    for site in ["cross-site", "same-site"] {
        put(web_client.with("Sec-Fetch-Site", site), "a").is(403);
    }
    let posing = web_client.with("Host", "other.test").with("User-Agent", "Mozilla/5.0");
    posing.get("/console/keys").is(403).assert_contains("--advertise-client");
    put(posing.with("Origin", "http://other.test"), "a").is(403);
    web_client
        .get("/console/keys/put?key=a&value=b&revision=0")
        .follow("Keys")
        .assert_contains("No keys found");
    put(web_client.with("Origin", &format!("http://{}", node.client())), "a").is(200);
    put(web_client.with("Host", &name).with("Origin", &format!("http://{name}")), "b").is(200);
    let by_proxy = web_client.with("Origin", "https://proxy.test");
    put(by_proxy.with("Sec-Fetch-Site", "same-origin"), "c").is(200);
}

/// Asks for users: `root`, and `ann` with these rights to prefixes.
fn ask_for_users(bench: &Bench, rights: &[(&str, &str)]) {
    let auth = |path, body| bench.json("POST", &format!("/v3/auth/{path}"), &body);
    for name in ["root", "ann"] {
        auth("user/add", json!({ "name": name, "password": "pw" }));
        auth("role/add", json!({ "name": name }));
        auth("user/grant", json!({ "user": name, "role": name }));
    }
    for (access, prefix) in rights {
        let range = KeyRange::prefix(prefix.to_string());
        let (key, end) = (STANDARD.encode(range.key), STANDARD.encode(range.range_end));
        let permission = json!({ "permType": access, "key": key, "range_end": end });
        auth("role/grant", json!({ "name": "ann", "perm": permission }));
    }
    auth("enable", json!({}));
}

#[test]
fn nobody_sees_nothing_and_a_user_only_what_the_roles_allow() {
    let bench = Bench::new();
    bench.fill("secret");
    let unused = Ports::claim(1);
    bench.run(bench.kv.member_add(vec![unused.address(0)], true));
    let others = bench.web_client.walk();
    // During a slow walk the client answers no pings and loses its connection. A read reconnects.
    bench.run(bench.kv.get("a"));
    bench.put("team/ann/colour", "red");
    bench.put("team/secret", "secret");
    bench.put("docs/readme", "hello");
    bench.line_up("team/ann/lock", "");
    bench.register("web", "w1", Status::Passing, "fine");
    bench.dead_letter("own", "one", "oops");
    let own =
        ["team/ann/", "synod/services/web/", "synod/tasks/own/"].map(|own| ("READWRITE", own));
    let more = [("READ", "docs/"), ("READ", "team/ann/l"), ("WRITE", "team/s")];
    ask_for_users(&bench, &[own, more].concat());
    let (nobody, ann) = (&bench.web_client, bench.web_client.logged_in("ann:pw"));
    nobody.logged_in("ann:wrong").get("/").is(401);
    for (path, page) in &others {
        assert!(
            nobody
                .get(path)
                .is(401)
                .assert_lacks("secret")
                .head
                .contains("www-authenticate: Basic")
        );
        let seen = ann.get(path);
        // The form for a new key only repeats its address.
        if !path.starts_with("/console/keys/put") {
            drop(if path.contains("secret") { seen.is(403) } else { seen.assert_lacks("secret") });
        }
        let is_posted = |to: &String| {
            page.html.contains(&format!("'post' action='{}'", to.replace('&', "&amp;")))
        };
        for action in page.all("action").filter(is_posted) {
            let fields =
                [("key", "app/secret"), ("value", ""), ("rule", "no leader"), ("minutes", "1")];
            nobody.post(&action, &fields).is(401);
            ann.post(&action, &fields).is(403);
        }
    }
    ann.get("/console/keys/download?key=team/secret").is(403);
    for page in ann.walk().into_values() {
        page.assert_lacks("secret").assert_lacks("mails").assert_lacks(">Remove<");
    }
    let keys = ann.get("/").assert_contains("permission denied").follow("Keys");
    keys.follow("docs/")
        .follow("readme")
        .assert_contains("hello")
        .assert_lacks("Save")
        .assert_lacks("Delete");
    keys.follow("team/").follow("ann/").follow("colour").press("Save", &[("value", "b")]).is(200);
    let asked = keys.follow("Services").follow("web").follow("Drain");
    asked.press("Drain instance", &[]).is(200).assert_contains("Unknown. ").assert_lacks("secret");
    keys.follow("Locks").follow("Break").press("Break lock", &[]).is(200);
    keys.follow("Tasks").follow("own").press("Retry", &[]).is(200);
    nobody
        .logged_in("root:pw")
        .get("/")
        .assert_contains("secret")
        .follow("Nodes")
        .assert_contains(">Remove<");
}
