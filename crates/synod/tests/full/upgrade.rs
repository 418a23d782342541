//! A rolling upgrade of three nodes, under load, from a released version to this one.
//!
//! The tests in `from_COMMIT` need `target/released/COMMIT/synod`, which `.ci/install` builds.

mod cluster;
mod from_761868b;
mod from_9d10359;
mod writers;

use std::collections::BTreeMap;
use std::fs;

use synod::topics::{Record, TopicClient};
use synod_kafka_wire::Latest;
use synod_kafka_wire::messages::{ApiVersionsRequest, TRANSACTION_VERSION};
use synod_testkit::load::{self, Load, WriteOutcome};
use synod_testkit::{TIMEOUT, succeed, synod, wait_for};

use cluster::{Cluster, NODES, Stop};
use writers::{TABLE, Workload, Writer};

/// Calls `check` with the number of upgraded nodes, from none to all.
fn upgrade_under_load(mut cluster: Cluster, check: fn(&Cluster, usize)) {
    cluster.released_cli(0, "table create redis --slots 4");
    cluster.released_cli(0, &format!("table create {TABLE} --partitions 3 --consensus paxos"));
    cluster.released_cli(0, "topics create events --partitions 1");
    cluster.released_cli(0, "topics create orders --partitions 1");
    let mut clients = Clients::start(&cluster);
    clients.require_progress("before the upgrade");
    check(&cluster, 0);

    // Node 0 is replaced as a follower and node 1 as the leader; node 2 leads and crashes.
    let steps = [(0, 1, Stop::Graceful), (1, 1, Stop::Graceful), (2, 2, Stop::Kill)];
    for (node, leader, stop) in steps {
        cluster.move_leader_to(leader);
        let endpoint = cluster.address(node).client;
        cluster.upgrade(node, stop);
        // It asks the nodes that are not upgraded yet, too.
        succeed(&["can-stop", "--wait=60s", "--endpoints", &endpoint]);
        check_topics_and_files(&cluster, node);
        check(&cluster, node + 1);
        // Each version must be able to lead the other.
        for leader in [0, NODES - 1] {
            cluster.move_leader_to(leader);
            clients.require_progress(&format!("after upgrading node {node}, led by node {leader}"));
        }
    }

    succeed(&["consensus", "set", "paxos", "--all", "--endpoints", &cluster.address(0).client]);
    clients.require_progress("with Paxos");

    clients.stop_and_verify(&cluster);
    for node in 0..NODES {
        check_released_cli(&cluster, node);
    }
}

/// One client for each combination of node and workload.
struct Clients {
    keys: Load,
    round: u32,
    writers: Vec<Writer>,
}

impl Clients {
    fn start(cluster: &Cluster) -> Clients {
        let endpoints: Vec<String> = (0..NODES).map(|node| cluster.address(node).client).collect();
        let on_node = |node| {
            Workload::ALL.map(|workload| Writer::start(workload, node, cluster.address(node)))
        };
        let writers = (0..NODES).flat_map(on_node).collect();
        Clients { keys: Load::start(NODES, &endpoints), round: 0, writers }
    }

    /// Waits until every client has had more writes acknowledged.
    fn require_progress(&mut self, state: &str) {
        self.round += 1;
        self.keys.begin_round(self.round);
        self.keys.expect_pause();
        let before: Vec<usize> = self.writers.iter().map(Writer::acknowledged).collect();
        wait_for(&format!("writes of keys {state}"), TIMEOUT, || {
            let all_resumed = self.keys.resumed().iter().all(Option::is_some);
            (all_resumed && self.keys.acknowledged(self.round) >= WRITES_PER_STATE).then_some(())
        });
        for (writer, before) in self.writers.iter().zip(before) {
            wait_for(&format!("writes of {writer} {state}"), TIMEOUT, || {
                (writer.acknowledged() >= before + WRITES_PER_STATE).then_some(())
            });
        }
    }

    /// Compares what each node returns with the replies that the clients received.
    fn stop_and_verify(self, cluster: &Cluster) {
        let outcomes: BTreeMap<String, WriteOutcome> = self.keys.stop();
        let histories: Vec<_> = self.writers.into_iter().map(Writer::stop).collect();
        for node in 0..NODES {
            let address = cluster.address(node);
            // A key that was written twice would not have the acknowledged revision.
            let stored = load::read_all(std::slice::from_ref(&address.client), "load/");
            assert_eq!(load::check_against(&outcomes, &stored), Ok(()), "on node {node}");
            for history in &histories {
                history.verify(&address);
            }
        }
    }
}

/// Writes a record and a file through each node, and reads everything so far through each.
fn check_topics_and_files(cluster: &Cluster, round: usize) {
    let input = tempfile::NamedTempFile::new().unwrap();
    for node in 0..NODES {
        let (number, endpoint) = (round * NODES + node, cluster.address(node).client);
        fs::write(&input, format!("{number}\n")).unwrap();
        for command in ["topics produce events", &format!("files put - {number}")] {
            let words: Vec<&str> = command.split(' ').chain(["--endpoints", &endpoint]).collect();
            let output = synod(&words).stdin(input.reopen().unwrap()).output().unwrap();
            assert!(output.status.success(), "{command}: {output:?}");
        }
    }
    let lines: Vec<String> = (0..(round + 1) * NODES).map(|number| format!("{number}\n")).collect();
    for node in 0..NODES {
        assert_eq!(cluster.released_cli(node, "topics consume events"), lines.concat());
        for (number, line) in lines.iter().enumerate() {
            assert_eq!(cluster.released_cli(node, &format!("files get {number} -")), *line);
        }
    }
}

/// Commits a transaction through each node.
fn check_transactions(cluster: &Cluster, has_kip_890: bool) {
    let runtime = load::runtime();
    let _entered = runtime.enter();
    let count = || cluster.released_cli(0, "topics consume orders").lines().count();
    let before = count();
    for node in 0..NODES {
        let client = TopicClient::new(load::remote(&[cluster.address(node).client]));
        wait_for("the feature's level", TIMEOUT, || {
            let features = runtime.block_on(client.call(&Latest(ApiVersionsRequest::default())));
            ((features.ok()?.level(TRANSACTION_VERSION) == 2) == has_kip_890).then_some(())
        });
        let commit = async {
            let mut txn = client.transaction("orders", "upgrade", TIMEOUT).await?;
            txn.producer().send(Record { value: Some("v".into()), ..Record::default() }).await?;
            txn.commit().await
        };
        runtime.block_on(commit).unwrap();
    }
    assert_eq!(count(), before + NODES);
}

/// Operators often upgrade the servers before the command-line tool on their own machines.
fn check_released_cli(cluster: &Cluster, node: usize) {
    let run = |command: String| cluster.released_cli(node, &command);
    let name = format!("cli{node}");
    run(format!("put {name} value"));
    assert_eq!(run(format!("get {name}")), format!("{name}\nvalue\n"));
    run(format!("table put {TABLE} {name} row"));
    assert_eq!(run(format!("table get {TABLE} {name}")), format!("{name}\nrow\n"));
    run(format!("counter add {name}-count 7"));
    assert_eq!(run(format!("counter get {name}-count")), "7\n");
    run(format!("tasks submit {name} payload --id task-1"));
    assert!(run(format!("tasks list {name}")).contains("task-1"));
    run(format!("services register {name} {} --id instance-1", cluster.address(node).client));
    assert!(run(format!("services list {name} --json")).contains("instance-1"));
    assert_eq!(run("member list".to_owned()).matches("voter").count(), NODES);
    assert!(run("status".to_owned()).contains(&format!("n{node}")));
}

/// Enough for each client to write to every partition.
const WRITES_PER_STATE: usize = 32;
