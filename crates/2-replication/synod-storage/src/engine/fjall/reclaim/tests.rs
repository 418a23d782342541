//! Deleted keys leave the disk, and nothing else does.

use std::ops::ControlFlow;

use tempfile::TempDir;

use super::*;
use crate::engine::{
    Engine, EngineRead, FjallEngine, FjallOptions, ReclaimControl, Space, WriteBatch,
};

const KEYS: u32 = 400;
const VALUE_BYTES: u64 = 10_000;
const ALL_BYTES: u64 = KEYS as u64 * VALUE_BYTES;

fn open(folder: &TempDir) -> FjallEngine {
    open_with_reserve(folder, 0)
}

fn open_with_reserve(folder: &TempDir, reserve_bytes: u64) -> FjallEngine {
    let options = FjallOptions { reserve_bytes, ..FjallOptions::default() };
    FjallEngine::open(folder.path(), options).unwrap()
}

fn value(key: u32) -> Vec<u8> {
    let mut bytes = vec![0; VALUE_BYTES as usize];
    fastrand::Rng::with_seed(key.into()).fill(&mut bytes);
    bytes
}

/// All keys, in four tables with ranges of their own.
fn fill(engine: &FjallEngine, space: Space) {
    for first in (0..KEYS).step_by(100) {
        let mut batch = WriteBatch::default();
        (first..first + 100).for_each(|key| batch.put(space, name(key), value(key)));
        engine.write(batch).unwrap();
        engine.persist().unwrap();
    }
}

fn name(key: u32) -> Vec<u8> {
    key.to_be_bytes().to_vec()
}

fn delete(engine: &FjallEngine, space: Space, is_deleted: impl Fn(&u32) -> bool) {
    let mut batch = WriteBatch::default();
    (0..KEYS).filter(is_deleted).for_each(|key| batch.delete(space, name(key)));
    engine.write(batch).unwrap();
}

/// A pass may be interrupted by the tree's own work, and is then repeated as a server would do it.
fn reclaim(engine: &FjallEngine) {
    (0..4).for_each(|_| engine.reclaim(&ReclaimControl::default()).unwrap());
}

fn file_bytes(engine: &FjallEngine, space: Space) -> u64 {
    let list = |name| std::fs::read_dir(engine.tree(space).path.join(name)).unwrap();
    let files = list("tables").chain(list("blobs"));
    files.filter_map(|file| file.unwrap().metadata().ok()).map(|file| file.len()).sum()
}

fn assert_keys(engine: &dyn EngineRead, space: Space, is_kept: impl Fn(&u32) -> bool) {
    let mut found = Vec::new();
    let mut visit = |key: &[u8], stored: &[u8]| {
        let key = u32::from_be_bytes(key.try_into().unwrap());
        assert!(stored == value(key));
        found.push(key);
        ControlFlow::Continue(())
    };
    engine.scan(space, &[], None, &mut visit).unwrap();
    assert_eq!(found, Vec::from_iter((0..KEYS).filter(is_kept)));
}

#[test]
fn scattered_deletes_free_their_space_and_the_other_keys_survive_a_restart() {
    for space in [Space::Data, Space::History, Space::Staging] {
        let folder = TempDir::new().unwrap();
        let engine = open(&folder);
        fill(&engine, space);
        delete(&engine, space, |key| key % 4 != 0);
        assert!(file_bytes(&engine, space) > ALL_BYTES);
        reclaim(&engine);
        assert!(file_bytes(&engine, space) < ALL_BYTES / 3, "{space:?}");
        drop(engine);
        assert_keys(&open(&folder), space, |key| key % 4 == 0);
    }
}

#[test]
fn overwritten_values_are_freed_without_a_delete_even_after_a_restart() {
    for restarts in [false, true] {
        let folder = TempDir::new().unwrap();
        let mut engine = open_with_reserve(&folder, if restarts { u64::MAX } else { 0 });
        let no_compactions = lock(&engine.partitions.compacting);
        (0..2).for_each(|_| fill(&engine, Space::Data));
        assert!(file_bytes(&engine, Space::Data) > 2 * ALL_BYTES);
        drop(no_compactions);
        if restarts {
            drop(engine);
            engine = open(&folder);
        }
        reclaim(&engine);
        assert!(file_bytes(&engine, Space::Data) < ALL_BYTES * 11 / 10);
        assert_keys(&engine, Space::Data, |_| true);
    }
}

#[test]
fn small_puts_cause_a_pass_only_after_a_pause() {
    let folder = TempDir::new().unwrap();
    let (engine, mut batch) = (open(&folder), WriteBatch::default());
    fill(&engine, Space::Data);
    reclaim(&engine);
    (0..KEYS).for_each(|key| batch.put(Space::Data, name(key), "small"));
    engine.write(batch).unwrap();
    let reclaim_after = |pause| {
        *lock(&engine.partitions.reclaimed_at) = Instant::now().checked_sub(pause).unwrap();
        reclaim(&engine);
        file_bytes(&engine, Space::Data)
    };
    assert!(reclaim_after(Duration::ZERO) > ALL_BYTES);
    assert!(reclaim_after(Duration::from_secs(2 * ALL_BYTES / BYTES_PER_SECOND)) < ALL_BYTES / 10);
}

#[test]
fn a_deleted_range_is_freed_without_any_space_for_a_compaction() {
    let folder = TempDir::new().unwrap();
    let engine = open_with_reserve(&folder, u64::MAX);
    fill(&engine, Space::Data);
    delete(&engine, Space::Data, |key| (50..350).contains(key));
    reclaim(&engine);
    let bytes = file_bytes(&engine, Space::Data);
    assert!((ALL_BYTES / 2..ALL_BYTES * 6 / 10).contains(&bytes), "two whole tables: {bytes}");
    drop(engine);
    assert_keys(&open(&folder), Space::Data, |key| !(50..350).contains(key));
}

#[test]
fn a_table_of_tombstones_is_not_dropped_before_the_values_that_it_hides() {
    let folder = TempDir::new().unwrap();
    let engine = open_with_reserve(&folder, u64::MAX);
    fill(&engine, Space::Data);
    delete(&engine, Space::Data, |key| (10..20).contains(key));
    engine.persist().unwrap();
    reclaim(&engine);
    assert_keys(&engine, Space::Data, |key| !(10..20).contains(key));
}

#[test]
fn a_snapshot_keeps_its_values_and_their_space_is_freed_after_it() {
    let folder = TempDir::new().unwrap();
    let engine = open(&folder);
    fill(&engine, Space::Data);
    let snapshot = engine.snapshot().unwrap();
    delete(&engine, Space::Data, |key| *key != 7);
    reclaim(&engine);
    assert_keys(&*snapshot, Space::Data, |_| true);
    drop(snapshot);
    reclaim(&engine);
    assert!(file_bytes(&engine, Space::Data) < ALL_BYTES / 10);
    assert_keys(&engine, Space::Data, |key| *key == 7);
}

#[test]
fn the_working_space_covers_a_rewrite_of_all_rows_and_shrinks_with_them() {
    let folder = TempDir::new().unwrap();
    let engine = open(&folder);
    fill(&engine, Space::Data);
    assert!(engine.working_bytes() >= ALL_BYTES);
    delete(&engine, Space::Data, |_| true);
    reclaim(&engine);
    assert!(engine.working_bytes() < ALL_BYTES / 10);
}

#[test]
fn blob_files_with_few_live_values_are_rewritten_without_a_request() {
    let folder = TempDir::new().unwrap();
    let engine = open(&folder);
    let (mut deletes, all) = (WriteBatch::default(), 0..8 * KEYS);
    for keys in Vec::from_iter(all.clone()).chunks(KEYS as usize) {
        let mut batch = WriteBatch::default();
        keys.iter().for_each(|key| batch.put(Space::Data, name(*key), value(*key)));
        engine.write(batch).and_then(|()| engine.persist()).unwrap();
    }
    assert_eq!(engine.partitions.version().blobs.files.len(), 8);
    all.clone().filter(|key| key % 10 != 0).for_each(|key| deletes.delete(Space::Data, name(key)));
    engine.write(deletes).unwrap();
    let began = Instant::now();
    while file_bytes(&engine, Space::Data) > 2 * ALL_BYTES {
        assert!(began.elapsed() < Duration::from_secs(60), "{:?}", engine.status());
        drop(engine.partitions.wait_for_work(|_| false));
    }
    drop(engine);
    let engine = open(&folder);
    for key in all {
        let stored = engine.get(Space::Data, &name(key)).unwrap();
        assert!(stored == (key % 10 == 0).then(|| value(key).into()), "{key}");
    }
}

#[test]
fn only_the_coordination_group_compacts_in_its_reserve() {
    let folder = TempDir::new().unwrap();
    let engine = open(&folder);
    engine.set_coordination_reserve(u64::MAX);
    for space in [Space::Data, Space::History] {
        fill(&engine, space);
        delete(&engine, space, |key| key % 4 != 0);
    }
    reclaim(&engine);
    assert!(file_bytes(&engine, Space::History) < ALL_BYTES / 3);
    assert!(file_bytes(&engine, Space::Data) > ALL_BYTES);
    engine.set_coordination_reserve(0);
    reclaim(&engine);
    assert!(file_bytes(&engine, Space::Data) < ALL_BYTES / 3);
}

#[test]
fn the_working_space_includes_a_large_compaction_until_it_ends() {
    let folder = TempDir::new().unwrap();
    let engine = open(&folder);
    let _compacting = lock(&engine.partitions.compacting);
    assert!(engine.partitions.claim_room(ALL_BYTES).unwrap());
    assert_eq!(engine.working_bytes(), ALL_BYTES);
    engine.partitions.compact(drop_dead_blob_files()).unwrap();
    assert_eq!(engine.working_bytes(), 0);
}

#[test]
fn a_pass_waits_for_a_running_deletion_before_it_flushes_large_values() {
    let folder = TempDir::new().unwrap();
    let engine = open(&folder);
    let (tree, mut batch) = (engine.tree(Space::Data), WriteBatch::default());
    let _no_passes = lock(&tree.compacting);
    (0..KEYS).for_each(|key| batch.put(Space::Data, name(key), value(key)));
    engine.write(batch).unwrap();
    delete(&engine, Space::Data, |key| *key < 10);
    tree.version().gaps.wasted_steps.store(u64::MAX, Relaxed);
    let long_ago = Instant::now().checked_sub(MAX_DELAY).unwrap();
    let timer = || ReclaimTimer { last_pass: long_ago, ..ReclaimTimer::new() };
    assert!(!timer().should_start(tree));
    assert!(ReclaimTimer { due_since: Some(long_ago), ..timer() }.should_start(tree));
    let deletes = tree.deletes.load(Relaxed);
    assert!(ReclaimTimer { deletes, last_delete: long_ago, ..timer() }.should_start(tree));
}

#[test]
fn one_live_value_does_not_keep_the_only_blob_file() {
    let folder = TempDir::new().unwrap();
    let (engine, mut batch) = (open(&folder), WriteBatch::default());
    (0..KEYS).for_each(|key| batch.put(Space::Data, name(key), value(key)));
    engine.write(batch).and_then(|()| engine.persist()).unwrap();
    assert_eq!(engine.partitions.version().blobs.files.len(), 1);
    delete(&engine, Space::Data, |key| *key != 7);
    reclaim(&engine);
    assert!(file_bytes(&engine, Space::Data) < ALL_BYTES / 10);
    drop(engine);
    assert_keys(&open(&folder), Space::Data, |key| *key == 7);
}
