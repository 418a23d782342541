//! The file format and the retention of backups.

mod keys;
mod owners;

use std::io::Cursor;

use bytes::Bytes;
use synod_base::GroupId;

use crate::*;

fn records() -> [Record; 2] {
    let pairs = Bytes::from("\x01k\x01v");
    [Record::Snapshot(vec![7; 500].into()), Record::Partition { group: GroupId(2), pairs }]
}

/// The start, one block for each record, and the end.
fn parts(cluster: u64, time_ms: u64) -> Vec<Bytes> {
    let manifest = Manifest { cluster, time_ms, ..Manifest::default() };
    let (mut encoder, start) = BlockEncoder::start(&manifest).unwrap();
    let [first, second] = records().map(|record| encoder.record(&record).unwrap());
    vec![start, first, second, encoder.finish().unwrap()]
}

fn read(file: Vec<u8>) -> Result<Vec<Record>, BackupError> {
    let mut reader = Reader::new(Box::new(Cursor::new(file)))?;
    std::iter::from_fn(|| reader.next_record().transpose()).collect()
}

#[test]
fn every_flipped_bit_and_every_truncation_is_detected() {
    let file = parts(1, 1).concat();
    assert_eq!(read(file.clone()).unwrap(), records());
    for at in 0..file.len() {
        assert!(read(file[..at].to_vec()).is_err(), "cut at {at}");
        for bit in 0..8 {
            let mut damaged = file.clone();
            damaged[at] ^= 1 << bit;
            assert!(read(damaged).is_err(), "bit {bit} of byte {at}");
        }
    }
}

#[test]
fn missing_reordered_and_appended_blocks_are_detected() {
    let parts = parts(1, 1);
    for order in [&[0, 1, 3][..], &[0, 2, 1, 3], &[0, 1, 1, 2, 3], &[0, 1, 2, 3, 3]] {
        let file = order.iter().flat_map(|part| parts[*part].clone()).collect();
        assert!(matches!(read(file), Err(BackupError::Damaged { .. })), "{order:?}");
    }
}

#[test]
fn an_interrupted_backup_leaves_no_file_and_retention_deletes_only_its_own() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().to_str().unwrap();
    let location = Location::open(path).unwrap();
    let save = |file: Vec<u8>, trigger| location.save(Cursor::new(file), trigger, &mut |_, _| {});
    let cut = save(parts(1, 9)[..3].concat(), Trigger::Manual);
    assert!(matches!(cut, Err(BackupError::Incomplete(_))));
    assert_eq!(std::fs::read_dir(path).unwrap().count(), 0);

    save(parts(1, 1).concat(), Trigger::Manual).unwrap();
    for (cluster, time_ms) in [(2, 2), (1, 3), (1, 4), (1, 5)] {
        save(parts(cluster, time_ms).concat(), Trigger::Schedule).unwrap();
    }
    std::fs::write(format!("{}.part", location.list().unwrap()[2].path), "").unwrap();
    assert_eq!(location.prune(1, 2).unwrap().len(), 2);
    let times = location.list().unwrap().into_iter().map(|one| one.manifest.unwrap().time_ms);
    assert_eq!(Vec::from_iter(times), [1, 2, 4, 5]);
    assert!(matches!(Location::open_backup(path), Err(BackupError::Ambiguous(_))));
}

/// A location whose backups are identified by their times.
struct Scheduled(tempfile::TempDir);

impl Scheduled {
    fn new() -> Self {
        Scheduled(tempfile::tempdir().unwrap())
    }

    fn path(&self) -> &str {
        self.0.path().to_str().unwrap()
    }

    fn save(&self, cluster: u64, revision: u64, time_ms: u64) -> String {
        let manifest = Manifest { cluster, revision, time_ms, ..Manifest::default() };
        let (encoder, start) = BlockEncoder::start(&manifest).unwrap();
        let file = Cursor::new([start, encoder.finish().unwrap()].concat());
        let location = Location::open(self.path()).unwrap();
        location.save(file, Trigger::Schedule, &mut |_, _| {}).unwrap().path
    }

    /// With the name that 761868b gives it.
    fn save_released(&self, cluster: u64, revision: u64, time_ms: u64) {
        let name = format!("19700101T000000.{time_ms:03}Z-{cluster:016x}-scheduled.backup");
        std::fs::rename(self.save(cluster, revision, time_ms), self.0.path().join(name)).unwrap();
    }

    fn keep_two(&self, cluster: u64) -> Vec<u64> {
        let location = Location::open(self.path()).unwrap();
        location.prune(cluster, 2).unwrap();
        location.list().unwrap().into_iter().map(|one| one.manifest.unwrap().time_ms).collect()
    }

    /// What a restore takes, or offers.
    fn choices(&self) -> Vec<u64> {
        let time = |path: &str| Location::open_backup(path).map(|opened| opened.0.manifest.time_ms);
        match time(self.path()) {
            Err(BackupError::Ambiguous(paths)) => {
                paths.iter().map(|path| time(path).unwrap()).collect()
            }
            only => vec![only.unwrap()],
        }
    }

    fn newest(&self) -> u64 {
        *self.choices().last().unwrap()
    }
}

#[test]
fn backups_from_the_future_are_pruned_in_their_turn_also_with_released_names() {
    let backups = Scheduled::new();
    backups.save_released(1, 10, 900);
    backups.save_released(1, 20, 1);
    assert_eq!((backups.keep_two(1), backups.newest()), (vec![900, 1], 1));
    backups.save(1, 30, 901);
    backups.save(1, 40, 2);
    assert_eq!((backups.keep_two(1), backups.newest()), (vec![901, 2], 2));
    backups.save_released(1, 50, 3);
    assert_eq!((backups.keep_two(1), backups.newest()), (vec![2, 3], 3));
}

#[test]
fn the_backups_of_a_cluster_that_starts_over_with_lower_revisions_are_the_newest() {
    let backups = Scheduled::new();
    backups.save_released(1, 500, 10);
    backups.save_released(2, 100, 11);
    assert_eq!(backups.newest(), 11);
    backups.save(2, 1, 5);
    backups.save(2, 2, 4);
    assert_eq!((backups.keep_two(2), backups.newest()), (vec![10, 5, 4], 4));
}

#[test]
fn partial_backups_displace_only_each_other() {
    let backups = Scheduled::new();
    for time_ms in 1..=5 {
        let path = backups.save(1, time_ms, time_ms);
        if time_ms > 2 {
            std::fs::rename(&path, path.replace(".backup", "-partial.backup")).unwrap();
        }
    }
    assert_eq!((backups.keep_two(1), backups.newest()), (vec![1, 2, 4, 5], 2));
    backups.save(1, 6, 6);
    assert_eq!((backups.keep_two(1), backups.newest()), (vec![2, 5, 6], 6));
}

#[test]
fn a_damaged_backup_displaces_no_intact_one_and_expires_in_its_turn() {
    let intact = parts(1, 2).concat();
    let mut flipped = intact.clone();
    flipped[intact.len() - 20] ^= 1;
    for damaged in [&flipped[..], &intact[..intact.len() - 1], &parts(1, 1).concat()] {
        let backups = Scheduled::new();
        let paths = [1, 2, 3].map(|time_ms| backups.save(1, time_ms, time_ms));
        std::fs::write(&paths[1], damaged).unwrap();
        let pruned = Location::open(backups.path()).unwrap().prune_all(2).unwrap();
        assert!(pruned.deleted.is_empty() && pruned.damaged[0].0 == paths[1]);
        backups.save(1, 4, 4);
        assert_eq!(backups.keep_two(1), [3, 4]);
    }
}

#[test]
fn a_file_with_the_contents_of_an_older_backup_opens_only_under_another_name() {
    let backups = Scheduled::new();
    let [old, new] = [1, 2].map(|time_ms| backups.save(1, time_ms, time_ms));
    std::fs::copy(old, &new).unwrap();
    assert!(matches!(Location::open_backup(backups.path()), Err(BackupError::Damaged { .. })));
    let renamed = format!("{}/mine.backup", backups.path());
    std::fs::rename(new, &renamed).unwrap();
    assert!(Location::open_backup(&renamed).is_ok());
}
