//! The trees on real files: flushes and compactions beside readers and writers, crashes, and failures.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::FileExt;

use lsm_tree::AbstractTree;

use super::*;

type Contents = BTreeMap<Vec<u8>, Vec<u8>>;

fn open(folder: &Path, memtable_bytes: u64) -> FjallEngine {
    FjallEngine::open(folder, FjallOptions { memtable_bytes, ..FjallOptions::default() }).unwrap()
}

fn put(engine: &FjallEngine, space: Space, key: u8, bytes: u64) -> Result<(), EngineError> {
    let mut batch = WriteBatch::default();
    batch.put(space, vec![key], vec![key; bytes as usize]);
    engine.write(batch)
}

fn contents(engine: &dyn EngineRead) -> Contents {
    let mut all = Contents::new();
    let mut visit = |key: &[u8], value: &[u8]| {
        assert!(engine.get(Space::Data, key).unwrap().unwrap() == value);
        all.insert(key.to_vec(), value.to_vec());
        ControlFlow::Continue(())
    };
    engine.scan(Space::Data, &[], None, &mut visit).unwrap();
    all
}

/// Closes it without a last flush.
fn crash(engine: FjallEngine) {
    engine.trees().iter().for_each(|tree| tree.fail(EngineError::Io("killed".to_owned())));
}

#[test]
fn a_failed_copy_of_current_is_reported_until_a_retry_succeeds() {
    let folder = tempfile::tempdir().unwrap();
    drop(open(folder.path(), MIB));
    let copy = folder.path().join(PARTITIONS).join(current_copy::NAME);
    fs::remove_file(&copy).unwrap();
    fs::create_dir(&copy).unwrap();
    let engine = open(folder.path(), MIB);
    assert!(engine.status().error.unwrap().contains(copy.to_str().unwrap()));
    assert!(engine.status().failure.is_none());

    fs::remove_dir(&copy).unwrap();
    let has_recovered = (0..3000).any(|_| {
        std::thread::sleep(std::time::Duration::from_millis(10));
        engine.status().error.is_none()
    });
    assert!(has_recovered);
    assert_eq!(fs::read(&copy).unwrap(), fs::read(copy.with_extension("")).unwrap());
}

#[test]
fn the_engine_and_its_snapshots_match_a_map_through_compactions_and_restarts() {
    let (folder, mut rng) =
        (tempfile::tempdir().unwrap(), fastrand::Rng::with_seed(synod_features::seed(1)));
    let mut model = Contents::new();
    for _ in 0..3 {
        let (engine, mut snapshots) = (open(folder.path(), 4 * MIB), Vec::new());
        assert!(contents(&engine) == model);
        for _ in 0..60 {
            let mut batch = WriteBatch::default();
            for _ in 0..200 {
                let key = rng.u16(..3000).to_be_bytes().to_vec();
                if let Some(bytes) = [0, 30, 500, 20_000].get(rng.usize(..5)) {
                    let value = vec![rng.u8(..); *bytes];
                    batch.put(Space::Data, key.clone(), value.clone());
                    model.insert(key, value);
                } else {
                    model.remove(&key);
                    batch.delete(Space::Data, key);
                }
            }
            engine.write(batch).unwrap();
            match rng.u8(..25) {
                0 => snapshots.push((engine.snapshot().unwrap(), model.clone())),
                1 => engine.reclaim(&ReclaimControl::default()).unwrap(),
                2 | 3 => engine.persist().unwrap(),
                _ => {}
            }
        }
        assert!(snapshots.iter().all(|(snapshot, then)| contents(&**snapshot) == *then));
        assert!(contents(&engine) == model && engine.partitions.version().blob_bytes > 0);
        engine.verify(&mut |_| ControlFlow::Continue(())).unwrap();
        assert_eq!(engine.status().error, None);
    }
}

#[test]
fn a_crash_beside_constant_flushes_keeps_whole_batches_and_all_that_were_persisted() {
    let folder = tempfile::tempdir().unwrap();
    for round in 0..10u8 {
        let engine = open(folder.path(), 8192);
        for number in 0..200 {
            let mut batch = WriteBatch::default();
            (0..50).for_each(|key| batch.put(Space::Data, vec![key], vec![round, number]));
            engine.write(batch).unwrap();
            if number == 100 {
                engine.persist().unwrap();
            }
        }
        crash(engine);
        let values = Vec::from_iter(contents(&open(folder.path(), MIB)).into_values());
        assert!(values == vec![values[0].clone(); 50] && values[0][..] >= [round, 100][..]);
    }
}

#[test]
fn reads_and_writes_continue_while_a_flush_hangs_and_the_backlog_is_reported() {
    let folder = tempfile::tempdir().unwrap();
    let engine = open(folder.path(), 4 * MIB);
    put(&engine, Space::Data, 0, 3 * MIB).and_then(|()| engine.persist()).unwrap();
    let syncing = engine.partitions.lsm.get_version_history_lock();
    for key in 1..4 {
        assert!(!engine.is_behind(Space::Data));
        put(&engine, Space::Data, key, 3 * MIB).unwrap();
    }
    assert!(engine.is_behind(Space::Data));
    assert_eq!(contents(&*engine.snapshot().unwrap()).len(), 4);
    (0..8).for_each(|key| put(&engine, Space::History, key, 3 * MIB).unwrap());
    let mut batch = WriteBatch::default();
    batch.put(Space::Data, "large", vec![0; 4 * MIB as usize]);
    (0..3).for_each(|_| engine.write_without_waiting(batch.clone()).unwrap());
    drop(syncing);
    engine.persist().unwrap();
    assert!(!engine.is_behind(Space::Data));
}

#[test]
fn small_flushes_leave_no_blob_files_and_few_tables() {
    let folder = tempfile::tempdir().unwrap();
    let engine = open(folder.path(), MIB);
    for key in 1..30 {
        put(&engine, Space::Data, 0, 10)
            .and_then(|()| put(&engine, Space::Data, key, 1000))
            .unwrap();
        engine.persist().unwrap();
    }
    assert!(engine.partitions.version().files().len() < 10);
}

#[test]
fn a_corrupt_large_value_is_an_error_to_read_and_its_key_can_still_be_listed() {
    let folder = tempfile::tempdir().unwrap();
    let engine = open(folder.path(), 4 * MIB);
    put(&engine, Space::Data, 7, 3 * MIB).and_then(|()| engine.persist()).unwrap();
    let file = File::options().write(true).open(folder.path().join("partitions/blobs/0"));
    file.unwrap().write_at(&[6], MIB).unwrap();
    assert!(matches!(engine.get(Space::Data, &[7]), Err(EngineError::Damaged(_))));
    let verified = engine.verify(&mut |_| ControlFlow::Continue(()));
    assert!(matches!(verified, Err(EngineError::Damaged(_))));
    engine.clear(Space::Data).unwrap();
    assert!(contents(&engine).is_empty());
}

#[test]
#[cfg(target_os = "linux")]
fn a_flush_that_finds_the_disk_full_is_cleaned_up_and_retried() {
    let folder = tempfile::tempdir().unwrap();
    let engine = open(folder.path(), 4 * MIB);
    let next_version = folder.path().join("partitions/v1");
    std::os::unix::fs::symlink("/dev/full", &next_version).unwrap();
    put(&engine, Space::Data, 1, 3 * MIB).unwrap();
    assert!(matches!(engine.persist(), Err(EngineError::NoSpace(_))));
    put(&engine, Space::Data, 2, 10).unwrap();
    assert_eq!(contents(&engine).len(), 2);
    let no_jobs = engine.partitions.jobs.write().unwrap();
    fs::remove_file(next_version).unwrap();
    drop(no_jobs);
    // An attempt that began before may still fail the first call.
    engine.persist().or_else(|_| engine.persist()).unwrap();
    assert_eq!(fs::read_dir(folder.path().join("partitions/blobs")).unwrap().count(), 1);
    crash(engine);
    assert_eq!(contents(&open(folder.path(), MIB)).len(), 2);
}

#[test]
fn a_flush_that_fails_for_another_reason_stops_all_writes() {
    let folder = tempfile::tempdir().unwrap();
    let engine = open(folder.path(), MIB);
    put(&engine, Space::Data, 1, 10).unwrap();
    fs::remove_dir(folder.path().join("partitions/tables")).unwrap();
    let refused = [engine.persist(), put(&engine, Space::Data, 2, 10)];
    assert!(refused.iter().all(|own| matches!(own, Err(EngineError::Io(_)))), "{refused:?}");
    assert_eq!(contents(&engine).len(), 1);
}
