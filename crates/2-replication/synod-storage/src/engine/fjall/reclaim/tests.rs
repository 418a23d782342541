//! Deleted keys leave the disk, and nothing else does.

use std::ops::ControlFlow;

use tempfile::TempDir;

use super::*;
use crate::engine::{Engine, EngineRead, FjallEngine, FjallOptions, Space, WriteBatch};

const KEYS: u32 = 400;
const VALUE_BYTES: u64 = 10_000;
const ALL_BYTES: u64 = KEYS as u64 * VALUE_BYTES;

fn open(folder: &TempDir) -> FjallEngine {
    let options = FjallOptions { reserve_bytes: 0, ..FjallOptions::default() };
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
        tree(engine, space).rotate_memtable_and_wait().unwrap();
    }
}

fn name(key: u32) -> Vec<u8> {
    key.to_be_bytes().to_vec()
}

fn tree(engine: &FjallEngine, space: Space) -> Keyspace {
    engine.read().as_ref().unwrap().trees.of(space).clone()
}

fn delete(engine: &FjallEngine, space: Space, is_deleted: impl Fn(&u32) -> bool) {
    let mut batch = WriteBatch::default();
    (0..KEYS).filter(is_deleted).for_each(|key| batch.delete(space, name(key)));
    engine.write(batch).unwrap();
}

/// A pass may be interrupted by fjall's own work, and is then repeated as a server would do it.
fn reclaim(engine: &FjallEngine) {
    (0..4).for_each(|_| engine.reclaim(&ReclaimControl::default()).unwrap());
}

fn file_bytes(engine: &FjallEngine, space: Space) -> u64 {
    let files = std::fs::read_dir(tree(engine, space).path().join("tables")).unwrap();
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
fn a_deleted_range_is_freed_without_any_space_for_a_compaction() {
    let folder = TempDir::new().unwrap();
    let mut engine = open(&folder);
    fill(&engine, Space::Data);
    delete(&engine, Space::Data, |key| (50..350).contains(key));
    engine.options.reserve_bytes = u64::MAX / 2;
    reclaim(&engine);
    let bytes = file_bytes(&engine, Space::Data);
    assert!((ALL_BYTES / 2..ALL_BYTES * 6 / 10).contains(&bytes), "two whole tables: {bytes}");
    drop(engine);
    assert_keys(&open(&folder), Space::Data, |key| !(50..350).contains(key));
}

#[test]
fn a_table_of_tombstones_is_not_dropped_before_the_values_that_it_hides() {
    let folder = TempDir::new().unwrap();
    let mut engine = open(&folder);
    fill(&engine, Space::Data);
    delete(&engine, Space::Data, |key| (10..20).contains(key));
    tree(&engine, Space::Data).rotate_memtable_and_wait().unwrap();
    engine.options.reserve_bytes = u64::MAX / 2;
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
