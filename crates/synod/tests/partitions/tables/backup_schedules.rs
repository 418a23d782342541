//! A schedule whose backups fail or are partial, and schedules with different keys.

use std::fs;
use std::path::Path;

use synod_testkit::cluster::Node;
use synod_testkit::{TIMEOUT, http, wait_for};

use super::operator::{Operator, has};

fn restart_with(node: &mut Node, flags: &str) {
    node.kill();
    node.arguments.retain(|flag| !flag.starts_with("--backup-"));
    node.arguments.extend(flags.split(' ').map(String::from));
    node.start();
    node.wait_ready();
}

/// Whether each backup is partial, oldest first.
fn partial_marks(op: &Operator, location: &Path) -> Vec<bool> {
    let listed = op.json(&format!("backups list {}", location.display()));
    listed.iter().map(|backup| backup["partial"] == true).collect()
}

#[test]
fn a_failed_backup_is_repeated_and_a_partial_one_when_it_can_be_complete() {
    let mut op = Operator::of(3);
    op.cluster.nodes.iter().for_each(|node| drop(op.id_of(&node.name)));
    op.create("single --by modulo --partitions 3 --replicas 1");
    op.run("rebalance --patience 60s");
    assert!(op.held("single", "n3") > 0);
    op.cluster.nodes[2].kill();

    // A file in place of the directory fails every backup.
    let location = op.cluster.folder().join("saved");
    fs::write(&location, "").unwrap();
    op.cluster.nodes[0].wrapper = vec!["env".into(), "SYNOD_LOG=info".into()];
    restart_with(&mut op.cluster.nodes[0], &format!("--backup-to={}", location.display()));
    let wait_for_log = |op: &mut Operator, words: &str| {
        wait_for(words, 2 * TIMEOUT, || op.cluster.nodes[0].process().stderr().find(words))
    };
    wait_for_log(&mut op, "the scheduled backup to");
    fs::remove_file(&location).unwrap();
    wait_for_log(&mut op, "the backup is partial");
    wait_for_log(&mut op, "cannot repeat the partial backup yet");
    assert_eq!(partial_marks(&op, &location), [true]);

    op.cluster.nodes[2].start();
    wait_for("a complete backup", 2 * TIMEOUT, || {
        (partial_marks(&op, &location).last() == Some(&false)).then_some(())
    });
    wait_for("the finding to end", TIMEOUT, || {
        (!op.feed("doctor", "").out.contains("backup is partial")).then_some(())
    });
}

#[test]
fn doctor_reports_different_missing_and_former_keys_without_showing_one() {
    let mut op = Operator::of(3);
    let folder = op.cluster.folder().to_owned();
    let [old, new] = ["a1", "b2"].map(|digits| digits.repeat(32));
    let set_key = |name: &str, key: &str| fs::write(folder.join(name), key).unwrap();
    let schedule = format!("--backup-to={} --backup-every=3s", folder.join("saved").display());
    let with_key =
        |name: &str| format!("{schedule} --backup-key-file={}", folder.join(name).display());
    let wait_for_doctor = |op: &Operator, is_expected: &dyn Fn(&str) -> bool| {
        let found = wait_for("the finding", TIMEOUT, || {
            Some(op.feed("doctor", "").out).filter(|found| is_expected(found))
        });
        let metrics = http::get(&op.cluster.nodes[0].client(), "/metrics").unwrap().1;
        for text in [&found, &metrics] {
            assert!(!text.contains(&old[..8]) && !text.contains(&new[..8]), "{text}");
        }
        found
    };
    set_key("first", &old);
    restart_with(&mut op.cluster.nodes[0], &with_key("first"));
    wait_for("a backup", TIMEOUT, || op.run("get synod/backup/last").find("last"));

    restart_with(&mut op.cluster.nodes[1], &schedule);
    has(&wait_for_doctor(&op, &|found| found.contains("different backup keys")), "no key on n2");
    set_key("second", &new);
    restart_with(&mut op.cluster.nodes[1], &with_key("second"));
    wait_for_doctor(&op, &|found| {
        found.contains("different backup keys") && found.contains("; key ID")
    });
    set_key("first", "lost");
    wait_for_doctor(&op, &|found| found.contains("The backup key of n1 cannot be read"));
    set_key("first", &new);
    let found = wait_for_doctor(&op, &|found| found.contains(" with key ID "));
    assert!(!found.contains("backup key"), "{found}");
}
