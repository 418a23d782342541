//! Lists key cells in order, merging the engine's with the unflushed ones.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::{Bound, ControlFlow};

use bytes::Bytes;
use synod_storage::engine::Space;

use super::{ELEMENT_COST, Store};
use crate::cell::Cell;
use crate::error::{Result, needs_turn};

/// Cells of keys that the engine may lack, each with its patch. They are sorted only when somebody scans.
#[derive(Default)]
pub(super) struct UnflushedKeys {
    recent: VecDeque<(Cell, u64)>,
    sorted: BTreeMap<Bytes, u64>,
    stored_patches: u64,
}

impl UnflushedKeys {
    pub fn add(&mut self, key: &[u8], patch: u64) {
        self.recent.push_back((Cell::new(key, None), patch));
    }

    pub fn on_stored(&mut self, patches: u64) {
        if std::mem::replace(&mut self.stored_patches, patches) != patches {
            self.recent.drain(..self.recent.partition_point(|(_, patch)| *patch <= patches));
            self.sorted.retain(|_, patch| *patch > patches);
        }
    }
}

impl Store {
    /// Returns up to `max_count` keys in `from..to`, and the key to resume at.
    pub fn list(
        &mut self,
        from: &[u8],
        to: &[u8],
        max_count: usize,
    ) -> Result<(Vec<Bytes>, Option<Bytes>)> {
        if self.is_cache_only {
            return Err(needs_turn());
        }
        let recent = self.unflushed_keys.recent.drain(..);
        self.unflushed_keys
            .sorted
            .extend(recent.map(|(cell, patch)| (Bytes::copy_from_slice(cell.key()), patch)));
        let mut keys = BTreeSet::new();
        self.cache.engine.scan_keys(Space::Data, from, Some(to), &mut |key| {
            keys.insert(Bytes::copy_from_slice(key));
            if keys.len() > max_count { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        })?;
        let unflushed_keys = self
            .unflushed_keys
            .sorted
            .range::<[u8], _>((Bound::Included(from), Bound::Excluded(to)));
        keys.extend(unflushed_keys.take(max_count + 1).map(|(key, _)| key.clone()));
        self.charge(keys.iter().map(|key| ELEMENT_COST + key.len()).sum())?;
        let mut keys = keys.into_iter();
        let (deleted, there): (Vec<_>, _) =
            keys.by_ref().take(max_count).partition(|key| self.cache.is_absent(key));
        // Later listings need not step over them.
        for key in deleted {
            self.unflushed_keys.sorted.remove(&key);
        }
        Ok((there, keys.next()))
    }
}
