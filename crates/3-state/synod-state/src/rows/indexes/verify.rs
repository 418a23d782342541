//! Compares the stored entries of a partition with those that follow from its rows, for the simulator.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use synod_request::rows::Key;
use synod_storage::engine::{Engine, EngineError, Space};

use super::{ENTRIES, Indexes};

/// Returns the number of entries, or `Damaged` with the difference. It holds all of them in memory.
#[doc(hidden)]
pub fn verify_indexes(partition: &dyn Engine) -> Result<usize, EngineError> {
    let record = Indexes::load(partition)?.record;
    let (mut stored, mut derived, mut size_bytes) = (BTreeSet::new(), BTreeSet::new(), 0);
    partition.scan_keys(ENTRIES, &[], None, &mut |key| {
        size_bytes += key.len() as u64;
        let entry = Key::from_stored(key);
        if !record.garbage.iter().any(|span| span.contains(&entry)) {
            stored.insert(entry);
        }
        ControlFlow::Continue(())
    })?;
    if !record.indexes.is_empty() {
        partition.scan(Space::Data, &[], None, &mut |row, value| {
            let row = Key::from_stored(row);
            derived.extend(record.indexes.iter().filter_map(|index| index.entry(&row, value)));
            ControlFlow::Continue(())
        })?;
    }
    if let Some(entry) = stored.symmetric_difference(&derived).next() {
        let problem = if stored.contains(entry) { "has the stale" } else { "lacks the" };
        return Err(EngineError::Damaged(format!("an index {problem} entry {:?}", entry.stored())));
    }
    if size_bytes != record.size_bytes {
        let counted = record.size_bytes;
        return Err(EngineError::Damaged(format!(
            "indexes take {size_bytes} bytes, not {counted}"
        )));
    }
    Ok(stored.len())
}
