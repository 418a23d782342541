//! A store with a tiny cache and filter, beside a map.

use std::collections::BTreeMap;

use synod_base::{LogIndex, LogStart, Term};
use synod_storage::engine::{MemoryEngine, WriteBatch};

use super::*;
use crate::Cells;
use crate::hashing::scan_hash_of;
use crate::header::key_range_of;

fn key(number: u64) -> Vec<u8> {
    let name = number.to_be_bytes();
    [&key_range_of(16 + number % 2).0[..], &scan_hash_of(&name), &name].concat()
}

#[test]
fn the_filter_rules_out_missing_keys_and_never_one_that_is_there() {
    let (mut rng, mut model, mut ruled_out) = (fastrand::Rng::with_seed(1), BTreeMap::new(), 0);
    let engine: Arc<dyn Engine> = Arc::new(MemoryEngine::new());
    let at = |index| LogStart { index: LogIndex(index), term: Term(1) };
    let mut cells = Cells::load(engine.clone(), at(0), 0).unwrap();
    let mut store = Store::open(engine.clone(), 0).unwrap();
    for turn in 1..=4000 {
        // Keys move on, so the filter fills up and begins anew; long values end steps of its scan early.
        store.cache.budget_bytes = 32 * 1024;
        store.header.databases.0[0].keys = 400;
        for key in (0..40).map(|_| key(3 * turn + rng.u64(..3000))) {
            assert_eq!(store.cell(&key).unwrap().map(<[u8]>::len), model.get(&key).copied());
        }
        for number in 3 * turn..3 * turn + 3 {
            let (new, length) = (key(number + rng.u64(..3000)), [1, 1, 70_000][rng.usize(..3)]);
            store.put_cell(&new, &vec![0; length]).unwrap();
            store.delete_cell(&key(number)).unwrap();
            model.insert(new, length);
            model.remove(&key(number));
        }
        store.maintain_filter().unwrap();
        ruled_out += u64::from(store.cache.filter.rules_out(&key(u64::MAX - turn)));
        cells.apply(at(turn), &store.take_patch(usize::MAX)[0]).unwrap();
        let mut batch = WriteBatch::default();
        cells.write(turn % 20 == 0, &mut batch);
        engine.write(batch).unwrap();
        store.on_stored(cells.stored_patches());
        if turn == 1000 {
            store = Store::open(engine.clone(), turn).unwrap();
        }
    }
    assert!(ruled_out > 500, "{ruled_out}");
}

#[test]
fn only_one_listing_steps_over_a_deleted_key_and_a_rollback_brings_it_back() {
    let mut store = Store::open(Arc::new(MemoryEngine::new()), 0).unwrap();
    let list = |store: &mut Store, count| store.list(&[KEY], &[KEY + 1], count).unwrap();
    (0..100).for_each(|number| store.put_cell(&key(number), b"value").unwrap());
    let before = store.savepoint();
    (0..100).for_each(|number| store.delete_cell(&key(number)).unwrap());
    assert_eq!(list(&mut store, 100), (Vec::new(), None));
    assert_eq!(list(&mut store, 1), (Vec::new(), None));
    store.roll_back(&before);
    assert_eq!(list(&mut store, 100).0.len(), 100);
}

#[test]
fn small_flushed_keys_stay_cached_in_little_memory_and_can_change_again() {
    // The engine stays empty, so every value comes from the cache. Slots for all would take 3 MB.
    let mut store = Store::open(Arc::new(MemoryEngine::new()), 0).unwrap();
    store.cache.budget_bytes = 2 * 1024 * 1024;
    for number in 0..20_000 {
        store.put_cell(&key(number), &number.to_le_bytes()).unwrap();
        if number % 100 == 99 {
            store.take_patch(usize::MAX);
            store.on_stored(store.header.patches);
        }
    }
    assert!((700_000..2_000_000).contains(&store.cache.bytes()));
    let before = store.savepoint();
    for number in 0..100 {
        store.delete_cell(&key(number)).unwrap();
        assert_eq!(store.cell(&key(number)).unwrap(), None);
    }
    store.roll_back(&before);
    for number in 0..20_000 {
        store.is_cache_only = number % 3 == 0;
        assert_eq!(store.cell(&key(number)).unwrap(), Some(&number.to_le_bytes()[..]));
    }
}
