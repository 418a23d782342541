//! Corrupt files, a lost majority, and the quota.

use std::fs;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use synod::client::id::IdAllocator;
use synod_resp::Reply;
use synod_testkit::cluster::Node;
use synod_testkit::load::{remote, runtime};
use synod_testkit::process::Process;
use synod_testkit::redis::Nodes;
use synod_testkit::{TIMEOUT, http, refused, succeed, synod, wait_for};

use super::operator::{Operator, has};

/// Enough rows that the engine writes a blob file.
fn fill(op: &Operator, table: &str) -> String {
    op.create(table);
    let mut rng = fastrand::Rng::with_seed(1);
    let rows = String::from_iter((0..180).map(|key| {
        let value = synod_testkit::text::random_letters(100_000, || rng.u64(..));
        format!("{{\"key\":\"{key}\",\"value\":\"{value}\"}}\n")
    }));
    assert_eq!(op.feed("table import t -", &rows).code, 0);
    // A new replica makes the engine flush.
    op.create("flush --partitions 1");
    rows
}

fn large_table_file(node: &Node) -> PathBuf {
    wait_for("a complete table file", TIMEOUT, || {
        let blobs = fs::read_dir(node.data().join("engine/partitions/blobs")).unwrap();
        let mut files = blobs.filter_map(|file| Some(file.ok()?.path()));
        files.find(|file| fs::metadata(file).is_ok_and(|file| file.len() > 15_000_000))
    })
}

fn flip(file: &Path, offset: u64) {
    let (file, mut byte) = (fs::File::options().read(true).write(true).open(file).unwrap(), [0]);
    file.read_exact_at(&mut byte, offset).unwrap();
    file.write_all_at(&[byte[0] ^ 1], offset).unwrap();
}

/// Waits until the node is a member under another ID, and has all these rows itself.
fn wait_until_rebuilt(op: &mut Operator, index: usize, old_id: &str, rows: &str) {
    let (all, own) = (op.endpoints.clone(), op.cluster.nodes[index].client());
    wait_for("the old member to go", TIMEOUT, || {
        let list = op.feed("member list", "");
        (list.code == 0 && !list.out.contains(old_id)).then_some(())
    });
    // Until it has its replicas, it would export those of the others.
    op.insist("rebalance --patience 60s");
    op.endpoints = own;
    let sorted = |text: &str| std::collections::BTreeSet::from_iter(text.lines().map(String::from));
    wait_for("the node to have all rows", TIMEOUT, || {
        let found = sorted(&op.feed("table export t --stale", "").out);
        assert!(found.is_subset(&sorted(rows)), "a corrupt row was served");
        (found.len() == rows.lines().count()).then_some(())
    });
    op.endpoints = all;
}

#[test]
fn the_scrub_finds_a_flipped_bit_and_the_node_is_rebuilt_while_it_runs() {
    let mut op = Operator::with(3, &["--scrub-every", "1s"]);
    let ids = Vec::from_iter(op.cluster.nodes.iter().map(|node| op.id_of(&node.name)));
    let rows = fill(&op, "t --partitions 2");
    wait_for("a comparison of replicas", TIMEOUT, || {
        let metrics = op.cluster.nodes.iter().filter_map(|n| http::get(&n.client(), "/metrics"));
        let mut texts = metrics.map(|(_, text)| text);
        texts.find(|text| !text.contains("synod_replica_comparisons_total 0\n"))
    });
    flip(&large_table_file(&op.cluster.nodes[2]), 5_000_000);
    wait_until_rebuilt(&mut op, 2, &ids[2], &rows);
    let page = http::get(&op.cluster.nodes[0].client(), "/console/nodes").unwrap().1;
    has(&page, "member n3 has corrupt files");
    assert!(!page.contains("differ"), "{page}");
}

#[test]
fn a_node_that_reads_a_flipped_bit_or_starts_with_a_corrupt_log_is_rebuilt() {
    let mut op = Operator::with(3, &["--scrub-every", "never"]);
    let ids = Vec::from_iter(op.cluster.nodes.iter().map(|node| op.id_of(&node.name)));
    let rows = fill(&op, "t --partitions 2");
    for node in &op.cluster.nodes {
        wait_for("the peers' URLs", TIMEOUT, || fs::read(node.data().join("peer-urls.txt")).ok());
    }
    op.cluster.nodes[1].kill();
    let mut segments =
        Vec::from_iter(fs::read_dir(op.cluster.nodes[1].data().join("wal")).unwrap());
    segments.sort_by_key(|segment| segment.as_ref().unwrap().file_name());
    flip(&segments[0].as_ref().unwrap().path(), 100_000);
    op.cluster.nodes[1].start();
    wait_until_rebuilt(&mut op, 1, &ids[1], &rows);

    op.run("rebalance --patience 60s");
    let file = large_table_file(&op.cluster.nodes[0]);
    // The restart empties the block cache.
    op.cluster.nodes[0].kill();
    flip(&file, 5_000_000);
    op.cluster.nodes[0].start();
    let read = ["table", "export", "t", "--stale", "--endpoints", &op.cluster.nodes[0].client()];
    // A node that is still starting refuses the export without reading the file.
    wait_for("a read of the corrupt block", TIMEOUT, || {
        let output = synod(&read).output().unwrap();
        assert!(String::from_utf8(output.stdout).unwrap().lines().all(|row| rows.contains(row)));
        op.cluster.nodes[0].process().stderr().contains("will be rebuilt").then_some(())
    });
    wait_until_rebuilt(&mut op, 0, &ids[0], &rows);
}

#[test]
fn a_node_with_the_only_replica_keeps_its_corrupt_files_and_reports_them() {
    let op = Operator::with(3, &["--scrub-every", "1s"]);
    op.cluster.nodes.iter().for_each(|node| drop(op.id_of(&node.name)));
    op.create("single --partitions 3 --replicas 1");
    fill(&op, "t --partitions 2");
    let (members, file) = (op.run("member list"), large_table_file(&op.cluster.nodes[2]));
    flip(&file, 5_000_000);
    wait_for("the finding", TIMEOUT, || {
        op.feed("doctor", "").out.contains("A file of n3 is corrupt").then_some(())
    });
    assert!(file.exists() && op.run("member list").lines().count() == members.lines().count());
}

#[test]
fn a_survivor_becomes_a_cluster_with_all_that_was_in_its_log() {
    let mut old = Nodes::start(3);
    let endpoints = old.endpoints();
    let run = |line: &str| {
        let words = Vec::from_iter(line.split(' ').chain(["--endpoints", &endpoints]));
        wait_for(line, TIMEOUT, || {
            let output = synod(&words).output().unwrap();
            output.status.success().then(|| String::from_utf8(output.stdout).unwrap())
        })
    };
    let client = old.nodes[0].client();
    let next_id = || {
        let next = async {
            IdAllocator::new(&remote(std::slice::from_ref(&client)), "ids", 10).next().await
        };
        runtime().block_on(next).unwrap()
    };
    old.create_table(2);
    run("table create t --partitions 2 --consensus paxos");
    // From here on every write needs n1, and it has no time to learn that the last is committed.
    old.kill(2);
    let old_id =
        wait_for("a leader", TIMEOUT, || (run("put k v").contains("revision")).then(next_id));
    run("table put t 1 row");
    let mut redis = old.client(1);
    for key in ["a", "b", "c", "d"] {
        wait_for("a leader", TIMEOUT, || {
            (redis.call(&["set", key, key]) == Reply::OK).then_some(())
        });
    }
    let data = old.nodes[0].data();
    let recover = ["recover", "--data", data.to_str().unwrap()];
    has(&refused(&recover, 1), "in use");
    old.kill(0);
    old.kill(1);

    has(&succeed(&recover), "is now a new cluster");
    has(&succeed(&recover), "nothing was changed");
    old.restart(0);
    assert_eq!(run("get k") + &run("table get t 1"), "k\nv\n1\nrow\n");
    assert_eq!(
        old.client(0).ask("mget a b c d"),
        Reply::array(["a", "b", "c", "d"].map(Reply::from))
    );
    assert!(next_id() > old_id + 1_000_000);
    run("table put t 2 new");
    assert!(!run("member list").contains("n2"));
}

#[test]
fn etcds_force_new_cluster_starts_a_survivor_alone() {
    let mut op = Operator::of(3);
    op.cluster.nodes[2].kill();
    op.insist("put k v");
    op.cluster.nodes[..2].iter_mut().for_each(Node::kill);
    let node = &op.cluster.nodes[0];
    let mut misnamed = synod(&["etcd", "--force-new-cluster", "--name", "n9", "--data-dir"]);
    assert!(!misnamed.arg(node.data()).output().unwrap().status.success());
    let mut command = synod(&["etcd", "--force-new-cluster", "--name", "n1"]);
    command.args(["--initial-cluster-token", "synod-cluster", "--data-dir"]).arg(node.data());
    for flag in ["listen-client", "advertise-client", "listen-peer", "initial-advertise-peer"] {
        let address = if flag.ends_with("client") { node.client() } else { node.peer() };
        command.arg(format!("--{flag}-urls=http://{address}"));
    }
    let mut process = Process::start("etcd", &mut command, op.cluster.folder());
    process.wait_for_output(|output| output.contains(" ready"));
    has(&process.stderr(), "recent writes may be missing");
    op.endpoints = node.client();
    assert_eq!(op.run("get k"), "k\nv\n");
    op.run("put k w");
}

#[test]
fn rows_and_redis_keys_count_toward_the_quota() {
    let nodes = Nodes::start_with(1, &["--quota-bytes", "1000000"]);
    let (endpoints, large) = (nodes.endpoints(), "x".repeat(100_000));
    let run = |line: &str| {
        let words = Vec::from_iter(line.split(' ').chain(["--endpoints", &endpoints]));
        synod(&words).output().unwrap().status.success()
    };
    assert!(run("table create t"));
    assert!((0..6).all(|key| run(&format!("table put t {key} {large}"))));
    let mut redis = nodes.client(0);
    assert_eq!(redis.call(&["set", "large", &large.repeat(6)]), Reply::OK);
    wait_for("the quota to be exceeded", TIMEOUT, || (!run("table put t 7 row")).then_some(()));
    assert!(run("put k v"), "bulk data must not use up the quota of keys");
    assert!(matches!(redis.ask("set k v"), Reply::Error(why) if why.starts_with(b"OOM")));
    assert!(run("table remove t"));
    wait_for("space", TIMEOUT, || {
        (run("put k v") && redis.ask("set k v") == Reply::OK).then_some(())
    });
}

#[test]
fn recover_sees_a_member_that_was_added_just_before_a_crash() {
    let mut op = Operator::of(1);
    op.add("n2");
    op.cluster.nodes.iter_mut().for_each(|node| node.kill());
    let data = op.cluster.nodes[0].data();
    has(&succeed(&["recover", "--data", data.to_str().unwrap()]), "is now a new cluster");
}
