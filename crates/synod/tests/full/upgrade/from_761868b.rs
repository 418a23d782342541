//! Tests that need the binary of 761868b, the last release of format 3.

mod exports;
mod joining;
mod retention;
mod sql;
mod task_queues;

use std::fs;

use synod_testkit::etcdctl::Etcdctl;
use synod_testkit::process::Process;
use synod_testkit::web_client::WebClient;
use synod_testkit::{TIMEOUT, refused, succeed, synod, wait_for};

use super::cluster::{Cluster, NODES, Release, Stop};
use super::{check_transactions, upgrade_under_load};

const RELEASE: Release = Release("761868b");

#[test]
fn a_rolling_upgrade_under_load_applies_every_acknowledged_write_once() {
    upgrade_under_load(Cluster::start_released(RELEASE), |cluster, upgraded| {
        if upgraded < NODES {
            let old = cluster.address(upgraded).client;
            assert!(refused(&["can-stop", "--endpoints", &old], 1).contains("without this check"));
        }
        if upgraded > 0 {
            // Only the last upgrade switches KIP-890 on.
            check_transactions(cluster, upgraded == NODES);
        }
    });
}

#[test]
fn a_worker_serves_nothing_while_released_nodes_have_authentication() {
    let (cluster, folder) = (Cluster::start_released(RELEASE), tempfile::tempdir().unwrap());
    let at = cluster.address(0).client;
    let mut command = synod(&["worker", "--stop-with-stdin", "--user", "root:r"]);
    command.args(["--endpoints", &at, "--data"]).arg(folder.path().join("w"));
    let mut worker = Process::start("w", &mut command, folder.path());
    let ready = worker.wait_for_output(|output| output.ends_with('\n'));
    let web = WebClient::at(ready.split_whitespace().last().unwrap());
    let log = "/jobs/v1/0a-1/log/m000000/0";
    web.get("/jobs").is(200);
    web.get(log).is(404);

    let etcdctl = Etcdctl::find(&at).unwrap();
    for line in ["user add root:r", "user grant-role root root", "auth enable"] {
        etcdctl.run(&Vec::from_iter(line.split(' ')));
    }
    wait_for("the worker to refuse", TIMEOUT, || (web.get(log).status != 404).then_some(()));
    for path in ["/jobs", log] {
        web.get(path).is(503).assert_contains("upgrade the nodes first");
    }
}

#[test]
fn a_topic_with_an_internal_name_of_kafka_stays_until_it_is_deleted() {
    let mut cluster = Cluster::start_released(RELEASE);
    cluster.released_cli(0, "topics create __consumer_offsets --partitions 1");
    (0..NODES).for_each(|node| cluster.upgrade(node, Stop::Graceful));
    let (endpoint, input) = (cluster.address(0).client, tempfile::NamedTempFile::new().unwrap());
    let command = |verb| ["topics", verb, "__consumer_offsets", "--endpoints", &endpoint];
    fs::write(&input, "kept\n").unwrap();
    assert!(synod(&command("produce")).stdin(input.reopen().unwrap()).status().unwrap().success());
    assert_eq!(succeed(&command("consume")), "kept\n");
    succeed(&command("delete"));
    assert!(refused(&command("create"), 1).contains("internal topic of Kafka"));
}
