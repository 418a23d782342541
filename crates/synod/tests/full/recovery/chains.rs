//! Which files a location keeps, and when a cluster starts a new chain.

use std::fs;
use std::path::Path;

use synod_client::system_time_ms;
use synod_testkit::cluster::Cluster;
use synod_testkit::process::Process;
use synod_testkit::{TIMEOUT, synod, wait_for};
use tempfile::TempDir;

use super::location::{Location, run, time_after};
use super::{Source, cli, has, let_pass, value};

#[test]
fn retention_keeps_every_moment_of_the_window_and_deletes_the_rest() {
    const WINDOW_MS: u64 = 12_000;
    let flags = ["--backup-every=2s", "--backup-keep=1", "--backup-incremental"];
    let mut source = Source::start(1, "12s", &flags);
    let location = &source.location;
    source.cli("tables create users");
    let (first_ms, mut moments) = (source.checkpoint(), Vec::new());
    let first_files =
        [location.files("bases", "base").remove(0), location.files("log", "log").remove(0)];
    wait_for("retention", 2 * TIMEOUT, || {
        source.cli(&format!("tables put users 1 {}", moments.len()));
        moments.push(source.checkpoint());
        // It fails if a backup is running.
        drop(location.run("prune --keep=1"));
        let (ranges, from_ms) = (location.ranges(), system_time_ms() - WINDOW_MS);
        assert!(ranges.len() == 1 && *ranges[0].start() <= from_ms.max(first_ms), "{ranges:?}");
        (*ranges[0].start() > first_ms && first_files.iter().all(|path| !path.exists()))
            .then_some(())
    });
    assert!(source.cluster.nodes[0].process().interrupt().success());
    drop(location.run("prune --keep=1"));
    location.run("verify").unwrap();
    assert!(location.files("bases", "base").len() <= 4);
    assert!(location.files("", "backup").len() <= location.files("bases", "base").len() + 1);
    let range = location.ranges().remove(0);
    for (number, moment_ms) in moments.into_iter().enumerate().filter(|(_, at)| range.contains(at))
    {
        assert_eq!(value(&source.restore(moment_ms), "tables get users 1"), number.to_string());
    }
    has(&source.try_restore(location, first_ms, &[]).unwrap_err(), "the earliest time");
}

#[test]
fn each_key_restores_the_moments_from_its_time() {
    let directory = TempDir::new().unwrap();
    let location = Location::new(directory.path(), true);
    let source = Source::start_in(directory, location, 1, "1h", &[]);
    let (new, key_file) = (&source.location, source.location.key_file.clone().unwrap());
    source.cli("put mode old");
    let old_ms = source.checkpoint();
    let old = Location {
        path: new.path.clone(),
        key_file: Some(source.path("old")),
        wrapper: Vec::new(),
    };
    fs::copy(&key_file, source.path("old")).unwrap();
    fs::write(source.path("new"), "c3".repeat(32)).unwrap();
    fs::rename(source.path("new"), key_file).unwrap();
    source.cli("put mode new");
    let new_ms = source.checkpoint();

    for (right, wrong, moment_ms, mode) in [(&old, new, old_ms, "old"), (new, &old, new_ms, "new")]
    {
        let (restored, _) = source.try_restore(right, moment_ms, &[]).unwrap();
        assert_eq!(value(&restored, "get mode"), mode);
        has(&source.try_restore(wrong, moment_ms, &[]).unwrap_err(), "key");
    }
    has(&new.run("verify").unwrap(), "another key");
}

#[test]
fn retention_keeps_the_only_backup_of_a_former_key() {
    let directory = TempDir::new().unwrap();
    let location = Location::new(directory.path(), true);
    let source = Source::start_in(directory, location, 1, "1s", &[]);
    let mut backups = Vec::new();
    for digits in ["b2", "c3", "d4", "e5"] {
        source.checkpoint();
        backups.extend(source.location.files("", "backup").pop());
        fs::write(source.path("new"), digits.repeat(32)).unwrap();
        fs::rename(source.path("new"), source.location.key_file.as_ref().unwrap()).unwrap();
    }
    source.checkpoint();
    wait_for("retention", TIMEOUT, || (source.location.chain_count() <= 2).then_some(()));
    assert!(backups.len() == 4 && backups.iter().all(|path| path.exists()), "{backups:?}");
}

#[test]
fn a_backup_that_is_newer_than_the_last_cut_is_not_passed_over() {
    let mut source = Source::start(1, "1h", &[]);
    let moment_ms = source.checkpoint();
    let node = &mut source.cluster.nodes[0];
    node.kill();
    node.arguments.clear();
    node.start();
    node.wait_ready();
    source.cli("put mode late");
    source.location.run(&format!("create --endpoints {}", source.cluster.endpoints())).unwrap();
    let refusal = source.try_restore(&source.location, system_time_ms() + 1000, &[]).unwrap_err();
    has(&refusal, "is newer than the last cut");
    assert_eq!(value(&source.restore(moment_ms), "get mode"), "");

    let standby = source.path("standby");
    let data = format!("--data={}", standby.display());
    let mut follow = synod(&["backups", "follow", &data]);
    Process::start("follow", source.location.add_to(&mut follow), source.directory.path())
        .wait_for_output(|output| output.contains("has the cluster as of"));
    let output = run(&mut synod(&["backups", "promote", "--copy", &data])).unwrap();
    has(&output, "is newer than the last cut");
    has(&output, "it is a copy");
}

#[test]
fn a_standby_stops_at_the_last_cut_before_a_bad_file_and_verify_misses_no_lost_log() {
    let mut source = Source::start(1, "1h", &[]);
    source.checkpoint();
    let standbys =
        ["damaged", "missing"].map(|name| format!("--data={}", source.path(name).display()));
    let follow_until = |source: &Source, data: &str, words: &str| {
        let mut follow = synod(&["backups", "follow", data]);
        Process::start("follow", source.location.add_to(&mut follow), source.directory.path())
            .wait_for_output(|output| output.contains(words));
    };
    standbys.iter().for_each(|data| follow_until(&source, data, "has the cluster as of"));
    let moment_ms = source.checkpoint();
    source.checkpoint();
    let bad = source.location.files("log", "log").pop().unwrap();
    source.checkpoint();
    source.cluster.nodes[0].kill();

    fs::write(&bad, "damaged").unwrap();
    follow_until(&source, &standbys[0], bad.file_name().unwrap().to_str().unwrap());
    fs::remove_file(&bad).unwrap();
    follow_until(&source, &standbys[1], "is missing");
    for data in &standbys {
        let output = run(&mut synod(&["backups", "promote", "--as-it-is", data])).unwrap();
        assert!(time_after("with the cluster as of ", &output) >= moment_ms, "{output}");
    }
    fs::remove_dir_all(source.location.directory().join("log")).unwrap();
    has(&source.location.run("verify").unwrap_err(), ".log is missing");
}

#[test]
fn a_standby_reports_a_new_chain_that_gets_no_base() {
    let mut source = Source::start(3, "1h", &[]);
    source.cli("tables create lone --replicas 1 --partitions 3");
    source.checkpoint();
    let data = format!("--data={}", source.path("standby").display());
    let mut follow = synod(&["backups", "follow", &data]);
    let mut follower =
        Process::start("follow", source.location.add_to(&mut follow), source.directory.path());
    follower.wait_for_output(|output| output.contains("has the cluster as of"));
    source.cluster.nodes[2].kill();
    let node = &source.cluster.nodes[0];
    wait_for("a write", TIMEOUT, || cli(node, "del synod/backup/chain").ok());
    wait_for("the standby's report", 2 * TIMEOUT, || {
        cli(node, "put marker 1").ok()?;
        follower.stdout().contains("in a new chain").then_some(())
    });
    has(&run(&mut synod(&["backups", "promote", &data])).unwrap_err(), "--as-it-is");
}

#[test]
fn a_standby_takes_no_directory_with_other_files() {
    let directory = TempDir::new().unwrap();
    let (location, parent) = (Location::new(directory.path(), false), directory.path().join("srv"));
    fs::create_dir_all(parent.join("standby/2026")).unwrap();
    has(&location.run(&format!("follow --data {}", parent.display())).unwrap_err(), "not empty");
    assert!(parent.join("standby/2026").exists());
}

#[test]
fn two_clusters_in_one_location_keep_their_own_moments() {
    let first = Source::start(1, "1h", &[]);
    let flags = first.location.flags("1s");
    let flags = Vec::from_iter(flags.iter().map(String::as_str).chain(["--backup-every=2s"]));
    let second = Cluster::start_with(1, &flags);
    let nodes = [&first.cluster.nodes[0], &second.nodes[0]];
    for (node, name) in nodes.into_iter().zip(["first", "second"]) {
        cli(node, &format!("put name {name}")).unwrap();
    }
    let written_ms = system_time_ms();
    // By then, the second cluster's retention has run.
    let first_ms = wait_for("cuts of both", TIMEOUT, || {
        nodes.iter().for_each(|node| drop(cli(node, "put marker 1").unwrap()));
        let ends = Vec::from_iter(first.location.ranges().iter().map(|range| *range.end()));
        ends.iter().copied().min().filter(|end| ends.len() == 2 && *end > written_ms + 10_000)
    });
    drop(second);
    // Only the first cluster's range has this moment, but the second may have been idle.
    let later_ms = system_time_ms();
    let_pass(1);
    first.checkpoint();
    let refusal = first.try_restore(&first.location, later_ms, &[]).unwrap_err();
    let paths = refusal.split_whitespace().map(|word| word.trim_end_matches([',', ';']));
    let name_in = |path: &str| {
        let backup = Location { path: path.into(), key_file: None, wrapper: Vec::new() };
        // The second cluster may have taken a backup after its last cut.
        let restored = first.try_restore(&backup, system_time_ms(), &[]).or_else(|refusal| {
            first.try_restore(&backup, time_after("the cut with --at ", &refusal), &[])
        });
        value(&restored.unwrap().0, "get name")
    };
    let mut names = Vec::from_iter(paths.filter(|word| word.ends_with(".backup")).map(name_in));
    names.sort();
    assert_eq!(names, ["first", "second"], "{refusal}");
    assert!(first.location.ranges().iter().any(|range| *range.start() < first_ms - 5_000));
}

#[test]
fn a_data_directory_that_was_rolled_back_starts_a_new_chain() {
    let mut source = Source::start(1, "1h", &[]);
    source.cli("put mode first");
    source.checkpoint();
    let (data, saved) = (source.cluster.nodes[0].data(), source.path("saved"));
    let restart = |source: &mut Source, from, to| {
        let node = &mut source.cluster.nodes[0];
        node.kill();
        copy_contents(from, to);
        node.start();
        node.wait_ready();
    };
    restart(&mut source, &data, &saved);
    source.cli("put undone 1");
    let undone_ms = source.checkpoint();
    assert_eq!(source.location.chain_count(), 1);
    restart(&mut source, &saved, &data);
    source.cli("put mode second");
    let second_ms = source.checkpoint();
    assert_eq!(source.location.chain_count(), 2);

    let backups = source.location.files("", "backup");
    for (backup, moment_ms, expected) in
        [(backups.first(), undone_ms, ["first", "1"]), (backups.last(), second_ms, ["second", ""])]
    {
        let path = backup.unwrap().clone();
        let series = Location { path, key_file: None, wrapper: Vec::new() };
        let (restored, _) = source.try_restore(&series, moment_ms, &[]).unwrap();
        assert_eq!(["get mode", "get undone"].map(|words| value(&restored, words)), expected);
    }
    source.location.run("verify").unwrap();
}

#[test]
fn a_standby_reports_that_its_cluster_goes_on_in_a_new_series() {
    let mut source = Source::start(1, "1h", &[]);
    let moment_ms = source.checkpoint();
    let data = format!("--data={}", source.path("standby").display());
    let mut follow = synod(&["backups", "follow", &data]);
    let mut follower =
        Process::start("follow", source.location.add_to(&mut follow), source.directory.path());
    follower.wait_for_output(|output| output.contains("has the cluster as of"));
    source.cluster.nodes[0].kill();
    let mut restored = source.restore(moment_ms);
    restored.kill();
    restored.arguments.extend(source.location.flags("1h"));
    restored.start();
    follower.wait_for_output(|output| output.contains("a newer series has begun"));
    has(&run(&mut synod(&["backups", "lag", &data])).unwrap(), "a newer series has begun");
    has(&run(&mut synod(&["backups", "promote", &data])).unwrap_err(), "--as-it-is");
}

#[test]
fn a_base_that_has_lost_a_piece_restores_nothing_and_is_replaced() {
    let mut source = Source::start(1, "1h", &["--backup-incremental"]);
    source.cli("tables create users");
    source.cli("tables put users 1 ann");
    // Only large parts become pieces, so the first base has none.
    fs::write(source.path("large"), vec![1; 4 << 20]).unwrap();
    source.cli(&format!("files put {} large", source.path("large").display()));
    source.location.wait_for_moment(0);
    source.cli("del synod/backup/chain");
    wait_for("a second chain", TIMEOUT, || (source.location.chain_count() == 2).then_some(()));
    let moment_ms = source.checkpoint();
    source.cluster.nodes[0].kill();
    fs::remove_dir_all(source.location.directory().join("pieces")).unwrap();
    assert!(!source.location.ranges().iter().any(|range| range.contains(&moment_ms)));
    has(&source.try_restore(&source.location, moment_ms, &[]).unwrap_err(), ".piece is missing");
    source.cluster.nodes[0].start();
    source.cluster.nodes[0].wait_ready();
    assert_eq!(value(&source.restore(source.checkpoint()), "tables get users 1"), "ann");
}

/// The directories themselves stay, as with the snapshot of a volume. It follows the link to a WAL directory.
fn copy_contents(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    let names = |path| fs::read_dir(path).unwrap().map(|entry| entry.unwrap().file_name());
    for path in names(to).map(|name| to.join(name)).filter(|path| !path.is_symlink()) {
        fs::remove_file(&path).or_else(|_| fs::remove_dir_all(&path)).unwrap();
    }
    for name in names(from).filter(|name| name != "owner") {
        match from.join(&name) {
            path if path.is_dir() => copy_contents(&path, &to.join(name)),
            path => drop(fs::copy(path, to.join(name)).unwrap()),
        }
    }
}

#[test]
fn an_idle_cluster_stores_nothing() {
    let source = Source::start(3, "1h", &[]);
    source.cli("tables create users --partitions 4");
    source.cli("topics create events");
    source.cli("tables put users 1 ann");
    source.checkpoint();
    let files = || ["log", "base", "backup"].into_iter().zip(["log", "bases", ""]);
    let files = || Vec::from_iter(files().flat_map(|(kind, at)| source.location.files(at, kind)));
    wait_for("three cuts without a file", TIMEOUT, || {
        let before = files();
        let_pass(16_000);
        (files() == before).then_some(())
    });
    assert!(super::reports::cut_age_seconds(&source.cluster.nodes[1]) < 16.0);
}
