//! Scans skip what is deleted, and nothing else.

use std::collections::BTreeSet;
use std::ops::Range;

use tempfile::TempDir;

use super::super::cursor::Cursor;
use super::super::view::View;
use super::*;
use crate::engine::{Engine, FjallEngine, FjallOptions, Space, WriteBatch};

fn open(folder: &TempDir) -> FjallEngine {
    let options = FjallOptions { reserve_bytes: 0, ..FjallOptions::default() };
    FjallEngine::open(folder.path(), options).unwrap()
}

fn write(engine: &FjallEngine, keys: impl IntoIterator<Item = u32>, value: Option<u8>) {
    let mut batch = WriteBatch::default();
    for key in keys.into_iter().map(|key| key.to_be_bytes().to_vec()) {
        match value {
            Some(value) => batch.put(Space::Data, key, vec![value]),
            None => batch.delete(Space::Data, key),
        }
    }
    engine.write(batch).unwrap();
}

/// The pairs, and the tombstones that were stepped over.
fn scan(view: &View, keys: Range<u32>) -> (Vec<(u32, u8)>, u64) {
    let (from, to) = (keys.start.to_be_bytes(), keys.end.to_be_bytes());
    let bounds = (Included(&from[..]), Excluded(&to[..]));
    let mut cursor = Cursor::new(&view.version, bounds, view.seqno).unwrap();
    let pairs = std::iter::from_fn(|| cursor.next_live().unwrap())
        .map(|own| (u32::from_be_bytes((*own.key.user_key).try_into().unwrap()), own.value[0]));
    (pairs.collect(), cursor.tombstones)
}

#[test]
fn a_gap_never_hides_a_key_from_any_view() {
    let mut skips = 0;
    for seed in 0..40 {
        let (mut random, gaps) = (fastrand::Rng::with_seed(seed), Gaps::default());
        let mut views = vec![BTreeSet::new()];
        for batch in 0..200_usize {
            let (mut keys, key) = (views[batch].clone(), random.u8(..40));
            keys.retain(|_| random.u8(..8) > 0);
            if random.bool() {
                keys.insert(key);
                gaps.on_puts([[key]].into_iter(), batch as u64);
            }
            views.push(keys);
            let recent = batch.saturating_sub(4)..views.len();
            let (view, from) = (random.usize(recent.clone()), random.u8(..40));
            let to = random.u8(from..=views[view].range(from..).next().map_or(40, |key| *key));
            if from < to {
                gaps.on_empty_range(&[from], &[to], view as u64);
            }
            for view in recent {
                let end = |key: u8| gaps.end_of_gap(&[key], view as u64);
                assert!(views[view].iter().all(|key| end(*key).is_none()), "seed {seed}");
                skips += u32::from(end(key).is_some());
            }
            let map = lock(&gaps.map);
            assert!(map.gaps.iter().flat_map(|(start, gap)| [start, &gap.end]).is_sorted());
        }
    }
    assert!(skips > 1000, "{skips}");
}

#[test]
fn old_and_new_views_match_a_model_across_flushes() {
    let folder = TempDir::new().unwrap();
    let (engine, mut random) = (open(&folder), fastrand::Rng::with_seed(1));
    let (mut model, mut views) = (BTreeMap::new(), Vec::new());
    for round in 0..=250 {
        let first = random.u32(..600);
        let deleted = first..first + random.u32(..150);
        write(&engine, deleted.clone(), None);
        model.retain(|key, _| !deleted.contains(key));
        let put = [300, random.u32(..700)];
        write(&engine, put, Some(round));
        model.extend(put.map(|key| (key, round)));
        if round % 40 == 39 {
            engine.persist().unwrap();
        }
        views.push((engine.partitions.view(), model.clone()));
        for age in [0, 2, 30] {
            let (view, model) =
                &views[random.usize(views.len().saturating_sub(age + 1)..views.len())];
            let keys = random.u32(..350)..random.u32(350..800);
            let expected = model.range(keys.clone()).map(|(key, value)| (*key, *value));
            assert_eq!(scan(view, keys).0, Vec::from_iter(expected), "round {round}");
        }
    }
}

#[test]
fn reading_two_busy_queues_costs_the_same_after_many_rows() {
    let folder = TempDir::new().unwrap();
    let engine = open(&folder);
    let _no_compactions = lock(&engine.partitions.compacting);
    for round in 0..200 {
        let rows = (20 * round..20 * round + 20).flat_map(|row| [row, 100_000 + row]);
        write(&engine, rows.clone(), Some(0));
        write(&engine, rows, None);
        if round % 70 == 69 {
            engine.persist().unwrap();
        }
        let view = engine.partitions.view();
        // Another partition writes during every scan.
        write(&engine, [u32::MAX], Some(0));
        let (pairs, steps) = scan(&view, 0..200_000);
        assert!(pairs.is_empty() && steps < FREE_STEPS, "{steps} steps in round {round}");
    }
}

#[test]
fn a_bulk_load_into_a_gap_takes_limited_memory_and_leaves_the_other_gaps() {
    let gaps = Gaps::default();
    gaps.on_empty_range(b"a", b"b", 0);
    gaps.on_empty_range(b"c", b"d", 0);
    gaps.on_puts((0..20_000).map(|key| format!("c{key}")), 0);
    assert!(lock(&gaps.map).gaps.len() <= 2);
    assert_eq!(gaps.end_of_gap(b"a", 1), Some(b"b".to_vec()));
}

#[test]
fn scattered_tombstones_are_compacted_once_scans_have_wasted_as_much_work() {
    let folder = TempDir::new().unwrap();
    let engine = open(&folder);
    let tree = &engine.partitions;
    write(&engine, 0..2000, Some(0));
    write(&engine, (0..2000).filter(|key| key % 20 != 0), None);
    assert_eq!(scan(&tree.view(), 0..2000).1, 1900);
    assert!(!tree.have_scans_paid_for_a_pass());
    let wasted = &tree.version().gaps.wasted_steps;
    wasted.store(1000 * wasted.load(Relaxed), Relaxed);
    let is_clean =
        |_| tree.wait_for_work(|_| false).is_some() && scan(&tree.view(), 0..2000).1 == 0;
    assert!((0..60).any(is_clean));
}
