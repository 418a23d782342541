//! Services, their instances, and drains.

use serde_json::json;
use synod::registry::{InstanceRecord, Registry, Routes, Status};

use super::bench::Bench;

struct Idle;

impl Routes for Idle {
    fn uses(&self, _: &InstanceRecord) -> bool {
        false
    }
}

#[test]
fn an_instance_is_drained_resumed_and_deregistered() {
    let bench = Bench::new();
    bench.register("web", "w1", Status::Passing, "fine");
    bench.register("web", "w2", Status::Critical, "disk is on fire");
    let service = || bench.web_client.get("/console/services").follow("web");
    let overview = bench.web_client.get("/").assert_contains("1 problem needs attention");
    overview
        .follow("Service web has 1 critical instance")
        .follow("w2")
        .assert_contains("disk is on fire");
    let registry = Registry::new(&bench.kv);
    let asked = service().row(">w1<").follow("Drain").assert_contains("the last instance");
    let router = bench.run(registry.router(Some("web"), "the shop"));
    asked
        .press("Drain instance", &[("reason", "new kernel")])
        .assert_contains("new kernel")
        .assert_contains("the shop");
    bench.web_client.get("/").assert_contains("no available instances");
    bench.run(async {
        router.run(&registry.view().await?, &Idle, async {}).await;
        registry.drained("web", "w1", synod_testkit::TIMEOUT).await
    });
    service()
        .follow("w1")
        .assert_contains("The instance can be stopped")
        .press("Resume", &[])
        .is(200)
        .assert_lacks("draining");
    let asked = service().row(">w2<").follow("Deregister").assert_lacks("the last instance");
    asked.press("Deregister instance", &[]).assert_contains(">w1<").assert_lacks(">w2<");
    asked.press("Deregister instance", &[]).is(404);
    bench.web_client.get("/").assert_contains("<h1>No problems found</h1>");
    bench.put("synod/routers//1", json!({ "name": "n1", "complaints": ["bad route"] }).to_string());
    bench
        .web_client
        .get("/")
        .follow("n1: bad route")
        .assert_contains("Rejected by xDS")
        .assert_contains("bad route");
}

#[test]
fn of_ten_thousand_instances_the_sick_one_is_on_the_first_page() {
    let bench = Bench::new();
    bench.put_many(10_000, |number| {
        let service = if number < 5_000 { format!("s{number:04}") } else { "web".into() };
        let instance =
            json!({ "service": service, "id": format!("i{number}"), "host": "127.0.0.1" });
        (format!("synod/services/{service}/i{number}"), json!({ "instance": instance }).to_string())
    });
    bench.register("web", "sick", Status::Critical, "no");
    let list = bench
        .web_client
        .wait_for("/", "10,001 instances")
        .follow("Services")
        .assert_contains(">s0048<");
    list.follow("Next page").assert_contains(">s0049<").assert_lacks(">s0048<");
    let web = list.follow("web").assert_contains(">sick<");
    web.follow("Next page").assert_contains(">i5049<").assert_lacks(">sick<");
    assert!(list.bytes.len() + web.bytes.len() < 80_000);
    bench
        .web_client
        .get("/console/services?find=4999")
        .assert_contains(">s4999<")
        .assert_lacks(">web<");
    bench
        .web_client
        .get("/console/services/view?service=web&find=i9999")
        .assert_contains(">i9999<");
}

#[test]
fn a_node_of_consuls_is_not_deregistered_here() {
    let bench = Bench::new();
    bench.json("PUT", "/v1/catalog/register", &json!({"Node": "far", "Address": "127.0.0.2"}));
    let nodes = bench
        .web_client
        .get("/console/services")
        .follow("_consul-nodes")
        .assert_lacks("Deregister");
    nodes.follow("far").assert_contains("Drain").assert_lacks("Deregister");
    bench.web_client.get("/console/services/deregister?service=_consul-nodes&id=far").is(409);
}
