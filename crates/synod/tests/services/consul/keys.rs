//! Consul's KV, transactions and sessions.

use serde_json::{Value, json};

use super::agent::{column, eventually, start};
use synod_testkit::succeed;

fn step(verb: &str, key: &str) -> Value {
    json!({"KV": {"Verb": verb, "Key": key, "Value": "bmV3"}})
}

#[test]
fn a_transaction_sees_its_own_steps_and_is_done_wholly_or_not() {
    let (cluster, [agent]) = start();
    let session = agent.session(json!({}));
    for key in ["t/a", "t/c", "t/e", "u"] {
        agent.put(&format!("kv/{key}?acquire={session}"), "old");
    }
    let failing = json!([step("delete-tree", ""), step("get", "u")]);
    agent.ask("PUT", "txn", failing).answer().is(409, r#""OpIndex":1"#);
    let steps = [("delete-tree", "t/"), ("cas", "t/b"), ("set", "t/c"), ("get-tree", "")];
    let done = agent.put("txn", json!(steps.map(|(verb, key)| step(verb, key))));
    assert_eq!(column(&done["Results"], "/KV/Value"), json!([null, null, "bmV3", "bmV3", "b2xk"]));
    let all = agent.read("kv/?recurse");
    assert_eq!(all, json!(column(&done["Results"], "/KV").as_array().unwrap()[2..]));
    assert_eq!(column(&all, "/Session"), json!([null, null, session]));

    let many = |count| Value::from_iter((0..count).map(|n| step("set", &format!("m/{n}"))));
    agent.put("txn", many(128));
    agent.ask("PUT", "txn", many(129)).answer().is(413, "too many operations");
    succeed(&["put", "synod/consul/kv/e", "by etcd's API", "--endpoints", &cluster.endpoints()]);
    agent.get("kv/e?raw").is(200, "by etcd's API");
    assert_eq!(agent.read("kv/?keys&separator=/"), json!(["e", "m/", "t/", "u"]));
}

#[test]
fn a_wait_for_keys_ends_when_they_go_and_not_for_others() {
    let (_cluster, [agent]) = start();
    agent.put("kv/t/a", "1");
    let index = agent.get("kv/t/a").index();
    let waits = ["kv/t/a", "kv/t/?recurse", "kv/t/?keys"].map(|path| agent.watch(path));
    agent.put("kv/t/a", "1");
    agent.put("kv/u", "1");
    agent.ask("DELETE", "kv/t/a?cas=0", "").answer().is(200, "false");
    agent.ask("DELETE", "kv/t/a", "").answer().is(200, "true");
    for answer in waits.map(|wait| wait.answer()) {
        assert!(answer.status == 404 && answer.index() > index, "{answer:?}");
    }
}

#[test]
fn keys_of_a_lost_session_rest_for_its_delay_and_released_ones_do_not() {
    let (_cluster, [agent]) = start();
    let [long, short, next] = ["60s", "1s", "0s"].map(|d| agent.session(json!({"LockDelay": d})));
    let lock = |key: &str, session: &str| agent.put(&format!("kv/{key}?acquire={session}"), "v");
    for number in 0..70 {
        assert_eq!(lock(&format!("k/{number}"), &long), true);
    }
    agent.put("kv/k/0", "a plain write keeps the lock");
    assert_eq!(agent.put(&format!("kv/k/0?release={next}"), ""), false);
    assert_eq!(agent.put(&format!("kv/k/0?release={long}"), ""), true);
    agent.put(&format!("session/destroy/{long}"), "");
    assert!(!agent.get("kv/k/?recurse").body.contains("Session"));
    assert_eq!([lock("k/9", &next), lock("k/0", &short), lock("k/0", &short)], [false, true, true]);
    agent.ask("PUT", &format!("kv/x?acquire={long}"), "").answer().is(500, "invalid session");
    agent.put(&format!("session/destroy/{short}"), "");
    eventually("the delay to end", || lock("k/0", &next) == true);
    assert_eq!(agent.read("kv/k/0")[0]["LockIndex"], 3);
}

#[test]
fn a_session_ends_with_its_check_or_its_node() {
    let (_cluster, [agent]) = start();
    agent.register("web", "w", json!({"Check": {"TTL": "10m", "Status": "passing"}}));
    agent.put("catalog/register", json!({"Node": "far", "Address": "127.0.0.2"}));
    for (body, end) in [
        (json!({"ServiceChecks": [{"ID": "service:w"}]}), "agent/check/fail/service:w"),
        (json!({"Node": "far", "Checks": []}), "catalog/deregister"),
    ] {
        let session = agent.session(body.clone());
        assert_eq!(agent.put(&format!("kv/{session}?acquire={session}"), ""), true);
        let wait = agent.watch(&format!("kv/{session}"));
        agent.put(end, json!({"Node": "far"}));
        assert_eq!(column(&wait.answer().json(), "/Session"), json!([null]));
        agent.ask("PUT", "session/create", body).answer().is(500, "");
    }
    assert_eq!(agent.read("session/list"), json!([]));
}

#[test]
fn the_trees_of_a_transaction_share_one_limit_and_cleared_ones_cost_nothing() {
    let (_cluster, [agent]) = start();
    for part in 0..8 {
        agent.put("txn", Value::from_iter((0..128).map(|n| step("set", &format!("t/{part}/{n}")))));
    }
    let mut steps = vec![step("get-tree", "t/"); 127];
    agent.ask("PUT", "txn", json!(steps)).answer().is(413, "100000 keys");
    (steps[0], steps[125]) = (step("delete-tree", "t/"), step("set", "t/new"));
    let done = agent.put("txn", json!(steps));
    assert_eq!(column(&done["Results"], "/KV/Key"), json!(["t/new", "t/new"]));
    assert_eq!(agent.read("kv/?keys"), json!(["t/new"]));
}
