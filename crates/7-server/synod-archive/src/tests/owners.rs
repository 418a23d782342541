//! Several clusters with one ID and one location.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use synod_base::Revision;
use synod_client::Consistency;

use super::*;
use crate::claims::{Claim, Claims};
use crate::history::History;
use crate::owner::{HistoryStore, Stored};

#[derive(Clone, Default)]
struct Cluster {
    stored: Arc<Mutex<Stored>>,
    is_full: bool,
    /// The stored form of its `Claims`.
    inherited: String,
}

impl HistoryStore for Cluster {
    fn read(&self, _: Consistency) -> Result<Stored, BackupError> {
        Ok(Stored { cluster: 1, ..self.stored.lock().unwrap().clone() })
    }

    fn write(&self, _: Revision, history: &History) -> Result<(), BackupError> {
        if self.is_full {
            return Err(BackupError::Unavailable("no space".into()));
        }
        self.stored.lock().unwrap().history = Some(history.clone());
        Ok(())
    }
}

impl Cluster {
    fn copy_of_disks(&self) -> Self {
        let stored = self.stored.lock().unwrap().clone();
        Cluster { stored: Arc::new(stored.into()), ..self.clone() }
    }

    fn start(&mut self, claim: Claim, second: u64) {
        self.inherited = Claims::decode(&self.inherited, second).with(claim, second).encode();
    }

    /// What a schedule does when a backup is due. Returns the backup's path.
    fn attempt(
        &self,
        backups: &Scheduled,
        second: u64,
        keep: usize,
        fails: bool,
    ) -> Option<String> {
        let location = self.at(backups);
        location.begin_attempt(1000 * second).unwrap();
        if fails {
            return None;
        }
        let file = Cursor::new(parts(1, 1000 * second).concat());
        let path = location.save(file, Trigger::Schedule, &mut |_, _| {}).unwrap().path;
        location.prune_own(&path, keep, &Claims::decode(&self.inherited, second)).unwrap();
        location.end_attempt(&path).unwrap();
        Some(path)
    }

    fn at(&self, backups: &Scheduled) -> Location {
        let mut location = Location::open(backups.path()).unwrap();
        location.owner = Some(Box::new(self.clone()));
        location
    }

    /// Takes scheduled backups at these seconds and keeps two. Returns the seconds of all in the location.
    fn run(&self, backups: &Scheduled, seconds: impl IntoIterator<Item = u64>) -> Vec<u64> {
        let location = self.at(backups);
        for second in seconds {
            let file = Cursor::new(parts(1, 1000 * second).concat());
            let saved = location.save(file, Trigger::Schedule, &mut |_, _| {}).unwrap();
            location.prune_own(&saved.path, 2, &Claims::decode(&self.inherited, second)).unwrap();
            self.record_time(second);
        }
        let all = location.list().unwrap().into_iter();
        all.map(|one| one.manifest.unwrap().time_ms / 1000).collect()
    }

    fn run_released(&self, backups: &Scheduled, second: u64) {
        backups.save(1, 1, 1000 * second + 7);
        self.record_time(second);
    }

    fn record_time(&self, second: u64) {
        self.stored.lock().unwrap().times_seconds = vec![second];
    }
}

#[test]
fn a_cluster_that_is_created_again_keeps_and_reports_the_backups_of_the_lost_ones() {
    let (backups, new) = (Scheduled::new(), Cluster::default());
    Cluster::default().run_released(&backups, 1);
    Cluster::default().run(&backups, 2..=4);
    assert_eq!(new.run(&backups, 5..=8), [1, 3, 4, 7, 8]);
    assert!(new.at(&backups).prune_all(2).unwrap().deleted.is_empty());
    assert_eq!(backups.choices(), [1007, 4000, 8000]);
    let foreign = new.at(&backups).foreign().unwrap();
    assert_eq!(Vec::from_iter(foreign.iter().map(|series| series.count)), [1, 2]);
}

#[test]
fn a_copy_of_a_cluster_leaves_the_timeline_of_its_original_also_after_many_failures() {
    let (backups, original) = (Scheduled::new(), Cluster::default());
    original.run(&backups, 1..=2);
    let copy = original.copy_of_disks();
    original.run(&backups, [3]);
    let elsewhere = Scheduled::new();
    for second in 4..80 {
        let cut = Cursor::new(parts(1, 1000 * second).remove(0));
        copy.at(&elsewhere).save(cut, Trigger::Schedule, &mut |_, _| {}).unwrap_err();
    }
    assert_eq!(copy.run(&backups, 80..=82), [2, 3, 81, 82]);
    assert_eq!(original.run(&backups, 83..=84), [2, 3, 81, 82, 83, 84]);
}

#[test]
fn a_clone_that_backs_up_first_deletes_earlier_backups_only_if_no_original_runs() {
    let claim = Claim { last_seconds: 2, keep: 2, interval: Duration::from_secs(5) };
    for is_restart in [false, true] {
        let (backups, original) = (Scheduled::new(), Cluster::default());
        original.run(&backups, 1..=2);
        let mut clone = original.copy_of_disks();
        clone.start(claim, 2);
        assert_eq!(clone.run(&backups, 3..=6), [1, 2, 5, 6]);
        if is_restart {
            assert_eq!(clone.run(&backups, [13]), [6, 13]);
        } else {
            original.run(&backups, [7]);
            assert_eq!(clone.run(&backups, 13..=15), [1, 2, 5, 6, 7, 14, 15]);
            assert_eq!(original.run(&backups, 16..=17), [1, 2, 5, 6, 14, 15, 16, 17]);
        }
    }
}

#[test]
fn restarts_before_every_backup_do_not_stop_retention() {
    let (backups, mut cluster) = (Scheduled::new(), Cluster::default());
    for second in 1..30 {
        let interval = Duration::from_secs(1);
        cluster.start(Claim { last_seconds: second - 1, keep: 2, interval }, second);
        cluster.attempt(&backups, second, 2, false);
        assert!(std::fs::read_dir(backups.path()).unwrap().count() <= 7);
        assert!(cluster.inherited.lines().count() <= 3);
    }
    assert!(cluster.at(&backups).foreign().unwrap().is_empty());
}

#[test]
fn no_sequence_of_clones_restarts_stops_and_failures_deletes_what_a_running_original_keeps() {
    for seed in 0..16 {
        let (mut random, backups) = (fastrand::Rng::with_seed(seed), Scheduled::new());
        let claim = Claim { last_seconds: 2, keep: 2, interval: Duration::from_secs(8) };
        // Each with its stored claim, and whether it runs. The first is the original.
        let mut all = vec![(Cluster::default(), claim, true)];
        let mut taken =
            Vec::from_iter((1..=2).filter_map(|at| all[0].0.attempt(&backups, at, 2, false)));
        for second in 3..50 {
            let is_due = second % 8 == 2;
            let index = if is_due { 0 } else { random.usize(..all.len()) };
            let (cluster, claim, is_running) = &mut all[index];
            match random.u8(..10) {
                action if is_due => {
                    let fails = seed % 2 == 0 || action < 3;
                    if let Some(path) = cluster.attempt(&backups, second, 2, fails) {
                        taken.push(path);
                        claim.last_seconds = second;
                    }
                }
                action if action == 0 || second == 3 => {
                    let (mut clone, claim) = (cluster.copy_of_disks(), *claim);
                    clone.start(claim, second);
                    all.push((clone, claim, true));
                }
                1 | 2 => {
                    cluster.start(*claim, second);
                    *is_running = true;
                }
                _ if index == 0 || !*is_running => {}
                3 => *is_running = false,
                4 => assert_eq!(cluster.attempt(&backups, second, 1, true), None),
                _ => {
                    cluster.attempt(&backups, second, 1, false);
                    *claim =
                        Claim { last_seconds: second, keep: 1, interval: Duration::from_secs(1) };
                }
            }
            for path in taken.iter().rev().take(2) {
                assert!(std::fs::exists(path).unwrap(), "seed {seed}, second {second}: {path}");
            }
        }
    }
}

#[test]
fn a_series_continues_through_an_upgrade_a_rollback_a_full_store_and_other_locations() {
    let (backups, cluster) = (Scheduled::new(), Cluster::default());
    let second_location = Scheduled::new();
    cluster.run_released(&second_location, 0);
    (1..=2).for_each(|second| cluster.run_released(&backups, second));
    cluster.run(&second_location, [3]);
    assert_eq!(cluster.run(&backups, [4]), [2, 4]);
    (5..=6).for_each(|second| cluster.run_released(&backups, second));
    assert_eq!(cluster.run(&backups, [7]), [6, 7]);
    assert_eq!(Cluster { is_full: true, ..cluster.clone() }.run(&backups, [8]), [7, 8]);
    cluster.run(&Scheduled::new(), 9..80);
    assert_eq!(cluster.run(&backups, [80]), [8, 80]);
    assert_eq!(
        (backups.choices(), cluster.at(&backups).foreign().unwrap()),
        (vec![80_000], vec![])
    );
}

#[test]
fn an_unrecorded_backup_does_not_make_a_new_cluster_pass_for_an_upgraded_one() {
    let (backups, new) = (Scheduled::new(), Cluster::default());
    Cluster::default().run_released(&backups, 1);
    Cluster { is_full: true, ..new.clone() }.run(&backups, [2]);
    assert_eq!(new.run(&backups, 3..=5), [1, 2, 4, 5]);
}

/// Takes a scheduled backup with a key, and keeps one. The key 0 stands for none. Returns the backup's path.
fn run_with_key(cluster: &Cluster, backups: &Scheduled, second: u64, key: u8) -> String {
    let location = cluster.at(backups).with_key((key > 0).then_some(BackupKey([key; 32])));
    let file = Cursor::new(parts(1, 1000 * second).concat());
    let path = location.save(file, Trigger::Schedule, &mut |_, _| {}).unwrap().path;
    location.prune_own(&path, 1, &Claims::decode(&cluster.inherited, second)).unwrap();
    path
}

#[test]
fn nodes_with_different_keys_or_none_keep_the_newest_backup_of_each() {
    let (backups, cluster) = (Scheduled::new(), Cluster::default());
    let mut newest = std::collections::BTreeMap::new();
    for (key, second) in [1, 1, 2, 0, 0, 2, 1, 2, 2, 0].into_iter().zip(1..) {
        newest.insert(key, run_with_key(&cluster, &backups, second, key));
        let mut expected = Vec::from_iter(newest.values().cloned());
        expected.sort();
        assert_eq!(cluster.at(&backups).paths().unwrap(), expected);
    }
}

#[test]
fn a_node_without_the_key_deletes_no_encrypted_backup_and_a_claim_holds_for_each_key() {
    let (backups, mut cluster) = (Scheduled::new(), Cluster::default());
    let first = run_with_key(&cluster, &backups, 1, 1);
    run_with_key(&cluster, &backups, 2, 2);
    cluster.start(Claim { last_seconds: 2, keep: 1, interval: Duration::from_secs(5) }, 2);
    run_with_key(&cluster, &backups, 3, 1);
    // The claim has ended.
    run_with_key(&cluster, &backups, 20, 0);
    assert!(std::fs::exists(&first).unwrap());
    run_with_key(&cluster, &backups, 21, 1);
    assert!(!std::fs::exists(&first).unwrap());
}
