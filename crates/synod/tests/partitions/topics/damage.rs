//! Missing and corrupt segments: quarantine, repair, recovery, and giving up what has no copy.

use std::fs;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::process::Command;

use synod_testkit::{http, synod};

use super::replicas::{assert_has, on_leader, three_nodes, wait_for_equal_files, write};
use super::*;

/// Each segment has five records of this length.
const LENGTH: usize = 100_000;
const CONFIG: &str = "segment.bytes=550000";

/// Returns all that the command prints.
fn run(brokers: &Brokers, line: &str) -> String {
    let mut command = synod(&Vec::from_iter(line.split(' ')));
    command.env("SYNOD_ENDPOINTS", brokers.cluster.endpoints());
    let output = command.current_dir(brokers.cluster.folder()).output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    eprint!("{line}: {text}");
    text
}

fn run_until(brokers: &Brokers, line: &str, expected: &str) -> String {
    wait_for(expected, TIMEOUT, || Some(run(brokers, line)).filter(|all| all.contains(expected)))
}

/// Writes 15 records and stops all nodes, so that no replay of the WAL writes the segments again.
fn fill_and_stop(brokers: &mut Brokers) -> Vec<Vec<PathBuf>> {
    write(brokers, 0..15, LENGTH);
    wait_for_equal_files(brokers);
    for endpoint in brokers.cluster.clients() {
        run_until(brokers, &format!("backup create old --stale --endpoints {endpoint}"), "saved");
    }
    for node in &mut brokers.cluster.nodes {
        assert!(node.process().interrupt().success());
        node.kill();
    }
    brokers.cluster.nodes.iter().map(segment_files).collect()
}

fn start(nodes: &mut [Node]) {
    nodes.iter_mut().for_each(Node::start);
    nodes.iter_mut().for_each(Node::wait_ready);
}

fn corrupt_record(segment: &Path, number: usize) {
    let file = fs::File::options().write(true).open(segment).unwrap();
    file.write_all_at(&[0xff], (number * LENGTH + LENGTH / 2) as u64).unwrap();
}

fn wait_for_quarantined(node: &Node, count: usize) {
    let line = format!("synod_replicas_quarantined {count}\n");
    wait_for(&line, TIMEOUT, || {
        http::get(&node.client(), "/metrics").filter(|page| page.1.contains(&line))
    });
}

fn assert_offsets(brokers: &Brokers, offsets: impl Iterator<Item = i64>) {
    let expected = Vec::from_iter(offsets.map(|offset| record(offset, LENGTH)));
    let read = |client: &mut Connection| {
        // This fails on a new leader that has not applied the last record yet.
        client.read("t", expected[expected.len() - 1].offset + 1)?;
        client.read("t", expected[0].offset)
    };
    assert!(on_leader(brokers, read).1 == expected);
}

#[test]
fn replicas_repair_each_other_when_each_has_the_last_copy_of_one_segment() {
    let mut brokers = three_nodes(CONFIG);
    for (node, files) in fill_and_stop(&mut brokers).iter().enumerate() {
        fs::remove_file(&files[(node + 1) % 3]).unwrap();
        corrupt_record(&files[(node + 2) % 3], 2);
    }
    start(&mut brokers.cluster.nodes[..2]);
    run_until(&brokers, "give-up topic:t/0 --yes", "n3 is down and may have a copy");
    write(&brokers, 15..16, LENGTH);
    start(&mut brokers.cluster.nodes[2..]);
    wait_for_equal_files(&brokers);
    assert_has(&brokers, 16, LENGTH);
    for node in &mut brokers.cluster.nodes {
        wait_for_quarantined(node, 0);
        assert!(!node.process().stderr().contains("will be rebuilt"));
    }
}

#[test]
fn a_segment_is_reassembled_when_each_replica_lacks_another_part() {
    let mut brokers = three_nodes(CONFIG);
    let (all, gaps) =
        (fill_and_stop(&mut brokers), [0..300_000, 100_000..200_000, 200_000..300_000]);
    let contents = |files: &[PathBuf]| Vec::from_iter(files.iter().map(|own| fs::read(own).ok()));
    let intact = contents(&all[0]);
    for (node, files) in all.iter().enumerate() {
        let file = fs::File::options().write(true).open(&files[0]).unwrap();
        file.write_all_at(&vec![0; gaps[node].len()], gaps[node].start as u64).unwrap();
        corrupt_record(&files[1], node);
    }
    // A missing file makes the node verify its other files at once.
    fs::remove_file(&all[0][2]).unwrap();
    start(&mut brokers.cluster.nodes);
    wait_for("the repair", TIMEOUT, || (contents(&all[0]) == intact).then_some(()));
    assert_has(&brokers, 15, LENGTH);
}

#[test]
fn only_the_records_that_no_replica_has_are_given_up() {
    let mut brokers = three_nodes(CONFIG);
    for (node, files) in fill_and_stop(&mut brokers).iter().enumerate() {
        fs::remove_file(&files[0]).unwrap();
        corrupt_record(&files[1], node);
        corrupt_record(&files[1], 4);
    }
    start(&mut brokers.cluster.nodes);
    brokers.cluster.nodes.iter().for_each(|node| wait_for_quarantined(node, 1));
    run_until(&brokers, "doctor", "The replica of topic:t/0 on n2 is quarantined");
    wait_for("the refusal to stop", TIMEOUT, || {
        let page = http::get(&brokers.cluster.nodes[0].client(), "/can-stop")?.1;
        page.contains("n2 has a quarantined replica").then_some(())
    });
    let lost = "lost: the records at offsets 0 to 4\nlost: the records at offsets 9 to 9\n";
    run_until(&brokers, "give-up topic:t/0", &format!("{lost}nothing was changed"));
    run_until(&brokers, "give-up topic:t/0 --yes", "gave up");
    brokers.cluster.nodes.iter().for_each(|node| wait_for_quarantined(node, 0));
    write(&brokers, 15..16, LENGTH);
    assert_offsets(&brokers, (5..9).chain(10..16));
    wait_for_equal_files(&brokers);
}

#[test]
fn a_survivor_with_damaged_segments_is_recovered_with_all_that_is_readable() {
    let mut brokers = three_nodes(CONFIG);
    let files = fill_and_stop(&mut brokers).remove(0);
    corrupt_record(&files[0], 1);
    fs::remove_file(&files[2]).unwrap();
    let recovered = run(&brokers, "recover --data n1");
    assert!(recovered.contains("quarantined until `synod give-up`: topic:t/0"));
    brokers.cluster.nodes.truncate(1);
    start(&mut brokers.cluster.nodes);
    wait_for_quarantined(&brokers.cluster.nodes[0], 1);
    brokers.cluster.nodes[0].kill();
    start(&mut brokers.cluster.nodes);
    let lost = run_until(&brokers, "give-up topic:t/0 --yes", "gave up");
    assert!(lost.contains("offsets 1 to 1\n") && lost.contains("offsets 10 to 14\n"));
    write(&brokers, 15..16, LENGTH);
    assert_offsets(&brokers, (0..1).chain(2..10).chain(15..16));
}

/// The remedy in docs/reference/failures.md.
#[test]
fn an_older_copy_repairs_a_single_nodes_segment_and_keeps_the_newer_records() {
    let (mut brokers, mut client) = one_node();
    client.create("t", "segment.bytes=10000000").unwrap();
    let segment = fill_and_stop(&mut brokers).remove(0).remove(0);
    let copy = brokers.cluster.folder().join("copy");
    fs::rename(&segment, &copy).unwrap();
    start(&mut brokers.cluster.nodes);
    write(&brokers, 15..16, LENGTH);
    run_until(&brokers, "doctor", "read docs/reference/failures.md first");
    brokers.cluster.nodes[0].kill();
    let files = [format!("if={}", copy.display()), format!("of={}", segment.display())];
    assert!(Command::new("dd").args(files).arg("conv=notrunc").status().unwrap().success());
    start(&mut brokers.cluster.nodes);
    assert_has(&brokers, 16, LENGTH);
    wait_for_quarantined(&brokers.cluster.nodes[0], 0);
}
