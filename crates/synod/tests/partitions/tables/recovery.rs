//! `synod recover` and stale copies, from several survivors of a lost majority.

use std::fs;
use std::process::Command;

use synod_testkit::cluster::Node;
use synod_testkit::{TIMEOUT, wait_for};

use super::operator::{Operator, has};

fn import(op: &Operator, table: &str, count: usize) {
    let rows = (0..count).map(|key| format!("{{\"key\":\"k{key}\",\"value\":\"v\"}}\n"));
    assert_eq!(op.feed(&format!("tables import {table} -"), String::from_iter(rows)).code, 0);
}

fn start_alone(op: &mut Operator, index: usize) {
    op.cluster.nodes[index].start();
    op.cluster.nodes[index].wait_ready();
    op.endpoints = op.cluster.nodes[index].client();
}

#[test]
fn two_of_four_nodes_have_all_rows_and_one_is_refused_with_the_names_of_the_others() {
    let mut op = Operator::of(4);
    op.create("orders --partitions 8");
    op.create("gone --partitions 1");
    op.run("tables delete gone");
    import(&op, "orders", 1000);
    let replicas = op.replicas("orders");
    for node in &op.cluster.nodes {
        op.endpoints = node.client();
        wait_for("all replicas to have the rows", TIMEOUT, || {
            (op.feed("tables export orders --stale", "").out.lines().count() == 1000).then_some(())
        });
    }
    op.cluster.nodes[..2].iter_mut().for_each(Node::kill);
    assert_eq!(op.run("tables export orders --stale").lines().count(), 1000);
    op.run("backups create saved --stale");
    op.cluster.nodes[2].kill();
    op.feed("recover --data n3 --data n4", "").is_refusal(1, "in use");
    op.cluster.nodes[3].kill();

    let alone = op.feed("recover --data n3", "");
    assert_eq!(alone.code, 1, "{alone:?}");
    has(&alone.err, "They were on n1, n2, n4.");
    let both = op.feed("recover --data n3 --data n4", "");
    assert_eq!(both.code, 0, "{both:?}");
    for (index, names) in replicas.iter().enumerate() {
        let count = |of: &[&str]| names.iter().filter(|name| of.contains(&name.as_str())).count();
        let is_missing = alone.err.contains(&format!("no copy: orders/{index}, with all keys"));
        assert_eq!(is_missing, count(&["n3"]) == 0, "{index}: {alone:?}");
        let may_lag = both.err.contains(&format!("last writes: orders/{index} (was on n1, n2)"));
        assert_eq!(may_lag, count(&["n3", "n4"]) == 1, "{index}: {both:?}");
    }
    has(&both.err, "may lack its last writes: the key-value store (was on n1, n2)");
    has(&both.err, "cannot be undeleted: gone");
    op.feed("recover --data n3 --data n1", "").is_refusal(1, "was not recovered from n1");
    op.feed("recover --data n4 --data n3", "").is_refusal(1, "belong to different clusters");
    start_alone(&mut op, 2);
    assert_eq!(op.run("tables export orders").lines().count(), 1000);
}

#[test]
fn the_survivor_with_the_later_writes_wins_each_group_on_raft_and_paxos() {
    for protocol in ["raft", "paxos"] {
        let mut op = Operator::with(3, &["--consensus", protocol]);
        op.create(&format!("t --partitions 2 --consensus {protocol}"));
        import(&op, "t", 10);
        op.cluster.nodes[0].kill();
        op.insist("put k late");
        op.insist("tables put t late row");
        op.cluster.nodes[1..].iter_mut().for_each(Node::kill);
        let mut copy = Command::new("cp");
        assert!(
            copy.args(["-a", "n1", "copy"])
                .current_dir(op.cluster.folder())
                .status()
                .unwrap()
                .success()
        );
        op.feed("recover --data n1 --data ./n1", "").is_refusal(1, "are the same member");
        op.feed("recover --data n1 --data copy", "").is_refusal(1, "nothing was changed");
        op.feed("recover --data n1 --data typo", "")
            .is_refusal(1, "typo: the data directory has no");

        let recovered = op.feed("recover --data n1 --data n2", "");
        assert_eq!((recovered.code, recovered.err.as_str()), (0, ""), "a majority loses nothing");
        start_alone(&mut op, 0);
        assert_eq!(op.run("get k") + &op.run("tables get t late"), "k\nlate\nlate\nrow\n");
        assert_eq!(op.run("tables export t").lines().count(), 11);
        op.cluster.nodes[0].kill();

        // The second survivor can still return to the old cluster.
        op.cluster.nodes[2].start();
        start_alone(&mut op, 1);
        op.insist("put k again");
    }
}

#[test]
fn a_founder_that_was_recovered_is_not_merged_with_a_former_member() {
    let mut op = Operator::of(1);
    op.add("n2");
    op.insist("put k old");
    op.cluster.nodes.iter_mut().for_each(Node::kill);
    op.run("recover --data n1");
    op.feed("recover --data n2 --data n1", "").is_refusal(1, "belong to different clusters");
}

#[test]
fn a_recovery_that_an_earlier_release_has_left_with_only_its_backup_is_completed() {
    let mut op = Operator::of(1);
    op.run("put k v");
    op.run("backups create saved --stale");
    let (node, saved) = (&op.cluster.nodes[0], op.cluster.folder().join("saved"));
    let (data, peer) = (node.data(), node.peer());
    op.cluster.nodes[0].kill();
    let backup = fs::read_dir(saved).unwrap().next().unwrap().unwrap().path();
    fs::rename(backup, data.join("recovery.backup")).unwrap();
    let record = format!(
        "member_id = '1'\nname = 'n1'\ncluster_token = 'synod-cluster'\npeer_urls = ['http://{peer}']"
    );
    fs::write(data.join("recovery.toml"), record).unwrap();
    fs::remove_dir_all(data.join("engine")).unwrap();
    op.feed("recover --data n1 --data n2", "").is_refusal(1, "takes no further survivor");
    has(&op.run("recover --data n1"), "is now a new cluster");
    start_alone(&mut op, 0);
    assert_eq!(op.run("get k"), "k\nv\n");
}
