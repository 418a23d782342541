//! The path to the disk: syncs that hang, space after a deletion, and applied state after a crash.

use std::fmt::Write;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use synod_resp::Reply;
use synod_testkit::cluster::Node;
use synod_testkit::load::{Load, check_against, read_all, round_prefix};
use synod_testkit::redis::{Nodes, text};
use synod_testkit::slow_disk::SlowDisk;
use synod_testkit::text::random_letters;
use synod_testkit::{TIMEOUT, http, synod, wait_for};

const VALUE_BYTES: usize = 2000;
const VALUES: usize = 30_000;
const LOADED_BYTES: u64 = (VALUES * VALUE_BYTES) as u64;

#[test]
fn a_coordination_leader_whose_syncs_hang_is_replaced_and_catches_up() {
    check_hung_disk(|nodes| {
        wait_for("a leader", TIMEOUT, || nodes.nodes.iter().position(leads_coordination))
    });
}

#[test]
fn a_redis_leader_whose_syncs_hang_is_replaced_and_catches_up() {
    check_hung_disk(Nodes::leader);
}

fn check_hung_disk(choose: impl Fn(&Nodes) -> usize) {
    let disk = SlowDisk::build();
    let mut nodes = Nodes::start_within(3, &disk.wrapper(), &[]);
    set(&nodes, 0, "before");
    let hung = choose(&nodes);
    let [first, second] = [1, 2].map(|step| (hung + step) % 3);
    let puts = Load::start(1, &[nodes.nodes[first].client()]);
    disk.hang(&nodes.nodes[hung].data());

    wait_for("other leaders", TIMEOUT, || {
        set(&nodes, first, "during");
        let has_leader = [first, second].iter().any(|&at| leads_coordination(&nodes.nodes[at]));
        // The reply starts with the first slot, the last slot, and the leader's host and port.
        let slots = text(&nodes.client(first).ask("CLUSTER SLOTS"));
        let port: u16 = slots.split(' ').nth(3)?.parse().ok()?;
        (has_leader && port != nodes.port(hung)).then_some(())
    });
    let outcomes = puts.stop();
    set(&nodes, second, "missed");
    run(&nodes.nodes[second], "put missed 1");
    assert!(nodes.nodes[hung].process().is_running());

    disk.recover();
    wait_for_output(&nodes.nodes[hung], "get missed --serializable", "missed\n1\n");
    // From here on, no write commits unless the recovered node has the whole log.
    nodes.kill(first);
    set(&nodes, hung, "after");
    run(&nodes.nodes[hung], "put after 1");
    let exists = ["EXISTS", "before", "during", "missed", "after"];
    assert_eq!(nodes.client(hung).call_until_executed(&exists), Reply::Int(4));
    check_against(&outcomes, &read_all(&[nodes.nodes[hung].client()], &round_prefix(0))).unwrap();
}

#[test]
fn flushall_gives_the_space_back() {
    let nodes = Nodes::start(1);
    let (mut client, mut rng) = (nodes.client(0), fastrand::Rng::with_seed(1));
    for _ in 0..VALUES / 100 {
        let mut words = vec!["MSET".to_owned()];
        words.extend((0..100).flat_map(|_| random_pair(&mut rng)));
        assert_eq!(client.call_until_executed(&words), Reply::OK);
    }
    assert_engine_shrinks(&nodes.nodes[0], || assert_eq!(client.ask("FLUSHALL"), Reply::OK));
}

#[test]
fn the_last_row_with_a_key_wins_although_an_import_overlaps_its_batches() {
    let nodes = Nodes::start(1);
    let (node, file) = (&nodes.nodes[0], nodes.folder().join("rows.jsonl"));
    let mut rows = String::new();
    // Batches of long rows, each followed by one of short rows that could overtake it.
    for batch in 0..8 {
        let value = if batch % 2 == 0 { "old".repeat(300) } else { "new".into() };
        for key in (0..1000).map(|row| batch / 2 * 1000 + row) {
            writeln!(rows, r#"{{"key":{key},"value":"{value}"}}"#).unwrap();
        }
    }
    fs::write(&file, rows).unwrap();
    run(node, "table create t");
    run(node, &format!("table import t {}", file.display()));
    assert_eq!(run(node, "table export t").matches("new").count(), 4000);
}

#[test]
fn purging_a_table_gives_the_space_back() {
    let nodes = Nodes::start(1);
    let (node, file) = (&nodes.nodes[0], nodes.folder().join("rows.jsonl"));
    let (mut rows, mut rng) = (String::new(), fastrand::Rng::with_seed(1));
    for _ in 0..VALUES {
        let [key, value] = random_pair(&mut rng);
        writeln!(rows, r#"{{"key":"{key}","value":"{value}"}}"#).unwrap();
    }
    fs::write(&file, rows).unwrap();
    run(node, "table create large");
    run(node, &format!("table import large {}", file.display()));
    assert_engine_shrinks(node, || drop(run(node, "table remove large --purge")));
}

/// Also checks that another table's row, which shares the engine's files, is kept.
fn assert_engine_shrinks(node: &Node, delete: impl FnOnce()) {
    let value = "v".repeat(VALUE_BYTES);
    run(node, "table create kept");
    run(node, &format!("table put kept 1 {value}"));
    let size = || disk_bytes(&node.data().join("engine"));
    // The end of the load may still be only in the WAL.
    wait_for("a flush", TIMEOUT, || (size() > LOADED_BYTES / 3).then_some(()));
    delete();
    wait_for("the engine to shrink", TIMEOUT, || (size() < LOADED_BYTES / 10).then_some(()));
    assert_eq!(run(node, "table get kept 1"), format!("1\n{value}\n"));
}

#[test]
fn a_node_that_restarts_without_a_quorum_serves_what_it_had_applied() {
    let mut nodes = Nodes::start(3);
    run(&nodes.nodes[0], "table create users");
    for value in ["old", "new"] {
        run(&nodes.nodes[0], &format!("table put users 1 {value}"));
        run(&nodes.nodes[0], &format!("put key {value}"));
    }
    let reads = [
        ("get key --serializable", "key\nnew\n"),
        ("table export users --stale", "{\"key\":\"1\",\"value\":\"new\"}\n"),
    ];
    for node in &nodes.nodes {
        reads.iter().for_each(|(line, output)| wait_for_output(node, line, output));
    }
    nodes.nodes.iter_mut().for_each(Node::kill);

    // Each node in turn, because leaders and followers learn of a commit in different ways.
    for node in &mut nodes.nodes {
        node.start();
        wait_for("the node to listen", TIMEOUT, || http::get(&node.client(), "/version"));
        for (line, output) in reads {
            assert_eq!(run(node, line), output, "{line} on {}", node.name);
        }
        node.kill();
    }
}

/// Repeats a command until it succeeds, and returns its standard output.
fn run(node: &Node, line: &str) -> String {
    wait_for(line, TIMEOUT, || {
        let mut command = synod(&Vec::from_iter(line.split(' ')));
        let output = command.env("SYNOD_ENDPOINTS", node.client()).output().unwrap();
        eprint!("{}", String::from_utf8_lossy(&output.stderr));
        output.status.success().then(|| String::from_utf8(output.stdout).unwrap())
    })
}

fn wait_for_output(node: &Node, line: &str, output: &str) {
    wait_for(output, TIMEOUT, || (run(node, line) == output).then_some(()));
}

/// Repeats the SET after any error, since a leader change can leave its outcome unknown.
fn set(nodes: &Nodes, node: usize, key: &str) {
    wait_for(&format!("SET {key}"), TIMEOUT, || {
        (nodes.client(node).call(&["SET", key, "1"]) == Reply::OK).then_some(())
    });
}

fn leads_coordination(node: &Node) -> bool {
    let metrics = http::get(&node.client(), "/metrics");
    metrics.is_some_and(|(_, page)| page.lines().any(|line| line == "synod_is_leader 1"))
}

/// A key and a value.
fn random_pair(rng: &mut fastrand::Rng) -> [String; 2] {
    [16, VALUE_BYTES].map(|length| random_letters(length, || rng.u64(..)))
}

/// Files may vanish while they are counted.
fn disk_bytes(path: &Path) -> u64 {
    match fs::read_dir(path) {
        Ok(entries) => entries.flatten().map(|entry| disk_bytes(&entry.path())).sum(),
        Err(_) => fs::metadata(path).map_or(0, |file| file.blocks() * 512),
    }
}
