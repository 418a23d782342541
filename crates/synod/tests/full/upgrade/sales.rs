//! The rolling upgrade from a release of format 4 or later, with transactions that use outboxes and feeds.

use serde_json::{Value, json};
use synod_testkit::{TIMEOUT, wait_for};

use super::check_transactions;
use super::cluster::{Cluster, NODES, Release};

pub fn upgrade_under_load(release: Release) {
    let cluster = Cluster::start_released(release);
    for command in [
        "tables create sales",
        "tables create totals",
        "topics create sold --partitions 1",
        "feeds create sales --table sales --topic changes",
        "tasks partitions mails 2",
    ] {
        cluster.released_cli(0, command);
    }
    super::upgrade_under_load(cluster, |cluster, upgraded| {
        if upgraded < NODES {
            cluster.released_cli(upgraded, "can-stop --wait=60s");
        }
        check_transactions(cluster, true);
        check_sales(cluster, upgraded);
    });
}

/// Commits a new sale through each node, and repeats all earlier ones, which must get their first result.
/// Each has one record, one change in the feed, one task from its outbox and one that is submitted directly.
fn check_sales(cluster: &Cluster, round: usize) {
    let sales = (round + 1) * NODES;
    for number in 1..=sales {
        let sale = json!({
            "request_id": format!("sale-{number}"),
            "write": [
                { "put": number, "value": "sold" },
                { "table": "totals", "add": "all", "amount": 1 },
            ],
            "publish": [{ "topic": "sold", "value": number }],
            "enqueue": [{ "queue": "mails", "payload": number }],
        });
        let result = wait_for("the result of a sale", TIMEOUT, || {
            let reply = cluster.post((number + round) % NODES, "/synod/v1/tables/sales/txn", &sale);
            reply.filter(|reply| reply["code"] != "unavailable" && reply["happened"] != "unknown")
        });
        assert_eq!(result["sums"], json!([number]), "{result}");
    }
    for node in 0..NODES {
        cluster.released_cli(node, "tasks submit mails direct");
    }
    for node in 0..NODES {
        let run = |command: &str| cluster.released_cli(node, command);
        for topic in ["sold", "changes"] {
            wait_for(&format!("{sales} records in {topic}"), TIMEOUT, || {
                (run(&format!("topics consume {topic}")).lines().count() == sales).then_some(())
            });
        }
        wait_for("two tasks for each sale", TIMEOUT, || {
            let status: Value = serde_json::from_str(&run("tasks status mails --json")).unwrap();
            (status["ready"] == 2 * sales).then_some(())
        });
    }
}
