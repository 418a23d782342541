//! The checks that guide a rolling restart, and what a node records about itself when it starts.

use std::{fs, thread};

use synod_testkit::certificates::Authority;
use synod_testkit::cluster::{Cluster, Node};
use synod_testkit::port::Ports;
use synod_testkit::{TIMEOUT, http, refused, succeed, wait_for};
use tempfile::TempDir;

#[test]
fn no_second_node_can_stop_until_the_first_has_returned_and_caught_up() {
    let mut cluster = Cluster::start(3);
    let [first, _, last] = <[String; 3]>::try_from(cluster.clients()).unwrap();
    run(&first, "table create users --partitions 8");
    run(&first, "can-stop --wait 60s");

    assert!(cluster.nodes[2].process().interrupt().success());
    cluster.nodes[2].kill();
    let reason =
        "the coordination group and 8 partitions would have no majority, because n3 is down";
    wait_for_answer(&first, "/can-stop", 503, reason);
    for node in [&first, &last] {
        assert!(refused(&["can-stop", "--endpoints", node], 1).contains("do not stop"));
    }
    refused(&["can-stop", "--endpoints", &cluster.endpoints()], 2);
    wait_for_answer(&first, "/readyz", 200, "ok");

    let (file, value) = (cluster.folder().join("rows.jsonl"), "x".repeat(4000));
    let rows = (0..ROWS)
        .map(|key| serde_json::json!({ "key": key.to_string(), "value": value }).to_string());
    fs::write(&file, Vec::from_iter(rows).join("\n")).unwrap();
    run(&first, &format!("table import users {}", file.display()));
    cluster.nodes[2].start();
    wait_for_answer(&last, "/readyz", 200, "ok");
    assert_eq!(run(&last, "table export users --stale").lines().count(), ROWS);
    run(&first, "can-stop --wait 60s");
}

#[test]
fn a_partition_can_need_a_node_that_the_coordination_group_can_spare() {
    let mut cluster = Cluster::start(5);
    let clients = cluster.clients();
    run(&clients[0], "member place n4 --weight 0");
    run(&clients[0], "member place n5 --weight 0");
    run(&clients[0], "table create users --partitions 2");
    cluster.nodes[2].kill();
    let reason = "2 partitions would have no majority, because n3";
    assert!(wait_for_answer(&clients[0], "/can-stop", 503, reason).contains("is down"));
    wait_for_answer(&clients[3], "/can-stop", 200, "ok");

    // Now the partitions have no leader, and their last replica cannot catch up.
    cluster.nodes[1].kill();
    cluster.nodes[0].kill();
    cluster.nodes[0].start();
    wait_for_answer(&clients[0], "/readyz", 200, "ok");
}

#[test]
fn concurrent_checks_pass_where_nodes_do_not_trust_each_others_client_ports() {
    let (directory, ports) = (TempDir::new().unwrap(), Ports::claim(3));
    let authority = Authority::new("private", directory.path());
    let server = authority.sign("server", &["127.0.0.1"]);
    let tls = ["--cert", &server.certificate, "--key", &server.key];
    let cluster = Cluster::start_adjusted(3, &tls, |number, node| {
        let address = ports.address(number.try_into().unwrap());
        node.arguments.push(format!("--listen-metrics=http://{address}"));
    });
    run(&cluster.clients()[0], &format!("can-stop --wait 60s --cacert {}", authority.file));
    let address = ports.address(0);
    wait_for("eight checks at once", TIMEOUT, || {
        thread::scope(|scope| {
            let checks = [(); 8].map(|()| scope.spawn(|| http::get(&address, "/can-stop")));
            let answers = checks.map(|check| check.join().unwrap());
            answers.iter().all(|answer| matches!(answer, Some((200, _)))).then_some(())
        })
    });
}

#[test]
fn a_node_whose_data_directory_is_gone_is_unhealthy_and_in_no_majority() {
    let cluster = Cluster::start(3);
    let clients = cluster.clients();
    wait_for_answer(&clients[0], "/can-stop", 200, "ok");
    // A node that is still creating this file would stop, instead of reporting the missing directory.
    let spare = cluster.nodes[2].data().join("wal/spare-0");
    wait_for("the log's spare file", TIMEOUT, || spare.exists().then_some(()));
    fs::rename(cluster.nodes[2].data(), cluster.folder().join("moved")).unwrap();
    for path in ["/livez", "/readyz", "/health"] {
        wait_for_answer(&clients[2], path, 503, "the data directory is missing");
    }
    wait_for_answer(&clients[0], "/can-stop", 503, "n3 is down or unhealthy");
}

#[test]
fn a_single_node_records_its_zone_and_host_name_and_stops_with_a_warning() {
    let directory = TempDir::new().unwrap();
    let mut node = Node::new("n1", directory.path());
    node.arguments = vec!["--zone=west-1".into(), "--advertise-client=http://{hostname}:1".into()];
    node.start();
    let client = node.client();
    wait_for_answer(&client, "/can-stop", 200, "warning: with fewer than three replicas");
    let host = fs::read_to_string("/proc/sys/kernel/hostname").unwrap();
    let url = format!("http://{}:1", host.trim());
    wait_for("the address", TIMEOUT, || run(&client, "member list").contains(&url).then_some(()));
    assert!(run(&client, "status").contains("leader"));
    run(&client, "table create users --partitions 1");
    wait_for_answer(&client, "/console/tables", 200, "west-1");
}

fn run(endpoint: &str, command: &str) -> String {
    succeed(&command.split(' ').chain(["--endpoints", endpoint]).collect::<Vec<_>>())
}

fn wait_for_answer(address: &str, path: &str, status: u16, text: &str) -> String {
    wait_for(&format!("{status} and `{text}` from {path}"), TIMEOUT, || {
        let (found, body) = http::get(address, path)?;
        (found == status && body.contains(text)).then_some(body)
    })
}

const ROWS: usize = 5000;
