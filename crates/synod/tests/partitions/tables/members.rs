//! Nodes come, go and die, and partitions follow.

use std::time::Duration;

use super::operator::{Operator, has};
use super::writers::Writers;
use synod_testkit::{TIMEOUT, http, print_uncaptured, wait_for};

const REBALANCE: &str = "rebalance --patience 60s";

/// Three nodes that all take replicas.
fn three() -> Operator {
    let op = Operator::of(3);
    op.cluster.nodes.iter().for_each(|node| drop(op.id_of(&node.name)));
    op
}

#[test]
fn three_nodes_grow_to_five_and_shrink_to_three_under_load_and_lose_nothing() {
    let mut op = three();
    op.create("t --partitions 64");
    // The two others will go, so that most rows end up as copies that were moved.
    op.endpoints = op.cluster.nodes[0].client();
    let writers = Writers::start(&vec![op.endpoints.clone(); 4], "t", Duration::from_millis(10));
    let mut report = String::new();
    for (name, nodes) in [("n4", 4), ("n5", 5)] {
        let (before, plan) =
            (op.replicas("t"), op.run(&format!("rebalance --dry-run --add {name}")));
        op.add(name);
        has(&op.run(REBALANCE), "nothing has to move");
        let after = op.replicas("t");
        let pairs = after.iter().zip(&before);
        let got: Vec<_> = pairs.flat_map(|(a, b)| a.iter().filter(|n| !b.contains(n))).collect();
        assert!(got.iter().all(|node| *node == name), "moved between old nodes: {got:?}");
        let (moved, bound) = (got.len(), 192 * 11 / 10 / nodes);
        assert!((192 / nodes..=bound).contains(&moved), "{moved} moved, the bound is {bound}");
        has(&plan, &format!("{name} - 1 {moved} 0 {moved} ("));
        report += &format!("{name} got {moved} of 192 replicas, bound {bound}; ");
    }
    for name in ["n2", "n3"] {
        op.remove(name, "--patience 60s");
    }
    op.run(REBALANCE);
    assert_eq!(["n1", "n4", "n5"].map(|name| op.held("t", name)), [64; 3]);
    let (written, longest) = writers.check(&op);
    print_uncaptured(&format!(
        "3, 5, 3 nodes: {report}{written} writes, longest wait {longest:.2?}"
    ));
}

#[test]
fn replicas_are_spread_over_zones_and_leave_a_drained_node() {
    let op = three();
    op.create("t --by modulo --partitions 8 --replicas 2");
    op.run("table put t 1 kept");
    for (name, zone) in [("n1", "east"), ("n2", "east"), ("n3", "west")] {
        let printed = op.run(&format!("member place {name} --zone {zone}"));
        assert_eq!(printed, format!("{name}: zone {zone}, weight 1\n"));
    }
    op.run(REBALANCE);
    assert_eq!(op.held("t", "n3"), 8);
    let reasons: String = (0..8).map(|id| op.run(&format!("locate {id} --table t"))).collect();
    has(&reasons, "no: its zone has a replica already");

    assert_eq!(op.run("member drain n3 --patience 60s"), "n3 is drained\n");
    assert_eq!(op.held("t", "n3"), 0);
    op.run("member drain n3 --undo --patience 60s");
    op.run(REBALANCE);
    assert_eq!(op.held("t", "n3"), 8);
    assert_eq!(op.run("table get t 1"), "1\nkept\n");
}

#[test]
fn a_dead_member_with_the_only_copy_of_rows_is_removed_only_by_force() {
    let mut op = three();
    op.create("frail --partitions 3 --replicas 1");
    op.create("safe --partitions 2");
    op.run("table put safe 1 kept");
    op.run(REBALANCE);
    assert!(op.held("frail", "n3") > 0);
    op.cluster.nodes[2].kill();
    op.endpoints = op.cluster.clients()[..2].join(",");
    wait_for("the doctor's findings", TIMEOUT, || {
        let out = op.feed("doctor --timeout 10s", "").out;
        let words = ["no leader for 1 partition (frail/", "n3 is down and hosts replicas of 3"];
        words.iter().all(|words| out.contains(words)).then_some(())
    });
    let remove = format!("member remove {}", op.id_of("n3"));
    op.insist(&remove).is_refusal(1, "(frail/");
    // A drain takes it out of the catalog, but cannot fetch its rows.
    has(&op.insist("member drain n3 --patience 2s").err, "stopped waiting");
    op.insist(&remove).is_refusal(1, "--force");

    op.remove("n3", "--force");
    op.ensure("table remove frail", "table \"frail\" does not exist");
    op.run(REBALANCE);
    assert!(op.replicas("safe").iter().all(|nodes| nodes.len() == 2));
    assert_eq!(op.run("table get safe 1"), "1\nkept\n");
}

#[test]
fn a_deleted_table_does_not_keep_a_dead_member_in_the_cluster() {
    let mut op = three();
    op.create("frail --partitions 3 --replicas 1");
    op.run(REBALANCE);
    assert!(op.held("frail", "n3") > 0);
    op.ensure("table remove frail", "does not exist");
    op.cluster.nodes[2].kill();
    op.endpoints = op.cluster.clients()[..2].join(",");
    op.remove("n3", "");
    op.run(REBALANCE);
    wait_for("the purge", TIMEOUT, || op.json("tables list --deleted").is_empty().then_some(()));
}

#[test]
fn the_replicas_of_a_member_that_stays_down_are_rebuilt_and_it_takes_some_again_when_it_returns() {
    let mut op = Operator::with(4, &["--replace-after", "3s"]);
    op.cluster.nodes.iter().for_each(|node| drop(op.id_of(&node.name)));
    op.create("t --partitions 8");
    op.endpoints = op.cluster.clients()[..3].join(",");
    let writers = Writers::start(&op.cluster.clients()[..3], "t", Duration::from_millis(10));
    op.cluster.nodes[3].kill();
    wait_for("three replicas without n4", TIMEOUT, || {
        op.replicas("t")
            .iter()
            .all(|nodes| nodes.len() == 3 && !nodes.contains(&"n4".into()))
            .then_some(())
    });
    shows(&op, "/console/tables", "unreachable; replicas replaced");

    op.cluster.nodes[3].start();
    wait_for("n4 to take replicas", TIMEOUT, || (op.held("t", "n4") > 0).then_some(()));
    op.run(REBALANCE);
    writers.check(&op);
}

#[test]
fn a_partition_that_cannot_serve_shows_in_the_console_and_the_metrics() {
    let mut op = three();
    op.create("single --partitions 3 --replicas 1");
    op.cluster.nodes[2].kill();
    shows(&op, "/", "Table single: 1 partition without a quorum");
    shows(&op, "/metrics", "synod_partitions_unavailable 1");
}

/// Waits until the page has these words on some node.
fn shows(op: &Operator, path: &str, words: &str) {
    let page = |client: &String| http::get(client, path).map(|(_, page)| page);
    wait_for(words, TIMEOUT, || {
        op.cluster.clients().iter().filter_map(page).find(|page| page.contains(words))
    });
}
