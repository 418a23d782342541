//! Retention in a location whose backups have different keys.

use std::fs;

use super::*;

/// The key 0 stands for none.
fn open(backups: &Scheduled, key: u8) -> Location {
    Location::open(backups.path()).unwrap().with_key((key > 0).then_some(BackupKey([key; 32])))
}

/// Saves a backup with each of these keys, and returns their paths.
fn save_all(backups: &Scheduled, keys: &[u8]) -> Vec<String> {
    let save = |(key, time_ms): (&u8, u64)| {
        let file = Cursor::new(parts(1, time_ms).concat());
        open(backups, *key).save(file, Trigger::Schedule, &mut |_, _| {}).unwrap().path
    };
    keys.iter().zip(1..).map(save).collect()
}

/// The indexes of the paths that still exist.
fn remaining(paths: &[String]) -> Vec<usize> {
    (0..paths.len()).filter(|index| fs::exists(&paths[*index]).unwrap()).collect()
}

fn flip(path: &str, offset: impl Fn(usize) -> usize) {
    let mut bytes = fs::read(path).unwrap();
    let at = offset(bytes.len());
    bytes[at] ^= 0x40;
    fs::write(path, bytes).unwrap();
}

#[test]
fn each_key_keeps_its_newest_backups_and_so_do_the_unencrypted_ones() {
    let backups = Scheduled::new();
    let paths = save_all(&backups, &[1, 1, 1, 0, 0, 2, 0, 2, 2]);
    [1, 2].into_iter().for_each(|key| drop(open(&backups, key).prune_all(2).unwrap()));
    assert_eq!(remaining(&paths), [1, 2, 4, 6, 7, 8]);
    [1, 2].into_iter().for_each(|key| drop(open(&backups, key).prune(1, 1).unwrap()));
    assert_eq!(remaining(&paths), [2, 6, 8]);
}

#[test]
fn retention_without_a_key_deletes_no_encrypted_backup() {
    let backups = Scheduled::new();
    let paths = save_all(&backups, &[1, 1, 0, 0]);
    flip(&paths[1], |length| length - 1);
    assert_eq!(open(&backups, 0).prune_all(1).unwrap().other_key_count, 1);
    open(&backups, 0).prune(1, 1).unwrap();
    assert_eq!(remaining(&paths), [0, 1, 3]);
}

#[test]
fn a_stale_backup_replaces_only_stale_ones() {
    let backups = Scheduled::new();
    let save = |(is_stale, time_ms)| {
        let manifest = Manifest { cluster: 1, time_ms, is_stale, ..Manifest::default() };
        let (encoder, start) = BlockEncoder::start(&manifest).unwrap();
        let file = Cursor::new([start, encoder.finish().unwrap()].concat());
        open(&backups, 1).save(file, Trigger::Manual, &mut |_, _| {}).unwrap().path
    };
    let paths = Vec::from_iter([false, false, true, true].into_iter().zip(1..).map(save));
    open(&backups, 1).prune_all(1).unwrap();
    assert_eq!(remaining(&paths), [1, 3]);
}

#[test]
fn retention_with_a_key_leaves_the_backups_that_it_cannot_verify() {
    let backups = Scheduled::new();
    let paths = save_all(&backups, &[1, 1, 0, 0, 2, 2]);
    flip(&paths[1], |length| length - 1);
    let pruned = open(&backups, 2).prune_all(1).unwrap();
    assert_eq!(remaining(&paths), [0, 1, 3, 5]);
    assert_eq!(pruned.other_key_count, 1);
    let pruned = open(&backups, 1).prune_all(1).unwrap();
    assert_eq!((remaining(&paths), &pruned.damaged[0].0), (vec![0, 1, 3, 5], &paths[1]));
}

#[test]
fn a_backup_with_a_damaged_header_replaces_none_and_expires_with_the_newest_key() {
    // The signature, and the key's ID.
    for offset in [0, 25] {
        let backups = Scheduled::new();
        let paths = save_all(&backups, &[1, 1, 2]);
        flip(&paths[1], |_| offset);
        open(&backups, 2).prune_all(1).unwrap();
        assert_eq!(remaining(&paths), [0, 2], "byte {offset}");
    }
}

#[test]
fn a_backup_with_a_damaged_header_is_reported_once_while_it_stays() {
    let backups = Scheduled::new();
    let paths = save_all(&backups, &[1, 1, 2, 2]);
    flip(&paths[1], |_| 0);
    let pruned = open(&backups, 1).prune_all(3).unwrap();
    assert_eq!(Vec::from_iter(pruned.damaged.into_iter().map(|(path, _)| path)), paths[1..2]);
}

#[test]
fn a_backup_whose_key_cannot_be_determined_stays_and_is_reported() {
    let backups = Scheduled::new();
    let paths = save_all(&backups, &[1, 2, 0]);
    // The version becomes that of a later format, and a link to itself cannot be opened.
    flip(&paths[0], |_| 8);
    fs::remove_file(&paths[1]).unwrap();
    std::os::unix::fs::symlink(&paths[1], &paths[1]).unwrap();
    let pruned = open(&backups, 0).prune_all(1).unwrap();
    assert!(pruned.deleted.is_empty(), "{pruned:?}");
    assert_eq!(Vec::from_iter(pruned.damaged.into_iter().map(|(path, _)| path)), paths[..2]);
}
