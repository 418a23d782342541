//! `synod doctor` without any rule. What it says of lost nodes and full disks is tried in `failures.rs`.

use synod::registry::Status;

use super::operator::Operator;
use synod_testkit::cluster::Cluster;
use synod_testkit::load::runtime;
use synod_testkit::process::Process;
use synod_testkit::{http, succeed, synod};

#[test]
fn a_new_node_is_well_and_untouched_and_a_dead_one_is_not_well() {
    let mut cluster = Cluster::start_with(1, &["--jobs", "false"]);
    let at = Operator(cluster.endpoints());
    assert!(at.run("doctor").contains("No problems found"));
    assert!(at.run("alerts").contains("no alert rules are defined"));
    assert!(http::get(&at.0, "/metrics").unwrap().1.contains("\nsynod_revision 1\n"));
    assert!(!cluster.nodes[0].data().join("alerts.1").exists());
    cluster.nodes[0].kill();
    at.until("doctor", 1, &["is unreachable", "synod up", "1 problem."]);
    at.until("doctor --json", 1, &["\"is_problem\":true"]);
    assert!(at.refused("alerts", 1).contains("cannot reach"));
}

#[test]
fn it_names_services_drains_complaints_and_dead_tasks() {
    let cluster = Cluster::start(1);
    let at = Operator(cluster.endpoints());
    at.instance("web", Status::Critical);
    at.instance("old", Status::Passing);
    at.run(r#"put synod/routers//1 {"name":"stubborn","complaints":["rejected-by-a-client"]}"#);
    runtime().block_on(async { at.registry().drain("old", "one", "").await.unwrap() });
    for queue in ["idle", "mails"] {
        succeed(&["tasks", "--endpoints", &at.0, "submit", queue, "x", "--attempts", "1"]);
    }
    let mut work = synod(&["work", "--endpoints", &at.0, "mails", "--", "false"]);
    let _worker = Process::start("work", &mut work, cluster.folder());
    let words = [
        "Service web has no healthy instance: 1 critical",
        "Draining one has not finished: it is still used by stubborn",
        "stubborn reports: rejected-by-a-client",
        "Queue mails has permanently failed tasks: 1.",
    ];
    assert!(!at.until("doctor", 1, &words).contains("idle"));
}
