//! The registry through Consul's API: what ends a wait, filters, and instances that came another way.

use serde_json::json;
use synod::client::{Remote, RemoteOptions};
use synod::registry::{Check, Instance, Probe, Registry};

use super::agent::{column, eventually, start};
use synod_testkit::succeed;

#[test]
fn a_wait_ends_for_its_own_service_and_for_nothing_else() {
    let (mut cluster, [agent]) = start();
    assert_eq!(agent.get("health/service/web").index(), 1);
    agent.register("web", "w", json!({"Check": {"TTL": "10m"}}));
    assert_eq!(agent.get("health/service/web").index(), 2, "nothing was written before");
    agent.put("agent/check/pass/service:w", "");
    let index = agent.get("health/service/web").index();
    let waits: Vec<_> = (0..100).map(|_| agent.watch("health/service/web")).collect();
    agent.put("agent/check/pass/service:w", "");
    agent.register("other", "o", json!({}));
    agent.put("kv/k", "v");
    let timed_out = agent.get(&format!("health/service/web?index={index}&wait=50ms"));
    assert_eq!((timed_out.index(), &timed_out.json()[0]["Service"]["ID"]), (index, &json!("w")));
    agent.put("catalog/register", json!({"Node": "far", "Address": "127.0.0.2"}));
    let names = agent.watch("catalog/services");
    agent.register("other", "p", json!({}));
    agent.put("agent/service/deregister/w", "");
    for answer in waits.into_iter().map(|wait| wait.answer()) {
        assert!(answer.index() > index && answer.body == "[]", "{answer:?}");
    }
    assert_eq!(names.answer().json(), json!({"consul": [], "other": []}));
    let _open = agent.watch("catalog/services");
    assert!(cluster.nodes[0].process().interrupt().success(), "a wait holds up no stop");
}

#[test]
fn silence_makes_critical_and_a_new_name_moves_an_instance() {
    let (_cluster, [agent]) = start();
    agent.register("web", "w", json!({"Check": {"TTL": "1s", "CheckID": "own"}}));
    agent.put("agent/check/pass/own", "");
    eventually("its time", || agent.read("agent/checks")["own"]["Output"] == "TTL expired");
    agent.get("agent/health/service/name/web?format=text").is(503, "critical");
    let twin = json!({"Name": "web", "Check": {"TTL": "1s", "CheckID": "own"}});
    agent.ask("PUT", "agent/service/register", twin).answer().is(409, "is already in use");
    agent.register("shop", "w", json!({}));
    assert_eq!(agent.read("catalog/services"), json!({"consul": [], "shop": []}));
}

#[test]
fn filters_choose_rows_and_broken_ones_are_errors() {
    let (_cluster, [agent]) = start();
    agent.register(
        "web",
        "a",
        json!({"Port": 1, "Tags": ["x"], "Meta": {"v": "1.2", "a-b": "c d"}}),
    );
    agent.register("web", "b", json!({"Port": 2, "Meta": {"v": "two"}, "Check": {"TTL": "9m"}}));
    let filtered = |name: &str, filter: &str| {
        let filter: String = filter.bytes().map(|byte| format!("%{byte:02x}")).collect();
        agent.get(&format!("health/service/{name}?filter={filter}"))
    };
    for (filter, ids) in [
        ("Service.Meta.v == 1.2", &["a"][..]),
        (r#"Service.Meta["a-b"] != `c d`"#, &["b"]),
        (r#""x" in Service.Tags and Service.Meta contains v"#, &["a"]),
        ("x not in Service.Tags and w in Service.Meta.v", &["b"]),
        ("Service.Tags is not empty or Checks.Status==critical", &["a", "b"]),
        (r#"Service.Meta.v matches "^\\d" and Service.ID not matches b"#, &["a"]),
        ("Service.Port == 1 or Service.Port == 2 and Node.Node is empty", &["a"]),
        ("not (Service.Port == 1 or Service.Port == 2)", &[]),
        ("not Service.Port == 1 and Service.Port == 2", &["b"]),
    ] {
        assert_eq!(column(&filtered("web", filter).json(), "/Service/ID"), json!(ids), "{filter}");
    }
    for broken in [
        "Service.Nothing == 1",
        "Service.Tags == x",
        "Service.Port == many",
        "Service.ID ==",
        "Service.ID == a b",
        "Service.ID == \"ü",
        "Service.ID matches `(`",
        "(Service.ID is empty",
        &"(".repeat(5000),
    ] {
        filtered("nobody", broken).is(400, "Invalid filter");
    }
}

#[tokio::test]
async fn both_ways_into_the_registry_see_each_other() {
    let (cluster, [agent]) = start();
    let registry =
        Registry::new(&Remote::new(&cluster.clients(), RemoteOptions::default()).unwrap());
    let mut native = Instance::new("web", "127.0.0.2:80").unwrap();
    (native.id, native.zone, native.weight) = ("n".into(), "east".into(), 7);
    native.checks.push(Check::new("ttl", Probe::Ttl { seconds: 600 }));
    registry.register(&native).await.unwrap();
    agent.put("agent/check/pass/service:n:ttl", "");
    let row = &agent.read("health/service/web?passing")[0];
    assert_eq!(column(&row["Checks"], "/CheckID"), json!(["serfHealth", "service:n:ttl"]));
    assert_eq!(row["Service"]["Meta"], json!({"zone": "east"}));
    assert_eq!(row["Service"]["Weights"]["Passing"], 7);

    agent.register("web", "c", json!({"Meta": {"zone": "west"}}));
    agent.put("agent/maintenance?enable=false", "");
    let wait = agent.watch("health/service/web?passing");
    agent.put("agent/maintenance?enable=true", "");
    assert_eq!(column(&wait.answer().json(), "/Service/ID"), json!(["n"]));
    agent.put("agent/service/maintenance/c?enable=true&reason=old", "");
    let listed = registry.view().await.unwrap().read(|all| all.instance("web", "c").cloned());
    let listed = listed.unwrap();
    assert_eq!((&*listed.instance.zone, listed.draining.as_deref()), ("west", Some("old")));
}

#[test]
fn checks_of_services_and_of_the_node_are_probed_as_they_were_defined() {
    let (cluster, [agent]) = start();
    let (own, every) = (cluster.endpoints(), "500ms");
    let checks = json!([
        {"http": format!("http://{own}/v1/kv/probed"), "method": "PUT", "body": "yes", "interval": every},
        {"TCP": own.trim_start_matches("127.0.0.1"), "Interval": every},
        {"GRPC": own, "grpc_use_tls": false, "Interval": 500_000_000},
        {"HTTP": format!("http://{own}/nothing"), "Status": "passing", "Interval": every},
    ]);
    agent.register("web", "w", json!({ "Checks": checks }));
    agent.put("agent/check/register", json!({"Name": "port", "TCP": own, "Interval": every}));
    eventually("all verdicts", || {
        let found = column(&agent.read("health/service/web")[0]["Checks"], "/Status");
        found == json!(["passing", "passing", "passing", "passing", "passing", "critical"])
    });
    agent.get("kv/probed?raw").is(200, "yes");
}

#[tokio::test]
async fn only_checks_of_the_consul_api_follow_redirects_and_only_unless_that_is_disabled() {
    let (cluster, [agent]) = start();
    let url = format!("http://{}/v1//status/leader", agent.http);
    let check = |disable| json!({"HTTP": url, "Interval": "500ms", "DisableRedirects": disable});
    agent.register("web", "w", json!({"Checks": [check(false), check(true)]}));
    let mut native = Instance::new("web", "127.0.0.2:80").unwrap();
    native.checks.push(Check { interval_ms: 500, ..Check::new("http", Probe::get(&url)) });
    let remote = Remote::new(&cluster.clients(), RemoteOptions::default()).unwrap();
    Registry::new(&remote).register(&native).await.unwrap();
    let moved = "HTTP 301 Moved Permanently";
    eventually("all results", || {
        column(&agent.read("health/checks/web"), "/Output") == json!(["HTTP 200 OK", moved, moved])
    });
}

#[test]
fn a_check_keeps_its_state_with_another_ttl_and_the_next_report_takes_that() {
    let (_cluster, [agent]) = start();
    let status = || agent.read("agent/checks")["service:w"]["Status"].clone();
    agent.register("web", "w", json!({"Check": {"TTL": "10m"}}));
    agent.put("agent/check/pass/service:w", "");
    let session = agent.session(json!({"ServiceChecks": [{"ID": "service:w"}]}));
    agent.register("web", "w", json!({"Check": {"TTL": "20m"}}));
    agent.put("agent/check/register", json!({"Name": "service:w", "ServiceID": "w", "TTL": "1s"}));
    assert_eq!(status(), "passing");
    agent.put(&format!("session/renew/{session}"), "");
    agent.put("agent/check/pass/service:w", "");
    eventually("the new time", || status() == "critical");
}

#[test]
fn an_instance_is_critical_while_its_node_is_missing() {
    let (cluster, [agent]) = start();
    let entry = json!({"Node": "far", "Address": "127.0.0.2", "Service": {"Service": "db"}});
    agent.put("catalog/register", &entry);
    let wait = agent.watch("health/service/db?passing");
    succeed(&["del", "synod/services/_consul-nodes/far", "--endpoints", &cluster.endpoints()]);
    assert_eq!(wait.answer().json(), json!([]));
    let row = &agent.read("health/service/db")[0];
    let printed = [&row["Node"]["Node"], &row["Checks"][0]["CheckID"], &row["Checks"][0]["Status"]];
    assert_eq!(printed, ["far", "_node_missing", "critical"]);
    agent.put("catalog/register", &entry);
    agent.get("health/service/db?passing").is(200, "far");
}
