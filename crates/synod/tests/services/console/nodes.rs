//! Members, and a node that has no leader.

use super::bench::Bench;
use synod_testkit::cluster::{Cluster, Node};
use synod_testkit::web_client::{Page, WebClient};
use synod_testkit::{TIMEOUT, wait_for};

/// Members change only when they have been connected for a while.
fn insist(asked: &Page, label: &str) -> Page {
    wait_for(label, TIMEOUT, || Some(asked.press(label, &[])).filter(|page| page.status == 200))
}

#[test]
fn threads_are_measured_on_request() {
    let bench = Bench::new();
    let nodes = bench.web_client.get("/console/nodes");
    nodes
        .follow("Measure for a second")
        .assert_contains("Busiest thread")
        .assert_contains("%, engine ");
}

#[test]
fn a_learner_is_promoted_made_leader_and_removes_the_founder() {
    let bench = Bench::new();
    let mut second = Node::new("n2", bench.cluster.folder());
    bench.run(bench.kv.member_add(vec![format!("http://{}", second.peer())], true));
    let nodes = || bench.web_client.get("/console/nodes");
    let asked = nodes().row("never started").follow("Promote");
    asked.press("Promote member", &[]).is(409).assert_contains("not caught up");
    let all = format!("n1=http://{},n2=http://{}", bench.cluster.nodes[0].peer(), second.peer());
    second.arguments =
        ["--initial-cluster", &all, "--initial-cluster-state", "existing"].map(String::from).into();
    second.start();
    second.wait_ready();
    insist(&asked, "Promote member").assert_lacks("learner");
    bench.web_client.wait_for("/", "<h1>No problems found</h1>").assert_contains("2 of 2 up");
    insist(&nodes().follow("Make leader"), "Transfer leadership");
    bench.web_client.wait_for("/", "leader: n2");
    let there = format!("href='http://{}/console/nodes/lead?id=", second.client());
    nodes().follow("Make leader").assert_contains("Continue on n2").assert_contains(&there);
    let asked = WebClient::at(&second.client()).get("/console/nodes").row(">n1<").follow("Remove");
    insist(&asked, "Remove member").assert_lacks(">n1<");
}

#[test]
fn without_a_leader_every_page_shows_what_the_node_last_knew() {
    let mut bench = Bench::on(Cluster::start_with(3, &["--jobs=false"]));
    bench.fill("shop");
    bench.web_client.wait_for("/", "3 of 3 up");
    bench.cluster.nodes[2].kill();
    bench.web_client.get("/").assert_contains("Node n3 is unreachable");
    bench.cluster.nodes[1].kill();
    bench.web_client.wait_for("/metrics", "\nsynod_has_leader 0");
    bench
        .web_client
        .get("/")
        .assert_contains("Node n1 has no leader")
        .assert_contains("1 of 3 up")
        .assert_contains("1 dead task");
    for (path, page) in bench.web_client.walk() {
        page.assert_contains("The data shown may be stale").is(if path.contains("/lead?") {
            503
        } else {
            200
        });
    }
    let page = bench.web_client.get("/console/keys/view?key=app/shop");
    page.press("Save", &[("value", "typed")])
        .is(503)
        .assert_contains("no leader")
        .assert_contains("typed</textarea>");
}
