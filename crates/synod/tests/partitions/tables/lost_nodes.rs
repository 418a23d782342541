//! Partitions that lose their majority with a node: partial backups, and giving them up.

use synod_testkit::{TIMEOUT, wait_for};

use super::operator::{Operator, has};

#[test]
fn backups_go_on_without_a_lost_node_and_its_partitions_can_be_given_up() {
    let mut op = Operator::of(3);
    let ids = Vec::from_iter(op.cluster.nodes.iter().map(|node| op.id_of(&node.name)));
    op.create("single --by modulo --partitions 3 --replicas 1");
    op.create("pair --by modulo --partitions 3 --replicas 2 --consensus paxos");
    op.run("rebalance --patience 60s");
    let [single, pair] = ["single", "pair"].map(|table| {
        (0..3).for_each(|key| drop(op.run(&format!("table put {table} {key} old"))));
        let replicas = op.replicas(table);
        Vec::from_iter((0..3).filter(|index| replicas[*index].contains(&"n3".to_owned())))
    });
    let (lost, doctor) = (single[0], |op: &Operator| op.feed("doctor", "").out);
    has(&doctor(&op), "only one replica of 3 partitions");
    has(&op.run(&format!("give-up single/{lost} --yes")), "no data of");
    op.run("backup create saved");
    op.cluster.nodes[2].kill();
    op.endpoints = op.cluster.clients()[..2].join(",");

    let gap = format!("missing partitions of table single: {lost}");
    let backup = op.insist("backup create saved");
    assert!(backup.code == 1 && backup.err.contains(&gap), "{backup:?}");
    let listed = op.json("backup list saved");
    assert!(listed[0]["partial"] == false && listed[1]["partial"] == true, "{listed:?}");
    let [complete, partial] = [0, 1].map(|index| listed[index]["path"].as_str().unwrap());
    has(&op.run("backup verify saved"), complete);
    let restore = op.feed(&format!("backup restore {partial} --data new"), "");
    assert!(restore.code == 0 && restore.err.contains(&gap), "{restore:?}");
    let replace =
        |backup: &str| op.feed(&format!("backup restore {backup} --table single --replace"), "");
    replace(partial).is_refusal(1, &gap);
    replace(complete).is_refusal(1, &format!("its partition {lost} is unavailable"));
    let is_reported = || doctor(&op).contains("The newest backup is partial");
    wait_for("the finding", TIMEOUT, || is_reported().then_some(()));

    has(&op.insist(&format!("give-up single/{lost} --yes")).err, "n3 is down and may have a copy");
    has(&op.insist("give-up single/3").err, "has no partition 3");
    op.ensure(&format!("member remove {} --force", ids[2]), "see `synod members list`");
    for index in single {
        has(&op.run(&format!("give-up single/{index} --yes")), "lost: all keys");
        assert!(!op.insist(&format!("table get single {index}")).out.contains("old"));
        op.run(&format!("table put single {index} new"));
    }
    for index in pair {
        has(&op.run(&format!("give-up pair/{index} --yes")), "lost: any writes");
        has(&op.run(&format!("table get pair {index}")), "old");
        op.run(&format!("table put pair {index} new"));
    }
    op.run("rebalance --patience 60s");
    assert!(op.replicas("pair").iter().all(|nodes| nodes.len() == 2));
    op.run("backup create saved");
    wait_for("the finding to end", TIMEOUT, || (!is_reported()).then_some(()));
}
