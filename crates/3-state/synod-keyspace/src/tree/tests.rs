//! Trees beside a sorted vector, over a store whose patches go the whole way into an engine.

use std::sync::Arc;

use synod_base::{LogIndex, LogStart, Term};
use synod_storage::engine::{Engine, MemoryEngine, WriteBatch};

use super::*;
use crate::Cells;

fn change(store: &mut Store, model: &mut Vec<Item>, rng: &mut fastrand::Rng, is_list: bool) {
    let (tree, rank) = (Tree(9), rng.usize(..=model.len()));
    let length = if rng.u8(..) < 4 { 3000 } else { rng.usize(..200) };
    let key = Bytes::from(format!("{:01$}", rng.u32(..3000), if length == 7 { 900 } else { 4 }));
    let value = Bytes::from(vec![rng.u8(..); length]);
    let found = model.binary_search_by(|item| item.key.cmp(&key));
    match rng.u8(..100) {
        0 => {
            let end = rank + rng.usize(..60);
            tree.remove_ranks(store, rank as u64..end as u64).unwrap();
            model.drain(rank..end.min(model.len()));
        }
        _ if is_list => {
            let rank = [0, rank, model.len()][rng.usize(..3)];
            tree.insert_at(store, rank as u64, &[], &value).unwrap();
            model.insert(rank, Item { key: Bytes::new(), value });
        }
        1..20 => {
            let old = found.ok().map(|at| model.remove(at).value);
            assert_eq!(tree.remove(store, &key).unwrap(), old);
        }
        _ => {
            let (Ok(at) | Err(at)) = found;
            assert_eq!(tree.rank(store, &key).unwrap(), at as u64);
            let old = found.ok().map(|at| model.remove(at).value);
            assert_eq!(tree.put(store, &key, &value).unwrap(), old);
            model.insert(at, Item { key, value });
        }
    }
}

#[test]
fn a_tree_holds_what_a_vector_holds_through_rollbacks_and_restarts_in_the_middle_of_writing() {
    for seed in synod_features::seeds(6) {
        let (mut rng, tree) = (fastrand::Rng::with_seed(seed), Tree(9));
        let engine: Arc<dyn Engine> = Arc::new(MemoryEngine::new());
        let at = |index: usize| LogStart { index: LogIndex(index as u64), term: Term(1) };
        let mut cells = Cells::load(engine.clone(), at(0), seed).unwrap();
        let mut store = Store::open(engine.clone(), seed).unwrap();
        let (mut model, mut log) = (Vec::new(), Vec::new());
        let write = |cells: &mut Cells, all| {
            let mut batch = WriteBatch::default();
            let stored = cells.write(all, &mut batch);
            engine.write(batch).unwrap();
            stored
        };
        for _ in 0..400 {
            store.cache.budget_bytes = 0;
            let (point, before) = (store.savepoint(), model.clone());
            (0..10).for_each(|_| change(&mut store, &mut model, &mut rng, seed % 2 == 0));
            if rng.u8(..8) == 0 {
                store.roll_back(&point);
                model = before;
            }
            for piece in store.take_patch(1500) {
                cells.apply(at(log.len() + 1), &piece).unwrap();
                log.push(piece);
            }
            (0..3).for_each(|_| _ = cells.tick());
            let stored = write(&mut cells, false);
            store.on_stored(cells.stored_patches());
            if cells.is_due() && rng.bool() {
                cells = Cells::load(engine.clone(), stored, seed).unwrap();
                for (before, piece) in log.iter().enumerate().skip(stored.index.0 as usize) {
                    cells.apply(at(before + 1), piece).unwrap();
                }
                write(&mut cells, true);
                store = Store::open(engine.clone(), seed).unwrap();
            }
            let from = rng.usize(..=model.len());
            let mut walk = tree.walk(from as u64..from as u64 + 30, true);
            let walked = std::iter::from_fn(|| walk.next(&mut store).unwrap());
            assert!(walked.eq(model[from..].iter().take(30).rev().cloned()));
            assert_eq!(tree.len(&mut store).unwrap(), model.len() as u64);
        }
        assert!(model.len() > 500 && tree.all(&mut store).unwrap() == model);
        tree.remove_ranks(&mut store, 0..u64::MAX).unwrap();
        assert_eq!(store.header.bytes, 0, "no page is left");
    }
}

#[test]
fn a_value_of_the_same_length_is_logged_without_its_key() {
    let mut store = Store::open(Arc::new(MemoryEngine::new()), 1).unwrap();
    let (tree, key) = (Tree(9), [7_u8; 100]);
    // The reference to this value's chunks has 16 bytes too, but must not be overwritten in place.
    let large = vec![1_u8; synod_resp::limits::MAX_CALL_BYTES];
    tree.put(&mut store, &key, &large).unwrap();
    tree.put(&mut store, &key, &[2; 16]).unwrap();
    store.end_command();
    assert_eq!(tree.put(&mut store, &key, &[3; 16]).unwrap(), Some(Bytes::from_static(&[2; 16])));
    assert!(store.changed_bytes() < key.len());
    assert_eq!(tree.get(&mut store, &key).unwrap(), Some(Bytes::from_static(&[3; 16])));
}
