//! Tests that need the binary of d34be9ce, the first release of format 5.

use synod_base::FormatVersion;

use super::cluster::{Cluster, NODES, Release, Stop, start_new};
use super::sales;
use crate::sql_support::Server;
use crate::workloads::{self, Kind, Writers};

const RELEASE: Release = Release("d34be9ce");

#[test]
fn a_rolling_upgrade_under_load_applies_every_acknowledged_write_once() {
    sales::upgrade_under_load(RELEASE);
}

#[test]
fn no_acknowledged_write_is_lost_and_nodes_can_go_back_until_the_upgrade_is_finished() {
    let database = Server::start().expect("`.ci/install upgrade` installs the database server");
    let mut cluster = Cluster::start_with_all_ports(RELEASE);
    let cli = |command: &str| cluster.released_cli(0, command);
    let mut kinds = workloads::prepare_apis(&cli, &cluster.address(0), &database);
    kinds.extend(["holds", "steps", "s3-settings"].map(Kind::named));
    cli("tables create kept --partitions 1");
    cli("tables put kept key row");
    let writers = cluster.start_writers(&kinds, WRITES_PER_STATE);
    writers.require_progress("before the upgrade");

    cluster.released_cli(0, "tables delete kept");
    upgrade(&mut cluster, &writers, [0, 1, 2]);
    undelete(&|command| cluster.address(1).cli(command));
    cluster.address(2).cli("tables delete kept");
    let (backup, positions) = (tempfile::tempdir().unwrap(), writers.positions());
    cluster.address(1).cli(&format!("backups create {}", backup.path().display()));

    protect_bucket(&cluster, 400);
    roll_back(&mut cluster, &writers);
    undelete(&|command| cluster.released_cli(1, command));

    upgrade(&mut cluster, &writers, [2, 0, 1]);
    finish(&mut cluster, &writers);
    protect_bucket(&cluster, 200);
    let clients = cluster.stop_and_verify(writers);

    // The restored node uses the same MySQL shards.
    drop(cluster);
    let restored = Cluster::restore(RELEASE, backup.path());
    for (mut client, position) in clients.into_iter().zip(positions) {
        client.forget_from(position);
        client.require_data(&restored.address(0));
    }
}

/// Brings back the table that the other binary has deleted.
fn undelete(cli: &dyn Fn(&str) -> String) {
    cli("tables undelete kept");
    assert_eq!(cli("tables get kept key"), "key\nrow\n");
}

/// A released node would ignore the block, and misread the ownership.
fn protect_bucket(cluster: &Cluster, expected: u16) {
    let send = |path: &str, body: &str| {
        synod_testkit::http::send(&cluster.address(0).s3, "PUT", path, body).unwrap()
    };
    assert_eq!(send("/protected?x-amz-object-ownership=ObjectWriter", "").0, 200);
    let ownership = "<OwnershipControls><Rule><ObjectOwnership>ObjectWriter</ObjectOwnership></Rule>\
        </OwnershipControls>";
    for (path, body) in [
        ("/protected?publicAccessBlock", "<PublicAccessBlockConfiguration/>"),
        ("/protected?ownershipControls", ownership),
    ] {
        let (status, text) = send(path, body);
        assert_eq!(status, expected, "{path}: {text}");
        assert_eq!(text.contains("synod upgrade finish"), expected == 400, "{path}: {text}");
    }
}

/// The leader is first a released node, and then a new one.
fn upgrade(cluster: &mut Cluster, writers: &Writers, order: [usize; NODES]) {
    for node in order {
        cluster.upgrade(node, Stop::Graceful);
        cluster.move_leader_to(order[1]);
        writers.require_progress(&format!("after upgrading node {node}"));
        check_format(cluster, node, FormatVersion::V5);
    }
}

/// Begins with a kill of the leader, so that the released binary recovers from the new one's log.
fn roll_back(cluster: &mut Cluster, writers: &Writers) {
    for node in 0..NODES {
        cluster.move_leader_to(0);
        RELEASE.start(cluster.stop(node, if node == 0 { Stop::Kill } else { Stop::Graceful }));
        writers.require_progress(&format!("after rolling back node {node}"));
    }
}

fn finish(cluster: &mut Cluster, writers: &Writers) {
    let format = FormatVersion::CURRENT;
    let output = cluster.address(1).cli("upgrade finish");
    assert_eq!(output, format!("the upgrade is finished: the cluster uses format {format}\n"));
    for node in 0..NODES {
        start_new(cluster.stop(node, Stop::Graceful));
        writers.require_progress(&format!("after restarting node {node}"));
        check_format(cluster, node, format);
    }
}

/// Asks a node that runs the new binary.
fn check_format(cluster: &Cluster, node: usize, format: FormatVersion) {
    let status = cluster.address(node).objects("upgrade status --json --timeout=30s").remove(0);
    assert_eq!(status["cluster_format"], format.0, "{status}");
    assert_eq!(status["finished"], format == FormatVersion::CURRENT, "{status}");
}

const WRITES_PER_STATE: usize = 4;
