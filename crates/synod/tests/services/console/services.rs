//! Services, their instances, and drains.

use serde_json::json;
use synod::registry::{Listed, Registry, Routes, Status};

use super::bench::Bench;

struct Idle;

impl Routes for Idle {
    fn uses(&self, _: &Listed) -> bool {
        false
    }
}

#[test]
fn an_instance_is_drained_resumed_and_deregistered() {
    let bench = Bench::new();
    bench.register("web", "w1", Status::Passing, "fine");
    bench.register("web", "w2", Status::Critical, "disk is on fire");
    let service = || bench.visitor.get("/console/services").follow("web");
    let overview = bench.visitor.get("/").says("1 problem needs attention");
    overview.follow("Service web has 1 critical instance").follow("w2").says("disk is on fire");
    let registry = Registry::new(&bench.kv);
    let asked = service().row(">w1<").follow("Drain").says("the last instance");
    let router = bench.run(registry.router(Some("web"), "the shop"));
    asked.press("Drain instance", &[("reason", "new kernel")]).says("new kernel").says("the shop");
    bench.visitor.get("/").says("no available instances");
    bench.run(async {
        router.run(&registry.view().await?, &Idle, async {}).await;
        registry.drained("web", "w1", synod_testkit::PATIENCE).await
    });
    service()
        .follow("w1")
        .says("The instance can be stopped")
        .press("Resume", &[])
        .is(200)
        .lacks("draining");
    let asked = service().row(">w2<").follow("Deregister").lacks("the last instance");
    asked.press("Deregister instance", &[]).says(">w1<").lacks(">w2<");
    asked.press("Deregister instance", &[]).is(404);
    bench.visitor.get("/").says("<h1>No problems found</h1>");
    bench.put("synod/routers//1", json!({ "name": "n1", "complaints": ["bad route"] }).to_string());
    bench.visitor.get("/").follow("n1: bad route").says("Rejected by xDS").says("bad route");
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
    let list = bench.visitor.wait_for("/", "10,001 instances").follow("Services").says(">s0048<");
    list.follow("Next page").says(">s0049<").lacks(">s0048<");
    let web = list.follow("web").says(">sick<");
    web.follow("Next page").says(">i5049<").lacks(">sick<");
    assert!(list.bytes.len() + web.bytes.len() < 80_000);
    bench.visitor.get("/console/services?find=4999").says(">s4999<").lacks(">web<");
    bench.visitor.get("/console/services/view?service=web&find=i9999").says(">i9999<");
}

#[test]
fn a_node_of_consuls_is_not_deregistered_here() {
    let bench = Bench::new();
    bench.json("PUT", "/v1/catalog/register", &json!({"Node": "far", "Address": "127.0.0.2"}));
    let nodes = bench.visitor.get("/console/services").follow("_consul-nodes").lacks("Deregister");
    nodes.follow("far").says("Drain").lacks("Deregister");
    bench.visitor.get("/console/services/deregister?service=_consul-nodes&id=far").is(409);
}
