//! `backups create`, `backups prune` and the schedule, while the key changes or differs between nodes.
//!
//! Every key that had a restorable backup still has one, a restore has every write that was acknowledged
//! before its backup began, and the exit code 0 means that the result is complete.

mod checker;

use std::collections::BTreeSet;
use std::process::Command;
use std::time::{Duration, Instant};
use std::{fs, thread};

use synod_testkit::process::Process;
use synod_testkit::{TIMEOUT, synod, wait_for};

use crate::faults::cluster::Cluster;
use crate::faults::trial::Trial;
use crate::workloads::{self, Kind, eventually};
use checker::{Checker, KEYS, Key};

#[derive(Clone, Copy, PartialEq, Debug)]
enum Fault {
    None,
    /// The command is killed.
    Interruption,
    /// The command runs twice at once, and beside the other one.
    Repetition,
    /// A node is killed and started again.
    Restart,
}

#[test]
fn commands() {
    let mut trial = Trial::new();
    let (is_incremental, size) = (trial.choose(&[false, true]), trial.choose(&[1, 3]));
    let (mut cluster, mut checker) = prepare(size, is_incremental);
    let mut faults =
        [Fault::None, Fault::None, Fault::Interruption, Fault::Repetition, Fault::Restart];
    // The first round measures how long the commands take.
    trial.random.shuffle(&mut faults[1..]);
    let mut keys = KEYS;
    trial.random.shuffle(&mut keys);
    let (mut create_time, mut prune_time) = (Duration::ZERO, Duration::ZERO);
    // A killed incremental backup keeps `prune` from deleting pieces.
    let mut may_have_marker = false;
    cluster.under_load(|cluster, writers| {
        for (fault, key) in faults.into_iter().zip([0, 0, 1, 1, 2].map(|index| keys[index])) {
            let (keep, prune_key) = (trial.random.usize(1..=2), keys[trial.random.usize(..3)]);
            let step = format!("a backup with {key:?}, and keeping {keep} with {prune_key:?}");
            trial.announce(&format!("{fault:?} in {step}"));
            let revision = checker.add_checkpoint(cluster, writers);
            let mut create = synod(&cluster.nodes[0].address.arguments("backups create"));
            create.args(is_incremental.then_some("--incremental"));
            create.arg(&checker.location).args(checker.key_flag(key));
            let mut prune = synod(&["backups", "prune", &format!("--keep={keep}")]);
            prune.arg(&checker.location).args(checker.key_flag(prune_key));

            let mut commands = vec![&mut create];
            commands.extend((fault == Fault::Repetition).then_some(&mut prune));
            let results = run(&mut trial, cluster, &mut commands, fault, &mut create_time);
            let is_saved = results.iter().step_by(commands.len()).any(Result::is_ok);
            if !is_saved && fault == Fault::None {
                // A busy machine can make a partition unavailable.
                wait_for("a backup", TIMEOUT, || {
                    create.output().unwrap().status.success().then_some(())
                });
            }
            if is_saved || fault == Fault::None {
                checker.expect_backup(key, revision);
            }
            checker.check();

            may_have_marker |= is_incremental && fault == Fault::Interruption;
            let fault = if fault == Fault::Restart { Fault::Interruption } else { fault };
            for result in run(&mut trial, cluster, &mut [&mut prune], fault, &mut prune_time) {
                match result {
                    Ok(()) => checker.check_pruned(prune_key, keep),
                    Err(error) if error.ends_with("give --key-file\n") => {
                        assert_eq!(prune_key, Key::Unencrypted, "{error}");
                        checker.check_pruned(prune_key, keep);
                    }
                    Err(error) if may_have_marker && error.contains("or was killed") => {}
                    Err(error) => assert!(fault != Fault::None, "{error}"),
                }
            }
            checker.check();
        }
    });
    checker.restore_each_key(&mut cluster);
}

/// Runs the commands side by side under a fault. An error is what a failed one has printed. The fault comes
/// within `usual_time`, which a run without a fault sets.
fn run(
    trial: &mut Trial,
    cluster: &mut Cluster,
    commands: &mut [&mut Command],
    fault: Fault,
    usual_time: &mut Duration,
) -> Vec<Result<(), String>> {
    let (started, logs, mut processes) = (Instant::now(), cluster.path(""), Vec::new());
    for _ in 0..if fault == Fault::Repetition { 2 } else { 1 } {
        processes
            .extend(commands.iter_mut().map(|command| Process::start("command", command, &logs)));
    }
    if matches!(fault, Fault::Interruption | Fault::Restart) {
        thread::sleep(usual_time.mul_f64(trial.random.f64()));
    }
    match fault {
        Fault::Interruption => processes[0].kill(),
        Fault::Restart => {
            trial.random.choice(&mut cluster.nodes).unwrap().kill();
            cluster.start();
        }
        Fault::None | Fault::Repetition => {}
    }
    let end = |mut process: Process| {
        let (status, error) = (process.wait(2 * TIMEOUT), process.stderr());
        println!("{status}: {}{error}", process.stdout());
        assert!(!error.contains(" panicked at "), "{error}");
        if status.success() { Ok(()) } else { Err(error) }
    };
    let results = processes.into_iter().map(end).collect();
    if fault == Fault::None {
        *usual_time = started.elapsed();
    }
    results
}

#[test]
fn schedule() {
    let mut trial = Trial::new();
    let is_incremental = trial.choose(&[false, true]);
    let (mut cluster, mut checker) = prepare(3, is_incremental);
    let mut keys = KEYS;
    trial.random.shuffle(&mut keys);
    cluster.under_load(|cluster, writers| {
        for (index, key) in [(0, keys[0]), (1, keys[1]), (0, keys[2])] {
            trial.announce(&format!("the schedule of n{index} gets {key:?}"));
            set_schedule(cluster, &checker, index, key);
            let revision = checker.add_checkpoint(cluster, writers);
            checker.wait_for_backup(key, revision);
            checker.check();
        }
        trial.announce("a kill during a scheduled backup or its retention");
        wait_for("a backup to begin", TIMEOUT, || checker.files("attempt").pop());
        thread::sleep(Duration::from_millis(trial.random.u64(..200)));
        cluster.nodes[0].kill();
        set_schedule(cluster, &checker, 0, keys[1]);
        // A start keeps the earlier backups for two intervals.
        let (earlier, mut later) = (checker.files("backup"), BTreeSet::new());
        wait_for("retention", TIMEOUT, || {
            let files = checker.files("backup");
            later.extend(files.iter().filter(|file| !earlier.contains(file)).cloned());
            (later.iter().filter(|file| !files.contains(file)).count() >= 2).then_some(())
        });
        checker.check();
    });
    checker.restore_each_key(&mut cluster);
}

/// Gives a node a schedule with this key. A running node that only changes its key is not restarted.
fn set_schedule(cluster: &mut Cluster, checker: &Checker, index: usize, key: Key) {
    let key_file = cluster.path(&format!("n{index}.key"));
    let mut flags = vec![format!("--backup-to={}", checker.location.display())];
    flags.extend(["--backup-every=1s", "--backup-keep=1"].map(String::from));
    flags.extend(checker.is_incremental.then(|| "--backup-incremental".to_owned()));
    if let Some(source) = checker.key_file(key) {
        let new = key_file.with_extension("new");
        fs::copy(source, &new).and_then(|_| fs::rename(&new, &key_file)).unwrap();
        flags.push(format!("--backup-key-file={}", key_file.display()));
    }
    let node = &mut cluster.nodes[index];
    if node.is_running() && node.flags.ends_with(&flags) {
        return;
    }
    node.kill();
    node.flags.retain(|flag| !flag.starts_with("--backup-"));
    node.flags.extend(flags);
    node.start();
    // The lock of a killed node would take 15 s to expire.
    let address = &cluster.nodes[2].address;
    eventually("the lock's release", || address.try_cli("del synod/backup/lock --prefix"));
    cluster.start();
}

/// Starts a cluster with workloads for the key-value store, tables, Redis, topics and files.
fn prepare(size: usize, is_incremental: bool) -> (Cluster, Checker) {
    let mut cluster = Cluster::new(size, &[]);
    cluster.start();
    let address = &cluster.nodes[0].address;
    let mut kinds = workloads::prepare_basic(&|command| address.cli(command));
    address.cli("topics create kafka-records-0");
    kinds.extend(["kafka-records", "files"].map(Kind::named));
    cluster.add_clients(&kinds);
    cluster.write(1);
    let checker = Checker::new(cluster.path("backups"), is_incremental);
    (cluster, checker)
}
