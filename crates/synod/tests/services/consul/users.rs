//! Users and roles, by HTTP and by DNS.

use serde_json::{Value, json};

use super::agent::{has, start};
use synod_testkit::etcdctl::Etcdctl;
use synod_testkit::http;

#[test]
fn each_sees_and_changes_what_its_roles_allow() {
    let (cluster, [nobody]) = start();
    let Some(etcdctl) = Etcdctl::find(&cluster.endpoints()) else { return };
    let run = |line: &str| etcdctl.run(&line.split(' ').collect::<Vec<_>>());
    nobody.register("db", "d", json!({"Check": {"TTL": "10m", "Status": "passing"}}));
    nobody.put("kv/secret", "s");
    for line in [
        "user add root:r",
        "user grant-role root root",
        "role add web",
        "role grant-permission web readwrite synod/services/web/ --prefix",
        "role grant-permission web readwrite synod/consul/kv/web/ --prefix",
        "user add ann:a",
        "user grant-role ann web",
        "auth enable",
    ] {
        run(line);
    }
    let [ann, root, wrong, made_up] =
        ["ann:a", "root:r", "ann:x", "abc"].map(|t| nobody.with(&format!("X-Consul-Token: {t}")));
    ann.register("web", "w", json!({"Check": {"TTL": "10m"}}));
    ann.put("agent/check/pass/service:w", "");
    ann.put("kv/web/k", "v");
    let login = r#"{"name": "ann", "password": "a"}"#;
    let (_, given) =
        http::send(&cluster.endpoints(), "POST", "/v3/auth/authenticate", login).unwrap();
    let token = given.parse::<Value>().unwrap()["token"].as_str().unwrap().to_owned();
    for header in [
        "Authorization: Basic YW5uOmE=",
        "Authorization: Bearer ann:a",
        &format!("Authorization: Bearer {token}"),
        &format!("X-Consul-Token: {token}"),
    ] {
        nobody.with(header).get("health/service/web").is(200, "service:w");
    }
    nobody.get("kv/web/k?raw&token=ann:a").is(200, "v");
    for stranger in [&nobody, &wrong, &made_up] {
        stranger.get("health/service/web").is(403, "");
        stranger.get("agent/self").is(403, "");
    }
    for path in
        "health/state/any health/node/synod catalog/services catalog/node/synod agent/services \
        agent/checks kv/?keys kv/?recurse /synod/v1/prometheus"
            .split(' ')
    {
        // Root's answer comes first, so that it is in the cache.
        let [all, own] = [&root, &ann].map(|client| client.read(path).to_string());
        let has_others =
            |text: &str| ["\"db\"", "\"secret\""].iter().any(|name| text.contains(name));
        assert!(!has_others(&own), "{path}: {own}");
        assert!(
            path.contains("prometheus") || (has_others(&all) && own.contains("web")),
            "{path}: {all} {own}"
        );
    }
    let reads = "health/service/db health/checks/db catalog/service/db catalog/nodes agent/service/d \
        agent/health/service/id/d kv/secret kv/sec?recurse session/list";
    for path in reads.split(' ') {
        root.read(path);
        ann.get(path).is(403, "Permission denied");
    }
    for (path, body) in [
        ("agent/service/register", json!({"Name": "db"})),
        ("agent/service/register", json!({"Name": "web", "ID": "d"})),
        ("agent/service/register", json!({"Name": "db", "ID": "w"})),
        ("agent/service/deregister/d", json!({})),
        ("agent/service/maintenance/d?enable=1", json!({})),
        ("agent/maintenance?enable=1", json!({})),
        ("agent/check/fail/service:d", json!({})),
        ("agent/check/deregister/service:d", json!({})),
        ("agent/check/register", json!({"Name": "c", "TTL": "1m"})),
        ("catalog/register", json!({"Node": "far", "Address": "127.0.0.2"})),
        ("catalog/deregister", json!({"Node": "synod", "ServiceID": "d"})),
        ("session/create", json!({})),
        ("kv/secret", json!({})),
        ("txn", json!([{"KV": {"Verb": "get", "Key": "secret"}}])),
        ("txn", json!([{"KV": {"Verb": "delete-tree", "Key": "web"}}])),
    ] {
        ann.ask("PUT", path, body).answer().is(403, "Permission denied");
    }
    run("--user root:r role grant-permission web readwrite synod/consul/sessions/ --prefix");
    assert_eq!(ann.put(&format!("kv/web/k?acquire={}", ann.session(json!({}))), ""), true);

    if has("dig") {
        nobody.digs("web.service.consul", &["REFUSED"]);
        run("--user root:r user add dns --no-password");
        run("--user root:r user grant-role dns web");
        nobody.digs("web.service.consul", &["IN A 127.0.0.1"]);
        nobody.digs("db.service.consul", &["REFUSED"]);
    }
    let waits = ["health/service/web", "kv/web/k"].map(|path| ann.watch(path));
    run("--user root:r user revoke-role ann web");
    root.put("agent/check/fail/service:w", "");
    root.put("kv/web/k", "new");
    waits.into_iter().for_each(|wait| wait.answer().is(403, "Permission denied"));
}

#[test]
fn a_user_who_is_added_again_with_the_same_password_is_let_in_at_once() {
    let (cluster, [nobody]) = start();
    let Some(etcdctl) = Etcdctl::find(&cluster.endpoints()) else { return };
    let run = |line: &str| etcdctl.run(&line.split(' ').collect::<Vec<_>>());
    for line in ["user add root:r", "user grant-role root root", "auth enable"] {
        run(line);
    }
    let ann = nobody.with("X-Consul-Token: ann:a");
    for _ in 0..2 {
        run("--user root:r user add ann:a");
        run("--user root:r user grant-role ann root");
        ann.read("catalog/services");
        run("--user root:r user delete ann");
    }
    ann.get("catalog/services").is(403, "");
}
