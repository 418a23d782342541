//! Choosing and changing the consensus protocol and the number of replicas.

use std::time::Duration;

use serde_json::{Value, json};
use synod::ConsensusProtocol::{Paxos, Raft};
use synod::tables::Tables;
use synod_testkit::load::{self, Load};
use synod_testkit::{TIMEOUT, http, wait_for};

use super::operator::{Operator, has};
use super::writers::Writers;

fn three(protocol: &str) -> Operator {
    let op = Operator::with(3, &["--consensus", protocol]);
    op.cluster.nodes.iter().for_each(|node| drop(op.id_of(&node.name)));
    op
}

/// Waits until every partition of the table reports this protocol.
fn runs(op: &Operator, table: &str, protocol: &str) {
    wait_for(protocol, TIMEOUT, || {
        let partitions = op.json(&format!("table show {table}"));
        partitions.iter().all(|partition| partition["consensus"] == protocol).then_some(())
    });
}

#[test]
fn a_paxos_cluster_splits_grows_fails_over_and_restarts() {
    let mut op = three("paxos");
    op.create("t --by range");
    op.create("other --consensus raft");
    let writers = Writers::start(&op.cluster.clients(), "t", Duration::from_millis(10));
    op.run("table split t 1000000");
    op.add("n4");
    op.run("rebalance --patience 60s");
    let leader = op.cluster.wait_for_leader();
    op.cluster.nodes[leader].kill();
    op.cluster.wait_for_leader();
    op.run("put after failover");
    op.cluster.nodes[leader].start();
    op.cluster.nodes[leader].wait_ready();
    writers.check(&op);
    runs(&op, "t", "paxos");
    runs(&op, "other", "raft");
    has(&op.run("consensus show"), "coordination paxos table other raft table t paxos");
    wait_for("the roles of Paxos", TIMEOUT, || {
        let status = op.run("status");
        let count = |role: &str| status.matches(&format!("paxos ({role})")).count();
        (count("proposer") == 1 && count("acceptor") == 3).then_some(())
    });
    let page = |path| http::get(&op.cluster.nodes[0].client(), path).unwrap().1;
    has(&page("/console/nodes"), "acceptor and learner");
    has(&page("/console/tables/view?name=t"), "paxos");
}

#[test]
fn protocol_changes_under_load_lose_no_write_and_never_lower_the_term() {
    let op = three("raft");
    let keys = Load::start(3, &op.cluster.clients());
    load::runtime().block_on(async {
        let (remote, mut term) = (load::remote(&op.cluster.clients()[..1]), None);
        for round in 1..=synod_features::by_tier(10, 50) {
            let protocol = if round % 2 == 1 { Paxos } else { Raft };
            keys.begin_round(round);
            // A busy machine can delay a member's confirmation, or cause an election.
            let started = std::time::Instant::now();
            while let Err(error) = remote.set_consensus(protocol).await {
                assert!(started.elapsed() < TIMEOUT, "{error}");
            }
            assert_eq!(remote.consensus().await.unwrap().coordination, protocol);
            let now = Some(remote.endpoint_status(0).await.unwrap().term);
            assert!(std::mem::replace(&mut term, now) <= now);
            wait_for("a write", TIMEOUT, || (keys.acknowledged(round) > 0).then_some(()));
        }
    });
    let outcomes = keys.stop();
    let stored = load::read_all(&op.cluster.clients(), "load/");
    assert_eq!(load::check_against(&outcomes, &stored), Ok(()));
}

#[test]
fn a_live_table_changes_its_protocol_and_goes_from_one_replica_to_three_and_back() {
    let op = three("raft");
    op.create("t --partitions 6 --replicas 1");
    let writers = Writers::start(&op.cluster.clients(), "t", Duration::from_millis(5));
    for (flags, replicas, protocol) in [
        ("--replicas 3", 3, "raft"),
        ("--consensus paxos", 3, "paxos"),
        ("--replicas 1", 1, "paxos"),
        ("--replicas 3 --consensus raft", 3, "raft"),
        ("--replicas 1", 1, "raft"),
    ] {
        op.run(&format!("table alter t {flags} --patience 60s"));
        assert!(op.replicas("t").iter().all(|nodes| nodes.len() == replicas), "{flags}");
        runs(&op, "t", protocol);
    }
    has(&op.run("consensus set paxos --all"), "coordination group runs paxos table t runs paxos");
    has(&op.run("table alter t --replicas 5"), "3 replicas per partition, and gets up to 5");
    writers.check(&op);
    op.feed("table alter t --replicas 0", "").is_refusal(1, "1 to 7 replicas");
    op.feed("table alter nope --replicas 1", "").is_refusal(1, "does not exist");
    assert_eq!(op.feed("table alter t", "").code, 2);
    assert_eq!(op.feed("consensus set zab", "").code, 2);
}

#[test]
fn only_the_coordination_group_needs_all_members_to_choose_paxos() {
    let mut op = three("raft");
    op.create("t");
    op.cluster.nodes[2].kill();
    op.endpoints = op.cluster.clients()[..2].join(",");
    // Until a new leader is elected, the reason is another.
    wait_for("the refusal", TIMEOUT, || {
        let end = op.feed("consensus set paxos", "");
        assert_eq!(end.code, 1, "{end:?}");
        end.err.contains("or are unreachable: n3.").then_some(())
    });
    op.create("u --consensus paxos");
    has(&op.run("consensus show"), "coordination raft table t raft table u paxos");
}

#[test]
fn the_flag_applies_only_to_a_new_cluster_and_http_clients_can_choose_too() {
    let mut op = Operator::with(1, &["--consensus", "paxos"]);
    let client = op.cluster.nodes[0].client();
    let send = |method, body: Value| {
        let (status, reply) =
            http::send(&client, method, "/synod/v1/tables/t", &body.to_string()).unwrap();
        (status, serde_json::from_str::<Value>(&reply).unwrap()["consensus"].clone())
    };
    assert_eq!(send("PUT", json!({ "consensus": "zab" })).0, 400);
    assert_eq!(send("PUT", json!({ "consensus": "raft" })), (200, json!("raft")));
    assert_eq!(send("PATCH", json!({ "consensus": "paxos", "replicas": 1 })).0, 200);
    assert_eq!(send("GET", json!({})), (200, json!("paxos")));
    runs(&op, "t", "paxos");
    op.run("table remove t --purge");
    assert_eq!(op.run("get synod/tables/.consensus"), "");

    op.run("consensus set raft");
    let node = &mut op.cluster.nodes[0];
    node.kill();
    node.start();
    node.wait_ready();
    has(&node.process().stderr(), "--consensus paxos has no effect");
    has(&op.run("consensus show"), "coordination raft");
}
