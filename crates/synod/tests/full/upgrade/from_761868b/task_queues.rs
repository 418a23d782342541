//! A task queue gets partitions after a rolling upgrade, and keeps serving released clients.

use std::collections::BTreeSet;
use std::process::Command;

use synod_testkit::cluster::Cluster;
use synod_testkit::process::Process;
use synod_testkit::{TIMEOUT, refused, wait_for};

use super::RELEASE;

#[test]
fn tasks_of_released_nodes_and_clients_run_beside_those_in_partitions() {
    let old = RELEASE.binary().to_str().unwrap().to_owned();
    let new = synod_testkit::binary().to_str().unwrap().to_owned();
    let mut cluster = Cluster::start_adjusted(3, &[], |_, node| {
        node.wrapper = RELEASE.wrapper();
    });
    let endpoints = format!("--endpoints={}", cluster.endpoints());
    let run = |program: &str, line: &str| {
        wait_for(line, TIMEOUT, || {
            let output = Command::new(program).args(line.split(' ')).arg(&endpoints).output();
            output.unwrap().status.success().then_some(())
        });
    };
    let mut submitted = BTreeSet::new();
    let mut submit = || {
        for program in [&old, &new, &new, &new] {
            run(program, &format!("tasks submit q {}", submitted.len()));
            submitted.insert(submitted.len().to_string());
        }
    };
    let first = format!("--endpoints={}", cluster.nodes[0].client());
    for (number, node) in cluster.nodes.iter_mut().enumerate() {
        submit();
        let error = refused(&["tasks", "partitions", "q", "3", &first], 1);
        assert!(error.contains(if number == 0 { "unsupported" } else { "older" }), "{error}");
        node.kill();
        node.wrapper.clear();
        node.start();
        node.wait_ready();
    }
    run(&new, "tasks partitions q 3");
    submit();
    cluster.nodes[2].kill();
    submit();

    let done = tempfile::tempdir().unwrap();
    let _workers = [("old", &old), ("new", &new)].map(|(name, program)| {
        let mut command = Command::new(program);
        command.args(["work", "q", &endpoints, "--", "sh", "-c", "touch $0/$(cat)"]);
        Process::start(name, command.arg(done.path()), done.path())
    });
    wait_for("all tasks", TIMEOUT, || {
        submitted.iter().all(|name| done.path().join(name).exists()).then_some(())
    });
}
