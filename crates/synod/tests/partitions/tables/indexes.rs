//! Indexes through imports, splits, undeletes, restores and quotas.

use std::ops::Range;

use serde_json::json;
use synod_testkit::{TIMEOUT, wait_for};

use super::operator::{Operator, has};

fn start(table_and_flags: &str) -> Operator {
    let op = Operator::with(1, &["--jobs=false"]);
    op.create(table_and_flags);
    op
}

/// Row N belongs to the owner `u` and N modulo 100.
fn import(op: &Operator, ids: Range<u64>) {
    let value = |id| json!({ "owner": format!("u{}", id % 100), "seen": id }).to_string();
    let lines = ids.map(|id| json!({ "key": id, "value": value(id) }).to_string() + "\n");
    let end = op.feed("tables import t", String::from_iter(lines));
    assert_eq!(end.code, 0, "{end:?}");
}

fn keys(op: &Operator, table_and_flags: &str) -> String {
    let found = op.run(&format!("tables scan {table_and_flags} --keys-only"));
    Vec::from_iter(found.lines()).join(" ")
}

fn size_bytes(op: &Operator) -> u64 {
    op.json("tables list")[0]["bytes"].as_u64().unwrap()
}

#[test]
fn an_index_has_the_rows_of_imports_and_counts_when_ranges_split() {
    let op = start("t --by range --split-size 200KiB");
    import(&op, 0..1500);
    // The entries are larger than the rows, which alone would fit into one range.
    for index in ["a", "b", "c", "d"] {
        op.run(&format!("tables indexes create t {index} owner seen"));
    }
    import(&op, 1500..2500);
    wait_for("a split", TIMEOUT, || (op.json("tables describe t").len() > 1).then_some(()));
    assert_eq!(keys(&op, "t --index a --equal u7 --from 1300 --to 1700"), "1307 1407 1507 1607");
    assert_eq!(keys(&op, r#"t --index b --equal "u7" --from -5 --reverse --limit 2"#), "2407 2307");
    assert_eq!(op.json("tables scan t --index c").len(), 2500);
    has(&op.run("tables indexes list t"), "d /owner /seen ready");
    op.insist("tables indexes create t a owner seen").is_refusal(1, "already exists");
    op.run("tables indexes create t a owner seen --if-not-exists");
    op.insist("tables scan t --index e").is_refusal(1, "does not exist");
    has(&op.insist("tables indexes create t e address.city").err, "write /address/city");
}

#[test]
fn an_index_stays_with_its_table_through_an_undelete_and_a_restore() {
    let op = start("t --partitions 2");
    import(&op, 0..200);
    op.run("tables indexes create t by-owner owner");
    op.run("backups create saved");
    op.run("tables del t 107");
    op.run("tables delete t");
    op.create("t");
    op.insist("tables scan t --index by-owner").is_refusal(1, "does not exist");
    op.run("tables undelete t --replace");
    assert_eq!(keys(&op, "t --index by-owner --equal u7"), "7");
    op.run("backups restore saved --table t --as copy");
    assert_eq!(keys(&op, "copy --index by-owner --equal u7"), "7 107");

    for table in ["t", "copy"] {
        op.run(&format!("tables delete {table} --purge"));
    }
    assert_eq!(op.run("get synod/tables/.indexes/ --prefix --keys-only"), "");
}

#[test]
fn a_quota_counts_an_index_and_stops_its_build_until_there_is_room() {
    let op = start("t");
    import(&op, 0..5000);
    let row_bytes = size_bytes(&op);
    op.run(&format!("quotas set table t {}", row_bytes + 1000));
    op.insist("tables indexes create t by-owner owner").is_refusal(1, "quota");
    has(&op.run("tables indexes list t"), "waits for quota");
    op.run("quotas set table t 1GiB");
    op.run("tables indexes create t by-owner owner --if-not-exists");
    assert_eq!(op.json("tables scan t --index by-owner --equal u7").len(), 50);
    assert!(size_bytes(&op) > row_bytes + 5000 * 13);

    op.run(&format!("quotas set table t {}", row_bytes + 1000));
    op.insist("tables put t 5000 x").is_refusal(1, "quota");
    op.run("tables indexes delete t by-owner");
    wait_for("the room of the index", TIMEOUT, || (size_bytes(&op) == row_bytes).then_some(()));
    op.run("tables indexes delete t by-owner --if-exists");
}
