//! Ranges are split and merged by themselves while rows are written.

use std::time::Duration;

use super::operator::Operator;
use super::writers::Writers;
use synod_testkit::{TIMEOUT, wait_for};

fn wait_for_ranges(op: &Operator, enough: impl Fn(usize) -> bool) {
    let ranges = || op.json("table show t").len();
    wait_for("another number of ranges", TIMEOUT, || enough(ranges()).then_some(()));
}

#[test]
fn large_ranges_are_split_under_writes() {
    let op = Operator::of(3);
    op.create("t --by range --split-size 4KiB");
    let writers = Writers::start(&op.cluster.clients(), "t", Duration::from_millis(10));
    wait_for_ranges(&op, |ranges| ranges >= 4);
    writers.check(&op);
}

#[test]
fn busy_ranges_are_split_and_merged_when_it_is_over() {
    let op = Operator::of(1);
    op.create("t --by range --split-rate 4 --merge-after 1s");
    let writers = Writers::start(&vec![op.endpoints.clone(); 4], "t", Duration::from_millis(5));
    wait_for_ranges(&op, |ranges| ranges >= 2);
    let (written, _) = writers.check(&op);
    wait_for_ranges(&op, |ranges| ranges == 1);
    assert!(op.json("table scan t").len() >= written);
}

#[test]
fn emptied_ranges_are_merged_under_writes() {
    let op = Operator::of(3);
    op.create("t --by range --split-size 2MiB --merge-after 1s");
    // Among the ids of the writers, and none of them.
    let large = [1u64, 2, 3].map(|quarter| (quarter << 30) + 1);
    let rows = large.map(|id| format!(r#"{{"key":{id},"value":"{}"}}"#, "x".repeat(800_000)));
    assert_eq!(op.feed("table import t", rows.join("\n")).err, "");
    wait_for_ranges(&op, |ranges| ranges >= 2);
    // So slowly that they cannot fill a quarter of a range while this test waits.
    let writers = Writers::start(&op.cluster.clients(), "t", Duration::from_millis(50));
    for id in large {
        op.run(&format!("table del t {id}"));
    }
    wait_for_ranges(&op, |ranges| ranges == 1);
    writers.check(&op);
}
