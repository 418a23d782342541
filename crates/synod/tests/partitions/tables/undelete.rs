//! What `docs/operations/undelete.md` says about tables and topics.

use std::fs;

use serde_json::Value;
use synod_testkit::{TIMEOUT, http, wait_for};

use super::operator::{Operator, has};

const KINDS: [&str; 2] = ["tables", "topics"];

/// A table and a topic, both named `orders`.
fn with_orders(nodes: usize, flags: &[&str]) -> Operator {
    let op = Operator::with(nodes, &[&["--jobs=false"], flags].concat());
    op.create("orders --by range --consensus paxos");
    op.ensure("topics create orders --partitions 3 --retention 30d", "already");
    let rows = String::from_iter((1..=200).map(|id| format!("{id},secret-{id}\n")));
    fs::write(op.cluster.folder().join("orders.csv"), format!("id,text\n{rows}")).unwrap();
    op.run("tables import orders orders.csv --key id");
    op.run("tables split orders 100");
    assert_eq!(op.feed("topics produce orders", rows).code, 0);
    op
}

/// Everything that clients can know about them.
fn contents(op: &Operator) -> Vec<String> {
    let mut all = vec![op.json("topics describe orders")[0]["configs"].to_string()];
    for line in ["tables export orders", "topics consume orders --json", "topics groups billing"] {
        all.extend(op.run(line).lines().map(str::to_owned));
    }
    let table = op.json("tables list").remove(0);
    all.extend(["by", "partitions", "replicas", "consensus"].map(|name| table[name].to_string()));
    all.sort();
    all
}

fn deleted(op: &Operator, kind: &str) -> Vec<Value> {
    op.json(&format!("{kind} list --deleted"))
}

#[test]
fn an_undeleted_table_and_topic_equal_their_originals_across_a_failover() {
    let mut op = with_orders(3, &[]);
    op.run("topics reset-offsets billing --topic orders --to end");
    op.run("quotas set table orders 1MiB");
    let original = contents(&op);
    assert!(original.len() > 400, "{original:?}");
    for kind in KINDS {
        op.ensure(&format!("{kind} delete orders"), "does not exist");
        assert_eq!(op.json(&format!("{kind} list")), [] as [Value; 0]);
    }
    assert_eq!(op.json("quotas list")[0]["used_bytes"], 0);

    let leader = op.cluster.wait_for_leader();
    op.cluster.nodes[leader].kill();
    for kind in KINDS {
        op.ensure(&format!("{kind} undelete orders"), "no deleted");
    }
    assert_eq!(contents(&op), original);
    has(&op.run("quotas list"), "1.0 MiB");

    // The node that missed the undeletion is needed for a majority now.
    op.cluster.nodes[leader].start();
    op.cluster.nodes[leader].wait_ready();
    op.cluster.nodes[(leader + 1) % 3].kill();
    op.endpoints = op.cluster.nodes[leader].client();
    assert_eq!(contents(&op), original);
    wait_for("a transaction", TIMEOUT, || {
        let txn = op.feed("tables txn orders --request-id one", "add count 1\npublish orders last");
        (txn.code == 0).then_some(())
    });
    wait_for("its record", TIMEOUT, || {
        op.run("topics consume orders").contains("last").then_some(())
    });
}

#[test]
fn whoever_gets_the_name_later_cannot_read_the_old_data_through_any_node() {
    let op = with_orders(3, &[]);
    let read_all = |flags: &str| {
        let lines = ["tables get orders 7", "tables scan orders", "topics consume orders"];
        let through = |at| lines.map(|line| op.run(&format!("{line} --endpoints {at}{flags}")));
        Vec::from_iter(op.cluster.clients().into_iter().flat_map(through))
    };
    // Every node has them in its cache afterwards.
    assert!(read_all("").iter().all(|text| text.contains("secret")));
    for kind in KINDS {
        op.ensure(&format!("{kind} delete orders"), "does not exist");
        op.ensure(&format!("{kind} create orders"), "already");
    }
    assert_eq!(read_all("").concat(), "");

    let id = deleted(&op, "tables")[0]["id"].clone();
    op.insist(&format!("tables get deleted:{id}:orders 7")).is_refusal(1, "a table name must be");
    op.run("roles create owner");
    op.run("roles grant owner readwrite table orders");
    op.run("roles grant owner readwrite topic orders");
    for (user, role) in [("root", "root"), ("ann", "owner")] {
        let end = op.feed(&format!("users create {user} --role {role} --new-password-stdin"), "pw");
        assert_eq!(end.code, 0, "{end:?}");
    }
    op.run("auth enable");
    for kind in KINDS {
        for line in ["list --deleted", "undelete orders --replace", "delete orders --purge"] {
            op.insist(&format!("{kind} {line} --user ann:pw")).is_refusal(1, "permission denied");
        }
        op.insist(&format!("{kind} undelete orders --user root:pw")).is_refusal(1, "--replace");
        op.run(&format!("{kind} undelete orders --replace --user root:pw"));
    }
    assert!(read_all(" --user root:pw").iter().all(|text| text.contains("secret")));
}

#[test]
fn a_purge_removes_one_for_good() {
    let op = with_orders(1, &[]);
    for kind in KINDS {
        let run = |line: &str| op.insist(&format!("{kind} {line}"));
        for line in ["delete", "create", "delete", "create", "delete --purge"] {
            assert_eq!(run(&format!("{line} orders")).code, 0);
        }
        let [first, second] = &deleted(&op, kind)[..] else { panic!() };
        run("delete orders --purge").is_refusal(1, "choose one with --id");
        has(&run(&format!("delete orders --purge --id {}", first["id"])).out, "orders purged");
        run(&format!("undelete orders --id {}", first["id"])).is_refusal(1, "no deleted");
        assert_eq!(deleted(&op, kind)[0]["id"], second["id"]);
        has(&run("delete orders --purge").out, "orders purged");
        run("undelete orders").is_refusal(1, "no deleted");
        has(&run("delete orders --purge --if-exists").out, "does not exist");
    }
    wait_until_nothing_is_left(&op);
}

fn wait_until_nothing_is_left(op: &Operator) {
    wait_for("the purge", TIMEOUT, || {
        let segments = fs::read_dir(op.cluster.nodes[0].data().join("segments"));
        let has_keys = op.run("get synod/tables/ --prefix --keys-only").contains("orders");
        (segments.into_iter().flatten().count() == 0 && !has_keys).then_some(())
    });
}

#[test]
fn they_are_purged_when_their_time_is_over() {
    for keep in ["--keep-deleted=1s", "--keep-deleted=0s"] {
        let op = with_orders(1, &[keep]);
        for command in ["tables delete orders", "topics delete orders"] {
            let output = op.feed(command, "");
            assert_eq!(output.code, 0);
            assert!(keep.ends_with("1s") || output.err.contains("cannot be undeleted"));
        }
        wait_until_nothing_is_left(&op);
    }
}

#[test]
fn they_count_toward_no_quota_survive_a_restart_and_are_in_no_backup() {
    let mut op = with_orders(1, &[]);
    assert_eq!(op.feed("tables put orders large -", vec![b'x'; 500_000]).code, 0);
    assert_eq!(op.feed("topics produce orders", format!("{}\n", "x".repeat(500_000))).code, 0);
    let wait_for_usage = |op: &Operator, range: std::ops::Range<u64>| {
        wait_for("the usage", TIMEOUT, || {
            let (_, page) = http::get(&op.endpoints, "/metrics")?;
            let value = page.split_once("\netcd_mvcc_db_total_size_in_bytes ")?.1.lines().next()?;
            range.contains(&value.parse().ok()?).then_some(())
        });
    };
    wait_for_usage(&op, 1_000_000..2_000_000);
    op.run("tables delete orders");
    op.run("topics delete orders");
    wait_for_usage(&op, 0..100_000);
    op.run("backups create saved");
    op.cluster.nodes[0].kill();
    op.cluster.nodes[0].start();
    op.cluster.nodes[0].wait_ready();
    op.run("tables undelete orders");
    op.run("topics undelete orders");
    wait_for_usage(&op, 1_000_000..2_000_000);

    op.cluster.nodes[0].kill();
    let (data, name) = (op.cluster.nodes[0].data(), &op.cluster.nodes[0].name);
    fs::remove_dir_all(&data).unwrap();
    op.run(&format!("backups restore saved --data {} --name {name}", data.display()));
    op.cluster.nodes[0].start();
    op.cluster.nodes[0].wait_ready();
    wait_until_nothing_is_left(&op);
}
