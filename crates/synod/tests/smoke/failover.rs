//! The leader of three nodes is killed under load. `timing/kill.rs` checks how soon writes resume.

use synod_testkit::cluster::Cluster;
use synod_testkit::load::{Load, check_against, read_all};
use synod_testkit::{TIMEOUT, wait_for};

#[test]
fn raft_loses_no_acknowledged_write() {
    kill_the_leader("raft");
}

#[test]
fn paxos_loses_no_acknowledged_write() {
    kill_the_leader("paxos");
}

fn kill_the_leader(consensus: &str) {
    let mut cluster = Cluster::start_with(3, &["--consensus", consensus]);
    let load = Load::start(3, &cluster.clients());
    let wait_for_writes = |round| {
        load.begin_round(round);
        wait_for("acknowledged writes", TIMEOUT, || (load.acknowledged(round) >= 20).then_some(()));
    };
    wait_for_writes(0);
    let leader = cluster.wait_for_leader();
    cluster.nodes[leader].kill();
    wait_for_writes(1);
    let outcomes = load.stop();

    cluster.nodes[leader].start();
    cluster.nodes[leader].wait_ready();
    for node in &cluster.nodes {
        let stored = read_all(&[node.client()], "load/");
        assert_eq!(check_against(&outcomes, &stored), Ok(()), "{}", node.name);
    }
}
