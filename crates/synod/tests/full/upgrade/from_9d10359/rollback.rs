//! Three nodes are upgraded, rolled back, upgraded again and finished, under writes to every API.

use synod_testkit::redis::{Client, talk};

use super::{RELEASE, deletions, versions};
use crate::sql_support::Server;
use crate::upgrade::cluster::{Cluster, NODES, Stop, start_new};
use crate::workloads::{self, Writers};

const WITH_TASK_OPTIONS: [&str; 3] = [
    "tasks submit options x --time-limit 1h --delay 1h",
    "tasks cron options limited @yearly x --time-limit 1h",
    "tasks cron options zoned @yearly x --time-zone Asia/Tokyo",
];

#[test]
fn no_acknowledged_write_is_lost_and_nodes_can_go_back_until_the_upgrade_is_finished() {
    let database = Server::start().expect("`.ci/install upgrade` installs the database server");
    let mut cluster = Cluster::start_with_all_ports(RELEASE);
    let cli = |command: &str| cluster.released_cli(0, command);
    let kinds = workloads::prepare_apis(&cli, &cluster.address(0), &database);
    let writers = cluster.start_writers(&kinds, WRITES_PER_STATE);
    writers.require_progress("before the upgrade");
    let error = cluster.address(0).refusal("upgrade finish");
    assert!(error.contains("the node runs an older release"), "{error}");

    upgrade(&mut cluster, &writers, [0, 1, 2]);
    deletions::check_before_finish(&cluster);
    let error = cluster.address(0).refusal("files put /dev/null a\u{1}b");
    assert!(error.contains("run `synod upgrade finish`"), "{error}");
    let mut redis = Client::connect(cluster.address(0).redis_port);
    talk(&mut redis, "SYNOD.MOVE FREEZE -> ERR cannot use `synod move` before");
    check_that_task_options_are_refused(&cluster);
    set_s3_properties(&cluster, 400);
    let (backup, positions) = (tempfile::tempdir().unwrap(), writers.positions());
    cluster.address(1).cli(&format!("backups create {}", backup.path().display()));

    roll_back(&mut cluster, &writers);
    deletions::check_after_rollback(&cluster);
    check_that_task_options_are_refused(&cluster);

    upgrade(&mut cluster, &writers, [2, 0, 1]);
    finish(&mut cluster, &writers);
    set_s3_properties(&cluster, 200);
    for command in WITH_TASK_OPTIONS {
        cluster.address(0).cli(command);
    }
    let clients = cluster.stop_and_verify(writers);

    // The restored node uses the same MySQL shards.
    drop(cluster);
    let restored = Cluster::restore(RELEASE, backup.path());
    for (mut client, position) in clients.into_iter().zip(positions) {
        client.forget_from(position);
        client.require_data(&restored.address(0));
    }
}

/// A released node would ignore them.
fn set_s3_properties(cluster: &Cluster, expected: u16) {
    let rules = "<LifecycleConfiguration><Rule><Status>Enabled</Status>\
        <Expiration><Days>9</Days></Expiration></Rule></LifecycleConfiguration>";
    for (path, body) in [
        ("/bucket/tagged?x-amz-tagging=a", ""),
        ("/bucket/tagged?acl&x-amz-acl=public-read", ""),
        ("/bucket?policy", r#"{"Statement": []}"#),
        ("/bucket?lifecycle", rules),
    ] {
        let answer = synod_testkit::http::send(&cluster.address(0).s3, "PUT", path, body);
        let (status, text) = answer.unwrap();
        assert_eq!(status / 100, expected / 100, "{path}: {text}");
        assert_eq!(text.contains("synod upgrade finish"), expected == 400, "{path}: {text}");
    }
}

/// The leader is first a released node, and then a new one.
fn upgrade(cluster: &mut Cluster, writers: &Writers, order: [usize; NODES]) {
    for (step, node) in order.into_iter().enumerate() {
        cluster.upgrade(node, Stop::Graceful);
        cluster.move_leader_to(order[1]);
        writers.require_progress(&format!("after upgrading node {node}"));
        let old = &order[step + 1..];
        versions::check_reports(&cluster.address(node), old, 4);
        if !old.is_empty() {
            versions::check_finish_refused(&cluster.address(node), "run an older release", old);
        }
    }
}

/// Begins with a kill of the leader, so that the released binary recovers from the new one's log.
fn roll_back(cluster: &mut Cluster, writers: &Writers) {
    let last = cluster.address(2);
    cluster.move_leader_to(0);
    let killed = cluster.stop(0, Stop::Kill);
    versions::check_finish_refused(&last, "do not respond", &[0]);
    RELEASE.start(killed);
    writers.require_progress("after killing and rolling back node 0");
    // The others have seen this member with the new binary, which must no longer count.
    versions::check_finish_refused(&last, "run an older release", &[0]);
    versions::check_reports(&last, &[0], 4);
    for node in 1..NODES {
        RELEASE.start(cluster.stop(node, Stop::Graceful));
        cluster.move_leader_to(0);
        writers.require_progress(&format!("after rolling back node {node}"));
    }
    versions::check_reports(&last, &[0, 1, 2], 4);
}

fn finish(cluster: &mut Cluster, writers: &Writers) {
    cluster.move_leader_to(0);
    let output = cluster.address(1).cli("upgrade finish");
    assert_eq!(output, "the upgrade is finished: the cluster uses format 6\n");
    deletions::check_after_finish(cluster);
    writers.require_progress("after the upgrade is finished");
    for number in 0..NODES {
        let node = cluster.stop(number, Stop::Graceful);
        versions::check_directory_refused(node);
        start_new(node);
        writers.require_progress(&format!("after restarting node {number}"));
    }
    versions::check_reports(&cluster.address(0), &[], 6);
    assert_eq!(cluster.address(2).cli("upgrade finish"), output);
}

const WRITES_PER_STATE: usize = 4;

fn check_that_task_options_are_refused(cluster: &Cluster) {
    for command in WITH_TASK_OPTIONS {
        let error = cluster.address(0).refusal(command);
        assert!(error.contains("run `synod upgrade finish`"), "{error}");
    }
}
