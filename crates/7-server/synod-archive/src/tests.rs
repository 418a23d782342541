//! The file format and the retention of backups.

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
    assert_eq!(Location::open_backup(path).unwrap().0.manifest.time_ms, 5);
}
