//! Members, and a node that has no leader.

use super::bench::Bench;
use synod_testkit::cluster::{Cluster, Node};
use synod_testkit::visitor::{Page, Visitor};
use synod_testkit::{PATIENCE, wait_for};

/// Members change only when they have been connected for a while.
fn insist(asked: &Page, label: &str) -> Page {
    wait_for(label, PATIENCE, || Some(asked.press(label, &[])).filter(|page| page.status == 200))
}

#[test]
fn a_learner_is_promoted_made_leader_and_removes_the_founder() {
    let bench = Bench::new();
    let mut second = Node::new("n2", bench.cluster.folder());
    bench.run(bench.kv.member_add(vec![format!("http://{}", second.peer())], true));
    let nodes = || bench.visitor.get("/console/nodes");
    let asked = nodes().row("never started").follow("Promote");
    asked.press("Promote member", &[]).is(409).says("not caught up");
    let all = format!("n1=http://{},n2=http://{}", bench.cluster.nodes[0].peer(), second.peer());
    second.arguments =
        ["--initial-cluster", &all, "--initial-cluster-state", "existing"].map(String::from).into();
    second.start();
    second.wait_ready();
    insist(&asked, "Promote member").lacks("learner");
    bench.visitor.wait_for("/", "<h1>No problems found</h1>").says("2 of 2 up");
    insist(&nodes().follow("Make leader"), "Transfer leadership");
    bench.visitor.wait_for("/", "leader: n2");
    let there = format!("href='http://{}/console/nodes/lead?id=", second.client());
    nodes().follow("Make leader").says("Continue on n2").says(&there);
    let asked = Visitor::at(&second.client()).get("/console/nodes").row(">n1<").follow("Remove");
    insist(&asked, "Remove member").lacks(">n1<");
}

#[test]
fn without_a_leader_every_page_shows_what_the_node_last_knew() {
    let mut bench = Bench::on(Cluster::start_with(3, &["--jobs=false"]));
    bench.fill("shop");
    bench.visitor.wait_for("/", "3 of 3 up");
    bench.cluster.nodes[2].kill();
    bench.visitor.get("/").says("Node n3 is unreachable");
    bench.cluster.nodes[1].kill();
    bench.visitor.wait_for("/metrics", "\nsynod_has_leader 0");
    bench.visitor.get("/").says("Node n1 has no leader").says("1 of 3 up").says("1 dead task");
    for (path, page) in bench.visitor.walk() {
        page.says("The data shown may be stale").is(if path.contains("/lead?") {
            503
        } else {
            200
        });
    }
    let page = bench.visitor.get("/console/keys/view?key=app/shop");
    page.press("Save", &[("value", "typed")]).is(503).says("no leader").says("typed</textarea>");
}
