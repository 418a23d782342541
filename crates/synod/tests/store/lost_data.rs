//! Members that are started on empty data directories while those that know them are down, and copies
//! of data directories.

use std::fs;

use synod_resp::Reply;
use synod_testkit::cluster::{Cluster, Node};
use synod_testkit::redis::Nodes;
use synod_testkit::{TIMEOUT, refused, succeed, synod, wait_for};

#[test]
fn a_member_on_an_older_copy_does_not_return_the_reply_to_an_earlier_command() {
    let mut cluster = Nodes::start(3);
    cluster.create_table(1);
    cluster.kill(0);
    cluster.nodes[0].copy_files();
    cluster.restart(0);
    cluster.client(0).call_until_executed(&["SET", "earlier", "value"]);
    // A leader that kept running would notice the lost entries.
    (0..3).for_each(|node| cluster.kill(node));
    cluster.nodes[0].roll_back_files();
    // Start numbers follow the clock in seconds.
    std::thread::sleep(std::time::Duration::from_secs(2));
    cluster.nodes[1].start();
    cluster.restart(2);
    cluster.restart(0);
    assert_eq!(cluster.client(0).call_until_executed(&["INCR", "later"]), Reply::Int(1));
}

#[test]
fn an_emptied_member_without_a_member_list_is_reported_while_its_cluster_dials_it() {
    let mut cluster = Cluster::start(3);
    let node = &mut cluster.nodes[0];
    node.kill();
    fs::remove_dir_all(node.data()).unwrap();
    node.arguments.clear();
    node.start();
    node.wait_ready();
    let client = node.client();
    let is_reported = || {
        let output = synod(&["doctor", "--endpoints", &client]).output().unwrap();
        String::from_utf8_lossy(&output.stdout).contains("Another cluster is running")
    };
    wait_for("the doctor's finding", TIMEOUT, || is_reported().then_some(()));
    cluster.nodes[1..].iter_mut().for_each(Node::kill);
    wait_for("the end of the finding", TIMEOUT, || (!is_reported()).then_some(()));
}

#[test]
fn two_clusters_under_one_name_are_kept_apart_and_reported() {
    let mut cluster = Cluster::start(3);
    let clients = cluster.clients();
    let run = |node: usize, words: &[&str]| {
        let output = synod(words).args(["--endpoints", &clients[node]]).output().unwrap();
        (output.status.success(), String::from_utf8_lossy(&output.stdout).into_owned())
    };
    let put = |node, value| {
        wait_for("a put", TIMEOUT, || run(node, &["put", "key", value]).0.then_some(()));
    };
    put(0, "old");
    wait_for("the IDs of both peers", TIMEOUT, || {
        let ids = fs::read_to_string(cluster.nodes[0].data().join("directory-ids.toml")).unwrap();
        (ids.matches('=').count() == 3).then_some(())
    });
    wait_for("the client addresses of all members", TIMEOUT, || {
        let members = run(0, &["member", "list"]).1;
        clients.iter().all(|client| members.contains(client)).then_some(())
    });
    // An idle node records which entries are committed. Otherwise it serves no reads after its restart.
    std::thread::sleep(std::time::Duration::from_secs(1));
    cluster.nodes.iter_mut().for_each(|node| node.kill());
    for node in &mut cluster.nodes[1..] {
        fs::remove_dir_all(node.data()).unwrap();
        node.start();
    }
    put(1, "new");
    cluster.nodes[0].start();

    for (node, member) in cluster.nodes.iter_mut().enumerate() {
        let report = wait_for("the doctor's finding", TIMEOUT, || {
            let (is_healthy, report) = run(node, &["doctor"]);
            (!is_healthy && report.contains("n2, n3")).then_some(report)
        });
        assert!(report.contains("two clusters"), "{report}");
        let log = member.process().stderr();
        let is_logged =
            |line: &str| line.contains("ERROR") && line.contains("empty data directory");
        assert!(log.lines().any(is_logged), "{log}");
    }

    // The only copy of the old data is intact, and is not served as if it were current.
    assert!(!run(0, &["get", "key", "--timeout", "1s"]).0);
    let file = cluster.folder().join("old.db");
    succeed(&["snapshot", "save", file.to_str().unwrap(), "--endpoints", &clients[0]]);
    let snapshot = fs::read(file).unwrap();
    assert!(snapshot.windows(3).any(|bytes| bytes == b"old"));
    assert!(!snapshot.windows(3).any(|bytes| bytes == b"new"));

    // The new cluster lists the old member's ID, but cannot rebuild it.
    let (peer, old) = (cluster.nodes[1].peer(), &mut cluster.nodes[0]);
    old.kill();
    fs::write(old.data().join("repair.toml"), "").unwrap();
    fs::write(old.data().join("peer-urls.txt"), peer).unwrap();
    let line = refusal(old);
    assert!(line.contains("has lost its data directory"), "{line}");
    assert!(old.data().join("engine").exists());
}

#[test]
fn a_copy_of_a_running_member_does_not_start() {
    let cluster = Cluster::start(2);
    let (original, copy) =
        (cluster.nodes[0].data(), Node::new("n1", &cluster.folder().join("copy")));
    fs::create_dir_all(copy.data()).unwrap();
    for name in ["identity.toml", "peer-urls.txt"] {
        wait_for(name, TIMEOUT, || fs::copy(original.join(name), copy.data().join(name)).ok());
    }
    let line = refusal(&copy);
    assert!(line.contains("is a copy") && line.contains(&cluster.nodes[0].peer()), "{line}");
}

fn refusal(node: &Node) -> String {
    let (data, client, peer) = (node.data(), node.client(), node.peer());
    let member = ["server", "--name", &node.name, "--data", data.to_str().unwrap()];
    let ports = ["--listen-client", &client, "--listen-peer", &peer, "--join-timeout-ms", "1000"];
    refused(&[&member[..], &ports].concat(), 1)
}
